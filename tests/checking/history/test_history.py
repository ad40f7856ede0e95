"""Writing and reading a history: every event is in the file at once, also when the disk is full."""

from __future__ import annotations

import json
import os
import threading
import weakref
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import BadHistory, HistoryWriter, non_client_events, read_history
from rashomon.checking.history.gc_pause import garbage_collection_paused
from tests.support.snapshots import message_matches, wording


def test_an_event_is_in_the_file_when_append_returns(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    stamped = history.append(
        {"type": "invoke", "process": 3, "f": "write", "key": "k0.0", "value": 17, "replica": "n2"}
    )
    line = (tmp_path / "history.jsonl").read_text("utf-8")
    assert line.endswith("\n")
    assert json.loads(line) == stamped
    assert list(stamped)[:2] == ["index", "time"]
    assert stamped["index"] == 0
    assert 0 <= stamped["time"] <= history.now()
    history.close()


@pytest.mark.slow
def test_index_order_is_time_order_with_many_threads(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    history.start_clock()

    def work(process: int) -> None:
        for _ in range(200):
            history.append({"type": "invoke", "process": process})

    threads = [threading.Thread(target=work, args=(process,)) for process in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    history.close()
    events = list(read_history(history.path))
    assert [event["index"] for event in events] == list(range(1600))
    times = [event["time"] for event in events]
    assert times == sorted(times)


def test_any_json_value_comes_back_as_it_was(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    values = [None, True, 1, 1.5, "ü\u2028\ud800\n", [1, [2]], {"a": {"b": None}}]
    for value in values:
        history.append({"value": value})
    history.close()
    assert [event["value"] for event in read_history(history.path)] == values


def test_nothing_is_recorded_after_close(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    history.note("one", "n1")
    history.close()
    history.close()
    assert "index" not in history.note("two")
    (event,) = read_history(history.path)
    assert event["process"] == "harness"
    assert (event["f"], event["value"], event["replica"]) == ("note", "one", "n1")


def test_a_history_is_never_overwritten(tmp_path: Path) -> None:
    HistoryWriter(tmp_path / "history.jsonl").close()
    with pytest.raises(FileExistsError):
        HistoryWriter(tmp_path / "history.jsonl")


def test_a_full_disk_ends_the_record_at_a_whole_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    history = HistoryWriter(tmp_path / "history.jsonl")
    history.append({"value": "first"})
    really_write = os.write
    room = [5]

    def write(file: int, data: bytes) -> int:
        if not room[0]:
            raise OSError(28, "No space left on device")
        taken = really_write(file, data[: room[0]])
        room[0] -= taken
        return taken

    monkeypatch.setattr(os, "write", write)
    lost = history.append({"value": "second"})
    monkeypatch.undo()
    assert "index" not in lost
    assert history.error is not None
    assert snapshot("No space left on device") in wording(history.error)
    assert "index" not in history.append({"value": "third"})
    history.close()
    assert [event["value"] for event in read_history(history.path)] == ["first"]
    assert history.path.read_bytes().endswith(b"\n")


def test_a_truncated_last_line_is_skipped_and_other_corrupt_lines_are_rejected(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    path.write_text('{"index":0}\n\n{"index":1}\n{"ind', "utf-8")
    assert [event["index"] for event in read_history(path)] == [0, 1]
    path.write_text('{"index":0}\n{"ind\n{"index":2}\n', "utf-8")
    with pytest.raises(BadHistory, check=message_matches(snapshot(r"history\.jsonl:2: not JSON"))):
        list(read_history(path))
    path.write_text('{"index":0}\n7\n', "utf-8")
    with pytest.raises(BadHistory, check=message_matches(snapshot(r"history\.jsonl:2: not a JSON object"))):
        list(read_history(path))


@pytest.mark.parametrize("max_kept", [0, 1000])
def test_a_history_that_stays_in_the_file_reads_like_a_list(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, max_kept: int
) -> None:
    monkeypatch.setattr("rashomon.checking.history.events._MAX_KEPT", max_kept)
    values = [1, 2**63, 12345678901234567890123, -0.5, "\ud800", "1234567890123456789", None, {"a": [True]}]
    path = tmp_path / "history.jsonl"
    path.write_text("\n" + "\n\n".join(json.dumps({"value": value}) for value in values) + "\n", "utf-8")
    events = [{"value": value} for value in values]
    history = read_history(path)
    assert len(history) == len(events)
    assert repr(list(history)) == repr(list(history)) == repr(events)
    assert [history[place] for place in range(-8, 8)] == events + events
    for part in (slice(2, 5), slice(-3, None), slice(None, None, 3), slice(6, 1, -2), slice(5, 2)):
        assert history[part] == events[part]
    with pytest.raises(IndexError):
        history[8]


def test_the_notes_and_faults_of_a_long_history_need_no_further_pass(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rashomon.checking.history.events._MAX_KEPT", 0)
    writer = HistoryWriter(tmp_path / "history.jsonl")
    events = [writer.append({"process": process}) for process in ("harness", 1, [])]
    history = writer.recorded()
    events += [writer.append({"process": process}) for process in (2, "nemesis")]
    history.refresh()
    writer.close()
    writer.path.unlink()
    assert non_client_events(history) == non_client_events(events) == [events[0], events[-1]]


@pytest.mark.slow
def test_cycles_are_collected_although_the_collector_was_often_paused() -> None:
    class Node:
        itself: Node

    alive = weakref.WeakSet[Node]()
    for _ in range(20_000):
        with garbage_collection_paused():
            node = node.itself = Node()
            alive.add(node)
    assert len(alive) < 10_000
