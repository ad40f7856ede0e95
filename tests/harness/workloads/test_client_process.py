"""Clients in virtual time, driven by hand instead of threads. The rules of outcomes are in test_clients."""

from __future__ import annotations

import heapq
import random
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import Event
from rashomon.checking.history.validate import validate
from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.systems.client import Client, Connections, RequestId
from rashomon.harness.workloads.client_process import (
    ClientContext,
    ClientProcess,
    Result,
    Send,
    Wait,
    WorkloadClient,
    send_with_retries,
)
from rashomon.harness.workloads.final_readers import FinalReadRound
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.harness.workloads.pacing import Pace
from rashomon.harness.workloads.register import Register, RegisterOptions
from rashomon.harness.workloads.replica_selectors import ReplicaSelector
from rashomon.harness.workloads.workload import Workload
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

WRITE: Operation = {"f": "write", "key": "x", "value": 1}
Service = Callable[[Send], tuple[float, Outcome]]
"""A fake service. It maps a request to its latency in seconds and its outcome."""


class World:
    """Virtual time, in which workers live until nothing is left to happen or the time is up."""

    def __init__(
        self,
        service: Service,
        stop_at: float = 10.0,
        leaders: Callable[[], Collection[str]] | None = None,
        workload: Workload | None = None,
        **spec: Any,
    ) -> None:
        self.seconds = 0.0
        self.events: list[Event] = []
        self.requests: list[tuple[float, Send]] = []
        self.closed = False
        self._service = service
        self._stop_at = stop_at
        fields = {"concurrency": 4, "rate_per_second": 20.0, "timeout_seconds": 0.5, **spec}
        self.spec = ClientsSpec(**fields)
        self.outcomes = OutcomeCounts()
        workload = workload or Register(RegisterOptions(operations_per_key=20), self.spec.concurrency, 1)
        replicas = ("n1", "n2", "n3")
        self.context = ClientContext(
            workload,
            self.spec,
            replicas,
            1,
            self.append,
            lambda: self.seconds,
            self.outcomes,
            resend_unknown=leaders is None,  # as systems do whose replicas name their leader
            leaders=leaders,
        )
        pace = Pace(1, self.spec.concurrency, self.spec.rate_per_second)
        self.clients: list[ClientProcess] = [
            WorkloadClient(self.context, process, pace) for process in range(self.spec.concurrency)
        ]

    def append(self, event: Event) -> Event:
        if self.closed:
            return event
        self.events.append({"index": len(self.events), "time": int(self.seconds * 1e9), **event})
        return self.events[-1]

    def run(self, workers: list[ClientProcess]) -> None:
        lives = [worker.run() for worker in workers]
        queue: list[tuple[float, int, int, Any]] = [(self.seconds, place, place, None) for place in range(len(lives))]
        count = len(queue)
        while queue:
            self.seconds, _, place, response = heapq.heappop(queue)
            try:
                step = lives[place].send(response if response is not Wait else self.seconds >= self._stop_at)
            except StopIteration:
                continue
            if isinstance(step, Send):
                self.requests.append((self.seconds, step))
                took, reply = self._service(step)
                response = reply
            else:
                took, response = max(0.0, min(step.seconds, self._stop_at - self.seconds)), Wait
            count += 1
            heapq.heappush(queue, (self.seconds + took, count, place, response))


def ok(request: Send) -> tuple[float, Outcome]:
    return 0.01, Outcome.ok(None if request.operation["f"] != "cas" else True)


def moody(seed: int) -> Service:
    chance = random.Random(seed)
    outcomes = [Outcome.ok(None), Outcome.fail("no", "n2"), Outcome.info("perhaps"), Outcome.fail("no")]
    return lambda request: (chance.uniform(0.001, 0.3), chance.choices(outcomes, [5, 2, 1, 1])[0])


def test_an_operation_yields_its_requests() -> None:
    steps = send_with_retries(ReplicaSelector(("n1", "n2"), 0, True, random.Random(2)), 3, "p5", 8, WRITE)
    assert next(steps) == Send("n1", "p5", 8, WRITE)
    wait = steps.send(Outcome.info("no answer"))
    assert isinstance(wait, Wait) and 0.025 <= wait.seconds <= 0.05
    assert steps.send(False) == Send("n2", "p5", 8, WRITE)
    try:
        steps.send(Outcome.ok(7))
    except StopIteration as end:
        assert end.value == Result(Outcome.ok(7), "n2", 2, was_resent=True)
    else:
        raise AssertionError("the operation continued after its response")


def test_some_retries_arrive_long_after_the_cluster_has_moved_on() -> None:
    selector = ReplicaSelector(("n1", "n2"), 0, True, random.Random(1))
    selector.record(Outcome.info("no answer"))
    delays = [selector.retry_unknown_delay_seconds() for _ in range(200)]
    late = [delay for delay in delays if delay > 0.25]
    assert 20 <= len(late) <= 60 and 2.0 < max(late) <= 3.0
    assert max(selector.delay_seconds() for _ in range(200)) <= 0.25, "a request that had no effect is retried soon"


class Unreachable(Client):
    def open(self, address: str, timeout_seconds: float) -> None:
        raise TimeoutError("timed out")

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        raise AssertionError("it is not connected")

    def close(self) -> None:
        pass


def test_clients_that_cannot_connect_wait_longer_each_time_and_not_together() -> None:
    outcome = Connections(Unreachable, {"n1": "n1:80"}, 1.0).send("n1", WRITE, RequestId("p1", 1))
    selectors = [ReplicaSelector(("n1", "n2"), 0, True, random.Random(seed)) for seed in range(10)]
    waits = []
    for _ in range(6):
        for selector in selectors:
            selector.record(outcome)
        waits.append(sorted(selector.delay_seconds() for selector in selectors))
    assert all(wait[-1] - wait[0] > 0.15 for wait in waits), "they don't begin again together"
    averages = [sum(wait) / len(wait) for wait in waits]
    assert averages[0] < averages[1] < averages[2] and averages[-1] > 0.3
    assert max(map(max, waits)) <= 1.0, "clients soon notice that the cluster responds again"
    selectors[0].record(Outcome.fail("not the leader"))
    assert selectors[0].delay_seconds() <= 0.25, "a replica that rejects requests is reachable"


@pytest.mark.slow
def test_recovery_is_noticed_soon_by_clients_that_could_not_connect() -> None:
    def service(request: Send) -> tuple[float, Outcome]:
        return (0.001, Outcome.fail("cannot connect: refused")) if world.seconds < 6.0 else ok(request)

    world = World(service, concurrency=10, rate_per_second=50.0, mode="pinned")
    world.run(world.clients)
    assert sum(seconds < 6.0 for seconds, _ in world.requests) > 60
    succeeded = {event["process"]: event["time"] / 1e9 for event in reversed(world.events) if event["type"] == "ok"}
    assert min(succeeded.values()) < 6.3
    assert len(succeeded) == 10 and max(succeeded.values()) < 7.1


def test_the_commonest_error_since_the_healing_is_counted() -> None:
    outcomes = OutcomeCounts()
    outcomes.add(Outcome.fail("before"), 1, 2)
    outcomes.watch_for_recovery(5)
    assert outcomes.most_common_error() is None
    outcomes.add(Outcome.info("no\nanswer"), 6, 7)
    assert outcomes.most_common_error() == snapshot("each of 1 operations ended with: no answer")
    outcomes.add(Outcome.fail("refused"), 6, 8)
    outcomes.add(Outcome.fail("refused"), 8, 9)
    assert outcomes.most_common_error() == snapshot("2 of 3 operations ended with: refused")


@pytest.mark.slow
def test_clients_keep_their_rate_in_virtual_time() -> None:
    world = World(ok)
    world.run(world.clients)
    assert validate(world.events) == []
    assert world.seconds == 10.0
    assert 190 <= world.outcomes.counts()["ok"] <= 201
    begun = [event["time"] / 1e9 for event in world.events if event["type"] == "invoke"]
    for second in range(10):
        assert 14 <= sum(second <= time < second + 1 for time in begun) <= 26


@pytest.mark.slow
def test_the_same_seed_makes_the_same_history() -> None:
    world, other = (World(moody(7)) for _ in range(2))
    world.run(world.clients)
    other.run(other.clients)
    assert validate(world.events) == []
    assert world.events == other.events
    assert {event["type"] for event in world.events} == {"invoke", "ok", "fail", "info"}
    another = World(moody(8))
    another.run(another.clients)
    assert another.events != world.events


def test_the_replicas_that_a_seed_chooses_stay_the_same() -> None:
    """Else no earlier run could be repeated."""
    world = World(moody(7))
    world.run(world.clients)
    chosen = "".join(send.replica[1] for _, send in world.requests)
    assert chosen.startswith("12311112321211232122313223233323222233233323131211222122312311312312331313131212")


def test_clients_follow_the_leader_that_the_harness_knows() -> None:
    def leaders() -> Collection[str]:
        return ["n2"] if world.seconds < 3.0 else [] if world.seconds < 5.0 else ["n3"]

    world = World(moody(3), leaders=leaders)
    world.run(world.clients)
    assert {send.replica for seconds, send in world.requests if seconds < 5.0} == {"n2"}, (
        "no other replica is known to be the leader"
    )
    assert {send.replica for seconds, send in world.requests if seconds > 5.0} == {"n3"}
    assert validate(world.events) == []
    world._stop_at = 100.0
    before = len(world.events)
    world.run(list(FinalReadRound(world.context, world.clients, 50.0).readers))
    assert {event["replica"] for event in world.events[before:]} == {"n3"}


@pytest.mark.slow
def test_clients_find_the_leader_of_their_key_among_several() -> None:
    def service(request: Send) -> tuple[float, Outcome]:
        keeper = "n1" if sum(map(ord, request.operation["key"])) % 2 else "n3"
        return ok(request) if request.replica == keeper else (0.01, Outcome.fail("another replica leads this key"))

    world = World(service, leaders=lambda: ["n1", "n3"])
    world.run(world.clients)
    assert Counter(event["type"] for event in world.events).keys() == {"invoke", "ok"}
    assert {send.replica for _, send in world.requests} == {"n1", "n3"}


def test_a_process_ends_with_an_unknown_outcome() -> None:
    world = World(lambda request: (0.5, Outcome.info("no answer within 0.5 s")), attempts=1)
    world.run(world.clients)
    assert validate(world.events) == []
    invoked = [event["process"] for event in world.events if event["type"] == "invoke"]
    assert len(set(invoked)) == len(invoked) > 40
    for client in range(4):
        numbers = [request.number for _, request in world.requests if int(request.client[1:]) % 4 == client]
        assert numbers == list(range(len(numbers))), "the client's next process continues the numbering"


def test_clients_end_when_the_history_is_closed() -> None:
    world = World(ok)
    world.closed = True
    world.run(world.clients)
    assert world.requests == [] and world.events == []
    assert world.seconds < 1.0, "no client continues"


@pytest.mark.slow
def test_final_reads_share_the_keys_and_count_the_unread_keys() -> None:
    world = World(ok)
    world.run(world.clients)
    world._stop_at = 100.0
    final = FinalReadRound(world.context, world.clients, 5.0)
    before = len(world.events)
    world.run(list(final.readers))
    assert final.failed_count == 0
    assert validate(world.events) == []
    completions = [event for event in world.events[before:] if event["type"] == "ok"]
    keys = {event["key"] for event in world.events[:before]}
    assert {(event["key"], event["replica"]) for event in completions} == {
        (key, f"n{n}") for key in keys for n in (1, 2, 3)
    }
    assert min(event["process"] for event in completions) >= world.spec.concurrency


def test_final_reads_give_up_in_time() -> None:
    world = World(lambda request: (0.5, Outcome.info("no answer within 0.5 s")), stop_at=2.0)
    world.run(world.clients)
    world._stop_at = 100.0
    began = world.seconds
    final = FinalReadRound(world.context, world.clients, 3.0)
    world.run(list(final.readers))
    requested_keys = {event["key"] for event in world.events}
    assert final.failed_count == 3 * len(requested_keys)
    # The last operation was begun in time, and took three attempts with a wait after each.
    assert world.seconds - began <= 3.0 + 3 * (0.5 + 0.25)


def test_a_pinned_client_leaves_its_replica_only_while_the_replica_is_not_a_member() -> None:
    members = ["n1", "n2", "n3"]
    selector = ReplicaSelector(("n1", "n2", "n3"), 1, False, random.Random(1), lambda: members)
    assert selector.replica == "n2"
    selector.select("n1")  # as a scenario does for each operation
    selector.follow_leader()
    assert selector.replica == "n1"
    members.remove("n1")
    selector.follow_leader()
    assert selector.replica == "n3"
    members.append("n1")
    selector.follow_leader()
    assert selector.replica == "n1"


@pytest.mark.slow
def test_a_pinned_client_resends_a_change_to_the_next_replicas_and_a_later_refusal_proves_nothing() -> None:
    def service(request: Send) -> tuple[float, Outcome]:
        return 0.01, Outcome.info("no response") if request.replica == "n1" else Outcome.fail("refused")

    world = World(service, stop_at=100.0, concurrency=1, mode="pinned", resend=True)
    world.run(world.clients)
    attempts = [send for _, send in world.requests if send.operation["f"] == "write"][:3]
    assert [send.replica for send in attempts] == ["n1", "n2", "n3"]
    assert len({(send.client, send.number) for send in attempts}) == 1
    assert {event["type"] for event in world.events} == {"invoke", "info"}
    assert {event["replica"] for event in world.events if event["type"] == "invoke"} == {"n1"}
