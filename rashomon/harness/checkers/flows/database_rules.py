"""The two harmless differences that only the rows of a database reveal."""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.flows.fields import FieldPath
from rashomon.harness.history.flow_trials import FlowPlan, FlowTrial


def error_logs(plan: FlowPlan, trial: FlowTrial, serial_trials: Sequence[FlowTrial]) -> list[FieldPath]:
    """Return the tables that only got new rows in a trial, and that no serial trial reads or writes."""
    logs: list[FieldPath] = []
    for observer in plan.databases:
        changed = {table for serial in serial_trials for table in serial.result.state[observer].body}
        for table, changes in trial.result.state[observer].body.items():
            if table not in changed and changes.keys() == {"inserted"} and not _may_be_used(table, serial_trials):
                logs.append((observer, table))
    return logs


def _may_be_used(table: str, trials: Sequence[FlowTrial]) -> bool:
    """Return whether a statement may touch a table. A lock or an outbox is empty again at the end of a serial trial."""
    names = {name for trial in trials for message in trial.result.messages for name in message.tables}
    return not any(names) or _unqualified(table) in map(_unqualified, names)


def _unqualified(table: str) -> str:
    return table.rpartition(".")[2].lower()


def has_deleted_rows(plan: FlowPlan, trial: FlowTrial, untouched: FlowTrial) -> bool:
    """Return whether a trial leaves fewer rows than a trial without actions."""

    def added_rows(counted: FlowTrial) -> int:
        tables = [changes for observer in plan.databases for changes in counted.result.state[observer].body.values()]
        return sum(len(changes.get("inserted", ())) - len(changes.get("deleted", ())) for changes in tables)

    return added_rows(trial) < added_rows(untouched)
