"""The tables of the rules for `held` and of the zeros: which cells each concerns, and what follows if it is not met."""

from __future__ import annotations

import re
from itertools import product

import pytest

from rashomon.checking.checkers.guarantees import GUARANTEES
from rashomon.checking.history.counts import Counts
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.harness.diagnosis.cell_evidence import ZEROS
from rashomon.harness.diagnosis.fault_kinds import FAULT_KINDS
from rashomon.harness.diagnosis.held_rules import RULES
from tests.support.staged_runs import DELETES, READS, RECOVERY, WRITES

ISOLATED = "transactions are isolated"
EVERY_CELL = {"effective fault", "earlier write", "no client state", "declared model", "decided", "not hidden"}
BY_GUARANTEE = {
    WRITES: {"compared replicas", "lasting write", "no doubtful return", "all delivered"},
    DELETES: {"compared replicas", "lasting delete"},
    RECOVERY: {"no later restart", "healed", "own replica", "plain reads", "all respond"},
    READS: {"later read", "plain reads"},
}
BY_KIND = {"power loss": {"tracked files", "reached data"}}
STOPS = ("crash", "power loss")
BY_CELL = {
    WRITES: {"power loss": {"all replicas down"}},
    DELETES: {"power loss": {"all replicas down"}},
    READS: {kind: {"cut-off read"} for kind in ("network", "pause")},
}


def names(**fields):
    """Return the names under which runs store the rules that have these values."""
    return {rule.name for rule in RULES if all(getattr(rule, field) == value for field, value in fields.items())}


@pytest.mark.parametrize("guarantee", GUARANTEES)
def test_the_rules_of_each_cell(guarantee):
    for kind in FAULT_KINDS:
        expected = EVERY_CELL.union(
            BY_GUARANTEE.get(guarantee, ()), BY_KIND.get(kind, ()), BY_CELL.get(guarantee, {}).get(kind, ())
        )
        assert {rule.name for rule in RULES if rule.applies_to(guarantee, kind)} == expected, kind


@pytest.mark.slow
def test_a_cell_is_unknown_if_it_was_tested_but_the_result_is_in_doubt():
    assert names(state="unknown") == {
        *("tracked files", "reached data", "no later restart", "healed", "no doubtful return", "all delivered"),
        *("own replica", "plain reads", "no client state", "declared model", "decided", "not hidden", "all respond"),
    }


def test_the_repeat_of_a_finding_is_excused_only_from_the_rules_about_its_faults():
    assert names(scope="schedule") == {"all replicas down", "no later restart"}


def test_the_cells_that_each_zero_limits():
    outages, restarts, kept = {"network", "pause", *STOPS}, {"restart", *STOPS}, {WRITES, DELETES}
    cells_by_zero = {
        "leader hit": (GUARANTEES, {"network", "pause", "crash", "restart"}),
        "write during fault": ({READS}, {"network", "pause"}),
        "missed writes": ({RECOVERY}, outages),
        "read of a replica that had missed writes": ({RECOVERY}, outages),
        "dequeue": ({WRITES}, restarts),
        "lasting overwrite": ({WRITES}, STOPS),
        "recent write": (kept, STOPS),
        "clean exit": (kept, {"restart"}),
        "all replicas down": (kept, {"restart", "crash"}),
        "disk error": (kept, {"disk"}),
        "restart from disk": (kept, {"disk"}),
        **{f"writing transaction at {level}": ({ISOLATED}, FAULT_KINDS) for level in SQL_LEVELS},
    }
    assert {zero.name for zero in ZEROS} == cells_by_zero.keys()
    for zero in ZEROS:
        met = Counts(by_name={zero.name: 0})
        limited = {cell for cell in product(GUARANTEES, FAULT_KINDS) if zero.limits(*cell, met)}
        assert limited == set(product(*cells_by_zero[zero.name])), zero.name


def test_only_the_habits_of_the_client_affect_other_runs():
    assert names(scope="system") == {"own replica", "plain reads", "no client state"}


def test_the_texts_of_each_rule_form_sentences():
    words = r"[A-Z][a-z]* [^A-Z].*[^.]"
    for rule in RULES:
        assert all(re.fullmatch(words, text) for text in (rule.problem, rule.advice))  # `explain` adds the periods
