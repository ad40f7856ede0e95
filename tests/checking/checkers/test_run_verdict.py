"""The verdict of a run follows from its checkers, the recorded conditions, and the circumstances."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import (
    CALLS_WORKED,
    CAUGHT_UP,
    DATA_SEEN_AGAIN,
    FIX_EXERCISED,
    OPERATIONS_WORKED,
    RESPONSES_UNDERSTOOD,
    STAYED_INSIDE,
    TEST_SOUND,
    UNDECLARED_MODEL,
    WAITED_FOR_DATA,
    WORKS_AGAIN,
    Circumstances,
    Conditions,
    condition_event,
    decide,
    interference_result,
    recorded_conditions,
    require_operations,
)
from rashomon.checking.checkers.run.operation_evidence import MANY, Attempts, OperationEvidence

LOSS = Finding("conditions", "lost write", "A write was lost.\nIt was x = 1.", "x", [{"f": "write"}], 9)
BEHIND = Finding("conditions", "replica behind", "n2 stayed behind.", "y", [{"f": "read"}], 9)
VALID = CheckResult("linearizable", "valid", "linearizable")
UNKNOWN = CheckResult("linearizable", "unknown", "timed out")
VIOLATION = CheckResult("conditions", "violation", "lost", [LOSS, BEHIND], unmet=DATA_SEEN_AGAIN)
RECOVERY = (WORKS_AGAIN, DATA_SEEN_AGAIN, CAUGHT_UP)


def operation(f, value=1, error=None):
    event = {"process": 0, "f": f, "key": "x", "value": None if f == "read" else value}
    completion = {"type": "fail", "error": error} if error else {"type": "ok", "result": value if f == "read" else None}
    return [{"type": "invoke", **event}, {**event, **completion}]


WORKING = operation("write") + operation("read")


def check(events, **options):
    history = [{**event, "index": index, "time": 9} for index, event in enumerate(events)]
    return Conditions().check(history, CheckOptions(model=Register(), **options))


def after_healing(*events, missing=None, minimum_operations=2, **options):
    """Check a run that has met the conditions of its recovery, except `missing` and those that `events` record."""
    met = [condition_event(condition, None) for condition in RECOVERY if condition != missing]
    return check([*WORKING, *met, *events], verifies_recovery=True, minimum_operations=minimum_operations, **options)


def unknown(sentence, condition):
    return CheckResult("conditions", "unknown", sentence, unmet=condition)


# ---- The conditions


def test_a_run_that_meets_all_conditions_is_valid():
    result = after_healing()
    assert result == CheckResult("conditions", "valid", result.sentence)
    assert result.sentence == snapshot("all conditions are met")


@pytest.mark.parametrize("condition", RECOVERY)
def test_a_condition_that_was_not_verified_is_not_met(condition):
    result = after_healing(missing=condition)
    assert result == unknown(result.sentence, condition)
    assert result.sentence == snapshot(
        "the run ended before its recovery was verified, so it may have missed a lost write"
    )


@pytest.mark.parametrize("condition", [*RECOVERY, FIX_EXERCISED])
def test_a_recorded_problem_makes_a_run_unknown(condition):
    assert after_healing(condition_event(condition, "a problem")) == unknown("a problem", condition)


@pytest.mark.parametrize("options", [{"minimum_operations": 0}, {"scenario": []}])
def test_a_run_without_a_workload_is_not_probed_but_needs_its_data(options):
    assert after_healing(missing=WORKS_AGAIN, **options).verdict == "valid"
    assert after_healing(missing=CAUGHT_UP, **options).unmet == CAUGHT_UP


def transaction(f, key, error=None):
    event = {"process": 0, "f": "transaction", "key": "", "value": [[f, key, None if f == "r" else 1]]}
    completion = {"type": "fail", "error": error} if error else {"type": "ok", "result": event["value"]}
    return [{"type": "invoke", **event}, {**event, **completion}]


@pytest.mark.parametrize(("f", "kind"), [("append", "write"), ("r", "read")])
def test_each_sql_level_needs_a_successful_write_and_read(f, kind):
    other = "r" if f == "append" else "append"
    events = [*transaction(f, "x@rc"), *transaction(other, "x@s"), *transaction(f, "x@s", "division by zero")]
    result = after_healing(*events)
    assert result == unknown(result.sentence, OPERATIONS_WORKED)
    assert f"no {kind} at serializable succeeded, so that level was not tested (division by zero)" in result.sentence
    assert after_healing(*events, *transaction(f, "y@s"), *transaction(f, "y@s", "conflict")).verdict == "valid"


def test_recorded_findings_outweigh_every_doubt():
    doubts = [condition_event(WORKS_AGAIN, "stalled"), condition_event(FIX_EXERCISED, "not exercised")]
    result = after_healing(*doubts, condition_event(CAUGHT_UP, None, LOSS, BEHIND), minimum_operations=3)
    assert result == CheckResult("conditions", "violation", "A write was lost.", [LOSS, BEHIND], unmet=CAUGHT_UP)


def test_a_single_recorded_finding_is_a_violation():
    assert after_healing(condition_event(DATA_SEEN_AGAIN, None, LOSS)).findings == [LOSS]


def test_too_few_operations_explain_a_failed_recovery():
    assert after_healing(missing=CAUGHT_UP, minimum_operations=3).unmet == OPERATIONS_WORKED


def test_the_stored_form_of_a_condition():
    stored = {"type": "info", "process": "harness", "f": "condition", "condition": CAUGHT_UP}
    assert condition_event(CAUGHT_UP, None) == {**stored, "value": CAUGHT_UP, "is_met": True}
    behind = {"value": "n2 stayed behind.", "anomaly": "replica behind", "of_key": "y", "operations": [{"f": "read"}]}
    assert condition_event(CAUGHT_UP, None, LOSS, BEHIND)["others"] == [{**stored, **behind, "is_met": False}]


def test_the_conditions_keep_the_names_under_which_runs_have_stored_them():
    recorded = [*RECOVERY, FIX_EXERCISED, STAYED_INSIDE, CALLS_WORKED]
    derived = [OPERATIONS_WORKED, WAITED_FOR_DATA, RESPONSES_UNDERSTOOD, TEST_SOUND]
    assert recorded == [
        "the system works again",
        "the data was seen again",
        "the replicas caught up",
        "the replay exercised the fix",
        "the project needed no outside server",
        "Rashomon failed no call on a file",
    ]
    assert derived == [
        "the deciding operations worked",
        "missing data was awaited",
        "the responses were understood",
        "the test itself was sound",
    ]


def test_only_the_harness_records_conditions():
    assert recorded_conditions([{"process": 0, "f": "condition"}, {"process": "harness", "f": "note"}]) == {}


def test_a_blocked_connection_leaves_no_other_result():
    assert interference_result([condition_event(CAUGHT_UP, None)], STAYED_INSIDE) is None
    history = [condition_event(STAYED_INSIDE, "blocked")]
    assert interference_result(history, STAYED_INSIDE) == unknown("blocked", STAYED_INSIDE)


# ---- The operations


@pytest.mark.parametrize(
    ("events", "minimum", "sentence"),
    [
        (WORKING, 3, snapshot("only 2 operations succeeded, but a verdict needs at least 3")),
        (
            WORKING + 2 * operation("write", error="refused"),
            3,
            snapshot("only 2 operations succeeded, but a verdict needs at least 3"),
        ),
        (
            WORKING + 3 * operation("write", error="refused"),
            3,
            snapshot("only 2 operations succeeded, but a verdict needs at least 3; 3 ended with refused"),
        ),
        (
            WORKING + MANY * operation("delete", error="refused") + 30 * operation("read", error="busy"),
            2,
            snapshot("none of 20 delete operations succeeded (refused), so the run proves little"),
        ),
        (
            2 * operation("write") + operation("read", error="busy"),
            2,
            snapshot(
                "no read succeeded, so lost data would go unnoticed (busy): make these operations succeed, and test again"
            ),
        ),
        (
            2 * operation("read", None) + operation("write", error="full"),
            2,
            snapshot(
                "no write took effect or was seen, so there was no data to check (full): make these operations succeed, and test again"
            ),
        ),
        (
            MANY * (operation("write") + operation("read", None)),
            2,
            snapshot(
                "changes were acknowledged, but no observation showed any of them, so they may all be lost: check that the clients read what they change"
            ),
        ),
    ],
)
def test_a_run_whose_operations_prove_little_is_unknown(events, minimum, sentence):
    result = check(events, minimum_operations=minimum)
    assert result == unknown(result.sentence, OPERATIONS_WORKED)
    assert result.sentence == sentence


def test_a_rare_function_may_fail_unless_every_function_must_succeed():
    events = WORKING + operation("delete", error="refused")
    assert check(events, minimum_operations=2).verdict == "valid"
    assert check(events, minimum_operations=2, every_function_must_succeed=True).unmet == OPERATIONS_WORKED


@pytest.mark.parametrize(
    ("evidence", "sentence"),
    [
        (OperationEvidence(False), snapshot("there is nothing to check: no operation succeeded")),
        (
            OperationEvidence(True, functions=[Attempts("put", True, 1), Attempts("get", True, 0)]),
            snapshot("no get succeeded, so the history proves little: make these operations succeed, and test again"),
        ),
        (OperationEvidence(True, doubt="no lease was contested"), "no lease was contested"),
    ],
)
def test_a_history_without_evidence_loses_its_verdict_and_its_allowed_anomalies(evidence, sentence):
    result = require_operations(CheckResult("isolation", "valid", "fine", [BEHIND]), evidence)
    assert result == CheckResult("isolation", "unknown", result.sentence, unmet=OPERATIONS_WORKED)
    assert result.sentence == sentence


def test_the_lack_of_operations_explains_an_unknown_result():
    assert require_operations(UNKNOWN, OperationEvidence(False)).unmet == OPERATIONS_WORKED
    assert require_operations(UNKNOWN, OperationEvidence(True)) == UNKNOWN


@pytest.mark.parametrize(("verdict", "statistics"), [("valid", {"warning": UNDECLARED_MODEL}), ("violation", {})])
def test_a_model_without_declarations_is_valid_with_a_warning(verdict, statistics):
    evidence = OperationEvidence(True, functions=[Attempts("put", True, 1)])
    assert require_operations(CheckResult("linearizable", verdict, ""), evidence).statistics == statistics


# ---- The verdict


@pytest.mark.parametrize(
    ("circumstances", "reason"),
    [
        (Circumstances(error="no space"), snapshot("the run failed: no space")),
        (
            Circumstances(audit=["event 3 has no time", "event 4 has no time"]),
            snapshot("the history is malformed: event 3 has no time"),
        ),
        (
            Circumstances(tainted="the proxy failed"),
            snapshot("the network of this run can't be trusted: the proxy failed"),
        ),
    ],
)
def test_a_broken_run_accuses_nobody(circumstances, reason):
    assert decide([VIOLATION], circumstances) == ("unknown", reason, TEST_SOUND)


@pytest.mark.parametrize(
    ("circumstances", "reason"),
    [
        (
            Circumstances(interrupted=True),
            snapshot("the run was interrupted, so it may have missed a violation, such as a lost write: run it again"),
        ),
        (
            Circumstances(client_bug="it caches"),
            snapshot("the client failed its check, so the run proves nothing: it caches"),
        ),
    ],
)
def test_an_unsound_run_can_show_a_violation_but_is_never_valid(circumstances, reason):
    assert decide([VALID], circumstances) == ("unknown", reason, TEST_SOUND)
    assert decide([VALID, UNKNOWN, VIOLATION], circumstances) == ("violation", LOSS.sentence, DATA_SEEN_AGAIN)


def test_a_violation_without_findings_has_the_sentence_of_its_checker():
    assert decide([CheckResult("mine", "violation", "wrong"), VIOLATION], Circumstances()) == (
        "violation",
        "wrong",
        None,
    )


def test_a_run_without_results_is_unknown():
    assert decide([], Circumstances()) == (
        "unknown",
        snapshot("there is nothing to check: the history is empty"),
        OPERATIONS_WORKED,
    )


def test_the_doubt_that_causes_the_others_is_the_reason():
    doubts = [
        unknown("a new response", RESPONSES_UNDERSTOOD),
        unknown("few operations", OPERATIONS_WORKED),
        CheckResult("liveness", "unknown", "stalled"),
        CheckResult("assertions", "unknown", "not evaluated"),
    ]
    for index, cause in enumerate(doubts):
        checks = [VALID, *reversed(doubts[index:])]
        assert decide(checks, Circumstances(client_bug="it caches")) == ("unknown", cause.sentence, cause.unmet)


def test_a_valid_run_names_its_first_checker_and_its_assertions():
    assertions = CheckResult("assertions", "valid", "the assertions held")
    checks = [VALID, CheckResult("liveness", "valid", "live"), assertions]
    assert decide(checks, Circumstances()) == ("valid", "linearizable; the assertions held", None)
    assert decide([assertions], Circumstances()).reason == "the assertions held"
