"""The `flows` checker, on histories in which a fault interrupts a request."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.history.flow_trials import (
    AcceptedFinding,
    ActionResponse,
    FlowEnd,
    FlowPlan,
    HoldPoint,
    ObservedValue,
    PlannedRequest,
    Schedule,
    StepFault,
    TrialMessage,
    TrialResult,
    as_json,
    flow_event,
)
from rashomon.flows.checkers.checker import FlowsChecker

PREFIX = "u1abcdef"
ORDER = (PlannedRequest("order", "n1"),)
INSERT, COMMIT = (HoldPoint("api", "db", text, 1) for text in ("INSERT INTO orders", "COMMIT"))
KILL = Schedule("fault", ORDER, COMMIT, StepFault("kill", "response", "api"))
RESET = Schedule("fault", ORDER, COMMIT, StepFault("reset", "request", "api"))
NOTHING, ONCE, HALF = ([], 5), (["COMPLETED"], 4), ([], 4)


def check(statuses, state, overlap="interrupted", times=2, finals=("COMPLETED", "FAILED"), after_reset=None, accept=()):
    """Check a run whose kill leaves `state`: the statuses of the trial's jobs, the stock, and perhaps stray files."""
    until = {"shop": {"jobs.*.status": list(finals)}}
    events = [
        flow_event(FlowPlan("orders", PREFIX, (("order",),), {"order": "POST"}, (), (409,), until, accept=accept))
    ]

    def trial(schedule, statuses, state, overlap=None):
        unique, (jobs, stock, *files) = f"{PREFIX}{len(events):05}", state
        jobs = [{"name": unique, "status": job} for job in jobs] + [{"name": f"{PREFIX}99999", "status": "RUNNING"}]
        messages = [
            TrialMessage(0, point, 0, (), point is INSERT, point is schedule.hold) for point in (INSERT, COMMIT)
        ]
        responses = [ActionResponse(status, None, 0, 1) for status in statuses]
        seen = {"shop": ObservedValue(200, {"jobs": jobs, "stock": stock}), "files": ObservedValue(None, files)}
        result = TrialResult(unique, responses[-1:], messages, seen, overlap, earlier_attempts=responses[:-1])
        event = {"process": 0, "f": "trial", "key": "orders", "value": as_json(schedule)}
        events.append({"type": "invoke", "index": len(events), **event})
        events.append({"type": "ok", **event, "result": as_json(result)})

    for number in range(3):
        trial(Schedule("serial", ()), (), NOTHING)
        trial(Schedule("serial", ORDER), (201,), ONCE)
        if 0 < number <= times:
            trial(KILL, statuses, state, overlap)
            if after_reset:
                trial(RESET, statuses, after_reset, overlap)
    return FlowsChecker().check([*events, flow_event(FlowEnd("orders"))], CheckOptions())


def test_a_half_done_request_is_explained_by_its_step_and_by_the_allowed_states():
    (finding,) = check((None, 500), HALF).findings
    assert finding.anomaly == "half-done request"
    assert finding.sentence == snapshot("""\
Half-done request: order.
api was killed before db's response to its `COMMIT` arrived. The previous write was `INSERT INTO orders`. The client resent the request.
  responses            none, 500   once: 201
  shop.stock           4           once: 4, not at all: 5
  shop.jobs (length)   0           once: 1, not at all: 0
To accept it, add this to the flow: accept: [{interrupted: order, by: [a fault in api], damage: [shop.stock], reason: known bug}]\
""")


@pytest.mark.parametrize(
    ("statuses", "state", "verdict"),
    [
        ((201,), ONCE, "valid"),
        ((200,), ONCE, "valid"),
        ((201,), NOTHING, "violation"),
        ((302,), NOTHING, "valid"),
        ((409,), NOTHING, "valid"),
        ((409,), ONCE, "violation"),
        ((500, 409), ONCE, "valid"),
        ((500, 201), NOTHING, "violation"),
        ((500, 201), (["COMPLETED", "COMPLETED"], 3), "violation"),
        ((None,), ONCE, "valid"),
        ((None,), NOTHING, "valid"),
        ((400,), ONCE, "valid"),
        ((500,), HALF, "violation"),
        ((201,), (["FAILED"], 5), "valid"),
        ((201,), (["RUNNING"], 4), "violation"),
        ((500,), (["RUNNING"], 5), "violation"),
        ((500, 201), (["FAILED", "RUNNING"], 4), "violation"),
        ((201,), (["COMPLETED"], 3), "violation"),
    ],
)
def test_the_responses_decide_which_states_are_allowed(statuses, state, verdict):
    assert check(statuses, state).verdict == verdict


@pytest.mark.parametrize(
    ("state", "options", "reason"),
    [
        (HALF, {"times": 1}, "too rarely to rule out chance"),
        (HALF, {"overlap": "no effect"}, "the effect of the fault could not be measured"),
        (ONCE, {"overlap": "missed"}, "the request did not send the message again"),
        (ONCE, {"finals": ["DONE"]}, "never showed a final state (its `until` selected COMPLETED)"),
    ],
)
def test_what_is_not_confirmed_or_measured_is_unknown(state, options, reason):
    result = check((500,), state, **options)
    assert (result.verdict, reason in result.sentence) == ("unknown", True), result.sentence


@pytest.mark.slow
def test_faults_share_a_finding_only_if_the_same_observers_see_their_damage():
    (finding,) = check((500,), HALF, after_reset=([], 3)).findings
    assert "Other faults left a similar state: reset api before COMMIT." in finding.sentence
    _, second = check((500,), HALF, after_reset=(*HALF, "invoice.tmp")).findings
    assert "invoice.tmp" in second.sentence


@pytest.mark.parametrize(("stock", "remark"), [(4, " although its work was done"), (5, ", so the other fields")])
def test_a_job_that_fails_after_a_fault_is_printed(stock, remark):
    (note,) = check((201,), (["FAILED"], stock)).statistics["note"]
    assert f"a job ended as FAILED{remark}" in note


@pytest.mark.parametrize(
    ("by", "verdict"), [((), "valid"), (("a fault in api",), "valid"), (("a kill of worker",), "violation")]
)
def test_an_accepted_finding_covers_only_its_own_faults(by, verdict):
    entry = AcceptedFinding(("shop.stock",), "known bug", interrupted="order", by=by)
    assert check((500,), HALF, accept=(entry,)).verdict == verdict
