"""The words with which a cell of the consistency report states its evidence, or why it has none."""

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.guarantees import DELIVERED_ONCE, ORDER_KEPT
from rashomon.checking.history import counts
from rashomon.checking.history.counts import Counts
from rashomon.harness.diagnosis.cell_evidence import count_passed, faults_in_plural, format_size
from rashomon.harness.diagnosis.consistency import TableBuilder
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from tests.support.consistency_tables import cell_of, table_of, tally_of
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES

ENOUGH = {counts.FAULTS: 2, counts.WRITES: 50, counts.LASTING_WRITES: 40, counts.LATER_READS: 1200}


@pytest.mark.parametrize(
    ("size", "text"),
    [(1, "1 byte"), (1023, "1,023 bytes"), (1024, "1 KiB"), (2**20 - 1, "1023 KiB"), (2**20, "1.0 MiB")],
)
def test_a_size_has_its_largest_unit(size, text):
    assert format_size(size) == text


def test_the_plural_of_each_kind_of_fault():
    kinds = "pause", "crash", "power loss", "restart", "disk"
    assert list(map(faults_in_plural, kinds)) == ["pauses", "crashes", "power losses", "restarts", "disk faults"]


@pytest.mark.parametrize(
    ("guarantee", "kind", "text"),
    [
        (WRITES, "crash", "40 writes"),
        (DELETES, "crash", "1 delete"),
        (READS, "no fault", "1,200 reads"),
        ("results are correct", "crash", "50 writes"),
        ("transactions are isolated", "crash", "50 transactions"),
        (RECOVERY, "pause", "2 faults"),
        (RECOVERY, "no fault", "50 writes"),
    ],
)
def test_a_cell_has_the_count_that_concerns_its_row(guarantee, kind, text):
    assert count_passed(guarantee, kind, Counts(by_name=ENOUGH | {counts.LASTING_DELETES: 1})) == text


# ---- Cells


def result(kind="crash", guarantee=WRITES, outcome="held", more=(), **fields):
    fields = {"detail": "x", "met": Counts(by_name=ENOUGH | dict(more)), **fields}
    return RunGuarantees(
        names=[guarantee], tests=[GuaranteeTest(guarantee=guarantee, faults=kind, outcome=outcome, **fields)]
    )


@pytest.mark.parametrize(("faults", "kind"), [(["crash"], "crash"), ([], "no fault")])
def test_damage_next_to_other_clusters_empties_its_cell(faults, kind):
    builder = TableBuilder("store")
    builder.add_tests("valid", result(kind), "run")
    builder.add_doubt(Damage(guarantee=WRITES, anomaly="lost write", faults=faults))
    cell = cell_of(builder.build(tally_of("valid", "unknown")), kind)
    assert (cell.text, cell.reason) == snapshot(
        ("", "A violation has occurred only next to other clusters so far. Search again with --jobs 1 --seed N.")
    )


@pytest.mark.parametrize(
    ("guarantee", "elements", "text"), [(DELIVERED_ONCE, 3, "3 repeated"), (ORDER_KEPT, 0, "none reordered")]
)
def test_a_measurement_counts_its_elements(guarantee, elements, text):
    (cell,) = table_of(result(guarantee=guarantee, outcome="measured", elements=elements, met=None)).cells
    assert cell.text == text


def test_without_stale_reads_a_measurement_counts_the_reads():
    nothing = result(guarantee=READS, outcome="measured")
    (cell,) = table_of(nothing, nothing).cells
    assert (cell.state, cell.text) == ("measured", "2,400 reads")


def test_advice_names_its_cells_by_their_rows_and_columns():
    spared = {counts.LEADER_HITS: 0}
    runs = [result("pause", READS, more=spared), result("crash", RECOVERY, more=spared), result()]
    assert table_of(*runs, RunGuarantees(leaders=["leader"])).advice == snapshot(
        ('"replicas recover" under crash; "reads are current" under pause: The leader may have been spared.',)
    )
