"""Tests a report's claim about which replicas preserved a write, and the proof of that claim."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.simulation.runs.surviving_write import find_surviving_write, without_disks
from rashomon.simulation.simulator.run import simulate

pytestmark = pytest.mark.slow

KEEP = [
    "leased-primary",
    "log-shipping",
    "multi-paxos",
    "naive-two-phase",
    "paxos",
    "primary-backup",
    "quorum",
    "raft",
    "two-phase-commit",
]


def scenario(system):
    workloads = ["write-once"] if system == "paxos" else None
    return load_campaign(find_campaign(Path("lost-write")), Overrides(systems=[system], workloads=workloads))[0]


def reads(spec):
    return [
        event.get("result")
        for event in simulate(spec).events
        if event["type"] == "ok" and event["f"] == "read" and event["time"] < 3e9
    ]


@pytest.mark.long
@pytest.mark.parametrize("system", KEEP)
def test_the_replicas_that_kept_the_write_are_named_and_the_proof_can_be_repeated(system):
    spec = scenario(system)
    result = simulate(spec, trace=True)
    kept = find_surviving_write(spec, result.events, result.trace)

    assert kept is not None
    assert kept.acknowledged_by == "n1" and set(kept.kept_by) <= {"n2", "n3"}
    assert reads(spec) == [1]
    assert reads(without_disks(spec, kept.fault, kept.kept_by)) != [1]
    for spared in kept.kept_by:
        assert reads(without_disks(spec, kept.fault, set(kept.kept_by) - {spared})) == [1]


def test_the_sentence_says_who_had_the_write_before_the_response():
    spec = scenario("raft")
    result = simulate(spec, trace=True)
    kept = find_surviving_write(spec, result.events, result.trace)
    expected = snapshot("n2 and n3 had the write on disk before n1 replied; one of them would have been enough")
    assert kept.sentence == expected


def test_a_lost_write_was_kept_by_no_replica():
    spec = load_campaign(find_campaign(Path("lost-write")))[0]
    result = simulate(spec, trace=True)
    assert find_surviving_write(spec, result.events, result.trace) is None


@pytest.mark.long
def test_without_a_fault_after_the_response_there_is_no_claim():
    for spec in load_campaign(find_campaign(Path("paxos")), Overrides(cluster="simulated")):
        if spec.scenario is not None and spec.expect == "valid":
            result = simulate(spec, trace=True)
            assert find_surviving_write(spec, result.events, result.trace) is None, spec.case


def test_a_new_role_is_recorded_with_the_time_of_its_change():
    statuses = simulate(scenario("multi-paxos")).statuses
    (takeover,) = [
        sample for sample in statuses if sample.get("changed") and sample["leader"] == "n2" == sample["replica"]
    ]
    assert takeover["role"] == "leader" and 1.1e9 < takeover["time"] < 1.3e9


def test_a_new_view_is_recorded_with_its_time_also_where_the_role_stays():
    statuses = simulate(scenario("primary-backup")).statuses
    first = next(sample for sample in statuses if sample["replica"] == "n3" and sample["leader"] == "n2")
    assert first["role"] == "backup" and first["changed"], first
