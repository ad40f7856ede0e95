"""A run of an external system begins once its cluster has formed."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rashomon.harness.engine.runtime import TaskRuntime, Tasks
from rashomon.harness.runs import formation
from rashomon.harness.runs.formation import Formation
from rashomon.harness.runs.real_part import StartedRun
from rashomon.harness.spec.run import ClientsSpec, Named
from rashomon.harness.systems.measured import Measured
from rashomon.harness.workloads.client_process import Send
from rashomon.node.protocol import Outcome
from tests.support.specs import spec_of

REFUSAL = Outcome.info("RuntimeError: exit 1: not primary")


@dataclass
class Store(TaskRuntime, Tasks):
    """A cluster of three, and a runtime in virtual time that sends requests to it. Only n1 takes writes."""

    elected_at: float = 0.0
    replicates_at: float = 0.0
    serves_reads_at: float = 0.0
    error: Outcome = REFUSAL
    takes_all_writes: bool = False
    values: dict = field(default_factory=dict)
    time: float = 0.0
    waiting: list = field(default_factory=list)
    system: object = None

    serving_replicas = known_members = ("n1", "n2", "n3")
    leader_role = None
    ready_seconds = 30.0
    interrupted = False

    def state(self, replica):
        return "up"

    def respond(self, request):
        operation, replica = request.operation, request.replica
        if self.time < self.elected_at:
            return self.error
        if operation["f"] != "read":
            if replica != "n1" and not self.takes_all_writes:
                return self.error
            self.values[operation["key"]] = operation["value"]
            return Outcome.ok(None)
        if replica != "n1" and self.time < self.serves_reads_at:
            return self.error
        return Outcome.ok(
            self.values.get(operation["key"]) if replica == "n1" or self.time >= self.replicates_at else None
        )

    def now(self):
        return self.time

    def tasks(self):
        return self

    def start(self, name, task):
        self.waiting.append((self.time, name, task, None))

    def stop(self):
        self.waiting.clear()

    def running(self):
        return [name for _, name, _, _ in self.waiting]

    def join(self, timeout_seconds):
        deadline = self.time + timeout_seconds
        while self.waiting and self.time < deadline:
            self.waiting.sort(key=lambda entry: entry[:2])
            self.time, name, task, result = self.waiting.pop(0)
            try:
                request = task.send(result)
            except StopIteration:
                continue
            if isinstance(request, Send):
                self.waiting.append((self.time, name, task, self.respond(request)))
            else:
                self.waiting.append((self.time + request.seconds, name, task, False))
        return self.running()

    def wait(self, seconds, until, tick):
        self.time += seconds


def await_formation(spec, store, setup_seconds=0.0):
    part = Formation(spec, store.system)
    record = SimpleNamespace(seconds={"formation": None}, elapsed=lambda: setup_seconds)
    part.started = StartedRun(record, store, None, None, store, None, None)
    part.after_start()
    return part


def seconds_until_formed(store, setup_seconds=0.0, **clients):
    spec = spec_of(clients=ClientsSpec(mode="pinned", **clients))
    seconds = await_formation(spec, store, setup_seconds).started.record.seconds["formation"]
    return None if seconds is None else round(seconds)


@pytest.mark.parametrize(
    ("keys", "seconds"),
    [
        ({}, 0),
        ({"elected_at": 10}, 10),
        ({"replicates_at": 5}, 5),
        ({"replicates_at": 99}, 10),
        ({"replicates_at": 99, "takes_all_writes": True}, 2),
        ({"serves_reads_at": 99}, 0),
        ({"elected_at": 99}, None),
    ],
)
def test_the_run_waits_for_a_write_and_its_copies(keys, seconds):
    assert seconds_until_formed(Store(**keys)) == seconds


@pytest.mark.parametrize(("copies", "keys", "seconds"), [(1, {"replicates_at": 99}, 0), (2, {"serves_reads_at": 8}, 8)])
def test_the_run_waits_for_as_many_copies_as_were_measured(copies, keys, seconds):
    system = Mock(measured=Measured(start_seconds=1, copies=copies), methods=None)
    assert seconds_until_formed(Store(system=system, **keys)) == seconds


def test_the_followers_of_a_slow_system_get_time_to_join():
    assert seconds_until_formed(Store(serves_reads_at=4), setup_seconds=12) == 4
    assert seconds_until_formed(Store(serves_reads_at=8), setup_seconds=12) == 6


def test_a_wrong_request_is_not_repeated():
    store = Store(elected_at=99, error=Outcome.info("RuntimeError: status 405: use PUT"))
    assert seconds_until_formed(store) is None
    assert store.time < 1


@pytest.mark.parametrize("key", ["after_first_fault", "idle"])
def test_a_store_that_has_to_be_empty_gets_no_write(key):
    store = Store(elected_at=3)
    assert seconds_until_formed(store, **{key: True}) == 3
    assert not store.values


@pytest.mark.parametrize(("workload", "is_possible"), [("set", True), ("queue", False), ("bank", False)])
def test_only_workloads_with_separate_keys_get_an_extra_write(workload, is_possible):
    store = Store()
    waiting = await_formation(spec_of(workload=Named(name=workload)), store)
    assert (bool(store.values), waiting.seconds_for_workload) == (is_possible, 0 if is_possible else 30)


def test_the_replicas_get_their_time_if_the_client_may_read_from_another_one(monkeypatch):
    monkeypatch.setattr(formation, "client_chooses_server", lambda spec: True)
    assert seconds_until_formed(Store(takes_all_writes=True)) == 10
