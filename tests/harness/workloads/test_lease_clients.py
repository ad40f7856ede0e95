"""The clients of a lock with leases and the fault `pause-client`, against a lock server in virtual time."""

from __future__ import annotations

import random

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.run.availability import measure
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import make_fault
from rashomon.faults import client_pause
from rashomon.faults.schedule import PlannedInjection
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.engine.clients import Clients
from rashomon.harness.engine.injector import FaultAttempt, Injector
from rashomon.harness.spec.run import ClientsSpec
from rashomon.harness.workloads.client_process import Wait
from rashomon.harness.workloads.lock import Lock, LockOptions
from rashomon.node.protocol import Outcome
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.simulator.runtime import SimulatedRuntime
from tests.support.fake_cluster import FakeCluster


class BusyLoop(EventLoop):
    """Delays some requests, responses and wake-ups by much more than a lease."""

    def __init__(self):
        super().__init__()
        self.rng = random.Random(1)

    def call_later(self, delay_ns, event, *arguments):
        super().call_later(delay_ns + 3 * SECOND * (self.rng.random() < 0.02), event, *arguments)


class LockRun:
    """Three clients, their history, and a correct lock server."""

    def __init__(self, has_tokens=False, loop=None, lease_seconds=1, **options):
        self.loop, self.has_tokens, self.lease_ns = loop or EventLoop(), has_tokens, lease_seconds * SECOND
        self.events, self.locks = [], {}
        self.runtime = SimulatedRuntime(self.loop, self.send)
        workload = Lock(LockOptions(lease_seconds=lease_seconds, **options), 3, 1)
        spec = ClientsSpec(concurrency=3, rate_per_second=30)
        self.clients = Clients(workload, spec, ["n1"], 1, self.append, self.runtime, resend_unknown=False)
        self.clients.start()

    def now(self):
        return self.loop.now

    def append(self, event):
        self.events.append({"index": len(self.events), "time": self.now(), **event})
        return self.events[-1]

    def send(self, replica, client, number, operation, reply):
        later = self.loop.call_later
        later(MILLISECOND, lambda: later(MILLISECOND, reply, Outcome.ok(self.execute(**operation))))

    def execute(self, f, key, value):
        owner, expiry = self.locks.get(key, (None, 0))
        is_held = self.now() < expiry
        if f == "release":
            return is_held and owner == value and bool(self.locks.pop(key))
        if is_held:
            return False
        self.locks[key] = value, self.now() + self.lease_ns
        return self.now() if self.has_tokens else True

    def work(self, seconds, until=None):
        self.runtime.run_loop(seconds, until, 10)

    def pause_holder(self, seconds):
        holders = self.clients.lock_holders
        self.work(1, lambda: holders.is_held("l0.0"))
        injector = Injector(FakeCluster(), self, lock_holders=holders)
        attempt = FaultAttempt(PlannedInjection(0, seconds, "pause-client", {}, 1, 1), make_fault("pause-client", {}))

        def steps():
            yield from injector.inject(attempt, seconds)
            yield Wait(seconds)
            yield from injector.heal(attempt)

        self.runtime.tasks().start("fault", steps())

    def anomalies(self):
        result = check(self.events)
        assert result.verdict != "unknown"
        return {finding.anomaly for finding in result.findings}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_tokens", "fencing", "seconds", "anomalies", "fate"),
    [
        (False, True, 3, {"stale write"}, "after the end of its lease; its write was accepted"),
        (True, False, 3, {"stale write"}, "after the end of its lease; its write was accepted"),
        (True, True, 3, set(), "after the end of its lease; its write was rejected"),
        (False, True, 0.1, set(), "before the end of its lease; its write was accepted, after 0 writes"),
    ],
)
def test_only_fencing_stops_a_holder_that_is_paused_beyond_its_lease(has_tokens, fencing, seconds, anomalies, fate):
    run = LockRun(has_tokens, fencing=fencing, operations_per_key=2)
    run.pause_holder(seconds)
    run.work(4)
    (injection,) = find_injections(run.events)
    assert (injection.proof, injection.healing) == ("verified", "verified")
    assert fate in injection.healing_detail
    assert run.anomalies() == anomalies


def test_a_paused_client_can_be_stopped_and_then_does_not_write():
    run = LockRun()
    run.pause_holder(100)
    run.work(3)
    assert run.clients.stop() == []
    assert run.anomalies() == set()


def test_the_pause_fails_if_nobody_holds_a_lock(monkeypatch):
    monkeypatch.setattr(client_pause, "_HOLDER_WAIT_SECONDS", 0)
    run = LockRun()
    run.clients.stop()
    run.pause_holder(1)
    run.work(2)
    assert [injection.proof for injection in find_injections(run.events)] == ["failed"]


@pytest.mark.slow
def test_a_busy_machine_causes_no_violation():
    run = LockRun(loop=BusyLoop())
    run.work(100)
    result = check(run.events)
    assert result.verdict == "valid"
    assert 20 < result.statistics["writes"] < 2 * result.statistics["acquired"] - 5  # late holders skipped their writes


@pytest.mark.slow
def test_a_lease_that_ends_early_is_found_without_faults():
    run = LockRun()
    run.lease_ns //= 4
    run.work(5)
    assert "two holders" in run.anomalies()


@pytest.mark.slow
def test_an_orphaned_lock_neither_blocks_the_clients_nor_prolongs_the_run():
    run = LockRun(lease_seconds=600)
    run.execute("acquire", "l0.0", "crashed client")
    run.work(5)
    run.clients.stop()
    assert {event["key"] for event in run.events if event["f"] == "write"} == {"l0.1"}
    assert not run.clients.send_final_operations(None, 60).readers


def test_writes_to_the_resource_do_not_count_as_availability():
    run = LockRun()
    run.work(2)
    assert measure(run.events) == measure([event for event in run.events if event["f"] != "write"])


def load(tmp_path, text):
    (tmp_path / "c.yaml").write_text(text)
    return load_campaign(tmp_path / "c.yaml")[0]


@pytest.mark.slow
def test_the_workload_follows_the_options_of_the_system(tmp_path):
    case = load(tmp_path, "{systems: {redlock: {lease_seconds: 0.5}}, faults: pause-client}")
    assert (case.workload.options["lease_seconds"], case.workload.options["refuses_under_contention"]) == (0.5, True)
    assert "linearizable" not in checker_names(case)
    assert "linearizable" in checker_names(load(tmp_path, "{systems: leased-primary, workloads: lock}"))


def test_bad_campaigns_are_rejected(tmp_path):
    def error(text):
        with pytest.raises(BadInput) as raised:
            load(tmp_path, text)
        return str(raised.value).partition("c.yaml:1: ")[2]

    assert error("{systems: etcd, faults: pause-client}") == snapshot(
        "pause-client needs clients that hold a lock with a lease: run a campaign with the workload `lock` on a system that has the option `lease_seconds`, such as etcd or redlock. To pause a replica, use `pause`"
    )
    assert error("{systems: {redlock: {lease_seconds: 0}}}") == snapshot(
        "system 'redlock', lease_seconds 0.0: input should be greater than or equal to 0.01"
    )
    assert error("{systems: redlock, workloads: {lock: {lease_seconds: 9}}}") == snapshot(
        "`lease_seconds` is an option of redlock, which the workload follows: set it under `systems`"
    )
    assert error("{systems: raft, workloads: {lock: {lease_seconds: 9}}}") == snapshot(
        "`lease_seconds` describes an external system, but raft runs a built-in state machine: remove it"
    )
