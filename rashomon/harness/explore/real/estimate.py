"""Estimates how much of a search's first pass over its fault patterns fits into a budget."""

from __future__ import annotations

import math
from statistics import median
from typing import NamedTuple

from rashomon.harness.explore.exploration import ExplorationBudget
from rashomon.harness.explore.real.choice import RunChoice, schedule_of
from rashomon.harness.explore.real.schedule import RUNS_BEFORE_TRIGGER
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.state import SearchState

_ASSUMED_OVERHEAD_SECONDS = 4.0
_SECONDS_PER_INJECTION = 6.0


class FirstPassEstimate(NamedTuple):
    """The expected cost of trying each fault pattern that has not been tried yet."""

    patterns: int
    fitting_patterns: int
    """The number of these patterns whose run begins within the budget."""
    runs: int
    minutes: int


def expected_seconds(choice: RunChoice) -> float:
    """Return how long the clients of a run work, if the system reacts quickly."""
    if not choice.skips_idle_time or choice.points:
        return float(choice.seconds)
    injections = sum(len(schedule_of(item).get("at_seconds", ())) for item in choice.faults)
    return float(min(choice.seconds, _SECONDS_PER_INJECTION * max(1, injections)))


def measured_overhead(state: SearchState, subject: int) -> float | None:
    """Return the seconds that a system's runs take beyond `expected_seconds`, or None if that is not known yet.

    Only valid runs count, because other runs often wait for `recovery_seconds` to expire.
    """
    runs = [run for run in state.runs if run.subject == subject and run.verdict == "valid"]
    seconds = [run.overhead_seconds for run in runs if run.overhead_seconds is not None]
    return median(seconds) if seconds else None


def estimate_first_pass(search: Search, budget: ExplorationBudget, jobs: int = 1) -> FirstPassEstimate:
    """Estimate the rest of the first pass, including the runs that precede it, and the triggered runs in between."""
    trials = [*search.repeats.regressions, *search.targeted_trials(), *search.patterns.first_tries()]
    done = sum(search.state.runs_by_shape.values())
    for number, trial in enumerate(search.patterns.first_pass()):
        subject = search.plans[trial.subject].subject
        has_triggers = subject.system.can_be_watched and subject.explore.triggers != {}
        # A triggered run is as long as the run in which its event was seen.
        trials += [trial] * (2 if has_triggers and number + done == RUNS_BEFORE_TRIGGER - 1 else 1)
    # A pattern has no run if it needs a workload that the search has dropped.
    untried = set(search.patterns.untried_patterns()) & {(trial.subject, trial.words) for trial in trials}
    seconds = sum(expected_seconds(trial.choice) + _ASSUMED_OVERHEAD_SECONDS for trial in search.patterns.value_tests())
    has_point_runs = search.points.has_runs_left()

    def with_point_runs(seconds: float) -> float:
        return seconds + search.points.expected_seconds(seconds) if has_point_runs else seconds

    reached = set()
    for number, trial in enumerate(trials):
        has_time = budget.minutes is None or with_point_runs(seconds) < budget.minutes * 60
        if trial.purpose == "shape" and has_time and (budget.runs is None or number < budget.runs):
            reached.add((trial.subject, trial.words))
        overhead = measured_overhead(search.state, trial.subject)
        run_seconds = expected_seconds(trial.choice) + (_ASSUMED_OVERHEAD_SECONDS if overhead is None else overhead)
        seconds += run_seconds / jobs if trial.may_share_machine else run_seconds
    return FirstPassEstimate(
        len(untried), len(untried & reached), len(trials), math.ceil(with_point_runs(seconds) / 60)
    )
