"""Disk faults: a slow disk (`disk-slow`), a full disk (`disk-full`), and failing syncs (`sync-fails`).

If a replica cannot write a record to its journal, it exits before it sends any message that assumes the record is on
disk. It cannot be restarted until the disk is healed. `disk-full` and `sync-fails` therefore act like a kill in the
middle of a write, and lose unsynced data.

Real replicas use the host's disk, so the disk faults need a simulated cluster.
"""

from __future__ import annotations

import random
from abc import abstractmethod
from typing import Any, Literal

from pydantic import Field

from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import DiskProbe, DiskState
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.probing import Measurements, measure_replicas
from rashomon.faults.processes import measure_running
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits


class DiskFault(Fault):
    """The base class of disk faults. They are verified with a test write, which also works while the replica is down."""

    Options = TargetOptions
    options: TargetOptions

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.cluster_kind.controls_disks:
            if run.can_be_simulated:
                advice = "use `cluster: simulated`, or the fault `kill` or `pause`"
            elif run.is_attached:
                advice = "only the links to clients can be impaired, with the fault `partition`, `latency` or `reset`"
            else:
                power = "`kill: {power: true}`, which loses unsynced writes" if run.records_syncs else "kill"
                advice = f"{run.system} does not support disk faults; the closest faults are pause and {power}"
            return (
                f"{self.name}: the replicas of a {run.cluster} cluster use this machine's disk, which Rashomon does not "
                f"tamper with: {advice}"
            )
        return target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random)
        before_seconds = {replica: _usual_seconds(context, replica) for replica in chosen.replicas}
        self._claim(context, number, chosen.replicas)
        return Injection(
            self.name,
            number,
            chosen.replicas,
            f"{self._severity()}on {chosen.description}",
            roles=chosen.roles,
            details={"before_seconds": before_seconds},
        )

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.disks.release(injection.number)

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

        def measure(replica: str) -> tuple[dict[str, Any], bool]:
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
    """Slows down a replica's disk, so that every sync (fsync) takes longer. Needs a simulated cluster.

    The replica handles no messages while it waits for a sync. The fault is verified by timing a test write.
    """

    name = "disk-slow"
    summary = "slows down every sync of a replica's disk, which stalls the replica (simulated clusters only)"
    Options = DiskSlowOptions
    options: DiskSlowOptions
    traits = FaultTraits(
        category="disk",
        option_values={"target": EXPLORED_TARGETS, "slow_ms": (10, 100, 500)},
        trigger_seconds=(0.05, 1.0),
    )

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=True).evidence("{} disks sync more slowly, as requested")

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=False).evidence("{} disks sync as quickly as before")

    def _disk(self) -> DiskState:
        return DiskState(slow_ms=self.options.slow_ms)

    def _severity(self) -> str:
        return f"{self.options.slow_ms} ms "

    def _shows_fault(self, probe: DiskProbe, before_seconds: float) -> bool:
        return probe.outcome == "ok" and probe.seconds > before_seconds + self.options.slow_ms / 2000


class FatalDiskFault(DiskFault):
    """A disk fault that makes the replica exit at its next write."""

    outcome: Literal["full", "failed"]
    """The outcome that a test write has while the fault is active."""

    def heal(self, context: FaultContext, injection: Injection) -> None:
        try:
            super().heal(context, injection)
        finally:
            context.replicas.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        disks = self._measure(context, injection, faulty=False).evidence("{} disks accept writes")
        replicas = measure_running(context, injection).evidence("{} replicas are up and responding")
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
    """Fills a replica's disk. The replica exits at its next write, and is restarted when the fault is healed.

    The replica loses its unsynced records. This fault needs a simulated cluster, and is verified with a test write.
    """

    name = "disk-full"
    summary = (
        "fills a replica's disk, so that the replica exits at its next write and stays down (simulated clusters only)"
    )
    outcome = "full"
    traits = FaultTraits(category="crash", option_values={"target": EXPLORED_TARGETS})

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=True).evidence("{} disks reject writes")

    def _disk(self) -> DiskState:
        return DiskState(full=True)


class SyncFails(FatalDiskFault):
    """Makes every sync (fsync) of a replica's disk fail. The replica exits at its next sync, and is restarted when the
    fault is healed.

    Some of the records in the failed sync may have reached the disk. This fault needs a simulated cluster, and is
    verified with a test write.
    """

    name = "sync-fails"
    summary = "makes a replica's disk fail to sync, so that the replica exits and stays down (simulated clusters only)"
    outcome = "failed"
    traits = FaultTraits(category="crash", option_values={"target": EXPLORED_TARGETS}, trigger_seconds=(0.001, 1.0))

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection, faulty=True).evidence("{} disks fail to sync")

    def _disk(self) -> DiskState:
        return DiskState(sync_fails=True)
