"""The schedules that recorded requests get in their first turns."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rashomon.checking.history.flow_trials import (
    FlowPlan,
    FlowTrial,
    HoldPoint,
    ObservedValue,
    TrialMessage,
    TrialResult,
)
from rashomon.flows.checkers.causes import find_causes
from rashomon.flows.checkers.harm import Harm
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.examiner import FlowExaminer
from rashomon.flows.fault_selection import RequestProfile
from rashomon.flows.recordings.search import CommitFinder, PairFinder
from rashomon.flows.workload import FlowsOptions
from tests.support.flow_histories import PREFIX, response

STATEMENTS = ["SELECT labels", "BEGIN", "INSERT links", "UPDATE labels", "COMMIT"]


def message(request, text):
    verb, *tables = text.split()
    return TrialMessage(request, HoldPoint("api", "db", text, 1), 0, tuple(tables), verb in ("INSERT", "UPDATE"), False)


@pytest.mark.parametrize(("at_commit", "first_turn"), [("ran", ["COMMIT"]), ("blocked", ["COMMIT", "INSERT links"])])
def test_a_blocked_request_also_runs_before_the_first_write(at_commit, first_turn):
    model = SerialModel(FlowPlan("pair", PREFIX, (("tag", "tag"),), {"tag": "POST"}, checkpoint="before tag"))
    held = []

    def run(schedule, *waits):
        requests = range(len(schedule.requests))
        messages = [message(request, text) for request in requests for text in STATEMENTS]
        result = TrialResult(
            "unique", [response() for _ in requests], messages, {"db": ObservedValue(None, {"links": {}})}
        )
        if schedule.hold:
            held.append(schedule.hold.text)
            result.overlap = at_commit if schedule.hold.text == "COMMIT" else "ran"
        model.add(FlowTrial(len(model.trials), schedule, result))
        return model.trials[-1]

    runner = SimpleNamespace(model=model, run=run, quiet_by_action={}, unrecovered={})
    finder = PairFinder(FlowExaminer(runner, ["n1"], 2, lambda: None), FlowsOptions())
    finder.advance(600, lambda *steps: None)
    assert held == first_turn
    finder.advance(600, lambda *steps: None)
    assert held == ["COMMIT", "INSERT links", "UPDATE labels"]


def test_lasting_damage_is_confirmed_before_the_next_fault(monkeypatch):
    model = SerialModel(FlowPlan("post", PREFIX, (("post",),), {"post": "POST"}, checkpoint="before post"))
    messages = [message(0, "INSERT topics"), message(0, "INSERT posts")]

    def run(schedule, *waits):
        count = len(schedule.requests)
        state = {"db": ObservedValue(None, {"topics": count, "posts": 0 if schedule.fault else count})}
        result = TrialResult("unique", [response()] * count, messages * count, state)
        trial = FlowTrial(len(model.trials), schedule, result)
        if schedule.fault:
            result.overlap = "interrupted"
            runner.unrecovered[schedule] = trial
        model.add(trial)
        return trial

    choice = SimpleNamespace(fault="lose-response", options={})
    interrupter = SimpleNamespace(choices=[choice], choice_for=lambda *step: choice)
    context = SimpleNamespace(interrupter=interrupter, recovery_seconds=60, history=SimpleNamespace(now=lambda: 0))
    runner = SimpleNamespace(model=model, run=run, unrecovered={}, context=context, may_have_missed_polls=False)
    runner.has_lasted = lambda *arguments: True
    monkeypatch.setattr(CommitFinder, "_profile", lambda *arguments: RequestProfile(messages, "api", None))
    examiner = FlowExaminer(runner, ["n1"], 2, lambda: None)
    examiner.postponed_harm = Harm.WRONG_DATA
    assert CommitFinder(examiner, FlowsOptions()).advance(600, lambda *steps: None) is None
    assert [schedule.hold.text for schedule in runner.unrecovered] == ["INSERT topics"]
    assert find_causes(model)[0].proof
