"""What the faults of a run have met, and how the cells of the consistency report show it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.harness.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.harness.checkers.run.liveness import observation
from rashomon.harness.diagnosis.cell_evidence import why_thin
from rashomon.harness.diagnosis.consistency import tables_of_runs
from rashomon.harness.diagnosis.held_rules import ALL_DELIVERED
from rashomon.harness.history.circumstances import CLEAN_EXIT, EARLIER_RESTART, MIB, FaultCircumstances
from rashomon.harness.report.job_summary import JobSummary
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from tests.harness.diagnosis.test_held_rules import FOLLOWER, LEADER, finished, outage
from tests.support.staged_runs import DELETES, READS, WRITES, Run, with_data


def table_of(*runs):
    (table,) = tables_of_runs(("store", run, "run") for run in runs)
    return table


def cell_of(table, kind, guarantee=WRITES):
    return next(cell for row in table.rows for cell in row.cells if (row.guarantee, cell.faults) == (guarantee, kind))


def held(kind="crash", **fields):
    met = FaultCircumstances(**{"faults": 1, "writes": 50, "lasting_writes": 50, **fields})
    test = GuaranteeTest(guarantee=WRITES, faults=kind, outcome="held", detail="evidence", met=met)
    return RunGuarantees(names=[WRITES], tests=[test], met={kind: met})


def test_the_faults_of_a_run_count_a_write_once_and_a_cell_adds_up_its_runs():
    run = with_data()
    for number in range(5):
        run.send("write", f"key {number}", "x" * 1024)
    guarantees = finished(outage(outage(run, writes=False), writes=False)).guarantees()
    guarantees.tests[:] = [
        replace(test, met=test.met and replace(test.met, idle_seconds=0)) for test in guarantees.tests
    ]
    alone = cell_of(table_of(guarantees), "crash")
    assert (alone.rests_on, alone.thin) == (
        "2 crashes, 6 writes read back, up to 5 KiB written",
        "only 6 writes read back",
    )
    together = cell_of(table_of(guarantees, guarantees), "crash")
    assert (together.rests_on, together.thin) == ("4 crashes in 2 runs, 12 writes read back, up to 5 KiB written", "")


def test_a_fault_without_effect_is_no_evidence():
    guarantees = finished(outage(outage(with_data(), writes=False), writes=False, effective=False)).guarantees()
    assert guarantees.met["crash"].faults == cell_of(table_of(guarantees), "crash").met.faults == 1


def test_a_power_loss_records_the_states_of_files_and_unsynced_renames():
    run = with_data()
    rows = [{"replica": "n1", "file": "data", "left": "hole", "start": 0, "end": 4096}]
    run.inject("kill", power="reached", evidence={"effective": True, "measurements": rows})
    run.events[-1]["power_reach"]["renamed"] = ["n1/data"]
    run.heal()
    table = table_of(finished(run).guarantees())
    assert cell_of(table, "power loss").thin.startswith(
        "only 1 write read back, a real power loss could undo the unsynced rename of n1/data, but the simulated one did not"
    )
    assert table.never_met[2:] == (
        "No power loss left a tail of zeros in a file or a torn append.",
        "No power loss undid the rename of n1/data, although its directory was not synced.",
    )


@pytest.mark.parametrize(("dequeues", "events", "lasting"), [(0, ["enqueue"], 2), (2, ["dequeue", "enqueue"], 0)])
def test_only_the_elements_that_are_still_queued_can_be_lost(dequeues, events, lasting):
    run = Run(workload={"name": "queue"}, machine="queue")
    for value in (1, 2):
        run.send("enqueue", "q", value)
    for value in (1, 2)[:dequeues]:
        run.send("dequeue", "q", result=value)
    outage(run, writes=False).finish({})
    run.send("dequeue", "q")
    met = run.guarantees().met["crash"]
    assert (met.events, met.lasting_writes) == (events, lasting)


def test_the_table_names_what_no_run_has_met():
    first = held(events=["enqueue"], written_bytes=2048)
    table = table_of(first)
    assert table.thin_cells == ["all guarantees: no dequeue."]
    assert table.never_met == (
        "No crash came after more than 2 KiB of written values.",
        "No crash came after a dequeue.",
        "No replica was restarted twice in one run.",
    )
    table = table_of(first, held(events=["dequeue", "enqueue", EARLIER_RESTART], written_bytes=20 * MIB))
    assert (table.thin_cells, table.never_met) == ([], ())


def test_a_run_without_circumstances_keeps_its_result_and_nothing_is_claimed_about_it():
    earlier = RunGuarantees(names=[WRITES], tests=[replace(held().tests[0], met=None)])
    cell = cell_of(table_of(earlier), "crash")
    assert (cell.state, cell.rests_on, cell.thin) == ("held", "evidence", "")
    table = table_of(earlier, held(written_bytes=10))
    assert cell_of(table, "crash").rests_on.endswith("; 1 more run")
    assert table.never_met == ()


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
    ("kind", "fields", "thin"),
    [
        ("power loss", {"idle_seconds": 2.5}, "no write in the 2.5 s before"),
        ("power loss", {"idle_seconds": 0.1}, ""),
        ("restart", {"idle_seconds": 2.5}, ""),
        (
            "power loss",
            {"renamed_files": ["n1/data"]},
            "a real power loss could undo the unsynced rename of n1/data, but the simulated one did not",
        ),
        (
            "power loss",
            {"renamed_files": ["a", "b"]},
            "a real power loss could undo the unsynced rename of a and 1 more file, but the simulated one did not",
        ),
        (
            "restart",
            {"failed_exits": 1},
            "the replicas exited with an error code whenever they were asked to stop, so a clean shutdown was not tested",
        ),
        ("restart", {"failed_exits": 1, "events": [CLEAN_EXIT]}, ""),
        ("restart", {"spared_replica": True}, "never all replicas at once"),
        ("disk", {"fault_names": ["disk-slow"]}, "no disk error"),
        ("disk", {"fault_names": ["disk-slow", "sync-fails"]}, ""),
        ("disk", {"fault_names": ["corrupt"]}, ""),
    ],
)
def test_the_evidence_is_thin_if_the_faults_could_not_have_provoked_a_common_loss(kind, fields, thin):
    met = FaultCircumstances(lasting_writes=50, lasting_deletes=50, **fields)
    assert [why_thin(guarantee, kind, met) for guarantee in (WRITES, DELETES)] == [thin, thin]


def test_a_fault_records_the_time_since_a_write_and_an_earlier_restart():
    run = with_data()
    once = finished(outage(run, writes=False)).guarantees().met["crash"]
    assert (once.idle_seconds, EARLIER_RESTART in once.events) == (4.5, False)
    run = outage(with_data(), writes=False)
    run.send("write", "b", 2)
    twice = finished(outage(run, writes=False)).guarantees().met["crash"]
    assert (twice.idle_seconds, EARLIER_RESTART in twice.events) == (1.5, True)


@pytest.mark.parametrize(("exit_code", "is_clean"), [(0, True), (-15, True), (143, True), (1, False)])
def test_a_shutdown_that_ends_with_an_error_is_no_clean_exit(exit_code, is_clean):
    rows = [{"replica": "n1", "signal": "SIGTERM", "was_killed": False, "exit_code": exit_code}]
    run = outage(with_data(), "restart", writes=False, evidence={"effective": True, "measurements": rows})
    met = finished(run).guarantees().met["restart"]
    assert (CLEAN_EXIT in met.events, met.failed_exits) == (is_clean, int(not is_clean))


@pytest.mark.parametrize(
    ("injection", "state", "spared"), [(FOLLOWER, "not tested", True), (LEADER, "held", True), ({}, "held", False)]
)
def test_a_restart_has_to_hit_the_leader(injection, state, spared):
    run = with_data()
    run.add(observation(POSSIBLE_LEADERS, "", ["n1"]))
    guarantees = finished(outage(run, "restart", **injection)).guarantees()
    assert (cell_of(table_of(guarantees), "restart").state, guarantees.met["restart"].spared_replica) == (state, spared)
    assert (
        cell_of(table_of(replace(guarantees, met={}, hits={})), "restart").state == "held"
    )  # as version 0.5 stored it


def test_missing_elements_are_not_outranked_by_a_run_without_dequeues():
    doubt = RunGuarantees(tests=[GuaranteeTest(guarantee=WRITES, faults="crash", reason=ALL_DELIVERED.name)])
    cell = cell_of(table_of(held(events=["enqueue"]), doubt), "crash")
    assert (cell.state, cell.reason) == ("unknown", ALL_DELIVERED.explain())
    cell = cell_of(table_of(doubt, held(events=["dequeue", "enqueue"])), "crash")
    assert cell.state == "held" and "1 other run lacked elements" in cell.rests_on


def test_the_markdown_marks_thin_evidence_and_names_what_never_occurred():
    markdown = JobSummary("title", consistency=[table_of(held(events=["enqueue"]))]).as_markdown("done")
    assert "held (thin)" in markdown and "never occurred: No crash came after a dequeue." in markdown
    assert "thin" not in JobSummary("title", consistency=[table_of(held())]).as_markdown("done")
