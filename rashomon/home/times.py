"""Formats times in the local time zone, and defines the periods that the home page can filter by."""

from __future__ import annotations

import math
from datetime import datetime, time, timedelta

PERIODS = {"night": "last night", "today": "today", "day": "last 24 hours", "week": "last 7 days"}
NIGHT_BEGINS, NIGHT_ENDS = time(18), time(8)


class LocalClock:
    """Describes times relative to the present, which is `now` in seconds since the epoch."""

    def __init__(self, now: float) -> None:
        self._now = now
        self._today = datetime.fromtimestamp(now).date()
        yesterday = self._today - timedelta(days=1)
        self._bounds_by_period = {
            "night": (
                datetime.combine(yesterday, NIGHT_BEGINS).timestamp(),
                datetime.combine(self._today, NIGHT_ENDS).timestamp(),
            ),
            "today": (datetime.combine(self._today, time()).timestamp(), math.inf),
            "day": (now - 86400, math.inf),
            "week": (now - 7 * 86400, math.inf),
        }

    @property
    def zone(self) -> str:
        return datetime.fromtimestamp(self._now).astimezone().tzname() or "local time"

    @property
    def night(self) -> str:
        """The definition of last night, in words."""
        return f"yesterday {NIGHT_BEGINS:%H:%M} to today {NIGHT_ENDS:%H:%M}"

    def is_in(self, period: str, seconds: float) -> bool:
        """Return whether a time is in one of the `PERIODS`."""
        start, end = self._bounds_by_period[period]
        return start <= seconds < end

    def day(self, seconds: float) -> str:
        """Format the day of a time: `Yesterday, Friday 30 January 2026`."""
        date = datetime.fromtimestamp(seconds).date()
        relative = {0: "Today, ", 1: "Yesterday, "}.get((self._today - date).days, "")
        return f"{relative}{date:%A} {date.day} {date:%B %Y}"

    def time_of_day(self, seconds: float) -> str:
        return f"{datetime.fromtimestamp(seconds):%H:%M:%S}"

    def short(self, seconds: float) -> str:
        """Format a time with its day: `yesterday 23:10`, `30 Jan 23:10`."""
        moment = datetime.fromtimestamp(seconds)
        date = f"{moment.day} {moment:%b}" + ("" if moment.year == self._today.year else f" {moment.year}")
        day = {0: "today", 1: "yesterday"}.get((self._today - moment.date()).days, date)
        return f"{day} {moment:%H:%M}"
