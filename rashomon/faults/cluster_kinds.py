"""The kinds of cluster (local, docker and simulated), and the capabilities of each kind.

Faults and the harness check a capability, such as `run.cluster_kind.controls_disks`, instead of comparing the cluster's
name.
"""

from __future__ import annotations

from dataclasses import dataclass

MAX_DOCKER_REPLICAS = 9
"""The maximum number of replicas in a Docker cluster, which is the number that the compose files define."""


@dataclass(frozen=True, kw_only=True)
class ClusterKind:
    """The capabilities of one kind of cluster, which a campaign selects with the key `cluster`."""

    is_simulated: bool = False
    """Whether the simulator executes the run, with the settings under `simulation`."""
    runs_programs: bool = False
    """Whether the simulated replicas are programs that speak Maelstrom's protocol. Their internal state is not visible."""
    runs_servers: bool = False
    """Whether the simulated replicas are the servers of a system description, with sockets and files."""
    has_virtual_time: bool = False
    """Whether time passes only in the simulator. Otherwise a run takes wall-clock time."""
    is_deterministic: bool = False
    """Whether a run repeats exactly, so that it can be shrunk, traced afterwards, and executed on another machine."""
    controls_messages: bool = False
    """Whether faults can drop, duplicate and delay single messages."""
    controls_disks: bool = False
    """Whether faults can make a disk fail, or erase it without the replica noticing."""
    can_lose_unsynced_writes: bool = False
    """Whether a kill can discard the writes that a replica has not synced, provided that the system records its syncs."""
    reports_protocol_events: bool = False
    """Whether a fault can be triggered by a step of the protocol, such as sending a message."""
    runs_on_this_machine: bool = False
    """Whether the harness starts the cluster's processes itself. Such processes need free ports and can get network
    namespaces, and the harness can watch their logs and files.
    """
    needs_docker: bool = False
    """Whether the cluster consists of the containers of Rashomon's own compose file."""
    max_replicas: int | None = None
    """The maximum number of replicas in this kind of cluster, or None if there is no limit."""

    @property
    def simulates_protocol(self) -> bool:
        """Whether the simulator runs a `Protocol` class, and so checks its invariants and tests its liveness."""
        return self.is_simulated and not self.simulates_executables

    @property
    def simulates_executables(self) -> bool:
        """Whether the simulator runs unmodified programs of either kind. Such runs are expensive, and are recorded as they
        happen, because their determinism is never assumed.
        """
        return self.runs_programs or self.runs_servers

    @property
    def has_local_processes(self) -> bool:
        """Whether faults can reach the replicas' signals, files and packets, in real or in virtual time."""
        return self.runs_on_this_machine or self.runs_servers


CLUSTER_KINDS = {
    "local": ClusterKind(can_lose_unsynced_writes=True, runs_on_this_machine=True),
    "docker": ClusterKind(needs_docker=True, max_replicas=MAX_DOCKER_REPLICAS),
    "simulated": ClusterKind(
        is_simulated=True,
        has_virtual_time=True,
        is_deterministic=True,
        controls_messages=True,
        controls_disks=True,
        can_lose_unsynced_writes=True,
        reports_protocol_events=True,
    ),
}


SIMULATED_SERVERS = ClusterKind(
    is_simulated=True, runs_servers=True, has_virtual_time=True, is_deterministic=True, can_lose_unsynced_writes=True
)
"""The capabilities of a simulated cluster for a system description."""


def program_cluster_kind(has_virtual_time: bool) -> ClusterKind:
    """Return the capabilities of a simulated cluster whose replicas are programs. Only virtual time makes its runs repeat."""
    return ClusterKind(
        is_simulated=True,
        runs_programs=True,
        has_virtual_time=has_virtual_time,
        is_deterministic=has_virtual_time,
        controls_messages=True,
        reports_protocol_events=True,
    )
