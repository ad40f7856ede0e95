"""The isolation and reduction of findings. No replicas are started."""

from __future__ import annotations

from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import Finding
from rashomon.common.crash_points import HeldCall
from rashomon.harness.diagnosis.explanation.request_steps import StepFinding
from rashomon.search.real.point_runs import RUN_SECONDS
from rashomon.search.real.reduce import next_candidate, record_attempt
from rashomon.search.real.repeats import Repeats
from rashomon.search.real.state import (
    RealFinding,
    Reduction,
    SearchState,
    SuspectedPoints,
    SuspectedStep,
    Version,
)
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.search_runs import (
    KILL_ALL,
    KILL_AT_STEP,
    LOST_RESPONSE,
    PARTITION,
    capable_machine,  # noqa: F401
    choice_of,
    damage,
    kill_at,
    subject_of,
    violation,
)

VALID = RunOutcome("valid", "fine", "run", faults_took_effect=True)
LOSS = damage("lost write", "crash", were_all_down=True)
LOST = violation(LOSS, faults_took_effect=True)
A, B, C = (HeldCall("n1", f"write {name}", f"write {name}", "start") for name in "abc")


def search_of(**keys):
    state = SearchState(fingerprint="", seed=1)
    return Repeats([subject_of(**keys)], state, ()), state


# ---- Isolating the points of a finding

AT_ANY_POINT = choice_of(kill_at(), seed=100)


def finding_of(choice=AT_ANY_POINT, **fields):
    return RealFinding(
        subject=0,
        anomalies=["lost write"],
        sentence="",
        folder="first",
        best=Version(choice=choice),
        sightings=[LOSS],
        **fields,
    )


def isolating(suspects=([A], [B], [A, B, C]), choice=AT_ANY_POINT, keys=(), crashes=(), **progress):
    """Return a search whose second finding is being isolated, and that finding."""
    search, state = search_of(**dict(keys))
    finding = finding_of(
        choice, points=SuspectedPoints(suspects=suspects, crashes=crashes), reduction=Reduction(**progress)
    )
    state.findings = [finding_of(), finding]
    return search, finding


def advance(search, outcome):
    """Record the outcome for the next run, and return that run's choice."""
    (trial,) = search.isolations()
    assert (trial.purpose, trial.subject, trial.number) == ("point isolation", 0, 1)
    search.record(trial, outcome)
    return trial.choice


def test_only_the_findings_that_a_run_at_points_has_discovered_are_isolated():
    search, state = search_of()
    begun = SuspectedPoints(suspects=[[B]])
    timed = choice_of(KILL_ALL)
    state.findings = [finding_of(), finding_of(choice_of(kill_at())), finding_of(points=begun), finding_of(timed)]
    search.note_suspects(Trial("points", 0, AT_ANY_POINT), LOST)
    assert state.findings[0].points is None
    for choice in (AT_ANY_POINT, timed):
        search.note_suspects(Trial("points", 0, choice), replace(LOST, suspects={0: [[A]]}))
    assert [finding.points for finding in state.findings] == [SuspectedPoints(suspects=[[A]]), None, begun, None]


@pytest.mark.slow
def test_no_point_is_blamed_if_a_timer_does_the_same_damage():
    search, finding = isolating()
    choice = advance(search, LOST)
    assert (choice.points, choice.seconds, choice.seed) == ([], RUN_SECONDS, 101)
    assert (finding.best.choice, finding.best.showed, finding.folder) == (choice, [101], "run")
    assert finding.changes == snapshot(["kill on a timer"])
    assert (finding.points.crashes, list(search.isolations())) == ([], [])


@pytest.mark.parametrize("outcome", [replace(VALID, faults_took_effect=False), replace(VALID, verdict="unknown")])
def test_a_timer_that_proves_nothing_was_not_survived(outcome):
    search, finding = isolating()
    assert [advance(search, outcome).seed for _ in range(2)] == [101, 102]
    assert finding.reduction.stage == "inconclusive"
    assert list(search.isolations()) == []


@pytest.mark.slow
def test_after_the_timer_each_set_of_suspects_gets_a_short_run_and_a_long_one():
    search, finding = isolating([[A], [], [B, C]])
    advance(search, VALID)
    choices = [advance(search, VALID) for _ in range(4)]
    assert [choice.points for choice in choices] == finding.points.harmless == 2 * [[A.point], [B.point, C.point]]
    assert [choice.seconds for choice in choices] == [9, 10, RUN_SECONDS, RUN_SECONDS]
    assert list(search.isolations()) == []


@pytest.mark.slow
def test_the_short_run_is_longer_if_it_has_another_fault():
    search, _ = isolating(choice=choice_of(kill_at(), KILL_ALL), stage="isolation")
    assert advance(search, VALID).seconds == 17


@pytest.mark.slow
def test_an_isolation_gives_up_after_ten_misses():
    assert list(isolating(6 * [[A]], stage="isolation", tried=9)[0].isolations())
    assert not list(isolating(6 * [[A]], stage="isolation", tried=10)[0].isolations())


@pytest.mark.slow
def test_a_run_that_shows_the_finding_narrows_the_suspects_and_puts_harmless_points_last():
    search, finding = isolating([[A], [A, B]], stage="isolation")
    advance(search, VALID)
    advance(search, replace(LOST, suspects={0: [[A], [B], [A, B]]}))
    assert (finding.best.choice.points, finding.points.crashes) == ([A.point, B.point], [A, B])
    assert advance(search, replace(LOST, suspects={0: [[B]]})).points == [B.point]
    assert finding.confirmed_crashes == [B]


def test_an_isolated_finding_is_repeated_at_once():
    search, finding = isolating([[A]], choice_of(kill_at(A.point)), stage="isolation", crashes=[A])
    finding.best.tried = 2
    assert list(search.isolations()) == [Trial("repetition", 0, finding.best.next_choice, number=1)]
    finding.best.tried = 3
    assert list(search.isolations()) == []


@pytest.mark.parametrize(("is_recovering", "faults"), [(True, 2), (False, 1)])
def test_a_point_of_a_recovery_needs_kills_on_a_timer_too(is_recovering, faults):
    search, _ = isolating([[A._replace(is_recovering=is_recovering)]], stage="isolation")
    assert len(advance(search, VALID).faults) == faults


@pytest.mark.parametrize(("replica", "is_possible"), [("n1", True), ("db", False)])
def test_the_timer_hits_the_service_of_the_likeliest_crash(replica, is_possible):
    search, _ = isolating([[A._replace(replica=replica), B._replace(replica="cache")], [C._replace(replica="cache")]])
    assert bool(list(search.isolations())) == is_possible  # the store has no such service


@pytest.mark.slow
def test_an_isolation_keeps_the_duration_that_the_campaign_has_set():
    search, _ = isolating(keys={"duration_seconds": 12})
    assert advance(search, VALID).seconds == 12


# ---- Steps, repetitions and other reductions

UNKNOWN = replace(VALID, verdict="unknown")
STALLED = violation(damage("no progress"))
CONFIRMED = replace(LOST, step_findings={"lost write": StepFinding(Finding("records", "lost write", ""), None, True)})


def attempts(finding, *outcomes):
    """Record each outcome for the next candidate. Return the purpose and the number of faults of each run."""
    runs = []
    for outcome in outcomes:
        candidate = next_candidate(finding, subject_of())
        record_attempt(finding, subject_of(), Trial(candidate.purpose, 0, candidate.choice), outcome)
        runs.append((candidate.purpose, len(candidate.choice.faults)))
    return runs


@pytest.mark.parametrize(
    ("outcomes", "stage", "steps"),
    [
        ([LOST], "shown by control", 0),
        ([UNKNOWN], "control", 2),
        ([UNKNOWN, replace(STALLED, has_doubts=True)], "inconclusive", 2),
        ([UNKNOWN, STALLED, VALID], "isolation", 2),
        ([VALID, VALID, VALID], "finished", 2),
        ([VALID, VALID, CONFIRMED], "finished", 1),
        ([VALID, LOST, LOST], "isolation", 1),
        ([VALID, LOST, LOST, LOST], "finished", 1),
    ],
)
def test_the_isolation_of_a_step(outcomes, stage, steps):
    finding = finding_of(choice_of(LOST_RESPONSE, KILL_AT_STEP), isolation=SuspectedStep())
    attempts(finding, *outcomes)
    assert (finding.reduction.stage, len(finding.best.choice.faults), finding.changes) == (stage, steps, [])
    assert next_candidate(finding, subject_of()).purpose == (
        stage if stage in ("control", "isolation") else "repetition"
    )


def test_a_smaller_version_is_kept_if_it_shows_the_finding_as_often():
    finding = finding_of(choice_of(PARTITION, KILL_ALL, seconds=7))
    assert attempts(finding, LOST, LOST, VALID, LOST) == 4 * [("repetition", 2)]
    assert attempts(finding, VALID, replace(LOST, folder="rejected"), VALID) == 3 * [("reduction", 1)]
    assert (finding.reduction.rejected, finding.folder) == (["without partition"], "run")
    attempts(finding, VALID, LOST, LOST, replace(LOST, folder="kept"))
    assert (finding.changes, finding.best.choice.faults, finding.folder) == (["without kill"], [PARTITION], "kept")
    assert next_candidate(finding, subject_of()) is None


@pytest.mark.parametrize(("outcome", "rejected"), [(VALID, ["without kill"]), (LOST, [])])
def test_one_run_rejects_the_version_without_faults(outcome, rejected):
    finding = finding_of(choice_of(KILL_ALL))
    attempts(finding, LOST, VALID, VALID, VALID, outcome)
    assert finding.reduction.rejected == rejected


def test_a_finding_that_never_recurs_is_not_reduced():
    finding = finding_of(choice_of(KILL_ALL))
    attempts(finding, *[VALID] * 4)
    assert next_candidate(finding, subject_of()) is None


def test_a_run_does_not_count_if_the_finding_has_started_over_meanwhile():
    finding = finding_of(choice_of(KILL_ALL))
    running = Trial("repetition", 0, finding.best.next_choice)
    finding.start_over(choice_of(PARTITION))
    record_attempt(finding, subject_of(), running, LOST)
    assert finding.best == Version(choice=choice_of(PARTITION))
