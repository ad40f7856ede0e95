"""What the faults of a run have met, and how the cells of the consistency report show it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.harness.history.circumstances import MIB, FaultCircumstances
from rashomon.harness.report.consistency import tables_of_runs
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from tests.harness.runs.test_held_rules import finished, outage
from tests.support.staged_runs import READS, WRITES, Run, with_data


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
    assert cell_of(table, "power loss").thin == "only 1 write read back, 1 unsynced rename (n1/data) not undone"
    assert table.never_met[1:] == (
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
    )
    table = table_of(first, held(events=["dequeue", "enqueue"], written_bytes=20 * MIB))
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
    ],
)
def test_a_finding_under_crash_withdraws_held_under_power_loss(guarantee, found_under, held_under, state):
    finding = RunGuarantees(damage=[Damage(guarantee=guarantee, anomaly="lost write", faults=[found_under])])
    cell = cell_of(table_of(held(held_under), finding), held_under)
    assert (cell.state, bool(cell.reason)) == (state, state == "unknown")
