"""Decides which crash points may trigger the next fault, so that one run tries many points, and the rare ones first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from rashomon.harness.crash_points import PassedPoint

_FREQUENT_COUNT = 10
"""A point that the clients' work passes this often between two faults will come again, so it waits for more data."""
_WORK_SECONDS = 0.4
_PATIENCE_SECONDS = 2.0
"""How long the clients work while a less tried point is awaited. It may occur only during the next recovery."""
_RECENT_SECONDS = 12.0
_ROUNDS_PER_MINOR_TRY = 3
_TRIES_UNTIL_OVERDUE = 60
_POWER_LOSSES_PER_ROUND = 3
"""The tries of a frequent sync. What it loses depends on the current request, and on the state in which the file is left."""


class PointOrder:
    """Counts how often each point was passed and tried. A point that has never been seen is never skipped."""

    def __init__(
        self, postponed: Iterable[str], expects_new: bool, preferred: Iterable[str] = (), loses_power: bool = False
    ) -> None:
        """With `expects_new`, minor points and repetitions wait as long as new points keep appearing."""
        self._tries = Counter(set(postponed))
        self._expects_new = expects_new
        self._loses_power = loses_power
        self._preferred = set(preferred)
        self._passes: Counter[str] = Counter()
        self._passes_since_try: Counter[str] = Counter()
        self._frequent: set[str] = set()
        self._is_minor_by_point: dict[str, bool] = {}
        self._seen_at: dict[str, float] = {}
        self._interrupted: set[str] = set()
        """The points that were not passed since their last try. The calls after them may still be unknown."""
        self._tried_in_recovery: set[str] = set()
        self._second_chances: set[str] = set()
        """The points that also occur in normal work. Their try in a recovery may have met redundant files."""
        self._tries_in_run = 0
        self._last_new_at = 0.0
        """When a point was last tried for the first time."""

    @property
    def seen(self) -> list[str]:
        return list(self._seen_at)

    @property
    def known(self) -> set[str]:
        """The points that were seen or postponed."""
        return {*self._tries, *self._seen_at}

    @property
    def overdue(self) -> set[str]:
        """The untried points that are preferred, or that a long run has seen.

        Some come only after a particular crash, so they must not wait.
        """
        is_long = self._tries_in_run >= _TRIES_UNTIL_OVERDUE
        return self._preferred | {point for point in self._seen_at if is_long and not self._tries[point]}

    def add_passes(self, passed: PassedPoint, now: float, is_working: bool) -> None:
        """Count passes. `is_working` says whether the clients have changed data since the last fault."""
        point = passed.point
        self._passes[point] += passed.times
        self._seen_at[point] = now
        self._interrupted.discard(point)
        self._is_minor_by_point[point] = passed.is_minor and self._is_minor_by_point.get(point, self._expects_new)
        if is_working and point in self._tried_in_recovery and point not in self._second_chances:
            self._second_chances.add(point)
            self._tries[point] -= 1
        if is_working:
            self._passes_since_try[point] += passed.times
            if self._passes_since_try[point] >= _FREQUENT_COUNT:
                self._frequent.add(point)

    def add_try(self, point: str, now: float, is_recovering: bool = False) -> None:
        if is_recovering and not self._tries[point]:
            self._tried_in_recovery.add(point)
        if not self._turn(point):
            self._last_new_at = now
        self._tries[point] += 1
        self._tries_in_run += 1
        self._preferred.discard(point)
        self._seen_at[point] = now
        self._interrupted.add(point)
        self._passes_since_try.clear()

    def forget_bursts(self, now: float, worked_seconds: float) -> None:
        """Stop treating points as frequent that came only early in the work, because they would wait forever."""
        if worked_seconds >= _PATIENCE_SECONDS:
            self._frequent = {point for point in self._frequent if now - self._seen_at[point] <= _PATIENCE_SECONDS / 2}

    def rank(self, point: str) -> tuple[float, int]:
        """Return a key that sorts the most urgent point first."""
        return self._turn(point), self._passes[point]

    def _turn(self, point: str) -> float:
        """Return the round in which a point is due. A frequent point is never minor, because requests wait for its call."""
        if self._loses_power and point in self._frequent and point.startswith("sync "):
            return self._tries[point] // _POWER_LOSSES_PER_ROUND
        is_minor = self._is_minor_by_point.get(point) and point not in self._frequent
        return _ROUNDS_PER_MINOR_TRY * self._tries[point] + 0.5 if is_minor else self._tries[point]

    def all_but_new(self) -> set[str]:
        """Return the points that are frequent, minor, or have been tried."""
        return self._frequent | {point for point in self.known if self._turn(point)}

    def skipped(self, now: float, worked_seconds: float) -> set[str]:
        """Return the points that have to wait. The clients have worked for `worked_seconds` since the last fault."""
        if worked_seconds >= 2 * _PATIENCE_SECONDS:
            return set()
        recent = [point for point, seen_at in self._seen_at.items() if now - seen_at <= _RECENT_SECONDS]
        fewest = min((self._turn(point) - (point in self._interrupted) for point in recent), default=0)
        if self._expects_new and now - self._last_new_at <= 2 * _PATIENCE_SECONDS:
            fewest = 0
        skipped = {point for point in self.known if self._turn(point) > fewest}
        if worked_seconds < _WORK_SECONDS:
            return skipped | self._frequent
        if worked_seconds >= _PATIENCE_SECONDS:
            current = [point for point in self._frequent if now - self._seen_at[point] <= _WORK_SECONDS]
            skipped.discard(min(current, key=self.rank, default=""))
        return skipped
