"""Disk faults: a slow disk (`disk-slow`), a full disk (`disk-full`), and failing syncs (`sync-fails`).

A replica may exit during a disk fault. That does not count as a crash, and the replica is restarted when the fault is
healed. The built-in protocols exit as soon as they cannot write or sync their journal.

On a local cluster, the faults work with any program on x86-64 Linux. They fail or delay the program's system calls on
files in the replica's directory, and count as verified only if they affected such a call. On a simulated cluster, they
are verified with a test write.
"""

from __future__ import annotations

import random
from abc import abstractmethod
from collections.abc import Iterator
from typing import Any, ClassVar, Literal

from pydantic import Field

from rashomon.faults import timing
from rashomon.faults.claims import ReplicaClaim, combine_disk_states
from rashomon.faults.cluster import DiskProbe, DiskState
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.probing import Measurements, ReplicaMeasurement, measure_replicas
from rashomon.faults.processes import measure_running
from rashomon.faults.real_disks import real_disks_of, why_no_local_files
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

_EXIT_POLL_SECONDS = 0.25
_MAX_EXIT_SECONDS = 5.0


class DiskFault(Fault):
    """The base class of the faults that make a disk slow or make it fail."""

    Options = TargetOptions
    options: TargetOptions
    symptom: ClassVar[str]
    """What the affected disks do, as the end of a sentence in the evidence."""
    counter: ClassVar[str]
    """The field of `DiskCalls` that counts the system calls which this fault affects."""
    effect: ClassVar[str]
    """A label for that count in the evidence."""

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.cluster_kind.controls_disks and (problem := self._why_not_on_real_disks(run)):
            return f"{self.name}: {problem}"
        return target_problem(self.options.target, run)

    def _why_not_on_real_disks(self, run: RunContext) -> str | None:
        if problem := why_no_local_files(run, "`pause` or `kill`"):
            return problem
        if run.is_running:
            return f"the replicas of {run.system} were started without intercepting their writes: use a campaign"
        if self._disk().sync_fails and not run.records_syncs:
            return f"the syncs of {run.system} can't be recorded: use `disk-full`, or a system description with `run`"
        if problem := run.why_no_disk_errors():
            others = "the fault `kill`" if run.has_containers else "the fault `corrupt` or `kill`"
            other = "`cluster: simulated`" if run.can_be_simulated else others
            return f"writes can't be intercepted, because {problem}, or use {other}"
        return None

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random, context.avoided_states)
        details: dict[str, Any]
        if disks := real_disks_of(context.cluster):
            details = {"calls_before": {name: getattr(disks.calls(name), self.counter) for name in chosen.replicas}}
        else:
            details = {"before_seconds": {name: _usual_seconds(context, name) for name in chosen.replicas}}
        self._claim(context, number, chosen.replicas)
        description = f"{self._severity()}on {chosen.description}"
        return Injection(self.name, number, chosen.replicas, description, roles=chosen.roles, details=details)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=True).evidence(f"{{}} disks {self.symptom}")

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.disks.release(injection.number)

    def verify_overall(self, context: FaultContext, injection: Injection) -> Evidence | None:
        if (disks := real_disks_of(context.cluster)) is None:
            return None
        counts = {
            replica: getattr(disks.calls(replica), self.counter) - before
            for replica, before in injection.details["calls_before"].items()
        }
        detail = f"{self.effect}: {', '.join(f'{count:,} on {replica}' for replica, count in counts.items())}"
        if not any(counts.values()):
            detail += "; the fault affects only files in the replica's directory, and there was no such call on them"
        rows = [{"replica": replica, self.counter: count} for replica, count in counts.items()]
        return Evidence(any(counts.values()), detail, rows)

    def finish_healing(self, context: FaultContext, injection: Injection) -> Iterator[float]:
        """Restart the real replicas that have exited, including those that were still shutting down during `heal`."""
        cluster = context.cluster
        if real_disks_of(cluster) is None:
            return
        deadline = timing.monotonic() + _MAX_EXIT_SECONDS
        while timing.monotonic() < deadline:
            yield _EXIT_POLL_SECONDS
            if all(cluster.state(name) != "up" or cluster.status(name) is not None for name in injection.targets):
                break
        # An empty claim changes nothing, but brings each replica into the state that the other faults ask for.
        try:
            context.replicas.claim(injection.number, dict.fromkeys(injection.targets, ReplicaClaim(0)))
        finally:
            context.replicas.release(injection.number)

    @abstractmethod
    def _disk(self) -> DiskState: ...

    def _claim(self, context: FaultContext, number: int, replicas: tuple[str, ...]) -> None:
        context.disks.claim(number, dict.fromkeys(replicas, self._disk()))

    def _severity(self) -> str:
        """Return the fault's strength for its description, such as `100 ms ` with a trailing space, or an empty string."""
        return ""

    def _measure(self, context: FaultContext, injection: Injection, *, faulty: bool) -> Measurements:
        """Probe the targets' disks. `faulty` says whether they are expected to show the fault or to be healthy."""

        def obstacle(replica: str) -> str | None:
            others = context.disks.activity(replica).claimants - {injection.number}
            return f"another fault affects the disk of {replica} too" if others else None

        def measure(replica: str) -> ReplicaMeasurement:
            if disks := real_disks_of(context.cluster):
                state = disks.calls(replica).state
                return dict(vars(state)), (combine_disk_states([self._disk(), state]) == state) == faulty
            probe = context.cluster.probe_disk(replica)
            measurement = {"outcome": probe.outcome, "milliseconds": round(probe.seconds * 1000, 3)}
            return measurement, self._shows_fault(probe, injection.details["before_seconds"][replica]) == faulty

        return measure_replicas(context, injection.targets, obstacle, measure)

    @abstractmethod
    def _shows_fault(self, probe: DiskProbe, before_seconds: float) -> bool:
        """Return whether the probe shows the fault. `before_seconds` is how long a probe took before the injection."""


def _usual_seconds(context: FaultContext, replica: str) -> float:
    """Measure how long a write takes, without the delay that other faults add."""
    added_seconds = context.disks.state(replica).slow_ms / 1000
    return max(0.0, context.cluster.probe_disk(replica).seconds - added_seconds)


class DiskSlowOptions(TargetOptions):
    slow_ms: int = Field(
        default=100,
        ge=1,
        le=60_000,
        description="the disk latency that is added to every sync (fsync), in milliseconds",
    )


class DiskSlow(DiskFault):
    """Slows down a replica's disk, so that every sync (fsync) takes longer.

    A simulated replica handles no messages while it waits for a sync. In a real replica, only the calling thread waits.
    """

    name = "disk-slow"
    summary = "slows down every sync of a replica's disk"
    symptom = "sync more slowly, as requested"
    counter, effect = "delayed_syncs", "syncs that were delayed"
    Options = DiskSlowOptions
    options: DiskSlowOptions
    traits = FaultTraits(
        category="disk",
        intercepts_disk_calls=True,
        option_values={"target": EXPLORED_TARGETS, "slow_ms": (10, 100, 500)},
        trigger_seconds=(0.05, 1.0),
    )

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=False).evidence("{} disks sync as quickly as before")

    def _disk(self) -> DiskState:
        return DiskState(slow_ms=self.options.slow_ms)

    def _severity(self) -> str:
        return f"{self.options.slow_ms} ms "

    def _shows_fault(self, probe: DiskProbe, before_seconds: float) -> bool:
        return probe.outcome == "ok" and probe.seconds > before_seconds + self.options.slow_ms / 2000


class FatalDiskFault(DiskFault):
    """A disk fault that may make the replica exit at its next write."""

    outcome: Literal["full", "failed"]
    """The outcome that a test write has while the fault is active."""

    def heal(self, context: FaultContext, injection: Injection) -> None:
        try:
            super().heal(context, injection)
        finally:
            context.replicas.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        disks = self._measure(context, injection, faulty=False).evidence("{} disks accept writes")
        replicas = measure_running(context, injection)
        if disks.effective is None or replicas.effective is None:
            return disks if disks.effective is None else replicas
        return Evidence(
            disks.effective and replicas.effective,
            f"{disks.detail}; {replicas.detail}",
            [*disks.measurements, *replicas.measurements],
        )

    def _claim(self, context: FaultContext, number: int, replicas: tuple[str, ...]) -> None:
        context.replicas.claim(number, dict.fromkeys(replicas, ReplicaClaim.MAY_CRASH))
        super()._claim(context, number, replicas)

    def _shows_fault(self, probe: DiskProbe, before_seconds: float) -> bool:
        return probe.outcome == self.outcome


class DiskFull(FatalDiskFault):
    """Fills a replica's disk, so that every write to a file fails with ENOSPC.

    To find a system that ignores the error, `kill` the replica afterwards, so that it has to recover from its files.
    """

    name = "disk-full"
    summary = "fills a replica's disk, so that its writes fail; the replica may exit, and is restarted afterwards"
    outcome = "full"
    symptom = "reject writes"
    counter, effect = "rejected_writes", "writes that failed with ENOSPC"
    traits = FaultTraits(category="crash", intercepts_disk_calls=True, option_values={"target": EXPLORED_TARGETS})

    def _disk(self) -> DiskState:
        return DiskState(full=True)


class SyncFails(FatalDiskFault):
    """Makes every sync (fsync) of a replica's disk fail with EIO.

    A real replica loses the data of a failed sync at its next kill or exit, even if a later sync has succeeded. In a
    simulated cluster, some of that data may reach the disk.
    """

    name = "sync-fails"
    summary = "makes a replica's syncs fail, and drops their data at the next kill; the replica may exit"
    outcome = "failed"
    symptom = "fail to sync"
    counter, effect = "failed_syncs", "syncs that failed with EIO"
    traits = FaultTraits(
        category="crash",
        intercepts_disk_calls=True,
        needs_sync_tracing=True,
        option_values={"target": EXPLORED_TARGETS},
        trigger_seconds=(0.001, 1.0),
    )

    def _disk(self) -> DiskState:
        return DiskState(sync_fails=True)
