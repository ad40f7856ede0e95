"""Events of a scenario keep their order on real replicas, and another leader takes the place of the expected one."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from rashomon.harness.engine.ordering import MAX_ELECTION_SECONDS, StepOrder
from rashomon.harness.spec.run import ScenarioStep
from rashomon.harness.workloads.client_process import Wait

REPLICAS = ("n1", "n2", "n3")


@dataclass
class Stage:
    """A clock that is moved by hand, and who leads just now."""

    seconds: float = 100.0
    leading: list[str] = field(default_factory=list)
    looks: int = 0

    def now(self) -> float:
        return self.seconds

    def leaders(self) -> list[str]:
        self.looks += 1
        return self.leading

    def order(self, *steps: tuple[str, int | str, float]) -> StepOrder:
        scripted = [
            ScenarioStep(event=what, replica=which, at_seconds=at)  # type: ignore[arg-type]
            if isinstance(which, str)
            else ScenarioStep(event=what, number=which, at_seconds=at)  # type: ignore[arg-type]
            for what, which, at in steps
        ]
        return StepOrder(scripted, REPLICAS, self.now, self.leaders)


@pytest.fixture
def stage() -> Stage:
    return Stage()


@pytest.mark.slow
def test_the_first_event_happens_at_its_time(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.5))
    assert order.seconds_left("invoke", 1) == pytest.approx(0.5)
    stage.seconds += 0.5
    assert order.seconds_left("invoke", 1) == pytest.approx(0.0)


def test_later_events_wait_for_all_earlier_ones_and_then_for_their_gap(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.0), ("complete", 1, 0.1), ("inject", 1, 0.3), ("invoke", 2, 0.4))
    order.record("invoke", 1)
    stage.seconds += 60
    assert order.seconds_left("inject", 1) > 0, "the response has not arrived yet"
    order.record("complete", 1)
    assert order.seconds_left("inject", 1) == pytest.approx(0.2)
    assert order.seconds_left("invoke", 2) > 0, "nothing is broken yet"
    stage.seconds += 1
    assert order.seconds_left("inject", 1) == 0
    order.record("inject", 1)
    assert order.seconds_left("invoke", 2) == pytest.approx(0.1)
    assert not order.is_complete()
    order.record("invoke", 2)
    assert order.is_complete()


def test_events_of_the_same_instant_do_not_wait_for_each_other(stage: Stage) -> None:
    order = stage.order(
        ("complete", 1, 0.1), ("inject", 1, 0.2), ("inject", 2, 0.2), ("inject", 3, 0.2), ("invoke", 2, 0.3)
    )
    order.record("complete", 1)
    stage.seconds += 0.1
    assert [order.seconds_left("inject", number) for number in (1, 2, 3)] == pytest.approx([0.0] * 3)
    order.record("inject", 2)
    assert order.seconds_left("inject", 1) == pytest.approx(0.0)
    assert order.seconds_left("invoke", 2) > 0, "two of them are still to come"


def test_the_first_record_of_an_event_counts(stage: Stage) -> None:
    order = stage.order(("complete", 1, 0.1), ("invoke", 2, 0.4))
    order.record("complete", 1)
    stage.seconds += 0.3
    order.record("complete", 1)
    assert order.seconds_left("invoke", 2) == pytest.approx(0.0)


def test_events_that_the_simulation_did_not_have_come_last(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.0), ("complete", 1, 0.1))
    assert order.seconds_left("heal", 9) > 0
    order.record("invoke", 1)
    order.record("complete", 1)
    order.record("heal", 9)
    assert order.seconds_left("heal", 9) == 0 and order.is_complete()


def test_events_wait_for_a_leader(stage: Stage) -> None:
    order = stage.order(("lead", "n1", 0.0), ("invoke", 1, 0.2))
    assert order.seconds_left("invoke", 1) > 0
    stage.leading = ["n1"]
    stage.seconds += 1
    assert order.seconds_left("invoke", 1) == pytest.approx(0.2)
    assert order.replica_of("n1") == "n1"


def test_another_leader_swaps_names_with_the_expected_one(stage: Stage) -> None:
    stage.leading = ["n3"]
    order = stage.order(("lead", "n1", 0.0), ("invoke", 1, 0.0))
    assert order.seconds_left("invoke", 1) == 0
    assert [order.replica_of(part) for part in REPLICAS] == ["n3", "n2", "n1"]
    assert order.with_target({"target": "n1", "shape": "isolate"}) == {"target": "n3", "shape": "isolate"}
    assert order.with_target({"target": "minority"}) == {"target": "minority"}
    assert order.with_target({"share": 0.5}) == {"share": 0.5}


@pytest.mark.parametrize("is_replaced_late", [False, True], ids=["before the first event", "before the first fault"])
def test_a_first_leader_that_is_replaced_at_once_does_not_count(stage: Stage, is_replaced_late: bool) -> None:
    order = stage.order(
        ("lead", "n1", 0.0), ("invoke", 1, 0.5), ("inject", 1, 0.8), ("lead", "n2", 2.0), ("heal", 1, 3.0)
    )
    stage.leading = ["n2"]
    assert order.seconds_left("invoke", 1) > 0
    assert order.replica_of("n1") == "n2"
    stage.leading = ["n2" if is_replaced_late else "n1"]
    stage.seconds += 1
    assert order.seconds_left("invoke", 1) == 0
    assert order.replica_of("n1") == stage.leading[0]
    order.record("invoke", 1)
    stage.leading = ["n1"]
    stage.seconds += 1
    assert order.seconds_left("inject", 1) == 0
    assert order.with_target({"target": "n1"}) == {"target": "n1"}
    order.record("inject", 1)
    stage.seconds += 1
    order.seconds_left("heal", 1)
    stage.seconds += 2
    assert order.seconds_left("heal", 1) > 0, "the cut-off leader is not taken for its successor"


def test_an_old_leader_that_still_believes_to_lead_does_not_count(stage: Stage) -> None:
    stage.leading = ["n2"]
    order = stage.order(("lead", "n1", 0.0), ("inject", 1, 0.0), ("lead", "n2", 1.0), ("invoke", 1, 1.5))
    assert order.seconds_left("inject", 1) == 0
    order.record("inject", 1)
    stage.seconds += 1
    assert order.seconds_left("invoke", 1) > 0, "no other replica leads yet"
    stage.leading = ["n2", "n3"]
    stage.seconds += 1
    assert order.seconds_left("invoke", 1) == pytest.approx(0.5)
    assert [order.replica_of(part) for part in REPLICAS] == ["n2", "n3", "n1"]


def test_without_a_leader_the_scenario_continues_after_a_while(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.0), ("lead", "n2", 1.0), ("invoke", 2, 1.0))
    order.record("invoke", 1)
    assert order.seconds_left("invoke", 2) > 0
    stage.seconds += MAX_ELECTION_SECONDS + 1
    order.seconds_left("invoke", 2)
    assert order.seconds_left("invoke", 2) == 0
    assert order.replica_of("n2") == "n2"


def test_replicas_are_queried_for_the_leader_only_when_needed(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.0), ("lead", "n1", 0.0))
    for _ in range(20):
        order.seconds_left("invoke", 2)
    assert stage.looks == 0, "it is not time yet"
    order.record("invoke", 1)
    for _ in range(20):
        order.seconds_left("invoke", 2)
    assert stage.looks == 1


@pytest.mark.slow
def test_waiting_ends_when_the_event_may_happen_or_when_stopped(stage: Stage) -> None:
    order = stage.order(("invoke", 1, 0.5))
    waiting = order.wait_for("invoke", 1)
    step = next(waiting)
    assert isinstance(step, Wait) and step.seconds == pytest.approx(0.5)
    stage.seconds += 0.5
    step = waiting.send(False)
    assert isinstance(step, Wait) and step.seconds == pytest.approx(0.0)
    with pytest.raises(StopIteration) as end:
        waiting.send(False)
    assert end.value.value is False
    waiting = stage.order(("invoke", 1, 0.5)).wait_for("invoke", 1)
    next(waiting)
    with pytest.raises(StopIteration) as end:
        waiting.send(True)
    assert end.value.value is True
