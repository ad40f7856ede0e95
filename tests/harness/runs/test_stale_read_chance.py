"""Dedicated readers look for stale reads, and a run says if it could not have seen one."""

from __future__ import annotations

import threading
from collections import defaultdict

import pytest

from rashomon.checking.history.events import WORK_OVER, SavedHistory
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.runs.stale_read_chance import MISSED_CHANCE, has_missed_chance
from rashomon.harness.workloads import make_workload
from rashomon.search.real.subject import load_entry
from tests.support.specs import spec_of

PINNED = {"concurrency": 6, "rate_per_second": 60, "mode": "pinned", "timeout_seconds": 0.5, "attempts": 1}
WRITE = ("write", "x", "n2", 12, "ok")


def has_missed(operations, fault="partition", role="leader", proof="verified", **changes):
    """Check operations around a fault that cuts off n1 between the times 10 and 20."""
    links = ["n1->n2", "n2->n1", "n1->n3", "n3->n1"] if fault == "partition" else []
    injection = RecordedInjection(1, fault, 10, 10, 20, 20, ["n1"], links, {"n1": role}, proof=proof)
    history = []
    for process, (f, key, replica, time, outcome) in enumerate([("read", "x", "n1", 0, "ok"), *operations]):
        event = {"process": process, "f": f, "key": key, "value": None, "replica": replica}
        history += [{"type": "invoke", "time": time, **event}, {"type": outcome, "time": time + 1, **event}]
    return has_missed_chance(spec_of(**{"clients": PINNED, **changes}), history, [injection], "leader")


@pytest.mark.parametrize("fault", ["partition", "pause"])
@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        pytest.param([WRITE, ("read", "x", "n1", 15, "info")], False, id="the read need not succeed"),
        pytest.param([WRITE, ("read", "y", "n1", 15, "ok")], True, id="another key"),
        pytest.param([WRITE, ("read", "x", "n3", 15, "ok")], True, id="the same side"),
        pytest.param([WRITE, ("read", "x", "n1", 21, "ok")], True, id="after the healing"),
        pytest.param([("read", "x", "n1", 10, "ok"), WRITE], True, id="before the write"),
        pytest.param([("write", "x", "n2", 12, "info")], False, id="no write succeeded"),
        pytest.param([("write", "x", "n2", 9, "ok")], False, id="the write began before the fault"),
    ],
)
def test_only_a_later_read_on_the_other_side_counts(operations, expected, fault):
    assert has_missed(operations, fault) == expected


def test_a_run_cannot_miss_a_chance_that_it_did_not_have():
    assert not has_missed([WRITE], "kill")
    assert not has_missed([WRITE], proof="ineffective")
    assert not has_missed([WRITE], checks={"checkers": ["sequential"]})
    assert not has_missed([WRITE], role="follower", clients={"mode": "leader"})
    assert has_missed([WRITE], role="leader", clients={"mode": "leader"})


@pytest.mark.long
@pytest.mark.parametrize("workload", ["register", "set", "counter"])
@pytest.mark.parametrize("has_readers", [False, True])
def test_aimed_reads_and_dedicated_readers_take_the_chance_that_private_keys_miss(tmp_path, workload, has_readers):
    (spec,) = load_entry(
        {
            "systems": "raft",
            "cluster": "simulated",
            "replicas": 3,
            "workloads": {workload: {"processes_per_key": 1}},
            "faults": {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [2], "for_seconds": 4}},
            "clients": {**PINNED, "dedicated_readers": has_readers},
            "duration_seconds": 7,
        }
    )
    result, directory = run_quietly(spec, tmp_path, threading.Event())
    assert result.verdict == "valid"
    assert not result.missed_stale_reads
    functions = defaultdict(set)
    for event in SavedHistory(directory / "history.jsonl"):
        if event.get("value") == WORK_OVER:
            break
        if isinstance(event["process"], int):
            functions[event["process"] % 6].add(event["f"])
    assert {client for client in functions if functions[client] == {"read"}} == ({3, 4, 5} if has_readers else set())


@pytest.mark.long
@pytest.mark.parametrize("aims_reads", [False, True])
def test_an_aimed_read_exposes_local_reads(tmp_path, monkeypatch, aims_reads):
    (spec,) = load_entry(
        {
            "systems": {"multi-paxos": {"bugs": ["local-reads"]}},
            "cluster": "simulated",
            "replicas": 3,
            "workloads": {"register": {"processes_per_key": 1}},
            "faults": {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [2], "for_seconds": 4}},
            "clients": PINNED,
            "checks": {"checkers": ["linearizable"]},
            "duration_seconds": 7,
        }
    )
    if not aims_reads:
        monkeypatch.setattr("rashomon.harness.engine.phases.aims_reads", lambda _: False)
    result, _ = run_quietly(spec, tmp_path, threading.Event())
    assert result.anomalies == (["stale read"] if aims_reads else [])
    assert any(MISSED_CHANCE in caveat for caveat in result.caveats) != aims_reads


def test_a_workload_without_reads_gets_no_readers():
    cases = load_entry({"systems": "raft", "workloads": ["register", "queue"], "clients": {"dedicated_readers": True}})
    assert [case.clients.dedicated_readers for case in cases] == [True, False]


@pytest.mark.parametrize(("clients", "readers"), [(2, []), (3, []), (4, [3]), (10, [7, 8, 9])])
def test_each_replica_keeps_a_writer(clients, readers):
    assert list(spec_of(clients={"concurrency": clients, "dedicated_readers": True}).clients.readers(3)) == readers


@pytest.mark.slow
def test_with_mixed_keys_each_client_writes_a_shared_and_a_private_key():
    workload = make_workload(
        spec_of(workload={"name": "register", "options": {"mixed_keys": True, "shared_keys": True}})
    )
    writers_by_key = defaultdict(set)
    for client in range(6):
        for operation in (workload.plan(client, number) for number in range(100)):
            if operation["f"] != "read" and not workload.is_resting(operation["key"]):
                writers_by_key[operation["key"]].add(client)
    assert sorted(map(sorted, writers_by_key.values())) == [[0], [0, 1, 2], [1], [2], [3], [3, 4, 5], [4], [5]]
