"""Describes how the values of a row have changed. A change can be compared even if the value differs in each trial."""

from __future__ import annotations

import math
from collections.abc import Collection
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple

from rashomon.checking.history.flow_values import CHANGE
from rashomon.flows.checkers.amounts import as_number
from rashomon.flows.checkers.fields import LENGTH, embedded_json, template_of
from rashomon.flows.checkers.times import unix_seconds
from rashomon.flows.database.journal import ObservedTable, Row
from rashomon.harness.mappings import without_empty

_TIME_ZONE_STEP_SECONDS = 900
_MAX_TIME_ZONE_SECONDS = 15 * 3600
_SIGNIFICANT_DIGITS = 14
_MIN_GENERATED_LENGTH = 16


class TrialPeriod(NamedTuple):
    """The Unix times between which a trial has run."""

    began: float
    ended: float

    def includes(self, value: Any) -> bool:
        """Return whether a value is a time within the trial, to the second, in any unit or time zone."""
        earliest = self.began - 1
        seconds = self.ended + 1 - earliest
        if type(value) in (int, float):
            return any(earliest * unit <= value <= (earliest + seconds) * unit for unit in (1, 1e3, 1e6, 1e9))
        if isinstance(value, str) and ":" in value:
            with suppress(ValueError):
                offset = datetime.fromisoformat(value).replace(tzinfo=UTC).timestamp() - earliest
                return abs(offset) < _MAX_TIME_ZONE_SECONDS and offset % _TIME_ZONE_STEP_SECONDS <= seconds
        return False


def changes_of_row(table: ObservedTable, old: Row, new: Row, new_ids: Collection[int], period: TrialPeriod) -> Row:
    """Return the change of each amount, time and collection. Keys, references and the current time have none."""

    def change_of(before: Any, after: Any) -> Any:
        match embedded_json(before), embedded_json(after):
            case dict(earlier), dict(later):
                parts = {key: change_of(earlier[key], later[key]) for key in later if key in earlier}
                parts[LENGTH] = len(later) - len(earlier)
                return without_empty(parts) or None
            case list(earlier), list(later):
                return len(later) - len(earlier) or None
        if period.includes(after) or (type(after) is int and after in new_ids):
            return None
        return _difference(before, after)

    columns = (column for column in new if column not in (*table.key, *table.references))
    changes = {f"{column} {CHANGE}": change_of(old.get(column), new[column]) for column in columns}
    return {name: change for name, change in changes.items() if change is not None}


def replaced_values(old: Row, new: Row) -> Row:
    """Mark the columns in which one generated text, such as the hash of a password, has replaced another."""
    differing = (column for column in new if old.get(column) != new[column])
    return {
        f"{column} {CHANGE}": True
        for column in differing
        if _is_generated(old.get(column)) and _is_generated(new[column])
    }


def _is_generated(value: Any) -> bool:
    if not isinstance(embedded_json(value), str) or unix_seconds(value) is not None:
        return False
    return len(value) >= _MIN_GENERATED_LENGTH or template_of(value) != value


def _difference(before: Any, after: Any) -> float | None:
    if isinstance(after, bool) or (isinstance(after, str) and before == after):
        return None
    earlier = as_number(before)
    later = as_number(after)
    if earlier is None or later is None:
        is_appended = isinstance(before, str) and isinstance(after, str) and before and after.startswith(before)
        return len(after) - len(before) if is_appended else None
    difference = later - earlier
    if difference and isinstance(difference, float):  # the rounding error depends on the previous value
        magnitude = math.ceil(math.log10(max(abs(earlier), abs(later))))
        return round(difference, _SIGNIFICANT_DIGITS - magnitude)
    return difference
