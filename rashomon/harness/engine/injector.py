"""Injects and heals single faults, measures both, and records the evidence in a history.

The nemesis (`nemesis.py`) calls the injector on a campaign's schedule, and `LiveCluster` (`live_cluster.py`) on request.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from rashomon.checking.history.events import NEMESIS
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.tracers import tracers_by_index
from rashomon.common.crash_points import HeldCall
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults import timing
from rashomon.faults.cluster import Cluster, ClusterError, Link, NetworkError, PacketsHit
from rashomon.faults.context import STOPPED_STATES, FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection
from rashomon.faults.lock_holders import LockHolders
from rashomon.faults.real_disks import EVENT_FIELDS
from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.clusters.supervisor import Supervisor
from rashomon.harness.engine.runtime import History
from rashomon.harness.mappings import without_empty
from rashomon.harness.workloads.client_process import Sleep, Task, Wait

REPEAT_SECONDS = 0.3
"""The delay before an inconclusive measurement of a fault's effect is repeated."""
_START_POLL_SECONDS = 0.02
MAX_HEALING_PROOF_SECONDS = 3.0
"""The time limit for repeating an inconclusive measurement of whether a fault was healed."""


@dataclass(frozen=True)
class Cause:
    """The event on a real replica that triggered a fault injection. See `rashomon.harness.engine.watched_triggers`."""

    event: str
    """A description of the trigger event, such as `n1 replaced data/dump`."""
    before_ns: int
    """The latest time at which the trigger event was known not to have happened yet."""
    cluster: Cluster
    """The view of the cluster from which the triggered fault chooses its targets."""
    held: HeldCall | None = None
    """The call that is waiting for the fault, if the trigger event is a crash point."""


@dataclass
class FaultAttempt:
    """The progress of one injection, from `Injector.inject` to `Injector.heal`."""

    planned: PlannedInjection
    fault: Fault
    injection: Injection | None = None
    """The result of the fault's `inject` method. None if that method failed, possibly after a partial effect."""
    packets_before: PacketsHit | None = None
    """The network's packet counters just before the injection."""


@dataclass(frozen=True)
class StepResult:
    """The result of injecting or healing a fault."""

    evidence: Evidence
    error: str = ""
    """The reason why the step could not be completed, or an empty string if it was completed."""


class InjectionListener:
    """Receives notifications while a fault is injected and healed. The default methods do nothing."""

    def injected(self, planned: PlannedInjection, injection: Injection) -> None:
        """Note that the fault's `inject` method has returned. Its effect has not been measured yet."""

    def released(self, planned: PlannedInjection) -> None:
        """Note that the fault's `heal` method has returned or failed."""

    def links_healed(self, planned: PlannedInjection) -> None:
        """Note that the fault's links work again. A replica may still be restarting."""


class Injector:
    """Injects and heals the faults of one cluster, which may overlap. Thread-safe."""

    def __init__(
        self,
        cluster: Cluster,
        history: History,
        listener: InjectionListener | None = None,
        lock_holders: LockHolders | None = None,
        avoids_stopped_replicas: bool = True,
        follows_data: bool = False,
    ) -> None:
        self._cluster = cluster
        self._history = history
        self._listener = listener or InjectionListener()

        def new_context() -> FaultContext:
            avoided_states = STOPPED_STATES if avoids_stopped_replicas else ()
            context = FaultContext.for_cluster(cluster, lock_holders, avoided_states, follows_data)
            context.written_values = lambda: tracers_by_index(history.recent())
            return context

        self._new_context = new_context
        self._faults = new_context()
        self._supervisor: Supervisor | None = getattr(cluster, "supervisor", None)
        self._active: set[int] = set()
        """The numbers of the injections whose healing has not begun."""
        self.last_healed: RecordedInjection | None = None
        self.in_effect: dict[int, RecordedInjection] = {}
        """The targets, roles and links of those injections, once they have taken effect."""
        self._healed: set[int] = set()
        """The numbers of the injections whose healing is in the history, whether it succeeded or not."""

    def inject(self, attempt: FaultAttempt, until: float, cause: Cause | None = None) -> Task[StepResult]:
        """Inject a fault, measure its effect, and record both. An inconclusive measurement is repeated until the time
        `until`, in seconds on the history's clock.
        """
        planned = attempt.planned
        fault = attempt.fault
        self._active.add(planned.number)
        attempt.packets_before = self._packets_hit()
        trigger: dict[str, Any] = {} if cause is None else {"trigger": cause.event}
        if cause is not None and cause.held:
            trigger["held"] = cause.held._asdict()
        context = self._faults if cause is None else replace(self._faults, cluster=cause.cluster)
        self.record("invoke", "inject", planned, **trigger)
        began = self._history.now()
        try:
            injection = attempt.injection = fault.inject(context, planned.number, random.Random(planned.seed))
        except Exception as error:
            return self._fail("inject", planned, error)
        if cause is not None:
            trigger["after_ms"] = math.ceil((self._history.now() - cause.before_ns) / 1e6)
        injected = self._history.now()
        if self._supervisor:
            self._supervisor.fault_injected(planned.number, injection.targets, injection.links)
        self._listener.injected(planned, injection)
        problem = yield from self._run_steps(fault.finish_injecting(self._faults, injection), Wait)
        # A killed replica is down at once, however long it then takes to discard its unsynced writes.
        applied = injected if recorded_fault_traits(planned.fault).kills_target else self._history.now()
        links = [str(link) for link in injection.links]
        self.in_effect[planned.number] = RecordedInjection(
            planned.number, planned.fault, applied, targets=list(injection.targets), links=links, roles=injection.roles
        )
        is_gradual = recorded_fault_traits(planned.fault).is_gradual
        times = {"applied": began, "completed": applied} if is_gradual else {"applied": applied}
        if problem:
            evidence = Evidence(None, f"not fully injected: {problem}")
        else:
            evidence = yield from self._measure(
                lambda: fault.verify(self._faults, injection), Wait(REPEAT_SECONDS), until
            )
        if cause is not None:
            when = f"it took effect at most {trigger['after_ms']:,} ms after {cause.event}"
            evidence = replace(evidence, detail=f"{evidence.detail}; {cause.event if cause.held else when}")
        self.record(
            _type(evidence),
            "inject",
            planned,
            targets=list(injection.targets),
            roles=injection.roles,
            description=injection.description,
            links=links,
            evidence=vars(evidence),
            **injection.details.get(EVENT_FIELDS, {}),
            **times,
            **trigger,
        )
        return StepResult(evidence, problem)

    def heal(self, attempt: FaultAttempt) -> Task[StepResult]:
        """Heal a fault, measure whether its targets work again, and record both. Call this after every `inject`, even
        after a failure.
        """
        planned = attempt.planned
        fault = attempt.fault
        injection = attempt.injection
        self.record("invoke", "heal", planned, **self._overall_effect(attempt))
        self._active.discard(planned.number)
        self.last_healed = self.in_effect.pop(planned.number, self.last_healed)
        began = timing.monotonic() if hasattr(self._cluster, "await_restarts") else 0.0
        try:
            fault.heal(self._faults, injection or Injection(planned.fault, planned.number, (), "failed"))
        except Exception as error:
            return self._fail("heal", planned, error)
        finally:
            if self._supervisor:
                self._supervisor.fault_healed(planned.number)
            self._listener.released(planned)
        hit = self._packets_hit()
        extra_fields: dict[str, Any] = {}
        if injection is not None and injection.links:
            if hit is not None and attempt.packets_before is not None:
                extra_fields["packets"] = _hit_since(attempt.packets_before, hit, injection.links)
            self._listener.links_healed(planned)
        evidence = Evidence(None, "not measured: the fault was not fully injected")
        problem = injection and (yield from self._run_steps(fault.finish_healing(self._faults, injection), Sleep))
        try:
            starting = yield from self._wait_for_starts(injection.targets if injection else (), began)
        except ClusterError as error:
            return self._fail("heal", planned, error)
        applied = self._history.now()
        if problem:
            evidence = Evidence(None, f"not fully healed: {problem}")
        elif starting:
            evidence = Evidence(
                None, f"not measured: {starting[0]} may be waiting for other faults to end, or for `recover`"
            )
        elif injection is not None:
            # Use `Sleep` so that a stop does not end the retries. A stop heals all other faults, so a retry is then
            # likely to succeed.
            deadline = self.now() + MAX_HEALING_PROOF_SECONDS
            evidence = yield from self._measure(
                lambda: fault.verify_healed(self._faults, injection), Sleep(REPEAT_SECONDS), deadline
            )
        self.record(_type(evidence), "heal", planned, evidence=vars(evidence), applied=applied, **extra_fields)
        return StepResult(evidence, problem or "")

    def close(self) -> list[str]:
        """Restore every link and start every replica, even if an injection has not been healed. Later injections fail.
        Returns a message for each failure.
        """
        return self._faults.close()

    def reset(self) -> list[str]:
        """Restore the cluster as `close` does, but allow later injections. No other call may be in progress."""
        problems = self.close()
        self._faults = self._new_context()
        return problems

    def now(self) -> float:
        """Return the time in seconds on the history's clock."""
        return self._history.now() / 1e9

    def record(self, kind: str, function: str, planned: PlannedInjection, **extra_fields: Any) -> None:
        """Append an event to the history. A history has one healing for each fault, so repeated attempts are left out."""
        if planned.number in self._healed:
            return
        if function == "heal" and kind != "invoke":
            self._healed.add(planned.number)
        event = {"type": kind, "process": NEMESIS, "f": function, "fault": planned.fault, "number": planned.number}
        self._history.append({**event, **extra_fields})

    def _overall_effect(self, attempt: FaultAttempt) -> dict[str, Any]:
        """Return the fields of an event that record the result of `Fault.verify_overall`."""
        try:
            evidence = attempt.fault.verify_overall(self._faults, attempt.injection) if attempt.injection else None
        except Exception as error:
            evidence = Evidence(None, f"not measured: {_error_message(error)}")
        return {} if evidence is None else {"evidence": vars(evidence)}

    def _fail(self, function: str, planned: PlannedInjection, error: Exception) -> StepResult:
        message = _error_message(error)
        self.record("fail", function, planned, error=message)
        return StepResult(Evidence(None, f"not measured: {message}"), message)

    def _wait_for_starts(self, replicas: Sequence[str], since: float) -> Task[list[str]]:
        """Wait for restarted replicas, and return those that cannot be expected to respond yet.

        A simulated cluster, whose `restart` cannot wait, provides `is_starting`. A real cluster provides `await_restarts`.
        """
        is_starting = getattr(self._cluster, "is_starting", None)
        while is_starting is not None and any(map(is_starting, replicas)):
            yield Sleep(_START_POLL_SECONDS)
        if (await_restarts := getattr(self._cluster, "await_restarts", None)) is None:
            return []
        steps = await_restarts(replicas, since, lambda: bool(self._active))
        scripts = getattr(self._cluster, "scripts", None)
        try:
            while not (scripts and scripts.interrupt.is_set()):
                yield Sleep(next(steps))
        except StopIteration as end:
            return list(end.value)
        return []

    def _packets_hit(self) -> PacketsHit | None:
        try:
            return self._cluster.packets_hit()
        except (NetworkError, ClusterError):
            return None

    def _run_steps(self, steps: Iterator[float], delay: type[Wait] | type[Sleep]) -> Task[str]:
        """Run the steps of a fault that takes time to inject or heal. Returns an error message, or an empty string on
        success.
        """
        try:
            for seconds in steps:
                if (yield delay(seconds)):
                    break
        except Exception as error:
            return _error_message(error)
        return ""

    def _measure(self, measure: Callable[[], Evidence], delay: Wait | Sleep, deadline: float) -> Task[Evidence]:
        """Measure a fault's effect. While other faults make the result inconclusive, retry until the deadline or until
        stopped.
        """
        while True:
            try:
                evidence = measure()
            except Exception as error:
                return Evidence(None, f"not measured: {_error_message(error)}")
            if evidence.effective is not None or self.now() + delay.seconds > deadline or (yield delay):
                return evidence


def _hit_since(before: PacketsHit, now: PacketsHit, links: Sequence[Link]) -> PacketsHit:
    """Return how many packets on the given links were affected between two readings of the counters. Zero counts are
    omitted.
    """
    hits: PacketsHit = {}
    for link in map(str, links):
        old = before.get(link, {})
        counts = {effect: count - old.get(effect, 0) for effect, count in now.get(link, {}).items()}
        if counts := without_empty(counts):
            hits[link] = counts
    return hits


def _type(evidence: Evidence) -> str:
    return "ok" if evidence.effective else "info"


def _error_message(error: Exception) -> str:
    """Return a message for an exception. Anything other than a cluster or network error is a bug, so its type is included."""
    return str(error) if isinstance(error, NetworkError | ClusterError) else f"{type(error).__name__}: {error}"
