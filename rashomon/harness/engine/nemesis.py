"""The nemesis injects faults on a schedule, measures whether they took effect, and heals them.

    nemesis = Nemesis(spec.nemesis, context, cluster, history, planned_injections(spec), runtime.tasks())
    problems = nemesis.check()            # before anything starts
    nemesis.start()                       # when the clients start
    nemesis.active()                      # descriptions of the active faults
    problems = nemesis.stop_and_heal(30)  # at any time

Each injection runs in its own task, so that a slow measurement does not delay other faults:

    invoke inject    ok inject            invoke heal    ok heal           the events in the history
         |---------------|--------------------|--------------|
        inject, measure      wait for its end     heal, measure

An injection lasts at least as long as its measurement. If other faults prevent the measurement, it is repeated while
the injection is active. The event with the evidence may therefore be recorded late. Its `applied` field gives the time
at which the fault took effect. `injector.py` performs these steps.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Sequence
from dataclasses import replace

from rashomon.checking.history.faults import AFTEREFFECT_NS, RecordedInjection
from rashomon.common.fault_catalog import fault_problem, make_fault, recorded_fault_traits
from rashomon.faults.cluster import Cluster
from rashomon.faults.fault import Fault, Injection, RunContext
from rashomon.faults.lock_holders import LockHolders
from rashomon.faults.schedule import MIN_INJECTION_SECONDS, PlannedInjection, max_concurrent
from rashomon.harness.engine.injector import Cause, FaultAttempt, InjectionListener, Injector
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import History, Tasks
from rashomon.harness.spec.run import FaultStream, NemesisSpec
from rashomon.harness.workloads.client_process import Task, Wait

MAX_ACTIVE_FAULTS = 32
MAX_ACTIVE_IN_SCENARIO = 250  # a shrunk scenario has a separate injection for each affected replica
_POLL_SECONDS = 0.02
NOTICE_SECONDS = 0.5
"""How long before its injection a scheduled fault counts as near."""


class Nemesis(InjectionListener):
    """Injects, measures and heals all faults of one run. Thread-safe; `start` may be called once."""

    def __init__(
        self,
        spec: NemesisSpec,
        context: RunContext,
        cluster: Cluster,
        history: History,
        planned: Sequence[PlannedInjection],
        tasks: Tasks,
        order: StepOrder | None = None,
        lock_holders: LockHolders | None = None,
        avoids_stopped_replicas: bool = True,
        follows_data: bool = False,
    ) -> None:
        """Prepare the nemesis. If `order` is given, injections follow that order of events instead of their scheduled
        times.
        """
        self.plan = list(planned)
        """The scheduled injections in time order, followed by the injections that were added during the run."""
        self.may_skip = False
        """Whether `hold_at` and `skip_to` may be called. Set it before `start`."""
        self.postpones: Callable[[PlannedInjection], bool] = lambda planned: False
        """Returns whether an injection that is due should wait. Its healing keeps its time."""
        self._began = 0.0
        self._skipped_seconds = 0.0
        self._limit_seconds = math.inf
        self._done: set[tuple[str, int]] = set()
        """The steps `inject` and `heal` that are over, including their measurements, each with its injection's number."""
        self._spec = spec
        self._context = context
        self._tasks = tasks
        self._order = order
        self._max_active = MAX_ACTIVE_FAULTS if spec.streams else MAX_ACTIVE_IN_SCENARIO
        self._injector = Injector(cluster, history, self, lock_holders, avoids_stopped_replicas, follows_data)
        self.in_effect = self._injector.in_effect
        self._cleared = False
        self._lock = threading.Lock()
        """Guards the fields below."""
        self._descriptions: dict[int, str] = {}
        """Descriptions of the active injections, by number."""
        self.verified: set[int] = set()
        """The numbers of the injections whose effect was measured."""
        self._when_injected: dict[int, Callable[[], object]] = {}
        self.killed_at: dict[str, float] = {}
        """When a fault last killed each replica, in seconds on the history's clock."""
        self._running = 0
        self._finished = 0
        self._finished_at = -math.inf

    @property
    def last_healed(self) -> RecordedInjection | None:
        return self._injector.last_healed

    def check(self) -> list[str]:
        """Return an error message for each reason why the configured faults cannot run. This method has no side effects."""
        problems: list[str | None] = []
        for stream in self._spec.streams:
            problems.append(self._schedule_problem(stream))
            for choice in stream.choices:
                problems.append(fault_problem(choice.fault, choice.options, self._context))
        if not self._spec.streams:  # a scenario
            problems += [fault_problem(planned.fault, planned.options, self._context) for planned in self.plan]
        peak = max_concurrent(self.plan)
        if peak > self._max_active:
            problems.append(
                f"the faults {self._spec.name!r} would have {peak} active injections at once (limit: {self._max_active}): "
                "raise `every_seconds` or shorten `for_seconds`"
            )
        return list(dict.fromkeys(problem for problem in problems if problem))

    def _schedule_problem(self, stream: FaultStream) -> str | None:
        if stream.trigger is not None:
            if not (self._context.cluster_kind.reports_protocol_events or stream.trigger.watches_real_replicas):
                return (
                    f"the faults {self._spec.name!r} are triggered by protocol events, which a {self._context.cluster} cluster "
                    "does not report: use `cluster: simulated`"
                )
        elif stream.at_seconds is None and stream.every_seconds is None:
            return f"the faults {self._spec.name!r} have no schedule: set `every_seconds` or `at_seconds`"
        return None

    def start(self, triggered: Sequence[WatchTrigger] = (), position_seconds: float = 0.0) -> None:
        """Start the fault schedule at a position. Raises `UnknownName` for a fault that `check` would have rejected.

        Each function in `triggered` creates a task that waits for trigger events on real replicas and calls
        `inject_after`.
        """
        faults = [(planned, make_fault(planned.fault, planned.options)) for planned in self.plan]
        self._began = self._injector.now() - position_seconds
        self._tasks.start("nemesis", self._follow_schedule(faults, self._began))
        for number, task in enumerate(triggered, 1):
            self._tasks.start(f"triggered fault {number}", task(self))

    def schedule_seconds(self) -> float:
        """Return the current position in the fault schedule."""
        return min(self._injector.now() - self._began + self._skipped_seconds, self._limit_seconds)

    def hold_at(self, seconds: float) -> None:
        """Let the schedule continue from its current position, but not beyond this one."""
        self._skipped_seconds = self.schedule_seconds() - (self._injector.now() - self._began)
        self._limit_seconds = seconds

    def skip_to(self, seconds: float) -> None:
        """Move the schedule forward to a position, unless it is there already. Triggered faults keep their durations."""
        self._skipped_seconds += max(0.0, seconds - self.schedule_seconds())

    def has_reached(self, injections: Sequence[PlannedInjection], seconds: float) -> bool:
        """Return whether all injections and healings that were due by this position in the schedule are complete."""
        due = {("inject", planned.number) for planned in injections if planned.at_seconds <= seconds}
        due |= {("heal", planned.number) for planned in injections if planned.until_seconds <= seconds}
        return due <= self._done

    def inject_after(
        self,
        planned: PlannedInjection,
        cause: Cause | None,
        fault: Fault | None = None,
        when_injected: Callable[[], object] | None = None,
    ) -> Task[None]:
        """Return a task that injects a triggered fault immediately and heals it at its planned end. The injection gets
        the next free number. `fault` replaces the fault that `planned` names. `when_injected` is called as soon as the
        fault is in effect, before that effect is measured.
        """
        with self._lock:
            planned = replace(planned, number=len(self.plan) + 1)
            self.plan.append(planned)
            self._running += 1
            if when_injected is not None:
                self._when_injected[planned.number] = when_injected
        fault = fault or make_fault(planned.fault, planned.options)
        return self._inject_and_heal(planned, fault, planned.until_seconds, cause)

    def inject_now(self, planned: PlannedInjection) -> None:
        """Inject a fault that was not scheduled. Its number must be new. Raises `UnknownName` if there is no such fault."""
        self.plan.append(planned)
        fault = make_fault(planned.fault, planned.options)
        self._tasks.start("nemesis", self._follow_schedule([(planned, fault)], 0.0))

    def active(self) -> list[str]:
        """Descriptions of the active faults, the oldest first."""
        with self._lock:
            return [self._descriptions[number] for number in sorted(self._descriptions)]

    def is_fault_near(self) -> bool:
        """Return whether a fault is active, has just been healed, or may begin soon. A trigger can fire at any time."""
        if self._running or any(stream.trigger is not None for stream in self._spec.streams):
            return True
        position = self.schedule_seconds()
        is_due = any(abs(planned.at_seconds - position) <= NOTICE_SECONDS for planned in self.plan)
        return is_due or self._injector.now() < self._finished_at + AFTEREFFECT_NS / 1e9

    def finished_injections(self) -> int | None:
        """Return the number of injections that are over, or None while a fault is active or being healed."""
        with self._lock:
            return None if self._running else self._finished

    def stop(self, timeout_seconds: float) -> list[str]:
        """Stop injecting faults and heal all active faults. Returns a list with an error message if healing exceeds the
        timeout.
        """
        self._tasks.stop()
        late = self._tasks.join(timeout_seconds)
        return [f"not healed within {timeout_seconds:g} s, and cleared by force: {', '.join(late)}"] if late else []

    def clear(self) -> list[str]:
        """Restore every link and start every replica, even if an injection has not been healed. Returns a message for
        each failure.

        Later injections have no effect. This method may be called again after a failure.
        """
        if self._cleared:
            return []
        problems = self._injector.close()
        self._cleared = not problems and not self._tasks.running()
        return problems

    def stop_and_heal(self, timeout_seconds: float) -> list[str]:
        """Call `stop` and then `clear`. This is safe at any time, including after an interrupted call."""
        return [*self.stop(timeout_seconds), *self.clear()]

    def _follow_schedule(self, faults: Sequence[tuple[PlannedInjection, Fault]], began: float) -> Task[None]:
        """Start a task for each injection at its scheduled time, counted from `began`."""
        for planned, fault in faults:
            if (yield from self._wait_for("inject", planned, began + planned.at_seconds)):
                return
            if self._order is not None:
                fault = make_fault(planned.fault, self._order.with_target(planned.options))
            with self._lock:
                full = self._running >= self._max_active
                self._running += not full
            if full:
                self._injector.record("invoke", "inject", planned)
                self._injector.record("fail", "inject", planned, error=f"{self._max_active} faults are at work already")
                self._record_step("inject", planned)
                self._record_step("heal", planned)
            else:
                steps = self._inject_and_heal(planned, fault, began + planned.until_seconds)
                self._tasks.start(f"{planned.fault} {planned.number}", steps)

    def _inject_and_heal(
        self, planned: PlannedInjection, fault: Fault, until: float, cause: Cause | None = None
    ) -> Task[None]:
        try:
            if (yield Wait(0.0)):
                return
            while self.postpones(planned) and self._injector.now() < until - MIN_INJECTION_SECONDS:
                if (yield Wait(_POLL_SECONDS)):
                    return
            attempt = FaultAttempt(planned, fault)
            self._describe(planned, f"{planned.fault}: being injected")
            skipped_seconds = self._skipped_seconds if cause is None else 0.0
            if (yield from self._injector.inject(attempt, until - skipped_seconds, cause)).evidence.effective:
                self.verified.add(planned.number)
            self._record_step("inject", planned)
            self._done.add(("inject", planned.number))
            yield from self._wait_for("heal", planned, until, is_scheduled=cause is None)
            yield from self._injector.heal(attempt)
            self._done.add(("heal", planned.number))
        finally:
            self._record_step("inject", planned)
            self._record_step("heal", planned)
            with self._lock:
                self._running -= 1
                self._finished += 1
                self._finished_at = self._injector.now()

    def _wait_for(
        self, event: str, planned: PlannedInjection, at_seconds: float, is_scheduled: bool = True
    ) -> Task[bool]:
        """Wait until the injection is due to be injected or healed. Returns True if the nemesis was stopped instead."""
        if self._order is not None:
            return (yield from self._order.wait_for(event, planned.number))
        if self.may_skip and is_scheduled:
            position = planned.at_seconds if event == "inject" else planned.until_seconds
            while self.schedule_seconds() < position:
                if (yield Wait(_POLL_SECONDS)):
                    return True
            return False
        return bool((yield Wait(max(0.0, at_seconds - self._injector.now()))))

    def _record_step(self, event: str, planned: PlannedInjection) -> None:
        """Record that the injection has begun or ended, if the run follows a scenario's order of events."""
        if self._order is not None:
            self._order.record(event, planned.number)

    def injected(self, planned: PlannedInjection, injection: Injection) -> None:
        self._describe(planned, f"{planned.fault} {injection.description}")
        self._record_step("inject", planned)
        if recorded_fault_traits(planned.fault).kills_target:
            self.killed_at.update(dict.fromkeys(injection.targets, self._injector.now()))
        if callback := self._when_injected.pop(planned.number, None):
            callback()

    def released(self, planned: PlannedInjection) -> None:
        with self._lock:
            self._descriptions.pop(planned.number, None)

    def links_healed(self, planned: PlannedInjection) -> None:
        self._record_step("heal", planned)

    def _describe(self, planned: PlannedInjection, text: str) -> None:
        with self._lock:
            self._descriptions[planned.number] = text


WatchTrigger = Callable[[Nemesis], Task[None]]
"""Creates the task that watches for a trigger, and injects its faults through the nemesis."""
