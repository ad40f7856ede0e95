"""Turns what a trial has seen into fields that can be compared, and learns which fields are noise.

A field is a path in a response, in which `*` stands for every element of an array. It has the sorted list of the values at
that path, so the order of an array never matters. Text is an array of lines, whose numbers are separate fields.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

FieldPath = tuple[str, ...]
Fields = dict[FieldPath, list[Any]]

STATUS = "(status)"
LENGTH = "(length)"
_TIME = re.compile(
    r"(\d{4}[-/]\d\d[-/]\d\d[T ])?\b\d\d?:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d(:?\d\d)?)?"
    r"|\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:?\d\d)?)?|\b(\d+|an?) (second|minute)s? ago|\bjust now"
)
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_VARIABLE_WORD = re.compile(r"[\w+/=-]{24,}|-?\w*\d[\w.]*")
_ORDINARY_KEY = re.compile(r"\D*\d?\d?|[A-Za-z_]+\d+_[a-z_]+")
_RANDOM_KEY = re.compile(r"(?=.*[a-z])(?=.*[A-Z])[\w+/=-]{20,}")
_ID_NAME = re.compile(r"(?i:(^|_)(ids?|pk|seq|sequence))$|[a-z]I[dD]$")
_UNIX_SECONDS = (1.6e9, 3e9)
_MAX_DEPTH = 40


class SeenFields(NamedTuple):
    """The fields of a trial, and those of the trial before it."""

    now: Fields
    before: Fields


def fields_of(name: str, status: int | None, body: Any, unique: str, prefix: str) -> Fields:
    """Return the fields of one response. Elements that belong to earlier trials are left out, also those under an ID."""

    def is_foreign(element: Any) -> bool:
        text = json.dumps(element).lower()
        return prefix in text and unique not in text

    def masked(text: str) -> str:
        return _TIME.sub("<time>", _UUID.sub("<uuid>", re.sub(re.escape(unique), "{unique}", text, flags=re.I)))

    def walk(value: Any, path: FieldPath) -> Iterator[tuple[FieldPath, Any]]:
        if len(path) > _MAX_DEPTH:
            return
        if isinstance(value, dict):
            for key, child in value.items():
                general = "#" if _is_id_of(key, child) else _general_key(masked(key))
                if not is_foreign(key) and not (general == "#" and is_foreign(child)):
                    yield from walk(child, (*path, general))
        elif isinstance(value, list):
            elements = [element for element in value if not is_foreign(element)]
            yield (*path, LENGTH), len(elements)
            for element in elements:
                yield from walk(element, (*path, "*"))
        elif isinstance(value, str):
            yield path, masked(value)
        else:
            yield path, "<time>" if _is_unix_time(value) else value

    def walk_text(text: str) -> Iterator[tuple[FieldPath, Any]]:
        for line in (masked(line.strip()) for line in text.splitlines() if line.strip() and not is_foreign(line)):
            template = _VARIABLE_WORD.sub("#", line)
            yield (name, template, LENGTH), 1
            for number, word in enumerate(_VARIABLE_WORD.findall(line), 1):
                value = int(word) if re.fullmatch(r"-?[0-9]{1,19}", word) else word
                yield from walk(value, (name, template, str(number)))

    fields: Fields = defaultdict(list, {} if status is None else {(name, STATUS): [status]})
    for path, value in walk_text(body) if isinstance(body, str) else walk(body, (name,)):
        fields[path].append(value)
    return {path: [sum(values)] if path[-1] == LENGTH else sorted(values, key=repr) for path, values in fields.items()}


def _is_id_of(key: str, record: Any) -> bool:
    """Return whether a key is the random ID of its record. Records under names such as `ann` must stay apart."""
    if not (isinstance(record, dict) and _RANDOM_KEY.fullmatch(key)):
        return False
    return any(_ID_NAME.search(name) and value == key for name, value in record.items())


def _general_key(key: str) -> str:
    """Return `#` for the key of an object that maps IDs to values."""
    return key if _ORDINARY_KEY.fullmatch(key) and not key.isdecimal() and key != "<uuid>" else "#"


def _is_unix_time(value: Any) -> bool:
    earliest, latest = _UNIX_SECONDS
    return isinstance(value, int | float) and any(earliest < value / unit < latest for unit in (1, 10**3, 10**6, 10**9))


def name_of_field(path: FieldPath) -> str:
    return ".".join(path).replace(f".{STATUS}", f" {STATUS}").replace(f".{LENGTH}", f" {LENGTH}")


class Noise:
    """The fields that differ between the repetitions of a serial order, and the way in which each is compared instead."""

    def __init__(self, orders: Sequence[Sequence[SeenFields]], ignore: Sequence[str] = ()) -> None:
        """Learn from the trials of each serial order. `ignore` has the user's patterns for the names of fields."""
        self._ignore = ignore
        self._orders = [trials for trials in orders if len(trials) > 1]
        self._stable_prefixes = {
            prefix for trials in self._orders for prefix in set.intersection(*(_prefixes(seen.now) for seen in trials))
        }
        paths = {path for trials in self._orders for seen in trials for path in seen.now}
        self._open_objects = {parent for path in paths if (parent := self._parent_of_new_key(path)) is not None}
        """The objects and texts whose keys or lines differ in each trial."""
        noisy = {path for path in paths if self._varies(path, lambda seen, path: seen.now.get(path))}
        self.counters = {path for path in noisy if self._accumulates(path)}
        """The numbers that accumulate across trials. Their change since the previous trial is compared."""
        self._masked = noisy - self.counters
        """The fields of which only the number of values, and of nulls, is compared."""
        self._dropped = {
            path for path in self._masked if self._varies(path, lambda seen, path: _mask(seen.now.get(path, [])))
        }

    @property
    def ignored(self) -> list[str]:
        """The names of the fields that are noise."""
        return sorted({name_of_field(path) for path in self._masked if self._parent_of_new_key(path) is None})

    def comparable(self, seen: SeenFields) -> Fields:
        """Return a trial's fields without their noise."""
        fields: Fields = {}
        for path, values in seen.now.items():
            if path in self._dropped or self._parent_of_new_key(path) in self._open_objects or self._is_ignored(path):
                continue
            if path in self.counters:
                fields[path] = [_change(seen, path)]
            else:
                fields[path] = _mask(values) if path in self._masked else values
        return fields

    def _varies(self, path: FieldPath, value_of: Callable[[SeenFields, FieldPath], object]) -> bool:
        return any(value_of(seen, path) != value_of(trials[0], path) for trials in self._orders for seen in trials[1:])

    def _accumulates(self, path: FieldPath) -> bool:
        """Return whether a number changes by an amount that depends on the actions, and on nothing else."""
        changes = {_change(seen, path) for trials in self._orders for seen in trials}
        is_number = None not in changes and len(changes) > 1 and not _ID_NAME.search(path[-1])
        return is_number and not self._varies(path, _change)

    def _parent_of_new_key(self, path: FieldPath) -> FieldPath | None:
        """Return the object in which a path leaves those that some serial order always has, or None if it never does."""
        return next((path[:end] for end in range(len(path)) if path[: end + 1] not in self._stable_prefixes), None)

    def _is_ignored(self, path: FieldPath) -> bool:
        names = [".".join(path[start:end]) for end in range(1, len(path) + 1) for start in (0, end - 1)]
        return any(fnmatchcase(name, pattern) for pattern in self._ignore for name in names)


def _prefixes(fields: Mapping[FieldPath, Any]) -> set[FieldPath]:
    return {path[:end] for path in fields for end in range(1, len(path) + 1)}


def _mask(values: Sequence[Any]) -> list[Any]:
    return sorted((None if value is None else "<noise>" for value in values), key=repr)


def _change(seen: SeenFields, path: FieldPath) -> float | None:
    """Return by how much a number, or the sum of an array's numbers, has changed since the previous trial, or else None."""
    if "*" not in path and not (path in seen.now and path in seen.before):
        return None
    try:  # amounts of money are often strings
        return round(sum(map(float, seen.now.get(path, ()))) - sum(map(float, seen.before.get(path, ()))), 6)
    except (TypeError, ValueError, OverflowError):
        return None
