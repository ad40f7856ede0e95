"""The verdict and the exit code of a command follow from its runs. `test_one_outcome.py` tests this through each command."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.conditions import CAUGHT_UP, OPERATIONS_WORKED, TEST_SOUND, WAITED_FOR_DATA
from rashomon.checking.checkers.run.fault_evidence import FaultsChecker
from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.outcome import (
    ExecutedRun,
    Tally,
    check_set_aside,
    conclude,
    conclude_runs,
    run_set_aside,
    settings_of,
)
from rashomon.harness.run_result import RunResult
from tests.support.specs import spec_of

VALID = ExecutedRun("seed 1", "valid", "fine")
LOST = ExecutedRun("seed 2", "violation", "A write was lost.\nIt was x = 1.", ["lost write"])
STALE = ExecutedRun("seed 3", "violation", "A read was stale.", ["stale read"])
UNKNOWN = ExecutedRun("seed 4", "unknown", "the check timed out\nraise the limit")
INEFFECTIVE = ExecutedRun("seed 5", "unknown", "no fault took effect\nuse another fault", set_aside="faults")
FAILED = ExecutedRun("seed 6", "failed", "Traceback:\n  start()\nOSError: no space\n")
EXPECTS_VALID = Expectation()
EXPECTS_LOSS = Expectation("violation", ("lost write",))

FEW_OPERATIONS = CheckResult("conditions", "unknown", "", unmet=OPERATIONS_WORKED)
NO_EFFECT = CheckResult(FaultsChecker.name, "unknown", "", unmet=TEST_SOUND)
NOT_CAUGHT_UP = CheckResult("conditions", "unknown", "", unmet=CAUGHT_UP)


def tally_of(*runs, expectation=EXPECTS_VALID):
    return Tally.of("case", expectation, runs)


def result_of(verdict, **fields):
    return RunResult(Path("run"), case="raft, kill", seed=7, verdict=verdict, reason="why", **fields)


@pytest.mark.parametrize(
    ("check", "reason"),
    [
        (FEW_OPERATIONS, "operations"),
        (NO_EFFECT, "faults"),
        (CheckResult(REQUIREMENTS, "unknown", ""), "limits"),
        (CheckResult("linearizable", "unknown", "", unmet=WAITED_FOR_DATA), "missing"),
        (NOT_CAUGHT_UP, None),
        (CheckResult("linearizable", "unknown", ""), None),
        (CheckResult(REQUIREMENTS, "violation", ""), None),
    ],
)
def test_only_some_doubts_may_be_set_aside(check, reason):
    assert check_set_aside(check) == reason


@pytest.mark.parametrize(
    ("result", "reason"),
    [
        (result_of("unknown", checks=[CheckResult("linearizable", "valid", ""), NO_EFFECT, FEW_OPERATIONS]), "faults"),
        (result_of("unknown", checks=[NO_EFFECT, NOT_CAUGHT_UP]), None),
        (result_of("unknown"), None),
        (result_of("violation", checks=[NO_EFFECT]), None),
        (result_of("unknown", checks=[NO_EFFECT], interrupted=True), None),
        (result_of("unknown", checks=[NO_EFFECT], tainted="the proxy failed"), None),
    ],
)
def test_a_run_is_set_aside_only_without_any_other_doubt(result, reason):
    assert run_set_aside(result) == reason


def test_the_settings_of_a_run():
    assert settings_of(spec_of(replicas=1)) == ("the workload register",)
    spec = spec_of(
        system={"name": "raft", "options": {"reads": "lease", "size": 2}},
        nemesis={"streams": [{"choices": [{"fault": "kill"}]}]},
        require={"failover_seconds": 1},
    )
    expected = ("the workload register", "reads=lease", "faults", "limits", "several replicas")
    assert settings_of(spec, ["reads", "absent"]) == expected
    assert "several replicas" in settings_of(spec_of(replicas=2))


@pytest.mark.parametrize(
    ("runs", "verdict", "reason"),
    [
        ([], "unknown", snapshot("no run was completed")),
        ([VALID], "valid", snapshot("no finding in 1 run")),
        ([INEFFECTIVE, VALID, INEFFECTIVE], "valid", snapshot("no finding in 3 runs")),
        ([INEFFECTIVE], "unknown", snapshot("the only run proved nothing; seed 5: no fault took effect")),
        (
            [INEFFECTIVE._replace(label="seed 0"), INEFFECTIVE],
            "unknown",
            snapshot("none of 2 runs proved anything; seed 5: no fault took effect"),
        ),
        ([VALID._replace(set_aside="load")], "unknown", snapshot("the only run proved nothing; seed 1: fine")),
        (
            [VALID, UNKNOWN, UNKNOWN._replace(label="seed 9")],
            "unknown",
            snapshot("2 of 3 runs could not be checked; seed 4: the check timed out"),
        ),
        ([UNKNOWN], "unknown", snapshot("1 of 1 runs could not be checked; seed 4: the check timed out")),
        ([VALID, UNKNOWN, FAILED], "unknown", snapshot("1 of 3 runs failed; seed 6: OSError: no space")),
        ([UNKNOWN, FAILED, LOST, STALE, VALID], "violation", snapshot("seed 2: A write was lost.")),
        ([VALID, LOST._replace(set_aside="load")], "violation", snapshot("seed 2: A write was lost.")),
    ],
)
def test_the_verdict_of_several_runs(runs, verdict, reason):
    tally = tally_of(*runs)
    assert tally.verdict == verdict
    assert tally.reason == reason


def test_each_setting_needs_a_valid_run():
    runs = [
        VALID._replace(settings=["the workload log"]),
        INEFFECTIVE._replace(settings=["the workload log", "faults"]),
    ]
    assert tally_of(*runs).doubt == snapshot("the only run with faults proved nothing; seed 5: no fault took effect")
    assert tally_of(*runs, VALID._replace(settings=["faults"])).verdict == "valid"


def test_a_tally_lists_each_anomaly_once_and_compares_them_with_the_expectation():
    tally = Tally.of("case", EXPECTS_LOSS, [LOST, STALE, LOST], ["stale read"])
    assert (tally.name, tally.anomalies) == ("case", ["stale read", "lost write"])
    assert tally.reason == snapshot("expected lost write, but also found stale read; seed 2: A write was lost.")


@pytest.mark.parametrize(
    ("expectation", "runs", "code", "code_after_interrupt"),
    [
        (EXPECTS_VALID, [VALID], 0, 130),
        (EXPECTS_VALID, [VALID, LOST], 1, 1),
        (EXPECTS_VALID, [VALID, UNKNOWN], 2, 130),
        (EXPECTS_VALID, [LOST, FAILED], 4, 4),
        (EXPECTS_LOSS, [VALID, LOST], 0, 130),
        (EXPECTS_LOSS, [VALID], 1, 130),
        (EXPECTS_LOSS, [UNKNOWN], 2, 130),
        (EXPECTS_LOSS, [LOST, STALE], 1, 1),
        (EXPECTS_LOSS, [STALE._replace(is_disqualified=True)], 1, 130),  # without final reads, a loss looks like this
        (Expectation("unknown"), [UNKNOWN], 0, 130),
        (Expectation("unknown"), [UNKNOWN._replace(is_disqualified=True), UNKNOWN], 2, 130),
        (Expectation("unknown"), [], 2, 130),
    ],
)
def test_the_exit_code(expectation, runs, code, code_after_interrupt):
    tallies = [tally_of(VALID), tally_of(*runs, expectation=expectation)]
    assert conclude(tallies).exit_code == code
    assert conclude(tallies, interrupted=True).exit_code == code_after_interrupt


@pytest.mark.parametrize("run", [FAILED, STALE])
def test_a_failed_run_or_another_anomaly_is_not_as_expected(run):
    assert not tally_of(LOST, run, expectation=EXPECTS_LOSS).as_expected


def test_a_command_has_the_worst_verdict_of_its_cases():
    assert conclude([tally_of(VALID)]).verdict == "valid"
    assert conclude([tally_of(VALID), tally_of(LOST), tally_of(UNKNOWN)]).verdict == "violation"


def test_a_command_without_cases_proves_nothing():
    assert (conclude([]).verdict, conclude([]).exit_code) == ("unknown", 2)


def test_the_runs_that_were_set_aside_are_counted():
    assert list(conclude([tally_of(VALID)]).describe_set_aside()) == []
    first = tally_of(UNKNOWN._replace(set_aside="operations"), INEFFECTIVE, INEFFECTIVE)
    assert list(conclude([first, tally_of(INEFFECTIVE)]).describe_set_aside()) == snapshot(
        ["Excluded from the verdict: 3 runs because no fault took effect; 1 run because too few operations succeeded."]
    )


def test_the_other_reasons_for_setting_a_run_aside():
    reasons = ["limits", "failed", "earlier", "not reproduced", "time", "load", "missing"]
    tally = tally_of(*(UNKNOWN._replace(set_aside=reason) for reason in reasons))
    assert list(conclude([tally]).describe_set_aside()) == snapshot(
        [
            "Excluded from the verdict: 1 run because a limit could not be decided; 1 run because the real cluster could not be run; 1 run because an earlier invocation could not check the run; 1 run because the violation did not occur; 1 run because the time was up, and another run has decided the same flow; 1 run because the result could be due to the load, so the run was repeated alone or with fewer clients; 1 run because data was missing again, and the run did not wait for it."
        ]
    )


def test_what_a_result_contributes():
    result = result_of("violation", anomalies=["lost write"])
    assert ExecutedRun.from_result(result, "load") == (
        "seed 7",
        "violation",
        "why",
        ["lost write"],
        (),
        "load",
        False,
        1,
    )
    assert ExecutedRun.from_result(result_of("unknown", error="no space")).verdict == "failed"
    assert ExecutedRun.from_result(result_of("valid", interrupted=True)).is_disqualified


def test_single_runs_are_compared_with_their_own_expectations():
    results = [result_of("valid"), result_of("violation", expect="violation")]
    outcome = conclude_runs(results)
    assert (outcome.exit_code, outcome.tallies[0].name) == (0, "raft, kill")
    assert conclude_runs(results, interrupted=True).exit_code == 130
    assert conclude_runs(results, error_code=3).exit_code == 3
