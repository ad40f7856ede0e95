"""A store with revision numbers, and long histories of it that are linearizable or have a violation near the end."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from rashomon.checking.checkers.models.revisions import revision_of
from rashomon.checking.history.operations import HistoryOperation
from tests.support.long_histories import WrongEnd, long_history


class Store:
    """A store as etcd's manual describes it, with numbers that may jump. Written without a look at the model."""

    def __init__(self, revision: int, data: dict[str, tuple[Any, int]]) -> None:
        self.revision = revision
        self.data = data

    def apply(self, f: str, key: str, value: Any, number: int) -> tuple[Store, Any]:
        """Return the new store and the response. `number` is the revision of a change, or the revision that a read
        reports.
        """
        old, modified = self.data.get(key, (None, 0))
        if f == "range":
            inside = {
                name: list(entry) for name, entry in self.data.items() if name >= key and not (value and name >= value)
            }
            return self._at(number), [inside, number]
        if f == "get" or (f == "txn" and value[0] != modified):
            return self._at(number), [False, old, modified, number][f == "get" :]
        deletes = f == "delete" or (f == "txn" and value[1] == "delete")
        if deletes and not modified:
            return self._at(number), [f == "txn", number]
        data = {name: entry for name, entry in self.data.items() if name != key}
        if not deletes:
            data[key] = (value if f == "put" else value[2], number)
        return Store(number, data), number if f == "put" else [True, number]

    def _at(self, number: int) -> Store:
        return Store(number, self.data)

    def changes(self, f: str, key: str, value: Any) -> bool:
        return self.apply(f, key, value, -1)[0].data != self.data


class _StoreMachine:
    """The store for `long_history`. The value of each operation begins with its key."""

    wrong_end: WrongEnd = []

    def __init__(self, keys: int) -> None:
        self._keys = keys
        self._store = Store(1, {})

    def choose(self, rng: random.Random, number: int) -> tuple[str, Any]:
        key = f"k{rng.randrange(self._keys)}"
        _, modified = self._store.data.get(key, (None, 0))
        f, value = rng.choices(
            [
                ("get", None),
                ("range", None),
                ("put", number),
                ("delete", None),
                ("txn", [modified, "put", number]),
                ("txn", [modified, "delete"]),
            ],
            [8, 1, 5, 1, 4, 1],
        )[0]
        return f, (key, value)

    def do(self, f: str, value: Any) -> Any:
        number = self._store.revision + self._store.changes(f, *value)
        self._store, response = self._store.apply(f, *value, number)
        return response


def long_store_history(
    operations: int, clients: int, crashed: float, keys: int = 10, seed: int = 1
) -> list[HistoryOperation]:
    """Return a linearizable history. `crashed` is the share of operations with an unknown outcome."""
    history = long_history(_StoreMachine(keys), operations, clients, crashed, seed=seed)
    for op in history:
        op.key, op.value = op.value
    return history


def with_old_revision(history: list[HistoryOperation]) -> list[HistoryOperation]:
    """Make a read return the complete response of an earlier read, although a newer revision was already observed."""
    late = _late(history, lambda op: op.f == "get")
    early = [op for op in history if op.f == "get" and op.key == late.key and (op.ended or late.began) < late.began]
    shown = max(revision_of(op) for op in history if op.type == "ok" and (op.ended or 0) < late.began)
    return _with(history, late, result=next(op.result for op in reversed(early) if revision_of(op) < shown))


def with_wrong_value(history: list[HistoryOperation]) -> list[HistoryOperation]:
    """Make a read return a value that differs from the value that was put at the revision that the read reports."""
    late = _late(history, lambda op: op.f == "get" and op.result[1] > 0)
    return _with(history, late, result=[late.result[0] - 1, *late.result[1:]])


def with_wrong_transaction(history: list[HistoryOperation]) -> list[HistoryOperation]:
    """A transaction was carried out though it expected the revision before the last change of its key."""
    late = _late(history, lambda op: op.f == "txn" and op.result[0] is True and op.value[0] > 0)
    revisions = [op.result for op in history if op.f == "put" and op.type == "ok" and op.key == late.key]
    return _with(
        history, late, value=[max(revision for revision in revisions if revision < late.value[0]), *late.value[1:]]
    )


def with_gap(history: list[HistoryOperation], missing: int | None = None) -> list[HistoryOperation]:
    """So many revisions are missing: by default, more than there are operations of unknown outcome."""
    first = revision_of(_late(history, lambda op: op.f == "put"))
    jump = missing or 1 + sum(op.type == "info" for op in history)

    def move(part: Any) -> Any:
        return part + jump if isinstance(part, int) and not isinstance(part, bool) and part >= first else part

    def moved(op: HistoryOperation) -> HistoryOperation:
        value = [move(op.value[0]), *op.value[1:]] if op.f == "txn" else op.value
        result = op.result
        if op.f == "put":
            result = move(result)
        elif op.f == "range" and result is not None:
            result = [{key: [held, move(modified)] for key, (held, modified) in result[0].items()}, move(result[1])]
        elif result is not None:
            is_read = op.f == "get" or (op.f == "txn" and result[0] is False)
            result = [*result[:-2], move(result[-2]), move(result[-1])] if is_read else [result[0], move(result[1])]
        return replace(op, value=value, result=result)

    return [moved(op) for op in history]


VIOLATIONS: dict[str, Callable[[list[HistoryOperation]], list[HistoryOperation]]] = {
    "old revision": with_old_revision,
    "wrong value": with_wrong_value,
    "wrong transaction": with_wrong_transaction,
    "gap": with_gap,
}
"""Functions that copy a long history and insert one violation at about 90% of its length, by the name of the violation."""


def _late(history: list[HistoryOperation], fits: Callable[[HistoryOperation], bool]) -> HistoryOperation:
    return next(op for op in history[len(history) * 9 // 10 :] if op.type == "ok" and fits(op))


def _with(history: list[HistoryOperation], changed: HistoryOperation, **fields: Any) -> list[HistoryOperation]:
    return [replace(op, **(fields if op is changed else {})) for op in history]
