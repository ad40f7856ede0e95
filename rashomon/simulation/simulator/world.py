"""The environment that simulated replicas share: virtual time, the network, the trace and the invariant monitor.

The world does not hold the replicas. `rashomon.simulation.simulator.cluster` creates them, and they use the world.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NoReturn

from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.trace import Trace
from rashomon.common.errors import RashomonError
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.randomness import random_share_for
from rashomon.harness.invariants.monitor import InvariantMonitor, RecordedAction
from rashomon.harness.invariants.observations import InvariantChecker, InvariantViolation, Silence
from rashomon.harness.invariants.service import model_of
from rashomon.harness.spec.run import RunSpec, SimulationSpec
from rashomon.node.bugs import with_bugs
from rashomon.node.consistency import ConsistencyLevel
from rashomon.node.machine import Machine, Operation
from rashomon.node.machines import MACHINES
from rashomon.node.observations import Observation
from rashomon.node.protocol import SPARE, Io, Protocol, ProtocolOptions
from rashomon.simulation.simulator.event_loop import MAX_EVENTS, EventLoop
from rashomon.simulation.simulator.network import DeliveryOverrides, VirtualNetwork

MIN_REPLICAS_TO_LOSE_ONE = 3
_TRIED_READS = (8, 64, 512)
_LAST_CHANGES = 100

OnReplicaEvent = Callable[[str, str, str, str, bytes], None]
"""The type of a callback for trigger events. It takes the event (see `rashomon.harness.spec.trigger.Trigger`), the type of the
message or record, the replica, its peer, and the encoded message or record.
"""


class ProtocolBug(RashomonError):
    """A user's protocol has misused its interface, so that the simulation cannot continue.

    This is neither `BadInput` nor `RunFailed`, which `explore` and `shrink` treat as a run without a finding.
    """


class BaseWorld:
    """The time, the network and the trace of one simulated run, whether its replicas are protocols or programs."""

    def __init__(
        self,
        loop: EventLoop,
        parts: Mapping[str, str],
        seed: int,
        settings: SimulationSpec,
        overrides: DeliveryOverrides | None = None,
        trace: Trace | None = None,
    ) -> None:
        """`parts` maps each replica's name to its purpose, such as `server`."""
        self.seed = seed
        self.settings = settings
        self.parts = dict(parts)
        self.first_members = tuple(name for name, part in parts.items() if part != SPARE)
        self.loop = loop
        self.trace = trace
        self.begun = False
        self.began_ns = 0
        """The virtual time at which the setup ended and the run began. Times in the history and the trace are relative
        to it.
        """
        self.protocol_bug: ProtocolBug | None = None
        """The first error that `fail` raised, or None."""
        self.on_replica_event: OnReplicaEvent | None = None
        self.network = VirtualNetwork(loop, seed, settings, tuple(parts), overrides, trace)

    @property
    def time_ns(self) -> int:
        """The nanoseconds of virtual time since the run began. It is negative during the setup."""
        return self.loop.now - self.began_ns

    def begin(self) -> None:
        """Mark the end of the setup and the start of the run, which becomes time 0 in the history and the trace."""
        self.begun = self.network.begun = True
        self.began_ns = self.network.began_ns = self.loop.now
        if self.trace is not None:
            self.trace.shift(-self.began_ns)

    def add_step(self, step_kind: str, replica: str, /, **more: object) -> None:
        """Add a step to the trace, if the run is traced."""
        if self.trace is not None:
            self.trace.add(self.time_ns, step_kind, replica, **more)

    def fail(self, error: ProtocolBug) -> NoReturn:
        """Stop the run because of a bug in the user's protocol or program.

        The error is also stored, because the nemesis would catch it and record it as a failed fault injection.
        """
        self.protocol_bug = self.protocol_bug or error
        self.loop.stop()
        raise self.protocol_bug


class World(BaseWorld):
    """Everything that the replicas of a protocol share in one simulated run."""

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
        traces_roles: bool = False,
        allows_partitions: bool = False,
        stop_at_violation: bool = False,
    ) -> None:
        """`parts` maps each replica's name to its purpose, such as `server`. `model` specifies the correct results of
        `machine`.

        With `allows_partitions`, some reads are also tested on an isolated copy of their replica: see `is_read_tried`.
        """
        super().__init__(EventLoop(MAX_EVENTS), parts, seed, settings, overrides, trace)
        self.traces_roles = trace is not None and traces_roles
        """Whether the trace has each change of role. This needs a status after every turn, which is slow for a long run."""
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
        self.on_turn: Callable[[Protocol], None] | None = None
        """An optional callback that runs after a protocol has handled a batch of events, before their records are synced."""
        self.on_crash: Callable[[Exception], None] = lambda error: None
        """Called with an exception that a handler raised, before the replica exits."""
        self.message_filter: Callable[[str, str, str, bytes], bool] | None = None
        """An optional filter for outgoing messages. It takes the sender, receiver, type and encoded message, and
        returns whether to send it.
        """
        self.late_success_ns: int | None = None
        """The time of the last `ok` that came after its client had timed out. Only requests sent since
        `watch_for_late_successes` count.
        """
        self._unwatched_requests = 0
        self._stop_at_violation = stop_at_violation
        self._reported_violations = 0
        self._requests = 0
        self._reads = 0
        self.last_changes: deque[Operation] = deque(maxlen=_LAST_CHANGES)
        """The most recent client operations that may change the state."""
        self._tries_reads = (
            # A majority can make progress while the other replicas are cut off, which can make their reads stale.
            not self.needs_all
            and ConsistencyLevel.parse(self.protocol.consistency) is ConsistencyLevel.LINEARIZABLE
            and len(parts) >= MIN_REPLICAS_TO_LOSE_ONE
            and settings.liveness_seconds > 0
            and allows_partitions
        )
        names = tuple(parts)
        self.monitor = InvariantMonitor(protocol, machine, options, names, self.invariants, model, self.first_members)

    @classmethod
    def from_spec(cls, spec: RunSpec, *, trace: Trace | None = None, stop_at_violation: bool = False) -> World:
        """Create the world for a `RunSpec`."""
        protocol = with_bugs(spec.system.name, spec.system.bugs)
        return cls(
            protocol,
            protocol.Options.model_validate(spec.system.options),
            MACHINES[spec.machine],
            spec.part_by_replica,
            spec.seed,
            spec.simulation,
            model=model_of(spec.workload.name),
            overrides=spec.scenario.messages if spec.scenario else None,
            traces_roles=spec.scenario is not None,
            trace=trace,
            allows_partitions=any(recorded_fault_traits(fault).isolation is not None for fault in spec.allowed_faults),
            stop_at_violation=stop_at_violation,
        )

    def use_clocks(
        self, silence: Silence, clock: Callable[[str], float], replies_when_isolated: Callable[[str, Any, float], bool]
    ) -> None:
        """Give the time-related invariants access to the replicas' clocks. Each function takes a replica's name first."""
        self._silence = silence
        self.monitor.use_clocks(clock, replies_when_isolated)

    # ---- for replicas

    def is_read_tried(self, operation: Operation) -> bool:
        """Return whether to test for a stale read by sending this operation to an isolated copy of its replica.

        The test applies only to a linearizable protocol that must tolerate a cut-off minority in this run. Copying is
        slow, so only the 8th, 64th and 512th reads are tested.
        """
        if not self._tries_reads:
            return False
        if not self._machine.is_query(operation):
            self.last_changes.append(operation)
            return False
        self._reads += 1
        return self._reads in _TRIED_READS

    def fail_protocol(self, message: str) -> NoReturn:
        self.fail(ProtocolBug(message))

    def note_late_success(self, token: int) -> None:
        if token > self._unwatched_requests:
            self.late_success_ns = self.time_ns

    def make_protocol(self, io: Io, is_monitored: bool = True) -> Protocol:
        executions = self.monitor.executions if is_monitored else None
        machine = self._machine() if executions is None else executions.make_machine(io.id)
        return self.protocol(io, machine, self._options)

    def natural_skew(self, replica: str) -> tuple[float, float]:
        """Return the offset and rate that the replica's clock has when no fault affects it."""
        settings = self.settings
        offset = settings.clock_offset_seconds * random_share_for(self.seed, "clock offset", replica)
        # Each clock is either exact or at the drift limit, because extreme differences expose more bugs than small
        # differences.
        direction = int(3.0 * random_share_for(self.seed, "clock drift", replica)) - 1
        return offset, 1.0 + settings.clock_drift * direction

    def observe(self, replica: str, observations: Iterable[Observation]) -> None:
        """Check the observations that a replica reports after its records have become durable."""
        self.invariants.observe(self.time_ns, replica, observations)
        if len(self.invariants.violations) != self._reported_violations:
            self._report_violations()

    def check_actions(self, replica: str, actions: Iterable[RecordedAction], acted_at: float) -> None:
        """Check a replica's recorded actions against the invariants, after its records have become durable."""
        self.monitor.check_actions(self.time_ns, replica, actions, acted_at)
        if len(self.invariants.violations) != self._reported_violations:
            self._report_violations()

    def end_run(self) -> None:
        """Check the invariants that can only be decided at the end of the run."""
        self.monitor.end_run(self.time_ns)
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
        self.late_success_ns = None
        self._unwatched_requests = self._requests

    def new_token(self) -> int:
        """Return a unique token for the next request. Tokens count up from 1."""
        self._requests += 1
        return self._requests
