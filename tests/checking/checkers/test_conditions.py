"""A history without a violation is `valid` only if its deciding operations worked."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon import Model, check
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED, UNDECLARED_MODEL
from rashomon.checking.checkers.run.operation_evidence import has_declarations
from tests.support.tiers import first_is_fast

FAILS, TIMES_OUT = object(), object()
LEASE = {"owner": "a", "lease_seconds": 2}


def history(*operations, seconds=0.1):
    """Return sequential operations, each given as `(f, value, result)` and optionally a key."""
    rows = []
    for number, (f, value, result, *key) in enumerate(operations):
        row = {"process": number, "f": f, "key": "".join(key) or "k", "value": value, "call": 2 * number * seconds}
        if result is not TIMES_OUT:
            row["return"] = row["call"] + seconds
        rows.append(row | ({"type": "fail", "error": "refused"} if result is FAILS else {}))
        if result not in (FAILS, TIMES_OUT):
            rows[-1]["result"] = result
    return rows


def transactions(*steps):
    rows = ({"process": number, "value": [step], "call": 2 * number} for number, step in enumerate(steps))
    return [{**row, "return": row["call"] + 1} for row in rows]


@pytest.mark.parametrize("name", MODELS.paths)
def test_every_built_in_model_declares_its_functions(name):
    model = MODELS[name]()
    assert has_declarations(model) and {*model.changes, *model.observations} <= set(model.functions)


@pytest.mark.parametrize(
    ("model", "operations", "reason"),
    [
        ("register", [("write", 1, FAILS), ("read", None, None)], snapshot("no write took effect or was seen")),
        ("register", [("write", 1, TIMES_OUT), ("read", None, None)], snapshot("no write took effect or was seen")),
        ("register", [("cas", [1, 2], False), ("read", None, None)], snapshot("no cas took effect or was seen")),
        ("register", [("write", 1, None), ("read", None, FAILS)], snapshot("no read succeeded")),
        ("queue", [("enqueue", 1, None), ("dequeue", None, TIMES_OUT)], snapshot("no dequeue succeeded")),
        ("lock", [("acquire", "a", TIMES_OUT), ("acquire", "b", False)], snapshot("no acquire took effect")),
        ("bank", [("transfer", 1, None), ("read", None, {})], snapshot("no read showed an account")),
        ("bank", [("transfer", 1, TIMES_OUT), *[("read", None, [5, 5])] * 2], snapshot("no transfer took effect")),
        (
            "kafka",
            [("send", 7, 0), ("poll", {"k": 0}, {}), ("poll_all", 10, [[0, 7]])],
            snapshot("no poll delivered a message"),
        ),
        (
            "register",
            [("write", 1, None, "x"), ("read", None, None, "y")] * 20,
            snapshot("no observation showed any of them"),
        ),
    ],
)
def test_a_history_without_evidence_is_unknown(model, operations, reason):
    result = check(history(*operations), model)
    assert (result.verdict, result.unmet, bool(result)) == ("unknown", OPERATIONS_WORKED, False)
    assert reason in result.sentence


@pytest.mark.parametrize(
    ("model", "operations"),
    [
        ("register", [("write", 1, TIMES_OUT), ("read", None, 1)]),
        ("register", [("write", 1, FAILS), ("write", 2, None), ("read", None, FAILS), ("read", None, 2)]),
        ("register", [("read", None, None)]),
        ("bank", [("transfer", 1, TIMES_OUT), ("read", None, [5, 5]), ("read", None, [4, 6])]),
        ("kafka", [("send", 7, TIMES_OUT), ("poll", {"k": 0}, {"k": [[0, 7]]})]),
        ("lock", [("acquire", LEASE, True)]),
    ],
)
def test_little_evidence_is_enough(model, operations):
    assert check(history(*operations), model).verdict == "valid"


def test_a_lease_that_ends_before_it_is_granted_proves_nothing():
    result = check(history(("acquire", LEASE, True), seconds=10), "lock")
    assert result.verdict == "unknown" and snapshot("check the unit of the times") in result.sentence


def test_a_violation_needs_no_other_evidence():
    assert check(history(("write", 1, FAILS), ("read", None, 1)), "register").verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("write", "nothing", "kept"), first_is_fast([(["append", "x", 1], [], [1]), (["w", "x", 1], None, 1)])
)
def test_a_transaction_that_later_reads_miss_may_be_lost(write, nothing, kept):
    missed = [write, ["r", "x", nothing]]
    assert check(transactions(*missed)).unmet == OPERATIONS_WORKED
    assert check(transactions(*missed, ["r", "x", kept])).verdict == "valid"
    assert check(transactions(*missed), "serializable").verdict == "valid"


@pytest.mark.slow
def test_a_register_that_was_seen_and_then_stays_empty_may_be_lost():
    seen = [["w", "x", 1], ["r", "x", 1]]
    assert check(transactions(*seen, *[["r", "x", None]] * 2)).verdict == "valid"
    assert check(transactions(*seen, *[["r", "x", None]] * 3)).verdict == "unknown"


@pytest.mark.slow
def test_a_database_that_keeps_nothing_does_not_pass_as_serializable():
    steps = [step for number in range(20) for step in (["append", f"x{number}", 1], ["r", f"x{number}", []])]
    assert check(transactions(*steps), "serializable").verdict == "unknown"


class Undeclared(Model):
    name = "undeclared"
    functions = {"poke": "", "peek": ""}

    def initial(self):
        return 0

    def step(self, state, operation):
        return [state]


@pytest.mark.long
def test_each_function_of_a_model_without_declarations_must_succeed_once():
    assert check(history(("poke", 1, None), ("peek", None, FAILS)), Undeclared).verdict == "unknown"
    result = check(history(("peek", None, FAILS), ("poke", 1, None), ("peek", None, 1)), Undeclared)
    assert (result.verdict, result.statistics["warning"]) == ("valid", UNDECLARED_MODEL)
