"""Implements the campaign key `skip_idle_time`, with which the times of the fault schedule are upper limits.

The injections and healings divide the working phase into stages. The schedule jumps to the end of a stage once the system
has reacted and the clients have worked in the new state:

    with a fault      another replica has become the leader, and a change has succeeded since
    without a fault   at most one replica leads, a change has succeeded, and each replica that served clients does so again

A fault to which the system shows no reaction keeps its whole duration, because a timeout may still be running. If
the run has a violation already, the wait ends a few seconds later.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from itertools import pairwise
from typing import Any

from rashomon.harness.engine.monitor import Leaders
from rashomon.harness.engine.phases import Phases, show_phase

_WORK_SECONDS = 1.0
_AFTER_VIOLATION_SECONDS = 3.0
_READ_MARGIN_SECONDS = 0.5


class PhasesWithoutIdleTime(Phases):
    def __init__(self, *arguments: Any, leaders: Leaders, has_violation: Callable[[], bool]) -> None:
        super().__init__(*arguments)
        self._current_leaders = leaders
        self._has_violation = has_violation
        self._scheduled = list(self.nemesis.plan)
        self.nemesis.may_skip = True

    def _work(self) -> None:
        show_phase(self._progress, "working")
        began = self._runtime.now()
        times = {time for planned in self._scheduled for time in (planned.at_seconds, planned.until_seconds)}
        for start, end in pairwise(sorted({0.0, *times, self._spec.duration_seconds})):
            self._run_stage(start, end)
            if self._must_end():
                break
            self.nemesis.skip_to(end)
        self.seconds["work"] = round(self._runtime.now() - began, 3)

    def _run_stage(self, start: float, end: float) -> None:
        """Wait until the stage between two times of the schedule has nothing more to show, or until its time is up."""

        def wait(until: Callable[[], bool] | None, seconds: float = math.inf) -> None:
            self._runtime.wait(min(seconds, end - self.nemesis.schedule_seconds()), until, self._tick_with_total)

        activity = self.clients.activity
        old_leaders = set(self._current_leaders())

        def has_new_leader() -> bool:
            return bool(old_leaders) and not old_leaders.issuperset(self._current_leaders())

        wait(lambda: self.nemesis.has_reached(self._scheduled, start))
        if any(planned.at_seconds <= start < planned.until_seconds for planned in self._scheduled):
            wait(lambda: has_new_leader() or self._has_violation())
            wait(has_new_leader, _AFTER_VIOLATION_SECONDS)
            elected = self._history.now()
            wait(lambda: self._has_changed(elected, without=old_leaders) or self._has_violation())
            # A reader on the other side may be blocked until its timeout, and only then reads the new changes.
            wait(None, self._spec.clients.timeout_seconds + _READ_MARGIN_SECONDS)
        elif self._scheduled:
            healed = self._history.now()
            wait(lambda: self._has_changed(healed) and activity.all_serve_again(healed))
            wait(lambda: len(self._current_leaders()) <= 1)
            wait(None, _WORK_SECONDS)
            wait(lambda: self.nemesis.finished_injections() is not None)  # a triggered fault may be active
        else:
            wait(None)
        wait(lambda: self.clients.outcomes.counts()["ok"] >= self._spec.minimum_operations)

    def _has_changed(self, since: int, without: Collection[str] = ()) -> bool:
        change = self.clients.activity.latest_change(without)
        return change is not None and change.called >= since

    def _tick_with_total(self, seconds_left_in_stage: float) -> bool:
        return self._tick(self._spec.duration_seconds - self.nemesis.schedule_seconds())
