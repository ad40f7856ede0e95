"""The report of a flow shows request lines, whole statements, and everything that the run ignored."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from rashomon.checking.history.flow_trials import FlowEnd, TrialResult, as_json
from rashomon.flows.flow_statements import StatementAbbreviator
from tests.flows.checkers.test_flows import Run
from tests.flows.test_flow_lanes import MARKUP, message, page_of, text_of

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("columns", [1, 100])
def test_a_statement_is_stored_once_and_shown_whole_as_text(columns):
    sql = f'SELECT {"`uses`, " * columns}"{MARKUP}" FROM coupons WHERE id = ?'
    run = Run()
    check = run.repeated((200, 200), 2)
    abbreviator = StatementAbbreviator()
    for event in run.events:
        if "result" in event:
            result = msgspec.convert(event["result"], TrialResult)
            result.messages = [replace(message(0, "SELECT FROM coupons", 1), statement=sql)]
            result.responses = [replace(response, request=f"POST /{MARKUP}") for response in result.responses]
            event["result"] = as_json(abbreviator.abbreviate(result))
    assert str(run.events).count(sql) == 1
    page = page_of(run, check)
    lanes = text_of(page, '<table class="lanes".*?</table>')
    assert sql in lanes
    assert f"sent POST /{MARKUP}" in lanes
    assert "<img" not in page


@pytest.mark.parametrize("verdict", ["valid", "unknown", "violation"])
def test_all_notes_and_ignored_fields_are_shown(verdict):
    notes = [MARKUP, "field " * 1000 + "end", *(f"note {number}." for number in range(50))]
    run = Run(ignore=("etag",)).hold((200, 409), 1)
    if verdict == "violation":
        run.repeated((200, 200), 2)
    check = run.check(FlowEnd("coupons", "a problem" if verdict == "unknown" else "", notes=notes))
    assert check.verdict == verdict
    shown = text_of(page_of(run, check), '<section id="schedules".*?</section>')
    assert [text for text in (*notes, "etag") if text not in shown] == []
