"""Recognizes the times that stand for "never", which many programs record as the return time of an operation that timed out."""

from __future__ import annotations

import math
import re
from typing import Any

_WORD = re.compile(r"(?:\+|##|:)?(?:inf|infinity|∞|never)|(?:9999-12-31|2262-04-11).*", re.IGNORECASE)
"""Matches infinity as programming languages, databases and EDN print it, and the last dates that their types can hold."""
_LIMITS = frozenset({2**31 - 1, 2**32 - 1, 2**53 - 1, 2**53, 10**18, 253_402_300_799, 253_402_300_799_999})
"""The largest integers of common types, and the end of the year 9999 in seconds and in milliseconds since 1970."""
_MIN_LIMIT = min(_LIMITS)
_BEYOND_ANY_CLOCK = 9 * 10**18
"""A number just below the largest 64-bit integer, which may have been rounded. As nanoseconds since 1970, it is in 2255."""
_LARGEST_INTEGER_AS_SECONDS = (9_223_372_036, 9_223_372_038)
_CLOSE = 0.99
_NUMBERS = (int, float)


def is_never(time: object, start: object = 0) -> bool:
    """Return whether a return time means that there was no response. Times are numbers or text, as they were recorded.

    `start` is the time of the call, or an earlier time. A number that is close to it is an ordinary reading of the same clock.
    """
    if isinstance(time, str):
        try:
            time = float(time)
        except ValueError:
            return _WORD.fullmatch(str(time).strip()) is not None
    if not isinstance(time, _NUMBERS) or time < _MIN_LIMIT:
        return False
    low, high = _LARGEST_INTEGER_AS_SECONDS
    is_limit = time >= _BEYOND_ANY_CLOCK or time in _LIMITS or low < time < high
    return is_limit and _number(start) < _number(time) * _CLOSE


def _number(time: Any) -> float:
    try:
        return float(time)
    except OverflowError:
        return math.inf
    except (TypeError, ValueError):
        return 0.0
