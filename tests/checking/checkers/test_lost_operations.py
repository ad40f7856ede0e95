"""Compares the operations that the checker reports as lost with a brute-force search over all orders of small histories."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from itertools import combinations, permutations
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.run.final_reads import LAST_ROUND
from rashomon.checking.checkers.run.lost_operations import find_lost_operations
from rashomon.checking.history.events import FINAL_READS, HARNESS, Event
from rashomon.checking.history.operations import HistoryOperation, precedes, set_positions_by_time
from tests.support.staged_runs import Run

HISTORIES = 400


def operation(f: str, value: Any, result: Any, call: int, returned: int | None) -> HistoryOperation:
    kind = "info" if returned is None else "ok"
    return HistoryOperation(call, f, "x", value, result, kind, call, returned, None, call, 0, None)  # type: ignore[arg-type]


def write(state: Any, change: HistoryOperation) -> Any:
    return change.value[1] if change.f == "cas" else change.value


def change_set(state: Any, change: HistoryOperation) -> Any:
    return (state or frozenset()) - {change.value} | ({change.value} if change.f == "add" else frozenset())


def append(state: Any, change: HistoryOperation) -> Any:
    return (*(state or ()), change.value)


def random_changes(rng: random.Random, plan: Callable[[random.Random, int], tuple[str, Any]]) -> list[HistoryOperation]:
    """Up to five operations that overlap at random; some are of unknown outcome."""
    changes = []
    for number in range(rng.randint(1, 5)):
        call = rng.randrange(0, 40) * 2
        returned = None if rng.random() < 0.2 else call + rng.randrange(0, 20) * 2 + 1
        f, value = plan(rng, number)
        changes.append(operation(f, value, True if f == "cas" and returned else None, call, returned))
    return changes


def orders(
    changes: Sequence[HistoryOperation], seen: Sequence[tuple[HistoryOperation, HistoryOperation]] = ()
) -> Iterator[tuple[HistoryOperation, ...]]:
    """Every order of every part of the operations in which none comes before another one that had returned before its call.

    `seen` has writes with a read of their value: what was called after that read comes after the write.
    """
    wrong = {(late, early) for late in changes for early in changes if precedes(early, late)}
    wrong |= {(late, write) for write, read in seen for late in changes if precedes(read, late)}
    for size in range(len(changes) + 1):
        for order in permutations(changes, size):
            if not any((early, late) in wrong for place, late in enumerate(order) for early in order[:place]):
                yield order


def final_state(order: Sequence[HistoryOperation], step: Callable[[Any, HistoryOperation], Any]) -> Any:
    state = None
    for change in order:
        state = step(state, change)
    return state


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "plan", "step", "empty"),
    [
        ("register", lambda rng, number: ("write", number + 1), write, None),
        ("register", lambda rng, number: ("write", rng.choice([None, 1, 2])), write, None),
        ("register", lambda rng, number: rng.choice([("write", number + 1), ("cas", [9, number + 1])]), write, None),
        ("set", lambda rng, number: (rng.choice(["add", "add", "remove"]), rng.randrange(3)), change_set, frozenset()),
        ("log", lambda rng, number: ("append", number), append, ()),
    ],
)
def test_an_operation_is_lost_exactly_if_no_order_with_it_explains_the_last_reads(
    name: str, plan: Any, step: Any, empty: Any
) -> None:
    total_lost = 0
    for seed in range(HISTORIES):
        rng = random.Random(seed)
        changes = random_changes(rng, plan)
        seen = []
        if name == "register" and len({write(None, change) for change in changes}) == len(changes):
            for change in rng.sample(changes, rng.randint(0, 1)):
                early = rng.randrange(change.call_ns, 100)
                seen.append((change, operation("read", None, write(None, change), early, early + 1)))
        early_reads = [read for _, read in seen]
        set_positions_by_time([*changes, *early_reads])
        possible = list(orders(changes, seen))
        # Each read returns the result of some subset of the changes in some order, so any change may be lost.
        results = [final_state(rng.choice(possible), step) or empty for _ in range(rng.choice([2, 2, 3]))]
        reads = [operation("read", None, _as_json(result), 200 + place, 300) for place, result in enumerate(results)]
        history = set_positions_by_time([*changes, *early_reads, *reads])
        explained = {
            change
            for result in results
            for order in possible
            if (final_state(order, step) or empty) == result
            for change in order
        }
        expected = {change for change in changes if change.type == "ok" and change not in explained}
        found = find_lost_operations("x", history, MODELS[name](), reads[0].began - 1)
        assert set(found.candidates if found else ()) == expected, f"seed {seed}: {history}"
        assert (found.lost_count if found else 0) == len(expected)
        total_lost += len(expected)
    assert total_lost > HISTORIES / 40


@pytest.mark.slow
def test_only_as_many_additions_are_lost_as_the_sum_requires() -> None:
    total_lost = 0
    for seed in range(HISTORIES):
        rng = random.Random(seed)
        largest, sign = rng.choice([1, 1, 4]), rng.choice([1, -1])
        changes = random_changes(rng, lambda rng, number: ("add", sign * rng.randint(0, largest)))  # noqa: B023
        parts = [part for size in range(len(changes) + 1) for part in combinations(changes, size)]
        total = sum(change.value for change in rng.choice(parts))
        reads = [operation("read", None, total, 200 + place, 300) for place in range(2)]
        acknowledged = [change for change in changes if change.type == "ok"]
        min_lost = min(
            sum(change not in part for change in acknowledged)
            for part in parts
            if sum(change.value for change in part) == total
        )
        found = find_lost_operations(
            "x", set_positions_by_time([*changes, *reads]), MODELS["counter"](), reads[0].began - 1
        )
        count = found.lost_count if found else 0
        assert count == min_lost if largest == 1 and all(change.value for change in changes) else count <= min_lost
        total_lost += count
    assert total_lost > HISTORIES / 10


@pytest.mark.slow
def test_only_as_many_values_are_lost_as_an_empty_queue_requires() -> None:
    total_lost = 0
    for seed in range(HISTORIES):
        rng = random.Random(seed)
        changes = random_changes(
            rng, lambda rng, number: ("enqueue", number % 3) if rng.random() < 0.7 else ("dequeue", None)
        )
        set_positions_by_time(changes)
        takes = [change for change in changes if change.f == "dequeue"]
        acknowledged = [change for change in changes if change.type == "ok" and change.f == "enqueue"]
        explained: dict[tuple[Any, ...], int] = {}
        """Maps the dequeue results to the smallest number of acknowledged values that must be lost for the queue to end
        empty.
        """
        for order in orders(changes):
            if any(take.type == "ok" and take not in order for take in takes):
                continue
            queue: list[Any] = []
            results = {}
            for change in order:
                if change.f == "enqueue":
                    queue.append(change.value)
                else:
                    results[change] = queue.pop(0) if queue else None
            if not queue:
                returned = tuple(results[take] for take in takes if take.type == "ok")
                lost = sum(change not in order for change in acknowledged)
                explained[returned] = min(lost, explained.get(returned, lost))
        returned, min_lost = rng.choice(list(explained.items()))
        for take, result in zip([take for take in takes if take.type == "ok"], returned, strict=True):
            take.result = result
        last = [operation("dequeue", None, None, 200 + place, 300) for place in range(2)]
        found = find_lost_operations(
            "x", set_positions_by_time([*changes, *last]), MODELS["queue"](), last[0].began - 1
        )
        assert (found.lost_count if found else 0) <= min_lost, f"seed {seed}: {changes}"
        total_lost += found.lost_count if found else 0
    assert total_lost > HISTORIES / 10


@pytest.mark.parametrize(
    "reads",
    [[], [1], [1, 3], [3, 1]],
    ids=["never read", "read once, perhaps stale", "seen in the end", "seen by one of the last reads"],
)
def test_a_write_that_may_have_been_overwritten_is_not_counted(reads: list[int]) -> None:
    writes = [operation("write", value, None, value * 10, value * 10 + 5) for value in (1, 2, 3)]
    stale = [operation("read", None, 1, 40 + place, 50) for place in range(3)]
    last = [operation("read", None, value, 100 + place, 110) for place, value in enumerate(reads)]
    history = set_positions_by_time([*writes, *stale, *last])
    assert (
        find_lost_operations(
            "x", history, MODELS["register"](), final_reads=max(operation.ended or 0 for operation in stale)
        )
        is None
    )


@pytest.mark.slow
def test_a_result_says_how_many_operations_were_lost_and_when_they_were_acknowledged() -> None:
    history: list[Event] = []

    def append(seconds: int, f: str, key: str, value: Any, result: Any = None) -> None:
        event = {"process": key, "f": f, "key": key, "value": value}
        history.append({**event, "type": "invoke", "time": seconds * 10**9})
        history.append({**event, "type": "ok", "time": seconds * 10**9 + 10**8, "result": result})

    for value in (1, 2, 3):
        append(value, "write", "x", value)
        append(value, "write", "y", value)
    history.append({"process": HARNESS, "type": "info", "f": "note", "value": FINAL_READS, "time": 4 * 10**9})
    for seconds in (5, 6):
        append(seconds, "read", "x", None, 1)
        append(seconds, "read", "y", None, 2)
    history.sort(key=lambda event: event["time"])
    result = Linearizable().check(history, CheckOptions(model=MODELS["register"]()))
    assert result.gone == snapshot(
        "at least 3 acknowledged writes were lost (keys x, y; acknowledged between 2.1 s and 3.1 s)"
    )
    assert result.statistics["gone"] == {
        "operations": 3,
        "first_acknowledged": 2.1,
        "last_acknowledged": 3.1,
        "by_key": {"x": 2, "y": 1},
    }


def _as_json(result: Any) -> Any:
    return list(result) if isinstance(result, frozenset | tuple) else result


@pytest.mark.parametrize(("last_readers", "is_lost"), [(["n1", "n2", "n3"], True), (["n2", "n3"], False)])
def test_a_write_that_a_replica_rolls_back_during_the_final_reads_is_lost(last_readers, is_lost):
    run = Run()
    run.send("write", "a", 1, replica="n1")
    run.events.append(
        {"type": "info", "process": HARNESS, "f": "note", "value": FINAL_READS, "time": run.events[-1]["time"]}
    )
    for replica in ("n1", "n2", "n3"):
        run.send("read", "a", result=1 if replica == "n1" else None, replica=replica)
    run.events.append(
        {"type": "info", "process": HARNESS, "f": LAST_ROUND, "value": "", "time": run.events[-1]["time"]}
    )
    for replica in last_readers:
        run.send("read", "a", result=None, replica=replica)
    history = [{**event, "index": index} for index, event in enumerate(run.events)]
    result = Linearizable().check(history, CheckOptions(model=MODELS["register"]()))
    assert result.gone.startswith("at least 1 acknowledged write") == is_lost
