"""The nemesis in virtual time: many overlapping faults, on a cluster where they work and on one where they have no effect."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest

from rashomon.checking.history.events import Event
from rashomon.checking.history.validate import validate
from rashomon.common.fault_catalog import FAULTS
from rashomon.faults.cluster import NO_PACKET_FAULTS
from rashomon.faults.fault import RunContext
from rashomon.faults.parallel import sequentially
from rashomon.faults.schedule import plan_injections
from rashomon.harness.engine.injector import MAX_HEALING_PROOF_SECONDS
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.spec.run import FaultChoice, FaultStream, NemesisSpec
from rashomon.node.clock import SkewableClock
from rashomon.simulation.simulator.event_loop import SECOND, EventLoop
from rashomon.simulation.simulator.runtime import SimulatedRuntime
from tests.support.fake_cluster import FakeCluster
from tests.support.fault_names import (
    CLIENT_FAULTS,
    FILE_FAULTS,
    MEMBERSHIP_FAULTS,
    PACKET_FAULTS,
    RESTART_FAULTS,
    SCRIPT_FAULTS,
)
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow

SIMULATED = [
    fault
    for fault in FAULTS
    if fault not in (*PACKET_FAULTS, *RESTART_FAULTS, *FILE_FAULTS, *CLIENT_FAULTS, *SCRIPT_FAULTS, *MEMBERSHIP_FAULTS)
]

SECONDS = 60.0


class World:
    """A cluster and a nemesis in virtual time. A replica whose disk rejects writes eventually dies."""

    def __init__(self, seed: int, *streams: FaultStream, duration_seconds: float = SECONDS, spares: int = 0) -> None:
        self.loop = EventLoop()
        self.events: list[Event] = []
        self.cluster = FakeCluster(5 + spares)
        self.cluster.parts |= dict.fromkeys(self.cluster.replicas[5:], "spare")
        self.cluster.true_time = lambda: self.seconds
        self.cluster.clocks = {name: SkewableClock(lambda: self.seconds) for name in self.cluster.replicas}
        self._rng = random.Random(seed)
        context = RunContext("simulated", self.cluster.replicas, "some-protocol", "leader", parts=self.cluster.parts)
        context = replace(context, changes_members=True)
        spec = NemesisSpec(name="trial", streams=list(streams))
        planned = plan_injections(spec.streams, duration_seconds, seed)
        self._tasks = SimulatedRuntime(self.loop, pytest.fail).tasks()
        self.nemesis = Nemesis(spec, context, self.cluster, self, planned, self._tasks)
        self._let_die()

    @property
    def seconds(self) -> float:
        return self.loop.now / SECOND

    def append(self, event: Event) -> Event:
        self.events.append({"index": len(self.events), "time": self.now(), **event})
        return self.events[-1]

    def now(self) -> int:
        return self.loop.now

    def run(self, seconds: float = 10 * SECONDS) -> None:
        """Advance time until every fault is healed, or until the time limit."""
        self._tasks.join(seconds)

    def stop(self) -> None:
        self._tasks.stop()

    def _let_die(self) -> None:
        for replica, disk in self.cluster.disks.items():
            if (disk.full or disk.sync_fails) and self.cluster.states[replica] == "up" and self._rng.random() < 0.5:
                self.cluster.states[replica] = "down"
        self.loop.call_later(SECOND // 50, self._let_die)


def injected(world: World) -> int:
    return sum(event["f"] == "inject" and event["type"] == "invoke" for event in world.events)


def storm(count: int) -> list[FaultStream]:
    """Return streams of all faults, dense enough that about twenty faults are active at once."""
    choices = [
        FaultChoice(fault="partition", options={"shape": shape}, for_seconds=6.0)
        for shape in ("halves", "bridge", "ring", "one-way", "isolate")
    ]
    choices += [FaultChoice(fault=fault, for_seconds=6.0) for fault in SIMULATED if fault != "partition"]
    choices += [FaultChoice(fault="clock", options={"offset_seconds": -2.0, "rate": 1.2}, for_seconds=6.0)]
    return [FaultStream(choices=choices, every_seconds=2.0, first_seconds=0.1 * k) for k in range(count)]


@pytest.fixture(autouse=True)
def run_sequentially() -> Any:
    with sequentially():
        yield


@pytest.mark.long
@pytest.mark.parametrize(("seed", "streams"), [(0, 1), (1, 1), (0, 2), (1, 2), (0, 6), (1, 6)])
def test_overlapping_faults_are_all_healed_and_never_called_ineffective(seed: int, streams: int) -> None:
    world = World(seed, *storm(streams))
    assert world.nemesis.check() == []
    world.nemesis.start()
    world.run()
    assert validate(world.events) == []
    assert world.seconds <= SECONDS + MAX_HEALING_PROOF_SECONDS + 1
    assert world.nemesis.active() == []
    completions = [event for event in world.events if event["type"] != "invoke"]
    assert not [event for event in completions if event["type"] == "fail"]
    assert len(completions) == 2 * len(world.nemesis.plan) > 20 * streams
    wrong = [event for event in completions if event["evidence"]["effective"] is False]
    assert not wrong, "on a working cluster, an overlap never makes a fault look ineffective"
    assert world.cluster.is_healthy(), "the cluster is healthy even before it is cleared by force"
    assert world.nemesis.clear() == []
    assert world.cluster.is_healthy()
    if streams == 1:
        proved = {event["fault"] for event in completions if event["type"] == "ok" and event["f"] == "inject"}
        assert len(proved) >= 8


@pytest.mark.long
@pytest.mark.parametrize("seed", first_is_fast(range(8)))
def test_members_are_as_before_when_everything_is_healed(seed: int) -> None:
    options = [("join", {}), ("leave", {}), ("replace", {}), ("replace", {"by": "spare"}), ("kill", {}), ("wipe", {})]
    choices = [FaultChoice(fault=fault, options=given, for_seconds=6.0) for fault, given in options]
    streams = [FaultStream(choices=choices, every_seconds=2.0, first_seconds=0.1 * k) for k in range(1 + seed % 4)]
    world = World(seed, *streams, spares=2)
    assert world.nemesis.check() == []
    world.nemesis.start()
    world.run()
    assert validate(world.events) == []
    completions = [event for event in world.events if event["type"] != "invoke"]
    for event in completions:
        if event["type"] == "fail":  # with so many concurrent faults, some find no replica that could join or leave
            assert event["fault"] in MEMBERSHIP_FAULTS and event["f"] == "inject", event
        else:
            assert event["evidence"]["effective"] is not False, event
    assert {event["fault"] for event in completions if event["type"] == "ok"} >= {"join", "leave", "replace"}
    assert world.cluster.is_healthy()
    assert world.cluster.members() == ("n1", "n2", "n3", "n4", "n5")


@pytest.mark.long
def test_the_same_seed_writes_the_same_history() -> None:
    histories = []
    for seed in (3, 3, 4):
        world = World(seed, *storm(2))
        world.nemesis.start()
        world.run()
        histories.append(world.events)
    assert histories[0] == histories[1] != histories[2]


@pytest.mark.long
@pytest.mark.parametrize("at_seconds", [0.0, 0.35, 7.0, 31.9])
def test_stopping_heals_everything_at_once(at_seconds: float) -> None:
    world = World(1, *storm(3))
    world.nemesis.start()
    world.run(at_seconds)
    began = world.seconds
    count = injected(world)
    world.stop()
    world.run()
    assert injected(world) == count, "nothing more is injected"
    assert world.seconds <= began + MAX_HEALING_PROOF_SECONDS + 1
    assert world.cluster.is_healthy()
    assert validate(world.events) == []


@pytest.mark.parametrize("fault", SIMULATED)
def test_faults_that_do_nothing_are_never_verified(fault: str) -> None:
    """On a cluster that ignores all commands, no injection of any kind is verified."""
    world = World(2, FaultStream(choices=[FaultChoice(fault=fault, for_seconds=3.0)], every_seconds=5.0))
    cluster = world.cluster
    cluster.unaffected, cluster.unaffected_links = set(cluster.replicas), set(cluster.packet_faults)
    cluster.network.ignored_modes = {condition.mode for condition in _conditions(fault)}
    world.nemesis.start()
    world.run()
    completed = [event for event in world.events if event["type"] != "invoke" and event["f"] == "inject"]
    assert len(completed) > 5
    assert {event["evidence"]["effective"] for event in completed} == {False}
    assert set(cluster.packet_faults.values()) == {NO_PACKET_FAULTS}


def _conditions(fault: str) -> list[Any]:
    """Return the link conditions that a fault causes."""
    world = World(2, FaultStream(choices=[FaultChoice(fault=fault, for_seconds=3.0)], at_seconds=[0.0]))
    world.nemesis.start()
    world.run(1.0)
    return list(world.cluster.network.impaired_links().values())
