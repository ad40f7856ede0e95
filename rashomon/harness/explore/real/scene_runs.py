"""Proposes the run with generated scenes with which each invocation of a search in an SQL cluster begins."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain

from rashomon.harness.explore.budget import ExplorationBudget
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.trials import Trial
from rashomon.harness.history.scenes import SCENE_SECONDS
from rashomon.harness.scenes.levels import OVERTIME_FACTOR, required_levels
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS

_SHARE = 0.1
_MIN_MINUTES = 1
_SECONDS_PER_RUN = 15
"""What a run is worth if the budget is a number of runs."""
_MAX_SECONDS = 3600


def scene_trials(search: Search, budget: ExplorationBudget) -> Iterator[Trial]:
    """Yield a run for each system with a level that scenes can check, unless its earlier scenes are about to be repeated."""
    if (budget.runs and budget.runs * _SHARE < len(search.plans)) or (budget.minutes or _MIN_MINUTES) < _MIN_MINUTES:
        return
    seconds = budget.minutes * 60 if budget.minutes else (budget.runs or 0) * _SECONDS_PER_RUN
    seconds = min(_SHARE * seconds / OVERTIME_FACTOR / len(search.plans), _MAX_SECONDS)
    repeats = chain(search.repeats.regressions, search.rechecks.trials())
    repeated = {trial.subject for trial in repeats if SCENE_SECONDS in trial.choice.workload_options}
    for number, plan in enumerate(search.plans):
        choices = (plan.without_faults(name) for name in plan.subject.workloads if WORKLOADS[name].has_transactions())
        choice = next((choice for choice in choices if _can_play(plan.subject.case(choice))), None)
        if choice and number not in repeated:
            options = {**choice.workload_options, SCENE_SECONDS: round(seconds, 1)}
            yield Trial(
                "scenes", number, replace(choice, workload_options=options, seed=choice.seed + len(search.state.runs))
            )


def _can_play(case: RunSpec) -> bool:
    return bool(required_levels(case)) and not case.checks.checkers
