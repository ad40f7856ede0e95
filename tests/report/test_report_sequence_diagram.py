"""Rendering sequence diagrams from traces, including damaged traces."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from inline_snapshot import snapshot

from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.sequence_diagram import MAX_MESSAGES, Diagram, read_diagram

REPLICAS = ["n1", "n2"]


def send(time: int, key: str, kind: str = "accept", **more: Any) -> dict[str, Any]:
    source, target = key.split()[0].split("->")
    message = {"type": kind, "ballot": [1, 1], "entries": []}
    return {"time": time, "what": "send", "replica": source, "peer": target, "key": key, "message": message, **more}


def deliver(time: int, key: str, kind: str = "accept") -> dict[str, Any]:
    source, target = key.split()[0].split("->")
    return {
        "time": time,
        "what": "deliver",
        "replica": target,
        "peer": source,
        "key": key,
        "message": {"type": kind, "ballot": [1, 1]},
    }


def diagram_of(directory: Path, steps: list[dict[str, Any]], until: int | None = None) -> Diagram | None:
    (directory / "trace.jsonl").write_text("".join(json.dumps(step) + "\n" for step in steps), "utf-8")
    return read_diagram(directory, "multi-paxos", REPLICAS, until)


def test_a_message_is_an_arrow_from_lane_to_lane_downwards(tmp_path: Path) -> None:
    diagram = diagram_of(tmp_path, [send(1_000_000, "n1->n2 accept 1"), deliver(2_000_000, "n1->n2 accept 1")])
    assert diagram is not None
    (arrow,) = diagram.arrows
    lanes = {name: x for x, name in diagram.lanes}
    assert list(lanes) == ["clients", "n1", "n2"]
    assert (arrow.x1, arrow.x2) == (lanes["n1"], lanes["n2"]) and arrow.y1 < arrow.y2 < diagram.height
    assert (
        arrow.delivery == "on-time"
        and arrow.label == snapshot("accept: nothing (ballot 1.1)")
        and "n1 to n2" in arrow.title
    )
    assert [text for _, text in diagram.times] == ["0.001 s", "0.002 s"]


def test_a_read_of_a_missing_key_returns_null(tmp_path: Path) -> None:
    steps = []
    for number, operation in enumerate([{"f": "write", "key": "x", "value": 1}, {"f": "read", "key": "x"}]):
        request = {"what": "send", "replica": "client", "peer": "n1", "key": f"client->n1 p0 {number}"}
        reply = {"what": "send", "replica": "n1", "peer": "client", "key": f"n1->client p0 {number}"}
        steps += [
            {"time": 2 * number, **request, "message": operation},
            {"time": 2 * number + 1, **reply, "message": {"type": "ok", "result": None}},
        ]
    diagram = diagram_of(tmp_path, steps)
    assert diagram is not None
    assert [arrow.label for arrow in diagram.arrows] == ["write x 1", "ok", "read x", "ok null"]


def test_what_was_lost_ends_on_its_way(tmp_path: Path) -> None:
    lost = {"time": 5, "what": "lost", "replica": "n1", "peer": "n2", "key": "n1->n2 accept 1", "why": "cut"}
    diagram = diagram_of(tmp_path, [send(5, "n1->n2 accept 1"), lost])
    assert diagram is not None
    (arrow,) = diagram.arrows
    lanes = {name: x for x, name in diagram.lanes}
    assert arrow.delivery == "lost" and lanes["n1"] < arrow.x2 < lanes["n2"]


def test_a_message_that_comes_twice_has_two_arrows(tmp_path: Path) -> None:
    key = "n1->n2 accept 1"
    diagram = diagram_of(tmp_path, [send(1, key, fate="duplicated"), deliver(2, key), deliver(3, key)])
    assert diagram is not None
    assert [arrow.delivery for arrow in diagram.arrows][:2] == ["duplicated", "duplicated"]


def test_heartbeats_and_what_comes_later_are_left_out(tmp_path: Path) -> None:
    steps = [
        send(1, "n1->n2 heartbeat 1", kind="heartbeat"),
        send(2, "n1->n2 accept 1"),
        deliver(3, "n1->n2 accept 1"),
        send(9, "n1->n2 accept 2"),
    ]
    diagram = diagram_of(tmp_path, steps, until=5)
    assert diagram is not None and len(diagram.arrows) == 1


def test_crashes_are_marked_and_long_pauses_are_shown(tmp_path: Path) -> None:
    steps = [
        send(0, "n1->n2 accept 1"),
        {"time": 10, "what": "kill", "replica": "n2", "incarnation": 1},
        {"time": 3_000_000_000, "what": "start", "replica": "n2", "incarnation": 2},
        {"time": 3_000_000_001, "what": "broken", "replica": "n1", "invariant": "an invariant", "text": "<b>bad</b>"},
    ]
    diagram = diagram_of(tmp_path, steps)
    assert diagram is not None
    assert [(mark.kind, mark.text) for mark in diagram.marks] == [
        ("kill", "killed"),
        ("start", "restarted"),
        ("broken", snapshot('<b>bad</b>\nViolated invariant: "an invariant"')),
    ]
    assert {line.state for line in diagram.lines} == {"up", "down"}
    assert [text for _, text in diagram.gaps] == ["3.00 s later"]


def test_a_violated_invariant_comes_after_the_reply_that_broke_it(tmp_path: Path) -> None:
    broken = {"time": 5, "what": "broken", "replica": "n1", "invariant": "an invariant", "text": "too early"}
    diagram = diagram_of(
        tmp_path, [send(1, "n2->n1 accepted 1"), broken, send(5, "n1->client p0 1"), send(7, "n1->n2 accept 2")]
    )
    assert diagram is not None
    (mark,) = diagram.marks
    assert [arrow.y1 < mark.y for arrow in diagram.arrows] == [True, True, False]


def test_a_long_diagram_names_its_lanes_at_both_ends(tmp_path: Path) -> None:
    short = diagram_of(tmp_path, [send(1, "n1->n2 accept 1")])
    long = diagram_of(tmp_path, [send(number, f"n1->n2 accept {number}") for number in range(MAX_MESSAGES)])
    assert short is not None and long is not None
    assert len(short.names_at) == 1 and short.names_at[0] < short.arrows[0].y1
    assert len(long.names_at) == 2 and max(arrow.y2 for arrow in long.arrows) < long.names_at[1] < long.height


def test_a_label_is_as_long_as_its_arrow(tmp_path: Path) -> None:
    said = {
        "type": "accept",
        "ballot": [1, 1],
        "entries": [[1, [["p0", 0, {"f": "write", "key": "k" * 40, "value": 1}]]]],
    }
    steps = [{**send(1, "n1->n2 accept 1"), "message": said}, deliver(2, "n1->n2 accept 1")]
    diagram = diagram_of(tmp_path, steps)
    assert diagram is not None
    (arrow,) = diagram.arrows
    assert arrow.label.endswith("…") and len(arrow.label) * 6 < abs(arrow.x2 - arrow.x1)
    assert "k" * 40 in arrow.title


def test_a_fault_of_links_is_a_line_across_all_lanes_and_a_first_start_is_nothing(tmp_path: Path) -> None:
    steps = [{"time": -5, "what": "start", "replica": "n1", "incarnation": 1}, send(20, "n1->n2 accept 1")]
    (tmp_path / "trace.jsonl").write_text("".join(json.dumps(step) + "\n" for step in steps), "utf-8")
    faults = [
        RecordedInjection(1, "partition", 10, healed_at=99, description="isolate: n1 | n2"),
        RecordedInjection(2, "kill", 11, healed_at=12, description="n2"),
    ]
    diagram = read_diagram(tmp_path, "multi-paxos", REPLICAS, 50, faults)
    assert diagram is not None
    (mark,) = diagram.marks
    assert (mark.kind, mark.text) == ("fault", snapshot("partition begins: isolate: n1 | n2"))
    assert mark.y < diagram.arrows[0].y1


def test_only_the_last_of_many_messages_are_rendered(tmp_path: Path) -> None:
    steps = []
    for number in range(MAX_MESSAGES + 30):
        key = f"n1->n2 accept {number}"
        steps += [send(number * 10, key), deliver(number * 10 + 1, key)]
    diagram = diagram_of(tmp_path, steps)
    assert diagram is not None
    assert len(diagram.arrows) == MAX_MESSAGES and diagram.left_out == 30


def test_a_run_without_a_trace_has_no_diagram(tmp_path: Path) -> None:
    assert read_diagram(tmp_path, "multi-paxos", REPLICAS, None) is None


def test_a_damaged_trace_is_rendered_up_to_the_damage(tmp_path: Path) -> None:
    assert diagram_of(tmp_path, [send(1, "n1->n2 accept 1")]) is not None
    with (tmp_path / "trace.jsonl").open("a", encoding="utf-8") as file:
        file.write('{"time": 2, "wha')
    diagram = read_diagram(tmp_path, "unknown-protocol", REPLICAS, None)
    assert diagram is not None and len(diagram.arrows) == 1
