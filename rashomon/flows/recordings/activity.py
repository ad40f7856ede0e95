"""Recognizes the times of a user's last activity. A middleware commits such a time separately, also if the request then fails.

A *stamp* is an update that only sets columns to the current time. A stamp such as `redeemed_at` is the effect of its request.
A stamp is activity if a successful read sets it too, or if a request that is repeated renews it before its other changes.
So is the stamp with which a login begins.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.flows.checkers.times import unix_seconds
from rashomon.flows.database.journal import RowChange
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.recordings.effects import ChangeKind, Changes, columns_of, kinds_of
from rashomon.harness.history.operations import grouped


def stamps_in(changes: Changes, period: TrialPeriod) -> frozenset[ChangeKind]:
    """Return the columns that were stamped during a period."""
    return kinds_of({service: [row for row in rows if _is_stamp(row, period)] for service, rows in changes.items()})


def leading_stamps(changes: Changes, stamps: frozenset[ChangeKind]) -> frozenset[ChangeKind]:
    """Return the stamps that precede the other changes of a request. There are none if it only stamps."""
    if kinds_of(changes) <= stamps:
        return frozenset()
    return stamps & kinds_of({service: rows[:1] for service, rows in changes.items()})


def renewals_in(changes: Changes, period: TrialPeriod, run_began: float) -> Changes:
    """Return the changes of the rows in which only a stamp of this run was renewed."""
    return {service: _renewals(rows, period, run_began) for service, rows in changes.items()}


def _renewals(changes: Sequence[RowChange], period: TrialPeriod, run_began: float) -> list[RowChange]:
    changes_by_row = grouped(filter(columns_of, changes), lambda change: (change.table, change.key))
    renewed = (row for row in changes_by_row.values() if all(_renews(change, period, run_began) for change in row))
    return [change for row in renewed for change in row]


def _is_stamp(change: RowChange, period: TrialPeriod) -> bool:
    if change.old is None or change.new is None:
        return False
    return all(period.includes(change.new[column]) for column in columns_of(change))


def _renews(change: RowChange, period: TrialPeriod, run_began: float) -> bool:
    def step_seconds(column: str) -> float:
        old, new = (unix_seconds((version or {}).get(column)) or 0.0 for version in (change.old, change.new))
        return new - old

    shortest_step = period.began - period.ended - 1  # a request that was held stores an earlier time
    longest_step = period.ended - run_began + 1
    steps = map(step_seconds, columns_of(change))
    return _is_stamp(change, period) and all(shortest_step <= step <= longest_step for step in steps)
