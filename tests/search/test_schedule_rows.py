"""Each row of the scheduler's table: when it applies, its share, and its priority. The sources of runs are scripted."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest

from rashomon.search.real.plan import Plan
from rashomon.search.real.schedule import Scheduler, is_ending
from rashomon.search.real.state import (
    EarlierFinding,
    RealFinding,
    Reduction,
    Run,
    SearchState,
    SuspectedStep,
    Version,
)
from rashomon.search.real.trials import Trial
from tests.support.search_runs import (
    LOST_RESPONSE,
    capable_machine,  # noqa: F401
    choice_of,
    subject_of,
)

PURPOSE_BY_SOURCE = {
    "confirmations.pending": "confirmation",
    "rechecks.trials": "recheck",
    "repeats.regressions": "regression",
    "flows.trials": "flow",
    "repeats.step_isolations": "isolation",
    "repeats.isolations": "point isolation",
    "steps.trials": "step",
    "patterns.openings": "shape",
    "patterns.first_tries": "first try",
    "patterns.value_tests": "values",
    "repeats.of_worst_finding": "repetition",
    "points.promising_trials": "points",
    "patterns.with_known_values": "shape",
    "repeats.trials": "repetition",
    "patterns.with_ballast": "shape",
    "repeats.reductions": "reduction",
    "points.trials": "points",
    "patterns.trials": "shape",
}
PROMISING = "points.promising_trials"
LONG_AGO = ["points", *["shape"] * 10]
PATTERN = Trial("shape", 0, choice_of(), "a running pattern")
FIRST_TRY = Trial("first try", 0, choice_of(), "set")


@cache
def plan_of(**keys):
    return Plan(subject_of(**keys), seed=1)


def state_of(purposes=(), **fields):
    runs = [Run(subject=0, purpose=purpose, case="", verdict="valid", reason="", folder="") for purpose in purposes]
    return SearchState(fingerprint="", seed=1, runs=runs, **fields)


def trial_of(source, **fields):
    return Trial(PURPOSE_BY_SOURCE[source], 0, choice_of(), source, **fields)


def scheduler_of(plan, state, regressions=()):
    return Scheduler([plan.subject], [plan], state, regressions)


def scheduler_with(trials, after=LONG_AGO, replicas=3):
    """Return a scheduler whose sources have only these runs. `after` are the purposes of the recorded runs."""
    scheduler = scheduler_of(plan_of(replicas=replicas), state_of(after))
    scheduler.repeats.findings_of = lambda trial: []
    scheduler.patterns.first_pass = lambda: scheduler.patterns.with_known_values()
    for source in PURPOSE_BY_SOURCE:
        owner, name = source.split(".")
        own = [trial for trial in trials if trial.words == source]
        setattr(
            getattr(scheduler, owner),
            name,
            own if name in ("pending", "regressions") else lambda *running, own=own: own,
        )
    return scheduler


def chosen(*sources, after=LONG_AGO, replicas=3, running=(), **budget):
    """Return the source and the phase of the next run, if only these sources have one."""
    trial = scheduler_with([*map(trial_of, sources)], after, replicas).next_trial(running, **budget)
    return trial and (trial.words, trial.phase)


def order_of(**situation):
    """Return what is chosen while the sources are used up one by one."""
    sources = list(PURPOSE_BY_SOURCE)
    order = []
    while choice := chosen(*sources, **situation):
        order.append(choice)
        sources.remove(choice[0])
    return order


@pytest.mark.slow
def test_the_priority_and_the_phase_of_each_source():
    assert order_of() == [
        ("confirmations.pending", "earlier results"),
        ("rechecks.trials", "earlier results"),
        ("repeats.regressions", "earlier results"),
        ("flows.trials", "targeted"),
        ("repeats.step_isolations", "targeted"),
        ("steps.trials", "targeted"),
        ("patterns.openings", "each kind of fault"),
        ("repeats.isolations", "patterns"),
        (PROMISING, "patterns"),
        ("patterns.first_tries", "patterns"),
        ("repeats.of_worst_finding", "patterns"),
        ("patterns.with_known_values", "patterns"),
        ("patterns.value_tests", "patterns"),
        ("patterns.with_ballast", "patterns"),
        ("repeats.trials", "random fault sequences"),
        ("repeats.reductions", "random fault sequences"),
        ("points.trials", "random fault sequences"),
        ("patterns.trials", "random fault sequences"),
    ]


def test_the_end_of_the_budget_goes_to_repetitions():
    assert chosen("repeats.trials", PROMISING, is_budget_ending=True) == ("repeats.trials", "patterns")


@pytest.mark.parametrize(
    ("used", "limit", "expected"), [(7.9, 10, False), (8, 10, True), (11, 10, True), (1000, None, False)]
)
def test_the_budget_ends_with_its_last_fifth(used, limit, expected):
    assert is_ending(used, limit) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "other", "situation", "every"),
    [
        (PROMISING, "patterns.with_known_values", {"replicas": 1}, 2),
        ("repeats.of_worst_finding", "patterns.with_known_values", {}, 4),
        (PROMISING, "patterns.with_known_values", {}, 2),
        (PROMISING, "patterns.trials", {}, 2),
        ("repeats.of_worst_finding", "patterns.trials", {}, 1),
        ("repeats.reductions", "patterns.trials", {}, 2),
        ("repeats.reductions", "patterns.trials", {"is_budget_ending": True}, 1),
        ("points.trials", "patterns.trials", {}, 8),
    ],
)
def test_the_share_of_a_source(source, other, situation, every):
    histories = ([*LONG_AGO, PURPOSE_BY_SOURCE[source], *["shape"] * between] for between in range(every))
    sources = [chosen(source, other, after=history, **situation)[0] for history in histories]
    assert sources == [*[other] * (every - 1), source]


@pytest.mark.parametrize("source", [PROMISING, "repeats.reductions"])
def test_a_source_exceeds_its_share_if_no_pattern_is_left(source):
    after = [*LONG_AGO, PURPOSE_BY_SOURCE[source]]
    assert chosen(source, after=after) == (source, "random fault sequences")
    assert chosen(source, "patterns.trials", after=after) == ("patterns.trials", "random fault sequences")


@pytest.mark.parametrize("source", ["patterns.value_tests", "patterns.with_known_values", "patterns.trials"])
def test_a_source_waits_while_a_workload_has_its_first_try(source):
    assert chosen(source, running=[PATTERN])[0] == source
    assert chosen(source, running=[FIRST_TRY]) is None


def test_a_run_waits_for_the_previous_run_of_its_series():
    first, second = (trial_of("repeats.trials", number=number) for number in range(2))
    assert scheduler_with([first, second]).next_trial([first]) == second


def test_a_source_that_has_used_up_its_share_offers_no_other_run():
    repetition = trial_of("repeats.of_worst_finding")
    trials = [repetition, replace(repetition, purpose="reduction"), trial_of("patterns.with_known_values")]
    assert scheduler_with(trials, [*LONG_AGO, "repetition"]).next_trial() == trials[-1]


@pytest.mark.parametrize(
    ("source", "running", "is_skipped"),
    [("repeats.reductions", [PATTERN], True), ("repeats.reductions", [], False), ("repeats.trials", [PATTERN], False)],
)
def test_a_run_with_a_share_does_not_stop_other_clusters(source, running, is_skipped):
    alone, other = trial_of(source, needs_machine=True), trial_of("patterns.trials")
    assert scheduler_with([alone, other]).next_trial(running) == (other if is_skipped else alone)


# ---- With the real sources


def finding_at_step(stage):
    return RealFinding(
        subject=0,
        anomalies=["lost write"],
        sentence="",
        folder="",
        best=Version(choice=choice_of(LOST_RESPONSE)),
        isolation=SuspectedStep(),
        reduction=Reduction(stage=stage),
    )


@pytest.mark.slow
def test_a_new_search_begins_with_the_opening_and_later_has_randomized_runs():
    scheduler = scheduler_of(plan_of(), state_of())
    first = scheduler.next_trial()
    assert (first.words, first.phase) == ("the leader is isolated", "each kind of fault")
    assert next(scheduler.patterns.trials()).purpose == "shape"
    assert not [*scheduler.points.trials()]  # no run has shown a file yet


def test_an_earlier_finding_is_rechecked_first():
    state = state_of(earlier_findings=[EarlierFinding(finding=finding_at_step("finished"), number=0)])
    assert scheduler_of(plan_of(), state).next_trial().purpose == "recheck"


def test_a_repeat_knows_which_anomalies_need_its_faults_but_a_confirmation_is_unchanged():
    finding = finding_at_step("finished")
    regression = Trial("regression", 0, finding.best.choice)
    scheduler = scheduler_of(plan_of(), state_of(findings=[finding]), [regression])
    assert scheduler.next_trial() == replace(regression, absent_without_faults=("lost write",))
    scheduler.confirmations.add(regression)
    assert scheduler.next_trial() == replace(regression, needs_machine=True)
