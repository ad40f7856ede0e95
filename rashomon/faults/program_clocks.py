"""The interface through which the fault `clock` shifts the clocks of unmodified programs.

A built-in replica has a single clock that never runs backward (`Cluster.set_clock`). A program on a local cluster instead has a
wall clock, which can jump in both directions, and a monotonic clock, which can only jump ahead.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal, Protocol

from rashomon.faults.cluster import Cluster

ShiftedClock = Literal["wall", "monotonic"]


@dataclass(frozen=True)
class ClockObservation:
    """What the processes of a replica have seen of one clock since it was last set."""

    offset_seconds: float
    """The offset that was set."""
    readings: Mapping[str, float]
    """For each program that has read the clock, by how many seconds its reading was ahead of true time."""
    processes: int
    """The number of processes whose memory was checked for the offset."""
    unreached: tuple[str, ...] = ()
    """The names of the programs that lack the offset, or whose memory is inaccessible."""
    is_from_memory: bool = False
    """Whether `readings` are the values that the programs will read next, rather than values that they have read."""


class ProgramClocks(Protocol):
    """Shifts the clocks of all processes of a replica, even while it is paused or down. Offsets survive a restart."""

    def set_wall_offset(self, replica: str, seconds: float) -> None:
        """Set the wall clock to true time plus `seconds`."""

    def advance_monotonic(self, replica: str, seconds: float) -> None:
        """Move the monotonic clock ahead. This cannot be undone."""

    def observe(self, replica: str, clock: ShiftedClock) -> ClockObservation:
        """Measure a clock. Waits up to half a second for a program to read it."""


def program_clocks_of(cluster: Cluster) -> ProgramClocks | None:
    """Return the cluster's optional attribute `program_clocks`, which replaces its methods `set_clock` and `clock`."""
    return getattr(cluster, "program_clocks", None)
