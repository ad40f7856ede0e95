"""Probes find out which replicas a client contacts, and whether it sees a write made through another replica."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.harness.report.page import client_advice
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.runs import client_probes as module
from rashomon.harness.runs.client_probes import probe_clients
from rashomon.harness.systems.client import Client, Connections, RequestId
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome
from tests.support.snapshots import wording

REPLICAS = ("n1", "n2", "n3")
TURNS = itertools.cycle(REPLICAS)
ROUTES = {  # whom a client sends an operation to that is meant for `host`
    "its own": lambda f, host: [host],
    "reads go to all": lambda f, host: REPLICAS if f == "read" else [host],
    "writes go to all": lambda f, host: [host] if f == "read" else REPLICAS,
    "the leader": lambda f, host: ["n1"],
    "writes go to the leader": lambda f, host: [host] if f == "read" else ["n1"],
    "in turn": lambda f, host: [next(TURNS)],
}


class OneCopy:
    """A cluster whose replicas share all data, unless `key_of` makes other keys of them."""

    replicas = serving_replicas = REPLICAS

    def __init__(
        self,
        machine: str = "kv",
        route: Any = ROUTES["its own"],
        key_of: Any = lambda host, key: key,
        chatter: int = 0,
        tries: int = 1,
    ) -> None:
        self.machine, self.route, self.key_of = MACHINES[machine](), route, key_of
        self.chatter, self.tries = chatter, tries
        self.requests = Counter(dict.fromkeys(REPLICAS, 0))
        self.refusing: Collection[str] = ()
        self.silent: Collection[str] = ()
        self.waits = 0

    def connect(self, timeout_seconds: float) -> Connections:
        return Connections(lambda: ClientOfOneCopy(self), {name: name for name in REPLICAS}, timeout_seconds)

    def max_requests(self) -> Mapping[str, int]:
        self.requests.update(dict.fromkeys(REPLICAS, self.chatter))  # as heartbeats do since the last look
        return self.requests.copy()


class ClientOfOneCopy(Client):
    def __init__(self, cluster: OneCopy) -> None:
        self.cluster = cluster

    def open(self, address: str, timeout_seconds: float) -> None:
        self.host = address

    def invoke(self, operation: Operation, request: RequestId) -> Outcome:
        if self.host in self.cluster.silent:
            self.cluster.waits += 1
            return Outcome.info("no answer")
        if self.host in self.cluster.refusing and operation["value"] is not None:
            return Outcome.fail("not the leader")
        own = {**operation, "key": self.cluster.key_of(self.host, operation["key"])}
        assert not self.cluster.machine.problem(own)
        for _ in range(self.cluster.tries):
            self.cluster.requests.update(self.cluster.route(operation["f"], self.host))
            result = self.cluster.machine.apply(own)
            if result is not None or operation["f"] != "read":
                break
        return Outcome.ok(result)

    def close(self) -> None:
        pass


def notes(cluster: OneCopy) -> Sequence[str]:
    """The notes of the checker on what was found, each up to its explanation."""
    events = list(probe_clients(cluster, type(cluster.machine).functions, 1.0))
    return [note.partition(", which hides")[0] for note in noted(events)]


def noted(events: Sequence[Any]) -> Sequence[str]:
    result = ClientErrors().check(events, CheckOptions())
    assert result.verdict == "valid"
    found: Sequence[str] = result.statistics.get("note", [])
    return found


@pytest.mark.parametrize(
    ("route", "note"),
    [
        ("its own", []),
        ("reads go to all", [snapshot("read operations meant for n1 were sent to n1, n2, n3")]),
        ("writes go to all", [snapshot("write operations meant for n1 were sent to n1, n2, n3")]),
        ("the leader", [snapshot("read operations meant for n2 were sent to n1")]),
        ("writes go to the leader", []),
        ("in turn", [snapshot("read operations meant for n1 were sent to n1, n2, n3")]),
    ],
)
def test_a_client_that_contacts_other_replicas_is_noted(route: str, note: Sequence[str]) -> None:
    assert notes(OneCopy(route=ROUTES[route])) == note


def test_background_traffic_of_a_library_is_not_an_operation() -> None:
    assert notes(OneCopy(chatter=20)) == []
    assert notes(OneCopy(route=ROUTES["reads go to all"], chatter=2)) == [
        snapshot("read operations meant for n1 were sent to n1, n2, n3")
    ]


def test_a_client_that_reads_until_there_is_something_makes_the_run_unknown() -> None:
    cluster = OneCopy(tries=3)
    result = ClientErrors().check(list(probe_clients(cluster, type(cluster.machine).functions, 1.0)), CheckOptions())
    assert result.verdict == "unknown"
    assert wording(result.sentence).startswith(
        snapshot("a read that finds nothing sends 3 requests instead of 1: retrying until a value appears")
    )
    assert notes(OneCopy(tries=2)) == []


@pytest.mark.slow
@pytest.mark.parametrize("machine", ["kv", "write-once", "set", "counter", "log", "queue"])
def test_a_client_with_other_keys_at_each_replica_is_noted(monkeypatch: pytest.MonkeyPatch, machine: str) -> None:
    monkeypatch.setattr(module, "REPLICATION_TIMEOUT_SECONDS", 0.05)
    assert notes(OneCopy(machine)) == []
    events = list(probe_clients(OneCopy(machine, key_of="{}/{}".format), MACHINES[machine].functions, 1.0))
    (note,) = noted(events)
    assert wording(note).startswith(
        snapshot("a value written through n1 could not be read through n2 within 0.05 s: either the system")
    )
    checks = [ClientErrors().check(events, CheckOptions()).as_json(), {"findings": [{"anomaly": "lost write"}]}]
    question = client_advice(
        parse_results(Path(), {"verdict": "violation", "system": {"name": "mine.yaml"}, "checks": checks})
    )
    assert question == snapshot(
        "Check the client first: does the client's key depend on the replica or on the connection?"
    )


def test_followers_that_reject_writes_are_only_read() -> None:
    cluster = OneCopy()
    cluster.refusing = ("n1", "n3")
    assert notes(cluster) == []
    cluster.refusing = REPLICAS
    assert notes(cluster) == []


def test_a_replica_that_does_not_respond_is_probed_once() -> None:
    cluster = OneCopy(key_of="{}/{}".format)
    cluster.silent = ("n1", "n3")
    assert notes(cluster) == []
    assert cluster.waits == 2


@pytest.mark.parametrize("machine", ["lock", "auction", "mailbox"])
def test_other_operations_are_not_tried(machine: str) -> None:
    cluster = OneCopy(machine, ROUTES["reads go to all"], "{}/{}".format)
    assert notes(cluster) == []
    assert not cluster.requests.total()
