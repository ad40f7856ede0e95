"""What the faults of a run have met, and how the cells of the consistency report show it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history import counts
from rashomon.checking.history.counts import Counts
from rashomon.harness.diagnosis.cell_evidence import gaps_of
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from tests.harness.diagnosis.test_held_rules import FOLLOWER, LEADER, finished, outage
from tests.support.consistency_tables import cell_of, table_of
from tests.support.staged_runs import ALL, DELETES, READS, RECOVERY, STEP_NS, WRITES, Run, with_data


def gaps(cell, guarantee=WRITES):
    return gaps_of(guarantee, cell.faults, cell.met, has_leader=True)


def held(kind="crash", by_name=None):
    met = Counts(by_name={counts.FAULTS: 1, counts.WRITES: 50, counts.LASTING_WRITES: 50, **(by_name or {})})
    test = GuaranteeTest(guarantee=WRITES, faults=kind, outcome="held", detail="evidence", met=met)
    return RunGuarantees(names=[WRITES], tests=[test], met={kind: met})


def test_the_faults_of_a_run_count_a_write_once_and_a_cell_adds_up_its_runs():
    run = with_data()
    for number in range(5):
        run.send("write", f"key {number}", "x" * 1024)
    guarantees = finished(outage(outage(run, writes=False), writes=False)).guarantees()
    alone, together = (cell_of(table_of(*runs), "crash") for runs in ([guarantees], [guarantees, guarantees]))
    assert (alone.text, alone.met[counts.FAULTS]) == ("6 writes", 2)
    assert (together.text, together.met[counts.FAULTS]) == ("12 writes", 4)
    assert alone.met[counts.WRITTEN_BYTES] == together.met[counts.WRITTEN_BYTES] > 5 * 1024


def test_a_fault_without_effect_is_no_evidence():
    guarantees = finished(outage(outage(with_data(), writes=False), writes=False, effective=False)).guarantees()
    assert guarantees.met["crash"][counts.FAULTS] == cell_of(table_of(guarantees), "crash").met[counts.FAULTS] == 1


def test_a_power_loss_records_the_states_of_files():
    run = with_data()
    rows = [{"replica": "n1", "file": "data", "left": "hole", "start": 0, "end": 4096}]
    run.inject("kill", power="reached", evidence={"effective": True, "measurements": rows})
    run.heal()
    table = table_of(finished(run).guarantees())
    cell = cell_of(table, "power loss")
    assert [cell.met[name] for name in (counts.PARTIAL_FILES, "hole in a file", "torn append")] == [1, 1, 0]


@pytest.mark.parametrize(("dequeues", "lasting"), [(0, 2), (2, 0)])
def test_only_the_elements_that_are_still_queued_can_be_lost(dequeues, lasting):
    run = Run(workload={"name": "queue"}, machine="queue")
    for value in (1, 2):
        run.send("enqueue", "q", value)
    for value in (1, 2)[:dequeues]:
        run.send("dequeue", "q", result=value)
    outage(run, writes=False).finish({})
    run.send("dequeue", "q")
    met = run.guarantees().met["crash"]
    assert (met.by_name["enqueue"], met.by_name["dequeue"], met[counts.LASTING_WRITES]) == (2, dequeues, lasting)


def test_the_advice_names_what_no_run_has_met():
    first = held(by_name={"dequeue": 0})
    assert table_of(first).advice == ("All guarantees: No element was dequeued before the fault.",)
    assert table_of(first, held(by_name={"dequeue": 1})).advice == ()


def test_a_run_without_counts_keeps_its_result_and_nothing_is_claimed_about_it():
    earlier = RunGuarantees(names=[WRITES], tests=[replace(held().tests[0], met=None)])
    assert cell_of(table_of(earlier), "crash").text == "passed"
    assert cell_of(table_of(earlier, held()), "crash").text == "50 writes"


@pytest.mark.parametrize(
    ("guarantee", "found_under", "held_under", "state"),
    [
        (WRITES, "crash", "power loss", "unknown"),
        (READS, "crash", "power loss", "held"),
        (WRITES, "power loss", "crash", "held"),
        (WRITES, "network", "power loss", "held"),
        (WRITES, "no fault", "crash", "unknown"),
        (READS, "no fault", "crash", "held"),
    ],
)
def test_a_finding_withdraws_held_under_the_faults_that_include_its_own(guarantee, found_under, held_under, state):
    finding = RunGuarantees(damage=[Damage(guarantee=guarantee, anomaly="lost write", faults=[found_under])])
    cell = cell_of(table_of(held(held_under), finding), held_under)
    assert (cell.state, bool(cell.reason)) == (state, state == "unknown")


@pytest.mark.parametrize(
    ("kind", "fields", "gap"),
    [
        ("power loss", {"by_name": {counts.RECENT_WRITES: 0}}, "No write succeeded in the 0.5 s before."),
        ("power loss", {"by_name": {counts.RECENT_WRITES: 1}}, ""),
        ("restart", {"by_name": {counts.RECENT_WRITES: 0}}, ""),
        ("restart", {"by_name": {counts.CLEAN_EXITS: 0}}, "No replica shut down without an error code."),
        ("restart", {"by_name": {counts.CLEAN_EXITS: 1}}, ""),
        ("restart", {"by_name": {counts.TOTAL_OUTAGES: 0}}, "The replicas were never all stopped at once."),
    ],
)
def test_the_evidence_has_a_gap_if_the_faults_could_not_have_provoked_a_common_loss(kind, fields, gap):
    for guarantee in (WRITES, DELETES):
        assert gaps_of(guarantee, kind, Counts(**fields), has_leader=True) == ([gap] if gap else [])


@pytest.mark.parametrize(
    ("faults", "lacking"), [(["disk-slow"], "disk error"), (["disk-slow", "sync-fails"], ""), (["corrupt"], "")]
)
def test_a_slow_disk_is_no_disk_error(faults, lacking):
    run = with_data()
    for fault in faults:
        outage(run, fault)
    assert finished(run).lacks(WRITES, "disk", counts.DISK_ERRORS) == lacking


@pytest.mark.slow
def test_a_fault_counts_recent_writes_and_an_earlier_restart():
    run = with_data()
    once = finished(outage(run, writes=False)).guarantees().met["crash"]
    assert once.is_zero(counts.RECENT_WRITES) and once.is_zero(counts.EARLIER_RESTARTS)
    run = outage(with_data(), writes=False)
    run.send("write", "b", 2)
    run.events[-1]["time"] += STEP_NS - 400_000_000
    twice = finished(outage(run, writes=False)).guarantees().met["crash"]
    assert (twice[counts.RECENT_WRITES], twice[counts.EARLIER_RESTARTS]) == (1, 3)


@pytest.mark.parametrize(("exit_code", "is_clean"), [(0, True), (-15, True), (143, True), (1, False)])
def test_a_shutdown_that_ends_with_an_error_is_no_clean_exit(exit_code, is_clean):
    rows = [{"replica": "n1", "signal": "SIGTERM", "was_killed": False, "exit_code": exit_code}]
    run = outage(with_data(), "restart", writes=False, evidence={"effective": True, "measurements": rows})
    met = finished(run).guarantees().met["restart"]
    assert met.by_name[counts.CLEAN_EXITS] == is_clean


@pytest.mark.parametrize(
    ("injection", "zeros"),
    [
        (FOLLOWER, ["The leader may have been spared.", "The replicas were never all stopped at once."]),
        (LEADER, ["The replicas were never all stopped at once."]),
        ({}, []),
    ],
)
def test_a_restart_has_to_hit_the_leader(injection, zeros):
    run = with_data()
    run.add(observation(POSSIBLE_LEADERS, "", ["n1"]))
    assert gaps(finished(outage(run, "restart", **injection)).cells(WRITES)["restart"]) == zeros


# ---- failovers, and replicas that had to catch up


def isolated_primary(writers, leaders=("n1",)):
    """Return a run in which n1 was isolated while some replicas acknowledged writes. No replica reports a role."""
    run = with_data()
    run.add(observation(POSSIBLE_LEADERS, "", list(leaders)))
    run.inject("partition", ["n1"])
    for replica in writers:
        run.send("write", f"at {replica}", 2, replica=replica)
    run.heal()
    return run


@pytest.mark.parametrize(
    ("writers", "leaders", "zeros"),
    [
        (["n1"], ["n1"], [counts.TAKEOVERS]),
        ([], ["n1"], [counts.TAKEOVERS]),
        (["n1", "n2"], ["n1"], []),
        (["n1"], ALL, [counts.WRITES_ELSEWHERE]),
        (["n2"], ALL, []),
    ],
)
def test_a_missing_failover_is_counted(writers, leaders, zeros):
    cell = finished(isolated_primary(writers, leaders)).cells(WRITES)["network"]
    assert cell.state == "held"
    assert list(filter(cell.met.is_zero, (counts.TAKEOVERS, counts.WRITES_ELSEWHERE))) == zeros


def read_only_at(*readers, role=None):
    """Return the guarantees of a run without faults. n1 leads, and the others report `role`, if there is one."""
    run = with_data()
    if role:
        run.lead("n1")
        run.statuses[1:] = [{**status, "role": role} for status in run.statuses[1:]]
    run.finish({})
    for replica in readers:
        run.read("a", 1, replica)
    return run.guarantees()


@pytest.mark.parametrize(
    ("readers", "role", "unread"),
    [
        (["n1"], "backup", ["backup"]),
        (["n1", "n2"], "backup", []),
        (["n1", "n2"], None, ["n3"]),
        (ALL, None, []),
    ],
)
def test_a_cell_knows_the_roles_or_replicas_that_no_read_reached(readers, role, unread):
    assert cell_of(table_of(read_only_at(*readers, role=role)), "no fault").met.unread == unread


def test_a_replica_is_unread_only_if_no_run_of_the_cell_has_read_it():
    table = table_of(read_only_at("n1"), read_only_at("n1", "n2"), read_only_at("n1"))
    assert cell_of(table, "no fault").met.unread == ["n3"]


@pytest.mark.parametrize(
    ("writers", "readers", "has_gap"),
    [
        pytest.param(["n1"], ["n1"], True, id="only the primary serves"),
        pytest.param(["n1"], ["n1", "n3"], False, id="a backup serves reads"),
        pytest.param(["n2"], ["n2", "n3"], True, id="the old primary serves nothing"),
        pytest.param(["n2"], ["n1"], False, id="the old primary serves reads"),
        pytest.param(ALL, ["n1"], False, id="every replica took writes"),
    ],
)
def test_a_recovery_has_gap_unless_a_replica_that_missed_writes_was_read(writers, readers, has_gap):
    run = isolated_primary(writers)
    finished(run)
    run.events = [event for event in run.events if event["f"] != "read" or event["replica"] in readers]
    assert bool(run.lacks(RECOVERY, "network", counts.CAUGHT_UP_READS)) == has_gap


def test_a_measurement_of_nothing_shows_its_zeros():
    cell = finished(outage(with_data("staleness"), "pause", writes=False, **FOLLOWER)).cells(READS)["pause"]
    assert cell.state == "measured" and "No write succeeded during the fault." in gaps(cell, READS)


def test_a_level_without_a_commit_since_the_fault_is_named():
    run = Run("isolation", workload={"name": "list-append"}, machine="transactions")
    for number, key in enumerate(["x@s", "x@rc"]):
        run.send("transaction", "", [["append", key, number]], [["append", key, number]])
    run.inject("pause")
    run.heal()
    run.send("transaction", "", [["append", "x@s", 3]], outcome="fail")
    run.send("transaction", "", [["append", "x@rc", 4]], [["append", "x@rc", 4]])
    run.checks = []
    cells = run.cells("transactions are isolated")
    assert gaps(cells["pause"], "transactions are isolated") == ["No writing transaction at serializable committed."]
    assert gaps(cells["no fault"], "transactions are isolated") == []


def test_a_leader_that_nobody_took_over_from_leads_to_the_key_that_promotes():
    def outage(leader_hits, takeovers):
        return held("crash", {counts.LEADER_HITS: leader_hits, counts.TAKEOVERS: takeovers})

    (sentence,) = table_of(outage(1, 0)).advice
    assert "No failover was tested" in sentence and "`promote`" in sentence
    assert table_of(outage(1, 0), outage(1, 1)).advice == table_of(outage(0, 0)).advice == ()


def test_a_failover_under_another_fault_rules_out_the_key_that_promotes():
    crash = held("crash", {counts.LEADER_HITS: 1, counts.TAKEOVERS: 0})
    pause = held("pause", {counts.LEADER_HITS: 1, counts.TAKEOVERS: 1})
    (sentence,) = table_of(crash, pause).advice
    assert "No failover was tested" in sentence and "`promote`" not in sentence
