"""THE CONTRACT of a host: how does a replica run, die, pause and log?

A cluster (`rashomon.harness.clusters.cluster`) has one host for all of its replicas::

    class Threads(Host):
        def start(self, place, system): ...       # where it is, and what it is
        def kill(self, replica): ...
        def state(self, replica): ...             # "up", "down" or "paused"

These three methods are enough. The others have defaults, which do nothing, or say that the host can't do it. The cluster sees
to it that only a replica that is up is paused, and so on, and that actions on one replica take turns; those on several may come
at the same time. Every method raises `ClusterError` if it fails.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.harness.systems.system import Place, System

LogTimes = Mapping[str, Sequence[tuple[int, int]]]
"""By replica: when its log got longer, as of `time.time_ns()`, and how many bytes it had then."""


class Host(ABC):
    """Runs the replicas of one cluster."""

    outlives_run: bool = False
    """Whether the replicas had been up before, and are to be left running and healthy. Known when the host is open."""

    can_grow: bool = True
    """Whether it can start more replicas than it began with."""

    # Life

    def open(self) -> None:  # noqa: B027
        """Prepare what replicas need before they have a network. If anything fails after that, `close` is called."""

    def close(self) -> None:  # noqa: B027
        """End everything that the host has started, and remove its files. Called again, it does nothing."""

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        """Let replicas run on after `close` and the end of this process. `facts` are for the commands that find them then."""
        raise ClusterError("the replicas of this cluster end with the command that started them")

    def facts(self) -> dict[str, Any]:
        """Return what those commands need to know of the host."""
        return {}

    def wait_until_healthy(self) -> None:  # noqa: B027
        """Wait until replicas that outlive the run are as they were before."""

    # Replicas

    def place(self, place: Place) -> Place:
        """Return the place of a replica, of which only the addresses are known, with all that the host knows."""
        return place

    @abstractmethod
    def start(self, place: Place, system: System) -> None:
        """Start a replica that is down, with the data that it has, without waiting for its answer.

        It may be a new one, while the others run.
        """

    @abstractmethod
    def kill(self, replica: str) -> None:
        """Kill a replica with SIGKILL, also a paused one, unless it is down. Returns when it has ended."""

    @abstractmethod
    def state(self, replica: str) -> ReplicaState:
        """Return the present state of the replica, as measured."""

    def pause(self, replica: str) -> None:
        """Pause a replica that is up. Returns when it is paused."""
        raise ClusterError(f"{replica} can't be paused here")

    def resume(self, replica: str) -> None:
        """Resume a replica that is paused."""
        raise ClusterError(f"{replica} can't be resumed here")

    def execute(self, place: Place, command: Sequence[str], variables: Mapping[str, str], seconds: float) -> str:
        """Run a command beside a replica that is up. Returns why it did not succeed; nothing if it did."""
        raise ClusterError(f"nothing can be run beside {place.replica}")

    # Data

    def empty(self, replica: str) -> WipeResult:
        """Delete the stored data of a replica that is down."""
        raise ClusterError(f"the data of {replica} can't be deleted from outside")

    def lose_unsynced(self, replica: str) -> int | None:
        """See `rashomon.faults.cluster.Cluster`. The replica is down."""
        raise ClusterError("this cluster doesn't know what its replicas have synced: use a local one")

    def notes(self) -> list[str]:
        """Return what the reader of a verdict should know about the work of the host, as sentences."""
        return []

    # What replicas say

    def exit_code(self, replica: str) -> int | None:
        """Return the exit code of a replica that is down, as in `describe_death`; None if it never started."""
        return None

    def end_of_log(self, replica: str) -> str:
        """Return the last lines of the replica's log, which usually say why it ended; empty if there are none."""
        return ""

    def save_logs(self, folder: Path) -> LogTimes:
        """Write `<replica>.log` of every replica into the folder. Returns the times of its lines, if `log_sizes` is empty."""
        return {}

    def save_logs_of_start(self, folder: Path) -> None:
        """Write all that may say why a start has failed, perhaps halfway."""
        self.save_logs(folder)

    def paths(self, replica: str) -> tuple[Path, Path]:
        """Return the log and the folder of a replica, if they are on this machine."""
        raise ClusterError(f"the log and the files of {replica} can't be watched here")

    def log_sizes(self) -> dict[str, int]:
        """Return how many bytes the log of each replica has now; without those of which it can't be known quickly."""
        return {}

    def listening_ports(self, replica: str) -> list[int]:
        """Return the TCP ports at which the replica listens, at whatever address, if that can be seen."""
        return []
