"""Results and searches that stored `FaultCircumstances`, and the rules that are now zeros, keep their consistency report."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rashomon.harness.report.parse_results import parse_results
from rashomon.search.real.earlier_formats import read_state
from tests.support.consistency_tables import table_of
from tests.support.staged_runs import WRITES

MET = {
    "faults": 2,
    "writes": 60,
    "lasting_writes": 50,
    "lasting_deletes": 0,
    "missed_writes": 0,
    "written_bytes": 2048,
    "events": ["write"],
    "fault_names": ["kill"],
    "idle_seconds": 0.1,
    "failed_exits": 0,
    "spared_replica": False,
    "data_files": ["n1/data"],
    "renamed_files": [],
}


def stored(kind="crash", met=MET, hits=("leader",), **fields):
    test = {"guarantee": WRITES, "faults": kind, "outcome": "held", "detail": "evidence", "met": met and met | fields}
    return {
        "names": [WRITES],
        "tests": [test],
        "missed": [],
        "leaders": ["leader"],
        "hits": {kind: list(hits)},
        "met": {kind: met | fields} if met else {},
    }


def parsed(guarantees):
    return parse_results(Path(), {"format": 1, "guarantees": guarantees}).guarantees


def only_cell(guarantees):
    return table_of(parsed(guarantees)).rows[0].cells[0]


def test_a_cell_rests_on_the_same_counts():
    cell = only_cell(stored())
    assert (cell.text, cell.met["faults"], cell.met["written bytes"]) == ("50 writes", 2, 2048)


@pytest.mark.parametrize(
    ("guarantees", "gap"),
    [
        (stored(idle_seconds=2.5), "No write succeeded in the 0.5 s before."),
        (stored(events=["enqueue"]), "No element was dequeued before the fault."),
        (stored(events=["dequeue", "enqueue"]), ""),
        (stored(hits=()), "The leader may have been spared."),
        (stored("power loss", hits=()), ""),
        (stored("restart", fault_names=["restart"]), ""),
        (
            stored("restart", fault_names=["restart"], spared_replica=True),
            "The replicas were never all stopped at once.",
        ),
        (stored("restart", failed_exits=1), "No replica shut down without an error code."),
        (stored("restart", failed_exits=1, events=["clean exit"]), ""),
        (stored("disk", fault_names=["disk-slow"]), "No disk error occurred."),
    ],
)
def test_the_gaps_of_the_evidence_are_kept(guarantees, gap):
    assert [text.partition(": ")[2] for text in table_of(parsed(guarantees)).advice] == ([gap] if gap else [])


@pytest.mark.parametrize(
    ("kind", "hits", "state"), [("crash", ["leader"], "held"), ("crash", [], "not tested"), ("restart", [], "held")]
)
def test_a_run_without_counts_still_has_to_hit_the_leader_if_it_has_recorded_that(kind, hits, state):
    assert only_cell(stored(kind, met=None, hits=hits)).state == state


@pytest.mark.parametrize("rule", ["write during fault", "lasting overwrite", "restart from disk", "missed writes"])
def test_a_cell_that_a_deleted_rule_has_withheld_stays_untested(rule):
    cell = only_cell({"names": [WRITES], "missed": [{"guarantee": WRITES, "faults": "crash", "reason": rule}]})
    assert (cell.state, cell.text) == ("not tested", "")


def test_damaged_counts_do_not_keep_results_from_being_read():
    assert parsed(stored(events=7)).names == [WRITES]


def test_a_search_of_format_2_has_the_same_counts_as_its_runs():
    run = {"subject": 0, "purpose": "shape", "case": "", "verdict": "valid", "reason": "", "folder": "a"}
    saved = {"format": 2, "fingerprint": "", "seed": 1, "runs": [{**run, "guarantees": stored()}]}
    assert read_state(json.dumps(saved).encode()).runs[0].guarantees == parsed(stored())
