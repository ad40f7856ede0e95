"""Compares varying values, such as new IDs, by the places in which each occurs. This amounts to renaming them consistently.

Two long values are equal only on purpose. Short values can be equal by chance: separate sequences count in step while requests
are serial, and fall out of step when requests overlap. A short value is therefore compared only within its *domain*, which is
one column of one type of record, together with the columns that refer to it.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from rashomon.checking.history.operations import grouped
from rashomon.flows.checkers.fields import (
    DUPLICATES,
    EQUAL_TO,
    KEY,
    LINKED_ROWS,
    UNIQUE,
    FieldPath,
    Fields,
    name_of_field,
)
from rashomon.flows.checkers.layout import ArrayRow, FieldValue
from rashomon.harness.word_lists import PRIMARY_KEY

_LONG = 8
_VaryingValues = Mapping[FieldPath, Sequence[FieldValue]]


class Equalities:
    """Turns the varying values of a trial into fields that do not depend on the values themselves."""

    def __init__(self, all_paths: Sequence[FieldPath], serial_trials: Sequence[_VaryingValues]) -> None:
        self._values = defaultdict[FieldPath, set[tuple[int, str]]](set)
        """For each field, the pairs of a serial trial's number and a value."""
        for number, trial in enumerate(serial_trials):
            for path, values in trial.items():
                for seen in values:
                    self._values[path].add((number, str(seen.value)))
        short = [path for path, values in self._values.items() if any(_is_short(value) for _, value in values)]
        self._domains = {path: path for path in short}
        self._join_record_types(all_paths)
        for path in short:
            if target := self._target_of(path):
                self._domains[path] = self._domains[target]

    def fields(self, trial: _VaryingValues, cells_by_row: Mapping[ArrayRow, tuple[str, ...]]) -> Fields:
        """Return three properties of each field: how many values are duplicates, and which fields and rows share a value."""
        fields: Fields = defaultdict(list)
        places_by_value = defaultdict[object, list[tuple[FieldPath, ArrayRow | None]]](list)
        for path, values in trial.items():
            if path[1:] == ("#", KEY) and any(UNIQUE in str(seen.value) for seen in values):
                continue  # lines share their template by chance
            texts = [str(seen.value) for seen in values]
            fields[(*path, DUPLICATES)].append(len(texts) - len(set(texts)))
            for text, seen in zip(texts, values, strict=True):
                places_by_value[self._domains.get(path), text].append((path, seen.row))
        for places in places_by_value.values():
            if len(places) == 1:
                continue
            paths = sorted({path for path, _ in places})
            rows = {row for _, row in places if row and row in cells_by_row}
            linked = tuple(sorted(cell for row in rows for cell in _labeled(row, cells_by_row[row])))
            for path in paths:
                fields[(*path, EQUAL_TO)] += [name_of_field(other) for other in paths if other != path]
            fields[(*paths[0], LINKED_ROWS)].append(linked)
        return {path: sorted(values) for path, values in fields.items() if values}

    def _join_record_types(self, all_paths: Sequence[FieldPath]) -> None:
        """Give one domain to a column in all records with the same columns, such as the invoices of two customers."""
        columns_by_record = defaultdict[FieldPath, set[str]](set)
        for path in all_paths:
            columns_by_record[path[:-1]].add(path[-1])
        paths_by_column = grouped(
            self._domains, lambda path: (_column_of(path), path[-1], frozenset(columns_by_record[path[:-1]]))
        )
        for paths in paths_by_column.values():
            values = [{value for _, value in self._values[path]} for path in paths]
            may_be_separate_sequences = len(set().union(*values)) < sum(map(len, values))
            if not (_is_primary_key(paths[0]) and may_be_separate_sequences):
                self._domains |= dict.fromkeys(paths, paths[0])

    def _target_of(self, path: FieldPath) -> FieldPath | None:
        """Return the field that a field refers to, if the serial trials and the names leave only one candidate."""
        if _is_primary_key(path):
            return None
        others = (other for other in self._domains if other[:-1] != path[:-1])
        candidates = [other for other in others if self._values[path] <= self._values[other]]
        words = [word.lower()[:5] for word in re.findall(r"[A-Za-z][a-z]{2,}", _column_of(path))]
        named = [other for other in candidates if any(word in ".".join(other[-4:]).lower() for word in words)]
        if not named and "*" not in path:  # a single value that selects a row, such as the winner among the bids
            named = [other for other in candidates if "*" in other]
        targets = list(filter(_is_primary_key, named)) or named
        return targets[0] if len({target[:-1] for target in targets}) == 1 else None


def _is_short(value: str) -> bool:
    return len(value.lstrip("0")) < _LONG


def _is_primary_key(path: FieldPath) -> bool:
    return path[-1] == KEY or bool(PRIMARY_KEY.fullmatch(path[-1]))


def _column_of(path: FieldPath) -> str:
    """Return the last name in a path. For a word in a text, that is the template."""
    return next((part for part in reversed(path) if part != "*" and not part.isdecimal()), "")


def _labeled(row: ArrayRow, cells: Sequence[str]) -> list[str]:
    array = ".".join(row.path[1:-1]) or row.path[0]
    return [f"{array}.{cell}" for cell in cells]
