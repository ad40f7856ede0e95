"""The faults `restart` and `upgrade` on a cluster in memory: their order of steps, their evidence, and overlaps."""

from __future__ import annotations

import random
from itertools import islice
from types import SimpleNamespace

import pytest
from inline_snapshot import snapshot

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import ClusterError
from rashomon.faults.context import FaultContext
from rashomon.faults.restarts import Shutdown, signal_number
from rashomon.faults.services import ServiceMap
from tests.support.fake_cluster import FakeCluster

OTHER_FAULT = 99


class StoppableCluster(FakeCluster):
    ready_seconds = 3600.0

    def __init__(self):
        super().__init__(3)
        self.shutdown = Shutdown(0.1, 0, was_killed=False)
        self.options = {}

    def stop(self, replica, signal, timeout_seconds):
        if self.states[replica] != "up":
            return None
        self._do("stop", replica, "down", from_states=("up",))
        return self.shutdown

    def change_options(self, replica, changes):
        self.options[replica] = changes

    def runs_with(self, replica, options):
        return self.states[replica] != "down" and self.options.get(replica) == options

    def command_lines(self, replica):
        return [f"server {self.options.get(replica)}"]


class Injected:
    def __init__(self, context, name="restart", number=1, **options):
        self.context, self.fault = context, make_fault(name, options)
        self.injection = self.fault.inject(context, number, random.Random(number))
        self.steps = self.fault.finish_injecting(context, self.injection)

    def advance(self, steps=50):
        list(islice(self.steps, steps))
        return self.fault.verify(self.context, self.injection)

    def heal(self):
        self.fault.heal(self.context, self.injection)
        return self.fault.verify_healed(self.context, self.injection)


@pytest.fixture
def cluster():
    return StoppableCluster()


@pytest.fixture
def context(cluster):
    return FaultContext.for_cluster(cluster)


@pytest.mark.parametrize(
    ("settings", "options", "number", "seconds"),
    [
        (("", None), {}, 15, 10),
        (("int", 60), {}, 2, 25),
        (("3", 0), {}, 3, 0),
        (("SIGRTMIN+3", 2), {}, 37, 2),
        (("SIGINT", 2), {"signal": "TERM", "stop_seconds": 5}, 15, 5),
    ],
)
def test_a_service_is_stopped_with_its_own_settings(cluster, context, settings, options, number, seconds):
    cluster.services, cluster.stop_settings = ServiceMap({"api": cluster.replicas}), lambda replica: settings
    (step,) = Injected(context, **options).advance().measurements
    assert (signal_number(step["signal"]), step["stop_seconds"]) == (number, seconds)


def test_a_restart_keeps_its_target_down_until_it_is_healed(cluster, context):
    restart = Injected(context, target="leader")
    assert restart.advance().effective and cluster.actions == ["stop n1"]
    assert restart.heal().effective and cluster.actions == ["stop n1", "restart n1"]


def test_a_rolling_restart_takes_all_replicas_in_turn(cluster, context):
    roll = Injected(context, rolling=True)
    assert roll.advance().detail == snapshot("3 of 3 replicas exited after SIGTERM and became ready again")
    assert cluster.actions == [f"{step} {name}" for name in roll.injection.targets for step in ("stop", "restart")]


@pytest.mark.slow
def test_a_rolling_restart_waits_for_a_leader_and_a_second_one_waits_for_the_first(cluster, context):
    cluster.roles["n1"] = "candidate"
    first, second = Injected(context, rolling=True), Injected(context, number=2, rolling=True)
    assert (first.advance().effective, second.advance().effective, len(cluster.actions)) == (None, None, 2)
    cluster.roles["n1"] = "leader"
    assert first.advance().effective and second.advance().effective


def test_a_rolling_restart_gives_up_if_the_cluster_does_not_become_ready(cluster, context):
    cluster.roles["n1"], cluster.ready_seconds = "candidate", -1
    with pytest.raises(ClusterError, match="there is no leader after the restart of n"):
        Injected(context, rolling=True).advance()
    assert len(cluster.actions) == 2 and not context.rolling.locked()


def test_an_unfinished_rolling_restart_is_not_verified(context):
    roll = Injected(context, rolling=True)
    evidence = roll.advance(2)
    assert evidence.effective is None and "after 1 of 3 replicas" in evidence.detail
    assert roll.heal().effective


@pytest.mark.parametrize("claim", [ReplicaClaim.DOWN, ReplicaClaim.PAUSED])
@pytest.mark.parametrize("rolling", [False, True])
def test_a_restart_does_not_heal_another_fault(cluster, context, claim, rolling):
    context.replicas.claim(OTHER_FAULT, {"n2": claim})
    restart = Injected(context, target="n2", rolling=rolling)
    assert restart.advance().effective is None and len(cluster.actions) == 1
    context.replicas.release(OTHER_FAULT)
    assert restart.advance().effective is (True if rolling else None)
    assert restart.heal().effective


def test_a_kill_during_the_shutdown_is_not_taken_for_a_clean_exit(cluster, context):
    cluster.hooks["stop"] = lambda replica: context.replicas.claim(OTHER_FAULT, {replica: ReplicaClaim.DOWN})
    restart = Injected(context, target="n2")
    assert restart.advance().effective is None
    restart.heal()
    assert cluster.states["n2"] == "down"


def test_a_rolling_restart_skips_a_replica_that_is_left_out(cluster, context):
    cluster.states["n2"] = "down"
    cluster.real_disks = SimpleNamespace(is_left_out=lambda replica: replica == "n2", begin_crash=lambda *_: None)
    evidence = Injected(context, rolling=True).advance()
    assert evidence.effective and "1 skipped: n2 is left out" in evidence.detail


def test_an_unusual_exit_code_is_reported(cluster, context):
    cluster.shutdown = Shutdown(0.1, 139, was_killed=False)
    assert Injected(context, target="n2").advance().detail.endswith("; n2 ended with exit code 139")


@pytest.mark.parametrize("rolling", [False, True])
def test_an_upgrade_outlasts_its_healing_and_is_not_repeated(cluster, context, rolling):
    upgrade = Injected(context, "upgrade", to={"version": 2}, rolling=rolling)
    assert upgrade.advance().effective and upgrade.heal().effective
    again = Injected(context, "upgrade", 2, to={"version": 2}, rolling=rolling).advance()
    assert again.effective is None and "already runs with version=2" in again.detail
    assert len(cluster.actions) == 6


@pytest.mark.parametrize("rolling", [False, True])
def test_an_upgrade_without_effect_is_noticed(cluster, context, rolling):
    cluster.change_options = lambda replica, changes: None
    upgrade = Injected(context, "upgrade", to={"version": 2}, rolling=rolling)
    assert (upgrade.advance() if rolling else upgrade.heal()).effective is False
