"""The model `revisions`: a key-value store that numbers its changes, as etcd does. All keys share one revision.

The store is empty at revision 1, and every change adds 1. Each answer ends with the revision of the store right after the
operation. `modified` is the revision at which the key was last changed: 0 if there is no such key.

| function | value | result |
|---|---|---|
| `put` | the new value, not null | `revision` |
| `get` | | `[value, modified, revision]`; `[null, 0, revision]` if there is no such key |
| `range` | the key where it ends, null for no end | `[{key: [value, modified], ...}, revision]` |
| `delete` | | `[true, revision]`; `[false, revision]` if there was no such key |
| `txn` | `[expected, "put", new value]` | `[true, revision]` if `modified` was `expected` |
| | `[expected, "delete"]` | else `[false, value, modified, revision]`, as a `get` |

A range begins with the `key` of the operation, and doesn't include its end. Keys are compared as strings. An operation that
didn't change anything doesn't change the revision.

`Revisions(gaps=True)` is a store whose revisions may jump, for example since others change other keys. Each change has a higher
revision than the one before, and a read may show any revision from that of the last change on.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Sequence
from typing import Any, NamedTuple

from rashomon.harness.checkers.models.model import Model, State
from rashomon.harness.checkers.models.traits import ModelTraits
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical, describe_unexpected_value, show


class _Change(NamedTuple):
    """The last change of a key that is there. With gaps, its revision may only be known to lie between two numbers."""

    key: str
    value: Hashable
    lowest: int
    highest: float
    distance: int
    """Its revision is at least so much higher than that of the change before in the state: others came in between."""


class _Store(NamedTuple):
    """The state."""

    revision: int
    """With gaps: the lowest that is possible."""
    distance: int
    """It is at least so much higher than the revision of the last change."""
    changes: tuple[_Change, ...]
    """In the order of their revisions."""

    def find(self, key: str) -> _Change | None:
        return next((change for change in self.changes if change.key == key), None)


class Revisions(Model):
    name = "revisions"
    functions = {
        "put": "value is that of the key from now on; the result is the revision of the store",
        "get": "the result is [value, modified, revision]: modified is the revision at which the key was last changed",
        "range": "value is the key where it ends, or null; the result is [{key: [value, modified]}, revision]",
        "delete": "the key isn't there any more; the result is [whether it was, revision]",
        "txn": 'value is [expected, "put", value] or [expected, "delete"]; the result is [true, revision] if modified was '
        "expected, else [false, value, modified, revision]",
    }
    traits = ModelTraits(
        algorithms="rashomon.harness.checkers.models.revisions.algorithms:RevisionsAlgorithms",
        explainer="rashomon.harness.checkers.models.revisions.explain:RevisionsExplainer",
    )

    def __init__(self, initial: int | None = None, gaps: bool = False) -> None:
        """`initial`: the revision at first, 1 by default. `gaps`: whether revisions may jump; then it is 0 by default."""
        if initial is not None and not _is_number(initial):
            raise ValueError(f"the revision of the store at first is a whole number, not {show(initial)}")
        self.first_revision = (0 if gaps else 1) if initial is None else initial
        self.gaps = gaps

    def initial(self) -> State:
        return _Store(self.first_revision, 0, ())

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, _Store)
        f, key, result = operation.f, operation.key, operation.result
        known = operation.type == "ok"
        if f == "txn":
            return self._transact(state, operation)
        if f == "put":
            return self._change(state, key, operation.value, result if known else None)
        if f == "delete":
            if known and result[0] is (state.find(key) is None):
                return f"there was {'no' if result[0] else 'a'} key {key!r}"
            return self._change(state, key, None, result[1] if known else None)
        if not known:
            return [state]
        if f == "get":
            return self._get(state, key, result)
        keys = {one.key for one in state.changes if is_in_range(one.key, operation)}
        return self._read(state, keys, result)

    def _transact(self, state: _Store, operation: HistoryOperation) -> Sequence[State] | str:
        """With gaps, the revision of the key's last change may not be known: then it may be the expected one or not."""
        key, result, known = operation.key, operation.result, operation.type == "ok"
        expected, _, *new = operation.value
        after: list[State] = []
        refusal = f"the last change of the key {key!r} had another revision than the answer implies"
        for lowest, highest, is_expected in (
            (expected, expected, True),
            (0, expected - 1, False),
            (expected + 1, math.inf, False),
        ):
            branch = _narrow(state, key, lowest, highest)
            if branch is None or (known and result[0] is not is_expected):
                continue
            answer: Sequence[State] | str = [branch]
            if is_expected:
                answer = self._change(branch, key, new[0] if new else None, result[1] if known else None)
            elif known:
                answer = self._get(branch, key, result[1:])
            if isinstance(answer, str):
                refusal = answer
            else:
                after.extend(answer)
        return after or refusal

    def _change(self, state: _Store, key: str, value: Any, revision: int | None) -> Sequence[State] | str:
        """Put the value, or delete the key if it is None. `revision` is what the store answered, if that is known."""
        if value is None and state.find(key) is None:
            return [state] if revision is None else self._pass(state, revision)
        lowest = state.revision + 1
        highest: float = math.inf if self.gaps else lowest
        if revision is not None:
            if not lowest <= revision <= highest:
                return f"the change had to be revision {lowest}{' or later' if self.gaps else ''}, not {revision}"
            lowest = highest = revision
        changes, distance = list(state.changes), state.distance + 1
        place = next((place for place, one in enumerate(changes) if one.key == key), None)
        if place is not None:
            overwritten = changes.pop(place)
            if place < len(changes):
                changes[place] = changes[place]._replace(distance=changes[place].distance + overwritten.distance)
            else:
                distance += overwritten.distance
        if value is not None:
            changes.append(_Change(key, canonical(value), lowest, highest, distance))
            distance = 0
        after = _consistent(lowest, highest, distance, changes)
        return "more was changed by then" if after is None else [after]

    def _pass(self, state: _Store, revision: int) -> list[_Store] | str:
        """Return the state if the store showed this revision, and nothing changed."""
        if revision < state.revision or (revision > state.revision and not self.gaps):
            return f"the store was at revision {state.revision}{' or later' if self.gaps else ''}, not {revision}"
        if not self.gaps:
            return [state]
        after = _consistent(revision, revision, state.distance, list(state.changes))
        return "more was changed by then" if after is None else [after]

    def _get(self, state: _Store, key: str, result: Sequence[Any]) -> Sequence[State] | str:
        value, modified, revision = result
        found = {} if value is None and modified == 0 else {key: [value, modified]}
        return self._read(state, set() if state.find(key) is None else {key}, [found, revision])

    def _read(self, state: _Store, keys: set[str], result: Sequence[Any]) -> Sequence[State] | str:
        """Return the state if the result, which is that of a range, shows what these keys hold, and no others."""
        found, revision = result
        answer = self._pass(state, revision)
        if isinstance(answer, str):
            return answer
        if keys != found.keys():
            return "other keys were there than those that were read"
        after: _Store | None = answer[0]
        for key, (value, modified) in found.items():
            held = state.find(key)
            if held is None or held.value != canonical(value):
                return f"the key {key!r} held another value than the one that was read"
            after = None if after is None else _narrow(after, key, modified, modified)
        return "a key was last changed at another revision than the one that was read" if after is None else [after]

    def pure(self, operation: HistoryOperation) -> bool:
        if operation.type == "info":
            return operation.f in ("get", "range")
        return not self.gaps and not is_change(operation)  # with gaps, a read shows that the next revision is higher

    def partition(self, operation: HistoryOperation) -> str:
        return ""  # all keys share one revision

    def problem(self, operation: HistoryOperation) -> str | None:
        f, value, result = operation.f, operation.value, operation.result
        if f not in self.functions:
            return super().problem(operation)
        if f in ("get", "delete") and value is not None:
            return describe_unexpected_value(f, value)
        if f == "put" and value is None:
            return "null can't be put: it stands for a missing key"
        if f == "range" and not (value is None or isinstance(value, str)):
            return f"the value of a range is the first key that doesn't belong to it, or null, not {show(value)}"
        if f == "txn" and not _is_transaction(value):
            return f'a txn takes [revision, "put", value] or [revision, "delete"], not {show(value)}'
        if operation.type == "ok" and not _is_result(f, result):
            return f"a {f} returns {_RESULTS[f]}, not {show(result)}"
        return None


def revision_of(operation: HistoryOperation) -> int:
    """Return the revision of the store that an acknowledged operation showed."""
    result = operation.result
    return result if operation.f == "put" else result[-1]  # type: ignore[no-any-return]


def is_change(operation: HistoryOperation) -> bool:
    """Whether an acknowledged operation changed the store, so that its revision is that of the change."""
    f, value, result = operation.f, operation.value, operation.result
    if f == "txn":  # to delete a key that isn't there changes nothing
        return result[0] is True and (value[0] > 0 or value[1] == "put")
    return f == "put" or (f == "delete" and result[0] is True)


def is_in_range(key: str, operation: HistoryOperation) -> bool:
    return operation.key <= key and (operation.value is None or key < operation.value)


def _narrow(state: _Store, key: str, lowest: int, highest: float) -> _Store | None:
    """Return the state if the key was last changed between these revisions (0: there is no such key); None if it wasn't."""
    held = state.find(key)
    if held is None:
        return state if lowest <= 0 <= highest else None
    if lowest <= held.lowest and held.highest <= highest:
        return state
    narrower = held._replace(lowest=max(held.lowest, lowest), highest=min(held.highest, highest))
    changes = [narrower if one is held else one for one in state.changes]
    return _consistent(state.revision, math.inf, state.distance, changes)


def _consistent(lowest: int, highest: float, distance: int, changes: list[_Change]) -> _Store | None:
    """Return the state at a revision between `lowest` and `highest`, with what follows from the distances; None if that is
    impossible."""
    for place, one in enumerate(changes):
        if place:
            one = one._replace(lowest=max(one.lowest, changes[place - 1].lowest + one.distance))
        changes[place] = one
    if changes:
        lowest = max(lowest, changes[-1].lowest + distance)
    limit = highest - distance
    for place in range(len(changes) - 1, -1, -1):
        one = changes[place] = changes[place]._replace(highest=min(changes[place].highest, limit))
        if one.highest < one.lowest:
            return None
        limit = one.highest - one.distance
    if all(
        one.lowest == one.highest for one in changes
    ):  # then the distances are known, and equal stores are equal states
        return _Store(lowest, 0, tuple(one._replace(distance=1) for one in changes))
    return _Store(lowest, distance, tuple(changes))


def _is_number(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and value >= 0


def _is_transaction(value: Any) -> bool:
    if not isinstance(value, list | tuple) or len(value) < 2 or not _is_number(value[0]):
        return False
    return (len(value) == 3 and value[1] == "put" and value[2] is not None) or (
        len(value) == 2 and value[1] == "delete"
    )


_RESULTS = {
    "put": "the revision of the store (a whole number)",
    "get": "[value, revision of its last change, revision of the store]",
    "range": "[{key: [value, revision of its last change]}, revision of the store]",
    "delete": "[true or false, revision of the store]",
    "txn": "[true, revision of the store] or [false, value, revision of its last change, revision of the store]",
}


def _is_result(f: str, result: Any) -> bool:
    if f == "put":
        return _is_number(result)
    if not isinstance(result, list | tuple) or not result or not _is_number(result[-1]):
        return False
    if f == "get":
        return len(result) == 3 and _is_number(result[1])
    if f == "range":
        return len(result) == 2 and isinstance(result[0], dict) and all(map(_is_entry, result[0].values()))
    if result[0] is False and f == "txn":
        return len(result) == 4 and _is_number(result[2])
    return len(result) == 2 and isinstance(result[0], bool)


def _is_entry(entry: Any) -> bool:
    return isinstance(entry, list | tuple) and len(entry) == 2 and _is_number(entry[1])
