"""Clients against a fake service: outcomes, retries, choice of replicas. Wrong outcomes make wrong verdicts."""

from __future__ import annotations

import random
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import Event, HistoryWriter, read_history
from rashomon.checking.history.validate import validate
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.runtime import ThreadRuntime, drive
from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.systems.builtin_replicas import HttpClient
from rashomon.harness.systems.client import Connections, RequestId
from rashomon.harness.workloads.client_process import Result, send_with_retries
from rashomon.harness.workloads.pacing import next_process
from rashomon.harness.workloads.register import Register, RegisterOptions
from rashomon.harness.workloads.replica_selectors import LeaderSelector, ReplicaSelector
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome
from tests.support.fake_service import FakeService

WRITE: Operation = {"f": "write", "key": "x", "value": 1}
LIMIT_SECONDS = 10.0


@pytest.fixture
def service() -> Iterator[FakeService]:
    with FakeService(3) as service:
        yield service


@pytest.fixture
def session(service: FakeService) -> Iterator[Connections]:
    session = Connections(lambda: HttpClient("run"), service.addresses, 0.3)
    yield session
    session.close()


@pytest.fixture
def history(tmp_path: Path) -> Iterator[HistoryWriter]:
    history = HistoryWriter(tmp_path / "history.jsonl")
    yield history
    history.close()


@pytest.fixture
def hasty(monkeypatch: pytest.MonkeyPatch) -> None:
    """For tests that are not about the waits between attempts."""
    monkeypatch.setattr("rashomon.harness.workloads.replica_selectors._FIRST_BACKOFF_SECONDS", 0.001)
    monkeypatch.setattr("rashomon.harness.workloads.replica_selectors._MAX_BACKOFF_SECONDS", 0.005)
    monkeypatch.setattr("rashomon.harness.workloads.replica_selectors._LATE_SECONDS", (0.005, 0.03))


def wait_until(condition: Callable[[], bool]) -> None:
    until = time.monotonic() + LIMIT_SECONDS
    while not condition():
        assert time.monotonic() < until, "timed out waiting for the condition"
        time.sleep(0.005)


def make_clients(
    service: FakeService, history: HistoryWriter, interrupt: threading.Event | None = None, **spec: Any
) -> Clients:
    fields = {"concurrency": 6, "timeout_seconds": 0.3, "rate_per_second": 0.0, **spec}
    workload = Register(RegisterOptions(operations_per_key=20, odd_values=0), fields["concurrency"], 1)
    runtime = ThreadRuntime(
        interrupt or threading.Event(), lambda: Connections(lambda: HttpClient("run"), service.addresses, 0.3)
    )
    return Clients(workload, ClientsSpec(**fields), service.replicas, 1, history.append, runtime)


def events_of(history: HistoryWriter) -> list[Event]:
    events = list(read_history(history.path))
    assert validate(events) == []
    return events


# One attempt: what came of it


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mode", "outcome", "executed"),
    [
        ("ok", "ok", True),
        ("fail", "fail", False),
        ("fail 503", "fail", False),
        ("info", "info", True),
        ("hang", "info", True),
        ("hang before", "info", False),
        ("close", "info", True),
        ("close before", "info", False),
        ("garbage", "info", True),
        ("nan", "info", True),
        ("ok 500", "info", True),
        ("redirect", "info", False),
        ("trickle", "info", True),
    ],
)
def test_only_a_definite_response_gives_a_definite_outcome(
    service: FakeService, session: Connections, mode: str, outcome: str, executed: bool
) -> None:
    service.modes["n1"] = mode
    response = session.send("n1", WRITE, RequestId("p0", 0))
    assert response.type == outcome
    assert ("x" in service.values) == executed
    assert len(service.received) == 1, "the request is sent once, regardless of the outcome"
    assert (response.error is None) == (outcome == "ok")


@pytest.mark.slow
def test_a_refused_connection_is_a_definite_failure(service: FakeService, session: Connections) -> None:
    service.refuse("n1")
    response = session.send("n1", WRITE, RequestId("p0", 0))
    assert response == Outcome.fail("connection refused")


@pytest.mark.slow
def test_a_closed_connection_is_opened_again(service: FakeService, session: Connections) -> None:
    assert session.send("n1", WRITE, RequestId("p0", 0)).type == "ok"
    service.refuse("n1")
    assert session.send("n1", WRITE, RequestId("p0", 1)).type == "fail"
    service.accept("n1")
    assert session.send("n1", WRITE, RequestId("p0", 2)).type == "ok"
    assert service.requests_of("p0") == [("n1", 0), ("n1", 2)]


@pytest.mark.slow
def test_connections_are_kept(service: FakeService, session: Connections, monkeypatch: pytest.MonkeyPatch) -> None:
    made = []
    really_connect = socket.socket.connect
    monkeypatch.setattr(socket.socket, "connect", lambda self, to: (made.append(to), really_connect(self, to))[1])
    for sequence in range(5):
        assert session.send("n1", WRITE, RequestId("p0", sequence)).type == "ok"
        assert session.send("n2", WRITE, RequestId("p0", sequence)).type == "ok"
    assert len(made) == 2


@pytest.mark.slow
def test_a_request_carries_what_a_replica_must_know(service: FakeService, session: Connections) -> None:
    session.send("n2", WRITE, RequestId("p7", 4))
    ((replica, body),) = service.received
    assert replica == "n2"
    assert isinstance(body.pop("id"), int)
    assert body == {"run": "run", "client": "p7", "sequence": 4, "operation": WRITE, "timeout_seconds": 0.3}


@pytest.mark.slow
def test_proxies_in_the_environment_are_ignored(service: FakeService, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTP_PROXY", "http://127.0.0.1:9")
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:9")
    session = Connections(lambda: HttpClient("run"), service.addresses, 0.3)
    assert session.send("n1", WRITE, RequestId("p0", 0)).type == "ok"
    session.close()


@pytest.mark.long
def test_every_request_has_the_full_timeout(service: FakeService, session: Connections) -> None:
    """Time used by the previous request on a connection does not shorten the timeout of the next request."""
    service.modes["n1"] = "slow"
    service.delay_seconds = 0.2
    assert [session.send("n1", WRITE, RequestId("p0", sequence)).type for sequence in range(3)] == ["ok"] * 3


@pytest.mark.slow
def test_a_duplicate_response_is_not_taken_for_the_next_response(service: FakeService, session: Connections) -> None:
    """Otherwise every later operation on the connection would get the result of its predecessor."""
    session.send("n1", WRITE, RequestId("p0", 0))
    service.modes["n1"] = "twice"
    read: Operation = {"f": "read", "key": "x", "value": None}
    assert session.send("n1", read, RequestId("p0", 1)).type == "info"
    assert session.send("n1", read, RequestId("p0", 2)) == Outcome.ok(1), "on a new connection"


@pytest.mark.slow
def test_a_response_to_an_earlier_attempt_is_not_matched_to_a_later_attempt(
    service: FakeService, session: Connections
) -> None:
    """Both have the same client and sequence. The first had certainly no effect, the second had."""
    service.modes["n1"] = "fail"
    assert session.send("n1", WRITE, RequestId("p0", 0)).type == "fail"
    service.modes["n1"] = "twice"
    assert session.send("n1", WRITE, RequestId("p0", 0)).type == "info"
    assert service.values == {"x": 1}


# One operation: several attempts


def perform(
    service: FakeService,
    moves: bool = True,
    stopped: threading.Event | None = None,
    operation: Operation = WRITE,
    client: str = "p5",
) -> Result:
    """One operation, of up to three attempts, by a client that begins at n1."""
    steps = send_with_retries(ReplicaSelector(service.replicas, 0, moves, random.Random(1)), 3, client, 8, operation)
    return drive(
        steps, lambda: Connections(lambda: HttpClient("run"), service.addresses, 0.3), stopped or threading.Event()
    )


@pytest.mark.slow
def test_a_hint_is_followed_with_the_same_id(service: FakeService) -> None:
    service.leader = "n3"
    outcome, replica, attempts, _ = perform(service)
    assert (outcome.type, replica, attempts) == ("ok", "n3", 2)
    assert service.requests_of("p5") == [("n1", 8), ("n3", 8)]


@pytest.mark.slow
def test_a_refused_connection_leads_to_the_next_replica(service: FakeService) -> None:
    service.refuse("n1")
    outcome, replica, attempts, _ = perform(service)
    assert (outcome.type, replica, attempts) == ("ok", "n2", 2)


@pytest.mark.slow
def test_in_a_burst_a_client_leaves_its_replica_only_for_a_leader_that_is_named(service: FakeService) -> None:
    selector = ReplicaSelector(service.replicas, 0, True, random.Random(1))
    selector.is_sticky = lambda: True
    for _ in range(3):
        selector.record(Outcome.info("no answer"))
        assert selector.replica == "n1"
    selector.record(Outcome.fail("no", leader="n3"))
    assert selector.replica == "n3"
    leaders = LeaderSelector(service.replicas, 0, random.Random(1), lambda: ["n2"])
    leaders.is_sticky = lambda: True
    leaders.record(Outcome.info("no answer"))
    leaders.follow_leader()
    assert leaders.replica == "n1"
    leaders.is_sticky = lambda: False
    leaders.follow_leader()
    assert leaders.replica == "n2"


@pytest.mark.slow
def test_a_hint_to_an_unknown_replica_is_ignored(service: FakeService) -> None:
    selector = ReplicaSelector(service.replicas, 0, True, random.Random(1))
    selector.record(Outcome.fail("no", leader="n9"))
    assert selector.replica == "n2"
    selector.record(Outcome.fail("no", leader="n2"))
    assert selector.replica == "n3"


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_an_operation_fails_if_every_attempt_fails(service: FakeService) -> None:
    service.modes.update(dict.fromkeys(service.replicas, "fail"))
    outcome, _, attempts, _ = perform(service)
    assert (outcome.type, attempts) == ("fail", 3)
    service.refuse("n1")
    assert perform(service)[0].type == "fail"


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
@pytest.mark.parametrize("mode", ["hang", "hang before", "close", "close before", "info", "garbage"])
def test_a_lost_attempt_stays_unknown_after_a_later_failure(service: FakeService, mode: str) -> None:
    service.modes.update(n1=mode, n2="fail", n3="fail")
    outcome, _, attempts, _ = perform(service)
    assert (outcome.type, attempts) == ("info", 3)
    service.refuse("n2")
    assert perform(service)[0].type == "info"


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_a_later_success_settles_a_lost_attempt_and_nothing_is_done_twice(service: FakeService) -> None:
    service.modes["n1"] = "close"
    outcome, replica, attempts, _ = perform(service)
    assert (outcome.type, replica, attempts) == ("ok", "n2", 2)
    cas: Operation = {"f": "cas", "key": "x", "value": [1, 2]}
    assert perform(service, operation=cas, client="p6").outcome == Outcome.ok(True)
    service.idempotent = False
    cas = {"f": "cas", "key": "x", "value": [2, 3]}
    shown = perform(service, operation=cas, client="p7").outcome
    assert shown == Outcome.ok(False), "a service that isn't idempotent shows"


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_a_lost_attempt_is_not_repeated_if_the_system_does_not_recognize_repetitions(service: FakeService) -> None:
    service.modes["n1"] = "close"
    selector = ReplicaSelector(service.replicas, 0, True, random.Random(1))
    steps = send_with_retries(selector, 3, "p5", 8, WRITE, resend_unknown=False)
    result = drive(steps, lambda: Connections(lambda: HttpClient("run"), service.addresses, 0.3), threading.Event())
    assert (result.outcome.type, result.attempts) == ("info", 1)
    assert service.requests_of("p5") == [("n1", 8)]


@pytest.mark.long
def test_a_pinned_client_repeats_only_lost_attempts(service: FakeService) -> None:
    service.leader = "n3"
    assert perform(service, moves=False)[0].type == "fail"
    assert [replica for replica, _ in service.received] == ["n1"]
    service.leader = None
    service.modes["n1"] = "close before"
    outcome, _, attempts, _ = perform(service, moves=False)
    assert (outcome.type, attempts) == ("info", 3)
    assert {replica for replica, _ in service.received} == {"n1"}


@pytest.mark.slow
def test_a_stopped_client_makes_no_further_attempt(service: FakeService) -> None:
    stopped = threading.Event()
    stopped.set()
    service.modes["n1"] = "close"
    assert perform(service, stopped=stopped)[::2] == (Outcome.info(snapshot("connection closed before the answer")), 1)


def test_delays_grow_up_to_a_limit_and_end_with_a_success() -> None:
    selector = ReplicaSelector(("n1", "n2"), 0, True, random.Random(4))
    assert selector.delay_seconds() == 0
    selector.record(Outcome.fail("no", leader="n2"))
    assert selector.delay_seconds() == 0, "a first hint is no trouble"
    pauses = []
    for _ in range(30):
        selector.record(Outcome.fail("no", leader="n1" if selector.replica == "n2" else "n2"))
        pauses.append(selector.delay_seconds())
    assert 0.025 <= pauses[0] <= 0.1
    assert all(0.125 <= pause <= 0.25 for pause in pauses[3:])
    selector.record(Outcome.ok(None))
    assert selector.delay_seconds() == 0


# All clients


@pytest.mark.slow
def test_clients_work_through_the_plan_and_record_it(service: FakeService, history: HistoryWriter) -> None:
    clients = make_clients(service, history)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["ok"] >= 300)
    assert clients.stop() == []
    assert clients.runtime.error is None
    events = events_of(history)
    workload = Register(RegisterOptions(operations_per_key=20, odd_values=0), 6, 1)
    invoked: dict[int, int] = {}
    for event in events:
        if event["type"] == "invoke":
            number = invoked[event["process"]] = invoked.get(event["process"], -1) + 1
            operation: Operation = {"f": event["f"], "key": event["key"], "value": event["value"]}
            assert workload.planned_part(operation) == workload.planned_part(workload.plan(event["process"], number))
        else:
            assert event["type"] == "ok"
            assert ("result" in event) == (event["f"] != "write")
    assert set(invoked) == set(range(6))
    counts = clients.outcomes.counts()
    assert sum(counts.values()) == len(events) / 2
    assert clients.outcomes.first_ok_at is not None
    assert any(event.get("result") is True for event in events), "some cas finds what its process saw"


@pytest.mark.slow
def test_every_value_read_was_written(service: FakeService, history: HistoryWriter) -> None:
    clients = make_clients(service, history)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["ok"] >= 200)
    clients.stop()
    written, read = {None}, set()
    for event in events_of(history):
        if event["f"] == "read":
            read.add(event.get("result"))
        elif event["type"] == "invoke":
            written.add(event["value"][1] if event["f"] == "cas" else event["value"])
    assert len(read) > 10
    assert read <= written


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_an_unknown_outcome_retires_the_process(service: FakeService, history: HistoryWriter) -> None:
    service.modes.update(dict.fromkeys(service.replicas, "close"))
    clients = make_clients(service, history, concurrency=2, attempts=1)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["info"] >= 6)
    clients.stop()
    seen: dict[int, list[int]] = {0: [], 1: []}
    for event in events_of(history):
        if event["type"] == "invoke":
            seen[event["process"] % 2].append(event["process"])
        else:
            assert event["error"] == snapshot("connection closed before the answer")
    for worker, processes in seen.items():
        assert processes == list(range(worker, 2 * len(processes), next_process(0, 2)))


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_a_definite_failure_does_not_retire_the_process(service: FakeService, history: HistoryWriter) -> None:
    service.modes.update(dict.fromkeys(service.replicas, "fail"))
    clients = make_clients(service, history, concurrency=2, attempts=2)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["fail"] >= 6)
    clients.stop()
    events = events_of(history)
    assert {event["process"] for event in events} == {0, 1}
    assert all(event["attempts"] == 2 for event in events[:-4] if event["type"] == "fail")


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_pinned_clients_stay_with_their_replica(service: FakeService, history: HistoryWriter) -> None:
    service.leader = "n1"
    clients = make_clients(service, history, mode="pinned")
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["fail"] >= 10)
    clients.stop()
    for event in events_of(history):
        assert event["replica"] == f"n{event['process'] % 3 + 1}"
        if event["type"] != "invoke":
            assert event["type"] == ("ok" if event["replica"] == "n1" else "fail")


@pytest.mark.slow
@pytest.mark.usefixtures("hasty")
def test_all_clients_use_the_replica_that_is_named(service: FakeService, history: HistoryWriter) -> None:
    service.leader = "n1"
    clients = make_clients(service, history, mode="n3")
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["fail"] >= 10)
    clients.stop()
    service.leader = "n3"
    assert clients.send_final_reads_once(LIMIT_SECONDS) == 0
    assert {event["replica"] for event in events_of(history)} == {"n3"}


@pytest.mark.long
def test_clients_wait_longer_and_longer_for_a_cluster_that_is_down(
    service: FakeService, history: HistoryWriter
) -> None:
    for replica in service.replicas:
        service.refuse(replica)
    clients = make_clients(service, history, concurrency=1, attempts=1)
    began = time.monotonic()
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["fail"] >= 5)
    clients.stop()
    # Four waits of at least half of 50, 100, 200 and 200 ms: not a limit of speed, but of haste.
    assert time.monotonic() - began >= 0.025 + 0.05 + 0.1 + 0.1


@pytest.mark.slow
def test_stopping_waits_for_pending_operations_and_records_them(service: FakeService, history: HistoryWriter) -> None:
    service.modes.update(dict.fromkeys(service.replicas, "hang"))
    clients = make_clients(service, history, concurrency=3)
    clients.start()
    wait_until(lambda: len(service.received) >= 3)
    assert clients.stop() == []
    events = events_of(history)
    assert sum(event["type"] == "invoke" for event in events) == sum(event["type"] == "info" for event in events)


@pytest.mark.slow
def test_operations_that_cannot_be_recorded_are_not_sent(service: FakeService, history: HistoryWriter) -> None:
    clients = make_clients(service, history)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["ok"] >= 20)
    history.close()
    clients.stop()
    assert clients.runtime.error is None
    invoked = {(f"p{e['process']}", str(e["value"])) for e in read_history(history.path) if e["type"] == "invoke"}
    sent = {(body["client"], str(body["operation"]["value"])) for _, body in service.received}
    assert sent <= invoked


@pytest.mark.slow
def test_the_exception_of_a_crashed_client_is_kept(
    service: FakeService, history: HistoryWriter, monkeypatch: pytest.MonkeyPatch
) -> None:
    def plan(self: Register, process: int, number: int) -> Operation:
        raise ZeroDivisionError

    monkeypatch.setattr(Register, "plan", plan)
    clients = make_clients(service, history)
    clients.start()
    wait_until(lambda: clients.runtime.error is not None)
    assert isinstance(clients.runtime.error, ZeroDivisionError)
    clients.stop()


# Final reads


@pytest.mark.long
def test_final_reads_are_done_by_fresh_processes_through_several_replicas(
    service: FakeService, history: HistoryWriter
) -> None:
    clients = make_clients(service, history)
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["ok"] >= 200)
    clients.stop()
    before = len(history)
    assert clients.send_final_reads_once(5.0) == 0
    events = events_of(history)
    earlier, final = events[:before], events[before:]
    assert min(event["process"] for event in final) >= 6
    keys = {event["key"] for event in earlier}
    assert len(keys) > 2
    for key in keys:
        reads = [event for event in final if event["key"] == key and event["type"] == "ok"]
        assert {event["replica"] for event in reads} == {"n1", "n2", "n3"}
        assert {event["result"] for event in reads} == {service.values.get(key)}


@pytest.mark.long
def test_final_reads_are_repeated_until_they_succeed_or_time_is_up(
    service: FakeService, history: HistoryWriter
) -> None:
    service.leader = "n2"
    interrupt = threading.Event()
    clients = make_clients(service, history, interrupt, concurrency=2, mode="pinned")
    clients.start()
    wait_until(lambda: clients.outcomes.counts()["ok"] >= 10)
    clients.stop()
    assert clients.send_final_reads_once(5.0) == 0, "they follow hints, also where the clients were pinned"
    service.modes.update(dict.fromkeys(service.replicas, "close"))
    assert clients.send_final_reads_once(0.5) > 0
    interrupt.set()
    count = len(history)
    assert clients.send_final_reads_once(5.0) > 0
    assert len(history) == count
    events_of(history)
