"""Learns how much of each field the repetitions of a serial order agree on. That much is compared in all other trials.

A field is compared exactly, unless the serial trials show that it varies or follows the clock:

- Of a number, an amount or a time that accumulates across trials, only the change since the previous trial counts.
- Of a list that accumulates, only the new rows count. The order of rows never counts.
- Of a time, only the distance from the trial counts, such as `now + 30 d`.
- A number that varies by less than 5%, and depends on the actions, counts as the closest serial value.
- Of any other varying value, such as an ID, it only counts whether it is empty, and which other values it equals.
- A field that only some repetitions have is not compared.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import cache, partial
from itertools import chain
from typing import Any

from rashomon.checking.history.flow_trials import FlowPlan
from rashomon.checking.history.flow_values import CHANGE
from rashomon.checking.history.values import is_boolean_or_null
from rashomon.flows.checkers.amounts import UsualAmounts, as_number
from rashomon.flows.checkers.equalities import Equalities
from rashomon.flows.checkers.fields import LENGTH, ROWS, FieldPath, Fields, is_ignored, name_of_field, unordered, varies
from rashomon.flows.checkers.layout import ArrayRow, FieldValue, StateLayout, TrialSnapshot
from rashomon.flows.checkers.times import TimeDistance, UsualDistances, distance_of
from rashomon.harness.mappings import without_keys

_NOISE = "<varies>"


class FieldRule(Enum):
    """What is compared of a field. Each field gets the first rule under which the serial trials agree."""

    VALUES = auto()
    CHANGE = auto()
    """The change of a number since the previous trial."""
    AMOUNT = auto()
    """Like `ROUGH`, and the approximate size of a number."""
    ROUGH = auto()
    """Which values are empty, a time's distance from the trial, and the value in each row in which it is constant."""
    NULLS = auto()
    """Which values are empty."""
    NOTHING = auto()


EXACT_RULES = (FieldRule.VALUES, FieldRule.CHANGE)
_MASKING_RULES = (FieldRule.AMOUNT, FieldRule.ROUGH, FieldRule.NULLS)


class Noise:
    """The rule of each field. Whole rows, and equalities among varying values, are compared where the trials agree on them."""

    def __init__(self, orders: Sequence[Sequence[TrialSnapshot]], plan: FlowPlan) -> None:
        """Learn from the trials of each serial order."""
        self._plan = plan
        self._orders = [order for order in orders if len(order) > 1]
        self._trials = list(chain(*self._orders))
        self._layout = StateLayout(plan)
        self._layout.learn(self._orders)
        self._read = cache(self._layout.read)
        self._row_keys = cache(self._find_row_keys)
        self._distances: dict[FieldPath, UsualDistances] = {}
        self._amounts: dict[FieldPath, UsualAmounts] = {}
        self._constant_rows: dict[FieldPath, set[str]] = {}

        paths = dict.fromkeys(path for trial in self._trials for path in self._read(trial).values)
        self._varying = {path for path in paths if self._may_vary(path)}
        self.rules = {path: self._choose_rule(path) for path in paths if path in self._varying}
        """The rules of the fields that may vary. All others have the rule `VALUES`."""
        self.counters = set(self._paths_with(FieldRule.CHANGE))
        self._masked = self._paths_with(*_MASKING_RULES)
        self._times = set(filter(self._holds_times, self._masked))
        self._equalities = Equalities(list(paths), [self._varying_values(trial) for trial in self._trials])

        self._fields = cache(self._find_fields)
        self._disputed = set[FieldPath]()
        for first, *others in ([self._fields(trial) for trial in order] for order in self._orders):
            for other in others:
                self._disputed.update(path for path in first | other if first.get(path) != other.get(path))
        self._disputed -= set(self._paths_with(*EXACT_RULES))

    @property
    def depends_on_previous_trial(self) -> bool:
        return bool(self.counters or self._layout.cumulative)

    @property
    def partly_compared(self) -> list[str]:
        """The names of the fields whose exact values are not compared. Times, which are expected, come last."""
        return sorted(map(name_of_field, set(self._masked) - self._times)) + sorted(map(name_of_field, self._times))

    @property
    def not_compared(self) -> list[str]:
        """The names of the fields, rows and equalities of which nothing is compared."""
        return sorted(map(name_of_field, [*self._paths_with(FieldRule.NOTHING), *self._disputed]))

    @property
    def ignored(self) -> list[str]:
        return sorted([*self.partly_compared, *self.not_compared])

    def comparable(self, trial: TrialSnapshot) -> Fields:
        """Return a trial's fields without their noise."""
        return without_keys(self._fields(trial), self._disputed)

    def under_rule(self, path: FieldPath, rule: FieldRule, trial: TrialSnapshot) -> list[Any]:
        """Return what a rule compares of a field."""
        if rule is FieldRule.CHANGE:
            return self._changes(path, trial)
        return unordered(self._shown(path, rule, trial, seen) for seen in self._values(path, trial))

    def is_change(self, path: FieldPath) -> bool:
        """Return whether a field is compared by how much the trial has changed it."""
        return path in self.counters or _is_change_of_column(path)

    def values_in_rows(self, trial: TrialSnapshot, other_than: FieldPath) -> set[Any]:
        """Return the varying values in the rows of a trial, except for those of one field."""
        paths = (path for path in self._varying if path != other_than)
        return {seen.value for path in paths for seen in self._values(path, trial) if seen.row}

    def may_have_rule(self, path: FieldPath, rule: FieldRule) -> bool:
        """Return whether a field would be compared under `VALUES` or `CHANGE` if the serial trials agreed."""
        return path not in self._times and (rule is FieldRule.VALUES or self._may_be_counter(path))

    def _paths_with(self, *rules: FieldRule) -> list[FieldPath]:
        return [path for path, rule in self.rules.items() if rule in rules]

    def _values(self, path: FieldPath, trial: TrialSnapshot) -> list[FieldValue]:
        return self._read(trial).values.get(path, [])

    def _agree(self, path: FieldPath, rule: FieldRule) -> bool:
        return not varies(self._orders, partial(self.under_rule, path, rule))

    def _has_two_steps(self, path: FieldPath, rule: FieldRule) -> bool:
        """Return whether each order changes an amount by one of two steps, as after rounding or a wraparound."""
        amount = tuple(part.removesuffix(f" {CHANGE}") for part in path)
        if any(self._distances_in(amount, trial) for trial in self._trials):  # the step of a time depends on the delays
            return False
        steps_by_order = [{tuple(self.under_rule(path, rule, trial)) for trial in order} for order in self._orders]
        uneven = [steps for steps in steps_by_order if len(steps) > 1]
        are_steps = all(len(step) == 1 and step[0] for steps in uneven for step in steps)
        has_rest = any(steps <= {(), (0,)} for steps in steps_by_order)
        return are_steps and has_rest and all(len(steps) == 2 for steps in uneven)

    def _may_vary(self, path: FieldPath) -> bool:
        return self._is_cumulative_length(path) or not self._agree(path, FieldRule.VALUES) or self._follows_clock(path)

    def _is_cumulative_length(self, path: FieldPath) -> bool:
        return path[-1] == LENGTH and any(rows[:-1] == path[:-1] for rows in self._layout.cumulative)

    def _distances_in(self, path: FieldPath, trial: TrialSnapshot) -> list[TimeDistance]:
        return [distance for seen in self._values(path, trial) if (distance := distance_of(seen.value, trial.span))]

    def _follows_clock(self, path: FieldPath) -> bool:
        """Return whether every trial with a time in this field has one that follows the clock. Quick trials can agree on it."""
        with_times = [distances for trial in self._trials if (distances := self._distances_in(path, trial))]
        following = [any(distance.follows_clock for distance in distances) for distances in with_times]
        return bool(following) and all(following)

    def _choose_rule(self, path: FieldPath) -> FieldRule:
        distances = [distance for trial in self._trials for distance in self._distances_in(path, trial)]
        self._distances[path] = UsualDistances(distances)
        self._constant_rows[path] = self._find_constant_rows(path)
        if self._follows_clock(path) and self._agree(path, FieldRule.ROUGH):
            return FieldRule.ROUGH
        if self._accumulates(path):
            return FieldRule.CHANGE
        if _is_change_of_column(path) and self._has_two_steps(path, FieldRule.VALUES):
            return FieldRule.VALUES
        self._amounts[path] = UsualAmounts(seen.value for trial in self._trials for seen in self._values(path, trial))
        weaker = () if path[-1] == LENGTH else _MASKING_RULES
        return next((rule for rule in [FieldRule.VALUES, *weaker] if self._agree(path, rule)), FieldRule.NOTHING)

    def _shown(self, path: FieldPath, rule: FieldRule, trial: TrialSnapshot, seen: FieldValue) -> Any:
        if rule is FieldRule.VALUES or seen.value in (None, ""):
            return seen.value
        if rule in (FieldRule.AMOUNT, FieldRule.ROUGH):
            if self._is_constant(path, trial, seen):
                return seen.value
            distance = distance_of(seen.value, trial.span)
            if distance and not self._distances[path].is_coincidence(seen.value, distance):
                return self._distances[path].name(distance)
        if rule is FieldRule.AMOUNT:
            return self._amounts[path].name(seen.value) or _NOISE
        return _NOISE

    def _is_constant(self, path: FieldPath, trial: TrialSnapshot, seen: FieldValue) -> bool:
        rows = self._constant_rows[path]
        return bool(rows) and self._row_keys(trial)[seen.row] in rows

    def _find_row_keys(self, trial: TrialSnapshot) -> dict[ArrayRow | None, str]:
        """Return the constant columns of each row, which identify the row in other trials."""
        reading = self._read(trial)
        keys = defaultdict[ArrayRow | None, str](str)
        for path in sorted({*reading.values, *reading.carried} - self._varying):
            for seen in [*reading.values.get(path, ()), *reading.carried.get(path, ())]:
                if seen.row:
                    keys[seen.row] += f"{path[-1]}={seen.value!r},"
        return keys

    def _find_constant_rows(self, path: FieldPath) -> set[str]:
        """Return the keys of the rows in which a column is constant although it varies in other rows."""
        values_by_trial = {trial: defaultdict[str, list[Any]](list) for trial in self._trials}
        varying = set()
        for trial, values_by_key in values_by_trial.items():
            for seen in self._values(path, trial):
                key = self._row_keys(trial)[seen.row]
                values_by_key[key].append(seen.value)
                if (distance := distance_of(seen.value, trial.span)) and (distance.follows_clock or distance.is_near):
                    varying.add(key)
        for first, *others in ([values_by_trial[trial] for trial in order] for order in self._orders):
            for other in others:
                varying |= {key for key in first | other if unordered(first[key]) != unordered(other[key])}
        return {key for keys in values_by_trial.values() if not varying.isdisjoint(keys) for key in keys} - varying

    def _may_be_counter(self, path: FieldPath) -> bool:
        """Return whether all trials share a value. A database shows changes by itself."""
        if path[0] in self._plan.databases:
            return False
        readings = map(self._read, self._trials)
        return path[-1] == LENGTH or all(path in seen.values or path in seen.carried for seen in readings)

    def _accumulates(self, path: FieldPath) -> bool:
        """Return whether a number changes by an amount that depends on the actions, and on nothing else."""
        if not self._may_be_counter(path):
            return False
        if not (self._agree(path, FieldRule.CHANGE) or self._has_two_steps(path, FieldRule.CHANGE)):
            return False
        changes = {tuple(self._changes(path, order[0])) for order in self._orders}
        return len(changes) > 1 and (None,) not in changes

    def _changes(self, path: FieldPath, trial: TrialSnapshot) -> list[Any]:
        """Return by how much a number has changed in each row since the previous trial, or `[None]` if that is unknown."""
        if trial.previous is None:
            return [None]
        totals = defaultdict[str, float](int)
        for snapshot, sign in ((trial, 1), (trial.previous, -1)):
            values = [*self._values(path, snapshot), *self._read(snapshot).carried.get(path, ())]
            if not values and {"*", "#", LENGTH}.isdisjoint(path):
                return [None]
            for seen in values:
                if (number := as_number(seen.value)) is None:
                    return [None]
                totals[self._row_keys(snapshot)[seen.row]] += sign * number
        changes = [round(totals[key], 4) for key in sorted(totals)]
        return [change for change in changes if change] or [0]

    def _holds_times(self, path: FieldPath) -> bool:
        """Return whether a field's times come from the clock, so that two of them are equal only by chance."""
        is_rough = self.rules[path] is not FieldRule.NULLS
        for trial in self._trials:
            for seen in self._values(path, trial):
                distance = distance_of(seen.value, trial.span)
                is_timestamp = isinstance(seen.value, str) and not seen.value.isdecimal()
                if distance and (distance.is_within_run or (is_rough and (distance.is_near or is_timestamp))):
                    return True
        return is_rough and self._follows_clock(path)

    def _varying_values(self, trial: TrialSnapshot) -> dict[FieldPath, list[FieldValue]]:
        """Return the values that the rules hide, except for times."""

        def hidden(path: FieldPath) -> Iterator[FieldValue]:
            for seen in self._values(path, trial):
                is_time = path in self._times and distance_of(seen.value, trial.span)
                if not is_time and seen.value not in (None, "") and not self._is_constant(path, trial, seen):
                    yield seen

        return {path: list(hidden(path)) for path in self._masked}

    def _find_fields(self, trial: TrialSnapshot) -> Fields:
        fields: Fields = {}
        cells_by_row = defaultdict[ArrayRow, list[str]](list)
        for path, values in self._read(trial).values.items():
            rule = self.rules.get(path, FieldRule.VALUES)
            if rule in (FieldRule.CHANGE, FieldRule.NOTHING):
                continue
            shown = [self._shown(path, rule, trial, seen) for seen in values]
            fields[path] = unordered(shown)
            for seen, value in zip(values, shown, strict=True):
                if seen.row:
                    column = ".".join(path[len(seen.row.path) :])
                    cells_by_row[seen.row].append(f"{column}={_as_text(value)}".removeprefix("="))
        fields |= {path: self._changes(path, trial) for path in sorted(self.counters)}

        cells = _whole_rows(cells_by_row)
        for row in sorted(cells, key=cells.__getitem__):
            fields.setdefault((*row.path[:-1], ROWS), []).append(cells[row])
        fields |= self._equalities.fields(self._varying_values(trial), cells)
        if ignore := self._plan.ignore:
            return {
                path: values for path, values in fields.items() if not is_ignored(path, ignore, self._plan.databases)
            }
        return fields


def _is_change_of_column(path: FieldPath) -> bool:
    return any(part.endswith(CHANGE) for part in path)


def _whole_rows(cells_by_row: dict[ArrayRow, list[str]]) -> dict[ArrayRow, tuple[str, ...]]:
    """Return the sorted cells of each row. A nested row is a cell of the row that contains it."""
    whole = {}
    for row in sorted(cells_by_row, key=lambda row: row.number, reverse=True):
        whole[row] = tuple(sorted(cells_by_row[row]))
        if row.parent in cells_by_row:
            cells_by_row[row.parent].append(f"{row.path[-2]}=({' '.join(whole[row])})")
    return whole


def _as_text(value: Any) -> str:
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return json.dumps(value) if is_boolean_or_null(value) else str(value)
