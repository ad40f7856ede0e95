"""An explanation names a cause only if the trace shows it."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.checkers.models.eventual_counter.model import EventualCounter
from rashomon.checking.history.message_bodies import describe_body
from rashomon.cli.main import main
from rashomon.harness.report.narration.details import narrate_details
from rashomon.harness.report.narration.story import read_story, story_of_finding
from rashomon.harness.report.page import report_page
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.report.run_directory import RunDirectory, read_run_directory
from rashomon.harness.report.trace_file import stream_steps
from tests.simulation.simulator.programs.support import PYTHON, both_clocks, run_node, write_program
from tests.support.programs import program
from tests.support.scripted_traffic import ScriptedTraffic

GOSSIP = {"message": 157}


@pytest.fixture
def run() -> ScriptedTraffic:
    """A run in which n1 has got 157 from a client, at 1 s."""
    run = ScriptedTraffic()
    run.add("n1", 157)
    return run


def why_n3_lacks_it(run: ScriptedTraffic) -> str:
    run.final_reads(n1=[157], n3=[])
    return run.explain().summary


@pytest.mark.parametrize(
    "body", [GOSSIP, {"m": [157]}, {"m": {"157": True}}, {"m": 157.0}, {"m": "157"}, {"m": [{"seq": 4, "v": 157}]}]
)
def test_a_partition_dropped_the_only_message(run: ScriptedTraffic, body: dict[str, Any]) -> None:
    run.partition("n1->n3")
    run.send("n1", "n3", body, "lost")
    run.send("n1", "n2", body)
    assert why_n3_lacks_it(run) == snapshot(
        "n3 never received 157: n1 sent it once, at 2.000 s, and the partition dropped it."
    )
    assert [(message.target, message.dropped_by) for message in run.explain().messages] == [("n3", 1)]


def test_a_partition_is_blamed_only_for_the_messages_that_it_dropped(run: ScriptedTraffic) -> None:
    run.partition("n1->n2")
    run.send("n1", "n3", GOSSIP, "lost")
    run.step("kill", "n3")
    run.send("n1", "n3", GOSSIP)
    assert why_n3_lacks_it(run) == snapshot(
        "n3 never received 157: n1 sent it twice, from 2.000 s to 4.000 s, and the network lost 1 and 1 found n3 down."
    )


def test_a_loss_on_an_earlier_hop(run: ScriptedTraffic) -> None:
    run.send("n1", "n2", GOSSIP, "lost", fate="lost")
    assert why_n3_lacks_it(run) == snapshot(
        "n3 never received 157: nobody sent it to n3; n1 sent it to n2 once, at 2.000 s, and the network lost it."
    )


def test_a_node_that_does_not_forward(run: ScriptedTraffic) -> None:
    run.send("n1", "n2", GOSSIP)
    assert why_n3_lacks_it(run) == snapshot("n3 never received 157: n1 and n2 had it, but nobody sent it to n3.")


def test_an_origin_that_was_killed_before_it_sent_anything(run: ScriptedTraffic) -> None:
    run.step("kill", "n1")
    assert why_n3_lacks_it(run) == snapshot(
        "n3 never received 157: n1 got it from a client, and never sent it to another node. n1 was killed at 2.000 s."
    )


def test_a_duplicate_that_arrived_counts_as_received(run: ScriptedTraffic) -> None:
    run.send("n1", "n3", GOSSIP, "lost", "deliver", fate="duplicated")
    assert why_n3_lacks_it(run) == snapshot("n3 received 157 from n1 at 2.000 s, but did not return it in the read.")


@pytest.mark.parametrize("is_sent_again", [False, True])
def test_a_kill_is_named_only_after_the_last_receipt(run: ScriptedTraffic, is_sent_again: bool) -> None:
    run.send("n1", "n3", GOSSIP)
    run.step("kill", "n3")
    run.step("start", "n3")
    if is_sent_again:
        run.send("n1", "n3", GOSSIP)
    assert ("was killed at 3.000 s" in why_n3_lacks_it(run)) != is_sent_again


def test_ids_and_counters_that_equal_the_element_are_not_the_element(run: ScriptedTraffic) -> None:
    run.send("n1", "n3", {"values": [157], "round": 156}, "lost")
    run.send("n1", "n3", {"values": [], "round": 157, "msg_id": 157})
    run.send("n1", "n3", {"type": "ack", "in_reply_to": 157})
    assert why_n3_lacks_it(run) == snapshot(
        "n3 never received 157: n1 sent it once, at 2.000 s, and the network lost it."
    )


def test_an_unreadable_message_may_have_carried_the_element(run: ScriptedTraffic) -> None:
    run.send("n1", "n3", GOSSIP, "lost")
    run.send("n1", "n3", {"type": "sync", "data": "nQ=="})
    assert why_n3_lacks_it(run) == snapshot(
        "No message that reached n3 lists 157: n1 sent it once, at 2.000 s, and the network lost it."
    )


def test_no_cause_is_claimed_if_elements_travel_as_ranges(run: ScriptedTraffic) -> None:
    run.add("n1", 156)
    run.add("n1", 158)
    for node in ("n2", "n3"):
        run.send("n1", node, {"range": [156, 158]})
    run.final_reads(n2=[156, 157, 158], n3=[156, 158])
    assert run.explain().summary == ""


def test_lost_messages_need_not_be_readable(run: ScriptedTraffic) -> None:
    run.partition("n1->n3")
    run.send("n1", "n3", {"data": "nQ=="}, "lost")
    assert why_n3_lacks_it(run) == snapshot(
        "No message that n1 sent from 1.000 s on reached n3 before the read, directly or through others: n1 sent n3 1 message, and the partition dropped it."
    )


@pytest.mark.parametrize("missing", ["beginning", "end", "all"])
def test_an_incomplete_trace_proves_no_cause(run: ScriptedTraffic, missing: str) -> None:
    run.send("n1", "n3", GOSSIP)
    run.final_reads(n1=[157], n3=[])
    dropped = {**run.steps[-2], "what": "dropped"}
    run.steps = {"beginning": [dropped, *run.steps[-2:]], "end": run.steps[:4], "all": []}[missing]
    assert run.explain().summary == snapshot(
        "The trace lacks messages behind this finding. It keeps only the end of a long run, so try a shorter run."
    )


def counter_summary(*calls: tuple[str, str, int], final: int) -> str:
    run = ScriptedTraffic()
    run.add("n1", 2)
    run.add("n2", 3)
    for call in calls:
        run.call(*call)
    run.final_reads()
    run.invoke("n3", "read")
    run.call("n3", "read", final)
    run.complete(3)
    return run.explain(EventualCounter).summary


@pytest.mark.parametrize("outcome", ["lost", "deliver"])
def test_a_low_counter_names_the_messages_that_its_node_missed(outcome: str) -> None:
    run = ScriptedTraffic()
    run.partition("n1->n3")
    for delta in range(1, 21):
        run.add("n1", delta)
        run.send("n1", "n2", {"delta": delta}, "lost")
        run.send("n1", "n3", {"delta": delta}, outcome if delta <= 2 else "deliver")
    run.final_reads(n3=207)
    explanation = run.explain(EventualCounter)
    assert explanation.summary.startswith(
        "n3 never received 2 messages that n1 sent from 3.000 s to 6.000 s: the partition dropped both messages."
    ) is (outcome == "lost")
    assert any("{delta: 2}; lost on the way to n3" in line for line in explanation.lines) is (outcome == "lost")


FORWARDING_STORE = f"""#!{PYTHON} -IS
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    me, body = message["dest"], message["body"]
    response = dict(type=body["type"] + "_ok", in_reply_to=body["msg_id"])
    if body["type"] in ("read", "cas"):
        response.update(type="error", code=20)
    if body["type"] == "init" or me == "n0":
        print(json.dumps(dict(src=me, dest=message["src"], body=response)), flush=True)
    else:
        print(json.dumps(dict(message, dest="n0")), flush=True)
"""


@pytest.mark.long
@both_clocks
def test_a_response_is_shown_with_its_sender_and_its_error_code(tmp_path: Path, clock: str) -> None:
    write_program(tmp_path / "node.py", FORWARDING_STORE)
    operations = [
        {"at_seconds": 0.1, "process": 0, "replica": "n1", "f": "write", "key": "0", "value": 2},
        {"at_seconds": 0.6, "process": 0, "replica": "n1", "f": "read", "key": "0"},
    ]
    result = run_node(
        tmp_path, options={"clock": clock}, workloads="lin-kv", duration_seconds=1, scenario={"operations": operations}
    )
    stored = read_run_directory(tmp_path / "run")
    stories = read_story(stored), story_of_finding(stored.results.findings[0], [])
    for lines in (
        [line.split(maxsplit=1)[1] for line in result.findings[0].explanation.lines],
        [line.text for line in narrate_details(stream_steps(stored.path), stored.events, None)],
        *([story.text(row) for row in story.rows] for story in stories),
    ):
        assert [line for line in lines if "replies" in line] == snapshot(
            [
                "n0 replies to p0's write 2 (key 0): ok",
                "n0 replies to p0's read (key 0): error 20 (key-does-not-exist), which counts as null",
            ]
        )


def test_a_write_that_overwrites_an_unread_value() -> None:
    assert counter_summary(("n2", "read", 0), ("n1", "write", 2), ("n2", "write", 3), final=3) == snapshot(
        'n2 overwrote the key "k" in seq-kv at 8.000 s, without having read the value 2 that n1 stored at 6.000 s. A `read` followed by a `write` is not atomic: use `cas`, and retry if it fails.'
    )
    assert counter_summary(("n1", "write", 2), ("n2", "read", 2), ("n2", "write", 3), final=3) == ""
    assert counter_summary(("n2", "read", 0), ("n1", "write", 2), ("n2", "cas", 3), final=3) == ""


def test_a_write_that_seq_kv_may_have_executed_on_an_old_state_proves_nothing() -> None:
    assert counter_summary(("n1", "write", 1), ("n2", "read", 1), ("n1", "write", 3), ("n2", "write", 1), final=3) == ""


def test_a_stale_read_from_a_service() -> None:
    assert counter_summary(("n2", "cas", 3), ("n1", "cas", 5), final=3) == snapshot(
        'seq-kv returned 3 for the key "k" to n3 at 9.000 s, although it had acknowledged n1\'s change to 5 at 6.000 s. Reads from seq-kv can be stale. To read the latest state, first write a new, unique value to any key.'
    )
    assert counter_summary(("n2", "cas", 3), ("n1", "cas", 5), final=5) == ""


@pytest.mark.slow
def test_the_report_draws_the_stored_messages_of_a_batch_as_text(run: ScriptedTraffic, tmp_path: Path) -> None:
    others = [*range(100, 157), *range(158, 200)]
    for value in others:
        run.add("n1", value)
    run.send("n1", "n3", {"type": "<img>\x1b", "values": list(range(100, 200))}, "lost")
    run.send("n1", "n3", {"type": "unrelated", "values": others})
    run.final_reads(n3=others)
    stored = {"verdict": "violation", "messages": {"total": 2}, "checks": [run.check().as_json()]}
    results = parse_results(tmp_path, json.loads(json.dumps(stored)))
    assert results.findings[0].explanation == run.explain()
    page, _ = report_page(RunDirectory(tmp_path, results, events=run.history))
    assert (
        "n3 never received 157" in page
        and "{values: [..., 157, ..., 199]}" in page
        and 'class="lost rightward"' in page
    )
    assert "<img>" not in page and "\x1b" not in page and "unrelated" not in page


def test_the_steps_of_a_program_fold_its_retries(run: ScriptedTraffic) -> None:
    for msg_id in range(100):
        run.send("n1", "n3", {"type": "heartbeat", "msg_id": msg_id, **GOSSIP}, "lost")
    run.step("kill", "n1")
    run.final_reads(n3=[])
    assert [line.text for line in narrate_details(run.steps, run.history, None)] == snapshot(
        [
            "p0 sends to n1: add 157",
            "n1 replies to p0's add 157: ok",
            "n1 -> n3: heartbeat {message: 157}; lost on the way to n3 [repeated 99 times until 101.000]",
            "n1 is killed",
            "p0 sends to n3: read",
            "n3 replies to p0's read: ok, []",
        ]
    )


def test_a_trace_may_have_numbers_as_message_types(run: ScriptedTraffic, tmp_path: Path) -> None:
    run.send("n1", "n3", {"type": 7, **GOSSIP}, "lost")
    (tmp_path / "trace.jsonl").write_text("\n".join(map(json.dumps, run.steps)))
    run.steps = list(stream_steps(tmp_path))
    assert why_n3_lacks_it(run).startswith("n3 never received 157: n1 sent it once")


@pytest.mark.long
@both_clocks
def test_a_run_explains_its_finding_everywhere(tmp_path: Path, clock: str) -> None:
    options = (
        f"-w broadcast --node-count 2 --time-limit 1.5 --rate 200 --quiet-seconds 2 --nemesis partition --clock {clock}"
    )
    arguments = [*options.split(), "--seed", "1", "--shrink-seconds", "0", "--results", str(tmp_path), "-v"]
    output = (
        CliRunner()
        .invoke(main, ["maelstrom", "test", *arguments, "--bin", *program("go/broadcast", "no-retries")])
        .output
    )
    directory = next(tmp_path.rglob("results.json")).parent
    for text in (output, *((directory / name).read_text() for name in ("results.json", "report.html", "junit.xml"))):
        assert re.search(
            r"n. never received \d+: n. sent it once, at \S+ s, and the partition dropped it", " ".join(text.split())
        )
    assert output.count("still lacks") == 1 and ": gossip {messages: [" in output


def test_any_body_has_a_short_description() -> None:
    nested: Any = 1
    for _ in range(900):
        nested = [nested]
    body = {"type": "x", "f": nested, "text": "\ud800" * 999, "map": dict.fromkeys(map(str, range(999)))}
    assert len(describe_body(body).encode()) < 300
