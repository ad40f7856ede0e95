"""What the saved state of a search on real replicas says about its findings and runs."""

from __future__ import annotations

from dataclasses import asdict, replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.guarantees import READS_CURRENT, REPLICAS_RECOVER, RESULTS_CORRECT, WRITES_KEPT
from rashomon.cli.output.real_progress import describe_finding
from rashomon.common.crash_points import HeldCall
from rashomon.flows.search_state import FlowFinding
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.outcome import ExecutedRun
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.run_result import Damage
from rashomon.search.real.choice import Episode
from rashomon.search.real.state import (
    EarlierFinding,
    RealFinding,
    Reduction,
    Run,
    SearchState,
    SuspectedPoints,
    SuspectedStep,
    Version,
)
from tests.support.search_runs import choice_of

CHOICE = choice_of(seed=10)
CRASH = HeldCall("n1", "write a after sync", "write a", "sync a")


def finding(*anomalies, choice=CHOICE, tried=0, showed=(), kind=RealFinding, **fields):
    best = Version(choice=choice, tried=tried, showed=list(showed))
    return kind(**{"subject": 0, "sentence": "", "folder": "", **fields}, anomalies=list(anomalies), best=best)


def run(verdict, reason="", **fields):
    fields = {"subject": 0, "folder": reason, "set_aside": None, **fields}
    return Run(purpose="shape", case="", verdict=verdict, reason=reason, **fields)


def state_with(**fields):
    return SearchState(fingerprint="", seed=1, **fields)


def at_points(count, crashes=(CRASH,)):
    fault = {"kill": {"trigger": {"call": [f"write {number}" for number in range(count)]}}}
    return finding(choice=choice_of(fault), points=SuspectedPoints(suspects=[], crashes=list(crashes)))


@pytest.mark.parametrize(
    ("showed", "tried", "needed"),
    [(0, 0, 6), (1, 1, 6), (4, 4, 6), (2, 4, 6), (1, 3, 6), (0, 1, 8), (1, 4, 8), (0, 2, 11), (0, 4, 11)],
)
def test_a_rare_finding_needs_more_repeats_and_a_frequent_one_no_fewer(showed, tried, needed):
    earlier = EarlierFinding(finding=finding(tried=tried, showed=range(showed)), number=0)
    assert earlier.needed == needed


@pytest.mark.parametrize(
    ("valid", "recurred_as", "is_pending"), [(0, None, True), (5, None, True), (6, None, False), (0, 0, False)]
)
def test_an_earlier_finding_counts_until_it_recurs_or_has_enough_repeats(valid, recurred_as, is_pending):
    assert EarlierFinding(finding=finding(), number=0, valid=valid, recurred_as=recurred_as).is_pending is is_pending


def test_each_attempt_of_a_version_has_a_new_seed():
    assert Version(choice=CHOICE).next_choice == choice_of(seed=11)
    assert Version(choice=CHOICE, tried=2).next_choice.seed == 13


def test_the_guarantee_of_a_finding_is_that_of_its_worst_damage():
    sightings = [Damage(guarantee=name, anomaly="") for name in (READS_CURRENT, REPLICAS_RECOVER)]
    assert finding("lost write", sightings=sightings).guarantee == REPLICAS_RECOVER
    assert finding("stale read", "lost write").guarantee == WRITES_KEPT
    assert finding().guarantee == RESULTS_CORRECT


def test_only_a_loss_reproduces_a_finding_with_a_loss():
    assert finding("stale read", "lost write").main_anomalies == ["lost write"]
    assert finding("stale read", "order reversed").main_anomalies == ["stale read", "order reversed"]


def test_starting_over_forgets_the_progress():
    changed = at_points(1)
    changed.reduction.smaller = Version(choice=CHOICE)
    changed.changes = ["half as long"]
    changed.reduction.rejected = ["2 clients"]
    changed.start_over(CHOICE)
    assert changed == finding()


def test_only_a_few_isolated_crashes_are_named():
    assert [at_points(count).confirmed_crashes for count in (0, 1, 3, 4)] == [[], [CRASH], [CRASH], []]
    assert finding(choice=at_points(1).best.choice).confirmed_crashes == []


@pytest.mark.parametrize(
    ("stage", "is_absent", "text"),
    [
        ("control", False, " yet, which takes more runs"),
        ("isolation", True, " yet, which takes more runs"),
        ("finished", True, ": no single message reproduced the finding"),
        ("shown by control", False, ": the finding also occurs without any fault"),
        ("inconclusive", False, ": the run without faults proved nothing"),
    ],
)
def test_the_stage_of_an_isolation_says_what_a_run_without_faults_has_shown(stage, is_absent, text):
    isolated = finding("lost write", isolation=SuspectedStep(), reduction=Reduction(stage=stage))
    assert isolated.absent_without_faults == (["lost write"] if is_absent else [])
    assert isolated.reproduction == f"not repeated yet; could not isolate the message{text}"


def test_the_reproduction_of_a_finding_is_described():
    assert finding("lost write").absent_without_faults == []
    confirmed = finding(tried=1, showed=[1], isolation=SuspectedStep(is_confirmed=True))
    findings = [finding(tried=4, showed=[1, 2]), confirmed, at_points(0), at_points(1), at_points(1, crashes=[])]
    findings.append(finding(choice=at_points(1).best.choice))
    assert [item.reproduction for item in findings] == snapshot(
        [
            "reproduced in 2 of 4 runs",
            "reproduced in 1 of 1 run; a run without faults did not show it",
            "not repeated yet",
            "not repeated yet",
            "not repeated yet; its crash point has not been isolated",
            "not repeated yet",
        ]
    )


def test_a_finding_is_reduced_after_its_repetitions_and_its_last_smaller_version():
    findings = [
        finding(tried=3),
        finding(tried=4),
        finding(tried=4, reduction=Reduction(smaller=Version(choice=CHOICE))),
    ]
    assert [item.is_repeated for item in findings] == [False, True, True]
    assert [item.is_reduced for item in findings] == [False, True, False]


def test_the_worst_finding_comes_first():
    findings = [
        finding(harm=1, kind=FlowFinding, damage=["total"]),
        finding(harm=1, kind=FlowFinding, damage=["total", "stock"]),
        finding("stale read"),
        finding("resurrected key"),
        finding("stale read", kind=FlowFinding),
        finding("lost write"),
    ]
    assert state_with(findings=findings).worst_first() == [4, 5, 3, 2, 1, 0]


@pytest.mark.parametrize(
    ("verdict", "set_aside"), [("valid", None), ("violation", None), ("unknown", "load"), ("failed", "load")]
)
def test_only_a_run_without_a_verdict_is_set_aside(verdict, set_aside):
    stored = run(verdict, "why", anomalies=["stale read"], settings=["kill"], set_aside="load")
    assert stored.as_executed(3) == ExecutedRun("run 3", verdict, "why", ["stale read"], ["kill"], set_aside)


def test_a_later_invocation_sets_earlier_doubts_aside():
    state = state_with(runs=[run("valid"), run("unknown"), run("unknown", set_aside="load")])
    assert state.tally(0).verdict == "unknown"
    state.set_aside_earlier_doubts()
    assert (state.tally(0).verdict, state.tally(0).set_aside) == ("valid", {"earlier": 1, "load": 1})


def test_a_tally_has_the_runs_findings_and_expectation_of_its_system():
    expected = Expectation("violation")
    state = state_with(
        runs=[run("valid"), run("violation", "other", subject=1), run("valid")],
        findings=[finding("stale read", subject=1), finding("lost write", subject=1)],
        expectations=[Expectation(), expected],
    )
    first, second = state.tally(0), state.tally(1, "store")
    assert (first.name, first.runs, first.verdict, first.anomalies) == ("", 2, "valid", [])
    assert (second.name, second.runs, second.anomalies) == ("store", 1, ["lost write", "stale read"])
    assert (second.expectation, state.tally(2).expectation) == (expected, Expectation())


@pytest.mark.parametrize(
    ("mild", "worst", "reason"),
    [
        ({}, {}, "run 3: worst"),
        ({"isolation": SuspectedStep()}, {}, "run 3: worst"),
        ({"isolation": SuspectedStep(is_confirmed=True)}, {}, "run 2: mild"),
        ({}, {"kind": FlowFinding}, "run 1: first"),
    ],
)
def test_the_reason_of_a_tally_names_a_confirmed_cause_or_else_the_worst_finding(mild, worst, reason):
    state = state_with(
        runs=[run("violation", name) for name in ("first", "mild", "worst")],
        findings=[finding("stale read", folder="mild", **mild), finding("lost write", folder="worst", **worst)],
    )
    assert state.tally(0).reason == reason


def test_a_pending_earlier_finding_is_a_violation_of_its_system():
    earlier = [
        EarlierFinding(finding=finding("stale read"), number=0, valid=6),
        EarlierFinding(finding=finding("lost write", sentence="It was lost.", subject=1), number=4),
    ]
    state = state_with(runs=[run("valid"), run("valid", subject=1)], earlier_findings=earlier)
    assert state.tally(0).verdict == "valid"
    tally = state.tally(1)
    assert (tally.verdict, tally.anomalies) == ("violation", ["lost write"])
    assert tally.reason == "earlier finding 5: It was lost."


def test_a_run_with_one_of_the_fault_patterns_is_not_hidden():
    choice = replace(CHOICE, episodes=[Episode("all are restarted", 5), Episode("the leader is killed", 11)])
    assert finding(choice=choice, reduction=Reduction(tried=1)).reproduction == snapshot(
        "1 run with only some of its faults did not reproduce it; the whole run has not been repeated yet"
    )


def test_a_title_separates_the_anomalies_of_other_runs(tmp_path):
    damage = asdict(Damage(guarantee=READS_CURRENT, anomaly="stale read", faults=[]))
    proof = {"diagnosis": {"cause": {"phrase": "n1 restarted"}}}
    result = parse_results(tmp_path, {"checks": [{"findings": [proof]}], "guarantees": {"damage": [damage]}})
    assert describe_finding(finding("stale read", "order reversed"), result) == snapshot(
        "stale read: n1 restarted (other runs also showed: order reversed)"
    )
