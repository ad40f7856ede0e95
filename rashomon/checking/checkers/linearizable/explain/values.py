"""Projects a history onto some of its values, and finds the operations that wrote a value.

A linearization of a queue, stack, set, log or mailbox stays valid when all operations on some values are removed. So if
the projection onto the remaining values is not linearizable, neither is the whole history. An example of a projection:

    enqueue 1, enqueue 2, dequeue 2, read [1, 3]    ->  values 1 and 3:    enqueue 1, read [1, 3]

A projection also drops the positions that a log returned, because a position depends on all values.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence
from typing import Any

from msgspec.structs import replace

from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer, explainer_of
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation, end_of, in_call_order, indexed, precedes
from rashomon.checking.history.values import canonical

READ_ALL = ("read", "list")
"""The names of the operations that return all values in a container."""


def values_read(operation: HistoryOperation) -> list[Any]:
    """Return the values that a read of the whole container returned.

    For a mailbox, whose entries are (message, mark) pairs, only the messages are returned.
    """
    values = operation.result or []
    return [entry[0] for entry in values] if operation.f == "list" else list(values)


def values_of(operations: Sequence[HistoryOperation], model: Model) -> list[Hashable]:
    """Return all values, ordered by when they were last written or observed. Only a container has any."""
    explainer = explainer_of(model)
    if not explainer.is_container:
        return []
    last: dict[Hashable, None] = {}
    for operation in operations:
        for value in _values_in(operation, explainer):
            last.pop(value, None)
            last[value] = None
    return list(last)


def _values_in(operation: HistoryOperation, explainer: ModelExplainer[Any]) -> list[Hashable]:
    return (
        list(map(canonical, values_read(operation))) if operation.f in READ_ALL else explainer.values_touched(operation)
    )


def project(
    operations: Sequence[HistoryOperation], model: Model, values: Collection[Hashable]
) -> list[HistoryOperation]:
    """Return the history restricted to the given values. Operations keep their indexes."""
    explainer = explainer_of(model)
    kept = []
    for operation in operations:
        if operation.f in READ_ALL:
            if operation.type == "ok":
                pairs = zip(values_read(operation), operation.result, strict=True)
                seen = [entry for value, entry in pairs if canonical(value) in values]
                operation = replace(operation, result=seen)
            kept.append(operation)
            continue
        touched = _values_in(operation, explainer)
        if not touched or touched[0] in values:
            kept.append(explainer.without_other_values(operation))
    return kept


def with_writers(
    core: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the core, plus the most likely writer of each value that the core observed.

    For a user's model, only the core is returned, because we do not know which values its operations write.
    """
    return [*core, *_writers_for(core, history, model)]


def with_all_writers(
    core: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the core, the writers of the values that it observed, and the chain of compare-and-sets behind these values."""
    shown = list(core)
    while writers := _writers_for(shown, history, model):
        shown += writers
    return shown


def with_possible_writers(
    operations: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the given operations, plus every operation that may have written a value that they observed, transitively."""
    explainer = explainer_of(model)
    writers: dict[Hashable, list[HistoryOperation]] = {}
    for operation in history:
        for value in explainer.values_written(operation):
            writers.setdefault(value, []).append(operation)
    operations_by_index = indexed(operations)
    waiting = list(operations)
    while waiting:
        for value in explainer.values_seen(waiting.pop()):
            new = [operation for operation in writers.pop(value, []) if operation.index not in operations_by_index]
            operations_by_index |= indexed(new)
            waiting += new
    return in_call_order(operations_by_index.values())


def _writers_for(
    observers: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the writers of the values that the `observers` observed but did not write themselves."""
    explainer = explainer_of(model)
    written = {value for operation in observers for value in explainer.values_written(operation)}
    writers: list[HistoryOperation] = []
    for observer in observers:
        for value in explainer.values_seen(observer):
            if value in written or value == model.initial():
                continue
            writer = _writer(observer, value, history, explainer)
            if writer is not None:
                writers.append(writer)
                written.add(value)
    return writers


def _writer(
    observer: HistoryOperation, value: Hashable, history: Sequence[HistoryOperation], explainer: ModelExplainer[Any]
) -> HistoryOperation | None:
    """Return the most likely writer of a value that `observer` saw.

    This is the last write of the value that precedes the observer. If there is none, it is the last concurrent write,
    preferring acknowledged writes.
    """
    candidates = [
        operation for operation in history if operation is not observer and value in explainer.values_written(operation)
    ]
    before = [operation for operation in candidates if precedes(operation, observer)]
    if before:
        return max(before, key=end_of)
    during = [operation for operation in candidates if observer.ended is None or operation.began < observer.ended]
    return max(during, key=lambda operation: (operation.type == "ok", operation.began), default=None)
