"""`rashomon.Recorder` finds violations in a test's own operations, and raises no false alarms."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime

import pytest
import requests

import rashomon
from rashomon import BadInput, Recorder, UnexpectedVerdict


def write(recorder, value, **options):
    recorder.operation("write", key="x", value=value, **options).ok()


def read(recorder, result, **options):
    recorder.operation("read", key="x", **options).ok(result)


@pytest.mark.slow
def test_threads_are_separate_clients_of_a_correct_store():
    recorder, store, started = Recorder(), {}, threading.Barrier(4)

    def client(number):
        started.wait(30)
        for step in range(50):
            with recorder.operation("write", key="x", value=[number, step]):
                store["x"] = [number, step]
            with recorder.operation("read", key="x") as operation:
                operation.result = store["x"]

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(client, range(4)))
    recorder.check().assert_valid()
    assert {event["process"] for event in recorder.history} == {0, 1, 2, 3}


@pytest.mark.slow
@pytest.mark.parametrize("clock", [lambda: 5, lambda: datetime(2030, 1, 1)])
@pytest.mark.parametrize("format", ["jsonl", "csv", "edn"])
def test_a_stale_read_is_found_although_all_timestamps_are_equal(clock, format, tmp_path):
    recorder = Recorder(clock=clock)
    write(recorder, 1, process="a")
    write(recorder, 2, process="b")
    read(recorder, 1, process="nemesis")  # the checkers would ignore a process of this name
    with pytest.raises(UnexpectedVerdict, match=r"^stale read"):
        recorder.check().assert_valid()
    assert rashomon.check(recorder.save(tmp_path / "new" / "history", format)).verdict == "violation"
    assert recorder.check(consistency="sequential").verdict == "valid"


@pytest.mark.parametrize(
    ("error", "verdict"),
    [(ValueError(), "valid"), (TimeoutError(), "valid"), (KeyboardInterrupt(), "valid"), (OSError(), "violation")],
)
def test_a_write_may_take_effect_later_unless_its_exception_proves_a_failure(error, verdict):
    recorder = Recorder(not_done=OSError)
    with pytest.raises(type(error)), recorder.operation("write", key="x", value=1):
        raise error
    write(recorder, 2)
    read(recorder, 2)
    read(recorder, 1)
    assert recorder.check().verdict == verdict
    processes = [event["process"] for event in recorder.history]
    assert (processes[0] == processes[-1]) == (verdict == "violation")


def test_a_canceled_write_may_still_take_effect():
    recorder = Recorder()

    async def slow_write():
        async with recorder.operation("write", key="x", value=1):
            await asyncio.Event().wait()

    async def main():
        task = asyncio.create_task(slow_write())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        read(recorder, None)
        read(recorder, 1)

    asyncio.run(main())
    recorder.check().assert_valid()
    assert recorder.history[1]["error"] == "CancelledError"


def test_a_pending_write_is_unknown_until_it_fails():
    recorder = Recorder()
    pending = recorder.operation("write", key="x", value=1)
    read(recorder, 1)
    recorder.check().assert_valid()
    pending.fail("rejected")
    assert recorder.check().verdict == "violation"


def test_a_response_after_a_timeout_is_ignored():
    recorder = Recorder()
    operation = recorder.operation("read", key="x")
    operation.unknown("timeout")
    operation.ok(7)
    assert [event["type"] for event in recorder.history] == ["invoke", "info"]


def test_values_are_copied():
    recorder, value = Recorder(), [1]
    write(recorder, value)
    value.append(2)
    seen = [1]
    read(recorder, seen)
    seen.clear()
    recorder.history[0]["value"].clear()
    recorder.check().assert_valid()


@pytest.mark.parametrize(("level", "verdict"), [("serializable", "violation"), ("snapshot-isolation", "valid")])
def test_transactions_are_checked_against_an_isolation_level(level, verdict):
    recorder = Recorder()
    transactions = [[["r", "x", None], ["w", "y", 1]], [["r", "y", None], ["w", "x", 1]]]
    for operation, steps in [(recorder.operation("txn", value=steps), steps) for steps in transactions]:
        operation.ok(steps)
    assert recorder.check(level).verdict == verdict


@pytest.mark.parametrize("options", [{}, {"model": "serializable"}, {"consistency": "causal"}])
def test_an_empty_history_does_not_pass(options):
    with pytest.raises(UnexpectedVerdict, match="nothing to check"):
        Recorder().check(**options).assert_valid()


def end_twice(recorder):
    operation = recorder.operation("write", value=1)
    operation.ok()
    operation.fail()


def set_result_late(recorder):
    with recorder.operation("add", value=1) as operation:
        pass
    operation.result = 1


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda recorder: recorder.operation("read").ok(), "a read ended without a result"),
        (lambda recorder: read(recorder, b"1"), r"the result of a read cannot be recorded.*\.decode\(\)"),
        (lambda recorder: write(recorder, {1}), "the value of a write cannot be recorded"),
        (end_twice, "ended twice"),
        (set_result_late, "after it ended"),
    ],
)
def test_a_mistake_in_the_test_is_no_verdict_even_if_its_exception_is_swallowed(mistake, message):
    recorder = Recorder()
    write(recorder, 0)
    with suppress(Exception):
        mistake(recorder)
    with pytest.raises(BadInput, match=message):
        recorder.check()


def test_a_clock_must_not_go_backward():
    with pytest.raises(BadInput, match="the clock went backward by 1 s"):
        write(Recorder(clock=iter([2, 1]).__next__), 1)


def test_keys_that_a_history_would_merge_are_rejected():
    recorder = Recorder()
    recorder.operation("write", key=1, value=5).ok()
    with pytest.raises(BadInput, match="cannot distinguish the keys 1 and '1'"):
        recorder.operation("read", key="1")


def test_the_timeout_of_a_library_is_never_a_definite_failure():
    recorder = Recorder(not_done=OSError)
    with suppress(OSError), recorder.operation("write", key="x", value=1):
        raise requests.ReadTimeout
    assert recorder.history[-1]["type"] == "info"
