"""`rashomon doctor` names each missing prerequisite and how to fix it. The exit code says whether it is required."""

from __future__ import annotations

import resource
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.cli import doctor
from rashomon.harness.clusters.networks import wire_process
from tests.support.snapshots import wording


def run(*arguments: str) -> Result:
    return CliRunner().invoke(doctor.doctor_command, arguments)


@pytest.fixture(autouse=True)
def everything_works(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the machine appear to have every prerequisite."""
    monkeypatch.setattr(doctor, "_free_memory", lambda: 4 * doctor._GIB)
    monkeypatch.setattr(doctor.shutil, "disk_usage", lambda path: type("Usage", (), {"free": 9 * doctor._GIB}))
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (4096, 8192))
    monkeypatch.setattr(doctor, "_ports", lambda: "enough")
    monkeypatch.setattr(doctor, "_docker", lambda: "the engine answers")
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: None)
    monkeypatch.setattr("rashomon.harness.clusters.power.why_no_tracing", lambda: None)


def fail(sentence: str) -> Any:
    def look() -> str:
        raise ClusterError(sentence)

    return look


def test_a_machine_that_has_everything() -> None:
    for cluster in ("local", "docker", "simulated"):
        done = run("--cluster", cluster)
        assert done.exit_code == 0 and f"{cluster} clusters can run here" in done.output
        assert "missing" not in done.output and len(done.output.splitlines()) <= 11


def test_what_is_missing_counts_only_if_it_is_needed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "_docker", fail("the Docker engine does not answer; start it"))
    assert snapshot("unavailable  docker") in wording(run().output) and run().exit_code == 0
    done = run("--cluster", "docker")
    assert done.exit_code == 4
    assert "missing  docker" in done.output and "start it" in done.output
    assert snapshot("docker clusters can't run here yet: see docker") in wording(done.output)


@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("_free_memory", lambda: 1000, snapshot("close other programs")),
        ("shutil.disk_usage", lambda path: type("Usage", (), {"free": 1000}), "--results"),
        ("_ports", fail("end other clusters"), snapshot("end other clusters")),
    ],
)
def test_each_missing_prerequisite_comes_with_advice(
    monkeypatch: pytest.MonkeyPatch, name: str, value: Any, advice: str
) -> None:
    monkeypatch.setattr(f"rashomon.harness.cli.doctor.{name}", value)
    done = run("--results", "far/away")
    assert done.exit_code == 4 and advice in wording(done.output)


def test_few_open_files_and_forbidden_networks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (256, 8192))
    monkeypatch.setattr(wire_process, "why_no_namespaces", lambda: "cannot make a namespace: Operation not permitted")
    done = run()
    assert done.exit_code == 4 and "ulimit -n 1024" in done.output
    assert snapshot("Operation not permitted") in wording(done.output) and snapshot("see open files") in wording(
        done.output
    )


@pytest.mark.slow
def test_this_machine_can_be_examined(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.undo()
    names = [check.name for check in doctor.examine("local", tmp_path / "results")]
    assert names == ["memory", "disk", "open files", "ports", "docker", "networks", "strace", "virtual time", "drivers"]
    assert not (tmp_path / "results").exists()
