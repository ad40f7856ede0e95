"""Counts the crash points that a replica reaches, and holds the replica at those that the harness has selected."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Sequence

from rashomon.harness.call_server.files import FileCall
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.call_server.point_names import PointNames, Risk
from rashomon.harness.crash_points import ANY, START, HeldCall, PassedPoint, digest_of, is_selected

_SEQUENCE_SECONDS = 0.25
"""Calls that come within this time belong to one sequence, such as a snapshot."""


class PointWatch:
    """The crash points of one replica.

    Once a call is held, so is every later change of the replica's files, while its other threads and its network keep
    running. A slow disk has the same effect, so a kill then leaves a state that a real crash can leave.
    """

    def __init__(self, replica: str) -> None:
        self._replica = replica
        self._patterns: Sequence[str] = ()
        self._skipped: Collection[int] = ()
        self._is_minor_by_point: dict[str, bool] = {}
        self._passed_at_first: set[Risk] = set()
        self._reported: set[str] = set()
        self._cleared_at: dict[str, float] = {}
        """When each point was passed without a hold at a risky point later in its sequence."""
        self._is_selected_by_point: dict[str, bool] = {}
        self._names = PointNames()
        self._loses_power = False
        self._waiting_by_thread: dict[int, SuspendedCall] = {}
        self._passed: Counter[str] = Counter()
        self.held: HeldCall | None = None

    def begin(self, loses_power: bool) -> None:
        """Count from now on. The earlier calls have only served to name the later ones."""
        self._loses_power = loses_power
        self._names.forget_points()
        self._passed.clear()
        self._is_minor_by_point.clear()

    def select(self, patterns: Sequence[str], skipped: Collection[int], is_eager: bool = False) -> None:
        """Hold the next point that matches a pattern, unless its digest is among `skipped`.

        If all points match, the risky points of a sequence of calls are held first, and the other points only after the
        sequence has been completed once. By then, the harness has also learned which of them are minor.
        With `is_eager`, the sequence may not come again, so only minor points are passed. A point whose full name is a
        pattern is held at once.
        """
        if patterns != self._patterns:
            self._is_selected_by_point.clear()
        self._patterns = patterns
        self._skipped = set(skipped)
        self._passed_at_first = set()
        if ANY in patterns:
            self._passed_at_first = {Risk.MINOR} if is_eager else {Risk.MINOR, Risk.NORMAL}

    def holds(self, call: SuspendedCall, change: FileCall) -> bool:
        """Return whether the call has to wait. Otherwise it counts as executed."""
        if self.held is None:
            point = self._names.point_of(change, call.tid)
            risk = self._names.risk_of(change, self._loses_power)
            is_new = point not in self._reported or point not in self._cleared_at
            self._is_minor_by_point[point] = risk is Risk.MINOR and self._is_minor_by_point.get(point, True)
            is_early = is_new and risk in self._passed_at_first and point not in self._patterns
            if is_early or not self._is_wanted(point):
                self._passed[point] += 1
                if self._patterns:
                    self._cleared_at.setdefault(point, time.monotonic())
                self._names.add(change, call.tid)
                return False
            if risk is Risk.HIGH:
                began = time.monotonic() - _SEQUENCE_SECONDS
                self._cleared_at = {other: moment for other, moment in self._cleared_at.items() if moment < began}
            self.held = HeldCall(self._replica, point, str(change), str(self._names.last or START))
        self._waiting_by_thread[call.tid] = call
        return True

    @property
    def waiting(self) -> list[SuspendedCall]:
        """The held call, and the later calls that wait with it."""
        return list(self._waiting_by_thread.values())

    def take_passed(self) -> list[PassedPoint]:
        """Return the points that were passed since the last call."""
        points = list(self._passed)
        self._reported.update(points)
        return [PassedPoint(point, self._passed.pop(point), self._is_minor_by_point[point]) for point in points]

    def release(self) -> list[SuspendedCall]:
        """Stop holding any point. Return the calls that are still waiting, which the caller has to handle again."""
        waiting = [call for call in self.waiting if call.is_pending()]
        self.select((), ())
        self._end_hold()
        return waiting

    def forget_processes(self) -> None:
        """Note that the replica's processes have ended."""
        self._names.begin_again()
        self._end_hold()

    def _end_hold(self) -> None:
        self.held = None
        self._waiting_by_thread.clear()

    def _is_wanted(self, point: str) -> bool:
        if point not in self._is_selected_by_point:
            self._is_selected_by_point[point] = is_selected(point, self._patterns)
        return self._is_selected_by_point[point] and digest_of(point) not in self._skipped
