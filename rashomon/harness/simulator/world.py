"""The environment of simulated replicas: virtual time, the network, the trace, and the monitor of their invariants.

The world holds no replicas. They use it, and `rashomon.harness.simulator.cluster` creates them.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from rashomon.faults.randomness import random_share_for
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.fault_catalogue import recorded_fault_traits
from rashomon.harness.invariants.monitor import Act, InvariantMonitor
from rashomon.harness.invariants.observations import InvariantChecker, InvariantViolation, Silence
from rashomon.harness.invariants.service import model_of
from rashomon.harness.simulator.event_loop import MAX_EVENTS, EventLoop
from rashomon.harness.simulator.network import DeliveryOverrides, VirtualNetwork
from rashomon.harness.simulator.trace import Trace
from rashomon.harness.spec import RunSpec, SimulationSpec
from rashomon.node.bugs import with_bugs
from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from rashomon.node.observations import Observation
from rashomon.node.protocol import SPARE, Io, Protocol, ProtocolOptions

MIN_REPLICAS_TO_LOSE_ONE = 3
_TRIED_READS = (8, 64, 512)
_LAST_CHANGES = 100

OnReplicaEvent = Callable[[str, str, str, str], None]
"""Called with the event (see `rashomon.harness.spec.Trigger`), the type of the message or record, the replica and its peer."""


class World:
    """Everything that the replicas of one simulated run share."""

    def __init__(
        self,
        protocol: type[Protocol],
        options: ProtocolOptions,
        machine: type[Machine],
        parts: Mapping[str, str],
        seed: int,
        settings: SimulationSpec,
        *,
        model: Model | None = None,
        overrides: DeliveryOverrides | None = None,
        trace: Trace | None = None,
        allows_partitions: bool = False,
        stop_at_violation: bool = False,
    ) -> None:
        """`parts` maps the name of every replica to its part. `model` specifies what `machine` must answer.

        With `allows_partitions`, some reads are also tried on an isolated copy of their replica: see `is_read_tried`.
        """
        self.seed = seed
        self.settings = settings
        self.parts = dict(parts)
        self.first_members = tuple(name for name, part in parts.items() if part != SPARE)
        self.loop = EventLoop(MAX_EVENTS)
        self.trace = trace
        self.begun = False
        self.began_ns = 0
        """When the run began, after the setup. Times in the history and the trace count from here."""
        self.protocol = protocol
        self._options = options
        self.needs_all = self.protocol.needs_all(self._options)
        self._machine = machine
        self.machine_problem = self._machine().problem
        self.is_query = self._machine.is_query
        self._silence: Silence = lambda name, peer: math.inf
        self.invariants = InvariantChecker(
            self._machine.is_query, self._machine.weakly_durable, lambda name, peer: self._silence(name, peer)
        )
        self.on_violation: Callable[[InvariantViolation], None] = lambda violation: None
        self.on_replica_event: OnReplicaEvent | None = None
        self.on_turn: Callable[[Protocol], None] | None = None
        """Called when a protocol has run the handlers of a turn, before their records are synced."""
        self.on_crash: Callable[[Exception], None] = lambda error: None
        """Called with an exception that a handler raised, before the replica exits."""
        self.message_filter: Callable[[str, str, str, bytes], bool] | None = None
        """Called with sender, receiver, type and text of a message that leaves a replica. Returns whether to send it."""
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
            and ConsistencyLevel.parse(self.protocol.consistency) is ConsistencyLevel.LINEARIZABLE
            and len(parts) >= MIN_REPLICAS_TO_LOSE_ONE
            and settings.liveness_seconds > 0
            and allows_partitions
        )
        names = tuple(parts)
        self.judge = InvariantMonitor(protocol, machine, options, names, self.invariants, model, self.first_members)
        self.network = VirtualNetwork(self.loop, seed, settings, names, overrides, trace)

    @classmethod
    def from_spec(cls, spec: RunSpec, *, trace: Trace | None = None, stop_at_violation: bool = False) -> World:
        """Return the world of a run."""
        protocol = with_bugs(spec.system.name, spec.system.bugs)
        return cls(
            protocol,
            protocol.Options.model_validate(spec.system.options),
            MACHINES[spec.machine],
            spec.part_of,
            spec.seed,
            spec.simulation,
            model=model_of(spec.workload.name),
            overrides=spec.scenario.messages if spec.scenario else None,
            trace=trace,
            allows_partitions=any(recorded_fault_traits(fault).isolation is not None for fault in spec.allowed_faults),
            stop_at_violation=stop_at_violation,
        )

    def use_clocks(
        self, silence: Silence, clock: Callable[[str], float], answers_alone: Callable[[str, Any, float], bool]
    ) -> None:
        """Let the invariants about time read the clocks of the replicas. The first argument of each function is a replica."""
        self._silence = silence
        self.judge.use_clocks(clock, answers_alone)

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

    def make_protocol(self, io: Io, is_judged: bool = True) -> Protocol:
        executions = self.judge.executions if is_judged else None
        machine = self._machine() if executions is None else executions.make_machine(io.id)
        return self.protocol(io, machine, self._options)

    def natural_skew(self, replica: str) -> tuple[float, float]:
        """Return offset and rate of the replica's clock without any fault."""
        settings = self.settings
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

    def new_token(self) -> int:
        """Return the number of the next request, counted from 1."""
        self._requests += 1
        return self._requests
