"""The story of a run and its sequence diagram, from handwritten traces, including damaged traces."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.cli.output.story import print_story
from rashomon.cli.output.terminal import console
from rashomon.harness.report.narration.story import MAX_LINES, MAX_ROWS_BEFORE_FINDING, read_story
from rashomon.harness.report.page import report_page
from rashomon.harness.report.pictures.sequence_diagram import lay_out
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.node.protocols.multi_paxos import MultiPaxos
from tests.support.stories import lines_of, send, step, story_in, write_run


class Gossiping(MultiPaxos):
    @classmethod
    def routine_traffic(cls, message):
        return "gossip" if message["type"] == "rumor" else None


def test_broadcasts_responses_and_retransmissions_share_a_line(tmp_path: Path) -> None:
    steps = [*send(0, "n1->n2"), *send(0, "n1->n3"), *send(2, "n3->n1", "pong"), *send(3, "n2->n1", "pong")]
    steps += [part for ms in (100, 200, 300) for part in send(ms, "n1->n2", "ask")]
    assert lines_of(story_in(write_run(tmp_path, steps))) == snapshot(
        ["n1 -> n2 n3: ping", "n2 n3 -> n1: pong", "n1 -> n2: ask [repeated 2 times until 0.300]"]
    )


def test_a_protocol_declares_its_routine_traffic(tmp_path: Path) -> None:
    steps = [
        *send(0, "n1->n2", "heartbeat"),
        *send(1, "n1->n2", "rumor"),
        *send(2, "n2->n3", "rumor"),
        *send(3, "n1->n2"),
    ]
    story = story_in(write_run(tmp_path, steps, system=f"{__name__}:Gossiping"))
    assert lines_of(story) == ["n1 -> n2: ping"]
    assert story.folded == snapshot("Folded routine messages: gossip (2), heartbeat (1).")
    folded, _ = lay_out(story).rows
    assert (folded.label, len(folded.unfolded)) == ("gossip: 2 messages", 2)


@pytest.mark.slow
def test_a_long_story_keeps_both_ends_and_counts_what_it_omits(tmp_path: Path) -> None:
    steps = [part for number in range(500) for part in send(10 * number, "n1->n2", number=number)]
    story = story_in(write_run(tmp_path, steps))
    lines = lines_of(story)
    assert len(lines) <= MAX_LINES and (lines[0], lines[-1]) == ("n1 -> n2: ping number 0", "n1 -> n2: ping number 499")
    assert sum(len(row.events) for row in story.text_rows()) == 500
    assert [line for line in lines if "more" in line] == snapshot(["(470 more events until 4.890: 470 ping)"])


def test_the_story_says_what_happened_to_a_message(tmp_path: Path) -> None:
    lost = send(0, "n1->n2")[0]
    steps = [lost, {**lost, "what": "lost"}, *send(10, "n1->n3", "slow", arrives_ms=500), step(20, "kill", "n3")]
    story = story_in(write_run(tmp_path, [*steps, step(3000, "start", "n3", incarnation=2)]))
    assert lines_of(story)[:2] == snapshot(
        ["n1 -> n2: ping; lost on the way to n2", "n1 -> n3: slow; n3 is down on arrival"]
    )
    diagram = lay_out(story)
    x = {lane.name: lane.x for lane in diagram.lanes}
    (arrow,) = diagram.rows[0].arrows
    assert arrow.style == "lost" and x["n1"] == arrow.left < arrow.left + arrow.width < x["n2"]
    assert [segment.state for segment in diagram.segments if segment.x == x["n3"]] == ["up", "down", "up"]
    assert [row.label for row in diagram.rows if row.kind == "gap"] == ["3.0 s later"]


@pytest.mark.slow
def test_a_randomized_run_shows_the_last_events_before_its_finding(tmp_path: Path) -> None:
    steps = [step(0, "kill", "n3"), *(part for n in range(200) for part in send(10 * n + 10, "n1->n2", number=n))]
    finding = {"anomaly": "stale read", "sentence": "A read was stale.", "prefix_end": 1_505_000_000}
    write_run(tmp_path, steps, verdict="violation", checks=[{"checker": "linearizable", "findings": [finding]}])
    (tmp_path / "run.yaml").write_text(json.dumps({"cluster": "simulated", "replicas": 3}), "utf-8")
    diagram = lay_out(story_in(tmp_path))
    assert len(diagram.rows) == MAX_ROWS_BEFORE_FINDING
    assert [row.label for row in diagram.rows[-2:]] == ["ping number 149", "VIOLATION: A read was stale."]
    assert [segment.state for segment in diagram.segments] == ["up", "up", "up", "down"]
    (tmp_path / "trace.jsonl").unlink()
    assert read_story(read_run_directory(tmp_path)) is None


def test_a_damaged_trace_is_shown_up_to_the_damage_and_its_text_stays_text(tmp_path: Path) -> None:
    steps = [*send(1, "n1->n2", "<b>\x1b"), *send(2, "n1->n77"), step(3, "state", "n1", subject=7), *send(9, "n1->n3")]
    story = story_in(write_run(tmp_path, steps, system="unknown.module:Protocol"))
    assert len(lines_of(story)) == 2 and "\x1b" not in lines_of(story)[0]
    assert story.limitation == snapshot("The trace covers only a part of the scenario.")
    page = report_page(read_run_directory(tmp_path))[0]
    assert "&lt;b&gt;" in page and "<b>\\" not in page


@pytest.mark.slow
def test_a_log_line_of_a_real_replica_names_the_replica_once(tmp_path: Path) -> None:
    line = "2026-01-01T10:00:00.000Z n2 starts an election\n"
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "n2.log").write_text(line, "utf-8")
    samples = [{"time": size, "replica": "n2", "bytes": size} for size in (0, len(line))]
    (tmp_path / "log-times.jsonl").write_text("".join(f"{json.dumps(sample)}\n" for sample in samples), "utf-8")
    assert lines_of(story_in(write_run(tmp_path, [], cluster="local"))) == ["n2: starts an election"]
    steps = [step(1, "log", "n2", text="is recorded with its exact time")]
    assert lines_of(story_in(write_run(tmp_path, steps, cluster="local"))) == ["n2: is recorded with its exact time"]


def test_the_terminal_prints_the_text_of_a_point_unchanged(tmp_path: Path, capsys) -> None:
    says = "user:id:7 [/b] \\"
    point = {"statement": "It pings", "events": [{"message": "ping", "says": says}]}
    print_story(console(), story_in(write_run(tmp_path, send(1, "n1->n2"), point)))
    console().print("user:id:8")
    output = capsys.readouterr().out
    assert f"(1) {says}.\n" in output
    assert "user:id:8" in output
