"""The text of a finding keeps its line structure, whatever names the history contains."""

from __future__ import annotations

from typing import Any

import pytest

from rashomon import check
from rashomon.checking.checkers.text.finding_text import render_bars


def stale_read(**fields: Any) -> list[dict[str, Any]]:
    """Return a history in which a client writes 1 and 2, and then reads 1. Every event gets the given fields."""
    events = []
    for f, value, result in [("write", 1, None), ("write", 2, None), ("read", None, 1)]:
        event = {"process": 0, "f": f, "key": "x", "value": value, "replica": "n1", **fields}
        events += [{**event, "type": "invoke"}, {**event, "type": "ok", "result": result}]
    return [{**event, "time": index * 1_000_000} for index, event in enumerate(events)]


@pytest.mark.parametrize("consistency", ["linearizable", "sequential", "causal"])
@pytest.mark.parametrize("field", ["key", "process", "replica"])
def test_a_newline_in_a_name_does_not_start_a_line(field: str, consistency: str) -> None:
    result = check(stale_read(**{field: "first\nsecond"}), "register", consistency=consistency)
    finding = result.findings[0]
    text = "\n".join([result.sentence, finding.sentence, *render_bars(finding.operations)])
    assert "\nsecond" not in text and "first\\nsecond" in text


def test_the_error_of_assert_valid_contains_the_finding_unchanged() -> None:
    result = check(stale_read(), "register")
    with pytest.raises(AssertionError) as error:
        result.assert_valid()
    assert "\n" in result.findings[0].sentence and result.findings[0].sentence in str(error.value)
