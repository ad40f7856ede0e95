"""Refusals, rate limits, server errors and accepted findings in the `flows` checker."""

from __future__ import annotations

import msgspec
import pytest
import yaml

from rashomon.checking.history.flow_trials import AcceptedFinding, ActionResponse, RefusalPattern
from rashomon.harness.systems.http.flow_verdicts import KnownFinding
from tests.support.flow_histories import Payments, fields_of, notes_of, response

REDIRECT = response(303, location="http://n1/orders/17")


def paid_once(run):
    return {"paid": 1}


@pytest.mark.parametrize(
    ("usual", "other", "printed"),
    [
        (response(), response(body={"data": None, "errors": [{"message": "stale"}]}), "200 (errors: stale)"),
        (REDIRECT, response(), "200"),
        (REDIRECT, response(303, location="/orders/18?error=busy"), "303 to /orders/#?error=busy"),
    ],
)
def test_an_inferred_refusal_is_printed(usual, other, printed):
    result = Payments(responses=[usual, usual]).search(paid_once, [usual, other])
    assert result.verdict == "valid"
    assert f"pay got {printed}, which was taken for a refusal" in notes_of(result)


@pytest.mark.parametrize(
    ("usual", "other"),
    [
        (REDIRECT, response(303, location="http://n2/orders/18")),
        (response(body={"balance": 80}), response(body={"balance": 90})),
        (response(), response(body={"data": {}, "errors": []})),
    ],
)
def test_another_value_is_no_refusal(usual, other):
    assert Payments(responses=[usual, usual]).search(paid_once, [usual, other]).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize("pattern", [RefusalPattern(body={"result.ok": False}), RefusalPattern(200, text="again")])
def test_a_description_can_say_what_a_refusal_looks_like(pattern):
    responses = [response(), response(body={"result": {"ok": False, "why": "try again"}})]
    (finding,) = Payments().search(paid_once, responses).findings
    assert 'describe it in `refused`: {"result": {"ok": false' in finding.sentence
    assert Payments(refused=(pattern,)).search(paid_once, responses).verdict == "valid"
    assert Payments(refused=(pattern,)).search(paid_once).verdict == "violation"


def test_a_rate_limit_proves_nothing_unless_it_is_a_declared_refusal():
    responses = [response(), response(429)]
    result = Payments().search(paid_once, responses)
    assert (result.verdict, "a rate limit (status 429)" in result.sentence) == ("unknown", True)
    assert Payments(refused=(RefusalPattern(429),)).search(paid_once, responses).verdict == "valid"


def test_an_action_that_stops_working_proves_nothing():
    run = Payments()
    run.responses = [response(403, "quota exceeded")] * 2
    result = run.search()
    assert (result.verdict, "quota exceeded" in result.sentence) == ("unknown", True)


@pytest.mark.slow
@pytest.mark.parametrize("status", [500, None])
def test_an_error_under_concurrency_is_a_note_or_a_finding(status):
    responses = [response(), response(status)]
    noted = Payments().search(paid_once, responses)
    assert (noted.verdict, f"pay got {status or 'no response'}" in notes_of(noted)) == ("valid", True)
    (finding,) = Payments(fail_on_errors=True).search(paid_once, responses).findings
    assert finding.anomaly == "server error"
    assert Payments(fail_on_errors=True).search().verdict == "valid"


def printed_entry(result):
    (entry,) = yaml.safe_load(result.findings[0].sentence.rpartition("accept: ")[2])
    return (msgspec.convert(KnownFinding(**entry), AcceptedFinding, from_attributes=True),)


@pytest.mark.slow
def test_a_wrong_status_says_that_the_state_is_correct_and_can_be_accepted():
    def search(show=None, accept=()):
        return Payments(responses=[response(), response(409)], accept=accept).search(show, [response(), response()])

    assert search().sentence.startswith("Race between pay and pay: a wrong status, but a correct state")
    assert search(accept=printed_entry(search())).verdict == "valid"
    assert search(paid_once, accept=printed_entry(search())).verdict == "violation"


@pytest.mark.slow
def test_an_accepted_finding_is_listed_and_hides_no_other_damage():
    def search(state, accept=()):
        return Payments(lambda run, count: {"paid": count, "views: [all]": count}, accept=accept).search(
            lambda run: state
        )

    known = {"paid": 2, "views: [all]": 1}
    accept = printed_entry(search(known))
    result = search(known, accept)
    assert (result.verdict, "apart from 1 accepted finding" in result.sentence) == ("valid", True)
    assert "occurred in 2 trials: known bug" in notes_of(result)
    assert fields_of(search(known | {"paid": 1}, accept)) == ["shop.paid"]


@pytest.mark.slow
def test_a_recorded_request_was_refused_if_only_its_body_has_a_sign_of_that() -> None:
    conflict = ActionResponse(200, None, 0, 1, refusal_signs=("the text `try again`",))
    refused = Payments().search(lambda run: {"paid": 1}, [conflict, response()])
    assert refused.verdict == "valid"
    assert "taken for a refusal" in notes_of(refused)
    assert Payments(responses=[conflict, conflict]).search(lambda run: {"paid": 1}).verdict == "violation"
