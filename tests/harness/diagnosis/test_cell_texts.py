"""The words with which a cell of the consistency report states its evidence, or why it has none."""

import pytest
from inline_snapshot import snapshot

from rashomon.harness.checkers.guarantees import DELIVERED_ONCE, ORDER_KEPT
from rashomon.harness.diagnosis.cell_evidence import (
    PHRASE_BY_ZERO,
    describe_evidence,
    faults_in_plural,
    format_size,
    needs_more_work,
    why_thin,
)
from rashomon.harness.diagnosis.consistency import CellEntry, TableBuilder, kept_cluster_down
from rashomon.harness.diagnosis.held_rules import ALL_DELIVERED, EARLIER_WRITE
from rashomon.harness.history import counts
from rashomon.harness.history.counts import Counts
from rashomon.harness.run_result import Damage, GuaranteeTest, MissedTest, RunGuarantees
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES

ENOUGH = {counts.FAULTS: 2, counts.WRITES: 50, counts.LASTING_WRITES: 40}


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
    ("guarantee", "kind", "more", "text"),
    [
        (READS, "no fault", {}, "50 writes"),
        (READS, "crash", {counts.MISSED_WRITES: 1, counts.WRITTEN_BYTES: 9}, "2 crashes, 50 writes"),
        (RECOVERY, "pause", {counts.MISSED_WRITES: 1}, "2 pauses, 1 write to catch up on"),
        (RECOVERY, "pause", {counts.MISSED_WRITES: 0}, "2 pauses, 50 writes, no write to catch up on"),
        (WRITES, "clock", {counts.FAULTS: 1}, "1 clock fault (a, b), 40 writes read back"),
        (WRITES, "crash", {}, "2 crashes, 40 writes read back, data in x and 1 more"),
    ],
)
def test_the_evidence_has_the_counts_that_concern_its_cell(guarantee, kind, more, text):
    met = Counts(by_name=ENOUGH | more, fault_names=["a", "b"], data_files=["x", "y"])
    assert describe_evidence(guarantee, kind, met) == text


def test_the_phrase_of_each_zero_fits_into_a_list_within_a_sentence():
    assert all(phrase.islower() and "," not in phrase for phrase in PHRASE_BY_ZERO.values())


def test_only_the_evidence_for_kept_writes_needs_lasting_writes():
    assert why_thin(READS, "pause", Counts(by_name={counts.WRITES: 10})) == ""


@pytest.mark.parametrize(
    ("more", "expected"),
    [({}, False), ({counts.LASTING_WRITES: 9}, True), ({counts.DEQUEUE: 0}, True), ({counts.RECENT_WRITES: 0}, False)],
)
def test_more_operations_help_only_against_few_changes_and_missing_dequeues(more, expected):
    assert needs_more_work(WRITES, "crash", Counts(by_name=ENOUGH | more)) == expected


# ---- Cells


def result(kind="crash", guarantee=WRITES, outcome="held", more=(), **fields):
    met = Counts(by_name=ENOUGH | dict(more))
    return GuaranteeTest(
        **{"guarantee": guarantee, "faults": kind, "outcome": outcome, "detail": "x", "met": met, **fields}
    )


def missed(kind="crash", guarantee=WRITES):
    return MissedTest(guarantee=guarantee, faults=kind, reason=EARLIER_WRITE.name)


def builder_of(*tests, **options):
    """Return a builder with one run for each test. The runs are named 1, 2 and so on."""
    builder = TableBuilder("store", **options)
    for number, test in enumerate(tests, 1):
        field = "missed" if isinstance(test, MissedTest) else "tests"
        builder.add_tests(RunGuarantees(names=[test.guarantee], **{field: [test]}), str(number))
    return builder


def cell_of(builder, kind="crash"):
    return next(cell for cell in builder.build().rows[0].cells if cell.faults == kind)


def test_a_column_without_a_run_says_what_to_add():
    cell = cell_of(builder_of(result(), columns={"restart"}), "restart")
    assert (cell.state, cell.reason) == snapshot(
        (
            "not tested",
            "No run has stopped a replica cleanly; a restart after a kill counts as a crash. Add `restart` to `faults`, or let a search run longer.",
        )
    )


@pytest.mark.parametrize(("test", "state"), [(result("pause"), "unknown"), (missed(), "unknown"), (result(), "held")])
def test_a_kind_of_fault_that_cannot_be_tested_is_unknown_unless_a_run_has_a_result(test, state):
    options = {"columns": {"crash"}, "unknown_kinds": ["crash"], "reason_by_excluded_kind": {"crash": "It is sealed."}}
    cell = cell_of(builder_of(test, **options))
    assert (cell.state, cell.reason) == (state, "It is sealed." if state == "unknown" else "")


@pytest.mark.parametrize(("faults", "kind"), [(["crash"], "crash"), ([], "no fault")])
def test_damage_next_to_other_clusters_makes_its_cell_unknown(faults, kind):
    builder = builder_of(result(kind))
    for run in ("first", "second"):
        builder.add_doubt(Damage(guarantee=WRITES, anomaly="lost write", faults=faults), run)
    cell = cell_of(builder, kind)
    assert cell.evidence == (CellEntry("unknown", "first"),)
    assert cell.reason == snapshot(
        "A violation has occurred only next to other clusters so far. Search again with --jobs 1 --seed N."
    )


def test_a_finding_under_an_included_fault_is_linked_from_the_cell():
    cells = []
    for found_under in ("no fault", "crash"):
        builder = builder_of(result("power loss"))
        builder.add_finding("finding 1", Damage(guarantee=WRITES, anomaly="lost write", faults=[found_under]), "found")
        cells.append(cell_of(builder, "power loss"))
    assert {cell.evidence for cell in cells} == {(CellEntry("unknown", "found"),)}
    assert [cell.reason for cell in cells] == snapshot(
        [
            "The guarantee was violated even without a fault. That finding hides other causes.",
            "A power loss includes a crash, under which the guarantee was violated. That finding hides other causes.",
        ]
    )


@pytest.mark.parametrize(
    ("anomaly", "were_all_down", "expected"),
    [("no progress", True, True), ("no progress", False, False), ("lost write", True, False)],
)
def test_a_cluster_stayed_down_if_nothing_succeeded_after_all_replicas_had_been_down(anomaly, were_all_down, expected):
    assert kept_cluster_down(Damage(guarantee=RECOVERY, anomaly=anomaly, were_all_down=were_all_down)) == expected


@pytest.mark.parametrize("guarantee", [WRITES, DELETES, READS])
def test_data_is_not_checked_if_the_cluster_stayed_down(guarantee):
    builder = builder_of(missed(guarantee=guarantee))
    for kind in ("crash", "restart"):
        builder.add_finding(
            "", Damage(guarantee=RECOVERY, anomaly="no progress", faults=[kind], were_all_down=True), ""
        )
    (row,) = [row for row in builder.build().rows if row.guarantee == guarantee]
    assert row.cells[0].reason.startswith("The replicas did not return")


@pytest.mark.parametrize(
    ("guarantee", "elements", "text"), [(DELIVERED_ONCE, 3, "3 repeated"), (ORDER_KEPT, 0, "none reordered")]
)
def test_a_measurement_counts_its_elements(guarantee, elements, text):
    cell = cell_of(builder_of(result(guarantee=guarantee, outcome="measured", elements=elements, met=None)))
    assert (cell.text, cell.rests_on) == (text, "")


def test_a_measurement_of_nothing_adds_up_its_runs():
    nothing = result(guarantee=READS, outcome="measured")
    cell = cell_of(builder_of(nothing, nothing))
    assert (cell.state, cell.evidence) == ("measured", (CellEntry("none stale", "1"),))
    assert cell.rests_on == "4 crashes in 2 runs, 100 writes"


def test_the_runs_with_missing_elements_are_counted_and_the_last_is_linked():
    doubt = result(outcome="unknown", reason=ALL_DELIVERED.name, met=None)
    assert cell_of(builder_of(result(more={counts.DEQUEUE: 0}), doubt, doubt)).evidence == (CellEntry("unknown", "3"),)
    rests_on = cell_of(builder_of(result(), result(met=None), doubt, doubt)).rests_on
    assert "; 1 more run; 2 other runs lacked elements" in rests_on


def test_thin_cells_are_named_by_their_rows_and_columns():
    few = {counts.WRITES: 1}
    tests = [result("pause", READS, more=few), result("crash", RECOVERY, more=few), result()]
    assert builder_of(*tests).build().thin_cells == snapshot(
        ['"replicas recover" under crash; "reads are current" under pause: only 1 write.']
    )
