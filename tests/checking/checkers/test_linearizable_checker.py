"""The checker `linearizable`: from events to a verdict, within its limits."""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions, Limits, run_checker
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from tests.support.brute import linearizable_register_history, operation, random_register_history
from tests.support.snapshots import wording

OPTIONS = CheckOptions(model=Register())


def as_events(history: Sequence[HistoryOperation]) -> list[Event]:
    timeline: list[tuple[int, Event]] = []
    for op in history:
        common: Event = {"process": op.process, "f": op.f, "key": op.key, "value": op.value}
        timeline.append((op.began, {"type": "invoke", **common}))
        if op.ended is not None:
            timeline.append((op.ended, {"type": "ok", **common, "result": op.result}))
    timeline.sort(key=lambda instant: instant[0])
    return [{"index": index, "time": index * 1000, **event} for index, (_, event) in enumerate(timeline)]


def hard_history(operations: int = 60) -> list[HistoryOperation]:
    """Make concurrent writes and compare-and-sets only: the search has a configuration for each subset of them."""
    history = []
    for number in range(operations):
        expected = number - 1 if number else 3  # two expect 3, which is written once
        f, value = ("write", number) if number % 2 else ("cas", [expected, number])
        history.append(operation(number, f, value, None if f == "write" else True, number, 10_000 + number))
    history.append(operation(-1, "write", 1, None, 0, 10_000))  # a value written twice: the fast algorithm is out
    for number, op in enumerate(history):
        op.began, op.ended, op.index = number, 10_000 + number, number
    return history


def check(history: Sequence[HistoryOperation], limits: Limits | None = None, model: Model | None = None) -> CheckResult:
    return Linearizable().check_record(PairedOperations(list(history)), model or Register(), limits or Limits())


@pytest.mark.slow
def test_events_are_checked_against_the_model() -> None:
    history = linearizable_register_history(random.Random(1), 200, 4, 0.02)
    result = run_checker(Linearizable(), as_events(history), OPTIONS)
    assert result.verdict == "valid"
    assert result.statistics["algorithms"] == {"near-linear": 1}
    assert result.statistics["operations"] == 200
    assert wording(result.sentence).startswith(snapshot("all 200 operations on 1 key are linearizable,"))


def test_failed_operations_are_named_next_to_the_linearized_operations() -> None:
    def event(index: int, kind: str, value: int) -> Event:
        return {"index": index, "time": index, "type": kind, "process": 0, "f": "write", "key": "x", "value": value}

    history = [event(0, "invoke", 1), event(1, "ok", 1), event(2, "invoke", 2), event(3, "fail", 2)]
    result = run_checker(Linearizable(), history, OPTIONS)
    assert result.verdict == "valid"
    assert result.sentence == (snapshot("the only operation on 1 key is linearizable; 1 more failed"))


def test_positions_decide_where_times_are_equal() -> None:
    history = [operation(1, "write", 5), operation(2, "read", None, None, 0, 0)]
    history[0].type, history[0].began, history[0].ended = "ok", 0, 1
    history[1].began, history[1].ended = 2, 3
    events = [event | {"time": 7} for event in as_events(history)]
    assert run_checker(Linearizable(), events, OPTIONS).verdict == "violation"
    reordered = [events[place] | {"index": index} for index, place in enumerate([0, 2, 1, 3])]
    assert run_checker(Linearizable(), reordered, OPTIONS).verdict == "valid"


def test_keys_are_checked_separately() -> None:
    good = [operation(1, "write", 5, None, 0, 1, "a"), operation(1, "read", None, 5, 2, 3, "a")]
    bad = [operation(2, "write", 5, None, 0, 1, "b"), operation(2, "read", None, None, 2, 3, "b")]
    for number, op in enumerate([*good, *bad]):
        op.index, op.began, op.ended = (
            number,
            op.call_ns * 10 + number,
            op.return_ns * 10 + number,
        )  # type: ignore[operator]
    result = check([*good, *bad])
    assert result.verdict == "violation"
    assert result.statistics["violating_keys"] == ["b"]
    assert [finding.key for finding in result.findings] == ["b"]


def test_an_empty_history_is_valid_and_says_so() -> None:
    result = run_checker(Linearizable(), [], OPTIONS)
    assert result.verdict == "valid"
    assert snapshot("nothing to check") in wording(result.sentence)


def test_a_malformed_history_is_unknown() -> None:
    events = [{"index": 0, "time": 0, "type": "ok", "process": 1, "f": "read", "key": "x", "value": None}]
    result = run_checker(Linearizable(), events, OPTIONS)
    assert result.verdict == "unknown"
    assert snapshot("did not invoke") in wording(result.sentence)


def test_operations_that_the_model_does_not_know_are_unknown() -> None:
    result = check([operation(1, "append", 5, None, 0, 1)])
    assert result.verdict == "unknown"
    assert snapshot("no function 'append'") in wording(result.sentence)


def test_without_a_model_the_verdict_is_unknown() -> None:
    result = run_checker(Linearizable(), [], CheckOptions())
    assert result.verdict == "unknown"
    assert "no model" in result.sentence


@pytest.mark.long
def test_the_advice_names_the_deletes_that_rule_out_the_fast_algorithm() -> None:
    history = hard_history()
    history[-1].f = "delete"
    history[-1].value = None
    assert wording(check(history, Limits(time_seconds=0.3)).sentence).endswith(
        snapshot(
            "avoid deletes on a busy key (they rule out the fast algorithm), use fewer processes per key or raise the time limit"
        )
    )


@pytest.mark.long
def test_the_time_limit_ends_a_search_and_says_where() -> None:
    result = check(hard_history(), Limits(time_seconds=0.3))
    assert result.verdict == "unknown"
    assert snapshot("key x is undecided: the time limit of 0.3 s was reached") in wording(result.sentence)
    assert snapshot("was reached at p4's cas 3 -> 4 (") in wording(result.sentence)
    assert snapshot("while p5's write of 5, p6's cas 5 -> 6, p7's write of 7 and 53 more were pending") in wording(
        result.sentence
    )
    assert wording(result.sentence).endswith(
        snapshot("write each value only once, use fewer processes per key or raise the time limit")
    )
    assert result.statistics["undecided_keys"] == ["x"]
    assert result.statistics["configurations"] > 0


@pytest.mark.long
def test_operations_of_unknown_outcome_are_named_where_a_search_ends() -> None:
    history = hard_history()
    for op in history:
        if op.f == "write":
            op.type, op.return_ns, op.ended = "info", None, None
    result = check(history, Limits(time_seconds=0.3))
    assert result.verdict == "unknown"
    assert snapshot(
        "and 31 operations with an unknown outcome (starting with p1's write of 1 at 0.000 s) were pending"
    ) in wording(result.sentence)
    assert snapshot("rotate keys sooner") in wording(result.sentence)


@pytest.mark.long
def test_the_memory_limit_ends_a_search() -> None:
    result = check(hard_history(), Limits(time_seconds=60, memory_mb=16))
    assert result.verdict == "unknown"
    assert snapshot("the memory limit of 16 MB was reached") in wording(result.sentence)


def test_a_check_can_be_cancelled() -> None:
    looks = 0

    def cancelled() -> bool:
        nonlocal looks
        looks += 1
        return looks > 3

    result = check(hard_history(), Limits(cancelled=cancelled))
    assert result.verdict == "unknown"
    assert "was canceled" in result.sentence
    assert looks == 4


@pytest.mark.long
def test_a_violation_counts_although_another_key_is_undecided() -> None:
    bad = operation(99, "read", None, "nowhere", 0, 1, "bad")
    bad.index, bad.began, bad.ended = 1_000_000, 1_000_000, 1_000_001
    result = check([*hard_history(), bad], Limits(time_seconds=0.2))
    assert result.verdict == "violation"
    assert snapshot("key bad; key x is undecided") in wording(result.sentence)
    assert [finding.anomaly for finding in result.findings] == [snapshot("value from nowhere")]


def test_a_model_that_crashes_is_unknown() -> None:
    class Broken(Register):
        def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
            raise RuntimeError("oh no")

    history = as_events(linearizable_register_history(random.Random(3), 5, 2))
    result = run_checker(Linearizable(), history, CheckOptions(model=Broken()))
    assert result.verdict == "unknown"
    assert "oh no" in result.sentence


class Counter(Model):
    """The example in the contract of models."""

    name = "counter"
    functions = {"add": "adds its value", "read": "the result is the sum"}

    def initial(self) -> State:
        return 0

    def step(self, state: Any, operation: HistoryOperation) -> Sequence[State] | str:
        if operation.f == "add":
            return [state + operation.value]
        if operation.type == "info" or operation.result == state:
            return [state]
        return f"read {operation.result}, but the sum was {state}"

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f == "read"


@pytest.mark.slow
def test_a_user_defined_model() -> None:
    adds = [operation(1, "add", 2, None, 0, 1), operation(2, "add", 3, None, 0)]
    for number, op in enumerate(adds):
        op.index = op.began = number
    adds[0].ended = 2
    for seen, verdict in ((2, "valid"), (5, "valid"), (3, "violation"), (0, "violation")):
        read = operation(3, "read", None, seen, 3, 4)
        read.index, read.began, read.ended = 3, 3, 4
        result = check([*adds, read], model=Counter())
        assert result.verdict == verdict, seen
        if verdict == "violation":
            assert f"p3 read {seen}" in result.findings[0].sentence


@pytest.mark.slow
def test_results_are_json() -> None:
    rng = random.Random(4)
    for _ in range(20):
        json.dumps(check(random_register_history(rng, 8, "few")).as_json())
