"""The values that operations write and see: what is left of a history without some of them, and who wrote which.

An order that explains the whole history of a queue, stack, set, log or mailbox also explains what remains when some values are
left out. So if the remainder can't be explained, the whole history can't be explained either:

    enqueue 1, enqueue 2, dequeue 2, read [1, 3]    ->  values 1 and 3:    enqueue 1, read [1, 3]

The places that a log returned are left out too, since they count all values.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from rashomon.harness.checkers.models.kv import KeyValue
from rashomon.harness.checkers.models.log import Log
from rashomon.harness.checkers.models.mailbox import Mailbox
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.queue import Queue, Stack
from rashomon.harness.checkers.models.register import Register, WriteOnce
from rashomon.harness.checkers.models.set import Set
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical

_WRITES = {Queue: "enqueue", Stack: "push", Log: "append"}

_TAKES = (Queue, Stack)
"""Models with a function that returns the value that it takes out."""
_READ_ALL = ("read", "list")
"""Functions that return all values at once."""


def values_read(operation: HistoryOperation) -> list[Any]:
    """Return the values that a read of the whole container returned; of a mailbox, the messages without their marks."""
    values = operation.result or []
    return [entry[0] for entry in values] if operation.f == "list" else list(values)


def values_of(operations: Sequence[HistoryOperation], model: Model) -> list[Hashable] | None:
    """Return all values in the order in which they were last written or seen; None if the model is no container."""
    if type(model) not in (Queue, Stack, Set, Log, Mailbox):
        return None
    last: dict[Hashable, None] = {}
    for operation in operations:
        for value in _values_in(operation, model):
            last.pop(value, None)
            last[value] = None
    return list(last)


def _values_in(operation: HistoryOperation, model: Model) -> list[Hashable]:
    if operation.f in _READ_ALL:
        return [canonical(value) for value in values_read(operation)]
    if type(model) in (Set, Mailbox) or operation.f == _WRITES[type(model)]:
        return [canonical(operation.value)]
    return [] if operation.result is None else [canonical(operation.result)]


def project(
    operations: Sequence[HistoryOperation], model: Model, values: Collection[Hashable]
) -> list[HistoryOperation]:
    """Return the history of these values only. Operations keep their indexes."""
    kept = []
    for operation in operations:
        if operation.f in _READ_ALL:
            if operation.type == "ok":
                pairs = zip(values_read(operation), operation.result, strict=True)
                seen = [entry for value, entry in pairs if canonical(value) in values]
                operation = replace(operation, result=seen)
            kept.append(operation)
            continue
        touched = _values_in(operation, model)
        if not touched or touched[0] in values:
            kept.append(replace(operation, result=None) if type(model) is Log else operation)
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
    writers: dict[Hashable, list[HistoryOperation]] = {}
    for one in history:
        for value in _written(one, model):
            writers.setdefault(value, []).append(one)
    found = {one.index: one for one in some}
    waiting = list(some)
    while waiting:
        for value in _seen(waiting.pop(), model):
            new = [one for one in writers.pop(value, []) if one.index not in found]
            found |= {one.index: one for one in new}
            waiting += new
    return sorted(found.values(), key=lambda one: one.began)


def _writers_for(
    observers: Sequence[HistoryOperation], history: Sequence[HistoryOperation], model: Model
) -> list[HistoryOperation]:
    """Return the writers of the values that these operations saw, and none of them wrote."""
    written = {value for one in observers for value in _written(one, model)}
    found: list[HistoryOperation] = []
    for observer in observers:
        for value in _seen(observer, model):
            if value in written or value == model.initial():
                continue
            writer = _writer(observer, value, history, model)
            if writer is not None:
                found.append(writer)
                written.add(value)
    return found


def _writer(
    observer: HistoryOperation, value: Hashable, history: Sequence[HistoryOperation], model: Model
) -> HistoryOperation | None:
    """Return the last write of the value that had returned before the observer was called, else the last that may have been
    seen."""
    candidates = [one for one in history if one is not observer and value in _written(one, model)]
    before = [one for one in candidates if one.ended is not None and one.ended < observer.began]
    if before:
        return max(before, key=lambda one: one.ended or 0)
    during = [one for one in candidates if observer.ended is None or one.began < observer.ended]
    return max(during, key=lambda one: (one.type == "ok", one.began), default=None)


def _written(one: HistoryOperation, model: Model) -> Iterable[Hashable]:
    """Return the value that is there right after this operation, if that is known."""
    kind = type(model)
    if kind in (Register, WriteOnce, KeyValue):
        if one.f in ("write", "put", "append") and one.result is not False:
            return (canonical(one.value),)
        return (canonical(one.value[1]),) if one.f == "cas" and one.result is not False else ()
    if (
        (kind in _TAKES and one.f == _WRITES[kind])
        or (kind is Set and one.f == "add")
        or (kind is Mailbox and one.f == "send")
    ):
        return (canonical(one.value),)
    return ()


def _seen(one: HistoryOperation, model: Model) -> Iterable[Hashable]:
    """Return the value that must have been there for the operation to return this result, or to write what was seen."""
    kind = type(model)
    if one.type != "ok" and one.f != "cas":
        return ()
    if kind in (Register, WriteOnce, KeyValue):
        if one.f in ("read", "get") and one.result is not None:
            return (canonical(one.result),)
        return (canonical(one.value[0]),) if one.f == "cas" else ()
    if kind in _TAKES:
        return (canonical(one.result),) if one.f != _WRITES[kind] and one.result is not None else ()
    if kind is Set and one.f == "read":
        return map(canonical, one.result)
    if kind is Mailbox and one.f == "mark" and one.result:
        return (canonical(one.value),)
    if kind is Set and ((one.f in ("contains", "remove") and one.result) or (one.f == "add" and one.result is False)):
        return (canonical(one.value),)
    return ()
