"""The clients of Maelstrom's workloads: their requests, the outcomes of responses, and the topologies that they send."""

from __future__ import annotations

import json
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.operation_errors import OperationError
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.protocol import Outcome
from rashomon.node.registry import UnknownName
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.clients.client import TIMEOUT, Body, MalformedResponse
from rashomon.simulation.maelstrom.topology import TOPOLOGIES, neighbors

STEPS = [["r", "7", None], ["append", "0", 3]]


def exchange(workload: str, f: str, value: Any, response: Body) -> tuple[Body, Outcome]:
    """Return the request of an operation on the key 7, and the outcome after this response."""
    execution = CLIENTS[workload]("n0", ["n0"], "grid").execute({"f": f, "key": "7", "value": value})
    request = next(execution)
    with pytest.raises(StopIteration) as end:
        execution.send(response)
    return request, end.value.value


def problem(workload: str, f: str, value: Any, /, **response: Any) -> str:
    with pytest.raises(MalformedResponse) as error:
        exchange(workload, f, value, response)
    return str(error.value)


def test_every_client_belongs_to_a_workload() -> None:
    assert set(CLIENTS) <= set(WORKLOADS)


@pytest.mark.parametrize(
    ("workload", "f", "value", "sent", "fields", "result"),
    [
        ("echo", "echo", "a", {"type": "echo", "echo": "a"}, {"echo": "b"}, "b"),
        ("unique-ids", "generate", None, {"type": "generate"}, {"id": ["n0", 1]}, ["n0", 1]),
        ("broadcast", "add", 0, {"type": "broadcast", "message": 0}, {}, None),
        ("broadcast", "read", None, {"type": "read"}, {"messages": [2, 1]}, [2, 1]),
        ("broadcast", "read", None, {"type": "read"}, {"messages": None}, []),
        ("g-set", "add", 4, {"type": "add", "element": 4}, {}, None),
        ("g-set", "read", None, {"type": "read"}, {"value": None}, []),
        ("g-counter", "read", None, {"type": "read"}, {"value": 0}, 0),
        ("pn-counter", "add", -5, {"type": "add", "delta": -5}, {}, None),
        ("lin-kv", "read", None, {"type": "read", "key": 7}, {"value": 0}, 0),
        ("lin-kv", "write", 1, {"type": "write", "key": 7, "value": 1}, {}, None),
        ("lin-kv", "cas", [1, 2], {"type": "cas", "key": 7, "from": 1, "to": 2}, {}, True),
        (
            "txn-list-append",
            "txn",
            STEPS,
            {"type": "txn", "txn": [["r", 7, None], ["append", 0, 3]]},
            {"txn": [["r", 7.0, [1]], ["append", 0, 3]]},
            [["r", "7", [1]], ["append", "0", 3]],
        ),
    ],
)
def test_an_operation_becomes_a_request_and_a_result(workload, f, value, sent, fields, result) -> None:
    response = {"type": f"{sent['type']}_ok", "msg_id": 5, "in_reply_to": 1, **fields}
    request, outcome = exchange(workload, f, value, response)
    assert json.dumps(request) == json.dumps(sent)
    assert outcome == Outcome.ok(result)


@pytest.mark.parametrize(
    ("expected", "codes"),
    [("fail", [1, 10, 11, 12, 14, 20, 21, 22, 30]), ("info", [0, 2, 13, 1000, None, "11", True, []])],
)
def test_only_a_definite_error_is_a_failure(expected: str, codes: list[Any]) -> None:
    for code in codes:
        assert exchange("lin-kv", "write", 1, {"type": "error", "code": code})[1].type == expected, code


def test_an_error_is_recorded_with_its_name_and_a_bounded_text() -> None:
    _, outcome = exchange("g-set", "add", 1, {"type": "error", "code": 11, "text": "no\nleader"})
    assert outcome.error == snapshot("error 11 (temporarily-unavailable): no leader")
    _, outcome = exchange("g-set", "add", 1, {"type": "error", "text": "x" * 100_000})
    assert len(outcome.error) < 400


def test_silence_is_a_timeout_with_an_unknown_outcome() -> None:
    _, outcome = exchange("lin-kv", "cas", [1, 2], TIMEOUT)
    assert outcome.type == "info" and OperationError.parse(outcome.error).is_timeout


def test_a_missing_key_and_a_mismatch_are_observations_in_lin_kv() -> None:
    assert exchange("lin-kv", "read", None, {"type": "error", "code": 20})[1] == Outcome.ok(None)
    for code in (20, 22):
        assert exchange("lin-kv", "cas", [1, 2], {"type": "error", "code": code})[1] == Outcome.ok(False)
    assert exchange("lin-kv", "cas", [1, 2], {"type": "error", "code": 11})[1].type == "fail"


def test_only_the_timeout_of_lin_kv_depends_on_the_latency() -> None:
    assert [CLIENTS["lin-kv"].timeout_seconds(latency) for latency in (0, 0.1, 0.3)] == [1, 1, 3]
    assert CLIENTS["broadcast"].timeout_seconds(0.8) == 5


def test_a_malformed_response_is_described() -> None:
    assert [
        problem("broadcast", "add", 1, type="broadcast"),
        problem("broadcast", "add", 1),
        problem("broadcast", "add", 1, type="broadcast_ok", message=1),
        problem("broadcast", "read", None, type="read_ok", message=[1]),
        problem("broadcast", "read", None, type="read_ok", messages={"1": True}),
        problem("g-counter", "read", None, type="read_ok"),
        problem("g-counter", "read", None, type="read_ok", value=None),
        problem("g-counter", "read", None, type="read_ok", value=True),
    ] == snapshot(
        [
            'the response to `broadcast` must have the type `broadcast_ok`, but has the type "broadcast"',
            "the response to `broadcast` must have the type `broadcast_ok`, but has no `type`",
            '`broadcast_ok` must not have the field "message" (its fields are `type`, `msg_id`, `in_reply_to`)',
            '`read_ok` must have the field `messages`, but has "message" instead',
            "`messages` must be a list, but is an object",
            "`read_ok` must have the field `value`, even if its value is empty or 0",
            "`value` must be an integer, but is null",
            "`value` must be an integer, but is a boolean",
        ]
    )


def test_a_malformed_transaction_is_described() -> None:
    responses = [
        [["r", 7, None]],
        [["r", 7, None], "append"],
        [["r", "7", None], ["append", 0, 3]],
        [["r", 7], ["append", 0, 3]],
        [["r", 7, 1], ["append", 0, 3]],
        [["r", 7, None], ["append", 0, [3]]],
    ]
    assert [problem("txn-list-append", "txn", STEPS, type="txn_ok", txn=steps) for steps in responses] == snapshot(
        [
            "`txn` must list every step of the request, including writes, but its length is 1 instead of 2",
            "step 2 of `txn` must be a list of a function, a key and a value, but is a string",
            'step 1 of `txn` must be ["r", 7, VALUE], as in the request, but is ["r", "7", null]',
            'step 1 of `txn` must be ["r", 7, VALUE], as in the request, but is ["r", 7]',
            "the value in step 1 of `txn` must be a list, but is an integer",
            'step 2 of `txn` must be ["append", 0, 3], as in the request, but is ["append", 0, [3]]',
        ]
    )


def test_a_broadcast_client_sends_the_whole_topology() -> None:
    (request,) = CLIENTS["broadcast"]("b", ["a", "b", "c"], "line").setup_requests()
    assert request == {"type": "topology", "topology": {"a": ["b"], "b": ["a", "c"], "c": ["b"]}}


@pytest.mark.parametrize("name", TOPOLOGIES)
def test_a_topology_is_symmetric_and_connected(name: str) -> None:
    for count in range(1, 28):
        nodes = [f"n{number}" for number in range(count)]
        topology, reached = neighbors(name, nodes), ["n0"]
        assert all(node != other and node in topology[other] for node in nodes for other in topology[node])
        for node in reached:
            reached += [other for other in topology[node] if other not in reached]
        assert sorted(reached) == sorted(nodes)


def test_the_shapes_of_the_topologies() -> None:
    nodes = [f"n{number}" for number in range(25)]
    links = {name: sum(map(len, neighbors(name, nodes).values())) // 2 for name in TOPOLOGIES}
    assert links == {"grid": 40, "line": 24, "total": 300, "tree": 24, "tree2": 24, "tree3": 24, "tree4": 24}
    assert neighbors("grid", "abcde") == {"a": [*"db"], "b": [*"eca"], "c": ["b"], "d": [*"ae"], "e": [*"bd"]}
    assert neighbors("tree3", nodes)["n1"] == ["n0", "n4", "n5", "n6"]
    with pytest.raises(UnknownName, match="did you mean 'grid'"):
        neighbors("gird", nodes)
