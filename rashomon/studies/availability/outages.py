"""Measures how long a simulated cluster cannot serve writes while its replicas are killed and restarted.

A client writes once per second, and five times per second just after a kill, a restart or an outage. While it gets no
acknowledgment, it sends further writes to all replicas. An outage lasts from the first of these writes until the first
`ok`.

The same cluster is used for all spans (the intervals between kills and restarts), so its leader and logs reflect the
earlier failures. Once the cluster is in a steady state, the rest of the span is skipped, and the next kill or restart
follows early.

    real time    kill |xx-----.....................| restart |x-----..........| kill     x  outage
    simulated    kill |xx-----| restart |x-----| kill                                    .  skipped

Skipped time counts as an outage if the cluster was unavailable when the skip began.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from rashomon.checking.history.operations import TRANSACTION
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.spec.run import Named, RunSpec, SimulationSpec, SystemSpec
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome, Status
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.cluster import SimulatedCluster
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, TooManyEvents
from rashomon.simulation.simulator.world import World
from rashomon.studies.availability.failures import Failures, Span

CAUSES = {
    "detection": "failover time: the other replicas detect the failure and continue without that replica",
    "lease": "the other replicas have detected the failure, and wait for the failed replica's lease to expire",
    "replay": "a standby replays its log",
    "repair": "no write can succeed until a failed replica is repaired",
    "other": "a replica rejoins, or the client looks for the leader",
}

Downtime = dict[str, float]
"""The seconds during which no write was acknowledged, keyed by cause (see `CAUSES`)."""

_WRITES = {  # for each state machine: the write function, and a workload that uses the machine
    "kv": ("write", "register"),
    "transactions": (TRANSACTION, "rw-register"),
    "write-once": ("write", "write-once"),
}
# An outage must span several writes, because `quorum` can leave some writes pending while it acknowledges others.
_MIN_OUTAGE_NS = 150 * MILLISECOND
_STEADY_NS = (
    2 * SECOND
)  # after serving writes for this long, the cluster is assumed to stay available until the next span
_BLOCKED_NS = 10 * SECOND  # after an outage this long, the cluster is assumed to stay unavailable until the next span
_RETRY_NS = 20 * MILLISECOND  # the delay before a rejected write is retried
_PATIENCE_NS = 250 * MILLISECOND  # how long to wait for a replica's response before sending it another write
_BACKOFF_AFTER_NS = 2 * SECOND  # in a longer outage the two delays above grow, because simulating a write takes time


class SpanResult(NamedTuple):
    """The downtime that was measured between one kill or restart and the next, and the cluster's state at the end."""

    lost: Downtime
    steady_after_seconds: float | None
    """The time after which the cluster's availability stopped changing, or None if the span ended before that."""
    is_blocked: bool
    """Whether the span ended during a long outage."""


@dataclass(frozen=True)
class AvailabilityVariant:
    """A protocol with options whose availability is measured. Each variant is one row of the result table."""

    title: str
    protocol: str
    options: Mapping[str, Any] = field(default_factory=dict)
    cycle_seconds: int = 3
    """The simulation skips uneventful time only in multiples of this period, so that failures keep their phase relative
    to heartbeats and checkpoints.
    """


def measure(
    variant: AvailabilityVariant, failures: Failures, spans: Iterable[Span], replay_seconds: float, whole: bool = False
) -> list[SpanResult]:
    """Simulate each kill or restart in `spans`, and measure the downtime until the next. Time in which the cluster is
    in a steady state is skipped, unless `whole` is true.

    Executing operations takes no virtual time in the simulator. To model log replay, a standby that takes over counts
    as unavailable for `replay_seconds` per update that it had to replay.

    Raises `BadInput` if the protocol does not support writes. Raises `RunFailed` if the cluster does not start or a
    replica crashes by itself.
    """
    try:
        cluster = _Cluster(variant, failures.replicas, failures.seed, replay_seconds, whole)
        cluster.start()
        return [cluster.simulate_span(span) for span in spans]
    except TooManyEvents as error:
        raise RunFailed(str(error)) from error


def machine_for(protocol: str) -> str:
    """Return the name of a state machine whose writes the protocol can replicate. Raises `BadInput` if there is none."""
    for machine, (function, _) in _WRITES.items():
        if PROTOCOLS[protocol].unsupported_reason(MACHINES[machine], [function]) is None:
            return machine
    raise BadInput(f"{protocol} supports no writes that can be timed: it must replicate one of {', '.join(_WRITES)}")


class _Cluster:
    """A simulated cluster and its client."""

    def __init__(
        self, variant: AvailabilityVariant, replicas: int, seed: int, replay_seconds: float, whole: bool
    ) -> None:
        self._machine = machine_for(variant.protocol)
        spec = RunSpec(
            campaign="availability",
            case=variant.title,
            seed=seed,
            cluster="simulated",
            replicas=replicas,
            system=SystemSpec(name=variant.protocol, options=dict(variant.options)),
            machine=self._machine,
            workload=Named(name=_WRITES[self._machine][1]),
            simulation=SimulationSpec(liveness_seconds=0.0),
        )
        self._world = World.from_spec(spec)
        self._cluster = SimulatedCluster(self._world, spec.clients.timeout_seconds)
        self._world.invariants.void_reason = "only response times matter"
        self._loop = self._world.loop
        self._cycle_ns = None if whole else variant.cycle_seconds * SECOND
        self._replay_ns = round(replay_seconds * SECOND)
        self._end = 0
        """The virtual time at which the current span ends."""
        self._steady_at: int | None = None
        self._statuses: dict[str, Status] = {}
        """The most recently read status of each replica that is up."""
        self._replaying: tuple[str, int] | None = None
        """The standby that most recently took over, and the time at which it finishes replaying its log."""
        self._writes = 0
        self._free_clients: list[str] = []
        """Client names that have no pending request and can be reused. Protocols expect one request at a time from each
        client.
        """
        self._last_responder = spec.replica_names[0]
        """The replica that most recently acknowledged a write. The next write is sent to it first."""
        self._pending: dict[str, tuple[int, int]] = {}
        """The number and send time of the latest write to each replica, for as long as that write is pending."""
        self._first_awaited = 0
        """The lowest write number whose acknowledgment ends the current wait. Acknowledgments of older writes are ignored."""
        self._acknowledged_at: int | None = None

    def start(self) -> None:
        for replica in self._cluster.hosts.values():
            replica.start()
        self._world.begin()
        if self._run_for(_BLOCKED_NS / SECOND, after_kill=False).is_blocked:
            raise RunFailed(
                f"with {len(self._statuses)} replicas it acknowledges no write, although nothing has failed"
            )

    def simulate_span(self, span: Span) -> SpanResult:
        replica = self._cluster.hosts[span.replica]
        if not span.is_kill:
            replica.start()
        else:
            replica.kill()
            if self._replaying is not None and self._replaying[0] == replica.id:
                self._replaying = None
        return self._run_for(span.seconds, span.is_kill)

    def _run_for(self, seconds: float, after_kill: bool) -> SpanResult:
        """Simulate `seconds` of virtual time while the client writes, and return the measured downtime."""
        loop = self._loop
        began = self._loop.now
        lost = defaultdict[str, float](float)
        self._end = began + round(seconds * SECOND)
        self._steady_at = None
        self._statuses = self._read_statuses()
        steady_from = began + _STEADY_NS
        is_blocked = False
        while loop.now < self._end:
            loop.events = 0  # reset the counter, because the limit on events is meant for short runs
            outage = self._write(after_kill)
            if sum(outage.values()) >= _MIN_OUTAGE_NS:
                for cause, nanoseconds in outage.items():
                    lost[cause] += nanoseconds / SECOND
                if is_blocked := self._acknowledged_at is None and sum(outage.values()) >= _BLOCKED_NS:
                    break
                steady_from = loop.now + _STEADY_NS
                self._steady_at = None
            interval = SECOND // 5
            if loop.now >= steady_from:
                self._steady_at = self._steady_at or loop.now
                self._skip_steady_time()
                interval = SECOND
            loop.run(min(self._end, (loop.now // interval + 1) * interval))
        for replica in self._cluster.hosts.values():
            if replica.deaths:
                raise RunFailed(replica.deaths[0].sentence)
        return SpanResult(
            dict(lost), None if self._steady_at is None else (self._steady_at - began) / SECOND, is_blocked
        )

    def _skip_steady_time(self) -> int:
        """Shorten the current span because the cluster is in a steady state. Return the number of nanoseconds skipped."""
        if self._cycle_ns is None:
            return 0
        skipped = (self._end - self._loop.now) // self._cycle_ns * self._cycle_ns
        self._end -= skipped
        return skipped

    def _write(self, after_kill: bool) -> dict[str, int]:
        """Send writes until one is acknowledged or the span ends. Return the time spent waiting in nanoseconds, by cause."""
        loop = self._loop
        began = self._loop.now
        waited = defaultdict[str, int](int)
        self._forget_writes()
        while self._is_waiting():
            before = loop.now
            if self._replaying is not None and before < self._replaying[1]:
                loop.run(min(self._end, self._replaying[1]))
                waited["replay"] += loop.now - before
                self._forget_writes()
                if loop.now == self._end:
                    return waited
                continue
            backoff = max(1.0, (before - began) / _BACKOFF_AFTER_NS) ** 2
            patience = min(SECOND, _PATIENCE_NS * backoff) if before - began >= _MIN_OUTAGE_NS else 0
            for replica in self._statuses if before > began else [self._last_responder]:
                if replica not in self._pending or before - self._pending[replica][1] >= patience:
                    self._send(replica)
            loop.run(min(self._end, before + min(SECOND, round(_RETRY_NS * backoff))))
            if self._acknowledged_at is not None and before == began:
                return waited
            waits_for_lease = any(_detail(status, "waits_for_lease") for status in self._statuses.values())
            waited["lease" if waits_for_lease else "other"] += (self._acknowledged_at or loop.now) - before
            if self._follow_roles() and after_kill:
                waited["detection"] += waited.pop("other", 0)
            if self._acknowledged_at is None and loop.now - began >= _BLOCKED_NS:
                self._steady_at = loop.now if (self._steady_at or 0) <= began else self._steady_at
                waited["other"] += self._skip_steady_time()
        if self._acknowledged_at is None and len(self._statuses) < len(self._cluster.hosts):
            return {"repair": sum(waited.values())}
        return waited

    def _is_waiting(self) -> bool:
        return self._acknowledged_at is None and self._loop.now < self._end

    def _forget_writes(self) -> None:
        """Ignore all writes sent so far, so that only the acknowledgment of a new write shows that the cluster is
        available.
        """
        self._first_awaited = self._writes + 1
        self._acknowledged_at = None
        self._pending.clear()

    def _follow_roles(self) -> bool:
        """Refresh the replicas' statuses, and start a log replay if a standby has taken over.

        Return whether any replica changed its role, leader or term, or started or stopped waiting for a lease.
        """
        before, self._statuses = self._statuses, self._read_statuses()
        leader_role = self._world.protocol.leader_role
        has_reacted = False
        for name, status in self._statuses.items():
            has_reacted |= _view(status) != _view(before[name])
            if status["role"] == leader_role != before[name]["role"] and (
                updates := _detail(before[name], "to_replay")
            ):
                self._replaying = name, self._loop.now + updates * self._replay_ns
                self._acknowledged_at = None
        return has_reacted

    def _read_statuses(self) -> dict[str, Status]:
        return {name: replica.protocol.status() for name, replica in self._cluster.hosts.items() if replica.protocol}

    def _send(self, replica: str) -> None:
        number = self._writes = self._writes + 1
        self._pending[replica] = number, self._loop.now
        client = self._free_clients.pop() if self._free_clients else f"p{number}"
        on_outcome = partial(self._on_outcome, replica, client, number)
        self._cluster.requests.send(replica, client, number, self._operation(number), on_outcome)

    def _on_outcome(self, replica: str, client: str, number: int, outcome: Outcome) -> None:
        self._free_clients.append(client)
        if replica in self._pending and self._pending[replica][0] == number:
            del self._pending[replica]
        if outcome.type == "ok" and number >= self._first_awaited and self._acknowledged_at is None:
            self._acknowledged_at = self._loop.now
            self._last_responder = replica

    def _operation(self, number: int) -> Operation:
        if self._machine == "transactions":  # two keys that `partitioned` has in different groups
            return {"f": TRANSACTION, "key": "", "value": [["w", "a", number], ["w", "b", number]]}
        return {"f": "write", "key": f"k{number}" if self._machine == "write-once" else "k", "value": number}


def _detail(status: Status, name: str) -> Any:
    return status.get("details", {}).get(name)


def _view(status: Status) -> tuple[Any, ...]:
    """Return the parts of a replica's status that change when it reacts to a failure."""
    return status["role"], status["leader"], status["term"], _detail(status, "waits_for_lease")
