"""Counts the outcomes of the clients' operations while a run is in progress."""

from __future__ import annotations

import threading
from collections import Counter

from rashomon.node.protocol import Outcome


class OutcomeCounts:
    """Counts operations by outcome, and records when they succeeded. Thread-safe. Times are in nanoseconds since the
    run began.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self.first_ok_at: int | None = None
        self.last_ok_at = 0
        self._fastest_seconds_by_function: dict[str, float] = {}
        self.slowest_ok_seconds = 0.0
        self.last_return_at: int | None = None
        self.recovered_at: int | None = None
        """The completion time of the first successful operation that was invoked after the time passed to
        `watch_for_recovery`.
        """
        self.last_failure_at = 0
        """The completion time of the latest unsuccessful operation that was invoked after the time passed to
        `watch_for_recovery`.
        """
        self._errors: Counter[str] = Counter()
        """Counts the error messages of the operations that were invoked after the time passed to `watch_for_recovery`."""
        self._healed_at: int | None = None

    def add(self, outcome: Outcome, called: int, returned: int, function: str = "") -> None:
        with self._lock:
            self._counts[outcome.type] += 1
            self.last_return_at = returned
            if outcome.type == "ok":
                self.first_ok_at = returned if self.first_ok_at is None else self.first_ok_at
                self.last_ok_at = returned
                seconds = (returned - called) / 1e9
                fastest = self._fastest_seconds_by_function
                fastest[function] = min(fastest.get(function, seconds), seconds)
                self.slowest_ok_seconds = max(self.slowest_ok_seconds, seconds)
            if self._healed_at is not None and called > self._healed_at:
                if outcome.type != "ok":
                    self.last_failure_at = returned
                    self._errors[" ".join((outcome.error or "no reason given").split())] += 1
                elif self.recovered_at is None:
                    self.recovered_at = returned

    @property
    def service_seconds(self) -> float:
        """The time that the slowest kind of operation takes if it does not have to wait, or 0 if none has succeeded."""
        with self._lock:
            return max(self._fastest_seconds_by_function.values(), default=0.0)

    def watch_for_recovery(self, healed_at: int) -> None:
        """Reset `recovered_at`, and from now on set it from the operations that are invoked after `healed_at`."""
        with self._lock:
            self._healed_at = healed_at
            self.recovered_at = None
            self._errors.clear()

    def most_common_error(self) -> str | None:
        """Describe the most common error of the operations invoked after the time passed to `watch_for_recovery`.

        Returns None if all these operations succeeded.
        """
        with self._lock:
            if not self._errors:
                return None
            (error, count) = self._errors.most_common(1)[0]
            total = self._errors.total()
        return f"{'each' if count == total else count} of {total} operations ended with: {error}"

    def counts(self) -> dict[str, int]:
        with self._lock:
            return {outcome: self._counts[outcome] for outcome in ("ok", "fail", "info")}
