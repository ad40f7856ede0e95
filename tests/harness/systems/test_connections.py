"""Tests the outcome of an operation when a client raises an exception."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.harness.systems.client import Client, Connections, RequestId
from rashomon.node.machine import Operation
from rashomon.node.protocol import Outcome

READ = Operation(f="read", key="x", value=None)


class Scripted(Client):
    """Raises where `broken` says so, or doesn't know the outcome."""

    made: list[Scripted] = []
    broken = ""

    def __init__(self) -> None:
        self.made.append(self)
        self.is_closed = False

    def open(self, address: str, timeout_seconds: float) -> None:
        self.address = address
        if self.broken == "open":
            raise OSError("no route")

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        if self.broken == "invoke":
            raise KeyError("answer")
        if self.broken == "info":
            return Outcome.info("no answer in time")
        return Outcome.ok(self.address)

    def close(self) -> None:
        self.is_closed = True
        raise RuntimeError("closing fails too")


def connections(broken: str) -> Connections:
    Scripted.made, Scripted.broken = [], broken
    return Connections(Scripted, {"n1": "host:1", "n2": "host:2"}, 1.0)


def test_a_connection_is_opened_once_for_each_replica() -> None:
    connected = connections("")
    results = [connected.send(replica, READ, RequestId("p0", 0)).result for replica in ("n1", "n2", "n1")]
    assert results == ["host:1", "host:2", "host:1"]
    assert len(Scripted.made) == 2
    connected.close()
    assert all(client.is_closed for client in Scripted.made)


def test_nothing_was_sent_if_a_client_cannot_open() -> None:
    outcome = connections("open").send("n1", READ, RequestId("p0", 0))
    assert outcome == Outcome.fail(snapshot("cannot connect: OSError: no route"))
    assert Scripted.made[0].is_closed


@pytest.mark.parametrize("broken", ["invoke", "info"])
def test_a_connection_is_not_used_again_after_an_operation_that_raises_or_whose_outcome_is_unknown(broken: str) -> None:
    connected = connections(broken)
    assert connected.send("n1", READ, RequestId("p0", 0)).type == "info"
    assert Scripted.made[0].is_closed
    Scripted.broken = ""
    assert connected.send("n1", READ, RequestId("p0", 1)).type == "ok"
    assert len(Scripted.made) == 2
