"""Recognizes differences that correct applications have too. Each is reported in a note.

- Two deletions both succeed. A `POST` counts as a deletion if it removes rows, and a second one gets 404.
- New rows record a failure. They are in a table that no serial trial uses, or have a value such as `cancelled` that no
  serial trial has in that column.
- A shared number has skipped an identifier, as a sequence does after a rollback.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from rashomon.checking.history.flow_trials import FlowPlan, FlowTrial
from rashomon.flows.checkers.fields import FieldPath, words_of
from rashomon.flows.checkers.layout import TrialSnapshot
from rashomon.flows.checkers.noise import FieldRule, Noise
from rashomon.harness.mappings import without_empty
from rashomon.harness.word_lists import FAILURE_VALUE

Tables = dict[str, dict[str, list[dict[str, Any]]]]


def without_failure_records(
    tables: Tables, observer: str, statuses: Collection[int], serial: Sequence[FlowTrial]
) -> Tables:
    """Remove the new rows that only record the failure of a request, which got one of these statuses.

    Such a row is in a table that no serial trial uses. Or it has the status, or a word such as `cancelled`, in a column that
    never has this value in a serial trial.
    """
    remaining: Tables = {}
    for table, changes in tables.items():
        usual = [trial.result.state[observer].body.get(table, {}) for trial in serial]
        if not any(usual) and changes.keys() == {"inserted"} and not _may_be_used(table, serial):
            continue
        usual_rows = [seen.get("inserted", []) for seen in usual]
        rows = [row for row in changes.get("inserted", ()) if not _records_failure(row, statuses, usual_rows)]
        has_rows_of_setup = len(rows) >= min(map(len, usual_rows), default=0)
        kept = changes | {"inserted": rows} if has_rows_of_setup else changes
        if any(kept.values()):
            remaining[table] = without_empty(kept)
    return remaining


def _records_failure(
    row: dict[str, Any], statuses: Collection[int], usual_rows: Sequence[list[dict[str, Any]]]
) -> bool:
    for column, value in row.items():
        says_failure = str(value) in map(str, statuses) or (isinstance(value, str) and FAILURE_VALUE.fullmatch(value))
        if says_failure and all(usual.get(column) != value for rows in usual_rows for usual in rows):
            return True
    return False


def _may_be_used(table: str, trials: Sequence[FlowTrial]) -> bool:
    """Return whether a statement may touch a table. A lock or an outbox is empty again at the end of a serial trial."""
    names = {name for trial in trials for message in trial.result.messages for name in message.tables}
    return not any(names) or unqualified(table) in map(unqualified, names)


def unqualified(table: str) -> str:
    return table.rpartition(".")[2].lower()


def has_deleted_rows(plan: FlowPlan, trial: FlowTrial, untouched: FlowTrial) -> bool:
    """Return whether a trial leaves fewer rows than a trial without actions."""

    def added_rows(counted: FlowTrial) -> int:
        tables = [changes for observer in plan.databases for changes in counted.result.state[observer].body.values()]
        return sum(len(changes.get("inserted", ())) - len(changes.get("deleted", ())) for changes in tables)

    return added_rows(trial) < added_rows(untouched)


def hands_out_identifiers(
    path: FieldPath, noise: Noise, serial: Sequence[FlowTrial], snapshots: Mapping[int, TrialSnapshot]
) -> bool:
    """Return whether each number that a counter has passed in the serial trials names a row or a `Location`.

    The body of a response proves nothing, because it can also repeat a count.
    """
    for trial in serial:
        snapshot = snapshots[trial.index]
        names = noise.values_in_rows(snapshot, other_than=path)
        for response in trial.result.responses:
            names.update(words_of(response.location).values())
        values = noise.under_rule(path, FieldRule.VALUES, snapshot)
        match values, noise.under_rule(path, FieldRule.CHANGE, snapshot):
            case [int(last)], [int(step)] if 0 <= step <= len(names):
                if not names.issuperset(range(last - step + 1, last + 1)):
                    return False
            case _:
                return False
    return True
