"""The interface between faults and the files of real replicas. A cluster that can reach these files has the attribute
`real_disks`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol

from rashomon.faults.cluster import HEALTHY_DISK, Cluster, DiskState
from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites

if TYPE_CHECKING:  # containers import this module too, and have only the standard library
    from rashomon.faults.fault import RunContext

EVENT_FIELDS = "event_fields"
"""The key of `Injection.details` whose value is added to the event that records the injection."""


@dataclass(frozen=True)
class DiskCalls:
    """The faults that currently apply to a replica's system calls, and how many calls they have affected so far."""

    state: DiskState = HEALTHY_DISK
    rejected_writes: int = 0
    failed_syncs: int = 0
    delayed_syncs: int = 0

    @property
    def errors(self) -> int:
        return self.rejected_writes + self.failed_syncs


@dataclass(frozen=True)
class FileDamage:
    """A request to damage one of the files that match `pattern`."""

    pattern: str
    kind: Literal["flip", "truncate"]
    amount: int | None
    """The number of bits to flip or of bytes to cut off. None chooses the number at random."""
    seed: int


@dataclass(frozen=True)
class DamagedFile:
    """The differences that were measured between a file before and after it was damaged."""

    file: str
    """The path within the replica's directory."""
    bytes_before: int
    bytes_after: int
    flipped_offsets: list[int]


class UndoneEntry(NamedTuple):
    """A change of a directory entry that a power loss has undone."""

    kind: str
    """`creation`, `rename`, `exchange` or `delete`."""
    source: str = ""
    """The other name of a rename or an exchange."""

    def describe(self, name: str) -> str:
        """Return a phrase such as `rename of data.tmp to data`."""
        link = "and" if self.kind == "exchange" else "to"
        return f"{self.kind} of {self.source} {link} {name}" if self.source else f"{self.kind} of {name}"


class RealDisks(Protocol):
    """Measures and damages the disks of a cluster's replicas. Methods raise `ClusterError` on failure."""

    def calls(self, replica: str) -> DiskCalls:
        """Return the counters of the process that intercepts the replica's writes and syncs."""

    def has_errors_since_start(self, replica: str) -> bool:
        """Return whether a write or a sync of the replica has failed because of a fault since the replica last started."""

    def lost_files(self, replica: str) -> list[dict[str, Any]]:
        """Return a measurement for each file that the replica's last power loss rolled back. Empty for a built-in replica.

        The keys are `replica`, `file` and `lost_bytes`. `checking/history/faults.py` reads these, and the optional keys.
        """

    def begin_crash(
        self,
        replicas: Sequence[str],
        tracer_by_index: Mapping[int, str],
        number: int = 0,
        partial: PartialWrites = NO_PARTIAL_WRITES,
    ) -> None:
        """Note that the fault `number` has killed replicas, before they lose power. The mapping is
        `FaultContext.written_values()`.
        """

    def describe_crash(
        self, replicas: Sequence[str], tracer_by_index: Mapping[int, str], loses_power: bool
    ) -> dict[str, Any]:
        """Return the fields of a history's event that describe the files at the crash: `power_reach` and `crash_files`."""

    def damage(self, replica: str, damage: FileDamage) -> DamagedFile:
        """Damage a file of a replica that is down. Until its data is erased, an exit of the replica is not a crash."""

    def is_damaged(self, replica: str) -> bool:
        """Return whether a file of the replica was damaged since its data was last erased."""

    def is_left_out(self, replica: str) -> bool:
        """Return whether a damaged replica has exited. It is not started again until it is erased or damaged again."""


def real_disks_of(cluster: Cluster) -> RealDisks | None:
    return getattr(cluster, "real_disks", None)


def is_left_out(cluster: Cluster, replica: str) -> bool:
    """Return whether the replica stays down, because it exited after one of its files was damaged."""
    disks = real_disks_of(cluster)
    return disks is not None and disks.is_left_out(replica)


def why_no_local_files(run: RunContext, other_faults: str) -> str | None:
    """Return why faults cannot reach the replicas' files and what to use instead, or None if they can."""
    if run.is_attached:
        return (
            f"the replicas of {run.system} were not started by Rashomon, so it will not touch their disks: "
            "only the links to clients can be impaired, with the fault `partition`, `latency` or `reset`"
        )
    if run.cluster_kind.runs_programs:
        return f"the files of a program that speaks Maelstrom's protocol can't be affected: use {other_faults}"
    if not run.cluster_kind.has_local_processes:
        return f"the replicas of a {run.cluster} cluster have no local files: use `cluster: local`, or {other_faults}"
    return None
