"""The files of one replica, as power loss and the disk faults reach them."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from rashomon.faults.real_disks import DamagedFile, FileDamage
from rashomon.harness.clusters import power
from rashomon.harness.clusters.disks.damage import damage_file
from rashomon.harness.clusters.tracing.calls import end_of_trace
from rashomon.node.synced import lose_unsynced


class ReplicaFiles(Protocol):
    """The files of a replica, and the trace of its latest start. Methods raise `ClusterError` or `OSError` on failure."""

    def location(self) -> Mapping[str, Any]:
        """Return the fields of `InterceptedDisk` by which the call server recognizes the files."""

    def roll_back(self, only_failed: bool) -> power.Loss:
        """Discard the unsynced writes of the stopped replica; see `power.lose_unsynced`."""

    def damage(self, damage: FileDamage) -> DamagedFile:
        """Damage a file of the stopped replica."""

    def discard_trace(self) -> None:
        """Discard the trace of the stopped replica, so that its present files count as synced."""

    def last_calls(self) -> bytes:
        """Return the end of the trace of the programs that have failed. Empty if there is no trace."""


@dataclass(frozen=True)
class LocalFiles:
    """Implements `ReplicaFiles` for a directory on this machine."""

    directory: Path
    record: Path | None
    """The trace directory, if the replica's system calls are traced."""
    spared: Collection[str]
    """The harness's own entries of `directory`."""

    def location(self) -> Mapping[str, Any]:
        return {"directory": str(self.directory.resolve()), "spared": list(self.spared)}

    def roll_back(self, only_failed: bool) -> power.Loss:
        if self.record is None:  # a built-in replica exits at its first failed sync, so it has no other unsynced data
            return power.Loss(lose_unsynced(self.directory), {})
        return power.lose_unsynced(self.directory, self.record, only_failed)

    def damage(self, damage: FileDamage) -> DamagedFile:
        return damage_file(self.directory, damage, self.spared)

    def discard_trace(self) -> None:
        if self.record is not None:
            shutil.rmtree(self.record, ignore_errors=True)

    def last_calls(self) -> bytes:
        traces = self.record.glob("*.calls") if self.record else ()
        failed = [trace for trace in traces if trace.with_suffix(".exit").read_bytes().strip() not in (b"", b"0")]
        return b"".join(map(end_of_trace, failed))
