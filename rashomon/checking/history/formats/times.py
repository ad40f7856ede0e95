"""Parses the times of a history, which are numbers or dates, and infers their unit and their origin.

An integer that is too large to be seconds is nanoseconds, or milliseconds since 1970. The integer `time` of an event is in
nanoseconds, unless one of the first 100 client events has a float or a date. Either all dates have a time zone, or none has.
"""

from __future__ import annotations

import math
import re
from calendar import timegm
from datetime import datetime, timedelta
from decimal import Decimal
from itertools import count
from typing import Any

from rashomon.checking.history.formats.text import SECOND, BadLine
from rashomon.checking.history.values import json_value

_UNITS = {
    10**9: ("s", "sec", "secs", "seconds"),
    10**6: ("ms", "msec", "millis", "milliseconds"),
    10**3: ("us", "usec", "micros", "microseconds"),
    1: ("ns", "nsec", "nanos", "nanoseconds"),
}
UNIT_BY_NAME = {name: unit for unit, names in _UNITS.items() for name in names}
"""The number of nanoseconds in each unit that a column name can end with."""
NUMBER = "a number"
"""The value of `TimeParser.form` when times are written as numbers. It also appears in error messages."""
_UNTIMED = "missing"
_DATE = re.compile(r"(\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d)?)(?:[.,](\d+))? ?(Z|UTC|[+-]\d\d:?\d\d)?")
_MAX_TIME_SECONDS = 10**10
"""A timestamp at or above this value (the year 2286) is assumed to be in a smaller unit than seconds."""
_MAX_SPAN_SECONDS = 10**8
"""If a history's times span this much (three years in seconds), they are assumed to be in a smaller unit than seconds."""
_MAX_SPAN_MILLISECONDS = 10**10
"""If a history's times span this much (four months in milliseconds), they are assumed to be nanoseconds."""
_MILLISECONDS_SINCE_1970 = range(1_260_000_000_000, 2_050_000_000_000)
"""The range of Unix timestamps in milliseconds that are considered plausible: the years 2010 to 2034."""
_MIN_CLOCK_SECONDS = 10**5
"""A history that starts at or after this time is assumed to use clock readings, and is shifted to start at 0."""


class TimeParser:
    """Converts the times of one history to nanoseconds, and ensures that they are all written in the same form."""

    def __init__(self) -> None:
        self.form = ""
        """How the history writes its times, such as `a number` or `a date with a time zone`. Empty before the first row."""
        self._synthetic_times = count(0, SECOND)
        """The times for rows that have none. Only transactions may lack them."""

    @property
    def has_times(self) -> bool:
        """Whether the rows so far have times."""
        return self.form != _UNTIMED

    def time_of_untimed_row(self, line: int) -> int:
        """Return a synthetic time for a row without times, one second after the last. Raises `BadLine` if other rows
        have times.
        """
        if self.form not in ("", _UNTIMED):
            raise BadLine(
                line,
                "this row has no `call` and `return` times, but earlier rows do: give times in all rows or in none",
            )
        self.form = _UNTIMED
        return next(self._synthetic_times)

    def nanoseconds(self, time: Any, unit: int, name: str, number: int) -> int:
        """Convert a time, given as a date or as a multiple of `unit` nanoseconds, to nanoseconds. Raises `BadLine` if
        invalid.
        """
        if type(time) is not int and (type(time) is not float or not math.isfinite(time * unit)):
            if isinstance(time, str) and _DATE.fullmatch(time):
                return self.nanoseconds_of_date(time, name, number)
            raise BadLine(
                number, f"its {name} is {time!r:.60}, not a number of seconds (for example from time.monotonic())"
            )
        if self.form != NUMBER:
            self.expect_form(NUMBER, number, time)
        nanoseconds: int = round(time * unit)
        return nanoseconds

    def nanoseconds_of_date(self, text: str, name: str, line: int) -> int:
        """Convert a date and time to nanoseconds since 1970. Raises `BadLine` if the string is not a valid date and time."""
        match = _DATE.fullmatch(text)
        try:
            if match is None:
                raise ValueError
            minute, decimals, zone = match.groups()
            parsed = datetime.fromisoformat(minute + ("+00:00" if zone in ("Z", "UTC", None) else zone))
        except ValueError:
            raise BadLine(line, f"{name} {text[:40]!r} is not a time{_time_format_hint(text)}") from None
        self.expect_form("a date with a time zone" if zone else "a date without a time zone", line, text)
        return timegm(parsed.utctimetuple()) * SECOND + int((decimals or "").ljust(9, "0")[:9])

    def expect_form(self, form: str, line: int, time: object) -> None:
        """Raise `BadLine` if a time is written in a different form than the first time, because they could not be
        compared.
        """
        if form != self.form:
            if self.form:
                raise BadLine(
                    line, f"the time {str(time)[:40]} is {form}, but the first one is {self.form}: use one form"
                )
            self.form = form


def unit_divisor(earliest_ns: int, latest_ns: int) -> int:
    """Return the divisor that corrects times which were read as seconds but are too large to be seconds.

    The divisor is 1,000 if the times are really milliseconds, 10^9 if they are nanoseconds, and 1 if they need no
    correction.
    """
    first, last = earliest_ns // SECOND, latest_ns // SECOND
    if last < _MAX_TIME_SECONDS and last - first < _MAX_SPAN_SECONDS:
        return 1
    return 1000 if first in _MILLISECONDS_SINCE_1970 and last - first < _MAX_SPAN_MILLISECONDS else SECOND


def origin_of_times(earliest_ns: int, divisor: int) -> int:
    """Return the time that should become 0: the earliest time if the times are clock readings, and otherwise 0."""
    return earliest_ns if divisor > 1 or earliest_ns >= _MIN_CLOCK_SECONDS * SECOND else 0


def _time_format_hint(text: str) -> str:
    if re.match(r"\d+[./-]\d+[./-]\d+", text):
        return ": day and month may be swapped, so write dates like 2026-03-02T10:00:00.250Z"
    if re.match(r"\d+:\d+", text):
        return ": it lacks its date, as in 2026-03-02T10:00:00.250Z"
    if re.fullmatch(r"[\d.,'\s]+", text):
        return ": write numbers without thousands separators, and with a decimal point"
    return ": write seconds, or dates like 2026-03-02T10:00:00.250Z"


def plain_time(time: Any) -> Any:
    if isinstance(time, datetime):
        return time.isoformat()
    if isinstance(time, timedelta):
        return time.total_seconds()
    return float(time) if isinstance(time, Decimal) else json_value(time)
