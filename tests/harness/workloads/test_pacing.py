"""Processes and turns of clients, and random sources. Nothing sleeps: times are numbers."""

from __future__ import annotations

from itertools import pairwise

import pytest

from rashomon.faults.randomness import random_share_for, rng_for
from rashomon.harness.workloads.pacing import Pace, client_of, first_unused_process, generation, next_process


def simulate(pace: Pace, client: int, until: float, operation_seconds: float = 0.0) -> list[float]:
    """Return the times at which a client starts its operations."""
    now, last, begun = 0.0, -1, []
    while True:
        turn = pace.next_turn(client, last, now)
        if turn.seconds >= until:
            return begun
        assert turn.number > last
        assert turn.seconds >= now
        last = turn.number
        begun.append(turn.seconds)
        now = turn.seconds + operation_seconds


def test_a_process_number_determines_its_worker_and_generation() -> None:
    process = 3
    for generation_ in range(4):
        assert client_of(process, 10) == 3
        assert generation(process, 10) == generation_
        process = next_process(process, 10)
    assert process == 43


@pytest.mark.parametrize(("taken", "fresh"), [(10, 10), (11, 20), (1, 10), (44, 50)])
def test_a_fresh_row_begins_after_all_used_numbers(taken: int, fresh: int) -> None:
    assert first_unused_process(taken, 10) == fresh


def test_random_values_depend_only_on_seed_and_names() -> None:
    assert rng_for(1, "a", 2).random() == rng_for(1, "a", 2).random()
    others = {rng_for(seed, name, number).random() for seed in range(3) for name in "ab" for number in range(3)}
    assert len(others) == 18


@pytest.mark.slow
@pytest.mark.parametrize("rate", [1.0, 40.0, 1000.0])
@pytest.mark.parametrize("clients", [1, 7, 20])
def test_all_workers_together_keep_the_rate(rate: float, clients: int) -> None:
    seconds = max(10.0, 20 * clients / rate)
    pace = Pace(5, clients, rate)
    count = sum(len(simulate(pace, client, seconds)) for client in range(clients))
    assert abs(count - rate * seconds) <= clients


@pytest.mark.slow
def test_turns_are_spread_evenly_over_the_workers() -> None:
    pace = Pace(1, 10, 100.0)
    turns = sorted(turn for client in range(10) for turn in simulate(pace, client, 20.0))
    per_second = [sum(second <= turn < second + 1 for turn in turns) for second in range(20)]
    assert all(90 <= count <= 110 for count in per_second[1:])


def test_workers_do_not_march_in_step() -> None:
    pace = Pace(1, 2, 2.0)
    gaps = [b - a for a, b in zip(simulate(pace, 0, 40.0), simulate(pace, 1, 40.0), strict=False)]
    assert len({round(gap, 6) for gap in gaps}) == len(gaps)


def test_the_same_seed_gives_the_same_turns_and_another_seed_different_turns() -> None:
    assert simulate(Pace(1, 3, 30.0), 2, 5.0) == simulate(Pace(1, 3, 30.0), 2, 5.0)
    assert simulate(Pace(1, 3, 30.0), 2, 5.0) != simulate(Pace(2, 3, 30.0), 2, 5.0)


def test_a_worker_that_was_busy_skips_turns_and_never_floods() -> None:
    pace = Pace(3, 4, 40.0)  # a turn each 0.1 s
    assert pace.next_turn(1, 2, 60.0).seconds >= 60.0
    begun = simulate(pace, 1, 30.0, operation_seconds=0.35)
    gaps = [later - earlier for earlier, later in pairwise(begun)]
    assert min(gaps) >= 0.35
    assert len(begun) >= 30.0 / 0.52


def test_an_idle_worker_misses_no_turn() -> None:
    for seed in range(5):
        pace = Pace(seed, 4, 40.0)
        number = -1
        for expected in range(300):
            number = pace.next_turn(2, number, pace.turn(2, number).seconds if number >= 0 else 0.0).number
            assert number == expected, f"seed {seed}"


def test_no_limit_means_at_once() -> None:
    turn = Pace(1, 4, 0.0).next_turn(2, 6, 12.5)
    assert turn == (7, 12.5)


def test_random_sources_depend_on_the_seed_and_their_names_only() -> None:
    rng_for(7, "clients").random()
    assert rng_for(7, "faults").random() == rng_for(7, "faults").random() != rng_for(7, "clients").random()
    assert random_share_for(7, "late", "n1", 3) == random_share_for(7, "late", "n1", 3)
    assert len({random_share_for(*names) for names in ((7, "late", 3), (7, "late", 4), (8, "late", 4))}) == 3
    shares = [random_share_for(7, number) for number in range(1_000)]
    assert 0.0 <= min(shares) < 0.01 < 0.99 < max(shares) < 1.0


def test_two_of_three_clients_take_their_turns_in_bursts() -> None:
    pace, evenly = Pace(1, 6, 60.0, (2.0, 7.0)), Pace(1, 6, 60.0)
    for client in range(6):
        turns = simulate(pace, client, 12.0)
        assert abs(len(turns) - 120) <= 2, "as many as ever"
        if client % 3 == 0:
            assert turns == simulate(evenly, client, 12.0)
            continue
        for burst in (2.0, 7.0):
            assert 28 <= sum(burst <= turn <= burst + 0.5 for turn in turns) <= 32
            assert not [turn for turn in turns if burst + 0.5 < turn < burst + 3.0]
            assert pace.burst(client, burst + 2.9) == burst
        assert pace.burst(client, 1.9) is pace.burst(client, 5.1) is None


def test_a_client_that_is_busy_in_a_burst_misses_turns() -> None:
    pace = Pace(1, 6, 60.0, (2.0,))
    turns = simulate(pace, 1, 6.0, operation_seconds=0.2)
    assert 2 <= len([turn for turn in turns if 2.0 <= turn < 5.0]) <= 3


def test_a_small_spread_makes_the_clients_send_together_at_the_same_rate() -> None:
    pace = Pace(1, 10, 10.0, spread=0.02)
    turns = [pace.next_turn(client, -1, 4.5) for client in range(10)]
    assert all(turn.number == 5 and turn.seconds == pytest.approx(5, abs=0.025) for turn in turns)
