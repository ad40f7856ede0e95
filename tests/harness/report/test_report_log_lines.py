"""Replicas' log lines on the time axis: their times, their selection for the page, and their escaping."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.faults import RecordedInjection
from rashomon.harness.clusters.hosts.docker.engine import save_log
from rashomon.harness.diagnosis.log_lines import read_log_lines
from rashomon.harness.engine.monitor import Sample, append_samples, log_samples, sample_log_sizes
from rashomon.harness.report import write_report
from rashomon.harness.report.page import Entry, merge_with_events
from rashomon.harness.systems.log_text import readable
from rashomon.harness.workloads.client_process import Wait
from tests.support.snapshots import wording

SECOND = 1_000_000_000


def write_log(run: Path, replica: str, *parts: tuple[float, str]) -> None:
    """Write a log whose parts were there at these times, in seconds."""
    (run / "logs").mkdir(exist_ok=True)
    size, samples = 0, []
    for seconds, text in parts:
        size += len(text.encode())
        samples.append({"time": round(seconds * SECOND), "replica": replica, "bytes": size})
    (run / "logs" / f"{replica}.log").write_text("".join(text for _, text in parts), "utf-8")
    append_samples(run / "log-times.jsonl", samples)


def test_the_time_of_a_line_is_when_the_log_first_had_it(tmp_path: Path) -> None:
    write_log(tmp_path, "n1", (0, "before the run\n"), (1, "first\nhalf of "), (2, "a line\n"), (3, "\nénd"))
    write_log(tmp_path, "n2", (0, ""), (1.5, "from n2\n"))
    lines = read_log_lines(tmp_path, []).lines
    assert [(line.time / SECOND, line.replica, line.text) for line in lines] == [
        (1, "n1", "first"),
        (1.5, "n2", "from n2"),
        (2, "n1", snapshot("half of a line")),
        (3, "n1", "énd"),
    ]


def test_without_times_or_logs_there_are_no_lines(tmp_path: Path) -> None:
    assert read_log_lines(tmp_path, []).lines == []
    write_log(tmp_path, "n1", (0, ""), (1, "x\n"))
    (tmp_path / "logs" / "n1.log").unlink()
    assert read_log_lines(tmp_path, []).lines == []


def test_the_sizes_of_logs_are_recorded_when_they_grow() -> None:
    class Logs:
        sizes = {"n1": 5, "n2": 0}

        def log_sizes(self) -> dict[str, int]:
            return dict(self.sizes)

    class Clock:
        time = 0

        def now(self) -> int:
            return self.time

    logs, clock, written = Logs(), Clock(), list[Sample]()
    task = sample_log_sizes(logs, clock, written.extend)  # type: ignore[arg-type]
    assert isinstance(next(task), Wait)
    clock.time = 1
    task.send(False)
    logs.sizes["n2"], clock.time = 7, 2
    with pytest.raises(StopIteration):
        task.send(True)
    assert [(entry["time"], entry["replica"], entry["bytes"]) for entry in written] == [
        (0, "n1", 5),
        (0, "n2", 0),
        (2, "n2", 7),
    ]


def test_the_lines_of_containers_have_times_of_their_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Clock:
        def now(self) -> int:
            return 10 * SECOND

    monkeypatch.setattr("time.time_ns", lambda: 1_000_000_010 * SECOND)  # the run began at 01:46:40
    (tmp_path / "logs").mkdir()
    dated = (
        b"2001-09-09T01:46:39.999999999Z 01:46:39 before\n"
        b"2001-09-09T01:46:41.500000000Z first\n"
        b"2001-09-09T01:46:41.500000000Z \n"
        b"2001-09-09T01:46:42.000000000Z half\rand half\xff\n"
    )
    times = save_log(dated, tmp_path / "logs" / "n1.log")
    assert (tmp_path / "logs" / "n1.log").read_bytes() == b"01:46:39 before\nfirst\n\nhalf\rand half\xff\n"
    append_samples(tmp_path / "log-times.jsonl", log_samples({"n1": times}, Clock()))  # type: ignore[arg-type]
    lines = read_log_lines(tmp_path, []).lines
    assert [(line.time / SECOND, line.text) for line in lines] == [
        (1.5, "first"),
        (2.0, "half"),
        (2.0, "and half\ufffd"),
    ]


@pytest.mark.slow
def test_of_many_lines_those_stay_that_say_something_new_or_follow_a_fault(tmp_path: Path) -> None:
    noise = [(1 + number / 100, f"12:00:00 heartbeat {number}\n") for number in range(900)]
    telling = [(5.001, "lost leadership in term 4\n"), (20, "snapshot written\n")]
    write_log(tmp_path, "n1", (0, ""), *sorted(noise + telling))
    fault = RecordedInjection(1, "partition", begun_at=5 * SECOND, healed_at=7 * SECOND, description="n1 | n2 n3")
    found = read_log_lines(tmp_path, [fault], limit=20)
    assert (len(found.lines), found.left_out) == (20, 882)
    assert min(found.lines, key=lambda line: line.rank).text == snapshot("lost leadership in term 4")
    assert "snapshot written" in [line.text for line in found.lines]

    entries = merge_with_events(
        read_log_lines(tmp_path, [fault]).lines, [Entry("fault", fault.began, "partition begins")]
    )
    place = [entry.text for entry in entries].index("partition begins")
    assert snapshot("lost leadership in term 4") in wording([entry.text for entry in entries[place : place + 4]])
    assert len(entries) < 100, "the others are folded"
    shown = sum(max(1, len(entry.folded)) for entry in entries)
    assert shown == 401


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("6:M 23 Dec 2026 12:34:40.458 # Server initialized", "Server initialized"),
        ("raft2026/12/23 12:54:23 INFO: 9b became leader", snapshot("raft INFO: 9b became leader")),
        ("2026-12-23T12:53:52.827Z n1 stops leading", "n1 stops leading"),
        ("2026-12-23 12:00:00.123 UTC [17] LOG:  starting", "[17] LOG:  starting"),
        (
            '{"level": "info", "ts": "2026-12-23T12:53:52.827Z", "msg": "lost leader", "term": 3}',
            snapshot("lost leader term=3"),
        ),
        ('{"msg": 5}', '{"msg": 5}'),
        ("{not JSON", "{not JSON"),
        ("12 of 13 votes", "12 of 13 votes"),
    ],
)
def test_a_line_is_shown_without_its_own_time(line: str, text: str) -> None:
    assert readable(line) == text


@pytest.mark.slow
def test_a_log_can_do_no_harm(tmp_path: Path) -> None:
    evil = "</script><script>alert(1)</script><img src=x onerror=alert(2)>"
    write_log(tmp_path, "n1", (0, ""), (1, f"{evil}\n"), (2, "\x1b[31m\u202ered\n"), (3, "x" * 100_000 + "\n"))
    (tmp_path / "run.yaml").write_text("replicas: 1\n")
    samples: list[Any] = [
        {"time": "x", "replica": "../../secret", "bytes": None},
        {"replica": {}, "time": 1, "bytes": 1},
    ]
    append_samples(tmp_path / "log-times.jsonl", samples)
    page = write_report(tmp_path).read_text("utf-8")
    assert snapshot("Replica logs") in wording(page)
    assert "<img src=x" not in page
    assert "<script>alert" not in page
    assert "\x1b" not in page
    assert "\u202e" not in page
    assert max(len(line.text) for line in read_log_lines(tmp_path, []).lines) < 500
    assert json.dumps(evil)[1:-1] not in page
