"""The streams and the seed determine the planned injections."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import asdict
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rashomon.faults.schedule import (
    INTERVAL_JITTER,
    MIN_INJECTION_SECONDS,
    PlannedInjection,
    max_concurrent,
    plan_injections,
    subseed,
)
from rashomon.harness.spec.run import FaultChoice, FaultStream

EPSILON = 0.002


def stream(*faults: str, for_seconds: float = 3.0, **fields: Any) -> FaultStream:
    return FaultStream(choices=[FaultChoice(fault=fault, for_seconds=for_seconds) for fault in faults], **fields)


def without_number(planned: PlannedInjection) -> dict[str, Any]:
    return {**asdict(planned), "number": None}


STREAMS = st.lists(
    st.builds(
        lambda faults, every, first, length, at: stream(
            *faults, for_seconds=length, every_seconds=every, first_seconds=first, at_seconds=at
        ),
        st.lists(st.sampled_from(["kill", "pause", "partition"]), min_size=1, max_size=3),
        st.floats(0.5, 20),
        st.floats(0, 30),
        st.floats(0.1, 10),
        st.none() | st.lists(st.floats(0, 40), max_size=5),
    ),
    max_size=4,
)


@pytest.mark.slow
@settings(max_examples=40)
@given(STREAMS, st.floats(0.5, 60), st.integers(0, 2**32))
def test_injections_are_ordered_numbered_and_within_the_run(
    streams: list[FaultStream], length: float, seed: int
) -> None:
    planned = plan_injections(streams, length, seed)
    assert planned == plan_injections(streams, length, seed)
    assert [injection.number for injection in planned] == list(range(1, len(planned) + 1))
    assert [injection.at_seconds for injection in planned] == sorted(injection.at_seconds for injection in planned)
    for injection in planned:
        assert 0 <= injection.at_seconds < injection.until_seconds <= length + EPSILON
    assert len({injection.seed for injection in planned}) == len(planned)


@pytest.mark.long
@settings(max_examples=40)
@given(STREAMS, st.lists(st.sampled_from(["reset", "slow"]), min_size=1, max_size=2), st.integers(0, 99), st.data())
def test_adding_a_stream_does_not_change_the_others(
    streams: list[FaultStream], faults: list[str], seed: int, data: st.DataObject
) -> None:
    before = [without_number(injection) for injection in plan_injections(streams, 40, seed)]
    place = data.draw(st.integers(0, len(streams)))
    more = [*streams[:place], stream(*faults), *streams[place:]]
    after = [without_number(injection) for injection in plan_injections(more, 40, seed)]
    assert [injection for injection in after if injection["fault"] not in ("reset", "slow")] == before
    assert len(after) > len(before)


def test_another_seed_changes_the_plan_and_a_longer_run_extends_it() -> None:
    streams = [stream("kill", "pause", every_seconds=3)]
    assert plan_injections(streams, 60, 1) != plan_injections(streams, 60, 2)
    short, long = plan_injections(streams, 30, 1), plan_injections(streams, 60, 1)
    assert len(long) > len(short)
    assert short[:-1] == long[: len(short) - 1]


def test_intervals_vary_around_the_requested_interval() -> None:
    times = [
        injection.at_seconds
        for injection in plan_injections([stream("kill", every_seconds=5, first_seconds=2)], 1000, 3)
    ]
    assert times[0] == 2
    gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert all(5 * (1 - INTERVAL_JITTER) - EPSILON <= gap <= 5 * (1 + INTERVAL_JITTER) + EPSILON for gap in gaps)
    assert min(gaps) < 4.3
    assert max(gaps) > 5.7
    assert 4.8 < sum(gaps) / len(gaps) < 5.2


def test_fixed_times_are_kept_and_sorted() -> None:
    planned = plan_injections([stream("kill", for_seconds=2, at_seconds=[7.5, 0, 3])], 20, 1)
    assert [(injection.at_seconds, injection.until_seconds) for injection in planned] == [(0, 2), (3, 5), (7.5, 9.5)]


def test_without_a_schedule_there_are_no_injections() -> None:
    assert plan_injections([stream("kill", every_seconds=None)], 20, 1) == []
    assert plan_injections([], 20, 1) == []


def test_injections_end_with_the_run_or_are_left_out_if_too_short() -> None:
    length = 10.0
    at = [5.0, 8.0, length - MIN_INJECTION_SECONDS, length - MIN_INJECTION_SECONDS + 0.1, length, length + 5]
    planned = plan_injections([stream("kill", for_seconds=4, at_seconds=at)], length, 1)
    assert [(injection.at_seconds, injection.until_seconds) for injection in planned] == [(5, 9), (8, 10), (9, 10)]
    brief = plan_injections([stream("kill", for_seconds=0.2, at_seconds=at)], length, 1)
    assert [injection.at_seconds for injection in brief] == [5, 8, 9, 9.1], (
        "injections that are meant to be short fit in"
    )


@pytest.mark.slow
def test_faults_are_chosen_by_weight() -> None:
    choices = [FaultChoice(fault="kill", weight=3), FaultChoice(fault="pause", weight=1)]
    counts = Counter(
        injection.fault for injection in plan_injections([FaultStream(choices=choices, every_seconds=1)], 2000, 5)
    )
    assert 0.7 < counts["kill"] / counts.total() < 0.8


def test_options_are_passed_on_unchanged() -> None:
    choice = FaultChoice(fault="kill", options={"target": "leader"})
    assert plan_injections([FaultStream(choices=[choice])], 5, 1)[0].options == {"target": "leader"}


def test_the_number_of_concurrently_active_faults() -> None:
    assert max_concurrent([]) == 0
    assert max_concurrent(plan_injections([stream("kill", for_seconds=1, at_seconds=[0, 1, 2])], 20, 1)) == 1
    overlapping = [stream("kill", for_seconds=4, at_seconds=[0, 1, 2]), stream("pause", for_seconds=9, at_seconds=[3])]
    assert max_concurrent(plan_injections(overlapping, 20, 1)) == 4


def test_subseeds_are_the_same_on_every_machine() -> None:
    assert subseed(1, "kill 1", "times") == 32394488895348
    assert subseed(1, "a", "b") != subseed(1, "b", "a") != subseed(2, "b", "a")
