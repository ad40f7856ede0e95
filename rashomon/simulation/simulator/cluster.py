"""The simulated cluster of a protocol. Implements `rashomon.faults.cluster.Cluster`, the interface that faults use.

Changes take effect immediately. Measurements observe the simulated state instead of echoing the settings: a ping
travels over the same links as messages, and clocks and disks are read.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Literal, cast

from rashomon.checking.history.operation_errors import REFUSED, no_response
from rashomon.faults.cluster import (
    ClockReading,
    ClusterError,
    DiskProbe,
    DiskState,
    MemberChange,
    Mode,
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
from rashomon.node.codec import copy, encode
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.replica import CONNECTION_CLOSED, OnOutcome, SimulatedReplica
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


class RequestSender:
    """Sends requests to the replicas of one cluster. Every request gets exactly one outcome."""

    def __init__(self, world: World, hosts: Mapping[str, SimulatedReplica], timeout_seconds: float) -> None:
        self._world = world
        self._hosts = hosts
        self._timeout_ns = round(timeout_seconds * SECOND)
        self._timed_out = Outcome.info(no_response(timeout_seconds))

    def send(
        self,
        replica: str,
        client: str,
        number: int,
        operation: Operation,
        on_outcome: OnOutcome,
        timeout_seconds: float | None = None,
    ) -> None:
        """Send an operation without retrying. `on_outcome` is called exactly once, at the latest when the timeout
        expires.

        `timeout_seconds` defaults to the clients' timeout. As with a real cluster, a refused connection is the only
        network error that proves that the operation had no effect.
        """
        world = self._world
        target = self._hosts[replica]
        request = _SimulatedRequest(target, world.new_token(), client, number, on_outcome)
        world.monitor.sent(client, number)
        mode = world.network.send(target.client_requests, client, encode(operation), request.arrive, client, number)
        if mode is Mode.REFUSE:
            world.loop.call_later(MILLISECOND // 2, request.finish, Outcome.fail(REFUSED))
        elif mode is Mode.RESET:
            world.loop.call_later(MILLISECOND // 2, request.finish, CONNECTION_CLOSED)
        elif timeout_seconds is None:
            world.loop.call_later(self._timeout_ns, request.finish, self._timed_out)
        else:
            timed_out = Outcome.info(no_response(timeout_seconds))
            world.loop.call_later(round(timeout_seconds * SECOND), request.finish, timed_out)

    def request_membership_change(
        self, replica: str, operation: Operation, seconds: float, on_outcome: OnOutcome
    ) -> None:
        """Send a membership change request directly to a replica, bypassing the network. `on_outcome` is called exactly
        once.
        """
        world = self._world
        target = self._hosts[replica]
        token = -world.new_token()
        is_finished = False

        def finish(outcome: Outcome) -> None:
            nonlocal is_finished
            if not is_finished:
                is_finished = True
                target.forget(token)
                on_outcome(outcome)

        world.loop.call_later(MILLISECOND // 2, target.receive_change, token, operation, finish)
        world.loop.call_later(round(seconds * SECOND), finish, Outcome.info(no_response(seconds)))


class _SimulatedRequest:
    """A client request that is waiting for its outcome. Only the first outcome is reported."""

    __slots__ = ("_arrived", "_client", "_number", "_on_outcome", "_replica", "token")

    def __init__(self, replica: SimulatedReplica, token: int, client: str, number: int, on_outcome: OnOutcome) -> None:
        self.token = token
        self._client = client
        self._number = number
        self._arrived = False
        self._replica = replica
        self._on_outcome: OnOutcome | None = on_outcome

    def arrive(self, client: str, number: int, text: bytes) -> None:
        """Deliver the operation to the replica. Duplicates are dropped, as in TCP. Otherwise a duplicate could take
        effect although the client received `fail`.
        """
        if not self._arrived:
            self._arrived = True
            self._replica.receive_request(client, number, self.token, self.finish, text)

    def finish(self, outcome: Outcome) -> None:
        on_outcome, self._on_outcome = self._on_outcome, None
        if on_outcome is not None:
            self._replica.forget(self.token)
            self._replica.world.monitor.ended(self._replica.id, self._client, self._number, outcome)
            on_outcome(outcome)
        elif outcome.type == "ok":
            self._replica.world.note_late_success(self.token)
