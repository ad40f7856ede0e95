"""Rare events are recognized while a run executes, and attract faults and delays."""

from __future__ import annotations

from collections import Counter

import pytest

from rashomon.faults.cluster import Link
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.shrink.to_scenario import as_scenario
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND
from rashomon.simulation.simulator.rare_events import RareDelays, RecentEvents
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.simulator.triggers import Triggers
from tests.simulation.simulator.test_triggers import spec_with_trigger, stream

WRITE = b'{"type":"append","index":%d,"entries":[{"f":"write","key":"k%d"}]}'
JOIN = b'{"type":"append","index":7,"entries":[{"f":"join"}]}'


def traffic():
    """Yield the time and content of 100 messages per second for 200 seconds. Every 500th message is unusual."""
    for number in range(1, 20_001):
        yield number * 10 * MILLISECOND, WRITE % (number, number) if number % 500 else JOIN


def test_words_and_origins_make_an_event_rare_but_numbers_do_not():
    recent = RecentEvents()
    assert [recent.add("n1", WRITE % (number, number), 0) for number in range(3)] == [1, 2, 3]
    assert recent.add("n1", JOIN, 0) == 1
    assert recent.add("n1", b'{"type": "append", "entries": [{"members": {"n1": 1}}]}', 0) == 1
    assert recent.add("n2", WRITE % (4, 4), 0) == 1
    assert recent.add("n1", WRITE % (5, 5), 60 * SECOND) == pytest.approx(1)


@pytest.mark.slow
def test_frequent_messages_do_not_drown_out_a_rare_message_of_the_same_type():
    triggers = Triggers([stream({"event": "any", "rarity": 2}, for_seconds=0.001)], 300.0, seed=1)
    hits = Counter(
        content == JOIN
        for time, content in traffic()
        for _ in triggers.injections_for("send", "append", "n1", "n2", time, 1, content)
    )
    assert hits[True] > 20 and hits[False] < 5


def test_a_stream_waits_for_successes_after_its_fault_has_ended():
    triggers = Triggers([stream({"event": "any", "after_replies": 2}, for_seconds=2.5)], 100.0, seed=1)
    events = ["send", "reply", "reply", "reply", "reply", "send", "reply", "send", "reply"]
    times = [
        second
        for second, event in enumerate(events)
        for _ in triggers.injections_for(event, "", "n1", "n1", second * SECOND, 1)
    ]
    assert times == [2, 8]


@pytest.mark.slow
def test_a_rare_message_is_late_while_others_pass_it_until_the_work_ends():
    delays = RareDelays(1.0, 50, 150 * SECOND + 1, seed=1)
    late = [
        (time + delay, content)
        for time, content in traffic()
        if (delay := delays.delay_ns(Link("n1", "n2"), "append", content, time))
    ]
    assert sum(content == JOIN for _, content in late) > 15 and len(late) < 150
    assert max(arrival for arrival, _ in late) <= 150 * SECOND + 1


@pytest.mark.long
def test_a_stored_run_and_its_scenario_repeat_the_faults_and_delays():
    trigger = {"event": "any", "rarity": 1, "share": 0.3, "after_replies": 1}
    spec = spec_with_trigger(trigger, simulation={"rare_late": 0.5, "liveness_seconds": 0})
    traced = simulate(spec, trace=True)
    assert traced.injections and traced.coverage["late"]
    assert simulate(RunSpec.model_validate_json(spec.model_dump_json())).events == traced.events
    scenario = as_scenario(spec, traced)
    assert not scenario.simulation.rare_late and len(scenario.scenario.faults) == len(traced.injections)
    assert simulate(scenario).coverage["late"] == traced.coverage["late"]
