"""Checks the results of a scene by brute force: it tries every order of commits, and every snapshot that the level allows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from rashomon.harness.mappings import without_empty
from rashomon.harness.scenes.generation import (
    DELETE,
    IGNORED_INSERT,
    INITIAL_VALUES,
    RANGE_READ,
    READS,
    UPSERT,
    Action,
)

SERIALIZABLE: Final = "serializable"
SNAPSHOT_ISOLATION: Final = "snapshot-isolation"
SNAPSHOTS_OF_ROWS: Final = "snapshot isolation, where an insert after a delete creates another row"
"""This model and the next serve only to name an anomaly."""
ANY_SNAPSHOTS: Final = "snapshots that allow lost updates"

Rows = Mapping[str, str]
Result = list[str] | int | None
"""The values that a read returned, or the number of rows that a write changed. None if any result is acceptable."""


class SceneTransaction(NamedTuple):
    """A transaction that has committed, or whose outcome is unknown. The results are then unknown too."""

    actions: Sequence[Action]
    results: Sequence[Result]
    is_certain: bool = True


class SceneObservation(NamedTuple):
    initial_keys: str
    transactions: Sequence[SceneTransaction]
    final_rows: Rows


def execute(rows: Rows, actions: Sequence[Action]) -> tuple[list[Result], dict[str, str]]:
    """Return the results of a transaction that runs alone, and the rows that it writes. A deleted row has an empty value."""
    results: list[Result] = []
    written: dict[str, str] = {}
    for _, kind, key, value in actions:
        visible = {**rows, **written}
        old = visible.get(key, "")
        if kind in READS:
            results.append([visible[name] for name in ("xy" if kind == RANGE_READ else key) if visible.get(name)])
            continue
        has_effect = kind == UPSERT or bool(old) != (kind == IGNORED_INSERT)
        results.append(None if kind == UPSERT else int(has_effect))  # MySQL counts an upsert as one row or as two
        if has_effect:
            written[key] = "" if kind == DELETE else old + value
    return results, written


def with_writes(rows: Rows, written: Rows) -> Rows:
    return without_empty({**rows, **written})


def is_explained(observation: SceneObservation, model: str, may_end_early: bool = False) -> bool:
    """Return whether the model allows the results. With `may_end_early`, the final read may have missed the last commits.

    The insert of the initial rows is ordered like any other transaction, because a replica may lack them at first.
    """
    inserts = [Action(-1, IGNORED_INSERT, key, INITIAL_VALUES[key]) for key in observation.initial_keys]
    transactions = [SceneTransaction(inserts, [1] * len(inserts)), *observation.transactions]
    return any(
        observation.final_rows in (states if may_end_early else states[-1:])
        for states in _executions([{}], [], transactions, model)
    )


def _executions(
    states: Sequence[Rows], writes: Sequence[Rows], remaining: Sequence[SceneTransaction], model: str
) -> Iterator[Sequence[Rows]]:
    """Yield the rows after each commit, for each way in which the remaining transactions can have had their results."""
    if not any(transaction.is_certain for transaction in remaining):
        yield states
    for index, transaction in enumerate(remaining):
        for snapshot in range(len(writes), len(writes) - 1 if model == SERIALIZABLE else -1, -1):
            results, written = execute(states[snapshot], transaction.actions)
            if transaction.is_certain and results != transaction.results:
                continue
            versions = [written]
            if missed := [other[key] for other in writes[snapshot:] for key in written.keys() & other.keys()]:
                # A write that ignores the conflict overwrites the latest row, or as in InnoDB, appends to it.
                effective = [action for action, result in zip(transaction.actions, results, strict=True) if result != 0]
                is_allowed = model == ANY_SNAPSHOTS or (model == SNAPSHOTS_OF_ROWS and not any(missed))
                versions = [written, execute(states[-1], effective)[1]] if is_allowed else []
            others = [*remaining[:index], *remaining[index + 1 :]]
            for rows in versions:
                yield from _executions([*states, with_writes(states[-1], rows)], [*writes, rows], others, model)
