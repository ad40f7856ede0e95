"""The values that operations write and see: what is left of a history without some of them, and who wrote which.

An order that explains the whole history of a queue, stack, set, log or mailbox also explains what remains when some values are
left out. So if the remainder can't be explained, the whole history can't be explained either:

    enqueue 1, enqueue 2, dequeue 2, read [1, 3]    ->  values 1 and 3:    enqueue 1, read [1, 3]

The places that a log returned are left out too, since they count all values.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Sequence
from typing import Any

from msgspec.structs import replace

from rashomon.harness.checkers.linearizable.explain.explainer import ModelExplainer, explainer_of
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical

_READ_ALL = ("read", "list")
"""Functions that return all values at once."""


def values_read(operation: HistoryOperation) -> list[Any]:
    """Return the values that a read of the whole container returned; of a mailbox, the messages without their marks."""
    values = operation.result or []
    return [entry[0] for entry in values] if operation.f == "list" else list(values)


def values_of(operations: Sequence[HistoryOperation], model: Model) -> list[Hashable] | None:
    """Return all values in the order in which they were last written or seen; None if the model is no container."""
    explainer = explainer_of(model)
    if not explainer.is_container:
        return None
    last: dict[Hashable, None] = {}
    for operation in operations:
        for value in _values_in(operation, explainer):
            last.pop(value, None)
            last[value] = None
    return list(last)


def _values_in(operation: HistoryOperation, explainer: ModelExplainer[Any]) -> list[Hashable]:
    if operation.f in _READ_ALL:
        return [canonical(value) for value in values_read(operation)]
    return explainer.values_touched(operation)


def project(
    operations: Sequence[HistoryOperation], model: Model, values: Collection[Hashable]
) -> list[HistoryOperation]:
    """Return the history of these values only. Operations keep their indexes."""
    explainer = explainer_of(model)
    kept = []
    for operation in operations:
        if operation.f in _READ_ALL:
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
    """Return the core, and for each value that it saw the operation that most likely wrote it.

    For models of users it isn't known what their operations write, so only the core is returned.
    """
    return [*core, *_writers_for(core, history, model)]


def with_all_writers(
    core: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the same, with the compare-and-sets that led to the values, one after the other."""
    shown = list(core)
    while writers := _writers_for(shown, history, model):
        shown += writers
    return shown


def with_possible_writers(
    some: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return these operations with all that may have written what they saw, what those saw, and so on."""
    explainer = explainer_of(model)
    writers: dict[Hashable, list[HistoryOperation]] = {}
    for one in history:
        for value in explainer.values_written(one):
            writers.setdefault(value, []).append(one)
    found = {one.index: one for one in some}
    waiting = list(some)
    while waiting:
        for value in explainer.values_seen(waiting.pop()):
            new = [one for one in writers.pop(value, []) if one.index not in found]
            found |= {one.index: one for one in new}
            waiting += new
    return sorted(found.values(), key=lambda one: one.began)


def _writers_for(
    observers: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the writers of the values that these operations saw, and none of them wrote."""
    explainer = explainer_of(model)
    written = {value for one in observers for value in explainer.values_written(one)}
    found: list[HistoryOperation] = []
    for observer in observers:
        for value in explainer.values_seen(observer):
            if value in written or value == model.initial():
                continue
            writer = _writer(observer, value, history, explainer)
            if writer is not None:
                found.append(writer)
                written.add(value)
    return found


def _writer(
    observer: HistoryOperation, value: Hashable, history: Sequence[HistoryOperation], explainer: ModelExplainer[Any]
) -> HistoryOperation | None:
    """Return the last write of the value that had returned before the observer was called, else the last that may have been
    seen."""
    candidates = [one for one in history if one is not observer and value in explainer.values_written(one)]
    before = [one for one in candidates if one.ended is not None and one.ended < observer.began]
    if before:
        return max(before, key=lambda one: one.ended or 0)
    during = [one for one in candidates if observer.ended is None or one.began < observer.ended]
    return max(during, key=lambda one: (one.type == "ok", one.began), default=None)
