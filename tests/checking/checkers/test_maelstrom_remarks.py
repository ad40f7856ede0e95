"""Findings about registers and transactions say when Maelstrom would let them pass, and only then."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import Mock, patch

import pytest

from rashomon import check
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.text.maelstrom_gaps import MaelstromGap
from rashomon.checking.checkers.text.maelstrom_remarks import add_maelstrom_remarks
from rashomon.checking.history.message_counts import MessageCounts
from rashomon.harness.campaign.checks import run_checkers
from tests.checking.checkers.test_isolation import events
from tests.support.scripted_traffic import ScriptedTraffic

pytestmark = pytest.mark.slow


def gaps_of(history: Any, model: str) -> list[MaelstromGap]:
    (finding,) = add_maelstrom_remarks(check(history, model)).findings
    return [gap for gap in MaelstromGap if gap.value in finding.sentence]


@pytest.mark.parametrize(
    ("last", "gaps"),
    [
        (("read", None, None), [MaelstromGap.REJECTED_REQUESTS]),
        (("cas", [1, 2], False), [MaelstromGap.REJECTED_REQUESTS]),
        (("read", None, 0), []),
        (("cas", [0, 2], True), []),
    ],
)
def test_a_key_that_vanishes(last: tuple[str, Any, Any], gaps: list[MaelstromGap]) -> None:
    history = []
    for f, value, result in [
        ("read", None, None),
        ("write", 0, None),
        ("cas", [3, 4], False),
        ("write", 1, None),
        last,
    ]:
        event = {"process": 0, "f": f, "key": "7", "value": value}
        history += [{"type": "invoke", **event}, {"type": "ok", **event, "result": result}]
    assert gaps_of(history, "register") == gaps


@pytest.mark.parametrize(
    ("text", "level", "gaps"),
    [
        ("x:1 y:1 x~2 | y:2 x:2 y~1", "read-uncommitted", [MaelstromGap.WRITE_CYCLES]),
        ("+x1 +y1 | +x2 +y2 | x=1,2 y=2,1", "read-uncommitted", []),
        ("x:1 x~", "read-committed", [MaelstromGap.OWN_WRITES]),
        ("x:1 x~", "serializable", []),
    ],
)
def test_transactions(text: str, level: str, gaps: list[MaelstromGap]) -> None:
    assert gaps_of(events(text), level) == gaps


@pytest.mark.parametrize(("has_programs", "verdict"), [(True, "valid"), (False, "violation")])
def test_the_history_file_of_a_program_may_have_stale_reads(tmp_path, has_programs: bool, verdict: str) -> None:
    run = ScriptedTraffic()
    run.add("n1", 5)
    run.invoke("n2", "read")
    run.complete([])
    run.final_reads(n1=[5], n2=[5])
    counts = {**MessageCounts().as_event(), "time": run.now, "index": len(run.history)}
    path = tmp_path / "copy.jsonl"
    path.write_text("".join(f"{json.dumps(event)}\n" for event in run.history + [counts] * has_programs))
    assert check(path).verdict == verdict


@pytest.mark.parametrize(
    ("model", "operations"),
    [
        ("read-uncommitted", [("txn", [["r", "x", None]], {"value": [["r", "x", 0]]})]),
        ("register", [("read", None, {"result": 0})]),
        ("register", [("read", None, {"result": 0}), ("write", 0, {})]),
    ],
)
def test_a_program_is_told_that_new_keys_read_as_null(model: str, operations: list[Any]) -> None:
    history = []
    for f, value, response in operations:
        event = {"process": 0, "f": f, "value": value}
        history += [{"type": "invoke", **event}, {"type": "ok", **event, **response}]
    result = check(history, model, literal=True)
    assert "--initial 0" in result.findings[0].sentence
    with patch("rashomon.harness.campaign.checks.run_checker", return_value=result):
        (of_program,) = run_checkers([Mock()], history, CheckOptions(is_maelstrom_program=True))
    sentence = of_program.findings[0].sentence
    assert "must read as `null`" in sentence and "--initial" not in sentence and "client" not in sentence
