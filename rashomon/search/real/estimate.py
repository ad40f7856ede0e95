"""Predicts the runs of a search, for `--dry-run` and for the estimate of its time."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace
from typing import NamedTuple

from rashomon.checking.history.ballast import BallastRecord
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.episodes import expected_seconds
from rashomon.search.real.schedule import LAST_PHASE, is_ending
from rashomon.search.real.search import Search
from rashomon.search.real.time_limit import overhead_seconds
from rashomon.search.real.trials import RunOutcome, Trial
from rashomon.search.real.values import SHARES_FOR_LEARNING

_ANY_POINT = ["write data"]


class FirstPassEstimate(NamedTuple):
    """The expected cost of trying each fault pattern that has not been tried yet."""

    patterns: int
    fitting_patterns: int
    """The number of these patterns whose run ends within the budget."""
    runs: int
    minutes: float


def predict_trials(search: Search, runs: int | None = None) -> Iterator[Trial]:
    """Yield the next runs on a single cluster, if all are valid. A new search assumes that the system writes files.

    `runs` is the budget. It changes the order near its end, but does not stop the search.
    """
    outcome = RunOutcome(
        "valid",
        "",
        "",
        has_changed_files=not search.state.runs_by_shape,
        acceptance=dict.fromkeys(SHARES_FOR_LEARNING, "accepted"),
        faults_took_effect=True,
        injections=sys.maxsize,
        points=PointCoverage(seen=_ANY_POINT, tried=_ANY_POINT),
    )
    copy = deepcopy(search, {id(subject): subject for subject in search.subjects})
    while trial := copy.next_trial(is_budget_ending=is_ending(len(copy.state.runs) - len(search.state.runs), runs)):
        yield trial
        copy.record(trial, replace(outcome, ballast=BallastRecord(trial.choice.ballast_mib, "complete")))


def estimate_first_pass(search: Search, budget: ExplorationBudget, clusters: float = 1) -> FirstPassEstimate:
    """Estimate the rest of the first pass with the runs in between. `clusters` is the average number that run at once."""
    # A pattern has no run if it needs a workload that the search has dropped.
    untried = {(trial.subject, trial.words) for trial in search.patterns.first_pass()}
    untried.intersection_update(search.patterns.untried_patterns())
    patterns = len(untried)
    fitting = 0
    runs = 0
    minutes = 0.0
    for trial in predict_trials(search):
        if not untried or trial.phase == LAST_PHASE:
            break
        tried = {(run.subject, run.words) for run in (trial, *trial.later) if run.purpose == "shape"}
        seconds = expected_seconds(trial.choice) + overhead_seconds(search.state, trial.subject)
        minutes += seconds / 60 / (clusters if trial.may_share_machine else 1)
        if (budget.minutes is None or minutes <= budget.minutes) and (budget.runs is None or runs < budget.runs):
            fitting += len(untried & tried)
        untried -= tried
        if trial.purpose != "values":
            runs += 1
    return FirstPassEstimate(patterns, fitting, runs, minutes)
