"""Carries the requests of clients and of the administrator to simulated replicas, and times them out."""

from __future__ import annotations

from collections.abc import Mapping

from rashomon.faults.cluster import Mode
from rashomon.harness.history.operation_errors import REFUSED, no_response
from rashomon.node.codec import encode
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.replica import CONNECTION_CLOSED, OnOutcome, SimulatedReplica
from rashomon.simulation.simulator.world import World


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
        world, target = self._world, self._hosts[replica]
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
        world, target = self._world, self._hosts[replica]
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
