"""An operation that has never succeeded, although no fault explains it, is neither `valid` nor a violation."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED, Circumstances, decide
from rashomon.checking.checkers.run.liveness import DIED, STALLED, Liveness, observation
from rashomon.checking.checkers.run.unusable_operations import find_unusable_operation
from rashomon.harness.campaign.checks import run_checkers
from tests.checking.checkers.test_client_errors import fault, operation

READ = operation("read", "x")
INJECTED, HEALED = fault("inject"), [*fault("inject"), *fault("heal")]


def writes(error, count=3, replica="n1"):
    return operation("write", "x", error, replica=replica) * count


def statuses(status, count=3, replica="n1"):
    return writes(f"RuntimeError: status {status} for PUT /kv/{{key}}: it says {status}", count, replica)


def test_the_message_has_the_request_the_most_frequent_status_and_the_body():
    assert find_unusable_operation([*READ, *statuses(500, 1), *statuses(422)]).symptom == snapshot(
        "`write` (PUT /kv/{key}) has never succeeded: 3 of 4 attempts ended with status 422: it says 422"
    )


@pytest.mark.parametrize(("replica", "verdict"), [("n1", "unknown"), ("n2", "valid")])
def test_the_refusal_of_a_follower_is_no_error_for_a_missing_key(replica, verdict):
    refused = operation("read", "unwritten", "RuntimeError: status 409 for GET /{key}: not leader", replica=replica)
    history = [*operation("write", "x", replica="n1"), *operation("read", "x", replica="n1"), *refused]
    assert ClientErrors().check(history, CheckOptions()).verdict == verdict


@pytest.mark.parametrize(("refused_writes", "verdict"), [(0, "unknown"), (1, "valid")])
def test_an_outage_that_writes_meet_too_is_no_error_for_a_missing_key(refused_writes, verdict):
    refused = operation("read", "unwritten", "RuntimeError: status 503 for GET /{key}: no leader yet", replica="n1")
    working = [*operation("write", "x", replica="n1"), *operation("read", "x", replica="n1")]
    history = [*refused, *statuses(503, refused_writes, "n1"), *working]
    assert ClientErrors().check(history, CheckOptions()).verdict == verdict


def test_a_slow_leader_is_not_blamed_on_the_refusals_of_its_followers():
    history = [*writes("TimeoutError: timed out"), *statuses(409, 30, "n2")]
    assert find_unusable_operation(history).sentence == snapshot(
        "`write` (PUT /kv/{key}) has never succeeded: every request to n1 timed out, and the other replicas refused it. The system may be too slow for this load: raise `clients.timeout_seconds`, or lower `clients.concurrency` or `clients.rate_per_second`"
    )


@pytest.mark.parametrize(
    ("history", "may_be_temporary"),
    [
        pytest.param(statuses(307), False, id="a redirect"),
        pytest.param(statuses(503), True, id="unavailable"),
        pytest.param(writes("TimeoutError: timed out"), True, id="no response"),
        pytest.param(writes("UndefinedTable (client.py:9): no such table"), False, id="a client class"),
        pytest.param([*READ, *INJECTED, *statuses(401)], False, id="no fault causes this status"),
        pytest.param([*HEALED, *statuses(500)], False, id="nothing worked before the fault either"),
        pytest.param([*READ, *HEALED, *READ, *statuses(500)], False, id="the system has recovered"),
        pytest.param([*READ, *statuses(307, 20, "n2")], False, id="many attempts on a single replica"),
    ],
)
def test_errors_that_no_fault_explains(history, may_be_temporary):
    unusable = find_unusable_operation(history)
    assert (unusable.f, unusable.may_be_temporary) == ("write", may_be_temporary)


@pytest.mark.parametrize(
    "history",
    [
        pytest.param([*statuses(400, 30), *operation("write", "x")], id="it succeeded once"),
        pytest.param(statuses(400, 2), id="too few attempts"),
        pytest.param([*READ, *statuses(307, 5, "n2")], id="it has only reached a standby"),
        pytest.param([*INJECTED, *statuses(500)], id="during a fault"),
        pytest.param([*READ, *HEALED, *statuses(500)], id="the system worked until the fault"),
        pytest.param([*HEALED, *statuses(503)], id="the system may still be recovering"),
        pytest.param([observation(DIED, "n1 crashed"), *statuses(500)], id="after a crash"),
    ],
)
def test_errors_that_prove_nothing_about_the_description(history):
    assert find_unusable_operation(history) is None


def test_a_read_only_transaction_does_not_show_that_writes_work():
    def transaction(step, error=""):
        return [{**event, "value": [[step, "x", None]]} for event in operation("transaction", "", error)]

    unusable = find_unusable_operation([*transaction("r"), *transaction("append", "ReadOnly: no") * 3])
    assert unusable.symptom.startswith("`transaction` (with writes) has never succeeded: 3 of 3")
    assert find_unusable_operation([*transaction("append"), *transaction("r", "Conflict: again") * 3]) is None


@pytest.mark.parametrize(
    ("observed", "requests_may_be_wrong", "verdict"),
    [(STALLED, True, "unknown"), (STALLED, False, "violation"), (DIED, True, "violation")],
)
def test_only_a_crash_remains_a_violation(observed, requests_may_be_wrong, verdict):
    events = [*statuses(400), observation(observed, "it happened", ["n1"])]
    history = [{**event, "index": index, "time": index} for index, event in enumerate(events)]
    options = CheckOptions(requests_may_be_wrong=requests_may_be_wrong)
    decided = decide(run_checkers([Liveness(), ClientErrors()], history, options), Circumstances())
    assert decided.verdict == verdict
    assert (decided.unmet == OPERATIONS_WORKED) == ("status 400" in decided.reason) == (verdict == "unknown")
