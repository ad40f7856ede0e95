"""The operations of the workload `kafka`, and the requests that its Maelstrom client makes for them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.workloads.client_process import ClientContext, WorkloadClient
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from rashomon.harness.workloads.pacing import Pace
from rashomon.node.protocol import Outcome
from rashomon.simulation.maelstrom.clients.client import TIMEOUT, Body, MalformedResponse
from rashomon.simulation.maelstrom.clients.kafka import KafkaClient
from rashomon.simulation.workloads.kafka import KafkaOptions, KafkaWorkload


def make(clients: int = 4, **options: Any) -> KafkaWorkload:
    return KafkaWorkload(KafkaOptions(**options), clients, seed=1)


@pytest.mark.parametrize(("clients", "keys", "writes_per_key"), [(4, 10, 16), (1, 1, 1), (3, 2, 5), (5, 3, 100)])
def test_messages_are_unique_and_no_log_gets_too_many(clients: int, keys: int, writes_per_key: int) -> None:
    workload = make(clients, keys=keys, writes_per_key=writes_per_key)
    operations = [
        workload.plan_in_step(process, number, lag=number * process // 7)
        for process in range(clients)
        for number in range(200)
    ]
    sends = [operation for operation in operations if operation["f"] == "send"]
    assert len({send["value"] for send in sends}) == len(sends) > 0.45 * len(operations)
    assert 0.7 * writes_per_key <= max(Counter(send["key"] for send in sends).values()) <= writes_per_key


@pytest.mark.slow
def test_a_slow_client_sends_to_the_same_logs_as_a_fast_one() -> None:
    spec = ClientsSpec(concurrency=2)
    context = ClientContext(make(2), spec, ("n0",), 1, lambda event: {**event, "time": 0}, lambda: 0.0, OutcomeCounts())
    fast, slow = (WorkloadClient(context, process, Pace(1, 2, 0)) for process in range(2))
    keys: dict[WorkloadClient, set[str]] = {fast: set(), slow: set()}
    for client in [fast, fast, slow] * 300:
        operation = client.next_operation()
        keys[client].add(operation["key"])
        task = client.perform(operation)
        next(task)
        with pytest.raises(StopIteration):
            task.send(Outcome.ok(None))
    assert len(keys[slow] & keys[fast]) > 0.8 * len(keys[fast])


def test_a_consumer_starts_at_its_own_offset_or_else_at_the_committed_one() -> None:
    workload, memory, starts = make(), dict[str, Any](), list[Any]()
    poll: Any = {"f": "poll", "key": "", "value": {"0": 0, "1": 0, "2": 0}}
    for _ in range(40):
        workload.observe({"f": "assign", "key": "", "value": ["0", "1", "2"]}, {"0": 4, "1": 5, "2": -1}, memory)
        starts.append(tuple(workload.bind(poll, memory)["value"].values()))
        workload.observe(workload.bind(poll, memory), {"0": [[6, "x"], [8, "y"]]}, memory)
    assert [offsets for offsets, _ in Counter(starts).most_common()] == [(9, 5, 0), (4, 5, 0)]


def test_every_log_is_polled_to_its_end_on_several_replicas() -> None:
    finals = make().final_operations(["3", "", "7"], ["n0", "n1"])
    assert {(final.operation["key"], final.replica) for final in finals} == {
        (key, replica) for key in ("3", "7") for replica in ("n0", "n1")
    }


def test_only_a_message_that_may_still_appear_is_waited_for() -> None:
    calls = [("send", key, 7, 1) for key in "abcd"]
    calls += [
        ("poll_all", key, 9, pairs) for key, pairs in zip("abcd", [[[1, 7]], [[0, 6]], [[1, 8]], []], strict=True)
    ]
    events = [
        {"type": kind, "process": 0, "f": f, "key": key, "value": value, "result": result}
        for f, key, value, result in calls
        for kind in ("invoke", "ok")
    ]
    assert make().keys_with_missing_writes(events, 0) == {"b", "d"}


def execute(f: str, key: str, value: Any, respond: Callable[[Body], Body]) -> tuple[list[Body], Outcome]:
    task = KafkaClient("n0", ["n0"], "grid").execute({"f": f, "key": key, "value": value})
    requests = [next(task)]
    while True:
        try:
            requests.append(task.send(respond(requests[-1])))
        except StopIteration as stop:
            return requests, stop.value


def node_with(messages: Any, commit: Body | None = None) -> Callable[[Body], Body]:
    """Return a node that gives the same response to every poll."""
    responses = {
        "poll": {"type": "poll_ok", "msgs": messages},
        "commit_offsets": commit or {"type": "commit_offsets_ok"},
    }
    return lambda request: responses[request["type"]]


def test_a_poll_commits_what_it_received() -> None:
    requests, outcome = execute("poll", "", {"0": 2, "1": 0}, node_with({"0": [[2, 7], [4, 8]], "1": None}))
    assert requests == [
        {"type": "poll", "offsets": {"0": 2, "1": 0}},
        {"type": "commit_offsets", "offsets": {"0": 4}},
    ]
    assert outcome == Outcome.ok({"0": [[2, 7], [4, 8]]})
    assert len(execute("poll", "", {"0": 2}, node_with(None))[0]) == 1
    assert execute("poll", "", {"0": 2}, node_with({"0": [[2, 7]]}, TIMEOUT))[1].type == "info"


@pytest.mark.parametrize(("end", "expected"), [(3, 3), (10**9, 5)])
def test_a_final_poll_continues_until_the_end_or_the_limit(end: int, expected: int) -> None:
    def one_at_a_time(request: Body) -> Body:
        offset = request["offsets"]["0"]
        return {"type": "poll_ok", "msgs": {"0": [[offset, offset]] if offset < end else []}}

    assert execute("poll_all", "0", 5, one_at_a_time)[1].result == [[offset, offset] for offset in range(expected)]


def test_a_final_poll_stops_if_the_node_ignores_the_offset() -> None:
    assert execute("poll_all", "0", 99, node_with({"0": [[0, 7]]}))[1].result == [[0, 7], [0, 7]]


def test_a_response_of_the_wrong_shape_is_explained() -> None:
    messages = []
    for wrong in ([[0, 7]], {"0": 7}, {"0": [7]}, {"0": [{"offset": 0, "msg": 7}]}):
        with pytest.raises(MalformedResponse) as caught:
            execute("poll", "", {"0": 0}, node_with(wrong))
        messages.append(str(caught.value))
    assert messages == snapshot(
        [
            "`msgs` must be an object with a list of [offset, message] pairs for each key, but is a list",
            'the entry "0" of `msgs` must be a list, but is an integer',
            '`msgs` must list [offset, message] pairs with integer offsets, but has 7 for "0"',
            '`msgs` must list [offset, message] pairs with integer offsets, but has {"offset": 0, "msg": 7} for "0"',
        ]
    )
