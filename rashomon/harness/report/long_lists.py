"""Abbreviates a long list in a finding's proof to the elements that matter.

[… 21 more, "r0-23", "r0-23", … 34 more]
["r0-2", "r0-3", … 53 more, "r1-7", "r0-41"] without "r0-1"
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Any

from rashomon.harness.report.text import value_text

_MAX_WHOLE_LENGTH = 100
_MAX_SHOWN = 6
_MAX_ELEMENT_LENGTH = 40
_SHOWN_AT_EACH_END = 2


def abbreviate_result(read: Mapping[str, Any], proof: Sequence[Mapping[str, Any]]) -> str | None:
    """Return the text for the result of an operation in `proof`, or None if the result is not a long list."""
    if not isinstance(read.get("result"), list | tuple) or len(read["result"]) <= _MAX_SHOWN:
        return None
    elements = _texts(read["result"])
    if len(", ".join(elements)) <= _MAX_WHOLE_LENGTH:
        return None
    others = [operation for operation in proof if operation is not read and operation.get("key") == read.get("key")]
    written = _texts([operation["value"] for operation in others if operation.get("value") is not None])
    lists = [_texts(other["result"]) for other in others if isinstance(other.get("result"), list | tuple)]
    positions = _important_positions(elements, written, lists)
    parts: list[str] = []
    for is_shown, group in groupby(enumerate(elements), lambda item: item[0] in positions):
        texts = [text for _, text in group]
        parts += texts if is_shown else [f"… {len(texts):,} more"]
    # A written value may be a part of an element, such as the message in a pair of offset and message.
    is_flat = not any(text.startswith(("[", "{")) for text in (*elements, *written))
    absent = [text for text in dict.fromkeys(written) if is_flat and text not in elements][:_MAX_SHOWN]
    shortened = f"[{', '.join(parts)}]"
    return f"{shortened} without {', '.join(absent)}" if absent else shortened


def _important_positions(elements: Sequence[str], written: Sequence[str], lists: Sequence[Sequence[str]]) -> set[int]:
    """Return the positions of the values that the proof wrote, or else of repeated elements and of the first
    difference from each other list of the proof. If there are none, return the positions at both ends.
    """
    counts, size = Counter(elements), len(elements)
    positions = [position for position, text in enumerate(elements) if text in written]
    if not written:
        positions += [position for position, text in enumerate(elements) if counts[text] > 1][:_SHOWN_AT_EACH_END]
    for other in lists:
        common = min(size, len(other))
        positions.append(
            next((place for place in range(common) if elements[place] != other[place]), min(common, size - 1))
        )
    return {*positions[:_MAX_SHOWN]} or {*range(_SHOWN_AT_EACH_END), *range(size - _SHOWN_AT_EACH_END, size)}


def _texts(values: Sequence[Any]) -> list[str]:
    return [value_text(value, _MAX_ELEMENT_LENGTH) for value in values]
