"""Findings about registers and transactions say when Maelstrom would let them pass, and only then."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon import check
from rashomon.harness.checkers.maelstrom_gaps import MaelstromGap
from rashomon.harness.checkers.maelstrom_remarks import add_maelstrom_remarks
from tests.checkers.test_isolation import events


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
