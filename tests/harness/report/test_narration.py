"""The overview and the detailed account of a trace use the same phrases."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon.harness.report.narration.details import narrate_details
from rashomon.harness.report.narration.narrator import REPLICA_PHRASES
from rashomon.harness.report.narration.overview import narrate_overview
from rashomon.node.protocols.multi_paxos import MultiPaxos


def both_views(*steps: dict[str, Any]) -> tuple[list[str], list[str]]:
    trace = [{"time": 1, "replica": "n1", **step} for step in steps]
    overview, details = narrate_overview(trace, [], [], MultiPaxos), narrate_details(trace, [], MultiPaxos)
    return [line.text for line in overview], [line.text for line in details]


def request(f: str, value: object) -> dict[str, Any]:
    return {"what": "request", "client": "p0", "sequence": 0, "operation": {"f": f, "key": "x", "value": value}}


@pytest.mark.parametrize("what", REPLICA_PHRASES)
def test_details_extend_the_phrase_of_the_overview(what: str) -> None:
    (brief,), (detailed,) = both_views({"what": what, "incarnation": 2, "why": "its disk failed"})
    assert detailed.startswith(brief)


def test_records_are_described_with_the_same_verb() -> None:
    append = {"what": "append", "record": {"type": "promise", "ballot": [3, 1]}}
    overview, details = both_views(request("write", 1), append, {"what": "sync"})
    assert details[-1] == f"{overview[-1]} ballot 3.1"


@pytest.mark.parametrize(
    ("f", "value", "ending"), [("write", 1, "ok"), ("read", None, "null"), ("dequeue", None, "null")]
)
def test_null_is_a_result_only_of_an_operation_without_a_value(f: str, value: object, ending: str) -> None:
    reply = {"what": "reply", "client": "p0", "sequence": 0, "outcome": {"type": "ok", "result": None}}
    assert all(view[-1].endswith(ending) for view in both_views(request(f, value), reply))
