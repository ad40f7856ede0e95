"""How the results of several runs add up to a table, and how that table is shown."""

from __future__ import annotations

import io

import pytest
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.cli.output.consistency import print_consistency
from rashomon.harness.diagnosis.consistency import TableBuilder, consistency_as_json, tables_of_runs
from rashomon.harness.diagnosis.fault_kinds import USUAL_KINDS
from rashomon.harness.diagnosis.held_rules import RULE_BY_NAME
from rashomon.harness.report.job_summary import JobSummary
from rashomon.harness.run_result import Damage, GuaranteeTest, MissedTest, RunGuarantees
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES


def result(outcome, guarantee=WRITES, kind="crash", **fields):
    test = GuaranteeTest(guarantee=guarantee, faults=kind, outcome=outcome, **fields)
    return RunGuarantees(names=[guarantee], tests=[test])


def held(guarantee=WRITES, kind="crash"):
    return result("held", guarantee, kind, detail="3 writes read back")


def missed(reason, guarantee=WRITES, kind="crash"):
    return RunGuarantees(names=[guarantee], missed=[MissedTest(guarantee=guarantee, faults=kind, reason=reason)])


def damaged(anomaly="lost write", faults=("crash",), guarantee=WRITES, **fields):
    return RunGuarantees(damage=[Damage(guarantee=guarantee, anomaly=anomaly, faults=list(faults), **fields)])


def table_of(*runs, **options):
    builder = TableBuilder("store", **options)
    for number, run in enumerate(runs):
        builder.add_run(run, f"run {number}")
    return builder.build()


def texts(table):
    return {(row.guarantee, cell.faults): cell.text for row in table.rows for cell in row.cells}


BY_WEIGHT = [
    (result("unknown"), "unknown", "unknown"),  # version 0.4.0
    (result("held"), "held", "held"),  # version 0.4.0
    (missed("lasting write"), "not tested", "not tested"),
    (result("unknown", reason="tracked files"), "unknown", "unknown"),
    (held(), "held", "held"),
    (result("measured"), "measured", "none stale"),
    (result("measured", stale_ms=0.2), "measured", "at least 0.2 ms stale"),
    (result("measured", stale_ms=998.6), "measured", "at least 998.6 ms stale"),
    (result("measured", stale_ms=1000), "measured", "at least 1,000.0 ms stale"),
    (result("measured", stale_ms=99_960), "measured", "at least 99,960.0 ms stale"),
    (result("silent", replicas=["n2", "n3"]), "silent", "n2 and n3 never served again"),
    (damaged(is_confirmed=False), "missing", "missing"),
    (damaged(), "violated", "lost write"),
]


@pytest.mark.parametrize("index", range(len(BY_WEIGHT)))
def test_a_result_outweighs_the_earlier_ones_in_any_order(index):
    run, state, text = BY_WEIGHT[index]
    lighter = [other for other, _, _ in BY_WEIGHT[:index]]
    for runs in ([run, *lighter], [*lighter, run]):
        ((cell,),) = [row.cells for row in table_of(*runs).rows]
        assert (cell.faults, cell.state, cell.text) == ("crash", state, text)
        assert cell.evidence[0].run == ("" if state == "not tested" else f"run {runs.index(run)}")
        assert bool(cell.reason) == (state in ("unknown", "not tested"))


def test_a_cell_describes_the_run_that_came_closest():
    table = table_of(missed("lasting write"), missed("all replicas down"), missed("effective fault"))
    assert table.rows[0].cells[0].reason == RULE_BY_NAME["all replicas down"].explain()


@pytest.mark.parametrize(
    ("runs", "rests_on"),
    [
        ([held()], "3 writes read back"),
        (
            [held(), held(), result("held"), result("unknown", reason="decided", detail="busy")],
            "3 writes read back; 1 more run",
        ),
        ([result("held")], "recorded by version 0.4.0, whose rules were weaker"),
    ],
)
def test_held_names_its_first_run_and_counts_the_others(runs, rests_on):
    (cell,) = table_of(*runs).rows[0].cells
    assert (cell.rests_on, cell.evidence[0].run) == (rests_on, "run 0")


def test_a_doubt_about_the_client_applies_to_all_its_runs():
    table = table_of(held(RECOVERY), held(WRITES), RunGuarantees(doubts=["own replica"]))
    assert texts(table) == {(WRITES, "crash"): "held", (RECOVERY, "crash"): "unknown"}
    (cell,) = table.rows[1].cells
    assert (cell.faults, cell.reason, cell.evidence[0].run) == ("crash", RULE_BY_NAME["own replica"].explain(), "run 0")


def test_a_finding_stands_under_the_fewest_faults_that_it_needs():
    both = ("network", "crash")
    runs = [damaged(faults=both), damaged(), damaged("unreadable key", both), damaged("stale read", (), READS)]
    runs += [damaged("lost write", both, DELETES), damaged("missing write", ("pause", "crash"), is_confirmed=False)]
    assert {cell: text for cell, text in texts(table_of(*runs)).items() if text != "not tested"} == {
        (WRITES, "network"): "unreadable key",
        (WRITES, "crash"): "lost write, unreadable key",
        (DELETES, "network"): "lost write",
        (DELETES, "crash"): "lost write",
        (READS, "no fault"): "stale read",
    }


def test_a_finding_links_to_its_first_saved_run():
    builder = TableBuilder("store")
    for run in ("", "first", "second"):
        builder.add_run(damaged(), run)
    builder.add_run(damaged("unreadable key"), "third")
    assert [entry.run for entry in builder.build().rows[0].cells[0].evidence] == ["first", "third"]
    assert [entry.run for entry in builder.build({"lost write": "saved"}).rows[0].cells[0].evidence] == ["saved", ""]


def test_minor_rows_appear_next_to_lost_data_only_with_a_finding():
    minor = [held("invariants hold"), held("results are correct")]
    assert [row.guarantee for row in table_of(*minor).rows] == ["results are correct", "invariants hold"]
    table = table_of(held(READS), *minor, held(), damaged("broken invariant", guarantee="invariants hold"))
    assert [row.guarantee for row in table.rows] == [WRITES, "invariants hold", READS]


def test_each_system_with_results_gets_a_table():
    runs = [("a", held(), "1"), ("b", None, "2"), ("c", RunGuarantees(names=[WRITES]), "3"), ("a", held(READS), "4")]
    (table,) = consistency_as_json(tables_of_runs(runs))
    assert table["system"] == "a"
    assert [row["cells"][0]["evidence"][0]["run"] for row in table["rows"]] == ["1", "4"]
    assert TableBuilder("store", {"crash"}).build() is None


def test_systems_share_no_results():
    tables = tables_of_runs([("a", held(), "1"), ("b", damaged(), "2")])
    assert [(table.system, table.rows[0].cells[0].text) for table in tables] == [("a", "held"), ("b", "lost write")]


def explained_table():
    runs = [held(name, kind) for name in (WRITES, RECOVERY) for kind in ("no fault", "network")]
    runs += [missed("lasting delete", DELETES, kind) for kind in ("no fault", "network")]
    runs += [result("unknown", name, reason="decided", detail="[busy]") for name in (WRITES, DELETES)]
    runs += [result("unknown", RECOVERY, "network"), result("unknown", WRITES, "power loss")]
    runs += [
        result("silent", RECOVERY, "power loss", replicas=["n2"]),
        damaged("resurrected key", ["power loss"], DELETES),
    ]
    return table_of(*runs, columns={*USUAL_KINDS}, reason_by_excluded_kind={"pause": "Allow it."})


def printed(table, width):
    out = Console(file=io.StringIO(), width=width)
    print_consistency(out, [table], names_systems=True)
    return out.file.getvalue()


def test_each_reason_is_given_once():
    assert printed(explained_table(), 200) == snapshot("""\

store             no fault    network     pause       crash       power loss
writes are kept   held        held        not tested  unknown     unknown
deletes are kept  not tested  not tested  not tested  unknown     resurrected key
replicas recover  held        held        not tested  not tested  n2 never served again

unknown: "writes are kept" and "deletes are kept" under crash. The runs with such a fault could not be checked completely ([busy]). Remove the cause, and run again.
unknown: "writes are kept" under power loss. Version 0.4.0 recorded no reason. Run again.
not tested: all guarantees under pause. Allow it.
not tested: "deletes are kept" under no fault and network. No key was deleted early enough. The client needs a `delete`, and a campaign needs the option `delete` of `register`.
not tested: "replicas recover" under crash. No run with such a fault has checked this guarantee. Add a case, or let a search run longer.
""")
    whole_row = table_of(missed("lasting delete", DELETES), held(), columns={"pause"})
    assert list(map(str, whole_row.reasons)) == snapshot(
        [
            "not tested: all guarantees under pause. No run has had such a fault. Add one to `faults`, or let a search run longer.",
            'not tested: "deletes are kept" under crash. No key was deleted early enough. The client needs a `delete`, and a campaign needs the option `delete` of `register`.',
        ]
    )
    assert [reason.cells for reason in table_of(missed("lasting delete", DELETES), held()).reasons] == [f'"{DELETES}"']


def test_a_wide_table_is_turned_and_then_divided():
    assert printed(explained_table(), 80).split("\nunknown:")[0] == snapshot("""\

store       writes are kept  deletes are kept  replicas recover
no fault    held             not tested        held
network     held             not tested        held
pause       not tested       not tested        not tested
crash       unknown          unknown           not tested
power loss  unknown          resurrected key   n2 never served again
""")
    assert printed(explained_table(), 50).split("\nunknown:")[0] == snapshot("""\

store       writes are kept  deletes are kept
no fault    held             not tested
network     held             not tested
pause       not tested       not tested
crash       unknown          unknown
power loss  unknown          resurrected key

store       replicas recover
no fault    held
network     held
pause       not tested
crash       not tested
power loss  n2 never served again
""")


@pytest.mark.parametrize("width", [20, 40, 67, 68, 69, 86, 87, 88])
def test_no_cell_is_ever_wrapped(width):
    lines = printed(explained_table(), width).splitlines()
    for text in ("n2 never served again", "resurrected key", WRITES, "power loss"):
        assert any(text in line for line in lines)
    assert width < 40 or max(map(len, lines)) <= width


def test_data_that_a_failed_start_has_hidden_is_not_explained_by_a_run_with_fewer_crashes():
    failed_start = damaged("replica crashed", guarantee=RECOVERY, were_all_down=True, cause="failed start: no snapshot")
    reasons = table_of(failed_start, missed("all replicas down")).reasons
    assert [reason.text for reason in reasons if WRITES in reason.cells] == snapshot(
        ["The replicas did not return after all had been down, so their data was not checked."]
    )


def test_the_job_summary_has_the_reasons():
    summary = JobSummary("explore", ("System",), notes=["a note"], consistency=[table_of(missed("all replicas down"))])
    assert "Some replica always stayed up" in summary.as_markdown("valid")
