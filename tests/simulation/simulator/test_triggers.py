"""Triggered faults are injected right after a replica's event. The seed determines them, and a scenario repeats them."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.faults.fault import RunContext
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.spec.run import FaultStream, NemesisSpec, RunSpec
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.event_loop import MILLISECOND
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.simulation.simulator.triggers import Triggers
from tests.support.fake_cluster import FakeCluster
from tests.support.simulations import simulate_twice, simulated_spec


def stream(
    trigger_event: dict[str, Any], fault: str = "kill", for_seconds: float = 0.05, **options: Any
) -> FaultStream:
    choice = {"fault": fault, "options": {"target": "one", **options}, "for_seconds": for_seconds}
    return FaultStream.model_validate({"choices": [choice], "every_seconds": None, "trigger": trigger_event})


def spec_with_trigger(trigger_event: dict[str, Any], **changes: Any) -> RunSpec:
    """Return a short run of Raft whose replicas are killed at a trigger event."""
    nemesis = {"name": "strike", "streams": [stream(trigger_event)]}
    return simulated_spec(system={"name": "raft"}, nemesis=nemesis, **changes)


def kills(simulated: SimulationResult) -> list[tuple[int, str]]:
    end = 2_000 * MILLISECOND  # after that, the liveness test also kills replicas
    steps = simulated.trace or []
    return [(step["time"], step["replica"]) for step in steps if step["what"] == "kill" and step["time"] < end]


@pytest.mark.slow
@pytest.mark.parametrize("hits", ["replica", "peer"])
def test_the_replica_or_its_peer_is_hit_after_the_delay(hits: str) -> None:
    trigger_event = {"event": "send", "kind": "append", "share": 0.3, "after_ms": 2.5, "hits": hits}
    simulated = simulate(spec_with_trigger(trigger_event), trace=True)
    sends = [step for step in simulated.trace or [] if step["what"] == "send" and " append " in step["key"]]
    expected_hits = {(step["time"] + 5 * MILLISECOND // 2, step[hits]) for step in sends}
    found = kills(simulated)
    assert len(found) >= 2
    assert set(found) <= expected_hits


def test_a_replica_dies_before_what_it_appended_is_synced() -> None:
    simulated = simulate(spec_with_trigger({"event": "append", "kind": "entries"}), trace=True)
    appended = {
        (step["time"] + MILLISECOND // 1000, step["replica"])
        for step in simulated.trace or []
        if step["what"] == "append" and step["record"]["type"] == "entries"
    }
    found = kills(simulated)
    assert found
    assert set(found) <= appended


@pytest.mark.long
def test_received_messages_are_triggers_of_any_type_if_none_is_named() -> None:
    handed = simulate(spec_with_trigger({"event": "deliver", "kind": "vote"}), trace=True)
    assert all(
        (time - MILLISECOND // 1000, replica, "vote")
        in {
            (step["time"], step["replica"], step["key"].split()[1])
            for step in handed.trace or []
            if step["what"] == "deliver"
        }
        for time, replica in kills(handed)
    )
    assert kills(simulate(spec_with_trigger({"event": "deliver", "share": 0.05}), trace=True))


def test_triggered_faults_do_not_overlap_and_end_with_the_run() -> None:
    triggers = Triggers([stream({"kind": "vote", "cooldown_seconds": 0.2}, for_seconds=0.1)], 1.0, seed=3)
    taken = [
        planned
        for ms in range(2_000)
        for planned in triggers.injections_for("send", "vote", "n1", "n2", ms * MILLISECOND, number=1)
    ]
    assert [planned.at_seconds for planned in taken] == pytest.approx(
        [0.000001, 0.301001, 0.602001, 0.903001], abs=0.005
    )
    assert max(planned.until_seconds for planned in taken) == 1.0
    assert {planned.options["target"] for planned in taken} == {"n1"}
    assert not list(triggers.injections_for("send", "voted", "n1", "n2", 0, number=1))


@pytest.mark.slow
def test_a_fraction_of_the_events_triggers_a_fault() -> None:
    triggers = Triggers([stream({"share": 0.25}, for_seconds=1e-6)], 100.0, seed=5)
    times = [ms * MILLISECOND for ms in range(4_000)]
    taken = sum(len(list(triggers.injections_for("send", "vote", "n1", "n2", time, number=1))) for time in times)
    assert 800 < taken < 1200


def test_a_fault_may_keep_its_own_target() -> None:
    triggers = Triggers([stream({"hits": "target"}, target="leader")], 1.0, seed=3)
    (planned,) = triggers.injections_for("send", "vote", "n1", "n2", 0, number=7)
    assert (planned.number, planned.options["target"]) == (7, "leader")


@pytest.mark.long
def test_runs_with_triggers_repeat_exactly() -> None:
    simulate_twice(spec_with_trigger({"event": "send", "share": 0.05}, seed=4))


@pytest.mark.slow
def test_the_scenario_of_a_run_with_triggers_repeats_the_run() -> None:
    spec = spec_with_trigger({"event": "append", "kind": "entries", "share": 0.2}, seed=6)
    first = simulate(spec, trace=True)
    again = simulate(as_scenario(spec, first), trace=True)
    assert len(kills(first)) >= 3
    assert kills(again) == kills(first)
    assert [injection.options for injection in again.injections][: len(first.injections)] == [
        injection.options for injection in first.injections
    ]


@pytest.mark.slow
def test_injection_numbers_stay_unique_alongside_planned_injections() -> None:
    regular = {"choices": [{"fault": "partition", "for_seconds": 0.2}], "every_seconds": 0.4, "first_seconds": 0.1}
    nemesis = {"name": "both", "streams": [regular, stream({"kind": "append", "share": 0.2})]}
    simulated = simulate(simulated_spec(system={"name": "raft"}, nemesis=nemesis))
    numbers = [injection.number for injection in simulated.injections]
    assert len(numbers) == len(set(numbers))
    assert {injection.fault for injection in simulated.injections} == {"partition", "kill"}


def test_triggers_need_a_simulated_cluster() -> None:
    cluster = FakeCluster(3)
    setting = RunContext("local", cluster.replicas, "raft", "leader")
    spec = NemesisSpec(name="strike", streams=[stream({"kind": "vote"})])
    (problem,) = Nemesis(spec, setting, cluster, None, [], None).check()  # type: ignore[arg-type]
    assert "`cluster: simulated`" in problem
