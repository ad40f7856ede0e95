"""Observers that use the values which actions have saved."""

from __future__ import annotations

import pytest

from rashomon.checking.history.flow_trials import ActionResponse, Lookup, ObservedValue, find_flows
from rashomon.flows.checkers.jobs import job_states
from tests.support.flow_histories import Payments


def looked_up(bodies, errors=()):
    lookups = tuple(Lookup(ObservedValue(200, body), (began,)) for began, body in enumerate(bodies))
    return ObservedValue(None, list(errors), saved_by=("pay",), lookups=lookups)


@pytest.mark.slow
@pytest.mark.parametrize("is_text", [False, True])
@pytest.mark.parametrize(
    ("statuses", "numbers", "verdict"),
    [
        ((200, 200), [1, 0], "valid"),
        ((200, 200), [0, 0], "violation"),
        ((200, 200), [0], "violation"),  # both requests got the same ID
        ((200, 409), [0], "valid"),
        ((200, None), [1], "valid"),
        ((200, 500), [5], "violation"),
        ((200, 302), [0, 99], "valid"),  # the second request saved the location of an error page
        ((500, 500), [], "unknown"),
    ],
)
def test_lookups_must_be_among_those_of_a_serial_order(statuses, numbers, verdict, is_text):
    def invoices(run, shown):
        rows = [{"id": 1000 * len(run.events) + index, "number": number} for index, number in enumerate(shown)]
        return looked_up(["id {id}\nnumber {number}".format(**row) for row in rows] if is_text else rows)

    responses = [ActionResponse(status, None, began, 9) for began, status in enumerate(statuses)]
    payments = Payments(lambda run, count: invoices(run, range(count)))
    assert payments.search(lambda run: invoices(run, numbers), responses).verdict == verdict


def test_a_value_that_is_never_saved_is_named():
    result = Payments(lambda run, count: looked_up([], ["pay: cannot save `order`"])).search()
    assert result.verdict == "unknown"
    assert "never ran (pay: cannot save `order`)" in result.sentence


def test_until_applies_to_each_lookup():
    jobs = looked_up([{"state": "done"}, {"state": "queued"}])
    (flow,) = find_flows(Payments(lambda run, count: jobs, until={"shop": {"state": ["done"]}}).events)
    assert {job.value: job.is_final for job in job_states(flow.plan, flow.trials[0])} == {"done": True, "queued": False}
