"""The part of a simulated cluster that is the same for protocols and for programs: its network and its replicas' names."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Literal

from rashomon.faults.cluster import (
    CLIENT,
    ClockReading,
    ClusterError,
    DeliveryStats,
    DiskProbe,
    DiskState,
    Link,
    MemberChange,
    PacketFaults,
    Ping,
    ReplicaState,
    WipeResult,
)
from rashomon.faults.targets import Status
from rashomon.harness.systems.death import Death
from rashomon.simulation.simulator.network import VirtualNetwork
from rashomon.simulation.simulator.world import BaseWorld


class BaseCluster(ABC):
    """Implements `rashomon.harness.engine.monitor.RunCluster`, except for the operations on single replicas."""

    roles: tuple[str, ...] = ()
    leader_role: str | None = None
    changes_members = False
    recognizes_repetitions = False
    functions_without_request_id: frozenset[str] = frozenset()
    routers = ()
    promotions = None
    supervisor = None
    restart_seconds = 0.0

    def __init__(self, world: BaseWorld) -> None:
        self.world = world
        self.replicas: tuple[str, ...] = tuple(world.parts)
        self.serving_replicas = self.replicas
        self.network: VirtualNetwork = world.network
        self.known_members = world.first_members
        """The cluster's members, as of the last call of `members`."""
        self._reported_deaths = dict.fromkeys(self.replicas, 0)

    # ---- replicas

    @abstractmethod
    def state(self, replica: str) -> ReplicaState: ...

    @abstractmethod
    def status(self, replica: str) -> Status | None: ...

    @abstractmethod
    def kill(self, replica: str) -> None: ...

    @abstractmethod
    def restart(self, replica: str) -> None: ...

    @abstractmethod
    def pause(self, replica: str) -> None: ...

    @abstractmethod
    def resume(self, replica: str) -> None: ...

    @abstractmethod
    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult: ...

    @abstractmethod
    def all_deaths(self, replica: str) -> list[Death]:
        """Return every exit of a replica that was not a kill."""

    def deaths(self) -> list[Death]:
        """Return the deaths of replicas since the last call, not counting kills by faults."""
        unreported = []
        for replica in self.replicas:
            deaths = self.all_deaths(replica)
            unreported += deaths[self._reported_deaths[replica] :]
            self._reported_deaths[replica] = len(deaths)
        return unreported

    def lose_unsynced(self, replica: str) -> int | None:
        """Do nothing, because a simulated disk already loses its unsynced data whenever the replica is killed."""
        return None

    def hint_for_stall(self) -> str:
        return ""

    def part(self, replica: str) -> str:
        return self.world.parts[replica]

    def members(self) -> tuple[str, ...]:
        return self.known_members

    # ---- the network

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        if link.source != CLIENT and (state := self.state(link.source)) != "up":
            return Ping(link, "unprobed", 0.0, f"{link.source} is {state}")
        return self.network.ping(link, timeout_seconds, self.state(link.target))

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        return self.network.baseline_packet_faults

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        self.network.set_packet_faults(changes)

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        return self.network.probe_delivery(link, messages)

    def packets_hit(self) -> None:  # noqa: B027
        """Return None, because a simulated network has no packet counters. The trace records the fate of each message."""

    # ---- optional operations

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        raise ClusterError(f"the clock of {replica} can't be set")

    def clock(self, replica: str) -> ClockReading | None:
        return None

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        raise ClusterError("the members of this cluster can't change")

    def set_disk(self, replica: str, disk: DiskState) -> None:
        raise ClusterError(f"{replica} has no simulated disk")

    def probe_disk(self, replica: str) -> DiskProbe:
        raise ClusterError(f"{replica} has no simulated disk")
