"""The proof of a finding in a report: its lanes, its axis, and its place before the settings."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.report.operations import DisplayedOperation, read_operations
from rashomon.harness.report.page import report_page, setup_rows
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.pictures.finding import read_findings, render_picture
from rashomon.harness.report.run_directory import RunDirectory
from tests.harness.report.test_report import Page


def operation(process, call_ms, took_ms, outcome="ok", value="1", replica="n1"):
    call = int(call_ms * 1e6)
    returned = None if took_ms is None else call + int(took_ms * 1e6)
    return DisplayedOperation(process, "write", "k", outcome, call, returned, value, None, None, replica, None)


def rows_of(picture):
    return [row for lane in picture.lanes for row in lane.rows]


def clients_by_lane(picture):
    return {lane.label: [row.client for row in lane.rows] for lane in picture.lanes}


def test_lanes_name_the_replicas_and_rows_name_the_clients():
    proof = [operation("1", 1000, 50, replica="n2"), operation("2", 1200, 60), operation("3", 1300, 10, replica="n2")]
    assert clients_by_lane(render_picture(proof, [], [])) == {"n2": ["p1", "p3"], "n1": ["p2"]}


def test_no_replica_is_guessed():
    unnamed = [operation("1", 1000, 50, replica=None), operation("ann", 1200, 60, replica=None)]
    picture = render_picture(unnamed, [], [])
    assert not picture.has_replicas and [lane.label for lane in picture.lanes] == ["p1", "ann"]
    mixed = render_picture([unnamed[0], operation("2", 1200, 60)], [], [])
    assert clients_by_lane(mixed) == {"unknown replica": ["p1"], "n1": ["p2"]}


def test_a_retried_operation_is_in_the_lane_of_its_last_attempt_and_names_the_first():
    read = {"process": 4, "f": "read", "key": "k"}
    events = [
        {**read, "type": "invoke", "time": 10, "replica": "n1"},
        {**read, "type": "ok", "time": 90, "replica": "n3", "attempts": 3, "result": 7},
    ]
    shown = {**read, "type": "ok", "call": 10, "return": 90, "replica": "n3", "result": 7}
    stale = Finding("linearizable", "stale read", "", "k", [shown], omission=Omission("n3", 0))
    check = CheckResult("linearizable", "violation", "", [stale])
    (finding,) = read_findings([check], read_operations(events), [], 100)
    (lane,) = finding.picture.lanes
    assert (lane.label, [row.remark for row in lane.rows]) == ("n3", ["3 attempts, first sent to n1"])
    assert finding.served_by == "n3"
    (unnamed,) = read_findings([replace(check, findings=[replace(stale, omission=None)])], [], [], 100)
    assert unnamed.served_by is None, "the checker has not said which read is stale"


def test_labels_name_the_key_if_the_proof_has_several():
    proof = [operation("1", 1000, 5), replace(operation("2", 1020, 8), key="y")]
    assert [row.label for row in rows_of(render_picture(proof, [], []))] == ["write k 1", "write y 1"]


def test_a_long_pause_between_operations_becomes_a_break():
    picture = render_picture([operation("1", 1000, 5), operation("2", 1020, 8), operation("3", 21_000, 6)], [], [])
    (gap,) = picture.gaps
    assert gap.label == "20 s"
    bars = [row.bars[0] for row in rows_of(picture)]
    assert all(bar.width > 3 for bar in bars), "milliseconds can be seen although seconds lie between"
    assert bars[0].left < bars[1].left < gap.left < gap.left + gap.width < bars[2].left
    on_narrow_screens = [tick.label for tick in picture.ticks if not tick.is_minor]
    assert on_narrow_screens[0].startswith("1.0") and on_narrow_screens[-1].startswith("21.0")


def test_a_fault_within_a_break_is_shown():
    proof = [operation("1", 1000, 5), operation("3", 21_000, 6)]
    inside = RecordedInjection(1, "kill", 5 * 10**9, healed_at=7 * 10**9, targets=["n1"], roles={"n1": "leader"})
    outside = RecordedInjection(2, "pause", 30 * 10**9, healed_at=31 * 10**9)
    picture = render_picture(proof, [], [inside, outside])
    assert [band.title for band in picture.bands] == ["#1 kill: n1 (leader)"]
    assert picture.gaps[0].left < picture.bands[0].left < picture.gaps[0].left + picture.gaps[0].width


def test_operations_close_to_one_another_need_no_break():
    proof = [operation("1", 1000, 50), operation("2", 1200, 60), operation("1", 1100, 10)]
    assert render_picture(proof, [], []).gaps == []


@pytest.mark.parametrize("span_ms", [0.02, 1, 37, 600, 900, 4_000, 70_000])
def test_ticks_of_a_picture_have_different_labels(span_ms):
    labels = [tick.label for tick in render_picture([operation("1", 2000, span_ms)], [], []).ticks]
    assert len(set(labels)) == len(labels) > 1, labels


def test_an_unknown_outcome_stays_open_to_the_end_of_the_picture():
    proof = [operation("1", 1000, 2000, "info"), operation("2", 1500, 5), operation("3", 1510, None, "info")]
    timed_out, finished, pending = (row.bars[0] for row in rows_of(render_picture(proof, [], [])))
    assert timed_out.open and timed_out.left + timed_out.width == pytest.approx(100)
    assert pending.open and not finished.open


def test_arrows_lead_from_a_transaction_to_later_transactions_and_do_not_overlap():
    proof = [
        replace(operation("1", 1000, 50), name="T1", before=("T2",)),
        replace(operation("2", 1010, 50), name="T2", before=("T3", "T9")),
        replace(operation("1", 1100, 50), name="T3", before=("T1",)),
    ]
    arrows = render_picture(proof, [], []).arrows
    assert [(arrow.source, arrow.target, arrow.track) for arrow in arrows] == [(1, 2, 1), (2, 3, 1), (3, 1, 2)]


@pytest.mark.slow
def test_any_proof_can_be_rendered():
    random = Random(seed := 20261121)
    for _ in range(150):
        proof = [
            operation(
                str(random.randrange(4)),
                10 ** random.uniform(0, 8),
                random.choice([None, 0, 10 ** random.uniform(-3, 1)]),
                random.choice(["ok", "info", "fail"]),
                "x" * random.choice([1, 8, 200]),
            )
            for _ in range(random.choice([1, 2, 5, 8, 30]))
        ]
        rows = rows_of(render_picture(proof, proof[:2], []))
        bars = [bar for row in rows for bar in row.bars]
        assert all(bar.left >= 0 and bar.width >= 0 and bar.left + bar.width <= 100.01 for bar in bars), seed
        assert sum(bool(row.label) for row in rows) == len(proof), seed


@pytest.mark.slow
@pytest.mark.parametrize("checker", ["linearizable", "invariants"])
@pytest.mark.parametrize("gone", [None, "at least 3 acknowledged writes were lost (key k)"])
def test_no_sentence_is_shown_twice(tmp_path, checker, gone):
    sentence = "Something went wrong.\nThis is the detail."
    check = {"checker": checker, "sentence": sentence, "findings": [{"anomaly": "stale read", "sentence": sentence}]}
    results = parse_results(tmp_path, {"verdict": "violation", "reason": sentence, "gone": gone, "checks": [check]})
    html = report_page(RunDirectory(tmp_path, results))[0]
    text = Page(html[html.index("<header") : html.index("</main>")].replace("<main>", "")).text
    assert text.count("Something went wrong") == text.count("This is the detail") == 1
    assert text.count("3 acknowledged writes") == text.count("(key k)") == bool(gone)


def system_row(system, case=""):
    return setup_rows(parse_results(Path("run"), {"system": system, "case": case}), [])[0]


def test_options_at_their_defaults_are_folded_even_if_the_campaign_states_them():
    options = {"replication": "async", "reads": "primary"}
    row = system_row({"name": "primary-backup", "options": options, "stated": ["reads"]})
    assert (row.details, row.defaults) == ("replication=async", "reads=primary")


def test_the_options_of_a_run_of_format_1_are_shown_by_their_current_names():
    system = {"name": "primary-backup", "options": {"acknowledge": "none", "suspect_seconds": 0.75}}
    row = setup_rows(parse_results(Path("run"), {"cell": "", "protocol": system}), [])[0]
    assert (row.details, row.defaults) == ("replication=async", "failure_timeout_seconds=0.75")


def test_the_case_of_a_run_of_format_1_says_which_options_of_a_foreign_system_were_stated():
    system = {"name": "foreign_system:Store", "options": {"a": 1, "b": 2}}
    row = setup_rows(parse_results(Path("run"), {"cell": "Store(b=2), register", "protocol": system}), [])[0]
    assert (row.details, row.defaults) == ("b=2", "a=1")


def test_the_options_of_a_foreign_system_are_folded_without_importing_it(tmp_path, monkeypatch):
    (tmp_path / "foreign_system.py").write_text("class Store: ...")
    monkeypatch.syspath_prepend(tmp_path)
    system = {"name": "foreign_system:Store", "options": {"a": 1, "b": 2, "c": 3}, "stated": ["a"]}
    row = system_row(system, case="Store(c=3), register")
    assert (row.details, row.defaults) == ("a=1, c=3", "b=2")
    assert "foreign_system" not in sys.modules
