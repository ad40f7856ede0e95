"""The limits on messages per operation and on the stable latency, on histories whose times are known exactly."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot
from pydantic import ValidationError

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.machine_delays import delays_event
from rashomon.checking.checkers.run.requirements.checker import Requirements
from rashomon.checking.history.events import FINAL_READS, HARNESS
from rashomon.checking.history.message_counts import MessageCounts
from rashomon.checking.require import RequireSpec

MS = 1_000_000


def call(at_ms, f, value=None, result=None):
    event = {"process": 0, "f": f, "key": "", "value": value, "replica": "n0"}
    return [
        {**event, "type": "invoke", "time": at_ms * MS},
        {**event, "type": "ok", "time": at_ms * MS, "result": result},
    ]


def check(require, delays=(), counts=MessageCounts(84, 14, 70)):  # noqa: B008
    """Check a history of seven operations, whose three elements have stable latencies of 100, 200 and 500 ms."""
    events = []
    for element, latency_ms in enumerate([100, 500, 200]):
        events += call(1000 * element, "add", element)
        events += call(1000 * element + latency_ms, "read", result=list(range(element)))
    events.append({"type": "info", "process": HARNESS, "f": "note", "value": FINAL_READS, "time": 4000 * MS})
    events += call(4000, "read", result=[0, 1, 2])
    closing = [
        delays_event([(begin * MS, end * MS) for begin, end in delays]),
        *([counts.as_event()] if counts else []),
    ]
    events += [{**event, "time": 5000 * MS} for event in closing]
    history = [{**event, "index": index} for index, event in enumerate(events)]
    return Requirements().check(history, CheckOptions(require=RequireSpec.model_validate(require)))


@pytest.mark.parametrize(
    ("key", "figure"), [("msgs_per_op", 10), ("stable_latency_median_ms", 200), ("stable_latency_max_ms", 500)]
)
def test_a_limit_is_met_up_to_the_measured_figure(key, figure):
    results = [check({key: limit}) for limit in (figure, figure - 0.01)]
    assert [result.verdict for result in results] == ["valid", "violation"]
    assert [result.statistics["limits"][0]["measured"] for result in results] == [figure, figure]


def test_a_missed_limit_says_by_how_much():
    result = check({"msgs_per_op": 8, "stable_latency_median_ms": 150, "stable_latency_max_ms": "0.4s"})
    assert [finding.anomaly for finding in result.findings] == ["too many messages", *["slow propagation"] * 2]
    assert "\n".join(finding.sentence for finding in result.findings) == snapshot("""\
The nodes sent 10.0 messages per operation, which is 2.0 (25%) over the limit of 8.
They sent 70 messages to nodes and services for 7 operations, and the limit allows 56.
Responses between nodes and lost messages count too. Reads count as operations.
The median stable latency was 200.0 ms, which is 50.0 ms (33%) over the limit of 150 ms.
Half of the 3 elements were still missing from a read that long after being acknowledged or read.
The maximum stable latency was 500.0 ms, which is 100.0 ms (25%) over the limit of 400 ms.
One of the 3 elements was still missing from a read that long after being acknowledged or read.\
""")


def test_a_delay_of_the_machine_excuses_only_the_latency_that_it_can_explain():
    delays = [(1100, 1250)]
    assert check({"stable_latency_max_ms": 400}, delays).verdict == "unknown"
    assert check({"stable_latency_max_ms": 300}, delays).verdict == "violation"
    assert check({"stable_latency_median_ms": 150}, delays).verdict == "violation"


def test_messages_that_were_not_counted_meet_no_limit():
    assert check({"msgs_per_op": 1000}, counts=None).verdict == "unknown"


def test_the_limits_do_not_apply_to_reads_alone():
    with pytest.raises(ValidationError, match="belongs directly under"):
        RequireSpec.model_validate({"reads": {"msgs_per_op": 3}})
