"""Reads the values that could be times, and measures their distance from a trial."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from functools import lru_cache
from typing import Any, NamedTuple

from rashomon.checking.history.flow_values import MONTHS, TIME_PATTERN

_MINUTE = 60
_HOUR = 3600
_DAY = 86400
_TIME = re.compile(TIME_PATTERN)
_UNIX_SECONDS = (1.5e9, 5e9)
_SLACK_SECONDS = 1.0
_STARTUP_SECONDS = 600
"""How long before the first trial the application may have started."""


class TrialSpan(NamedTuple):
    """When a trial ran, in Unix time. All are 0 in runs of version 0.2.0 and earlier."""

    began: float
    observed: float
    flow_began: float


class TimeDistance(NamedTuple):
    """Bounds for the seconds that the application may have added to its clock to get a value."""

    least: float
    most: float
    is_within_run: bool

    def multiple_of(self, unit: int) -> int | None:
        nearest = round((self.least + self.most) / 2 / unit) * unit
        return nearest if self.least <= nearest <= self.most else None

    @property
    def follows_clock(self) -> bool:
        """Whether the value is the current time plus whole quarters of an hour, which covers time zones and most periods."""
        is_date = self.most - self.least >= _DAY
        return not is_date and self.multiple_of(15 * _MINUTE) is not None

    @property
    def is_near(self) -> bool:
        return self.least < _DAY and self.most > -_DAY

    def overlaps(self, other: TimeDistance) -> bool:
        return self.least <= other.most and other.least <= self.most

    def __str__(self) -> str:
        for unit, name in ((_DAY, "d"), (_HOUR, "h"), (_MINUTE, "min"), (10, "s"), (1, "s")):
            if seconds := self.multiple_of(unit):
                amount = abs(seconds) if name == "s" else abs(seconds) // unit
                return f"<now {'+' if seconds > 0 else '-'} {amount} {name}>"
        return "<now>"


class UsualDistances:
    """The distances that a field has in serial trials. A value gets the name of the closest one that it can have."""

    def __init__(self, distances: Sequence[TimeDistance]) -> None:
        self._has_times = bool(distances)
        self._usual: list[TimeDistance] = []
        for distance in sorted(distances):
            if not distance.is_within_run and not (self._usual and self._usual[-1].overlaps(distance)):
                self._usual.append(distance)

    def is_coincidence(self, value: Any, distance: TimeDistance) -> bool:
        """Return whether a value is a random token whose digits only happen to look like a Unix time."""
        return not self._has_times and not distance.is_near and str(value).isalnum()

    def name(self, distance: TimeDistance) -> str:
        if distance.is_within_run:
            return "<now>"
        possible = filter(distance.overlaps, self._usual)
        return str(min(possible, key=lambda usual: abs(usual.most - distance.most), default=distance))


@lru_cache(maxsize=100_000)
def distance_of(value: Any, span: TrialSpan) -> TimeDistance | None:
    """Return the distance of a value from a trial, or None if the value cannot be a time."""
    if (parsed := _parse(value, span.began)) is None:
        return None
    if not span.began:  # such a run did not repeat its serial orders for times, so it cannot compare them
        return TimeDistance(0, 0, is_within_run=True) if parsed.precision < _DAY else None
    earliest = parsed.seconds - _SLACK_SECONDS
    latest = parsed.seconds + parsed.precision + _SLACK_SECONDS
    is_within_run = span.flow_began - _STARTUP_SECONDS <= latest and earliest <= span.observed
    return TimeDistance(earliest - span.observed, latest - span.began, is_within_run)


def unix_seconds(value: Any) -> float | None:
    parsed = _parse(value, 0.0)
    return parsed.seconds if parsed else None


class _ParsedTime(NamedTuple):
    seconds: float
    precision: int = 1


def _parse(value: Any, now: float) -> _ParsedTime | None:
    with suppress(ValueError, TypeError, OverflowError):
        if isinstance(value, str) and (match := _TIME.fullmatch(value)):
            return _parse_text(match, now)
        earliest, latest = _UNIX_SECONDS
        for unit in (1, 10**3, 10**6, 10**9):
            if earliest < float(value) / unit < latest:
                return _ParsedTime(float(value) / unit)
    return None


def _parse_text(match: re.Match[str], now: float) -> _ParsedTime:
    if match["recently"]:
        return _ParsedTime(now)
    if match["written"]:
        return _parse_written(match)
    if match["clock"]:
        hours, minutes, seconds = map(int, match["clock"].split(":"))
        of_day = hours * _HOUR + minutes * _MINUTE + seconds
        return _ParsedTime(of_day + round((now - of_day) / _DAY) * _DAY)
    if match["mail"]:
        time = parsedate_to_datetime(match[0])
    else:
        time = datetime.fromisoformat(re.sub(r" UTC$| (?=[+-])", "", match[0]).replace("/", "-"))
    timestamp = time.replace(tzinfo=time.tzinfo or UTC).timestamp()
    if match["mail"] or match["seconds"]:
        return _ParsedTime(timestamp)
    return _ParsedTime(timestamp, _MINUTE if match["minutes"] else _DAY)


def _parse_written(match: re.Match[str]) -> _ParsedTime:
    """Read a date such as `March 29, 2027, 1:05 PM` or `29.03.2027`."""
    numbers = list(map(int, re.findall(r"\d+", match["written"])))
    month = next((number for number, name in enumerate(MONTHS, 1) if name in match["written"]), numbers[1])
    midnight = datetime(numbers[-1], month, numbers[0], tzinfo=UTC).timestamp()
    if not match["hour"]:
        return _ParsedTime(midnight, _DAY)
    hour = int(match["hour"])
    if match["half"]:
        hour = hour % 12 + (12 if match["half"] in "Pp" else 0)
    of_day = hour * _HOUR + int(match["minute"]) * _MINUTE + int(match["second"] or 0)
    return _ParsedTime(midnight + of_day, 1 if match["second"] else _MINUTE)
