"""Everything that exists in a simulated run: virtual time, the network, the replicas, and the checker of their invariants."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable

from rashomon.faults.cluster import Mode
from rashomon.faults.partitions import Partition
from rashomon.faults.randomness import random_share_for
from rashomon.harness.invariants.monitor import Act, InvariantMonitor
from rashomon.harness.invariants.observations import InvariantChecker, InvariantViolation
from rashomon.harness.invariants.service import model_of
from rashomon.harness.simulator.event_loop import MAX_EVENTS, MILLISECOND, SECOND, EventLoop
from rashomon.harness.simulator.network import VirtualNetwork
from rashomon.harness.simulator.replica import CLOSED, OnOutcome, ReplicaIo, SimulatedReplica
from rashomon.harness.simulator.trace import Trace
from rashomon.harness.spec import RunSpec
from rashomon.node.bugs import with_bugs
from rashomon.node.codec import encode
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.observations import Observation
from rashomon.node.protocol import Outcome, Protocol

REFUSED = "connection refused"

MIN_REPLICAS_TO_LOSE_ONE = 3
_TRIED_READS = (8, 64, 512)
_LAST_CHANGES = 100

OnReplicaEvent = Callable[[str, str, str, str], None]
"""Called with the event (see `rashomon.harness.spec.Trigger`), the type of the message or record, the replica and its peer."""


class World:
    """Everything of one simulated run. Its replicas are not started yet."""

    def __init__(self, spec: RunSpec, *, trace: Trace | None = None, stop_at_violation: bool = False) -> None:
        self.spec = spec
        self.seed = spec.seed
        self.loop = EventLoop(MAX_EVENTS)
        self.trace = trace
        self.begun = False
        self.began_ns = 0
        """When the run began, after the setup. Times in the history and the trace count from here."""
        self.protocol: type[Protocol] = with_bugs(spec.system.name, spec.system.bugs)
        self._options = self.protocol.Options.model_validate(spec.system.options)
        self.needs_all = self.protocol.needs_all(self._options)
        self._machine = MACHINES[spec.machine]
        self.machine_problem = self._machine().problem
        self.is_query = self._machine.is_query
        self.invariants = InvariantChecker(
            self._machine.is_query, self._machine.weakly_durable, lambda name, peer: self.replicas[name].silence(peer)
        )
        self.on_violation: Callable[[InvariantViolation], None] = lambda violation: None
        self.on_replica_event: OnReplicaEvent | None = None
        self.late_success_ns: int | None = None
        """When an `ok` last came after its client had given up, for a request since `watch_for_late_successes`."""
        self._unwatched_requests = 0
        self._stop_at_violation = stop_at_violation
        self._reported_violations = 0
        self._requests = 0
        self._reads = 0
        self.last_changes: deque[Operation] = deque(maxlen=_LAST_CHANGES)
        """The last operations of clients that may change the state."""
        self._tries_reads = (
            # A majority that goes on while the others are cut off may change everything that these could answer.
            not self.needs_all
            and self.protocol.consistency.startswith("linearizable")
            and spec.replicas >= MIN_REPLICAS_TO_LOSE_ONE
            and spec.simulation.liveness_seconds > 0
            and Partition.name in spec.allowed_faults
        )
        self._timeout_ns = round(spec.clients.timeout_seconds * SECOND)
        self._timed_out = Outcome.info(f"no answer within {spec.clients.timeout_seconds:g} s")
        names = spec.replica_names
        self.parts = spec.part_of
        model = model_of(spec.workload.name)
        self.judge = InvariantMonitor(
            self.protocol, self._machine, self._options, names, self.invariants, model, spec.first_members
        )
        self.judge.use_clocks(
            lambda name: self.replicas[name].elapsed_seconds(),
            lambda name, query, at: self.replicas[name].answers_alone(query, at),
        )
        overrides = spec.scenario.messages if spec.scenario else {}
        self.network = VirtualNetwork(self.loop, spec.seed, spec.simulation, names, overrides, trace)
        self.replicas: dict[str, SimulatedReplica] = {}
        for name in names:
            self.replicas[name] = SimulatedReplica(self, name, tuple(peer for peer in names if peer != name))

    @property
    def time_ns(self) -> int:
        """Nanoseconds since the run began; below 0 during the setup."""
        return self.loop.now - self.began_ns

    def begin(self) -> None:
        """The setup is over, and the run begins."""
        self.begun = self.network.begun = True
        self.began_ns = self.network.began_ns = self.loop.now
        if self.trace is not None:
            for step in self.trace.steps:
                step["time"] -= self.began_ns

    # ---- for replicas

    def is_read_tried(self, operation: Operation) -> bool:
        """Whether to try this operation on a copy of its replica: the 8th, 64th and 512th read, since a copy takes time."""
        if not self._tries_reads:
            return False
        if not self._machine.is_query(operation):
            self.last_changes.append(operation)
            return False
        self._reads += 1
        return self._reads in _TRIED_READS

    def note_late_success(self, token: int) -> None:
        if token > self._unwatched_requests:
            self.late_success_ns = self.time_ns

    def make_protocol(self, io: ReplicaIo, is_judged: bool = True) -> Protocol:
        executions = self.judge.executions if is_judged else None
        machine = self._machine() if executions is None else executions.make_machine(io.id)
        return self.protocol(io, machine, self._options)

    def natural_skew(self, replica: str) -> tuple[float, float]:
        """Return offset and rate of the replica's clock without any fault."""
        settings = self.spec.simulation
        offset = settings.clock_offset_seconds * random_share_for(self.seed, "clock offset", replica)
        # Clocks are right or as wrong as they may be: two that drift apart, or one alone, show more than many that drift a bit.
        direction = int(3.0 * random_share_for(self.seed, "clock drift", replica)) - 1
        return offset, 1.0 + settings.clock_drift * direction

    def observe(self, replica: str, observations: Iterable[Observation]) -> None:
        """Check the observations that the replica reports after a turn, when the turn is durable."""
        self.invariants.observe(self.time_ns, replica, observations)
        if len(self.invariants.violations) != self._reported_violations:
            self._report_violations()

    def judge_turn(self, replica: str, acts: Iterable[Act], acted_at: float) -> None:
        """Judge what the replica did in a turn, when the turn is durable."""
        self.judge.judge(self.time_ns, replica, acts, acted_at)
        if len(self.invariants.violations) != self._reported_violations:
            self._report_violations()

    def end_run(self) -> None:
        """Judge what is known only at the end."""
        self.judge.end_run(self.time_ns)
        self._report_violations()

    def _report_violations(self) -> None:
        for violation in self.invariants.violations[self._reported_violations :]:
            self._reported_violations += 1
            self.on_violation(violation)
            if self.trace is not None:
                self.trace.add(
                    self.time_ns, "broken", violation.replicas[-1] if violation.replicas else "",
                    invariant=violation.invariant, text=violation.sentence, replicas=list(violation.replicas),
                )  # fmt: skip
            if self._stop_at_violation:
                self.loop.stop()

    # ---- for clients

    def watch_for_late_successes(self) -> None:
        self.late_success_ns, self._unwatched_requests = None, self._requests

    def send(
        self,
        replica: str,
        client: str,
        number: int,
        operation: Operation,
        on_outcome: OnOutcome,
        timeout_seconds: float | None = None,
    ) -> None:
        """Send an operation once. `on_outcome` is called once, at the latest when the timeout expires: by default the clients'.

        As in `systems/shipped_client.py`, only a refused connection proves that the operation had no effect.
        """
        self._requests += 1
        target = self.replicas[replica]
        request = _PendingRequest(target, self._requests, client, number, on_outcome)
        self.judge.sent(client, number)
        mode = self.network.send(target.client_requests, client, encode(operation), request.arrive, client, number)
        if mode is Mode.REFUSE:
            self.loop.call_later(MILLISECOND // 2, request.finish, Outcome.fail(REFUSED))
        elif mode is Mode.RESET:
            self.loop.call_later(MILLISECOND // 2, request.finish, Outcome.info(CLOSED))
        elif timeout_seconds is None:
            self.loop.call_later(self._timeout_ns, request.finish, self._timed_out)
        else:
            no_answer = Outcome.info(f"no answer within {timeout_seconds:g} s")
            self.loop.call_later(round(timeout_seconds * SECOND), request.finish, no_answer)

    def ask_for_change(self, replica: str, operation: Operation, seconds: float, on_outcome: OnOutcome) -> None:
        """Ask a replica that another one joins or leaves, directly, as an administrator would. `on_outcome` is called once."""
        self._requests += 1
        request = _PendingChange(self.replicas[replica], -self._requests, on_outcome)
        self.loop.call_later(MILLISECOND // 2, request.arrive, operation)
        self.loop.call_later(round(seconds * SECOND), request.finish, Outcome.info(f"no answer within {seconds:g} s"))


class _PendingChange:
    """A change of members that a replica was asked for. Its first outcome counts."""

    __slots__ = ("_on_outcome", "_replica", "_token")

    def __init__(self, replica: SimulatedReplica, token: int, on_outcome: OnOutcome) -> None:
        self._replica = replica
        self._token = token
        self._on_outcome: OnOutcome | None = on_outcome

    def arrive(self, operation: Operation) -> None:
        self._replica.receive_change(self._token, operation, self.finish)

    def finish(self, outcome: Outcome) -> None:
        on_outcome, self._on_outcome = self._on_outcome, None
        if on_outcome is not None:
            self._replica.forget(self._token)
            on_outcome(outcome)


class _PendingRequest:
    """An operation that was sent. Its first outcome counts."""

    __slots__ = ("_arrived", "_client", "_number", "_on_outcome", "_replica", "token")

    def __init__(self, replica: SimulatedReplica, token: int, client: str, number: int, on_outcome: OnOutcome) -> None:
        self.token = token
        self._client = client
        self._number = number
        self._arrived = False
        self._replica = replica
        self._on_outcome: OnOutcome | None = on_outcome

    def arrive(self, client: str, number: int, text: bytes) -> None:
        """Deliver the operation to the replica. A duplicate is dropped, as TCP does: otherwise a `fail` would prove nothing."""
        if not self._arrived:
            self._arrived = True
            self._replica.receive_request(client, number, self.token, self.finish, text)

    def finish(self, outcome: Outcome) -> None:
        on_outcome, self._on_outcome = self._on_outcome, None
        if on_outcome is not None:
            self._replica.forget(self.token)
            self._replica.world.judge.ended(self._replica.id, self._client, self._number, outcome)
            on_outcome(outcome)
        elif outcome.type == "ok":
            self._replica.world.note_late_success(self.token)
