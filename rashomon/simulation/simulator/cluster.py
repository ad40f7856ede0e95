"""The simulated cluster of a protocol. Implements `rashomon.faults.cluster.Cluster`, the interface that faults use.

Changes take effect immediately. Measurements observe the simulated state instead of echoing the settings: a ping
travels over the same links as messages, and clocks and disks are read.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Literal, cast

from rashomon.faults.cluster import (
    ClockReading,
    ClusterError,
    DiskProbe,
    DiskState,
    MemberChange,
    ReplicaState,
    WipeResult,
)
from rashomon.faults.targets import Status, latest_members
from rashomon.harness.systems.death import Death
from rashomon.harness.systems.member_changes import (
    CHANGE_REQUEST_TIMEOUT_SECONDS,
    SendChangeRequest,
    change_operation,
    request_until_confirmed,
)
from rashomon.node.codec import copy
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.replica import SimulatedReplica
from rashomon.simulation.simulator.requests import RequestSender
from rashomon.simulation.simulator.world import World


class SimulatedCluster(BaseCluster):
    """Creates the replicas of a `World`, without starting them, and lets faults control and measure them."""

    world: World

    def __init__(self, world: World, client_timeout_seconds: float) -> None:
        super().__init__(world)
        self.hosts: dict[str, SimulatedReplica] = {}
        for name in self.replicas:
            self.hosts[name] = SimulatedReplica(world, name, self.hosts)
        world.use_clocks(
            lambda name, peer: self.hosts[name].silence(peer),
            lambda name: self.hosts[name].elapsed_seconds(),
            lambda name, query, at: self.hosts[name].replies_when_isolated(query, at),
        )
        self.requests = RequestSender(world, self.hosts, client_timeout_seconds)
        self.roles = world.protocol.roles
        self.leader_role = world.protocol.leader_role
        self._sync_ms = world.settings.sync_ms
        self.changes_members = world.protocol.changes_members
        self.recognizes_repetitions = world.protocol.recognizes_repetitions

    def state(self, replica: str) -> ReplicaState:
        return self.hosts[replica].state

    def status(self, replica: str) -> Status | None:
        target = self.hosts[replica]
        if target.protocol is None or target.paused:
            return None
        status = cast(Status, target.status(copy))
        status["host"] = {"role_seconds": (target.world.loop.now - target.role_since_ns) / SECOND}
        return status

    def kill(self, replica: str) -> None:
        self.hosts[replica].kill()

    def restart(self, replica: str) -> None:
        target = self.hosts[replica]
        if target.state != "down":
            return
        target.start()
        if target.state == "down":
            raise ClusterError(f"{replica} did not start: {target.deaths[-1].reason}")

    def pause(self, replica: str) -> None:
        self.hosts[replica].pause()

    def resume(self, replica: str) -> None:
        self.hosts[replica].resume()

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        target = self.hosts[replica]
        if target.state != "up":
            raise ClusterError(f"{replica} is {target.state}, so its clock can't be set")
        target.set_clock(offset_seconds, rate)

    def clock(self, replica: str) -> ClockReading | None:
        target = self.hosts[replica]
        if target.state != "up":
            return None
        return ClockReading(target.unskewed_seconds, target.clock.now())

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        target = self.hosts[replica]
        before = target.disk.size_bytes
        target.wipe(is_newcomer=self.changes_members and not unnoticed)
        return WipeResult(before, target.disk.size_bytes)

    def members(self) -> tuple[str, ...]:
        if self.changes_members:
            statuses = (dict(target.status()) for target in self.hosts.values() if target.state == "up")
            members = latest_members(statuses, self.leader_role)
            if members is not None:
                self.known_members = tuple(replica for replica in self.replicas if replica in members)
        return self.known_members

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        if not self.changes_members:
            raise ClusterError(f"the members of {self.world.protocol.name} can't change")
        change = MemberChange(f, replica)
        members = self.members()
        others = [other for other in self.replicas if other not in members]
        attempts = request_until_confirmed(change, [*members, *others])

        def send(attempt: SendChangeRequest) -> None:
            self.world.loop.call_later(
                round(attempt.delay_seconds * SECOND),
                self.requests.request_membership_change,
                attempt.replica,
                change_operation(f, replica),
                CHANGE_REQUEST_TIMEOUT_SECONDS,
                on_outcome,
            )

        def on_outcome(outcome: Outcome) -> None:
            if change.outcome is None:
                with suppress(StopIteration):
                    send(attempts.send(outcome))

        def time_out() -> None:
            if change.outcome is None:
                change.outcome = "failed"

        self.world.loop.call_later(round(timeout_seconds * SECOND), time_out)
        send(next(attempts))
        return change

    def set_disk(self, replica: str, disk: DiskState) -> None:
        self.hosts[replica].disk.state = disk

    def probe_disk(self, replica: str) -> DiskProbe:
        disk = self.hosts[replica].disk
        return DiskProbe(disk.outcome, (self._sync_ms + disk.state.slow_ms) / 1000)

    def all_deaths(self, replica: str) -> list[Death]:
        return self.hosts[replica].deaths
