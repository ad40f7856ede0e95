"""The `transactions` model."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Final

from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation
from rashomon.checking.history.values import canonical, is_array, show

_ARRAY: Final = "array"
"""The first item of the tuple by which `canonical` represents an array."""
_SHARDS = 64


class StoreState:
    """An immutable mapping from keys to their values, with an incrementally updated hash. Keys that hold null are omitted.

    The keys are spread over shards, so that successive states share most of their memory.
    """

    __slots__ = ("_hash", "shards")

    def __init__(self, shards: Sequence[Mapping[str, Hashable]], hash: int) -> None:
        self.shards = shards
        self._hash = hash

    def get(self, key: str) -> Hashable:
        return self.shards[hash(key) % _SHARDS].get(key)

    def after(self, written: Mapping[str, Hashable]) -> StoreState:
        """Return the store after these writes."""
        shards = list(self.shards)
        hash_after = self._hash
        for key, value in written.items():
            index = hash(key) % _SHARDS
            values = shards[index] = dict(shards[index])
            before = values.pop(key, None)
            hash_after ^= hash((key, before)) if before is not None else 0
            if value is not None:
                values[key] = value
                hash_after ^= hash((key, value))
        return StoreState(shards, hash_after)

    def __hash__(self) -> int:
        return self._hash

    def __eq__(self, other: object) -> bool:
        return isinstance(other, StoreState) and self._hash == other._hash and self.shards == other.shards


class Transactions(Model):
    """A key-value store on which transactions run one at a time. Checking it for linearizability checks strict
    serializability.

    A transaction is a list of steps, and each step sees the effects of earlier steps. `r` reads a key, `w` replaces its
    value, and `append` adds a value to its list. The result of a transaction is the same list of steps, with the values
    that were read filled in.

    A key that was never written holds null, which is indistinguishable from a written null. If a key does not hold a
    list, `append` first converts it: null becomes the empty list, and any other value becomes the list's first element.

    A transaction may use any keys, so all transactions are checked together, which is slow if many overlap. The
    `isolation` checker is much faster, and also supports weaker isolation levels.
    """

    name = "transactions"
    functions = {
        TRANSACTION: "the value is a list of steps, each [r, key, null], [w, key, value] or [append, key, value]; returns the "
        "same list with the values that were read"
    }
    changes = observations = (TRANSACTION,)
    traits = ModelTraits(missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_transactions")

    def initial(self) -> State:
        return StoreState([{}] * _SHARDS, 0)

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, StoreState)
        seen = operation.result if operation.type == "ok" else None
        if seen is not None and not _matches_steps(operation.value, seen):
            return f"the result {show(seen)} does not match the steps {show(operation.value)}"
        written: dict[str, Hashable] = {}
        for index, (f, key, value) in enumerate(operation.value):
            current = written[key] if key in written else state.get(key)
            if f == "w":
                written[key] = canonical(value)
            elif f == "append":
                written[key] = (*_as_array(current), canonical(value))
            elif seen is not None and canonical(seen[index][2]) != current:
                return f"{key} was read as {show(seen[index][2])}, but it held {show(_plain(current))}"
        return [state.after(written) if written else state]

    def pure(self, operation: HistoryOperation) -> bool:
        return all(f == "r" for f, _, _ in operation.value)

    def is_change(self, operation: HistoryOperation) -> bool:
        return any(f != "r" for f in _step_functions(operation))

    def is_observation(self, operation: HistoryOperation) -> bool:
        return "r" in _step_functions(operation)

    def partition(self, operation: HistoryOperation) -> str:
        return ""

    def problem(self, operation: HistoryOperation) -> str | None:
        if operation.f != TRANSACTION:
            return super().problem(operation)
        steps, results = operation.value, operation.result
        if not is_array(steps) or not steps:
            return f"a transaction takes a non-empty list of steps as its value, not {show(steps)}"
        for step in steps:
            if not _is_step(step):
                return f"{show(step)} is not a step of a transaction, such as [r, x, null], [w, x, 1] or [append, x, 1]"
        if operation.type == "ok" and not (is_array(results) and all(map(_is_step, results))):
            return f"a transaction returns its steps with the values that were read, not {show(results)}"
        return None


def _step_functions(operation: HistoryOperation) -> list[str]:
    """Return the function of each step. A transaction that failed has not been validated, and may have no steps."""
    return [step[0] for step in operation.value if _is_step(step)] if is_array(operation.value) else []


def _is_step(step: Any) -> bool:
    return is_array(step) and len(step) == 3 and step[0] in ("r", "w", "append") and type(step[1]) is str


def _matches_steps(steps: Sequence[Any], results: Sequence[Any]) -> bool:
    """Return whether the results correspond to these steps. Only the values of reads may differ."""
    return len(steps) == len(results) and all(
        f == result_f and key == result_key and (f == "r" or value is seen or canonical(value) == canonical(seen))
        for (f, key, value), (result_f, result_key, seen) in zip(steps, results, strict=True)
    )


def _as_array(current: Hashable) -> tuple[Hashable, ...]:
    if current is None:
        return (_ARRAY,)
    return current if isinstance(current, tuple) and current[0] == _ARRAY else (_ARRAY, current)


def _plain(current: Hashable) -> Any:
    """Convert a canonical value back to nested lists, for display in a message."""
    return list(map(_plain, current[1:])) if isinstance(current, tuple) and current[0] == _ARRAY else current
