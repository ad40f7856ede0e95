"""Which messages are polls, and when a flow concludes that an action's own messages were ignored."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rashomon.checking.history.flow_trials import ActionResponse, FlowEnd, PlannedRequest
from rashomon.faults.cluster import Link
from rashomon.flows.trials import BlindSpots
from rashomon.harness.clusters.executables.statements import Statement
from rashomon.harness.clusters.networks.exchange_watch import SeenExchange
from rashomon.harness.engine.polls import group_idle_messages

POLL = SeenExchange(Link("n1", "n2"), 1, Statement("UPDATE jobs", 1, ("jobs",), True), 0.0, True, False, None)


def idle(*times):
    return group_idle_messages([POLL._replace(seconds=seconds) for seconds in times])


@pytest.mark.parametrize(("times", "is_poll"), [([0.1], False), ([0.1, 0.11, 0.12], False), ([0.1, 2.1], True)])
def test_only_a_message_that_recurs_is_a_poll(times, is_poll):
    assert [message.is_poll for message in idle(*times).values()] == [is_poll]


def end_after(poll_counts, seconds, seen=()):
    polls = iter([POLL] * count for count in poll_counts)
    traffic = SimpleNamespace(
        background=idle(0, 0.5, 1),
        began=0,
        encrypted_links=set(),
        services=SimpleNamespace(service_of=lambda _: None),
        time_of=lambda _: 0,
        watch=SimpleNamespace(polls=lambda: next(polls)),
    )
    spots = BlindSpots(traffic)
    for _ in poll_counts:
        spots.add_request(PlannedRequest("pay", "n1"), ActionResponse(200, None, 0, int(seconds * 1e9)), seen)
    return spots.added_to(FlowEnd("payments"))


@pytest.mark.parametrize(("poll_counts", "seconds"), [([1, 0, 1], 0.01), ([1, 2, 1, 1], 0.6), ([1, 1, 1], 0.2)])
def test_polls_that_coincide_with_a_request_are_only_named(poll_counts, seconds):
    end = end_after(poll_counts, seconds)
    assert end.problem == ""
    assert end.notes == ["ignored as polling, because the idle application repeats them: `UPDATE jobs` from n1 to n2"]


def test_a_poll_in_every_short_request_belongs_to_the_request():
    assert end_after([1, 1, 1], 0.01).problem.startswith("all messages of pay were ignored as polling")
    end = end_after([1, 1, 1], 0.01, seen=[POLL._replace(statement=Statement("COMMIT", 2))])
    assert end.problem == ""
    assert end.notes[-1].startswith("some messages of pay were ignored as polling")
