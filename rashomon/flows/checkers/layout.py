"""Learns the structure of the observers' responses from serial trials, and splits a response into single values.

A text is an object whose keys are the templates of its lines, so the numbers and IDs in a line are separate values.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, count
from typing import Any, NamedTuple

from rashomon.checking.history.flow_trials import FlowPlan
from rashomon.checking.history.flow_values import TIME_PATTERN
from rashomon.flows.checkers.fields import (
    KEY,
    LENGTH,
    UNIQUE,
    FieldPath,
    is_foreign,
    is_ignored,
    template_of,
    varies,
    words_of,
)
from rashomon.flows.checkers.times import TrialSpan

_PHRASE = re.compile(r"\s|^/[a-z]+/|://|\||^[a-z_]+:\w")
_TIME = re.compile(TIME_PATTERN)


@dataclass(eq=False)
class TrialSnapshot:
    """The `own_data` of each observer in one trial."""

    data: dict[FieldPath, Any]
    span: TrialSpan
    previous: TrialSnapshot | None = field(default=None, repr=False)
    reading: SnapshotReading | None = field(default=None, repr=False)
    """The most recent result of `StateLayout.read`."""


class ArrayRow(NamedTuple):
    path: FieldPath
    """The path of the array, followed by `*` or `#`."""
    number: int
    parent: ArrayRow | None


class FieldValue(NamedTuple):
    value: Any
    row: ArrayRow | None
    """The innermost element of an array that contains the value."""


class _Sample(NamedTuple):
    """The values at one path in a trial, and in the trial before it."""

    now: list[Any]
    before: list[Any]

    @property
    def added(self) -> list[Any]:
        remaining = Counter(map(repr, self.before))
        return [element for element in self.now if not _take(remaining, element)]


_Samples = Sequence[Sequence[_Sample]]
"""The samples of each serial order."""


@dataclass
class StateLayout:
    """The places at which a response is not simply a tree of named values."""

    plan: FlowPlan
    phrases: set[FieldPath] = field(default_factory=set)
    """The strings that have a constant template, but varying words."""
    constant_keys: dict[FieldPath, set[str]] = field(default_factory=dict)
    """For each object with varying keys, the other keys. The entries under varying keys are treated as an array."""
    cumulative: set[FieldPath] = field(default_factory=set)
    """The elements of the arrays that carry rows over from the previous trial."""

    def learn(self, orders: Sequence[Sequence[TrialSnapshot]]) -> None:
        def data_at(path: FieldPath, snapshot: TrialSnapshot | None) -> list[Any]:
            return [snapshot.data[path]] if snapshot and path in snapshot.data else []

        for path in {path for snapshot in chain(*orders) for path in snapshot.data}:
            samples = [
                [_Sample(data_at(path, seen), data_at(path, seen.previous)) for seen in order] for order in orders
            ]
            self._learn(path, samples)

    def read(self, snapshot: TrialSnapshot) -> SnapshotReading:
        if snapshot.reading is None or snapshot.reading.layout != self:
            snapshot.reading = SnapshotReading(self, snapshot.data, snapshot.previous if self.cumulative else None)
        return snapshot.reading

    def expanded(self, path: FieldPath, value: Any) -> Any:
        """Return a text or a phrase as an object, and any other value unchanged."""
        if isinstance(value, str) and len(path) == 1:
            return lines_by_template(value)
        if isinstance(value, str) and path in self.phrases and words_of(value):
            return {template_of(value): words_of(value)}
        return value

    def entries(self, path: FieldPath, record: dict[str, Any]) -> list[dict[str, Any]]:
        """Return the entries under the varying keys of an object, as rows."""
        rows = []
        for key, child in record.items():
            if key in self.constant_keys[path] or is_foreign([key, child]):
                continue
            if isinstance(child, _SimilarLines):
                rows += [{KEY: key, **words} for words in child]
            else:
                rows.append({KEY: key, **(child if isinstance(child, dict) else {"value": child})})
        return rows

    def _learn(self, path: FieldPath, samples: _Samples) -> None:
        if len(path) > 1 and _are_phrases(samples):
            self.phrases.add(path)
        if len(path) == 1 or path in self.phrases:
            samples = _select(samples, object, lambda value: [self.expanded(path, value)])
        values = [value for sample in chain(*samples) for value in sample.now]
        if any(isinstance(value, list) for value in values):
            self._learn_rows((*path, "*"), _select(samples, list, iter))
        if any(isinstance(value, dict) for value in values):
            self._learn_object(path, samples)

    def _learn_object(self, path: FieldPath, samples: _Samples) -> None:
        key_samples = _select(samples, dict, iter)
        keys_by_order = [[set(sample.now) for sample in order] for order in key_samples]
        keys = set().union(*chain(*keys_by_order))
        varying = {key for order in keys_by_order for key in set.union(*order) - set.intersection(*order)}
        if len(path) == 1 and any(UNIQUE in key for key in varying):  # a random word moves a line to another template
            varying |= {key for key in keys if UNIQUE in key and varies(samples, partial(_count_lines, key))}
        combinations = {frozenset(seen & varying) for seen in chain(*keys_by_order) if seen & varying}
        is_schema = path[0] in self.plan.databases and len(path) <= 2
        if len(combinations) > 1 and not is_schema:  # a single combination is only an optional part
            first, *later = chain(*key_samples)
            created_first = set(first.added).intersection(*(sample.before for sample in later))
            keys -= varying | (created_first if first.before else set())
            self.constant_keys[path] = keys
            self._learn_rows((*path, "#"), _select(samples, dict, partial(self.entries, path)))
        for key in keys:
            self._learn((*path, key), _select(samples, dict, partial(_child, key)))

    def _learn_rows(self, path: FieldPath, samples: _Samples) -> None:
        if path[0] not in self.plan.databases and _are_cumulative(samples):
            self.cumulative.add(path)
            samples = [[_Sample(sample.added, []) for sample in order] for order in samples]
        self._learn(path, samples)


class SnapshotReading:
    """The values of one trial, by field."""

    def __init__(self, layout: StateLayout, data: dict[FieldPath, Any], previous: TrialSnapshot | None) -> None:
        self.layout = layout
        self.values: dict[FieldPath, list[FieldValue]] = {}
        self.carried: dict[FieldPath, list[FieldValue]] = {}
        """The values in rows that the previous trial had too."""
        self._numbers = count()
        self._rows = defaultdict[FieldPath, Counter[str]](Counter)
        self._previous_rows = SnapshotReading(layout, previous.data, None)._rows if previous else {}
        for path, value in data.items():
            self._walk(path, value, None, self.values)

    def _walk(self, path: FieldPath, value: Any, row: ArrayRow | None, into: dict[FieldPath, list[FieldValue]]) -> None:
        plan = self.layout.plan
        if plan.ignore and is_ignored(path, plan.ignore, plan.databases):
            return
        value = self.layout.expanded(path, value)
        if isinstance(value, list):
            self._walk_rows((*path, "*"), value, row, into)
        elif isinstance(value, dict):
            constant_keys = self.layout.constant_keys.get(path)
            for key, child in value.items():
                if constant_keys is None or key in constant_keys:
                    self._walk((*path, key), child, row, into)
            if constant_keys is not None:
                self._walk_rows((*path, "#"), self.layout.entries(path, value), row, into)
        else:
            into.setdefault(path, []).append(FieldValue(value, row))

    def _walk_rows(
        self, path: FieldPath, elements: list[Any], parent: ArrayRow | None, into: dict[FieldPath, list[FieldValue]]
    ) -> None:
        are_carried = [False] * len(elements)
        length = (*path[:-1], LENGTH)
        if path in self.layout.cumulative:
            self._rows[path].update(map(repr, elements))
            are_carried = [_take(self._previous_rows.get(path, Counter()), element) for element in elements]
            self._walk(length, are_carried.count(True), parent, self.carried)
        self._walk(length, are_carried.count(False), parent, into)
        for element, is_carried in zip(elements, are_carried, strict=True):
            row = ArrayRow(path, next(self._numbers), parent)
            self._walk(path, element, row, self.carried if is_carried else into)


class _SimilarLines(list[dict[str, str | int]]):
    """The words of each line that has a particular template."""


def lines_by_template(text: str) -> dict[str, _SimilarLines]:
    lines = defaultdict[str, _SimilarLines](_SimilarLines)
    for line in text.splitlines():
        lines[template_of(line)].append(words_of(line))
    return lines


def _select(samples: _Samples, kind: type, parts_of: Callable[[Any], Iterable[Any]]) -> _Samples:
    """Replace the values of one type by their parts, and drop the other values."""

    def parts(values: list[Any]) -> list[Any]:
        return [part for value in values if isinstance(value, kind) for part in parts_of(value)]

    return [[_Sample(parts(sample.now), parts(sample.before)) for sample in order] for order in samples]


def _count_lines(template: str, sample: _Sample) -> int:
    children = (value.get(template) for value in sample.now if isinstance(value, dict))
    return sum(len(lines) for lines in children if isinstance(lines, _SimilarLines))


def _child(key: str, record: dict[str, Any]) -> list[Any]:
    return [record[key]] if key in record else []


def _take(rows: Counter[str], element: Any) -> bool:
    """Remove an element from the rows of the previous trial, and return whether it was among them."""
    text = repr(element)
    if UNIQUE in text or not rows[text]:
        return False
    rows[text] -= 1
    return True


def _are_cumulative(samples: _Samples) -> bool:
    """Return whether each order adds a constant number of rows to an array whose other rows depend on earlier trials."""
    if varies(samples, lambda sample: len(sample.now)):
        return not varies(samples, lambda sample: len(sample.added))
    # A page of the newest rows has a constant length. It stays unchanged only if an order adds nothing.
    unchanged = [order for order in samples if all(sample.now and not sample.added for sample in order)]
    has_moved = varies(unchanged, lambda sample: sorted(map(repr, sample.now)))
    return has_moved and not varies(samples, lambda sample: len(sample.added))


def _are_phrases(samples: _Samples) -> bool:
    def texts(sample: _Sample) -> list[str]:
        return sorted(value for value in sample.now if isinstance(value, str))

    distinct = set().union(*map(texts, chain(*samples)))
    phrases = [text for text in distinct if _PHRASE.search(text) and template_of(text) not in ("#", text)]
    if not phrases or not (varies(samples, texts) or any(map(_TIME.search, phrases))):
        return False
    return not varies(samples, lambda sample: sorted(map(template_of, texts(sample))))
