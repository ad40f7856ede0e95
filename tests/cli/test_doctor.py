"""`rashomon doctor` names each missing prerequisite and how to fix it. The exit code says whether it is required."""

from __future__ import annotations

import re
import resource
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli import doctor
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.networks import wire_process
from tests.support import ROOT
from tests.support.snapshots import wording


def run(*arguments: str) -> Result:
    return CliRunner().invoke(doctor.doctor_command, arguments)


@pytest.fixture(autouse=True)
def everything_works(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the machine appear to have every prerequisite."""
    monkeypatch.setattr(doctor, "free_memory", lambda: 4 * doctor._GIB)
    monkeypatch.setattr(doctor.shutil, "disk_usage", lambda path: type("Usage", (), {"free": 9 * doctor._GIB}))
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (4096, 8192))
    monkeypatch.setattr(doctor, "_ports", lambda: "enough")
    monkeypatch.setattr(doctor, "_docker", lambda: "the engine answers")
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: None)
    monkeypatch.setattr("rashomon.harness.clusters.placement.compose_placement", lambda: ("direct", ""))
    monkeypatch.setattr("rashomon.harness.clusters.shifted_clocks.why_no_clock_shifts", lambda: None)
    monkeypatch.setattr("rashomon.harness.clusters.disks.support.why_no_disk_errors", lambda: None)
    monkeypatch.setattr("rashomon.harness.clusters.call_connection.why_no_call_server", lambda: None)
    monkeypatch.setattr("rashomon.simulation.simulator.programs.clock_choice.why_no_virtual_time", lambda: None)
    monkeypatch.setattr("rashomon.harness.systems.database.url_drivers", list)


def fail(sentence: str) -> Any:
    def look() -> str:
        raise ClusterError(sentence)

    return look


@pytest.mark.slow
def test_a_machine_that_has_everything() -> None:
    for cluster in ("local", "docker", "simulated"):
        done = run("--cluster", cluster)
        assert done.exit_code == 0 and f"{cluster} clusters can run here" in done.output
        assert " no " not in done.output and len(done.output.splitlines()) <= 17


@pytest.mark.slow
def test_what_is_missing_counts_only_if_it_is_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "_docker", fail("the Docker engine does not answer; start it"))
    assert "docker clusters no" in " ".join(run().output.split()) and run().exit_code == 0
    done = run("--cluster", "docker")
    assert done.exit_code == 4
    assert "docker clusters no the Docker engine does not answer; start it" in " ".join(done.output.split())
    assert snapshot("docker clusters can't run here yet: see docker clusters") in wording(done.output)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("free_memory", lambda: 1000, snapshot("close other programs")),
        ("shutil.disk_usage", lambda path: type("Usage", (), {"free": 1000}), "--results"),
        ("_ports", fail("end other clusters"), snapshot("end other clusters")),
    ],
)
def test_each_missing_prerequisite_comes_with_advice(
    monkeypatch: pytest.MonkeyPatch, name: str, value: Any, advice: str
) -> None:
    monkeypatch.setattr(f"rashomon.cli.doctor.{name}", value)
    done = run("--results", "far/away")
    assert done.exit_code == 4 and advice in wording(done.output)


@pytest.mark.slow
@pytest.mark.parametrize(("hard", "code"), [(8192, 0), (resource.RLIM_INFINITY, 0), (256, 4)])
def test_only_the_hard_limit_of_open_files_counts(monkeypatch: pytest.MonkeyPatch, hard: int, code: int) -> None:
    """Runs raise the soft limit, which is 256 on macOS."""
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (256, hard))
    done = run()
    assert (done.exit_code, "limits.conf" in done.output) == (code, bool(code))


def test_the_fix_for_ubuntu_is_printed_once_and_is_in_the_workflow(monkeypatch: pytest.MonkeyPatch) -> None:
    page = (ROOT / "docs/how-to/use-in-ci.md").read_text()
    workflow = yaml.safe_load(re.search(r"```yaml\n(name: Fault.*?)```", page, re.DOTALL)[1])
    commands = [step.get("run", "") for step in workflow["jobs"]["rashomon"]["steps"]]
    (fix,) = [command for command in commands if "sysctl" in command]
    ubuntu, read_text = {"/proc/sys/kernel/apparmor_restrict_unprivileged_userns": "1\n"}, Path.read_text
    monkeypatch.setattr(Path, "read_text", lambda path, *more: ubuntu.get(str(path)) or read_text(path, *more))
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: "not permitted")
    done = run()
    assert (done.exit_code, " ".join(done.output.split()).count(f"not permitted: run `{fix}`")) == (0, 1)
