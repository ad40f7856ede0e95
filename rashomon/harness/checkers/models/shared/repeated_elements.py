"""Finds reads of a set that return an element more than once. The models of sets ignore the repetition."""

from __future__ import annotations

from collections import Counter

from rashomon.harness.history.operations import PairedOperations
from rashomon.harness.history.values import canonical, show

_CANONICAL_TYPES = frozenset({int, str})


def describe_repeated_elements(record: PairedOperations) -> str:
    """Return a clause about the first read that returned an element more than once, or "" if there is none."""
    for read in record.operations:
        values = read.result if read.f == "read" and read.result else ()
        elements = values if _CANONICAL_TYPES.issuperset(map(type, values)) else list(map(canonical, values))
        if len(set(elements)) < len(elements):
            repeated = Counter(elements).most_common(1)[0][0]
            return f"a read returned the element {show(values[elements.index(repeated)])} more than once, which counts as once"
    return ""
