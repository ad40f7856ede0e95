"""Generates short runs that take a program through several elections, with a few requests at chosen moments.

Steady traffic hides many bugs of a consensus protocol: the next request repairs a truncated log, or commits what was
committed too early. In a `FailoverPlan`, each leader instead gets a random fate. It is cut off as soon as it is elected,
after it has only replicated the entries of its predecessors, or just after it has acknowledged an update. It may then get
updates that it cannot commit. Its predecessor rejoins at that moment, so the next majority is a different one:

    n0   leader w |== w w == cut off ==|    leader   |== cut off ==
    n1                          leader |== w == cut off ==|   leader r r r        w: an update, r: a read

Messages in flight, including the votes for a candidate, may be held back until a later election.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from itertools import count, islice

from rashomon.common.fault_catalog import FAULTS, fault_traits
from rashomon.harness.spec.failover import (
    AwaitedEvent,
    FailoverPlan,
    FaultStep,
    HoldStep,
    NodeRole,
    OperationStep,
    PlanStep,
    RepairStep,
    WaitStep,
)
from rashomon.harness.spec.run import ExploreSpec, RunSpec
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.workload import Memory, keys_of
from rashomon.node.machine import Operation
from rashomon.simulation.generate.option_values import log_uniform, override_options, run_rng
from rashomon.simulation.generate.targeted_faults import aimable_outages
from rashomon.simulation.generate.triggered_faults import FaultPool
from rashomon.simulation.updated import updated

# Times are multiples of `ExploreSpec.election_seconds`.
_LATENCIES = (0.004, 0.015)
_MAX_ELECTION = 6.0
_MAX_RESPONSE = 1.0
_CLIENT_TIMEOUT = 5.0  # a request to a deposed leader should still be pending when that node leads again

_ROUNDS = (2, 3, 3, 4, 4, 5)
_UPDATES = (1, 1, 1, 2, 3)
_UNCOMMITTED_UPDATES = (0, 1, 1, 2, 3, 5)
_BURSTS = (10, 20, 40)  # more than fit into one message, or into the log before a snapshot
_NODES_WITHOUT_MINORITY = 3  # a leader and any follower are a majority
_MAX_CLIENTS = 200
_MAX_FINAL_KEYS = 12
_MAX_READS_IN_A_ROW = 100
_SLOW_ELECTION_SECONDS = 5.0
_RESTART_SECONDS = 0.03
_MAX_BURSTS = 2
DISTINCT_VALUES = {"values": (1_000_000,)}
"""Failovers leave many unknown outcomes, and checking them can take minutes if written values repeat."""
_WORKLOAD_OPTIONS = {"shared_keys": (1, 3, 12, 12, 12, 12), **DISTINCT_VALUES, "write": (4.0,), "cas": (0.5, 0.5, 4.0)}


def with_failover_plan(run: RunSpec, faults: FaultPool, allowed: ExploreSpec) -> RunSpec | None:
    """Replace the clients and the faults of a run with a random plan that uses only `faults`.

    Returns None if the program has no known leader, or the campaign leaves no room for a plan.
    """
    leader_messages = [event.removeprefix("send ") for event in allowed.leader_events if event.startswith("send ")]
    is_eventual = WORKLOADS[run.workload.name].is_eventual
    has_free_clients = run.clients.concurrency > 1 and run.clients.replica is None and not run.clients.idle
    if not (leader_messages and aimable_outages(faults) and has_free_clients) or is_eventual:
        return None
    rng = run_rng(run.seed, "plan")
    unit = allowed.election_seconds
    simulation = run.simulation
    if allowed.network:
        delay_ms = max(simulation.delay_ms, round(1000 * unit * log_uniform(rng, *_LATENCIES), 1))
        jitter_ms = rng.choice((0.0, delay_ms / 2))
        simulation = updated(simulation, delay_ms=delay_ms, jitter_ms=jitter_ms, overtaking=1.0)
    timeout = max(run.clients.timeout_seconds, round(unit * _CLIENT_TIMEOUT, 2))

    run = updated(
        run,
        workload=override_options(run.workload, _WORKLOAD_OPTIONS, rng),
        clients=updated(run.clients, concurrency=_MAX_CLIENTS, timeout_seconds=timeout, mode="pinned"),
        simulation=simulation,
        minimum_operations=0,
    )
    plan = FailoverPlan(leader_messages=leader_messages, rounds=list(_Planner(run, faults, unit, rng).rounds()))
    name = "+".join(plan.faults)
    return updated(
        run,
        failover_plan=plan,
        nemesis=updated(run.nemesis, name=name, streams=[]),
        duration_seconds=round(1 + sum(step.seconds for step in plan.steps if isinstance(step, WaitStep)), 1),
    )


class _Planner:
    """Generates the rounds of one plan. Each plan uses only some kinds of steps, so that they do not mask each other."""

    def __init__(self, run: RunSpec, faults: FaultPool, unit: float, rng: random.Random) -> None:
        self._rng = rng
        self._unit = unit
        self._hop = max(run.simulation.mean_latency_ms / 1000, 0.0001) / unit
        """The latency of a message, as a multiple of the election time."""
        self._nodes = run.replica_names
        self._workload = make_workload(run)
        self._operations = (self._workload.plan(0, number) for number in count())
        self._memory: Memory = {}
        self._keys: list[str] = []
        """The keys of all updates so far."""
        outages = aimable_outages(faults)
        partitions = [fault for fault in outages if fault_traits(fault.fault).isolation is not None]
        self._only_isolates = bool(partitions) and self._chance(0.75)
        self._outages = partitions if self._only_isolates else outages
        self._kills = [fault for fault in outages if fault_traits(fault.fault).kills_target and self._chance(0.5)]
        self._may_delay = any(getattr(FAULTS[fault.fault], "kind", None) == "late" for fault in faults)
        self._share_held = rng.choice((0.0, 0.0, 0.3, 0.6)) * self._may_delay
        self._share_contested = rng.choice((0.0, 0.0, 0.3))
        self._share_served = rng.choice((0.2, 0.5, 0.9))
        self._share_rejoined = rng.choice((0.0, 0.0, 0.3, 0.7))
        self._share_forwarded = rng.choice((0.0, 0.0, 0.3))
        self._bursts_left = rng.choice((0, 0, 0, _MAX_BURSTS))

    def rounds(self) -> Iterator[list[PlanStep]]:
        for number in range(self._rng.choice(_ROUNDS)):
            # In the first election, all logs are equal, so no candidate is rejected for its log.
            if self._may_delay and self._chance(self._share_contested if number else 0.25):
                yield from self._contest_election()
            else:
                yield list(self._lead_and_fail())
        # Only the leader's state can be read, so the keys are read from two leaders.
        yield [*self._final_reads(), *self._rejoin(), self._outage("leader")]
        yield list(self._final_reads())

    def _contest_election(self) -> Iterator[list[PlanStep]]:
        """Cut off a candidate, and hold back its requests or its votes until the other nodes have elected a leader."""
        holds_votes = self._chance(0.5)
        steps: list[PlanStep] = [self._wait("candidate", _MAX_ELECTION / 2)]
        if self._chance(0.2):  # an election may have two phases, as with a pre-vote
            steps.append(self._wait("candidate", 4 * self._hop))
        if holds_votes:
            steps.append(self._wait("vote", 4 * self._hop))
        steps += [HoldStep(node="candidate"), RepairStep(do="heal"), self._outage("candidate")]
        steps.append(self._wait_for_leader())
        if self._chance(0.8 if holds_votes else 0.2):
            steps += self._updates(_UPDATES)
            steps.append(self._wait("time", self._rng.uniform(0.2, 1.5)))  # the candidate may begin another election
        yield [*steps, *self._depose_leader()]
        yield [self._wait_for_leader(), *self._serve_requests(), *self._depose_leader()]

    def _lead_and_fail(self) -> Iterator[PlanStep]:
        yield self._wait_for_leader()
        if self._chance(self._share_rejoined):
            yield from self._rejoin()
        if self._chance(self._share_served):
            yield from self._serve_requests()
        elif self._chance(0.5):
            yield from self._replicate()
        if len(self._nodes) > _NODES_WITHOUT_MINORITY and self._chance(0.5):  # updates reach only one follower
            yield from (self._outage("follower") for _ in self._nodes[2:])
            yield from self._updates(_UNCOMMITTED_UPDATES)
            yield self._wait("responses", _MAX_RESPONSE / 4)
        yield from self._depose_leader()

    def _depose_leader(self) -> Iterator[PlanStep]:
        if self._kills and self._chance(0.5):
            kill = self._rng.choice(self._kills)
            yield FaultStep(node="follower", fault=kill.fault, options=kill.options, seconds=0.001)
            yield WaitStep(until="time", seconds=_RESTART_SECONDS)
        yield from self._rejoin()
        if self._chance(self._share_held / 2):
            yield HoldStep(node="leader")
        yield self._outage("leader")
        yield from self._updates(_UNCOMMITTED_UPDATES)

    def _serve_requests(self) -> Iterator[PlanStep]:
        if self._chance(0.3):  # a new leader may not know yet what is committed
            yield from self._reads("leader", 4)
        if self._chance(0.5):
            yield self._wait("time", 8 * self._hop)
        if self._chance(self._share_held):  # later messages overtake the leader's next messages, or their responses
            yield from self._updates((0, 1))
            yield self._wait("send", _MAX_RESPONSE)
            yield self._wait("time", self._rng.choice((0.3, 0.3, 1.5)) * self._hop)
            yield HoldStep(node="leader")
        yield from self._updates(_UPDATES)
        if self._chance(0.15):  # the updates are replicated, but not yet committed
            yield self._wait("send", _MAX_RESPONSE)
            yield self._wait("time", self._rng.uniform(0.8, 2.0) * self._hop)
            return
        yield self._wait("responses", _MAX_RESPONSE)
        if self._chance(0.3):
            yield from self._reads("previous" if self._chance(0.7) else "follower", 1)
        if self._chance(self._share_rejoined):
            yield from self._rejoin()
            yield self._wait("time", self._rng.uniform(0.1, 0.6))

    def _replicate(self) -> Iterator[PlanStep]:
        """Let a leader exchange a few messages without giving it an update."""
        for _ in range(self._rng.choice((1, 2, 2, 3, 4, 6))):
            yield self._wait("deliver", _MAX_RESPONSE)
        if self._chance(0.25):
            yield from self._reads("leader", 4)
            yield self._wait("responses", _MAX_RESPONSE)

    def _rejoin(self) -> Iterator[PlanStep]:
        yield RepairStep(do="heal")
        if self._may_delay and self._chance(0.85):
            yield RepairStep(do="release")

    def _final_reads(self) -> Iterator[PlanStep]:
        yield self._wait_for_leader()
        yield self._wait("time", 8 * self._hop)
        yield from self._updates((0, 1))  # some leaders serve reads only once they have committed an entry
        yield self._wait("responses", _MAX_RESPONSE)
        yield from self._reads("leader", _MAX_FINAL_KEYS)
        yield self._wait("responses", _MAX_RESPONSE)

    def _outage(self, node: NodeRole) -> FaultStep:
        fault = self._rng.choice(self._outages)
        traits = fault_traits(fault.fault)
        options = fault.options | traits.options_for_replica("one")
        if traits.isolation is not None and not self._only_isolates:
            options |= traits.isolation.for_long_isolation("one", options, fault.stated, self._rng)
        return FaultStep(node=node, fault=fault.fault, options=options)

    def _updates(self, counts: Sequence[int]) -> Iterator[OperationStep]:
        if self._bursts_left and self._chance(0.3):
            self._bursts_left -= 1
            counts = _BURSTS
        for _ in range(self._rng.choice(counts)):
            yield OperationStep(
                node="follower" if self._chance(self._share_forwarded) else "leader", **self._next_update()
            )

    def _next_update(self) -> Operation:
        """Return the workload's next update, adapted as if all earlier updates had succeeded."""
        for planned in islice(self._operations, _MAX_READS_IN_A_ROW):
            if not self._workload.is_read(planned):
                break
        operation = self._workload.bind(planned, self._memory)
        self._workload.observe(operation, operation["value"], self._memory)
        self._keys += keys_of(operation)
        return operation

    def _reads(self, node: NodeRole, key_count: int) -> Iterator[OperationStep]:
        """Read the keys that were updated last."""
        for key in islice(dict.fromkeys(reversed(self._keys)), key_count):
            for read in self._workload.final_operations([key], self._nodes)[:1]:
                yield OperationStep(node=node, **read.operation)

    def _wait_for_leader(self) -> WaitStep:
        # The first election can be much faster than later ones. After a one-way partition, there may be no election.
        return self._wait("leader", max(_MAX_ELECTION, self._only_isolates * _SLOW_ELECTION_SECONDS / self._unit))

    def _wait(self, event: AwaitedEvent, elections: float) -> WaitStep:
        return WaitStep(until=event, seconds=round(elections * self._unit, 6))

    def _chance(self, share: float) -> bool:
        return self._rng.random() < share
