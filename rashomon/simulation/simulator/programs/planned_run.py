"""Executes a `FailoverPlan`: sends its operations and injects its faults as the elections of a program unfold.

This module also infers the leader and the candidate of a cluster of programs from the messages that its nodes send.

Programs report no roles. A wrong guess only aims a fault badly, and never affects a verdict.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Literal

from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.ordering import StepOrder
from rashomon.harness.engine.phases import Phases
from rashomon.harness.engine.runtime import Tasks
from rashomon.harness.spec.failover import (
    AwaitedEvent,
    FailoverPlan,
    FaultStep,
    HoldStep,
    NodeRole,
    OperationStep,
    WaitStep,
)
from rashomon.harness.spec.run import ScenarioSpec
from rashomon.harness.workloads.client_process import ClientProcess, Task
from rashomon.node.machine import Operation
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.world import BaseWorld

_STEP_NS = 3_000
"""The time between two steps. A scenario can repeat the order of the steps only if their times differ."""

_BROADCAST_NS = 2 * MILLISECOND
"""Messages of one type to all peers count as a broadcast if they are sent within this time."""


class _PlannedClient(ClientProcess):
    """Performs `operation` each time that it is run. It is reused only after a success, since a failure needs a backoff."""

    operation: Operation
    on_completion: Callable[[], None]
    is_reusable = False

    def run(self) -> Task[None]:
        self.is_reusable = False
        outcome = yield from self.perform(self.operation)
        self.is_reusable = outcome is not None and outcome.type == "ok"
        self.on_completion()


class PlannedClients(Clients):
    """Clients that are created as the plan needs them."""

    def _initial_clients(self, scenario: ScenarioSpec | None, order: StepOrder | None) -> list[ClientProcess]:
        self._clients_by_node: dict[str, list[_PlannedClient]] = {node: [] for node in self.context.replicas}
        return []

    def submit(self, node: str, operation: Operation, on_completion: Callable[[], None]) -> None:
        """Send an operation from an idle or new client of the node. Skip it if the number of clients is at its limit."""
        client = next((client for client in self._clients_by_node[node] if client.is_reusable), None)
        if client is None:
            if len(self._clients) == self._spec.concurrency:
                on_completion()
                return
            client = _PlannedClient(self.context, len(self._clients), moves=False)
            client.selector.select(node)
            self._clients.append(client)
            self._clients_by_node[node].append(client)
        client.operation = operation
        client.on_completion = on_completion
        self._tasks.start(client.name, client.run())


class PlannedPhases(Phases):
    """The phases of a run that ends with its plan. Like a scenario, a plan has its own final reads."""

    clients_class = PlannedClients
    clients: PlannedClients
    executor: PlanExecutor

    def _work(self) -> None:
        self.executor.start()
        self._runtime.wait(self._spec.duration_seconds, lambda: self.executor.is_done, self._tick)

    def _heal(self) -> None:
        self.executor.stop(self._healing_seconds)
        super()._heal()

    def _await_recovery(self) -> bool:
        return False


class PlanExecutor:
    """Takes the steps of a plan one after another, on the event loop. Faults end at `end_seconds` at the latest."""

    def __init__(self, plan: FailoverPlan, world: BaseWorld, phases: PlannedPhases, end_seconds: float) -> None:
        self.is_done = False
        self._world = world
        self._phases = phases
        self._end_seconds = end_seconds
        self._nodes = list(world.parts)
        self._elections = ElectionObserver(self._nodes, plan.leader_messages)
        self._holder = world.network.allow_holding()
        self._steps = self._take_steps(plan)
        self._awaited: WaitStep | None = None
        self._wait_number = 0
        """Identifies the current wait, so that the time limit of an earlier wait can be ignored."""
        self._has_leader = False
        self._pending: set[object] = set()
        """A token for each request whose response the event `responses` waits for."""
        self._faults: list[Tasks] = []
        self._outages: dict[str, Tasks] = {}
        """The faults that last until the step `heal`, by node, with the oldest first."""

    def start(self) -> None:
        self._world.on_replica_event = self._on_replica_event
        self._advance()

    def stop(self, timeout_seconds: float) -> None:
        """Skip the remaining steps, and heal all faults."""
        self.is_done = True
        for fault in self._faults:
            fault.stop()
        for fault in self._faults:
            fault.join(timeout_seconds)

    def _advance(self) -> None:
        self.is_done = self.is_done or not next(self._steps, False)

    def _take_steps(self, plan: FailoverPlan) -> Iterator[bool]:
        """Yield after each step, once the next call of `_advance` is arranged."""
        for steps in plan.rounds:
            self._pending.clear()
            for step in steps:
                if isinstance(step, WaitStep):
                    self._wait(step)
                    yield True
                    continue
                if isinstance(step, OperationStep):
                    self._request(step)
                elif isinstance(step, FaultStep):
                    self._inject(step)
                elif isinstance(step, HoldStep):
                    self._holder.hold(self._node(step.node))
                elif step.do == "release":
                    self._holder.release(self._outages)
                else:
                    self._heal()
                self._world.loop.call_later(_STEP_NS, self._advance)
                yield True

    def _node(self, role: NodeRole) -> str:
        elections = self._elections
        if role == "follower":
            return min(self._nodes, key=lambda node: (node == elections.leader, node in self._outages))
        return {"leader": elections.leader, "previous": elections.previous, "candidate": elections.candidate}[role]

    # ---- waiting

    def _wait(self, step: WaitStep) -> None:
        self._awaited = step
        is_over = {"leader": self._has_leader, "responses": not self._pending}.get(step.until)
        self._world.loop.call_later(0 if is_over else round(step.seconds * SECOND), self._end_wait, self._wait_number)

    def _end_wait(self, number: int) -> None:
        if number == self._wait_number:
            self._wait_number += 1
            self._awaited = None
            self._world.loop.call_later(_STEP_NS, self._advance)

    def _notify(self, event: AwaitedEvent) -> None:
        if self._awaited is not None and self._awaited.until == event:
            self._end_wait(self._wait_number)

    def _on_replica_event(self, event: str, kind: str, node: str, peer: str, content: bytes) -> None:
        if node == peer:  # a response to a client
            return
        role = self._elections.observe(kind, node, peer, self._world.loop.now) if event == "send" else None
        if node in self._outages:
            return
        if role is not None:
            self._has_leader = self._has_leader or role == "leader"
            self._notify(role)
        elif event == "send" and peer == self._elections.candidate:
            self._notify("vote")
        if node == self._elections.leader:
            self._notify("send" if event == "send" else "deliver")

    # ---- requests and faults

    def _request(self, step: OperationStep) -> None:
        node = self._node(step.node)
        token = object()
        if node not in self._outages:
            self._pending.add(token)
        self._phases.clients.submit(node, step.operation, partial(self._on_completion, token))

    def _on_completion(self, token: object) -> None:
        self._pending.discard(token)
        if not self._pending:
            self._notify("responses")

    def _inject(self, step: FaultStep) -> None:
        node = self._node(step.node)
        now = self._world.time_ns / SECOND
        is_last_follower = step.node == "follower" and len(self._outages) + 2 >= len(self._nodes)
        if node in self._outages or (is_last_follower and step.seconds is None):
            return
        until = self._end_seconds if step.seconds is None else now + step.seconds
        planned = PlannedInjection(now, until, step.fault, {**step.options, "target": node}, 0, 0)
        fault = self._phases.clients.runtime.tasks()
        fault.start(step.fault, self._phases.nemesis.inject_after(planned, None))
        self._faults.append(fault)
        if step.seconds is None:
            self._outages[node] = fault
        if node == self._elections.leader:
            self._has_leader = False

    def _heal(self) -> None:
        while self._outages and 2 * (len(self._outages) + 1) >= len(self._nodes):
            self._outages.pop(next(iter(self._outages))).stop()


class ElectionObserver:
    """A node is a candidate if it broadcasts anything but a leader's messages, and has won when it sends one of those.

    A leader that is cut off keeps sending, so its messages alone do not show an election.
    """

    def __init__(self, nodes: Sequence[str], leader_messages: Collection[str]) -> None:
        self.leader = self.previous = self.candidate = nodes[0]
        self._peer_count = len(nodes) - 1
        self._leader_messages = leader_messages
        self._may_win = set(nodes)
        self._broadcasts: dict[tuple[str, str], tuple[int, set[str]]] = {}
        """The start time and the receivers of the latest messages, by sender and type."""

    def observe(self, kind: str, sender: str, receiver: str, now_ns: int) -> Literal["leader", "candidate"] | None:
        """Take note of a message between two nodes. Return the sender's role if the message shows that it is new."""
        if kind in self._leader_messages:
            if sender not in self._may_win:
                return None
            self._may_win.remove(sender)
            if sender != self.leader:
                self.leader, self.previous = sender, self.leader
            return "leader"
        began_ns, receivers = self._broadcasts.pop((sender, kind), (now_ns, set()))
        if now_ns - began_ns > _BROADCAST_NS:
            began_ns = now_ns
            receivers = set()
        receivers.add(receiver)
        if len(receivers) < self._peer_count:
            self._broadcasts[sender, kind] = began_ns, receivers
            return None
        self._may_win.add(sender)
        self.candidate = sender
        return "candidate"
