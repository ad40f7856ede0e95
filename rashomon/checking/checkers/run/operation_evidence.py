"""Summarizes what the operations of a history achieved. `conditions.py` decides whether that is enough for `valid`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import chain, islice
from typing import NamedTuple

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import (
    TRANSACTION,
    HistoryOperation,
    PairedOperations,
    pair_events,
    successes_of,
)
from rashomon.checking.history.sql_levels import level_of_key

MANY = 20
"""From this number of operations on, a common outcome is treated as a problem rather than as bad luck."""
_FIRST_EVENTS = 400

Operations = Callable[[], Iterable[HistoryOperation]]
"""A function that returns the operations of a history. It is called repeatedly, and few operations are usually read."""


class Attempts(NamedTuple):
    """The operations of one kind, such as the changes."""

    name: str
    """The name of the kind in messages, such as `write or cas`."""
    were_tried: bool
    successes: int
    """The number of operations that succeeded. Counting may stop at `MANY`."""
    error: str | None = None
    """The error of one of the operations. Only set if none succeeded."""


class OperationEvidence(NamedTuple):
    """What the operations of a history achieved."""

    has_success: bool
    changes: Attempts = Attempts("change", False, 0)
    """The changes. One that was rejected, such as a `cas` that returned false, has not succeeded."""
    observations: Attempts = Attempts("observation", False, 0)
    is_change_seen: bool = False
    """Whether an observation shows that some change took effect."""
    functions: Sequence[Attempts] = ()
    """Each function that was tried, if the model does not declare its changes and observations."""
    doubt: str | None = None
    """Any other reason why the observations prove too little, and what to change."""


def has_declarations(model: Model | None) -> bool:
    return model is not None and any(
        f in getattr(model, "functions", ()) for f in (*model.changes, *model.observations)
    )


def operations_of_record(record: PairedOperations) -> Operations:
    return partial(chain, record.operations, record.failed)


def operations_of_run(history: Sequence[Event]) -> Operations:
    """Return the operations of a run. The first ones may be repeated, which avoids pairing all events of a healthy run."""
    first = pair_events(history[:_FIRST_EVENTS])
    whole = cache(lambda: operations_of_record(pair_events(history)))

    def operations() -> Iterator[HistoryOperation]:
        completed = successes_of(first.operations)
        yield from completed
        known = {operation.began for operation in completed}
        yield from (operation for operation in whole()() if operation.began not in known)

    return operations


def collect_evidence(operations: Operations, model: Model | None) -> OperationEvidence:
    """Return what the operations achieved, according to the declarations of the model."""

    def successes() -> Iterator[HistoryOperation]:
        return (operation for operation in operations() if operation.type == "ok")

    if not any(successes()):
        return OperationEvidence(False)
    if model is None or not has_declarations(model):
        return OperationEvidence(True, functions=_attempts_by_function(operations()))

    def well_formed() -> Iterator[HistoryOperation]:
        return (operation for operation in successes() if model.problem(operation) is None)

    changes = (operation for operation in well_formed() if model.is_change(operation) and not model.pure(operation))
    return OperationEvidence(
        True,
        _attempts(model.changes, model.is_change, changes, operations),
        _attempts(model.observations, model.is_observation, filter(model.is_observation, well_formed()), operations),
        bool(model.changes and model.observations)
        and _shows_change(model, filter(model.is_observation, well_formed())),
        doubt=model.missing_evidence(well_formed()) if isinstance(model, RuleModel) else None,
    )


def _attempts(
    functions: Sequence[str],
    is_attempt: Callable[[HistoryOperation], bool],
    successes: Iterable[HistoryOperation],
    operations: Operations,
) -> Attempts:
    count = sum(1 for _ in islice(successes, MANY)) if functions else 0
    attempts = list(islice(filter(is_attempt, operations()), MANY)) if functions and not count else []
    name = " or ".join(dict.fromkeys(attempt.f for attempt in attempts))
    error = next((attempt.error for attempt in attempts if attempt.error), None)
    return Attempts(name, bool(count or attempts), count, error)


def _attempts_by_function(operations: Iterable[HistoryOperation]) -> list[Attempts]:
    by_function: dict[str, Attempts] = {}
    for operation in operations:
        if operation.f not in by_function or operation.type == "ok":
            by_function[operation.f] = Attempts(operation.f, True, operation.type == "ok", operation.error)
    return list(by_function.values())


def attempts_by_level(history: Iterable[Event]) -> list[Attempts]:
    """Return the reads and the writes of each SQL level, if a run mixes levels. Each level has its own keys."""
    by_name: dict[str, Attempts] = {}
    for event in history:
        if event.get("f") == TRANSACTION and event["type"] != "invoke":
            for f, key, _ in event["value"]:
                name = f"{'read' if f == 'r' else 'write'} at {level_of_key(key)}"
                if level_of_key(key) and (name not in by_name or event["type"] == "ok"):
                    by_name[name] = Attempts(name, True, event["type"] == "ok", event.get("error"))
    return list(by_name.values())


def _shows_change(model: Model, observations: Iterable[HistoryOperation]) -> bool:
    if isinstance(model, RuleModel):
        return model.shows_change(observations)
    initial = model.initial()
    try:
        return any(isinstance(model.step(initial, observation), str) for observation in observations)
    except Exception:  # a user's model need not expect this operation in its initial state
        return True
