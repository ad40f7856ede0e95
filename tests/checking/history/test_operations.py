"""Tests pairing events into operations, the order of those operations, and the rejection of malformed histories."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.operations import pair_events, set_positions_by_time
from tests.support.brute import operation
from tests.support.snapshots import message_contains, wording


def events(*rows: tuple[str, Any, dict[str, Any]]) -> list[Event]:
    made = []
    for index, (kind, process, more) in enumerate(rows):
        made.append({"index": index, "time": index * 10, "type": kind, "process": process, **more})
    return made


WRITE = {"f": "write", "key": "x", "value": 1}
READ = {"f": "read", "key": "x", "value": None}


def test_invocations_and_completions_are_paired() -> None:
    record = pair_events(
        events(
            ("invoke", 1, WRITE | {"replica": "n1"}),
            ("invoke", 2, READ),
            ("ok", 2, READ | {"result": 1, "replica": "n3"}),
            ("ok", 1, WRITE | {"result": None, "replica": "n2"}),
        )
    )
    write, read = record.operations
    assert (write.began, write.ended, write.call_ns, write.return_ns) == (0, 3, 0, 30)
    assert write.replica == "n2"
    assert (read.began, read.ended, read.result, read.replica) == (1, 2, 1, "n3")
    assert record.failed == []


def test_unknown_outcomes_stay_pending_and_failures_are_kept_separately() -> None:
    record = pair_events(
        events(
            ("invoke", 1, WRITE),
            ("info", 1, WRITE | {"error": "timeout"}),
            ("invoke", 2, WRITE),
            ("fail", 2, WRITE | {"error": "no"}),
            ("invoke", 3, WRITE),
        )
    )
    assert [(operation.process, operation.type, operation.ended) for operation in record.operations] == [
        (1, "info", None),
        (3, "info", None),
    ]
    assert [operation.process for operation in record.failed] == [2]


@pytest.mark.slow
def test_events_of_nemesis_and_harness_are_skipped() -> None:
    record = pair_events(
        events(
            ("invoke", "nemesis", {"f": "inject", "number": 1}),
            ("info", "harness", {"f": "note", "value": "hello"}),
            ("invoke", 1, WRITE),
            ("ok", 1, WRITE),
        )
    )
    assert [(operation.began, operation.ended) for operation in record.operations] == [(2, 3)]


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        (
            [("invoke", 1, WRITE), ("invoke", 1, WRITE)],
            snapshot("event 1: process 1 invokes an operation while its operation from event 0"),
        ),
        ([("ok", 1, WRITE)], snapshot("event 0: process 1 completes 'write', which it did not invoke")),
        ([("invoke", 1, WRITE), ("ok", 1, READ)], snapshot("completes 'read', which it did not invoke")),
        ([("invoke", 1, WRITE | {"time": -5})], "time -5"),
        ([("invoke", 1, WRITE | {"time": 9}), ("ok", 1, WRITE | {"time": 8})], snapshot("time must not go backward")),
        ([("done", 1, WRITE)], "type 'done'"),
        ([("invoke", None, WRITE)], "process None"),
        ([("invoke", 1, {"f": 7})], snapshot("the `f` field 7 is not")),
    ],
)
def test_malformed_histories_are_rejected(rows, message: str) -> None:
    with pytest.raises(BadHistory) as caught:
        pair_events(events(*rows))
    assert message in wording(str(caught.value))


def test_intervals_that_touch_are_concurrent() -> None:
    first, other, later = set_positions_by_time(
        [
            operation(1, "write", 1, None, 0, 10),
            operation(2, "read", None, None, 10, 20),
            operation(3, "read", None, 1, 21),
        ]
    )
    assert first.ended > other.began
    assert other.ended < later.began
    assert later.ended is None


def test_an_interval_ends_after_it_begins() -> None:
    with pytest.raises(BadHistory, check=message_contains(snapshot("before its invocation"))):
        set_positions_by_time([operation(1, "write", 1, None, 10, 9)])


def test_an_operation_that_did_not_succeed_has_the_clients_error():
    write = {"process": 0, "f": "write", "value": 1}
    (failed,) = pair_events([{**write, "type": "invoke"}, {**write, "type": "fail", "error": "status 504"}]).failed
    assert failed.error == failed.as_json()["error"] == "status 504"
    (ok,) = pair_events([{**write, "type": "invoke"}, {**write, "type": "ok"}]).operations
    assert ok.error is None and "error" not in ok.as_json()
