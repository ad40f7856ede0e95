"""The first faults of a flow, the time that flows share, and the number of trials that rules out luck."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rashomon.checking.history.flow_trials import (
    STEP_FAULTS,
    ActionResponse,
    FlowEnd,
    FlowPlan,
    FlowTrial,
    HoldPoint,
    ObservedValue,
    PlannedRequest,
    Schedule,
    StepFault,
    TrialMessage,
    TrialResult,
)
from rashomon.faults.cluster import Link
from rashomon.flows import finder
from rashomon.flows.checkers.causes import MAX_CHANCE, find_causes
from rashomon.flows.checkers.serial import SerialModel
from rashomon.flows.fault_selection import RequestProfile, first_pass
from rashomon.flows.quiet_period import QuietPeriod
from tests.support.tiers import first_is_fast

ONCE = (PlannedRequest("pay", "n1"),)


def test_the_first_pass_has_one_fault_for_each_commit_and_each_service():
    sent = [
        "api db INSERT",
        "api db COMMIT",
        "api queue LPUSH",
        "worker queue ZADD",
        "worker db UPDATE",
        "worker queue ZREM",
    ]
    messages = [TrialMessage(0, HoldPoint(*text.split(), 1), 0, ("jobs",), True) for text in sent]
    profile = RequestProfile(messages, "api", None)
    chosen = first_pass([candidate for name in STEP_FAULTS for candidate in profile.candidates(name, False)])
    assert [Schedule("fault", ONCE, candidate.point, candidate.fault).fault_name for candidate in chosen] == [
        "lose-response api after COMMIT",
        "kill worker before UPDATE",
        "lose-response api after LPUSH",
        "kill queue after the acknowledgment",
        "lose-response worker after ZADD",
        "kill db after the acknowledgment",
        "lose-response worker after UPDATE",
        "kill api before LPUSH",
        "lose-response worker after ZREM",
    ]


def test_a_long_flow_gets_the_time_that_later_flows_leave(monkeypatch):
    turns = []
    monkeypatch.setattr(finder, "time", SimpleNamespace(monotonic=lambda: sum(seconds for _, seconds in turns)))

    def flow(name, needed):
        def advance(seconds, show_steps):
            left = needed - sum(used for other, used in turns if other == name)
            turns.append((name, min(seconds, left)))
            return FlowEnd(name) if left <= seconds else None

        return SimpleNamespace(advance=advance)

    ends = finder.share_time([flow("long", 80), flow("short", 10)], 100, print)
    assert [end.flow for end in ends] == ["short", "long"]
    assert turns == [("long", 50), ("short", 10), ("long", 30)]


def test_a_slow_heartbeat_does_not_keep_lengthening_the_quiet_period():
    heartbeat = SimpleNamespace(
        link=Link("worker", "queue"), statement=SimpleNamespace(shape=1, tables=("",), writes=True)
    )
    waits = iter([[], [], [], [heartbeat]] * 20)
    traffic = SimpleNamespace(
        is_synchronous=False,
        polling_seconds=lambda: 0.0,
        wait_for_silence=lambda seconds: next(waits),
        foreground=list,
        time_of=lambda sent: period.seconds * 1e9,
    )
    period = QuietPeriod(traffic, 0.5)
    for _ in range(40):
        period.wait(0)
    assert period.seconds == 0.6


def fault(name, service):
    return Schedule(
        "fault", ONCE, HoldPoint(service, "db", "COMMIT", 1), StepFault(name, "response", service, service == "worker")
    )


def causes_of(outcomes, serial_trials, **plan):
    serial = [(Schedule("serial", ONCE), "paid"), (Schedule("serial", ()), "open")]
    model = SerialModel(FlowPlan("bills", "u1abcdef", (("pay",),), {"pay": "POST"}, **plan))
    for index, (schedule, status) in enumerate([*serial, *outcomes, *serial * (serial_trials - 1)]):
        responses = [ActionResponse(200, {}, 0, 1) for _ in schedule.requests]
        state = {"bill": ObservedValue(200, {"status": status})}
        overlap = "interrupted" if schedule.fault else None
        model.add(FlowTrial(index, schedule, TrialResult(f"u1abcdef{index:05}", responses, [], state, overlap)))
    return find_causes(model)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wrong", "tried", "needed"), first_is_fast([(7, 7, 6), (3, 3, 17), (2, 2, 44), (10, 100, 95)])
)
def test_a_cause_needs_enough_serial_trials_except_in_an_older_run(wrong, tried, needed):
    outcomes = [(fault("kill", "api"), "stuck" if number < wrong else "paid") for number in range(tried)]
    assert causes_of(outcomes, needed, max_chance=MAX_CHANCE)[0].proof
    assert not causes_of(outcomes, needed - 1, max_chance=MAX_CHANCE)[0].proof
    assert causes_of(outcomes, 2)[0].proof


@pytest.mark.parametrize(
    ("first", "second", "causes"),
    [
        (fault("kill", "api"), fault("lose-response", "api"), 1),
        (fault("kill", "worker"), fault("lose-response", "worker"), 2),
        (fault("kill", "api"), Schedule("fault", ONCE, None, StepFault("kill", "acknowledgment", "queue")), 2),
    ],
)
def test_faults_that_need_separate_fixes_have_separate_causes(first, second, causes):
    assert len(causes_of([(first, "stuck"), (second, "stuck")], 2)) == causes
