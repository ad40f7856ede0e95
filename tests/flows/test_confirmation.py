"""The experiment that confirms an anomaly tells a race from a periodic event."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rashomon.checking.history.flow_trials import FlowPlan, FlowTrial, ObservedValue, Schedule, TrialResult
from rashomon.flows import examiner
from rashomon.flows.checkers.causes import MAX_CHANCE
from rashomon.flows.checkers.serial import SerialModel
from tests.support.flow_histories import PAY, response
from tests.support.tiers import first_is_fast

pytestmark = pytest.mark.slow


class Runner:
    """Runs trials of one second each. `is_odd(number, schedule)` says which of them leave an unusual state."""

    def __init__(self, seed, is_odd):
        plan = FlowPlan("payments", f"u{seed}abcdef", (("pay", "pay"),), {"pay": "POST"}, max_chance=MAX_CHANCE)
        self.model = SerialModel(plan)
        self.unrecovered = {}
        self.is_odd = is_odd

    def run(self, schedule, *seconds):
        number = len(self.model.trials)
        state = {"shop": ObservedValue(200, {"odd": self.is_odd(number, schedule)})}
        trial = FlowTrial(number, schedule, TrialResult("", [response() for _ in schedule.requests], [], state))
        self.model.add(trial)
        return trial

    def has_lasted(self, trial, seconds):
        return True


def has_finding(monkeypatch, seed, is_odd):
    runner = Runner(seed, is_odd)
    monkeypatch.setattr(examiner, "time", SimpleNamespace(monotonic=lambda: len(runner.model.trials)))
    flow = examiner.FlowExaminer(runner, ["n1"], 2, lambda: None)
    flow.learn([(PAY, PAY)])
    flow.try_at_once(Schedule("at once", (PAY, PAY)))
    return flow.confirms_finding()


@pytest.mark.parametrize("period", first_is_fast([6, 8, 9, 10]))
def test_a_periodic_event_is_no_race(monkeypatch, period):
    assert not has_finding(monkeypatch, period, lambda number, schedule: number % period == period - 1)


@pytest.mark.parametrize("period", [1, 2])
def test_an_event_that_needs_the_schedule_is_a_race(monkeypatch, period):
    assert has_finding(monkeypatch, period, lambda number, schedule: number % period == 0 and schedule.kind != "serial")
