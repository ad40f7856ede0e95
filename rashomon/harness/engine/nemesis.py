"""The nemesis: injects faults on a schedule, measures whether they took effect, and heals them.

    nemesis = Nemesis(spec.nemesis, context, cluster, history, planned_injections(spec), runtime.tasks())
    problems = nemesis.check()            # before anything starts
    nemesis.start()                       # when the clients start
    nemesis.active()                      # what is broken now, for people
    problems = nemesis.stop_and_heal(30)  # at any time

Each injection has a task of its own, so that a measurement of a second delays no other fault:

    invoke inject    ok inject            invoke heal    ok heal           the events in the history
         |---------------|--------------------|--------------|
        inject, measure        until its time     heal, measure

An injection lasts at least as long as its measurement. Where other faults keep an effect from being measured, the measurement
is repeated while the injection lasts. So the event with the evidence may come late; its field `applied` is the time at which
the fault took effect.
"""

from __future__ import annotations

import math
import random
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from rashomon.faults.cluster import Cluster, ClusterError, Link, NetworkError, PacketsHit
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.schedule import PlannedInjection, max_concurrent
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.runtime import History, Tasks
from rashomon.harness.fault_catalogue import fault_problem, make_fault
from rashomon.harness.history.events import NEMESIS
from rashomon.harness.spec import FaultStream, NemesisSpec
from rashomon.harness.workloads.client_process import Sleep, Task, Wait

MAX_ACTIVE_FAULTS = 32
MAX_ACTIVE_IN_SCENARIO = 250  # a shrunk scenario has one injection for each replica that was hit

REPEAT_SECONDS = 0.3
"""The delay before a measurement is repeated."""
MAX_HEALING_PROOF_SECONDS = 3.0
"""How long the measurement of a healing is repeated."""


@dataclass(frozen=True)
class Cause:
    """The event of a real replica that has triggered an injection: see `rashomon.harness.runs.triggers`."""

    event: str
    """`n1 replaced data/dump`"""
    before_ns: int
    """The last time at which it had not happened yet."""
    cluster: Cluster
    """Where the fault is to look for its targets."""


class Nemesis:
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
    ) -> None:
        """With `order`, injections wait for their turn instead of their time."""
        self.plan = list(planned)
        """All injections by time, then those of `inject_now`."""
        self._spec = spec
        self._context = context
        self._history = history
        self._tasks = tasks
        self._order = order
        self._max_active = MAX_ACTIVE_FAULTS if spec.streams else MAX_ACTIVE_IN_SCENARIO
        self._cluster = cluster
        self._faults = FaultContext.for_cluster(cluster)
        self._cleared = False
        self._lock = threading.Lock()
        """Guards the fields below."""
        self._descriptions: dict[int, str] = {}
        """Descriptions of the active injections, by number."""
        self._running = 0

    def check(self) -> list[str]:
        """Return a sentence for each reason why these faults are impossible in this run. Changes nothing."""
        problems: list[str | None] = []
        for stream in self._spec.streams:
            problems.append(self._schedule_problem(stream))
            for choice in stream.choices:
                problems.append(fault_problem(choice.fault, choice.options, self._context))
        if not self._spec.streams:  # a scenario
            problems += [fault_problem(planned.fault, planned.options, self._context) for planned in self.plan]
        most = max_concurrent(self.plan)
        if most > self._max_active:
            problems.append(
                f"the faults {self._spec.name!r} would be {most} at the same time, more than {self._max_active}: "
                "raise `every_seconds` or shorten `for_seconds`"
            )
        return list(dict.fromkeys(problem for problem in problems if problem))

    def _schedule_problem(self, stream: FaultStream) -> str | None:
        if stream.trigger is not None:
            if not (self._context.cluster_kind.reports_protocol_events or stream.trigger.is_of_real_replicas):
                return (
                    f"the faults {self._spec.name!r} wait for what a replica does, and no {self._context.cluster} cluster "
                    "tells of it: use `cluster: simulated`"
                )
        elif stream.at_seconds is None and stream.every_seconds is None:
            return f"the faults {self._spec.name!r} have no schedule: say `every_seconds` or `at_seconds`"
        return None

    def start(self, triggered: Sequence[Callable[[Nemesis], Task[None]]] = ()) -> None:
        """Start the schedule: its times count from now. Raises `UnknownName` if `check` would have found a problem.

        `triggered` makes the tasks that wait for events of real replicas, and call `inject_after`.
        """
        faults = [(planned, make_fault(planned.fault, planned.options)) for planned in self.plan]
        self._tasks.start("nemesis", self._follow_schedule(faults, self._now()))
        for number, task in enumerate(triggered, 1):
            self._tasks.start(f"triggered fault {number}", task(self))

    def inject_after(self, planned: PlannedInjection, cause: Cause) -> Task[None]:
        """Inject a fault at once, in the caller's task, and heal it in time. It gets the next number."""
        with self._lock:
            planned = replace(planned, number=len(self.plan) + 1)
            self.plan.append(planned)
            self._running += 1
        return self._inject_and_heal(planned, make_fault(planned.fault, planned.options), planned.until_seconds, cause)

    def inject_now(self, planned: PlannedInjection) -> None:
        """Inject a fault that was not scheduled. Its number must be new. Raises `UnknownName` if there is no such fault."""
        self.plan.append(planned)
        fault = make_fault(planned.fault, planned.options)
        self._tasks.start("nemesis", self._follow_schedule([(planned, fault)], 0.0))

    def active(self) -> list[str]:
        """Descriptions of the active faults, the oldest first."""
        with self._lock:
            return [self._descriptions[number] for number in sorted(self._descriptions)]

    def stop(self, timeout_seconds: float) -> list[str]:
        """Inject nothing more and heal all active faults; returns a sentence if that takes longer than the timeout."""
        self._tasks.stop()
        late = self._tasks.join(timeout_seconds)
        return [f"not healed within {timeout_seconds:g} s, and cleared by force: {', '.join(late)}"] if late else []

    def clear(self) -> list[str]:
        """Clear every link and start every replica, also if an injection is not healed. Returns a sentence for each failure.

        Later injections have no effect. May be called again after a failure.
        """
        if self._cleared:
            return []
        problems = self._faults.close()
        self._cleared = not problems and not self._tasks.running()
        return problems

    def stop_and_heal(self, timeout_seconds: float) -> list[str]:
        """`stop`, then `clear`. May be called at any time, also again after it was interrupted."""
        return [*self.stop(timeout_seconds), *self.clear()]

    def _now(self) -> float:
        return self._history.now() / 1e9

    def _follow_schedule(self, faults: Sequence[tuple[PlannedInjection, Fault]], began: float) -> Task[None]:
        """Start a task for each injection when its time has come, counted from `began`."""
        for planned, fault in faults:
            if (yield from self._wait_for("inject", planned, began + planned.at_seconds)):
                return
            if self._order is not None:
                fault = make_fault(planned.fault, self._order.with_target(planned.options))
            with self._lock:
                full = self._running >= self._max_active
                self._running += not full
            if full:
                self._record("invoke", "inject", planned)
                self._record("fail", "inject", planned, error=f"{self._max_active} faults are at work already")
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
            hit_before = self._packets_hit()
            injection = yield from self._inject(planned, fault, until, cause)
            self._record_step("inject", planned)
            yield from self._wait_for("heal", planned, until)
            yield from self._heal(planned, fault, injection, hit_before)
        finally:
            self._record_step("inject", planned)
            self._record_step("heal", planned)
            with self._lock:
                self._running -= 1

    def _wait_for(self, what: str, planned: PlannedInjection, moment: float) -> Task[bool]:
        """Wait until the injection may begin or end; returns whether to stop instead."""
        if self._order is not None:
            return (yield from self._order.wait_for(what, planned.number))
        return bool((yield Wait(max(0.0, moment - self._now()))))

    def _record_step(self, what: str, planned: PlannedInjection) -> None:
        """Tell the order of a scenario, if there is one, that the injection has begun or ended."""
        if self._order is not None:
            self._order.record(what, planned.number)

    def _inject(
        self, planned: PlannedInjection, fault: Fault, until: float, cause: Cause | None
    ) -> Task[Injection | None]:
        """Returns None if injecting failed, perhaps half way."""
        trigger: dict[str, Any] = {} if cause is None else {"trigger": cause.event}
        context = self._faults if cause is None else replace(self._faults, cluster=cause.cluster)
        self._record("invoke", "inject", planned, **trigger)
        self._describe(planned, f"{planned.fault}: being injected")
        try:
            injection = fault.inject(context, planned.number, random.Random(planned.seed))
        except Exception as error:
            self._record("fail", "inject", planned, error=_sentence(error))
            return None
        if cause is not None:
            trigger["after_ms"] = math.ceil((self._history.now() - cause.before_ns) / 1e6)
        self._describe(planned, f"{planned.fault} {injection.description}")
        self._record_step("inject", planned)
        problem = yield from self._go_on(fault.finish_injecting(self._faults, injection), Wait)
        applied = self._history.now()
        if problem:
            evidence = Evidence(None, f"not injected as a whole: {problem}")
        else:
            evidence = yield from self._measure(
                lambda: fault.verify(self._faults, injection), Wait(REPEAT_SECONDS), until
            )
        if cause is not None:
            when = f"it took effect at most {trigger['after_ms']:,} ms after {cause.event}"
            evidence = replace(evidence, detail=f"{evidence.detail}; {when}")
        self._record(
            _type(evidence),
            "inject",
            planned,
            targets=list(injection.targets),
            roles=injection.roles,
            description=injection.description,
            links=[str(link) for link in injection.links],
            evidence=vars(evidence),
            applied=applied,
            **trigger,
        )
        return injection

    def _packets_hit(self) -> PacketsHit | None:
        try:
            return self._cluster.packets_hit()
        except (NetworkError, ClusterError):
            return None

    def _heal(
        self, planned: PlannedInjection, fault: Fault, injection: Injection | None, hit_before: PacketsHit | None
    ) -> Task[None]:
        self._record("invoke", "heal", planned)
        try:
            fault.heal(self._faults, injection or Injection(planned.fault, planned.number, (), "failed"))
        except Exception as error:
            self._record("fail", "heal", planned, error=_sentence(error))
            return
        finally:
            with self._lock:
                self._descriptions.pop(planned.number, None)
        hit = self._packets_hit()
        more: dict[str, Any] = {}
        if injection is not None and injection.links and hit is not None and hit_before is not None:
            more["packets"] = _hit_since(hit_before, hit, injection.links)
        if injection is not None and injection.links:  # links are healed at once; a replica may still be restarting
            self._record_step("heal", planned)
        evidence = Evidence(None, "not measured: it was not injected as a whole")
        problem = injection and (yield from self._go_on(fault.finish_healing(self._faults, injection), Sleep))
        applied = self._history.now()
        if problem:
            evidence = Evidence(None, f"not healed as a whole: {problem}")
        elif injection is not None:
            # `Sleep`, not `Wait`: when the run ends all faults are healed, so that repeating the measurement helps.
            deadline = self._now() + MAX_HEALING_PROOF_SECONDS
            evidence = yield from self._measure(
                lambda: fault.verify_healed(self._faults, injection), Sleep(REPEAT_SECONDS), deadline
            )
        self._record(_type(evidence), "heal", planned, evidence=vars(evidence), applied=applied, **more)

    def _go_on(self, steps: Iterator[float], delay: type[Wait] | type[Sleep]) -> Task[str]:
        """Take the steps of a fault that takes time. Returns what went wrong, as a sentence, or an empty string."""
        try:
            for seconds in steps:
                if (yield delay(seconds)):
                    break
        except Exception as error:
            return _sentence(error)
        return ""

    def _measure(self, measure: Callable[[], Evidence], delay: Wait | Sleep, deadline: float) -> Task[Evidence]:
        """Measure, and repeat while other faults make the measurement impossible, until the deadline or the stop."""
        while True:
            try:
                evidence = measure()
            except Exception as error:
                return Evidence(None, f"not measured: {_sentence(error)}")
            if evidence.effective is not None or self._now() + delay.seconds > deadline or (yield delay):
                return evidence

    def _record(self, kind: str, function: str, planned: PlannedInjection, **more: Any) -> None:
        event = {"type": kind, "process": NEMESIS, "f": function, "fault": planned.fault, "number": planned.number}
        self._history.append({**event, **more})

    def _describe(self, planned: PlannedInjection, text: str) -> None:
        with self._lock:
            self._descriptions[planned.number] = text


def _hit_since(before: PacketsHit, now: PacketsHit, links: Sequence[Link]) -> PacketsHit:
    """Return how many packets of these links were hit in between, without zeros."""
    found: PacketsHit = {}
    for link in map(str, links):
        old = before.get(link, {})
        counts = {what: count - old.get(what, 0) for what, count in now.get(link, {}).items()}
        if counts := {what: count for what, count in counts.items() if count}:
            found[link] = counts
    return found


def _type(evidence: Evidence) -> str:
    return "ok" if evidence.effective else "info"


def _sentence(error: Exception) -> str:
    """Return the error in words. Errors of clusters are sentences already; other errors are bugs, and get their type."""
    return str(error) if isinstance(error, NetworkError | ClusterError) else f"{type(error).__name__}: {error}"
