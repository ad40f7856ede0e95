"""Starts the clients and the faults of a run.

Usually, the clients first have to create something that a fault can damage. The time that they need counts toward the quiet
time at the start of the schedule, so only a slow system or an entry of `accept` makes the run longer.
"""

from __future__ import annotations

from rashomon.checking.checkers.run.error_counts import count_errors
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.errors import NOTICES
from rashomon.harness.engine.run_part import ActiveRun
from rashomon.harness.spec.nemesis import FIRST_FAULT_SECONDS
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads.client_process import OperationKind

_MAX_HEALING_SECONDS = 60.0
_OPERATIONS_BEFORE_FAULTS = 100  # at a low rate, a fault would otherwise find no key that is never written again
_MAX_WARM_UP_SECONDS = 6.0
_BEYOND_ACCEPTED_SECONDS = 2.0
"""The first fault meets the writes of this period, which are too old for any entry of `accept`."""
_MAX_SILENT_WAIT_SECONDS = 10.0
_OPERATIONS_OF_READERS = 50
"""After this many operations without an error or a change, the workload is assumed to only read."""


def is_permanent(error: OperationError) -> bool:
    """Return whether an error is due to the client or the request, so that waiting for an election does not help."""
    return error.may_be_client_bug or error.objects_to_request or error.lacks_rollback


def has_default_schedule(spec: RunSpec) -> bool:
    """Return whether the run's faults are periodic and begin at the default time, so that the engine may postpone one."""
    streams = spec.nemesis.streams
    if any(stream.at_seconds or stream.trigger for stream in streams):
        return False
    first_seconds = min((stream.first_seconds for stream in streams), default=None)
    return first_seconds == FIRST_FAULT_SECONDS and not (spec.require or spec.is_randomized or spec.skip_idle_time)


class Opening:
    def __init__(self, run: ActiveRun) -> None:
        self.head_start_seconds = 0.0
        """The part of the schedule that was over when the nemesis started."""
        self._run = run
        self._spec = run.spec
        self._clients = run.clients
        self._nemesis = run.nemesis

    def start(self) -> dict[str, float]:
        """Start the clients and the faults. Return the duration of the formation, if the faults had to wait for it."""
        seconds: dict[str, float] = {}
        if self._spec.clients.after_first_fault and self._nemesis.plan:
            self._pass_first_fault()
            self._clients.start()
        else:
            self._clients.start()
            if self._run.formation_seconds and self._spec.scenario is None and not self._spec.clients.idle:
                began = self._clients.runtime.now()
                if self._clients.runtime.wait(self._run.formation_seconds, self._has_formed, self._may_form):
                    seconds["formation"] = round(self._clients.runtime.now() - began, 3)
            self._warm_up()
            self._nemesis.start(self._run.triggers, self.head_start_seconds)
        return seconds

    def _warm_up(self) -> None:
        spec = self._spec
        runtime = self._clients.runtime
        plan = self._nemesis.plan
        streams = spec.nemesis.streams
        if not streams or spec.clients.idle:
            return
        began = runtime.now()
        is_timed = plan and not (self._nemesis.may_skip or any(stream.trigger for stream in streams))
        quiet_seconds = plan[0].at_seconds if is_timed else 0.0
        if plan and has_default_schedule(spec):
            runtime.wait(_MAX_WARM_UP_SECONDS, self.has_enough_data, self._may_form)
        if bounds := [entry.within_seconds or 0 for entry in spec.accept if entry.lost_before]:
            self._await_old_writes(began + max(bounds) + _BEYOND_ACCEPTED_SECONDS - runtime.now())
        self.head_start_seconds = min(runtime.now() - began, quiet_seconds)

    def _await_old_writes(self, seconds: float) -> None:
        if seconds > _MAX_SILENT_WAIT_SECONDS and not self._spec.cluster_kind.has_virtual_time:
            NOTICES.warning(
                "the first fault waits %.0f s for writes that are older than `within_seconds`. If the store keeps its data "
                "only in memory, accept `in_memory: true` instead of `lost_before`",
                seconds,
            )

        def tick(seconds_left: float) -> bool:
            return self._run.tick(seconds_left + self._spec.duration_seconds) and self._may_form(seconds_left)

        self._clients.runtime.wait(seconds, None, tick)

    def has_enough_data(self) -> bool:
        """Return whether the clients have done enough for a fault to show lost writes, and deleted keys that return."""
        if self._clients.outcomes.counts()["ok"] < _OPERATIONS_BEFORE_FAULTS:
            return False
        has_deleted = self._clients.last_effect_at(OperationKind(DELETE, False)) is not None
        return has_deleted or not self._spec.workload.options.get(DELETE)

    def _has_formed(self) -> bool:
        counts = self._clients.outcomes.counts()
        only_reads = counts["ok"] == sum(counts.values()) >= _OPERATIONS_OF_READERS
        # The check of a client has to see a write. Readers can be that far before the first writer has connected.
        return (only_reads and not self._spec.probes_client) or self._clients.activity.latest_change() is not None

    def _may_form(self, seconds_left: float) -> bool:
        errors = count_errors(self._run.history.recent())
        return not (self._run.must_end() or any(is_permanent(error.typical) for error in errors))

    def _pass_first_fault(self) -> None:
        nemesis = self._nemesis
        first = nemesis.plan[0]
        nemesis.start(self._run.triggers)
        if nemesis.may_skip:
            nemesis.hold_at(first.until_seconds)
        # The run's tick would report the fault to the clients, which have yet to learn how healthy standbys refuse them.
        self._clients.runtime.wait(
            first.until_seconds + _MAX_HEALING_SECONDS + self._run.cluster.restart_seconds,
            lambda: nemesis.has_reached([first], first.until_seconds),
            lambda _: not self._run.must_end(),
        )
