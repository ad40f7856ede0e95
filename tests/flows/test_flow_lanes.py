"""The report of a run with flows: the lanes of a finding, and what was tried, left out and ignored."""

from __future__ import annotations

import html
import re
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.flow_trials import (
    ActionResponse,
    FlowEnd,
    FlowTrial,
    HoldPoint,
    PlannedRequest,
    Schedule,
    StepFault,
    TrialMessage,
    TrialResult,
)
from rashomon.flows.lanes import lay_out_trial
from rashomon.harness.report.operations import read_operations
from rashomon.harness.report.page import report_page
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.run_result import RunResult
from tests.flows.checkers.test_flows import UPDATE, Run

REQUESTS = PlannedRequest("redeem", "n1"), PlannedRequest("withdraw", "n2")
MARKUP = "<img src=x onerror=alert(1)>"


def message(request, text, time, source="api", occurrence=1):
    point, tables = HoldPoint(source, "db", text, occurrence), tuple(text.split()[1:][-1:])
    return TrialMessage(request, point, time, tables, not text.startswith("SELECT"), point == UPDATE)


def drawn(schedule, result):
    lanes = lay_out_trial(FlowTrial(0, schedule, result))
    lines = [
        f"{'|' if index in lanes.held_rows else ' '} {lanes.titles[row.lane]:16}{row.kind:9}{row.text}{' *' * row.is_related}"
        for index, row in enumerate(lanes.rows)
    ]
    return "\n".join(lines)


def held_trial(*earlier):
    messages = [
        message(0, "SELECT FROM coupons", 1),
        *earlier,
        message(0, "UPDATE coupons", 1000),
        message(1, "DELETE FROM coupons", 1002),
        message(1, "INSERT INTO credits", 1003, source="worker"),
        message(0, "COMMIT", 1006),
    ]
    responses = [ActionResponse(200, {}, 0, 1007), ActionResponse(None, "timeout", 1001, 1004)]
    return Schedule("hold", REQUESTS, UPDATE), TrialResult("u", responses, messages, {}, "ran", 1005)


def test_the_other_request_and_the_worker_run_during_the_hold():
    assert drawn(*held_trial()) == snapshot("""\
  redeem (n1)     request  sent
  redeem (n1)     message  SELECT FROM coupons *
| redeem (n1)     held     UPDATE coupons *
| withdraw (n2)   request  sent
| withdraw (n2)   message  DELETE FROM coupons *
| background work message  INSERT INTO credits
| withdraw (n2)   response no response
| redeem (n1)     released UPDATE coupons
  redeem (n1)     message  COMMIT
  redeem (n1)     response status 200\
""")


def test_a_long_request_is_folded_but_keeps_the_statements_that_matter():
    loop = [message(0, "SELECT FROM items", 2 + number, occurrence=1 + number) for number in range(500)]
    loop[250] = message(0, "SELECT FROM coupons JOIN coupons", 252)
    assert drawn(*held_trial(*loop)) == snapshot("""\
  redeem (n1)     request  sent
  redeem (n1)     message  SELECT FROM coupons *
  redeem (n1)     message  SELECT FROM items
  redeem (n1)     message  SELECT FROM items #2
  redeem (n1)     folded   248 more messages
  redeem (n1)     message  SELECT FROM coupons JOIN coupons *
  redeem (n1)     folded   246 more messages
  redeem (n1)     message  SELECT FROM items #498
  redeem (n1)     message  SELECT FROM items #499
  redeem (n1)     message  SELECT FROM items #500
| redeem (n1)     held     UPDATE coupons *
| withdraw (n2)   request  sent
| withdraw (n2)   message  DELETE FROM coupons *
| background work message  INSERT INTO credits
| withdraw (n2)   response no response
| redeem (n1)     released UPDATE coupons
  redeem (n1)     message  COMMIT
  redeem (n1)     response status 200\
""")


def test_messages_of_requests_that_were_sent_at_once_belong_to_neither():
    responses = [ActionResponse(200, None, 0, 3), ActionResponse(200, None, 1, 4)]
    result = TrialResult("u", responses, [message(None, "GET", 2)], {})
    assert drawn(Schedule("at once", REQUESTS), result) == snapshot("""\
  redeem (n1)     request  sent
  withdraw (n2)   request  sent
  either request  message  GET
  redeem (n1)     response status 200
  withdraw (n2)   response status 200\
""")


def interrupted(point, fault, earlier_attempts):
    messages = [message(0, "SELECT FROM coupons", 1), message(0, "BEGIN", 12)]
    messages += [message(0, "UPDATE coupons", 2)] * (point == UPDATE)
    result = TrialResult("u", [ActionResponse(200, {}, 10, 15)], messages, {}, "interrupted", 8, earlier_attempts)
    return drawn(Schedule("fault", REQUESTS[:1], point, fault), result)


def test_a_fault_is_drawn_at_its_step_and_before_the_next_attempt():
    failed = [ActionResponse(None, "reset", 0, 5)]
    assert interrupted(UPDATE, StepFault("kill", "response", "api"), failed) == snapshot("""\
  redeem (n1)     request  sent
  redeem (n1)     message  SELECT FROM coupons *
| redeem (n1)     held     UPDATE coupons *
| redeem (n1)     fault    api was killed before db's response to its `UPDATE coupons` arrived
| redeem (n1)     response no response
| redeem (n1)     fault    the fault ends
  redeem (n1)     request  sent again
  redeem (n1)     message  BEGIN
  redeem (n1)     response status 200\
""")
    request = HoldPoint("client", "api", "POST /redeem", 1)
    assert interrupted(request, StepFault("lose-response", "response", "client"), failed) == snapshot("""\
  redeem (n1)     request  sent
  redeem (n1)     message  SELECT FROM coupons
| redeem (n1)     fault    api's response to the client's `POST /redeem` was lost
| redeem (n1)     response no response
| redeem (n1)     fault    the fault ends
  redeem (n1)     request  sent again
  redeem (n1)     message  BEGIN
  redeem (n1)     response status 200\
""")


def test_a_fault_after_the_acknowledgment_follows_the_response():
    result = TrialResult("u", [ActionResponse(200, {}, 0, 5)], [], {}, "interrupted", 9)
    assert drawn(Schedule("fault", REQUESTS[:1], None, StepFault("kill", "acknowledgment", "db")), result) == snapshot("""\
  redeem (n1)     request  sent
  redeem (n1)     response status 200
| redeem (n1)     fault    db was killed just after the client's acknowledgment
| redeem (n1)     fault    the fault ends\
""")


def page_of(run, check):
    events = [{"time": index, **event} for index, event in enumerate(run.events)]
    return report_page(
        RunDirectory(Path("missing"), RunResult(Path("missing"), verdict=check.verdict, checks=[check]), events=events)
    )[0]


def text_of(page, pattern):
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", re.search(pattern, page, re.DOTALL)[0])).split())


def test_a_finding_shows_its_fields_and_lanes_as_text():
    run = Run(lambda credits, unique: {MARKUP: MARKUP * credits if credits < 2 else "`<b>`"})
    page = page_of(run, run.repeated((200, 200), 2, body=MARKUP))
    assert "<img" not in page
    assert "`<b>`" not in page
    assert text_of(page, '<table class="fields".*?</table>') == snapshot(
        'this trial one at a time responses 200, 200 200, 409 coupon.<img src=x onerror=alert(1)> "`<b>`" "<img src=x onerror=alert(1)>"'
    )
    assert f"status 200 {MARKUP}" in text_of(page, '<table class="lanes".*?</table>')


def test_a_valid_run_lists_what_was_tried_left_out_and_ignored():
    numbers = iter([7, 3, 9, 1, 8, 2, 6, 4, 5, 0])
    run = Run(lambda credits, unique: {"credits": credits, "token": f"t{next(numbers)}"}, ignore=("etag",))
    check = run.hold((200, 409), 1).check(FlowEnd("coupons", left_out={"it is in a loop": [MARKUP]}))
    assert check.verdict == "valid"
    page = page_of(run, check)
    assert "<img" not in page
    assert text_of(page, '<section id="schedules".*?(?=<h3>Notes|</section>)') == snapshot(
        "Schedules 1 tried flow schedule trials responses coupons redeem held before UPDATE coupons , while redeem runs 1 200, 409 Left out 1 because it is in a loop <img src=x onerror=alert(1)> Ignored fields The values of these fields vary between serial trials, or are listed in ignore . Where the serial trials agree on which values are equal or empty, or on a time's distance from the trial, that is still compared. 2 in coupons coupon.token etag"
    )


def test_trials_are_short_operations():
    events = [{"time": 0, **event} for event in Run().hold((200, 409), 1).events]
    assert [operation.label for operation in read_operations(events)][-4:] == snapshot(
        [
            "trial serial: no action",
            "trial serial: redeem → 200",
            "trial serial: redeem, redeem → 200, 409",
            "trial redeem held before `UPDATE coupons`, while redeem runs → 200, 409",
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("damage", [{"value": 5}, {"result": {"responses": "x"}}, {"key": "other"}])
def test_a_damaged_trial_still_gives_a_report(damage):
    run = Run()
    check = run.repeated((200, 200), 2)
    run.events[-1] |= damage
    assert "one at a time: 200, 409" in page_of(run, check)
