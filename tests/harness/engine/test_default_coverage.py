"""With default settings, a campaign does what the cells of the consistency report need."""

from __future__ import annotations

import threading

import pytest
import yaml

from rashomon.checking.checkers.guarantees import REPLICAS_RECOVER
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import find_injections
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.diagnosis.fault_kinds import CRASH, NETWORK, NO_FAULT
from rashomon.harness.runs.run import run_quietly
from rashomon.node.protocol import Outcome
from tests.support.broken_stores import Correct

pytestmark = pytest.mark.slow

FAULTS = ["partition", "latency", "kill"]
EVENTUAL = {"checks": {"checkers": ["staleness", "availability", "faults"]}}
NEEDS_BY_PROTOCOL = {
    "raft": {},
    "multi-paxos": {},
    "leased-primary": {},
    "two-phase-commit": {},
    "quorum": {"workloads": {"register": {"cas": 0}}},
    "causal": {"workloads": "causal", "clients": {"rate_per_second": 60, "mode": "pinned"}},
    "read-only-replicas": EVENTUAL,
    "paxos": {"workloads": "write-once"},
    "partitioned": {"workloads": "list-append", "replicas": {"map": 3, "group 1": 3, "group 2": 3}},
    "cached": {"workloads": "list-append"},
}
"""The protocols that survive these faults, with the settings without which they cannot run."""


def cases_of(directory, system, **keys):
    name = system if isinstance(system, str) else f"{system.__module__}:{system.__name__}"
    campaign = {"systems": name, "cluster": "simulated", "clients": {"rate_per_second": 60}, **keys}
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    return load_campaign(directory / "campaign.yaml")


def run_all(directory, system, **keys):
    cases = cases_of(directory, system, **keys)
    return [run_quietly(case, directory / "results", threading.Event())[0] for case in cases]


def open_cells(results):
    rows = {name for result in results for name in result.guarantees.names}
    tests = [test for result in results for test in result.guarantees.tests]
    decided = {(test.guarantee, test.faults) for test in tests if test.outcome in ("held", "measured")}
    return {(row, kind) for row in rows for kind in (NO_FAULT, NETWORK, CRASH)} - decided


def history_of(result):
    return list(SavedHistory(result.directory / "history.jsonl"))


@pytest.mark.long
def test_overlapping_faults_leave_no_cell_open(tmp_path):
    results = run_all(tmp_path, "raft", replicas=3, faults={"everything": FAULTS})
    assert "deletes are kept" in results[0].guarantees.names
    assert (results[0].verdict, open_cells(results)) == ("valid", set())


@pytest.mark.long
@pytest.mark.parametrize("faults", [FAULTS, {"everything": FAULTS}], ids=["separate", "overlapping"])
@pytest.mark.parametrize("protocol", NEEDS_BY_PROTOCOL)
def test_a_correct_protocol_has_a_result_in_every_cell(tmp_path, protocol, faults):
    results = run_all(tmp_path, protocol, faults=faults, **NEEDS_BY_PROTOCOL[protocol])
    assert ({result.verdict for result in results}, open_cells(results)) == ({"valid"}, set())


class CatchesUpOnlyAtRestart(Correct):
    """All replicas share one state, but n3 answers from an old copy from 2 s until its restart."""

    def recover(self, records):
        if self.io.now() < 1:
            CatchesUpOnlyAtRestart.shared = self.machine
            self.io.set_timer("fall behind", 2)
        self.old_copy = None

    def on_timer(self, name):
        if self.io.id == "n3":
            self.old_copy = type(self.machine)()
            self.old_copy.restore(self.shared.snapshot())

    def on_request(self, request):
        is_stale = self.old_copy is not None and request.operation["f"] == "read"
        self.io.reply(request, Outcome.ok((self.old_copy if is_stale else self.shared).apply(request.operation)))


LATER_RESTART = {
    "replicas": 3,
    "duration_seconds": 7,
    "simulation": {"liveness_seconds": 0},
    "clients": {"rate_per_second": 60, "concurrency": 2},  # nobody uses n3
    "faults": {
        "in turn": [
            {"partition": {"shape": "isolate", "target": "n3", "at_seconds": [2], "for_seconds": 1}},
            {"kill": {"target": "n3", "at_seconds": [6], "for_seconds": 0.2}},
        ]
    },
}


@pytest.mark.long
def test_a_stale_replica_is_found_before_a_restart_repairs_it(tmp_path):
    (result,) = run_all(tmp_path, CatchesUpOnlyAtRestart, **LATER_RESTART)
    assert (result.verdict, result.anomalies[0]) == ("violation", "stale read")


@pytest.mark.long
def test_a_replica_that_lags_until_its_restart_has_not_recovered(tmp_path):
    (result,) = run_all(tmp_path, CatchesUpOnlyAtRestart, **LATER_RESTART, **EVENTUAL)
    assert result.verdict == "valid"
    assert {kind for row, kind in open_cells([result]) if row == REPLICAS_RECOVER} == {NETWORK}


@pytest.mark.parametrize(
    ("rate", "schedule", "earliest", "latest"),
    [(100, {}, 2, 2), (25, {}, 3.8, 4.4), (5, {}, 6, 6), (25, {"at_seconds": [2]}, 2, 2)],
    ids=["fast", "slow", "very slow", "stated time"],
)
def test_the_first_fault_waits_for_enough_operations(tmp_path, rate, schedule, earliest, latest):
    keys = {"replicas": 1, "duration_seconds": 4, "clients": {"rate_per_second": rate}, "minimum_operations": 1}
    (result,) = run_all(tmp_path, Correct, faults={"kill": {"for_seconds": 0.2, **schedule}}, **keys)
    (kill,) = find_injections(history_of(result))
    assert earliest <= kill.begun_at / 1e9 <= latest  # in virtual time


class ForgetsEverything(Correct):
    def recover(self, records):
        pass


class ForgetsTheLastSecond(Correct):
    def store(self, operation):
        if (effect := self.machine.execute(operation).effect) is not None:
            self.io.append({"effect": effect, "time": self.io.now()})
            self.machine.apply_effect(effect)

    def recover(self, records):
        super().recover([record for record in records if record["time"] < records[-1]["time"] - 1])


@pytest.mark.long
@pytest.mark.parametrize(("store", "verdict"), [(ForgetsEverything, "violation"), (ForgetsTheLastSecond, "valid")])
def test_an_entry_of_accept_does_not_cover_all_writes_before_the_first_fault(tmp_path, store, verdict):
    (result,) = run_all(
        tmp_path,
        store,
        replicas=1,
        duration_seconds=3,
        recovery_seconds=3,
        checks={"checkers": ["linearizable"]},
        simulation={"liveness_seconds": 0},
        faults={"kill": {"at_seconds": [1], "for_seconds": 0.2}},
        accept=[{"lost_before": "crash", "within_seconds": 5, "reason": "it saves periodically"}],
    )
    assert result.verdict == verdict
    assert result.anomalies[:1] == (["lost write"] if verdict == "violation" else [])


@pytest.mark.parametrize(
    ("system", "keys", "expected"),
    [
        pytest.param("raft", {}, {"delete": 0.2}, id="default"),
        pytest.param("raft", {"duration_seconds": 120}, {"delete": 0.1}, id="long run"),
        pytest.param(Correct, {}, {"single_write": 0.2}, id="no deletes"),
        pytest.param("raft", {"workloads": {"register": {"delete": 3}}}, {"delete": 3}, id="stated"),
        pytest.param("raft", {"workloads": {"register": {"delete": 0}}}, {"single_write": 0.2}, id="turned off"),
        pytest.param("raft", {"require": {"failover_seconds": 3}, "faults": "kill"}, {}, id="limits"),
        pytest.param("raft", {"expect": {"violation": "stale read"}}, {}, id="expected anomaly"),
    ],
)
def test_a_campaign_deletes_and_leaves_some_keys_alone(tmp_path, system, keys, expected):
    (case,) = cases_of(tmp_path, system, **keys)
    options = case.workload.options
    assert {name: options[name] for name in ("delete", "single_write") if name in options} == expected
