"""A minimal Wing and Gong linearizability checker for short register histories in tests.

It shares no code with the harness's checkers, so a bug in either shows up as a different verdict. For each key, it
searches the orders in which the operations can have happened. An operation with an unknown outcome can take effect at
any time after its call, or never.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

NEVER = 1 << 60


@dataclass
class ClientOperation:
    """One operation as its client saw it. `call` and `end` are positions in the order of all events."""

    client: str
    f: str
    key: str
    value: Any
    call: int
    end: int = NEVER
    type: Literal["open", "ok", "fail", "info"] = "open"
    result: Any = None

    @property
    def has_happened(self) -> bool:
        return self.type == "ok"

    def apply(self, value_at: Any) -> tuple[bool, Any]:
        """Return whether the operation can happen while the register holds `value_at`, and the value after it."""
        if self.f == "read":
            return not self.has_happened or self.result == value_at, value_at
        if self.f == "write":
            return True, self.value
        expected, new = self.value
        succeeds = value_at == expected
        return not self.has_happened or self.result is succeeds, new if succeeds else value_at


def unexplained_keys(operations: Iterable[ClientOperation]) -> list[str]:
    """Return the keys whose operations are not linearizable."""
    by_key: dict[str, list[ClientOperation]] = defaultdict(list)
    for operation in operations:
        has_no_effect = operation.type == "fail" or (operation.f == "read" and not operation.has_happened)
        if not has_no_effect:
            by_key[operation.key].append(operation)
    return [key for key, operations in by_key.items() if not is_linearizable(operations)]


def is_linearizable(operations: list[ClientOperation]) -> bool:
    """Whether these operations on one register, at first null, are linearizable."""
    operations = sorted(operations, key=lambda operation: operation.call)
    ends = [operation.end if operation.has_happened else NEVER for operation in operations]
    goal = sum(1 << index for index, operation in enumerate(operations) if operation.has_happened)
    seen = values_seen(operations)
    tried: set[tuple[int, Any]] = set()
    stack: list[tuple[int, Any]] = [(0, None)]
    while stack:
        done, value_at = stack.pop()
        if done & goal == goal:
            return True
        if (done, value_at) in tried:
            continue
        tried.add((done, value_at))
        left = [index for index in range(len(operations)) if not done >> index & 1]
        horizon = min(ends[index] for index in left)
        next_operations = [index for index in left if operations[index].call < horizon]
        next_operations = without_useless(next_operations, operations, seen, value_at)
        # The operation that ended first is tried first; operations that may never have happened are tried last.
        for index in sorted(next_operations, key=lambda index: -ends[index]):
            possible, then = operations[index].apply(value_at)
            if possible:
                stack.append((done | 1 << index, then))
    return False


def values_seen(operations: list[ClientOperation]) -> set[Any]:
    """Return the values that the register must have held: they were read, or replaced by a cas that led to such a value."""
    seen = {operation.result for operation in operations if operation.f == "read"}
    seen |= {operation.value[0] for operation in operations if operation.f == "cas" and operation.result}
    while True:
        led = {op.value[0] for op in operations if op.f == "cas" and not op.has_happened and op.value[1] in seen}
        if led <= seen:
            return seen
        seen |= led


def without_useless(places: list[int], operations: list[ClientOperation], seen: set[Any], value_at: Any) -> list[int]:
    """Omit operations that may never have happened and whose effect would not explain any result now.

    A value that was never observed can only explain a failed cas, and any single write of such a value is enough for
    that.
    """
    candidates = [operations[place] for place in places]
    must_fail = any(
        op.has_happened and op.f == "cas" and not op.result and op.value[0] == value_at for op in candidates
    )
    kept = []
    has_write = False
    for place in places:
        operation = operations[place]
        if not operation.has_happened:
            if operation.apply(value_at)[1] == value_at:
                continue
            if (operation.value if operation.f == "write" else operation.value[1]) not in seen:
                if not must_fail or (operation.f == "write" and has_write):
                    continue
                has_write = has_write or operation.f == "write"
        kept.append(place)
    return kept
