"""The parts of a simulated run: event loop, random numbers, clocks, disks."""

from __future__ import annotations

import random
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st
from inline_snapshot import snapshot

from rashomon.faults.cluster import DiskState
from rashomon.faults.parallel import in_parallel, sequentially
from rashomon.faults.randomness import random_share_for, rng_for
from rashomon.node.clock import SkewableClock
from rashomon.node.codec import copy, decode, encode
from rashomon.simulation.simulator.clock import VirtualClock
from rashomon.simulation.simulator.disk import SyncFailed, VirtualDisk
from rashomon.simulation.simulator.event_loop import SECOND, EventLoop, TooManyEvents

# Time


def test_events_happen_in_the_order_of_their_times_and_then_of_scheduling() -> None:
    loop, seen = EventLoop(), []
    for name, delay in (("late", 5), ("first", 1), ("second", 1), ("at once", 0)):
        loop.call_later(delay, seen.append, name)
    loop.call_at(-3, seen.append, "of the past")
    loop.run(10)
    assert seen == ["at once", snapshot("of the past"), "first", "second", "late"]
    assert loop.now == 10


def test_time_advances_as_requested_and_due_events_run() -> None:
    loop, seen = EventLoop(), []
    for number in range(5):
        loop.call_at(number * 100, seen.append, number)
    loop.run(200)
    assert (loop.now, seen) == (200, [0, 1, 2])
    loop.run(350)
    assert (loop.now, seen) == (350, [0, 1, 2, 3])


def test_a_stopped_loop_lets_nothing_more_happen() -> None:
    loop, seen = EventLoop(), []
    loop.call_at(5, seen.append, 1)
    loop.stop()
    loop.run(100)
    assert (loop.now, seen) == (0, [])


def test_the_number_of_events_is_limited() -> None:
    loop = EventLoop(max_events=100)

    def again() -> None:
        loop.call_later(0, again)

    again()
    with pytest.raises(TooManyEvents, match="100 events within"):
        loop.run(SECOND)


# Randomness


@pytest.mark.slow
def test_random_numbers_depend_on_their_names_and_not_on_the_order_of_calls() -> None:
    rng_for(7, "clients").random()
    assert rng_for(7, "faults").random() == rng_for(7, "faults").random()
    assert random_share_for(7, "late", "n1", 3) == random_share_for(7, "late", "n1", 3)
    assert (
        random_share_for(7, "late", "n1", 3)
        != random_share_for(7, "late", "n1", 4)
        != random_share_for(8, "late", "n1", 4)
    )
    shares = [random_share_for(7, number) for number in range(1_000)]
    assert 0.0 <= min(shares) < 0.01 < 0.99 < max(shares) < 1.0


def test_sequential_calls_use_no_threads_and_raise_the_first_error_at_the_end() -> None:
    seen: list[int] = []

    def step(number: int) -> int:
        seen.append(number)
        if number in (2, 3):
            raise ValueError(f"number {number}")
        return number

    with sequentially(), pytest.raises(ValueError, match="number 2"):
        in_parallel(step, [1, 2, 3, 4])
    assert seen == [1, 2, 3, 4]


# Copies


def test_a_copy_matches_the_encoder_of_real_replicas() -> None:
    value = {"ballot": (1, 2), "entries": [[3, None]], "text": "naïve"}
    assert copy(value) == {"ballot": [1, 2], "entries": [[3, None]], "text": "naïve"}
    assert decode(encode({1: "a number as a key"})) == {"1": snapshot("a number as a key")}
    with pytest.raises(TypeError):
        encode({"a set": {1}})


# Clocks


@pytest.mark.long
@given(st.lists(st.tuples(st.integers(0, 3), st.floats(-5, 5), st.floats(0.1, 4)), max_size=8))
def test_a_virtual_clock_matches_the_clock_of_a_real_replica(skews: list[tuple[int, float, float]]) -> None:
    loop = EventLoop()
    virtual, real = VirtualClock(loop), SkewableClock(lambda: loop.now / SECOND)
    for seconds, offset, rate in skews:
        loop.run(loop.now + seconds * SECOND // 3)
        assert virtual.now() == pytest.approx(real.now(), abs=1e-6)
        virtual.set(offset, rate)
        real.set(offset, rate)
        assert virtual.now() == pytest.approx(real.now(), abs=1e-6)
        deadline = real.now() + 1.5
        assert virtual.true_ns_until(deadline) / SECOND == pytest.approx(real.true_seconds_until(deadline), abs=1e-5)


def test_a_virtual_clock_predicts_when_it_reaches_a_time() -> None:
    chance = random.Random(5)
    for _ in range(200):
        loop = EventLoop()
        loop.run(chance.randrange(10**12))
        clock = VirtualClock(loop, chance.uniform(-3, 3), chance.uniform(0.01, 5))
        deadline = clock.now() + chance.uniform(0, 100)
        loop.run(loop.now + clock.true_ns_until(deadline))
        assert clock.now() >= deadline


def test_the_rate_of_a_clock_is_above_zero() -> None:
    with pytest.raises(ValueError, match="above 0"):
        VirtualClock(EventLoop()).set(0.0, 0.0)


def test_a_restarted_clock_forgets_the_times_that_it_showed() -> None:
    loop = EventLoop()
    clock = VirtualClock(loop, 100.0, 1.0)
    assert clock.now() == 100.0
    clock.restart(-3.0, 2.0)
    assert clock.now() == 0.0, "the reading is never negative"
    loop.run(5 * SECOND)
    assert clock.now() == pytest.approx(7.0)
    assert clock.true_ns_until(9.0) == pytest.approx(SECOND, rel=1e-6)


# Disks


def disk_with(*texts: str) -> VirtualDisk:
    disk = VirtualDisk()
    for text in texts:
        disk.append({"text": text})
    return disk


def texts_on(disk: VirtualDisk) -> list[str]:
    return [record["text"] for record in disk.records()]


def test_synced_records_survive_and_others_are_lost() -> None:
    disk = disk_with("a", "b")
    assert disk.dirty
    disk.sync()
    assert not disk.dirty
    disk.append({"text": "c"})
    disk.write_prefix(0.0)
    assert texts_on(disk) == ["a", "b"]


@pytest.mark.parametrize(("share", "kept"), [(0.0, []), (0.5, ["a", "b"]), (1.0, ["a", "b", "c", "d"])])
def test_a_torn_write_keeps_the_first_records(share: float, kept: list[str]) -> None:
    disk = disk_with("a", "b", "c", "d")
    disk.write_prefix(share)
    assert texts_on(disk) == kept
    assert not disk.dirty


@pytest.mark.parametrize(("share", "kept"), [(0.0, ["old"]), (0.9, ["old"]), (1.0, ["new", "newer"])])
def test_a_journal_is_replaced_as_a_whole_or_not_at_all(share: float, kept: list[str]) -> None:
    disk = disk_with("old")
    disk.sync()
    disk.append({"text": "forgotten"})
    disk.compact([{"text": "new"}])
    disk.append({"text": "newer"})
    disk.write_prefix(share)
    assert texts_on(disk) == kept


@pytest.mark.parametrize(
    ("state", "outcome", "words"),
    [(DiskState(full=True), "full", "no space"), (DiskState(sync_fails=True), "failed", "error")],
)
def test_a_full_or_failing_disk_raises_at_the_sync(state: DiskState, outcome: str, words: str) -> None:
    disk = disk_with("a")
    disk.state = state
    assert disk.outcome == outcome
    with pytest.raises(SyncFailed, match=words):
        disk.sync()


def test_records_are_copied_when_they_are_appended_and_read() -> None:
    disk, record = VirtualDisk(), {"text": "as it was"}
    disk.append(record)
    record["text"] = "changed"
    disk.sync()
    disk.records()[0]["text"] = "changed too"
    assert texts_on(disk) == [snapshot("as it was")]
    disk.wipe()
    assert texts_on(disk) == []


def test_short_records_take_little_memory() -> None:
    disk = VirtualDisk()
    tracemalloc.start()
    try:
        for number in range(1_000):
            disk.append({"type": "entry", "number": number})
        assert tracemalloc.get_traced_memory()[0] < 200_000
    finally:
        tracemalloc.stop()
