"""Clean restarts, upgrades and kinds of replica, with the real processes of `versioned_store.py`."""

from __future__ import annotations

import json
import sys

import pytest

import rashomon
from rashomon.common.errors import RunFailed
from tests.support import ROOT
from tests.support.file_store_runs import completed, run_until, verdict_of_checkers
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

PYTHON = f"{sys.executable} -IS"
STORE = f"{PYTHON} {ROOT / 'tests/support/versioned_store.py'} $version"
OPERATIONS = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}", "body": "{value}"}}


def describe(directory, version=1, **keys):
    path = directory / "versioned.yaml"
    http = {"port": 8000, "operations": OPERATIONS}
    path.write_text(json.dumps({"options": {"version": version}, "http": http, "ready_seconds": 120, **keys}))
    return str(path)


def start(directory, replicas=None, **keys):
    require_networks()
    system, clients = describe(directory, **keys), {"timeout_seconds": 20}
    return rashomon.cluster(
        system, replicas=replicas, clients=clients, check_client=False, results=directory / "results"
    )


def has_worked_after_healing(history, faults=1):
    healings = completed(history, "heal")
    return len(healings) >= faults and sum(event["type"] == "ok" for event in history[healings[-1]["index"] :]) > 120


@pytest.mark.parametrize(
    ("old", "new", "is_compatible"), [(1, 2, False), (1, 3, True), (1, None, True), (2, None, True)]
)
def test_only_a_mix_of_incompatible_versions_loses_writes(tmp_path, old, new, is_compatible):
    # The incompatible upgrade stops halfway, so that the test does not depend on the speed of the machine.
    options = {"rolling": True, "at_seconds": [0.3], "target": "all" if is_compatible else "n2"}
    faults = {"upgrade": {**options, "to": {"version": new}}} if new else {"restart": options}
    system = describe(tmp_path, old, run=f"exec {STORE}")
    results, history = run_until(tmp_path, has_worked_after_healing, systems=system, replicas=2, faults=faults)
    assert completed(history, "inject")[0]["evidence"]["effective"]
    assert verdict_of_checkers(results) == ("valid" if is_compatible else "violation"), results["reason"]


@pytest.mark.parametrize(("script", "is_effective"), [("chosen", False), ("start", True)])
def test_an_upgrade_that_restarts_the_old_program_has_no_effect(tmp_path, script, is_effective):
    (tmp_path / "start").write_text(f"exec {STORE}")
    (tmp_path / "choose").write_text(f'echo "exec {STORE}" > $HERE/chosen')
    system = describe(tmp_path, prepare="sh $HERE/choose", run=f"exec sh $HERE/{script}")
    faults = {"upgrade": {"to": {"version": 3}, "at_seconds": [0.3]}}
    _, history = run_until(tmp_path, has_worked_after_healing, systems=system, replicas=1, faults=faults)
    (evidence,) = [event["evidence"] for event in history if event["f"] == "inject" and "evidence" in event]
    assert evidence["effective"] is is_effective
    assert ("use $version in the command" in evidence["detail"]) is not is_effective


def test_the_signal_reaches_programs_below_shells_and_all_of_them_may_finish(tmp_path):
    require_disk_errors()
    system = describe(tmp_path, run={"store": f"{STORE}; sleep 0.2; echo saved", "quick": "exec sleep 600"})
    faults = [{"restart": {"at_seconds": [0.5], "for_seconds": 0.1}}, {"kill": {"power": True, "at_seconds": [110]}}]
    results, history = run_until(tmp_path, has_worked_after_healing, systems=system, faults={"traced": faults})
    assert completed(history, "inject")[0]["evidence"]["effective"] and verdict_of_checkers(results) == "valid"
    assert "saved" in (tmp_path / "run/logs/n1.log").read_text()


def test_a_replica_that_ignores_the_signal_is_killed_and_started_again(tmp_path):
    with start(tmp_path, 1, run=f"exec {STORE} ignores-sigterm") as cluster:
        with pytest.raises(RunFailed, match=r"had no effect: .* n1 did not exit within 0\.2 s and had to be killed"):
            cluster.fault("restart", stop_seconds=0.2)
        cluster.client("n1").write("x", 1).assert_ok()


def test_a_version_that_never_starts_ends_the_upgrade_and_is_no_violation(tmp_path):
    system = describe(tmp_path, run=f"test $version = 1; exec {STORE}")
    faults = {"upgrade": {"to": {"version": 9}, "at_seconds": [0.1]}}
    results, history = run_until(tmp_path, lambda events: completed(events, "heal"), systems=system, faults=faults)
    assert not completed(history, "inject")[0]["evidence"]["effective"] and verdict_of_checkers(results) == "unknown"
    assert any("check that the new version is installed" in event.get("doubt", "") for event in history)


def test_each_kind_runs_its_own_script_and_can_be_a_target(tmp_path):
    kinds = {
        "storage": {"run": f"test $KIND = storage; STORAGE=nowhere exec {STORE}", "clients": False},
        "gateway": {"run": f"STORAGE=$REPLICAS_storage exec {STORE}", "replicas": 2},
    }
    ready = f"{PYTHON} -c 'import socket; socket.create_connection((\"n1\", 8000))'"
    with start(tmp_path, kinds=kinds, ready=ready) as cluster:
        cluster.client().write("x", 1).assert_ok()
        with cluster.fault("pause", target="storage") as fault:
            assert fault.targets == ("n1",) and fault.evidence.effective
        with cluster.fault("kill", target="all of gateway") as fault:
            assert fault.targets == ("n2", "n3")
        with cluster.fault("restart", target="storage", rolling=True):
            cluster.client("n3", retry_seconds=0).read("x").assert_ok()
        cluster.check().assert_valid()
