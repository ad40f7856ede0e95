"""The `revisions` model."""

from __future__ import annotations

import math
from collections.abc import Hashable, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.models.model import Model, State
from rashomon.checking.checkers.models.shared.signatures import is_integer
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.values import canonical, describe_unexpected_value, is_array, show

_TOO_MANY_CHANGES = "the revision is too low for the number of changes made by then"


class _Change(NamedTuple):
    """The last change of an existing key. If gaps are allowed, its revision may only be known to lie between `lowest`
    and `highest`.
    """

    key: str
    value: Hashable
    lowest: int
    highest: float
    distance: int
    """The minimum difference between this change's revision and that of the previous entry in `_Store.changes`. It
    exceeds 1 if changes in between have since been overwritten.
    """


class _Store(NamedTuple):
    """The state of the `revisions` model."""

    revision: int
    """The revision of the store. If gaps are allowed, the lowest revision that it can have."""
    distance: int
    """The minimum difference between the store's revision and that of the last entry in `changes`."""
    changes: tuple[_Change, ...]
    """The last change of each existing key, in revision order."""

    def find(self, key: str) -> _Change | None:
        return next((change for change in self.changes if change.key == key), None)


class Revisions(Model):
    """A key-value store that numbers its changes, as etcd does. All keys share one revision counter.

    The store starts empty at revision 1, and every change increments the revision. Each result ends with the store's
    revision directly after the operation. `modified` is the revision at which the key was last changed, or 0 if the key
    does not exist.

    | function | value | result |
    |---|---|---|
    | `put` | the new value, not null | `revision` |
    | `get` | | `[value, modified, revision]`, or `[null, 0, revision]` if the key does not exist |
    | `range` | the end key, or null for no end | `[{key: [value, modified], ...}, revision]` |
    | `delete` | | `[true, revision]`, or `[false, revision]` if the key did not exist |
    | `txn` | `[expected, "put", new value]` or `[expected, "delete"]` | see below |

    A `txn` applies its change and returns `[true, revision]` if the key's `modified` equals `expected`. Otherwise it
    reads the key like a `get`, and returns `[false, value, modified, revision]`.

    A range starts at the operation's `key` and excludes its end key. Keys are compared as strings. An operation that
    changes nothing does not increment the revision.

    `Revisions(gaps=True)` models a store whose revisions may jump, for example because other clients change other keys.
    Each change must then have a higher revision than the previous change. A read may return the revision of the last
    change or any higher revision.
    """

    name = "revisions"
    functions = {
        "put": "sets the key to the value; returns the revision of the store",
        "get": "returns [value, modified, revision], where `modified` is the revision at which the key was last changed",
        "range": "reads a range of keys; the value is the exclusive end key, or null for no end; "
        "returns [{key: [value, modified]}, revision]",
        "delete": "removes the key; returns [whether it existed, revision]",
        "txn": 'the value is [expected, "put", value] or [expected, "delete"]; returns [true, revision] if `modified` equals '
        "`expected`, and otherwise [false, value, modified, revision]",
    }
    changes = ("put", "delete", "txn")
    observations = ("get", "range")
    traits = ModelTraits(
        algorithms="rashomon.checking.checkers.models.revisions.fast:RevisionsAlgorithms",
        explainer="rashomon.checking.checkers.models.revisions.explain:RevisionsExplainer",
    )

    def __init__(self, initial: int | None = None, gaps: bool = False) -> None:
        """`initial` is the store's first revision, and `gaps` says whether revisions may jump.

        The first revision defaults to 1, or to 0 if `gaps` is true.
        """
        if initial is not None and not _is_number(initial):
            raise ValueError(f"the initial revision of the store must be a whole number, not {show(initial)}")
        self.first_revision = (0 if gaps else 1) if initial is None else initial
        self.gaps = gaps

    def initial(self) -> State:
        return _Store(self.first_revision, 0, ())

    def step(self, state: State, operation: HistoryOperation) -> Sequence[State] | str:
        assert isinstance(state, _Store)
        f, key, result = operation.f, operation.key, operation.result
        is_acknowledged = operation.type == "ok"
        if f == "txn":
            return self._transact(state, operation)
        if f == "put":
            return self._change(state, key, operation.value, result if is_acknowledged else None)
        if f == "delete":
            if is_acknowledged and result[0] is (state.find(key) is None):
                return f"there was {'no' if result[0] else 'a'} key {key!r}"
            return self._change(state, key, None, result[1] if is_acknowledged else None)
        if not is_acknowledged:
            return [state]
        if f == "get":
            return self._get(state, key, result)
        keys = {change.key for change in state.changes if is_in_range(change.key, operation)}
        return self._read(state, keys, result)

    def _transact(self, state: _Store, operation: HistoryOperation) -> Sequence[State] | str:
        """Apply a `txn`. If gaps are allowed, the key's last-modified revision may be uncertain, so each possibility is
        a branch.
        """
        key, result, is_acknowledged = operation.key, operation.result, operation.type == "ok"
        expected, _, *new = operation.value
        after: list[State] = []
        reason = f"the key {key!r} was last changed at a different revision than the result implies"
        for lowest, highest, is_expected in (
            (expected, expected, True),
            (0, expected - 1, False),
            (expected + 1, math.inf, False),
        ):
            branch = _narrow(state, key, lowest, highest)
            if branch is None or (is_acknowledged and result[0] is not is_expected):
                continue
            outcome: Sequence[State] | str = [branch]
            if is_expected:
                outcome = self._change(branch, key, new[0] if new else None, result[1] if is_acknowledged else None)
            elif is_acknowledged:
                outcome = self._get(branch, key, result[1:])
            if isinstance(outcome, str):
                reason = outcome
            else:
                after.extend(outcome)
        return after or reason

    def _change(self, state: _Store, key: str, value: Any, revision: int | None) -> Sequence[State] | str:
        """Put the value, or delete the key if the value is None. `revision` is the revision that the store returned, if
        known.
        """
        if value is None and state.find(key) is None:
            return [state] if revision is None else self._observe_revision(state, revision)
        lowest = state.revision + 1
        highest: float = math.inf if self.gaps else lowest
        if revision is not None:
            if not lowest <= revision <= highest:
                return (
                    f"the change should have been revision {lowest}{' or later' if self.gaps else ''}, not {revision}"
                )
            lowest = highest = revision
        changes = list(state.changes)
        distance = state.distance + 1
        index = next((index for index, change in enumerate(changes) if change.key == key), None)
        if index is not None:
            overwritten = changes.pop(index)
            if index < len(changes):
                changes[index] = changes[index]._replace(distance=changes[index].distance + overwritten.distance)
            else:
                distance += overwritten.distance
        if value is not None:
            changes.append(_Change(key, canonical(value), lowest, highest, distance))
            distance = 0
        after = _consistent(lowest, highest, distance, changes)
        return _TOO_MANY_CHANGES if after is None else [after]

    def _observe_revision(self, state: _Store, revision: int) -> list[_Store] | str:
        """Return the next state after an operation that changed nothing and returned `revision`. If the store cannot
        have been at that revision, return a string that says why.
        """
        if revision < state.revision or (revision > state.revision and not self.gaps):
            return f"the store was at revision {state.revision}{' or later' if self.gaps else ''}, not {revision}"
        if not self.gaps:
            return [state]
        after = _consistent(revision, revision, state.distance, list(state.changes))
        return _TOO_MANY_CHANGES if after is None else [after]

    def _get(self, state: _Store, key: str, result: Sequence[Any]) -> Sequence[State] | str:
        value, modified, revision = result
        entries = {} if value is None and modified == 0 else {key: [value, modified]}
        return self._read(state, set() if state.find(key) is None else {key}, [entries, revision])

    def _read(self, state: _Store, keys: set[str], result: Sequence[Any]) -> Sequence[State] | str:
        """Apply a read whose `result` has the format of a range. The result must contain exactly `keys`, with their
        current values.
        """
        entries, revision = result
        outcome = self._observe_revision(state, revision)
        if isinstance(outcome, str):
            return outcome
        if keys != entries.keys():
            return "the store held different keys than the read returned"
        after: _Store | None = outcome[0]
        for key, (value, modified) in entries.items():
            held = state.find(key)
            if held is None or held.value != canonical(value):
                return f"the key {key!r} held a different value than the read returned"
            after = None if after is None else _narrow(after, key, modified, modified)
        return "a key was last changed at a different revision than the read returned" if after is None else [after]

    def pure(self, operation: HistoryOperation) -> bool:
        if operation.type == "info":
            return operation.f in ("get", "range")
        return not self.gaps and not is_change(operation)  # with gaps, a read raises the revision's lower bound

    def partition(self, operation: HistoryOperation) -> str:
        return ""  # all keys share one revision

    def problem(self, operation: HistoryOperation) -> str | None:
        f, value, result = operation.f, operation.value, operation.result
        if f not in self.functions:
            return super().problem(operation)
        if f in ("get", "delete") and value is not None:
            return describe_unexpected_value(f, value)
        if f == "put" and value is None:
            return "null cannot be put, because it stands for a missing key"
        if f == "range" and not (value is None or isinstance(value, str)):
            return f"a range takes its exclusive end key or null as the value, not {show(value)}"
        if f == "txn" and not _is_transaction(value):
            return f'a txn takes [revision, "put", value] or [revision, "delete"], not {show(value)}'
        if operation.type == "ok" and not _is_result(f, result):
            return f"a {f} returns {_RESULTS[f]}, not {show(result)}"
        return None


def revision_of(operation: HistoryOperation) -> int:
    """Return the store's revision, as given in the result of an acknowledged operation."""
    result = operation.result
    return result if operation.f == "put" else result[-1]  # type: ignore[no-any-return]


def is_change(operation: HistoryOperation) -> bool:
    """Return whether an acknowledged operation changed the store, and so created the revision that it returned."""
    f, value, result = operation.f, operation.value, operation.result
    if f == "txn":  # deleting a missing key changes nothing
        return result[0] is True and (value[0] > 0 or value[1] == "put")
    return f == "put" or (f == "delete" and result[0] is True)


def is_in_range(key: str, operation: HistoryOperation) -> bool:
    return operation.key <= key and (operation.value is None or key < operation.value)


def _narrow(state: _Store, key: str, lowest: int, highest: float) -> _Store | None:
    """Restrict the state so that the key's last-modified revision lies between `lowest` and `highest`.

    A missing key has the revision 0. Returns None if the restriction is impossible.
    """
    held = state.find(key)
    if held is None:
        return state if lowest <= 0 <= highest else None
    if lowest <= held.lowest and held.highest <= highest:
        return state
    narrower = held._replace(lowest=max(held.lowest, lowest), highest=min(held.highest, highest))
    changes = [narrower if change is held else change for change in state.changes]
    return _consistent(state.revision, math.inf, state.distance, changes)


def _consistent(lowest: int, highest: float, distance: int, changes: list[_Change]) -> _Store | None:
    """Build a state whose revision lies between `lowest` and `highest`, and tighten all bounds using the minimum
    distances.

    Returns None if the bounds contradict each other.
    """
    for index, change in enumerate(changes):
        if index:
            change = change._replace(lowest=max(change.lowest, changes[index - 1].lowest + change.distance))
        changes[index] = change
    if changes:
        lowest = max(lowest, changes[-1].lowest + distance)
    limit = highest - distance
    for index in range(len(changes) - 1, -1, -1):
        change = changes[index] = changes[index]._replace(highest=min(changes[index].highest, limit))
        if change.highest < change.lowest:
            return None
        limit = change.highest - change.distance
    if all(
        change.lowest == change.highest for change in changes
    ):  # All revisions are exact. Reset the distances, so that equal stores have equal states.
        return _Store(lowest, 0, tuple(change._replace(distance=1) for change in changes))
    return _Store(lowest, distance, tuple(changes))


def _is_number(value: Any) -> bool:
    return is_integer(value) and value >= 0


def _is_transaction(value: Any) -> bool:
    if not is_array(value) or len(value) < 2 or not _is_number(value[0]):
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
    if not is_array(result) or not result or not _is_number(result[-1]):
        return False
    if f == "get":
        return len(result) == 3 and _is_number(result[1])
    if f == "range":
        return len(result) == 2 and isinstance(result[0], dict) and all(map(_is_entry, result[0].values()))
    if result[0] is False and f == "txn":
        return len(result) == 4 and _is_number(result[2])
    return len(result) == 2 and isinstance(result[0], bool)


def _is_entry(entry: Any) -> bool:
    return is_array(entry) and len(entry) == 2 and _is_number(entry[1])
