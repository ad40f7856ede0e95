"""Injects and heals faults in a running cluster on request, instead of on a campaign's schedule.

    with make_cluster("local", 3, system) as real:
        real.begin_run("by-hand", seed=0)
        cluster = LiveCluster.of(real, history)
        with cluster.fault("partition", target="leader") as fault:   # injected and verified
            print(fault.number, fault.evidence.detail)
            cluster.wait_for_leader()                                # another replica takes over
                                                                     # healed and verified

The faults, their options, their claims and their verification are those of campaigns (`injector.py`), and so are the
events in the history.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, NoReturn, Self

from rashomon.common.errors import BadInput, RunFailed
from rashomon.common.fault_catalog import ignored_options, make_fault, with_implied_options
from rashomon.common.text import no_effect
from rashomon.faults.cluster import Cluster, ClusterError
from rashomon.faults.fault import Evidence, Fault, RunContext
from rashomon.faults.membership import restore_members
from rashomon.faults.parallel import in_parallel, results_by_item
from rashomon.faults.schedule import PlannedInjection
from rashomon.faults.scripts import scripts_of
from rashomon.faults.targets import Status, candidates_of, names_role, targets_in, unknown_target_problem
from rashomon.faults.timing import read_until, wait_until
from rashomon.faults.traits import OptionsByName
from rashomon.harness.clusters.capabilities import run_context
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.leaders import current_leader, isolated_replicas
from rashomon.harness.clusters.waiting import run_steps
from rashomon.harness.engine.injector import FaultAttempt, Injector, StepResult
from rashomon.harness.engine.monitor import role_of
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS
from rashomon.harness.engine.runtime import History, drive
from rashomon.harness.systems.abilities import missing_for_upgrade, problem_of_upgrade
from rashomon.harness.workloads.client_process import Task
from rashomon.node.registry import UnknownName

ROLE_SECONDS = 5.0
"""How long a fault whose target is a role, such as `leader`, waits for a replica to report that role."""
_MEASURING_SECONDS = 1.0
"""The time limit for repeating an inconclusive measurement of a fault's effect."""
_POLL_SECONDS = 0.1


class FaultFailed(RunFailed):
    """Raised if a fault could not be injected or healed, or if a measurement shows that the attempt had no effect."""


class NoLeader(RunFailed):
    """Raised if no replica has the leader role, or another requested role, within the time limit."""


@dataclass(frozen=True)
class InjectedFault:
    """A fault that was injected into a running cluster."""

    number: int
    """Identifies the injection. The first fault of a cluster has the number 1."""
    name: str
    """The name of the fault, such as `partition`."""
    targets: tuple[str, ...]
    """The replicas that the fault affects."""
    description: str
    """The details of the injection, such as `isolate: n1 | n2 n3, drop`."""
    evidence: Evidence
    """The latest measurement: of the fault's effect, or of its healing once that has been attempted."""


class LiveCluster:
    """A running cluster, in which faults are injected and healed on request. Faults may overlap.

    Thread-safe. Only one call at a time injects or heals, and other such calls wait for it.
    """

    def __init__(
        self,
        cluster: Cluster,
        context: RunContext,
        history: History,
        seed: int | None = None,
        follows_data: bool = False,
    ) -> None:
        """Wrap a cluster that has no active faults. `history` records the faults, and `seed` determines their random
        choices. See `FaultContext` for `follows_data`.
        """
        self._cluster = cluster
        self._context = context
        self._random = random.Random(seed)
        self._injector = Injector(cluster, history, follows_data=follows_data)
        self._changing = threading.RLock()
        self._attempts: dict[int, FaultAttempt] = {}
        """Every injection so far, by number."""
        self._active: dict[int, InjectedFault] = {}

    @classmethod
    def of(cls, cluster: RealCluster, history: History, seed: int | None = None) -> Self:
        """Wrap a real cluster on which a run has begun."""
        system = cluster.system
        hits_packets = cluster.packets_hit() is not None
        context = run_context(
            cluster.kind, cluster.replicas, system, system.title_for_people, system.parts, hits_packets
        )
        context = replace(
            context,
            leader_role=cluster.leader_role,
            lacks_sync_tracing=system.client_interface is not None and not system.is_traced,
            is_running=True,
            problem_of_upgrade=lambda changes: (
                problem_of_upgrade(system, changes) or missing_for_upgrade(system, changes)
            ),
            can_restore_members=system.traits.can_restore_members,
        )
        return cls(cluster, context, history, seed, system.traits.sends_data_in_responses)

    # Replicas

    @property
    def replicas(self) -> tuple[str, ...]:
        return self._cluster.replicas

    def roles(self) -> dict[str, str | None]:
        """Return the role that each replica reports. It is None if the replica does not respond or has no role."""
        return results_by_item(lambda replica: role_of(self._cluster, replica), self.replicas)

    def isolated(self) -> list[str]:
        """Return the replicas that the active faults cut off from a majority."""
        return isolated_replicas(self._cluster.members(), self._cluster.network.conditions())

    def leader(self) -> str | None:
        """Return the current leader, or None. An isolated replica does not count, even if it reports the leader role."""

        def status(replica: str) -> Status | None:
            return self._cluster.status(replica) if self._cluster.state(replica) == "up" else None

        return current_leader(results_by_item(status, self.replicas), self.isolated(), self._cluster.leader_role)

    def wait_for_leader(self, timeout_seconds: float = 30.0, other_than: str | None = None) -> str:
        """Wait until `leader` returns a replica that is not `other_than`, and return that replica. Raises `NoLeader`
        after the timeout.
        """
        if self._cluster.leader_role is None:
            raise BadInput(f"{self._context.system} has no leader to wait for")
        leader = read_until(
            self.leader, lambda leader: leader not in (None, other_than), timeout_seconds, _POLL_SECONDS
        )
        if leader is None:
            raise NoLeader(f"no replica that can reach a majority became the leader within {timeout_seconds:g} s")
        if leader == other_than:
            raise NoLeader(f"{leader} is still the leader after {timeout_seconds:g} s")
        return leader

    # Faults

    def active_faults(self) -> list[InjectedFault]:
        """Return the faults that have not been healed, the oldest first."""
        return list(self._active.values())

    @contextmanager
    def fault(self, name: str, /, **options: Any) -> Iterator[InjectedFault]:
        """Inject a fault for the duration of a `with` block. See `inject` and `heal`."""
        fault = self.inject(name, **options)
        try:
            yield fault
        except BaseException:
            with suppress(FaultFailed):  # the block's own error is more important
                self._heal_if_active(fault.number)
            raise
        self._heal_if_active(fault.number)

    def inject(self, name: str, /, **options: Any) -> InjectedFault:
        """Inject a fault, and measure its effect. `name` and `options` are the same as in a campaign.

        Raises `BadInput` if the options are invalid or the cluster does not support the fault, and `NoLeader` if no
        replica has the target's role. Raises `FaultFailed`, after undoing the fault, if it failed or had no effect.

        If the effect cannot be measured, for example because another fault hides it, the fault stays active, and its
        `evidence.effective` is None.
        """
        with self._changing:
            fault, options = self._prepare(name, options)
            number = len(self._attempts) + 1
            now = self._injector.now()
            planned = PlannedInjection(now, now, name, options, number, self._random.getrandbits(63))
            attempt = self._attempts[number] = FaultAttempt(planned, fault)
            # Register the fault first, so that it can still be healed if this call is interrupted.
            self._active[number] = _describe(attempt, Evidence(None, "not measured: the injection has not completed"))
            result = _run(self._injector.inject(attempt, now + _MEASURING_SECONDS))
            injected = self._active[number] = _describe(attempt, result.evidence)
            if result.error or result.evidence.effective is False:
                self._undo(injected, result)
            return injected

    def heal(self, number: int) -> InjectedFault:
        """Heal one fault, and return it with the evidence of its healing. Other faults stay in effect.

        Raises `BadInput` if the fault is not active. Raises `FaultFailed` if its targets do not work again, in which
        case the fault remains in `active_faults`, or if it was the last fault and the members cannot be restored.
        """
        with self._changing:
            if number not in self._active:
                problem = "has already been healed" if number in self._attempts else "does not exist"
                numbers = ", ".join(map(str, self._active))
                active = f"the active faults are {numbers}" if numbers else "no fault is active"
                raise BadInput(f"fault {number} {problem}: {active}")
            healed = self._heal(number)
            if number in self._active:
                raise FaultFailed(_title(healed, healed.evidence.detail))
            self._restore_members()
            self._recover()
            return healed

    def heal_all(self) -> list[InjectedFault]:
        """Heal all faults, and return them with the evidence of their healing.

        If that fails, all links are cleared and all replicas are started by force, as at the end of a run. Raises
        `FaultFailed` if that does not help either.
        """
        with self._changing:
            healed = {fault.number: fault for fault in in_parallel(self._heal, list(self._active))}
            if self._active:
                problems = self._injector.reset()
                healed |= {number: self._heal(number) for number in list(self._active)}
                if failures := [_title(fault, fault.evidence.detail) for fault in self.active_faults()]:
                    raise FaultFailed("; ".join([*failures, *problems]))
            self._restore_members()
            self._recover()
            return list(healed.values())

    def _recover(self) -> None:
        """Run the system's `recover` script, if there have been faults and none is active any more."""
        scripts = scripts_of(self._cluster)
        if scripts and self._attempts and not self._active and (problem := run_steps(scripts.repeat("recover"))):
            raise FaultFailed(f"the faults are healed, but {problem}")

    def _restore_members(self) -> None:
        """Complete the membership changes that overlapping faults have prevented, unless a fault is still active."""
        if self._active or not self._context.can_restore_members:
            return
        try:
            for seconds in restore_members(self._cluster, self._context.members):
                time.sleep(seconds)
        except ClusterError as error:
            raise FaultFailed(
                f"the faults are healed, but the cluster's members could not be restored, because {error}: heal again, "
                "or start a new cluster if a majority has lost its data"
            ) from error

    def _prepare(self, name: str, options: OptionsByName) -> tuple[Fault, dict[str, Any]]:
        """Validate a request for a fault, and wait until its targets exist."""
        try:
            completed = with_implied_options(name, options)
            fault = make_fault(name, completed)
            ignored = ignored_options(name, options, self._context)
        except UnknownName as error:
            raise BadInput(str(error)) from error
        if ignored:
            raise BadInput(f"{name}: {no_effect(*next(iter(ignored.items())))}")
        if reason := fault.unsupported_reason(self._context):
            raise BadInput(reason)
        if len(self._active) >= MAX_ACTIVE_FAULTS:
            raise BadInput(
                f"{MAX_ACTIVE_FAULTS} faults are already active, which is the limit: heal some of them first"
            )
        for target in targets_in(completed):
            self._wait_for_role(target)
        return fault, completed

    def _wait_for_role(self, target: str) -> None:
        """Raise `NoLeader` if `target` is a role that no replica has. A campaign would choose a random replica instead."""
        cluster = self._cluster
        if unknown_target_problem(target, self._context):  # in a user's fault, `from` or `to` can have another meaning
            return
        if not names_role(target, self.replicas, map(cluster.part, self.replicas), self._context.services):
            return
        if not wait_until(lambda: candidates_of(target, cluster, self.replicas), ROLE_SECONDS, _POLL_SECONDS):
            raise NoLeader(
                f"no replica reported being the {target} within {ROLE_SECONDS:g} s: heal other faults first, or name "
                f"a replica as the target, such as {self.replicas[0]}"
            )

    def _undo(self, fault: InjectedFault, result: StepResult) -> NoReturn:
        healed = self._heal(fault.number)
        problem = (
            f"could not be injected: {result.error}" if result.error else f"had no effect: {fault.evidence.detail}"
        )
        remains = f"; it stays active as fault {fault.number}, because it {healed.evidence.detail}"
        raise FaultFailed(f"the fault {fault.name} {problem}{remains if fault.number in self._active else ''}")

    def _heal(self, number: int) -> InjectedFault:
        """Try to heal a fault, and remove it from the active faults unless the attempt has certainly failed."""
        attempt = self._attempts[number]
        result = _run(self._injector.heal(attempt))
        if result.error or result.evidence.effective is False:
            detail = f"could not be healed: {result.error or result.evidence.detail}"
            unhealed = self._active[number] = _describe(attempt, replace(result.evidence, detail=detail))
            return unhealed
        del self._active[number]
        return _describe(attempt, result.evidence)

    def _heal_if_active(self, number: int) -> None:
        with self._changing:
            if number in self._active:
                self.heal(number)


def _describe(attempt: FaultAttempt, evidence: Evidence) -> InjectedFault:
    injection = attempt.injection
    targets, description = (injection.targets, injection.description) if injection else ((), "not fully injected")
    return InjectedFault(attempt.planned.number, attempt.planned.fault, targets, description, evidence)


def _title(fault: InjectedFault, predicate: str) -> str:
    return f"fault {fault.number} ({fault.name}) {predicate}"


def _run(task: Task[StepResult]) -> StepResult:
    def connect() -> NoReturn:
        raise AssertionError("a fault sends no client operations")

    return drive(task, connect, threading.Event())
