"""The model `transactions`: the keys of a store, which each transaction finds as the one before has left them.

A transaction is a list of steps, of which later ones see earlier ones: `r` reads a key, `w` replaces what it holds, and
`append` adds a value to its list. A key that was never written holds null, and so does one to which null was written.
`append` makes a list of anything else that a key holds: null becomes the empty list, and any other value its first element.
The result is the list of steps with what was read.

Transactions use any keys, so all of them are judged together, which takes long if many overlap. The checker `isolation` is
much faster, and knows weaker isolation levels.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Final

from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.history.operations import TRANSACTION, HistoryOperation
from rashomon.harness.history.values import canonical, show

_ARRAY: Final = "array"
"""How `canonical` begins an array."""


class StoreState:
    """What the keys hold, except for those that hold null. It never changes."""

    __slots__ = ("_hash", "values")

    def __init__(self, values: Mapping[str, Hashable], hash: int) -> None:
        self.values = values
        self._hash = hash

    def after(self, written: Mapping[str, Hashable]) -> StoreState:
        """Return the store after these writes."""
        values, hash_after = dict(self.values), self._hash
        for key, value in written.items():
            before = values.pop(key, None)
            hash_after ^= hash((key, before)) if before is not None else 0
            if value is not None:
                values[key] = value
                hash_after ^= hash((key, value))
        return StoreState(values, hash_after)

    def __hash__(self) -> int:
        return self._hash

    def __eq__(self, other: object) -> bool:
        return isinstance(other, StoreState) and self._hash == other._hash and self.values == other.values


class Transactions(Model):
    name = "transactions"
    functions = {
        TRANSACTION: "value is a list of steps: [r, key, null], [w, key, value] or [append, key, value]; the result is the "
        "same list with what was read"
    }

    def initial(self) -> State:
        return StoreState({}, 0)

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, StoreState)
        seen = operation.result if operation.type == "ok" else None
        if seen is not None and not _is_answer(operation.value, seen):
            return f"the steps were {show(operation.value)}, and the result has others: {show(seen)}"
        written: dict[str, Hashable] = {}
        for place, (f, key, value) in enumerate(operation.value):
            holds = written[key] if key in written else state.values.get(key)
            if f == "w":
                written[key] = canonical(value)
            elif f == "append":
                written[key] = (*_as_array(holds), canonical(value))
            elif seen is not None and canonical(seen[place][2]) != holds:
                return f"{key} was read as {show(seen[place][2])}, but it held {show(_plain(holds))}"
        return [state.after(written) if written else state]

    def pure(self, operation: HistoryOperation) -> bool:
        return all(f == "r" for f, _, _ in operation.value)

    def partition(self, operation: HistoryOperation) -> str:
        return ""

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f != TRANSACTION:
            return super().problem(operation)
        steps, results = operation.value, operation.result
        if not isinstance(steps, list | tuple) or not steps:
            return f"a transaction has a list of steps as its value, not {show(steps)}"
        for step in steps:
            if not _is_step(step):
                return f"{show(step)} is no step of a transaction, such as [r, x, null], [w, x, 1] or [append, x, 1]"
        if operation.type == "ok" and not (isinstance(results, list | tuple) and all(map(_is_step, results))):
            return f"a transaction returns its steps with what was read, not {show(results)}"
        return None


def _is_step(step: Any) -> bool:
    return (
        isinstance(step, list | tuple) and len(step) == 3 and step[0] in ("r", "w", "append") and type(step[1]) is str
    )


def _is_answer(steps: Sequence[Any], results: Sequence[Any]) -> bool:
    """Return whether the results belong to these steps: only what was read may differ."""
    return len(steps) == len(results) and all(
        f == answered and key == of and (f == "r" or value is seen or canonical(value) == canonical(seen))
        for (f, key, value), (answered, of, seen) in zip(steps, results, strict=True)
    )


def _as_array(holds: Hashable) -> tuple[Hashable, ...]:
    if holds is None:
        return (_ARRAY,)
    return holds if isinstance(holds, tuple) and holds[0] == _ARRAY else (_ARRAY, holds)


def _plain(holds: Hashable) -> Any:
    """Return a value that people can read, for a sentence."""
    return list(map(_plain, holds[1:])) if isinstance(holds, tuple) and holds[0] == _ARRAY else holds
