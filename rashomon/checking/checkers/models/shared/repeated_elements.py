"""Finds reads of a set that return an element more than once. The models of sets ignore the repetition."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable

from rashomon.checking.history.operations import HistoryOperation, PairedOperations, calls_of
from rashomon.checking.history.values import canonical, show

_CANONICAL_TYPES = frozenset({int, str})


def elements_of(read: HistoryOperation) -> set[Hashable]:
    """Return the elements that a successful read returned, in canonical form. Null counts as the empty set."""
    values = read.result or ()
    return set(values if _CANONICAL_TYPES.issuperset(map(type, values)) else map(canonical, values))


def describe_repeated_elements(record: PairedOperations) -> str:
    """Return a clause about the first read that returned an element more than once, or "" if there is none."""
    for read in calls_of(record.operations, "read"):
        if (values := read.result) and len(elements_of(read)) < len(values):
            elements = list(map(canonical, values))
            repeated = Counter(elements).most_common(1)[0][0]
            return f"a read returned the element {show(values[elements.index(repeated)])} more than once, which counts as once"
    return ""
