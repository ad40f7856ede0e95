"""Brute-force versions of the rule models, written from their documentation, and generators of small histories for them.

They share no code with the models: they work on plain records, compare values recursively, and try every subset.
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import combinations, count
from typing import Any, NamedTuple

NEVER = 10**9


@dataclass
class Call:
    """An operation. Its times are whole seconds, and `end` is `NEVER` if its outcome is unknown."""

    f: str
    value: Any
    result: Any
    type: str
    start: int
    end: int
    node: str
    final: bool = False

    def as_row(self) -> dict[str, Any]:
        row = {"f": self.f, "value": self.value, "result": self.result, "type": self.type, "replica": self.node}
        return row | {"call": self.start, "return": None if self.end == NEVER else self.end, "final": self.final}


def same(first: Any, second: Any) -> bool:
    if isinstance(first, list) and isinstance(second, list):
        return len(first) == len(second) and all(map(same, first, second))
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(same(first[name], second[name]) for name in first)
    return isinstance(first, bool) == isinstance(second, bool) and first == second


def has(values: Sequence[Any], value: Any) -> bool:
    return any(same(value, other) for other in values)


def subsets(calls: Sequence[Call]) -> Iterator[tuple[Call, ...]]:
    for size in range(len(calls) + 1):
        yield from combinations(calls, size)


def successes(calls: Sequence[Call], f: str) -> list[Call]:
    return [call for call in calls if call.f == f and call.type == "ok"]


def echo_verdict(calls: Sequence[Call]) -> str:
    return "valid" if all(same(call.value, call.result) for call in successes(calls, "echo")) else "violation"


def unique_ids_verdict(calls: Sequence[Call]) -> str:
    pairs = combinations(successes(calls, "generate"), 2)
    return "violation" if any(same(first.result, second.result) for first, second in pairs) else "valid"


def bank_verdict(calls: Sequence[Call]) -> str:
    reads = [list(read.result.values()) for read in successes(calls, "read")]
    if not reads:
        return "unknown"
    if any(balance is None for balances in reads for balance in balances):
        return "violation"
    totals = [sum(Fraction(json.dumps(balance)) for balance in balances) for balances in reads]
    return "valid" if all(first == second for first, second in combinations(totals, 2)) else "violation"


def checked_final_reads(calls: Sequence[Call], f: str = "read") -> list[Call]:
    finals = [read for read in successes(calls, f) if read.final]
    return [read for read in finals if not any(other.node == read.node and other.start > read.end for other in finals)]


def eventual_verdict(
    calls: Sequence[Call],
    explains: Callable[[Sequence[Call], Any], bool],
    includes: Callable[[Any, Any], bool],
) -> str:
    """`explains(adds, result)` says whether exactly these adds give the result, and `includes(final, earlier)` whether a
    final result may follow an earlier one.
    """
    finals = checked_final_reads(calls)
    reads = successes(calls, "read")
    for read in reads:
        begun = [add for add in calls if add.f == "add" and add.type != "fail" and add.start <= read.end]
        is_checked = any(read is final for final in finals)
        required = [add for add in begun if is_checked and add.end < read.start]
        states = (state for state in subsets(begun) if all(any(add is other for other in state) for add in required))
        if not any(explains(state, read.result) for state in states):
            return "violation"
        earlier = [other for other in reads if is_checked and not other.final and other.end < read.start]
        if not all(includes(read.result, other.result) for other in earlier):
            return "violation"
    if {call.node for call in calls} != {read.node for read in finals}:
        return "unknown"
    return (
        "valid"
        if all(is_same_state(first.result, second.result) for first, second in combinations(finals, 2))
        else "unknown"
    )


def is_same_state(first: Any, second: Any) -> bool:
    return is_superset(first, second) and is_superset(second, first) if isinstance(first, list) else first == second


def is_superset(larger: Sequence[Any], smaller: Sequence[Any]) -> bool:
    return all(has(larger, value) for value in smaller)


def eventual_set_verdict(calls: Sequence[Call]) -> str:
    return eventual_verdict(calls, lambda adds, result: is_same_state([add.value for add in adds], result), is_superset)


def eventual_counter_verdict(calls: Sequence[Call]) -> str:
    may_shrink = any(call.f == "add" and call.type != "fail" and call.value < 0 for call in calls)
    return eventual_verdict(
        calls,
        lambda adds, result: sum(add.value for add in adds) == result,
        lambda final, earlier: may_shrink or final >= earlier,
    )


def records_verdict(calls: Sequence[Call]) -> str:
    finals, creates = checked_final_reads(calls, "list"), [call for call in calls if call.f == "create"]
    lists = successes(calls, "list")

    def times(create: Call, read: Call) -> int:
        return sum(same(value, create.value) for value in read.result)

    def may_be_page(read: Call) -> bool:
        size = max(len(other.result) for other in lists)
        full_since = min(other.end for other in lists if len(other.result) == size)
        has_later = any(
            create.type == "ok" and full_since < create.start and create.end < read.start for create in creates
        )
        return 0 < size == len(read.result) and has_later

    has_page = False
    for create in creates:
        if any(times(create, read) and (create.type == "fail" or create.start > read.end) for read in lists):
            return "violation"
        for read in finals:
            was_listed = any(times(create, other) and other.end < read.start for other in lists if not other.final)
            is_missing = not times(create, read) and (was_listed or (create.type == "ok" and create.end < read.start))
            if times(create, read) > 1 or (is_missing and not may_be_page(read)):
                return "violation"
            has_page |= is_missing
    is_complete = {call.node for call in calls} == {read.node for read in finals}
    agree = all(times(create, read) == times(create, finals[0]) for create in creates for read in finals)
    return "valid" if is_complete and agree and not has_page else "unknown"


VALUES = [0, 1, 1.0, True, False, None, "1", "true", 2**53 + 1, float(2**53), [1], [1.0], [True], ["true"], [], {}]
VALUES += [{"a": 1, "b": 2}, {"b": 2.0, "a": 1}, {"a": True, "b": 2}, [[1, 2]], [1, 2], [2, 1]]


def random_call(rng: random.Random, f: str, value: Any, result: Any, start: int, nodes: int = 1) -> Call:
    kind = rng.choices(["ok", "info", "fail"], [6, 2, 1] if f != "read" else [20, 1, 1])[0]
    end = NEVER if kind == "info" else start + rng.randint(0, 4)
    return Call(f, value, result if kind == "ok" else None, kind, start, end, f"n{rng.randrange(nodes)}")


def echo_history(rng: random.Random) -> list[Call]:
    values = rng.choices(VALUES, k=rng.randint(1, 4))
    results = [value if rng.random() < 0.7 else rng.choice(VALUES) for value in values]
    return [random_call(rng, "echo", *pair, rng.randrange(9)) for pair in zip(values, results, strict=True)]


def unique_ids_history(rng: random.Random) -> list[Call]:
    return [random_call(rng, "generate", None, rng.choice(VALUES), rng.randrange(9)) for _ in range(rng.randint(1, 8))]


def bank_history(rng: random.Random) -> list[Call]:
    calls, cents, unit = [], [10, 20, 0], rng.choice([1, 10])
    for start in range(rng.randint(1, 7)):
        if rng.random() < 0.5:
            source, target, amount = rng.randrange(3), rng.randrange(3), rng.randint(1, 15)
            cents[source] -= amount
            cents[target] += amount if rng.random() < 0.7 else 0
            calls.append(random_call(rng, "transfer", {"from": source, "to": target, "amount": amount}, None, start))
        else:
            shown = [None if rng.random() < 0.02 else cent if unit == 1 else cent / unit for cent in cents]
            calls.append(random_call(rng, "read", None, dict(zip("abc", shown, strict=True)), start))
    return calls


def eventual_history(rng: random.Random, values: Sequence[Any], state: Callable[[list[Any]], Any]) -> list[Call]:
    """Return a history whose reads are mostly right. `state` computes a result from the values of some adds."""
    nodes = rng.randint(1, 3)
    adds = [
        random_call(rng, "add", rng.choice(values), None, rng.randrange(12), nodes) for _ in range(rng.randint(0, 6))
    ]
    applied = [add for add in adds if add.type == "ok" or (add.type == "info" and rng.random() < 0.5)]

    def read(start: int, is_final: bool) -> Call:
        seen = [add.value for add in applied if add.start <= start and rng.random() < (0.95 if is_final else 0.6)]
        seen += [add.value for add in adds if rng.random() < 0.02] + [rng.choice(values)] * (rng.random() < 0.02)
        call = random_call(rng, "read", None, state(seen), start, nodes)
        call.final = is_final
        return call

    final_start = rng.choice([9, 20, 20])
    finals = [read(final_start + rng.randrange(8), True) for _ in range(nodes + rng.randint(0, 2))]
    for node, final in enumerate(finals[:nodes]):
        final.node = f"n{node}" if rng.random() < 0.95 else final.node
    return [*adds, *(read(rng.randrange(16), False) for _ in range(rng.randint(0, 4))), *finals]


def eventual_set_history(rng: random.Random) -> list[Call]:
    return eventual_history(rng, rng.choice([VALUES, range(8)]), list)


def records_history(rng: random.Random) -> list[Call]:
    """Return a history with unique values, and with some duplicates and some records that predate it."""
    numbers, older = count(), ["old"] * rng.randrange(3)

    def state(seen: list[Any]) -> list[Any]:
        return [*older, *seen, *(value for value in seen if rng.random() < 0.03)]

    calls = eventual_history(rng, FreshValues(numbers), state)
    return [replace(call, f={"add": "create", "read": "list"}[call.f]) for call in calls]


class FreshValues:
    """A sequence from which every random choice is a new value."""

    def __init__(self, numbers: Iterator[int]) -> None:
        self._numbers = numbers

    def __len__(self) -> int:
        return 1

    def __getitem__(self, _: int) -> int:
        return next(self._numbers)


def eventual_counter_history(rng: random.Random) -> list[Call]:
    deltas = rng.choice([range(5), range(-5, 5), range(-30, 30, 6), [1, 10**12, -(10**15), 7]])
    return eventual_history(rng, deltas, sum)


class RuleReference(NamedTuple):
    history: Callable[[random.Random], list[Call]]
    verdict: Callable[[Sequence[Call]], str]


RULE_REFERENCES = {
    "echo": RuleReference(echo_history, echo_verdict),
    "unique-ids": RuleReference(unique_ids_history, unique_ids_verdict),
    "bank": RuleReference(bank_history, bank_verdict),
    "eventual-set": RuleReference(eventual_set_history, eventual_set_verdict),
    "records": RuleReference(records_history, records_verdict),
    "eventual-counter": RuleReference(eventual_counter_history, eventual_counter_verdict),
}
