"""Reads amounts, also from formatted text, and recognizes amounts that vary only slightly, such as a remaining time."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from itertools import pairwise
from typing import Any

from rashomon.flows.checkers.times import unix_seconds

_CURRENCY = "[$€£¥₹]"
FORMATTED_NUMBER = (
    rf"(?<={_CURRENCY})\d{{1,3}}(?:,\d{{3}})+(?:\.\d+)?\b|(?<![\w,])\d{{1,3}}(?:,\d{{3}})+\.\d\d\b(?!,)"
    rf"|(?<![\w,.])\d+(?:\.\d{{3}})*,\d\d(?=\s?(?:{_CURRENCY}|EUR))"
)
"""An amount whose commas are unlikely to separate the cells of a line."""
_AMOUNT = re.compile(
    rf"(?P<sign>-?)(?:{_CURRENCY}\s?|[A-Z]{{3}}\s)?(?P<whole>-?\d+(?:[,.'\s]\d{{3}})*)(?:[.,](?P<fraction>\d\d?))?"
    rf"(?:\s?(?:{_CURRENCY}|%)|\s[A-Z]{{3}})?"
)
_MAX_SPREAD = 0.05
_MIN_GAP = 0.15


def as_number(value: Any) -> float | None:
    """Return a number, an amount of money, or a time in seconds. Returns None for any other value."""
    if isinstance(value, int):
        return value
    if isinstance(value, str) and (match := _AMOUNT.fullmatch(value)) and not re.fullmatch(r"-?\d+\.\d+", value):
        whole = re.sub(r"[^\d-]", "", match["whole"])
        value = f"{match['sign']}{whole}.{match['fraction'] or 0}"
    try:
        number = float(value)
    except (TypeError, ValueError):
        return unix_seconds(value)
    return number if math.isfinite(number) else None


class UsualAmounts:
    """The levels around which a field's numbers lie in serial trials.

    A single level says nothing about the actions, because large IDs are close to each other too.
    """

    def __init__(self, values: Iterable[Any]) -> None:
        self._levels: list[float] = []
        for number in sorted(filter(_is_amount, values)):
            if not (self._levels and math.isclose(number, self._levels[-1], rel_tol=_MAX_SPREAD)):
                self._levels.append(number)
        if any(math.isclose(lower, higher, rel_tol=_MIN_GAP) for lower, higher in pairwise(self._levels)):
            self._levels.clear()

    def name(self, value: Any) -> str | None:
        """Name the closest level. A value between two levels proves nothing, because a hold can prolong a duration."""
        if len(self._levels) < 2 or not _is_amount(value):
            return None
        if len(self._levels) == 2 and 0 in self._levels:  # often an optional ID
            return "<not 0>" if value else "0"
        level = min(self._levels, key=lambda level: abs(level - value))
        return f"<about {float(f'{level:.2g}'):.12g}>"


def _is_amount(value: Any) -> bool:
    return type(value) in (int, float) and abs(value) < 1e15 and unix_seconds(value) is None
