"""Faults at crash points, in campaigns and in the search."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.point_coverage import PointCoverage
from tests.support import ROOT
from tests.support.external_systems import skip_client_check
from tests.support.file_store_runs import CAMPAIGN, DESCRIPTION, completed, run_until, verdict_of_checkers
from tests.support.snapshots import wording
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

STORE = f"exec {sys.executable} -IS {ROOT / 'tests/support/crashing_store.py'}"


@pytest.fixture(autouse=True)
def has_points():
    require_networks()
    require_disk_errors()


def at(call, fault="kill", **options):
    return {fault: {"trigger": {"call": call}, "for_seconds": 0.05, **options}}


def prepare(directory, bug, campaign):
    (directory / "store.yaml").write_text(f"run: {STORE} {bug}{DESCRIPTION}")
    (directory / "plan.yaml").write_text(json.dumps({"systems": "store.yaml", "replicas": 1, **campaign}))
    trial = Trial(directory)
    skip_client_check(trial, str(directory / "store.yaml"))
    return trial, [str(directory / "plan.yaml"), "--results", str(trial.results)]


@pytest.mark.parametrize("power", [False, True])
def test_a_correct_store_survives_crashes_in_its_snapshots_and_recoveries(tmp_path, power):
    def is_enough(history):
        calls = {event["held"]["call"] for event in completed(history, "inject")}
        return calls >= {"rename journal.new to journal", "truncate journal", "sync journal"}

    results, history = run_until(tmp_path, is_enough, f"{STORE} none", faults=[at("any", power=power)])
    assert is_enough(history)
    assert verdict_of_checkers(results) == "valid"
    injections = find_injections(history)
    assert {(fault.proof, fault.healing) for fault in injections} == {("verified", "verified")}
    assert all(fault.held.is_recovering for fault in injections if "journal.new" in fault.held.call)
    assert all(f"`{fault.held.call}`" in fault.detail for fault in injections)


def test_an_avoided_point_is_passed_while_the_others_are_tried(tmp_path):
    avoided = "sync journal after write"
    faults = [{"kill": {"trigger": {"call": "* journal", "avoided": avoided}, "for_seconds": 0.05}}]
    _, history = run_until(
        tmp_path, lambda history: len(completed(history, "heal")) >= 6, f"{STORE} none", faults=faults
    )
    coverage = PointCoverage.in_history(history)
    assert coverage.tried
    assert avoided not in coverage.tried
    assert avoided in coverage.unselected


def test_a_paused_replica_makes_its_call_afterwards(tmp_path):
    faults = [at("rename generation.new", "pause")]
    results, _ = run_until(
        tmp_path, lambda history: len(completed(history, "heal")) >= 2, f"{STORE} two-renames", faults=faults
    )
    assert results["faults"]["verified"] >= 2
    assert verdict_of_checkers(results) == "valid"


def test_a_point_that_never_comes_is_unknown_and_lists_similar_points(tmp_path):
    faults = {"both": [at("sync jornal"), {"kill": {"at_seconds": [3], "for_seconds": 0.1}}]}
    results, _ = run_until(tmp_path, lambda _: False, f"{STORE} none", faults=faults, duration_seconds=4)
    assert results["verdict"] == "unknown"
    assert '"sync journal after write"' in results["reason"]


def test_ctrl_c_ends_a_hold(tmp_path):
    fault = {"kill": {"trigger": {"call": "sync journal", "after_ms": 60_000}}}
    trial, arguments = prepare(tmp_path, "none", {**CAMPAIGN, "faults": [fault], "clients": {"timeout_seconds": 2}})

    def has_timeout():
        return any(
            '"type":"info","process":1,' in path.read_text() for path in trial.results.glob("plan/*/history.jsonl")
        )

    with ended(trial.begin("run", *arguments)) as process:
        trial.wait_for_phase(process, "working")
        wait_for(has_timeout)
        process.send_signal(signal.SIGINT)
        output = process.stdout.read()
        assert process.wait() == 130, output
    wait_for(lambda: not trial.running())


@pytest.mark.timeout(600)
def test_the_search_reduces_a_finding_to_its_point(tmp_path):
    campaign = {"faults": {"kill": {"target": "n1", "at_seconds": [2], "for_seconds": 0.5}}}
    trial, arguments = prepare(tmp_path, "two-renames", campaign)
    with ended(trial.begin("explore", *arguments)) as process:
        assert any("again, with seed" in line for line in process.stdout)
        process.send_signal(signal.SIGINT)
        output = wording(process.stdout.read())
    position = "between `rename snapshot.new to snapshot` and `rename generation.new to generation`"
    assert re.search(f"n1 was killed (during its recovery, )?{re.escape(position)}", output)
    assert "generation mismatch" in output
    assert snapshot("points that were seen") in output

    (saved,) = trial.results.glob("plan/*-explore/finding-1.yaml")
    ((fault, *_),) = yaml.safe_load(saved.read_text())["faults"].values()
    assert fault["kill"]["trigger"] == {
        "call": ["rename generation.new to generation after rename snapshot.new to snapshot"]
    }
    code, output = trial.run("run", str(saved), "--results", str(trial.results))
    assert code == 0, output
    assert position in wording(output)


def lose_power_before_syncs(directory, bug, partial_writes, times):
    fault = at("sync journal after write", power=True, partial_writes=partial_writes)

    def is_enough(history):
        heals = completed(history, "heal")
        return len(heals) >= times or any(heal["type"] == "fail" for heal in heals)

    keys = {"workloads": {"register": {"single_write": 10, "cas": 0}}, "recovery_seconds": 5}
    return run_until(directory, is_enough, f"{STORE} {bug}", faults=[fault], **keys)


@pytest.mark.parametrize(("bug", "partial_writes"), [("none", "zeros"), ("refuses-tail", "none")])
def test_a_tail_of_zeros_needs_the_option_and_does_not_harm_a_correct_store(tmp_path, bug, partial_writes):
    results, history = lose_power_before_syncs(tmp_path, bug, partial_writes, times=4)
    assert verdict_of_checkers(results) == "valid"
    assert any(fault.partial_files("n1") for fault in find_injections(history)) == (partial_writes == "zeros")
    assert not (tmp_path / "run/crashes").exists()


def test_the_kept_files_repeat_a_failed_start_with_the_server_alone(tmp_path):
    results, _ = lose_power_before_syncs(tmp_path, "refuses-tail", "zeros", times=20)
    (crash,) = [finding["crash"] for check in results["checks"] for finding in check["findings"]]
    assert re.search(r"journal with a \d+-byte tail of zeros at offset \d+.* ext4", crash["states"][0])
    (kept,) = crash["kept"]
    subprocess.run(["tar", "-xf", kept["archive"]], cwd=tmp_path / "run", check=True)
    server = subprocess.run(
        ["sh", "-c", kept["command"]], cwd=tmp_path / "run" / kept["path"], capture_output=True, timeout=60, check=False
    )
    assert server.stderr == b"error: the journal file is damaged\n"
    assert kept["path"] in (tmp_path / "run/report.html").read_text()


def test_writes_behind_a_damaged_tail_are_lost_at_the_next_restart(tmp_path):
    results, _ = lose_power_before_syncs(tmp_path, "keeps-tail", "zeros", times=5)
    first, *_ = (finding for check in results["checks"] for finding in check["findings"])
    assert "tail of zeros" in first["crash"]["states"][0]
    assert re.search(rf"ends with <code>\w+ {re.escape(first['key'])}\b", (tmp_path / "run/report.html").read_text())
