"""The nemesis with threads: its events in the history, and that it heals everything and ends all threads."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import Event, HistoryWriter, read_history
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.validate import validate
from rashomon.faults.cluster import Link, Mode
from rashomon.faults.fault import RunContext
from rashomon.faults.schedule import plan_injections
from rashomon.harness.engine.nemesis import MAX_ACTIVE_FAULTS, Nemesis
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.spec.run import FaultChoice, FaultStream, NemesisSpec
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import wording

LIMIT_SECONDS = 20.0
LONG = 600.0
"""The duration of a run whose end the test does not wait for."""


def at(seconds: float, fault: str, for_seconds: float = LONG, **options: Any) -> FaultStream:
    return FaultStream(
        choices=[FaultChoice(fault=fault, options=options, for_seconds=for_seconds)], at_seconds=[seconds]
    )


class Run:
    """A nemesis, its cluster and its history."""

    def __init__(
        self, directory: Path, *streams: FaultStream, replicas: int = 5, leader_role: str | None = "leader"
    ) -> None:
        self.cluster = FakeCluster(replicas, leader_role=leader_role)
        self.history = HistoryWriter(directory / f"history-{len(list(directory.iterdir()))}.jsonl")
        setting = RunContext("local", self.cluster.replicas, "some-protocol", leader_role)
        spec = NemesisSpec(name="trial", streams=list(streams))
        tasks = ThreadRuntime(threading.Event(), pytest.fail).tasks()
        self.nemesis = Nemesis(spec, setting, self.cluster, self.history, plan_injections(spec.streams, LONG, 1), tasks)

    def events(self) -> list[Event]:
        return list(read_history(self.history.path))

    def kinds(self) -> list[tuple[str, str, int]]:
        return [(event["type"], event["f"], event["number"]) for event in self.events()]

    def wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + LIMIT_SECONDS
        while not condition():
            assert time.monotonic() < deadline, f"not within {LIMIT_SECONDS} s; so far: {self.kinds()}"
            threading.Event().wait(0.005)

    def wait_for(self, *kind: Any) -> Event:
        self.wait_until(lambda: tuple(kind) in self.kinds())
        return self.events()[self.kinds().index(tuple(kind))]

    def stop(self) -> list[str]:
        problems = self.nemesis.stop_and_heal(LIMIT_SECONDS)
        assert not self.at_work()
        self.history.close()
        assert validate(self.events()) == []
        return problems

    def at_work(self) -> list[str]:
        planned = {f"{injection.fault} {injection.number}" for injection in self.nemesis.plan} | {"nemesis"}
        return [thread.name for thread in threading.enumerate() if thread.name in planned]


@pytest.mark.slow
def test_the_life_of_an_injection_is_in_the_history(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition", for_seconds=0.01, shape="isolate", target="leader"), replicas=3)
    run.nemesis.start()
    run.wait_for("ok", "heal", 1)
    assert run.nemesis.active() == []
    assert run.cluster.is_healthy()
    assert run.stop() == []
    begin, injected, healing, healed = (
        {key: value for key, value in event.items() if key not in ("index", "time")} for event in run.events()
    )
    common = {"process": "nemesis", "fault": "partition", "number": 1}
    assert begin == {"type": "invoke", "f": "inject", **common}
    assert healing == {"type": "invoke", "f": "heal", **common}
    evidence, applied = injected.pop("evidence"), injected.pop("applied")
    assert injected == {
        "type": "ok",
        "f": "inject",
        **common,
        "targets": ["n1"],
        "roles": {"n1": "leader"},
        "description": "isolate: n1 | n2 n3, drop",
        "links": ["n1->n2", "n1->n3", "n2->n1", "n3->n1"],
    }
    assert evidence["effective"] is True
    assert evidence["detail"] == snapshot("4 of 4 cut links let no ping through; 2 of 2 other links still work")
    assert len(evidence["measurements"]) == 6
    evidence, healed_at = healed.pop("evidence"), healed.pop("applied")
    assert healed == {"type": "ok", "f": "heal", **common}
    assert evidence["effective"] is True
    times = [event["time"] for event in run.events()]
    assert times[0] < applied < times[1] <= times[2] < healed_at < times[3]


@pytest.mark.slow
def test_active_faults_are_listed_and_healed_at_the_end(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "kill", target="n2"), at(0.01, "partition", shape="halves"), at(LONG / 2, "pause"))
    run.nemesis.start()
    run.wait_for("ok", "inject", 1)
    run.wait_for("ok", "inject", 2)
    assert run.nemesis.active() == ["kill n2", snapshot("partition halves: n1 n2 | n3 n4 n5, drop")]
    assert not run.cluster.is_healthy()
    assert run.stop() == []
    assert run.cluster.is_healthy()
    assert run.nemesis.active() == []
    assert {kind for kind in run.kinds() if kind[0] != "invoke"} == {
        ("ok", function, number) for function in ("inject", "heal") for number in (1, 2)
    }, "faults that were not injected are not in the history"


@pytest.mark.slow
def test_stopping_twice_or_before_the_start_is_harmless(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "kill"))
    assert run.nemesis.stop_and_heal(LIMIT_SECONDS) == []
    assert run.stop() == []
    assert run.events() == []
    run.nemesis.start()
    run.wait_until(lambda: not run.at_work())
    assert run.cluster.is_healthy(), "nothing is injected after the end"


@pytest.mark.slow
def test_a_fault_without_effect_is_info(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "reset"))
    run.cluster.network.ignored_modes.add(Mode.RESET)
    run.nemesis.start()
    assert run.wait_for("info", "inject", 1)["evidence"]["effective"] is False
    assert run.stop() == []


@pytest.mark.slow
@pytest.mark.parametrize("lost", [38, 0])
def test_the_packets_that_a_fault_has_hit_are_its_evidence(tmp_path: Path, lost: int) -> None:
    run = Run(tmp_path, at(0, "partition", shape="isolate", target="n1"), replicas=3)
    run.cluster.hit_packets = {"n1->n2": {"lost": 2}}
    run.nemesis.start()
    run.wait_for("ok", "inject", 1)
    run.cluster.hit_packets = {"n1->n2": {"lost": 2 + lost}, "n2->n3": {"delayed": 3}}
    assert run.stop() == []
    (injection,) = find_injections(run.events())
    assert injection.packets == ({"n1->n2": {"lost": 38}} if lost else {})
    assert injection.proof == ("verified" if lost else "ineffective"), "a fault that hits no packet changes nothing"
    what = "38 packets lost (n1->n2 38)" if lost else "it hit no packet of the system"
    assert injection.detail == f"{what}; 4 of 4 cut links let no ping through; 2 of 2 other links still work"


@pytest.mark.slow
def test_a_failed_injection_is_recorded_and_healed(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition"))
    run.cluster.network.broken = True
    run.nemesis.start()
    failed = run.wait_for("fail", "inject", 1)
    assert failed["error"] == snapshot("the proxies don't answer: this is a test")
    assert run.cluster.network.impaired_links(), "half of it was done"
    run.cluster.network.broken = False
    assert run.stop() == []
    assert run.cluster.is_healthy()
    assert run.kinds()[-2:] == [("invoke", "heal", 1), ("info", "heal", 1)]


@pytest.mark.slow
def test_an_exception_in_a_fault_is_recorded_with_its_type(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "kill"))

    def fall_over(replica: str) -> None:
        raise ZeroDivisionError("oh")

    run.cluster.hooks["kill"] = fall_over
    run.nemesis.start()
    assert run.wait_for("fail", "inject", 1)["error"] == "ZeroDivisionError: oh"
    assert run.stop() == []


@pytest.mark.slow
def test_a_failed_measurement_is_no_evidence(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition"))

    def fall_over(link: str) -> None:
        raise ZeroDivisionError("oh")

    run.cluster.hooks["ping"] = fall_over
    run.nemesis.start()
    evidence = run.wait_for("info", "inject", 1)["evidence"]
    assert (evidence["effective"], evidence["detail"]) == (None, snapshot("not measured: ZeroDivisionError: oh"))
    assert run.stop() == []
    assert run.cluster.is_healthy()


@pytest.mark.slow
def test_a_slow_measurement_delays_no_other_fault(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition"), at(0.01, "pause"))
    go_on = threading.Event()
    run.cluster.hooks["ping"] = lambda link: go_on.wait(LIMIT_SECONDS)
    run.nemesis.start()
    run.wait_for("ok", "inject", 2)
    assert ("ok", "inject", 1) not in run.kinds()
    go_on.set()
    assert run.stop() == []
    assert run.cluster.is_healthy()


@pytest.mark.slow
def test_an_injection_lasts_at_least_as_long_as_its_measurement(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition", for_seconds=0.01, shape="halves"))
    reached, go_on = threading.Event(), threading.Event()

    def stall(link: str) -> None:
        reached.set()
        assert go_on.wait(LIMIT_SECONDS)

    run.cluster.hooks["ping"] = stall
    run.nemesis.start()
    assert reached.wait(LIMIT_SECONDS)
    run.wait_until(lambda: run.history.now() > 0.05e9)
    assert run.cluster.network.actual[Link("n1", "n3")].mode is Mode.DROP
    go_on.set()
    assert run.wait_for("ok", "inject", 1)["evidence"]["effective"] is True
    assert run.stop() == []


@pytest.mark.slow
def test_a_measurement_is_repeated_until_no_other_fault_prevents_it(tmp_path: Path) -> None:
    cut = at(0.01, "partition", shape="halves")
    run = Run(tmp_path, at(0, "pause", for_seconds=0.3, target="n1"), cut, replicas=2)
    run.nemesis.start()
    cut_off = run.wait_for("ok", "inject", 2)
    assert cut_off["time"] > run.wait_for("invoke", "heal", 1)["time"] > cut_off["applied"]
    assert run.stop() == []


@pytest.mark.slow
def test_a_healing_is_verified_once_all_other_faults_are_healed(tmp_path: Path) -> None:
    run = Run(
        tmp_path, at(0, "reset", for_seconds=0.3, target="all"), at(0.01, "partition", shape="isolate", target="all")
    )
    run.nemesis.start()
    run.wait_for("invoke", "heal", 1)
    assert run.stop() == []
    assert {kind for kind in run.kinds() if kind[1] == "heal"} >= {("ok", "heal", 1), ("ok", "heal", 2)}


@pytest.mark.slow
def test_a_failed_healing_is_recorded_and_repeated_at_the_end(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "kill", for_seconds=0.01, target="n2"))
    run.cluster.silent.add("n2")
    run.nemesis.start()
    assert snapshot("did not answer") in wording(run.wait_for("fail", "heal", 1)["error"])
    problems = run.nemesis.stop_and_heal(LIMIT_SECONDS)
    assert problems == [snapshot("n2 did not answer within 20 s after its restart")]
    run.cluster.silent.clear()
    assert run.stop() == []
    assert run.cluster.is_healthy()


@pytest.mark.slow
def test_a_healing_that_hangs_is_cleared_by_force(tmp_path: Path) -> None:
    run = Run(tmp_path, at(0, "partition"))
    reached, go_on = threading.Event(), threading.Event()

    def stall(link: str) -> None:
        reached.set()
        assert go_on.wait(LIMIT_SECONDS)

    run.cluster.hooks["ping"] = stall
    run.nemesis.start()
    assert reached.wait(LIMIT_SECONDS)
    problems = run.nemesis.stop_and_heal(0.05)
    assert problems == [snapshot("not healed within 0.05 s, and cleared by force: partition 1")]
    assert run.cluster.is_healthy()
    go_on.set()
    assert run.stop() == []
    assert run.cluster.is_healthy()


@pytest.mark.slow
def test_an_interrupted_stop_can_be_finished_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = Run(tmp_path, at(0, "kill", target="n1"), at(0, "partition"))
    run.nemesis.start()
    run.wait_until(lambda: len(run.nemesis.active()) == 2 and not run.cluster.is_healthy())

    join = threading.Thread.join

    def interrupted(thread: threading.Thread, timeout: float | None = None) -> None:
        if threading.current_thread() is threading.main_thread():
            raise KeyboardInterrupt
        join(thread, timeout)

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "join", interrupted)
        with pytest.raises(KeyboardInterrupt):
            run.nemesis.stop_and_heal(LIMIT_SECONDS)
    assert run.stop() == []
    assert run.cluster.is_healthy()


@pytest.mark.long
def test_a_storm_of_overlapping_faults_leaves_a_whole_cluster(tmp_path: Path) -> None:
    choices = [
        FaultChoice(fault="partition", options={"shape": shape}, for_seconds=0.15)
        for shape in ("halves", "bridge", "ring", "one-way", "isolate")
    ]
    choices += [FaultChoice(fault=fault, for_seconds=0.15) for fault in ("kill", "pause", "latency", "slow", "reset")]
    # Fewer than may be active at once: a slow machine may be at work on all of them together.
    storm = [FaultStream(choices=choices, at_seconds=[0.06 * n + 0.01 * k for n in range(7)]) for k in range(4)]
    run = Run(tmp_path, *storm)
    assert run.nemesis.check() == []
    run.nemesis.start()
    run.wait_until(lambda: len(run.history) == 4 * len(run.nemesis.plan))
    assert run.stop() == []
    assert run.cluster.is_healthy()
    kinds = run.kinds()
    assert not [kind for kind in kinds if kind[0] == "fail"]
    wrong = [event for event in run.events() if event.get("evidence", {}).get("effective") is False]
    assert not wrong, "an honest network never makes an overlap look like a fault that did not bite"


def test_the_seed_decides_the_plan(tmp_path: Path) -> None:
    run, again = Run(tmp_path, at(3, "kill"), at(1, "pause")), Run(tmp_path, at(3, "kill"), at(1, "pause"))
    assert [(injection.number, injection.fault, injection.at_seconds) for injection in run.nemesis.plan] == [
        (1, "pause", 1),
        (2, "kill", 3),
    ]
    assert run.nemesis.plan == again.nemesis.plan


def test_check_returns_all_problems_and_touches_nothing(tmp_path: Path) -> None:
    run = Run(
        tmp_path,
        at(0, "partition", target="n9", shape="isolate"),
        at(0, "partition", target="n9", shape="isolate"),
        at(0, "partitoin"),
        FaultStream(choices=[FaultChoice(fault="kill")], every_seconds=None),
        *[at(1, "kill") for _ in range(MAX_ACTIVE_FAULTS)],
    )
    assert run.nemesis.check() == [
        snapshot("unknown target 'n9' (the replicas are n1 to n5): did you mean 'n5'?"),
        snapshot("unknown fault 'partitoin': did you mean 'partition'?"),
        snapshot("the faults 'trial' have no schedule: set `every_seconds` or `at_seconds`"),
        snapshot(
            "the faults 'trial' would have 35 active injections at once (limit: 32): "
            "raise `every_seconds` or shorten `for_seconds`"
        ),
    ]
    assert run.cluster.actions == []
    assert Run(tmp_path, at(0, "kill")).nemesis.check() == []


@pytest.mark.slow
def test_injections_beyond_the_limit_fail(tmp_path: Path) -> None:
    run = Run(tmp_path, *[at(0, "kill", target="n1") for _ in range(MAX_ACTIVE_FAULTS + 2)])
    run.nemesis.start()
    failed = run.wait_for("fail", "inject", MAX_ACTIVE_FAULTS + 2)
    assert failed["error"] == snapshot("32 faults are at work already")
    assert run.stop() == []
    assert run.cluster.is_healthy()
