"""The host interface. A host starts, kills and pauses replicas, and keeps their data and logs.

A cluster (`rashomon.harness.clusters.cluster`) has one host for all its replicas::

    class Threads(Host):
        def start(self, place, system): ...       # run the system's program at this place
        def kill(self, replica): ...
        def state(self, replica): ...             # "up", "down" or "paused"

Only these three methods are required. The default implementations of the other methods do nothing, or raise an error
saying that the feature is not supported. Every method raises `ClusterError` on failure.

The cluster checks preconditions, for example that only a running replica is paused. It serializes the actions on each
replica, but actions on different replicas may be concurrent.

For maintainers: adding a kind of cluster

1. Write a subclass of `Host` in `harness/clusters/hosts/`, or of `ClusterNetwork` in `harness/clusters/networks/`.
   `tests/test_own_parts.py` has an example of each.
2. Combine the parts in `harness/clusters/kinds.py`. A new value of the key `cluster` declares its traits in
   `faults/cluster_kinds.py`.
3. Test the cluster with `tests/support/cluster_contract.py`, and run `make reference`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rashomon.faults.cluster import ClusterError, ReplicaState, WipeResult
from rashomon.faults.program_clocks import ProgramClocks
from rashomon.faults.services import NO_SERVICES, ServiceMap
from rashomon.harness.clusters.hosts.script_process import ScriptProcess
from rashomon.harness.systems.own_errors import OwnError
from rashomon.harness.systems.place import Environment, Programs
from rashomon.harness.systems.system import Place, System

if TYPE_CHECKING:  # the import fails on Windows, where simulated runs must still work
    from rashomon.harness.clusters.disks.local import LocalDisks

LogTimes = Mapping[str, Sequence[tuple[int, int]]]
"""For each replica, a list of pairs: the Unix time in nanoseconds at which its log grew, and the log's size in bytes at
that time.
"""


class Host(ABC):
    """Runs the replicas of one cluster."""

    outlives_run: bool = False
    """Whether the replicas were already running before the run, and must be left running and healthy. Valid after `open`."""

    shutdown_notes: tuple[str, ...] = ()
    """Notes for the run's results about problems while the cluster was shut down. Valid after `close`."""

    services: ServiceMap = NO_SERVICES
    """The services of a Compose project. Valid after `open`."""

    own_errors: Sequence[OwnError] = ()
    """The errors that replicas can get only because they run on this host."""

    # Life cycle

    def open(self) -> None:  # noqa: B027
        """Prepare the host, before the network is opened. `close` is called if this or any later startup step fails."""

    def close(self) -> None:  # noqa: B027
        """Stop everything that the host has started, and remove its files. Repeated calls have no effect."""

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        """Let the replicas keep running after `close` and after this process exits. `facts` holds the JSON values that
        later commands, such as `rashomon status`, need in order to use the cluster.
        """
        raise ClusterError("the replicas of this cluster cannot outlive the command that started them")

    def facts(self) -> dict[str, Any]:
        """Return the JSON values that later commands, such as `rashomon status`, need from this host in order to use a
        cluster that was left running.
        """
        return {}

    def wait_until_healthy(self) -> None:  # noqa: B027
        """Wait until the replicas are healthy again at the end of a run. Called only if they were already running
        before the run and stay up afterwards (`outlives_run`).
        """

    # Replicas

    def place(self, place: Place) -> Place:
        """Return `place` with the details that only the host knows, such as the replica's data directory. The network
        has already filled in the addresses.
        """
        return place

    def install_code(self, system: System) -> None:  # noqa: B027
        """Give running replicas the user's classes before a run, if they cannot import them from this machine."""

    @abstractmethod
    def start(self, place: Place, system: System) -> None:
        """Start a stopped or new replica with its existing data. Do not wait for the replica to respond."""

    @abstractmethod
    def kill(self, replica: str) -> None:
        """Kill a replica with SIGKILL, even if it is paused, and wait for it to exit. Do nothing if it is already down."""

    @abstractmethod
    def state(self, replica: str) -> ReplicaState:
        """Measure and return the current state of the replica."""

    def is_preparing(self, replica: str) -> bool:
        """Return whether the replica's script `prepare` has yet to succeed."""
        return False

    def passes_health_check(self, replica: str) -> bool:
        """Run the health check of a container that is up. Returns True if it has none."""
        return True

    def request_shutdown(self, replica: str, number: int) -> bool:
        """Send a signal to the replica's programs, without waiting. Returns False if this must be called again."""
        raise ClusterError(f"this cluster cannot send a signal to {replica}")

    def stop_settings(self, replica: str) -> tuple[str, float | None]:
        """Return the signal and the grace period with which a replica is meant to be stopped, or `("", None)`."""
        return "", None

    def command_lines(self, replica: str) -> list[str]:
        """Return the command lines of the replica's running programs. Empty if the host cannot determine them."""
        return []

    def environment_of(self, replica: str) -> Environment:
        """Return the environment with which a running replica was started. Empty if the host cannot determine it."""
        return {}

    def pause(self, replica: str) -> None:
        """Pause a running replica, and wait until it is paused."""
        raise ClusterError(f"this cluster cannot pause {replica}")

    def resume(self, replica: str) -> None:
        """Resume a replica that is paused."""
        raise ClusterError(f"this cluster cannot resume {replica}")

    def execute(self, place: Place, command: Sequence[str], variables: Environment, seconds: float) -> str:
        """Run a command in the environment of a running replica. Returns an error message, or an empty string on success."""
        raise ClusterError(f"this cluster cannot run commands in the environment of {place.replica}")

    @property
    def program_clocks(self) -> ProgramClocks | None:
        """The clocks of the replicas' programs, or None if the replicas were not started with clocks that can be shifted."""
        return None

    def check_helpers(self) -> None:  # noqa: B027
        """Raise `ClusterError` if a process that the replicas depend on has failed, so that the system is not blamed."""

    def start_script(self, name: str, place: Place, programs: Programs) -> ScriptProcess:
        """Start a user's script in the network of a replica, which need not be running. `name` names its log."""
        raise ClusterError(f"this cluster cannot run scripts on {place.replica}")

    # Data

    @property
    def real_disks(self) -> LocalDisks | None:
        """The replicas' disks, or None if faults cannot reach their files."""
        return None

    def empty(self, replica: str) -> WipeResult:
        """Delete the stored data of a replica that is down."""
        raise ClusterError(f"this cluster cannot delete the data of {replica}")

    def lose_unsynced(self, replica: str) -> int | None:
        """Discard the unsynced writes of a stopped replica, to simulate a power loss. Returns the number of bytes
        discarded. See `rashomon.faults.cluster.Cluster`.
        """
        raise ClusterError("this cluster does not know which writes its replicas have synced: use `cluster: local`")

    def notes(self) -> list[str]:
        """Return notes for the run's results that help to interpret the verdict, for example that no simulated power
        loss discarded any data.
        """
        return []

    # Exit codes and logs

    def exit_code(self, replica: str) -> int | None:
        """Return the exit code of a stopped replica, in the format that `describe_death` expects, or None if it never
        started.
        """
        return None

    def doubt_about_restart(self, replica: str) -> str | None:
        """Return why the host may have made the latest restart of a replica fail, or None."""
        return None

    def end_of_log(self, replica: str) -> str:
        """Return the last lines of the replica's log, which usually explain why it exited. Empty if there is no log."""
        return ""

    def save_logs(self, directory: Path) -> LogTimes:
        """Write each replica's log to `<replica>.log` in `directory`.

        A host that cannot report `log_sizes` during a run returns the timestamps of the log lines. Other hosts return
        an empty mapping.
        """
        return {}

    def save_logs_of_start(self, directory: Path) -> None:
        """Write all logs that may explain a failed start to `directory`. The cluster may be only partly started."""
        self.save_logs(directory)

    def paths(self, replica: str) -> tuple[Path, Path]:
        """Return the paths of a replica's log file and data directory. Raises `ClusterError` if they are not on this
        machine.
        """
        raise ClusterError(f"this cluster cannot watch the log and the files of {replica}")

    def log_file(self, replica: str) -> Path:
        """Return a file that receives the replica's log as it is written. Raises `ClusterError` if there is none."""
        return self.paths(replica)[0]

    def log_sizes(self) -> dict[str, int]:
        """Return the current size in bytes of each replica's log. Replicas whose log size cannot be read quickly are
        omitted.
        """
        return {}

    def listening_ports(self, replica: str) -> list[int]:
        """Return the TCP ports on which the replica listens, on any address. Empty if the host cannot determine them."""
        return []
