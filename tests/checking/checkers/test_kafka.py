"""The findings of the model `kafka`, and the histories that it must accept."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.kafka import KafkaChecker
from rashomon.checking.checkers.models.kafka.lost import keys_with_missing_messages
from rashomon.checking.checkers.models.kafka.steps import all_steps
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, REPEATING
from rashomon.checking.checkers.text.maelstrom_remarks import add_maelstrom_remarks
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.checking.history.operations import pair_events
from rashomon.common.errors import BadInput

Call = dict[str, Any]


def send(message: Any, offset: int | None, process: int = 0, **more: Any) -> Call:
    return {"process": process, "f": "send", "key": "a", "value": message, "result": offset, **more}


def poll(start: int, *pairs: list[Any], **more: Any) -> Call:
    return {"process": 1, "f": "poll", "value": {"a": start}, "result": {"a": list(pairs)}, **more}


def poll_all(*pairs: list[Any], **more: Any) -> Call:
    return {"process": 2, "f": "poll_all", "key": "a", "value": 9, "result": list(pairs), **more}


def assign(committed: dict[str, int], process: int = 3) -> Call:
    return {"process": process, "f": "assign", "value": list(committed), "result": committed}


def events_of(*calls: Call) -> list[dict[str, Any]]:
    events = [event for call in calls for event in ({**call, "type": "invoke"}, {"type": "ok", **call})]
    return [{**event, "time": (index + 1) * 10**9} for index, event in enumerate(events)]


def verdict(*calls: Call) -> str:
    return check(events_of(*calls), "kafka").verdict


def text_of(result: CheckResult) -> list[str]:
    (finding,) = add_maelstrom_remarks(result).findings
    return f"{finding.anomaly}: {finding.sentence}".split("\n")


def explanation(*calls: Call, anomaly: str) -> list[str]:
    """Assert that the calls show this anomaly, and return the lines of the finding."""
    result = check(events_of(*calls))
    assert result.verdict == "violation"
    assert [finding.anomaly for finding in result.findings] == [anomaly]
    return text_of(result)


@pytest.mark.slow
def test_gaps_short_polls_and_late_messages_are_valid() -> None:
    calls = [send(7, 1000), send(8, 1005), poll(0), poll(0, [1000, 7]), poll(1001), poll(1001, [1005, 8])]
    result = check(events_of(*calls))
    assert result.verdict == "valid"
    assert result.sentence == snapshot(
        "2 acknowledged messages in 1 log; none was lost, repeated, reordered or skipped"
    )


@pytest.mark.slow
def test_a_send_with_an_unknown_outcome_may_or_may_not_appear() -> None:
    calls = [send(7, None, 5, type="info"), send(8, 1)]
    assert verdict(*calls, poll_all([0, 7], [1, 8])) == verdict(*calls, poll_all([1, 8])) == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("logs", "is_awaited"),
    [
        ([], True),
        ([[]], True),
        ([[[0, 7]]], True),
        ([[[0, 7], [2, 9]], [[0, 7]]], True),
        ([[[0, 7], [2, 9]]], False),
        ([[[0, 7], [1, 9]]], False),
    ],
)
def test_final_polls_wait_for_a_message_only_if_a_log_may_lag(logs: list[list[Any]], is_awaited: bool) -> None:
    final_polls = [poll_all(*pairs, replica=f"n{number}") for number, pairs in enumerate(logs)]
    calls = [send(7, 0), send(9, None, 5, type="info"), send(8, 1), *final_polls]
    steps = all_steps(pair_events(events_of(*calls)).operations)
    assert bool(keys_with_missing_messages(steps)) == is_awaited
    assert is_awaited or verdict(*calls) == "violation"


def test_two_messages_at_one_offset() -> None:
    assert explanation(send(7, 0), send(8, 0, 4), poll_all([0, 8]), anomaly="log position taken twice") == snapshot(
        [
            'log position taken twice: Two messages have offset 0 in log "a".',
            "p0 sent 7 and was given offset 0 between 1.000 s and 2.000 s.",
            "p4 sent 8 and was given offset 0 between 3.000 s and 4.000 s.",
        ]
    )


def test_one_message_at_two_offsets() -> None:
    assert explanation(send(7, 0), poll(0, [0, 7], [1, 7]), anomaly="appended twice") == snapshot(
        [
            'appended twice: The message 7 of log "a" was sent once, but has offsets 0 and 1.',
            "p0 sent 7 and was given offset 0 between 1.000 s and 2.000 s.",
            "p1 polled 7 at offset 1 between 3.000 s and 4.000 s.",
        ]
    )


def test_a_message_whose_send_failed() -> None:
    assert explanation(
        send(7, None, type="fail", error="error 11"), poll(0, [0, 7]), anomaly="failed write seen"
    ) == snapshot(
        [
            'failed write seen: The message 7 of log "a" was polled, although its send had failed.',
            "p0 failed to send 7 between 1.000 s and 2.000 s.",
            "p1 polled 7 at offset 0 between 3.000 s and 4.000 s.",
            'If the client is untested, check that "error 11" always means that the operation had no effect (`not_done`).',
        ]
    )


@pytest.mark.slow
def test_messages_that_were_not_sent_yet() -> None:
    assert explanation(send(1, 0), poll(0, [0, 1], [1, True]), anomaly="value from nowhere") == snapshot(
        [
            'value from nowhere: The message true of log "a" was polled, but never sent.',
            "p1 polled true at offset 1 between 3.000 s and 4.000 s.",
        ]
    )
    assert explanation(poll(0, [0, 7]), send(7, 0), anomaly="value from the future") == snapshot(
        [
            'value from the future: The message 7 of log "a" was polled before it was sent.',
            "p1 polled 7 at offset 0 between 1.000 s and 2.000 s.",
            "p0 sent 7 and was given offset 0 between 3.000 s and 4.000 s.",
        ]
    )


@pytest.mark.slow
def test_a_poll_that_skips_a_message() -> None:
    sends, final = [send(7, 0), send(8, 1), send(9, 2)], poll_all([0, 7], [1, 8], [2, 9])
    assert explanation(*sends, poll(0, [0, 7]), poll(1, [2, 9]), final, anomaly="skipped entry") == snapshot(
        [
            'skipped entry: A poll of log "a" skipped offset 1, which holds a message.',
            "p0 sent 8 and was given offset 1 between 3.000 s and 4.000 s.",
            "p1 polled from offset 1 and received [[2, 9]] between 9.000 s and 10.000 s.",
            "A poll may stop early, but must not return offset 2 without offset 1.",
        ]
    )
    assert explanation(*sends, poll(0, [1, 8]), final, anomaly="skipped entry")[-1] == snapshot(
        "The violation is real, but Maelstrom would let this pass: it compares a poll only with the same client's previous poll, and not with the requested offset."
    )
    assert explanation(*sends, poll(0, [0, 7], [2, 9]), anomaly="lost entry") == snapshot(
        [
            'lost entry: The message 8 of log "a" was lost.',
            "p0 sent 8 and was given offset 1 between 3.000 s and 4.000 s.",
            "p1 polled from offset 0 and received [[0, 7], [2, 9]] between 7.000 s and 8.000 s.",
            "This poll skipped offset 1, and no other poll returned the message.",
        ]
    )


@pytest.mark.slow
def test_a_poll_that_goes_back() -> None:
    sends = [send(7, 0), send(8, 1)]
    assert explanation(*sends, poll(0, [0, 7]), poll(1, [0, 7], [1, 8]), anomaly="offset went back") == snapshot(
        [
            'offset went back: A poll of log "a" returned offset 0, but had to start at 1.',
            "p1 polled from offset 1 and received [[0, 7], [1, 8]] between 7.000 s and 8.000 s.",
        ]
    )
    assert explanation(*sends, poll(0, [1, 8], [0, 7]), anomaly="offset went back") == snapshot(
        [
            'offset went back: A poll of log "a" returned offset 0 after offset 1.',
            "p1 polled from offset 0 and received [[1, 8], [0, 7]] between 5.000 s and 6.000 s.",
            "A poll must return the messages of a log in ascending order of their offsets.",
        ]
    )


def test_a_poll_that_returns_an_offset_twice() -> None:
    assert verdict(send("a", 0), poll(0, [0, "a"], [0, "a"])) == "violation"


@pytest.mark.slow
def test_a_long_response_is_shortened_to_the_wrong_part() -> None:
    pairs = [[number, number] for number in range(100)]
    calls = [*(send(*pair) for pair in pairs), poll(0, *pairs), poll(0, *pairs[:50], *pairs[51:])]
    assert explanation(*calls, anomaly="skipped entry")[2] == snapshot(
        "p1 polled from offset 0 and received [..., [48, 48], [49, 49], [51, 51], [52, 52], [53, 53], ...] between 203.000 s and 204.000 s."
    )


@pytest.mark.slow
def test_a_sender_whose_offsets_go_back() -> None:
    assert explanation(
        send(7, 1), assign({"b": 0}, 0), send(8, 0), poll_all([0, 8], [1, 7]), anomaly="offset went back"
    ) == snapshot(
        [
            'offset went back: A client\'s messages are in the wrong order in log "a".',
            "p0 sent 7 and was given offset 1 between 1.000 s and 2.000 s.",
            "p0 sent 8 and was given offset 0 between 5.000 s and 6.000 s.",
            "The later message needs an offset above 1.",
            "The violation is real, but Maelstrom would let this pass: it does not compare the offsets of a client's sends across an assignment of other keys.",
        ]
    )
    assert verdict(send(7, 1), send(8, 0, 4), poll_all([0, 8], [1, 7])) == "valid"


def test_a_committed_offset_that_nobody_reached() -> None:
    calls, final = [send(7, 0), send(8, 1), send(9, 2), poll(0, [0, 7])], poll_all([0, 7], [1, 8], [2, 9])
    assert explanation(*calls, assign({"a": 2}), final, anomaly="committed offset too high") == snapshot(
        [
            'committed offset too high: Log "a" has the committed offset 2, which no client committed.',
            "p0 sent 8 and was given offset 1 between 3.000 s and 4.000 s.",
            "p3 was told that offset 2 is committed between 9.000 s and 10.000 s.",
            "No client had polled as far as offset 1 by then, so a consumer that resumes at 2 misses that message.",
            "The violation is real, but Maelstrom would let this pass: it does not check committed offsets.",
        ]
    )
    assert verdict(*calls, assign({"a": 1}), final) == "valid"
    assert verdict(*calls, poll(1, type="info"), assign({"a": 2}), final) == "valid"


@pytest.mark.slow
def test_a_message_that_the_final_polls_miss() -> None:
    assert explanation(send(7, 0), poll(0, [0, 7]), poll_all(), anomaly="lost entry") == snapshot(
        [
            'lost entry: The message 7 of log "a" was lost.',
            "p0 sent 7 and was given offset 0 between 1.000 s and 2.000 s.",
            "p2 polled the whole log and received nothing between 5.000 s and 6.000 s.",
            "The final polls reached the end of the log, and none of them returned the message.",
            "The violation is real, but Maelstrom would let this pass: it does not count a message as lost if any poll has ever returned it.",
        ]
    )


@pytest.mark.slow
def test_a_missing_message_is_not_lost_without_proof() -> None:
    assert check(events_of(send(7, 0), poll(0))).sentence == snapshot(
        'no anomaly was found, but no poll confirms 1 acknowledged message, such as 7 in log "a", which may be lost or only late: end the test with final polls that read each log from its start to its end'
    )
    assert verdict(send(7, 0), send(8, 1), poll_all([0, 7], value=1)) == "unknown"
    assert verdict(send(7, 0), poll_all(replica="n0"), poll_all(replica="n1", type="info")) == "unknown"
    assert verdict(send(7, 0), poll_all(replica="n0"), poll_all([0, 7], replica="n1")) == "valid"


@pytest.mark.parametrize(("notes", "expected"), [([REPEATING], "unknown"), ([REPEATING, LAST_ROUND], "violation")])
def test_a_run_that_ends_while_it_waits_for_a_message_proves_no_loss(notes: list[str], expected: str) -> None:
    events = events_of(send(7, 0), poll_all())
    events.insert(2, {"process": HARNESS, "f": "note", "value": FINAL_READS})
    events += [{"process": HARNESS, "f": f, "value": ""} for f in notes]
    assert KafkaChecker().check(events, CheckOptions()).verdict == expected


@pytest.mark.slow
def test_a_message_that_is_sent_twice_is_no_duplicate() -> None:
    assert check(events_of(send(7, 0), send(7, 1), poll_all([0, 7], [1, 7]))).sentence == snapshot(
        'no anomaly was found, but the message 7 was sent to log "a" more than once, which can hide duplicates and losses: send each message only once'
    )
    assert verdict(send(7, None, type="fail"), send(7, 0), poll_all([0, 7])) == "valid"


@pytest.mark.slow
def test_only_the_first_violations_are_described_but_all_are_counted() -> None:
    result = check(events_of(*(send(number, number) for number in range(50)), poll_all()))
    assert (len(result.findings), result.statistics["anomalies"]) == (10, {"lost entry": 50})


@pytest.mark.slow
@pytest.mark.parametrize(
    "call",
    [
        send(7, None),
        poll(0, [0]),
        poll(0, ["0", 7]),
        poll(0, result=[[0, 7]]),
        poll(0, value={"a": "0"}),
        poll_all(result=3),
        {"process": 0, "f": "assign", "value": "a"},
        {"process": 0, "f": "txn", "value": [["send", "a"]]},
        {"process": 0, "f": "send", "value": [["send", "a", 7]], "result": [["send", "a", [0, 8]]]},
        {"process": 0, "f": "poll", "value": [["poll"]], "result": [["poll", {}], ["poll", {}]]},
    ],
)
def test_a_malformed_operation_is_rejected_with_its_location(call: Call) -> None:
    with pytest.raises(BadInput, match=r"event 0 of the history: .*, not "):
        verdict(call)


def check_edn(directory: Path, *operations: str) -> CheckResult:
    """Check a Jepsen history. Each operation is written as `process f value => type value`, with optional further entries."""
    lines = []
    for operation in operations:
        process, f, rest = operation.split(" ", 2)
        value, _, completion = rest.partition(" => ")
        kind, _, result = completion.partition(" ")
        for event_type, event_value in (("invoke", value), (kind or "ok", result or value)):
            lines.append(f"{{:process {process}, :type :{event_type}, :f :{f}, :value {event_value}}}\n")
    (directory / "history.edn").write_text("".join(lines))
    return check(directory / "history.edn")


SENDS = [f"0 send [[:send 3 {offset + 7}]] => ok [[:send 3 [{offset} {offset + 7}]]]" for offset in range(3)]
POLLS = [f"1 poll [[:poll]] => ok [[:poll {{3 [[{offset} {offset + 7}]]}}]]" for offset in range(3)]
FINAL_ASSIGN = ["1 crash nil => info", "5 assign [3], :seek-to-beginning? true"]
EMPTY_FINAL_POLL = "5 poll [[:poll]] => ok [[:poll {}]]"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("between", "expected"),
    [
        ([], "violation"),
        (["1 assign [3 4]"], "violation"),
        (["1 assign [4]", "1 assign [3]"], "valid"),
        (["1 assign [3], :seek-to-beginning? true"], "valid"),
        (["1 subscribe [3]"], "valid"),
        (["1 poll [[:poll]] => fail"], "valid"),
    ],
)
def test_when_a_jepsen_consumer_may_start_again(tmp_path: Path, between: list[str], expected: str) -> None:
    assert check_edn(tmp_path, "1 assign [3 5]", *SENDS, *POLLS, *between, POLLS[0]).verdict == expected


def test_jepsen_s_final_polls_prove_a_loss_only_if_they_reach_the_end(tmp_path: Path) -> None:
    start = [*SENDS[:2], *FINAL_ASSIGN, "5" + POLLS[0][1:]]
    assert check_edn(tmp_path, *start).verdict == "unknown"
    assert text_of(check_edn(tmp_path, *start, EMPTY_FINAL_POLL)) == snapshot(
        [
            'lost entry: The message 8 of log "3" was lost.',
            "p0 sent 8 and was given offset 1 between line 3 and line 4.",
            "p5 polled and received nothing between line 11 and line 12.",
            "The final polls reached the end of the log, and none of them returned the message.",
        ]
    )


@pytest.mark.slow
def test_a_jepsen_consumer_may_start_after_what_an_unfinished_poll_committed(tmp_path: Path) -> None:
    assert check_edn(tmp_path, *SENDS[:2], POLLS[1]).findings[0].anomaly == "lost entry"
    assert check_edn(tmp_path, *SENDS[:2], "9 poll [[:poll]] => info", POLLS[1]).verdict == "unknown"


@pytest.mark.slow
def test_transactions_are_never_valid_but_their_steps_are_checked(tmp_path: Path) -> None:
    transaction = "0 txn [[:send 3 7] [:poll]]"
    committed = check_edn(tmp_path, f"{transaction} => ok [[:send 3 [0 7]] [:poll {{}}]]", POLLS[0])
    assert (committed.verdict, committed.sentence) == snapshot(
        (
            "unknown",
            "no anomaly was found, but the history has transactions, whose isolation is not checked: use one send or poll per operation",
        )
    )
    assert check_edn(tmp_path, f"{transaction} => fail", POLLS[0]).findings[0].anomaly == "failed write seen"


@pytest.mark.slow
def test_a_polled_message_must_stay_although_its_send_timed_out() -> None:
    calls = [send(7, None, type="info"), poll(0, [0, 7]), poll_all()]
    (finding,) = check(events_of(*calls)).findings
    assert (finding.anomaly, [shown["f"] for shown in finding.operations]) == (
        "lost entry",
        ["send", "poll", "poll_all"],
    )
    assert keys_with_missing_messages(all_steps(pair_events(events_of(*calls)).operations)) == {"a"}
    assert verdict(calls[0], calls[2], calls[1]) != "violation"


@pytest.mark.parametrize("response", [["poll"], ["poll", None]])
def test_a_poll_without_a_recorded_response_may_have_returned_anything(response: list[Any]) -> None:
    def poll_of_consumer(result: list[Any]) -> Call:
        return {"process": 1, "f": "poll", "value": [["poll"]], "result": [result]}

    first, last = (poll_of_consumer(["poll", {"a": [pair]}]) for pair in ([0, 7], [2, 9]))
    sends = [send(7, 0), send(8, 1), send(9, 2)]
    result = check(events_of(*sends, first, poll_of_consumer(response), last))
    assert result.verdict == "unknown"
    assert "1 poll completed without a recorded response" in result.sentence
    assert verdict(*sends, first, poll_of_consumer(["poll", {}]), last) == "violation"
