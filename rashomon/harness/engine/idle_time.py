"""Implements the campaign key `skip_idle_time`, with which the times of the fault schedule are upper limits.

The injections and healings divide the working phase into stages. The schedule jumps to the end of a stage once the system
has reacted and the clients have worked in the new state:

    with a fault      another replica has become the leader, and a change has succeeded since
    without a fault   at most one replica leads, a change has succeeded, and each replica that served clients does so again

A pause of `EPISODE_PAUSE_SECONDS` or more between two faults ends an *episode*. The recent keys are then read back from every
replica, before a later fault can repair them. If the cluster does not work again, or the run has a violation, the remaining
episodes are left out.

A first fault that is planned for `SETTLING_SECONDS` or later waits that long, so that a new cluster can settle.

A fault to which the system shows no reaction keeps its whole duration, because a timeout may still be running. If
the run has a violation already, the wait ends a few seconds later, and no fault is repeated.

The schedule pauses while a fault is being healed, and until a change has succeeded, so that a slow restart or election does
not use up the next stage. If a replica has crashed, the remaining faults are left out.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Collection
from itertools import pairwise
from typing import Any

from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.engine.monitor import Leaders
from rashomon.harness.engine.nemesis import NOTICE_SECONDS
from rashomon.harness.engine.phases import Phases

SETTLING_SECONDS = 15
EPISODE_PAUSE_SECONDS = 10
_WORK_SECONDS = 1.0
_BRIEF_WORK_SECONDS = 0.3
_READ_BACK_SECONDS = 1.5
_KEYS_PER_STAGE = 6
_UNCHECKED_RECOVERY_SECONDS = 4.0
_ENDING_SECONDS = 10.0
"""An episode begins only if its search has so much time left."""
_AFTER_VIOLATION_SECONDS = 3.0
_READ_MARGIN_SECONDS = 0.5
_MAX_RESTART_SECONDS = 10.0  # the other fault may rightly prevent all changes


class PhasesWithoutIdleTime(Phases):
    def __init__(
        self, *arguments: Any, leaders: Leaders, has_violation: Callable[[], bool], has_crashed: Callable[[], bool]
    ) -> None:
        super().__init__(*arguments)
        self._current_leaders = leaders
        self._has_violation = has_violation
        self._has_crashed = has_crashed
        self._has_stalled = False
        self._scheduled = list(self.nemesis.plan)
        self._stage_end = 0.0
        self._stage_times: list[int] = []
        """When each stage of the current episode began, on the history's clock."""
        self.nemesis.may_skip = True

    def _work(self) -> None:
        times = {seconds for planned in self._scheduled for seconds in (planned.at_seconds, planned.until_seconds)}
        for start, end in pairwise(sorted({0.0, *times, self._spec.duration_seconds})):
            old_leaders = set(self._current_leaders())
            self._stage_times.append(self._history.now())
            self._await_healing(start)
            self._stage_end = end
            self.nemesis.hold_at(end)
            is_pause = start > 0 and end < self._spec.duration_seconds and not self._active_at(start)
            if not (is_pause and round(end - start, 2) >= EPISODE_PAUSE_SECONDS):
                self._run_stage(start, old_leaders)
            elif not self._end_episode():
                break
            if self._must_end() or (self._has_violation() and self._has_tried_all_faults(start)):
                break
            if self._has_crashed() and not self._active_at(start):
                break
            if self._workload.keeps_backlog:  # the dequeues pause before a fault
                self.nemesis.skip_to(end - NOTICE_SECONDS)
                self._wait(None)
            self.nemesis.skip_to(end)

    def _await_healing(self, seconds: float) -> None:
        """Wait for the healing of the faults that end at this time of the schedule."""
        ending = [planned for planned in self._scheduled if planned.until_seconds == seconds]
        self._runtime.wait(
            self._healing_seconds, lambda: self.nemesis.has_reached(ending, seconds), self._tick_with_total
        )
        healed = self._history.now()
        traits = [fault_traits(planned.fault) for planned in ending]
        is_last = all(planned.at_seconds < seconds for planned in self._scheduled)
        may_need_restart = any(fault.intercepts_disk_calls for fault in traits)
        if self._active_at(seconds):
            if any(fault.category == "crash" for fault in traits):
                self._await_change(healed, _MAX_RESTART_SECONDS)
        elif ending and not (is_last or may_need_restart or self._has_stalled):
            self._has_stalled = not self._await_change(healed, self._spec.recovery_seconds / 2)

    def _await_change(self, since: int, seconds: float) -> bool:
        self._runtime.wait(seconds, lambda: self._has_changed(since) or self._has_crashed(), self._tick_with_total)
        return self._has_changed(since)

    def _active_at(self, seconds: float) -> list[PlannedInjection]:
        return [planned for planned in self._scheduled if planned.at_seconds <= seconds < planned.until_seconds]

    def _run_stage(self, start: float, old_leaders: set[str]) -> None:
        """Wait until the stage that begins at this time of the schedule has nothing more to show."""
        self._wait(lambda: self.nemesis.has_reached(self._scheduled, start))
        if active := self._active_at(start):
            self._work_under_fault(old_leaders, active)
        elif self._scheduled:
            if start == 0 and self._stage_end >= SETTLING_SECONDS:
                self._wait(None, SETTLING_SECONDS)
            self._work_without_fault()
        else:
            self._wait(None)
        self._wait(lambda: self.clients.outcomes.counts()["ok"] >= self._spec.minimum_operations)

    def _work_under_fault(self, old_leaders: set[str], active: list[PlannedInjection]) -> None:
        injected = self._history.now()
        traits = [fault_traits(planned.fault) for planned in active]
        is_gradual = all(fault.is_gradual for fault in traits)

        def has_reacted() -> bool:
            if is_gradual and self.clients.activity.all_serve_again(injected):  # a rolling restart is over
                return True
            return bool(old_leaders) and not old_leaders.issuperset(self._current_leaders())

        self._wait(lambda: has_reacted() or self._has_violation())
        self._wait(has_reacted, _AFTER_VIOLATION_SECONDS)
        reacted = self._history.now()
        self._wait(lambda: self._has_changed(reacted, without=old_leaders) or self._has_violation())
        if any(planned.at_seconds == self._stage_end for planned in self._scheduled):
            return  # the next fault meets the replicas just after their failover
        # A reader on the other side may be blocked until its timeout, and only then reads the new changes.
        has_other_side = not all(fault.kills_target for fault in traits)
        self._wait(None, _READ_MARGIN_SECONDS + (self._spec.clients.timeout_seconds if has_other_side else 0))

    def _work_without_fault(self) -> None:
        self._await_service()
        self._wait(None, _WORK_SECONDS)
        self._wait(self._opening.has_enough_data)
        self._wait(lambda: not self.nemesis.active())  # a triggered fault

    def _await_service(self, seconds: float = math.inf) -> bool:
        """Wait until the cluster works again, and return whether it does. A former leader may have become a standby."""
        healed = self._history.now()
        reads = self._recovery_reads

        def works() -> bool:
            has_responded = self.clients.activity.all_serve_again(healed) or bool(reads and reads.has_passed)
            return self._has_changed(healed) and has_responded

        self._wait(lambda: works() or self._has_crashed(), seconds)
        self._wait(lambda: len(self._current_leaders()) <= 1, seconds)
        return works() if reads else self._has_changed(healed)

    def _end_episode(self) -> bool:
        """Read the recent keys back once the cluster works again. Return whether the next episode may begin."""
        healed = self._history.now()
        reads = self._recovery_reads
        if not self._await_service(math.inf if reads else _UNCHECKED_RECOVERY_SECONDS):
            return False
        if reads:
            activity = self.clients.activity
            replicas = [replica for replica in self.clients.present_replicas if activity.has_served(replica)]
            reads.read_back(activity.keys_changed_before([*self._stage_times, healed], _KEYS_PER_STAGE), replicas)
            self._wait(lambda: reads.has_passed and not reads.unread, _READ_BACK_SECONDS)
        self._stage_times.clear()
        self._wait(None, _BRIEF_WORK_SECONDS if reads else _WORK_SECONDS)
        known = self._controls.known_damage
        is_time_up = known is not None and time.time() + _ENDING_SECONDS > known.waits_until
        return not (self._has_violation() or is_time_up)

    def _wait(self, until: Callable[[], bool] | None, seconds: float = math.inf) -> None:
        """Wait for a condition or for `seconds`, but never beyond the end of the stage."""
        self._runtime.wait(
            min(seconds, self._stage_end - self.nemesis.schedule_seconds()), until, self._tick_with_total
        )

    def _has_tried_all_faults(self, seconds: float) -> bool:
        """Return whether each kind of fault was injected before this time of the schedule, and none is active."""
        healed = {planned.fault for planned in self._scheduled if planned.until_seconds <= seconds}
        return all(planned.fault in healed for planned in self._scheduled) and not self.nemesis.active()

    def _has_changed(self, since: int, without: Collection[str] = ()) -> bool:
        change = self.clients.activity.latest_change(without)
        return change is not None and change.called >= since

    def _tick_with_total(self, seconds_left_in_stage: float) -> bool:
        return self._tick(self._spec.duration_seconds - self.nemesis.schedule_seconds())
