"""What a search in real systems shows while it runs. The command line implements it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from typing import Protocol

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.flow_trials import FindingKey
from rashomon.harness.engine.phases import ProgressDisplay
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.plan import Plan
from rashomon.search.real.trials import RunOutcome, Trial


class SearchDisplay(Protocol):
    @property
    def announced_findings(self) -> Collection[FindingKey]:
        """The findings of flows that were shown during their run. The collection grows while a run lasts."""

    def notice(self, text: str) -> None:
        """Show a message of an executor."""

    def remark(self, text: str) -> None:
        """Show a limitation of the search."""

    def title(self, trial: Trial) -> None:
        """Show the number and the purpose of a run."""

    def progress(
        self,
        trial: Trial,
        seconds: float,
        is_alone: bool = True,
        on_violation: Callable[[CheckResult], None] | None = None,
    ) -> AbstractContextManager[ProgressDisplay]:
        """Return the display of one run. It passes the run's first violation to `on_violation`."""

    def running(self, trials: Collection[Trial]) -> AbstractContextManager[object]:
        """Return the display of several simultaneous runs. `trials` changes as runs begin and end."""

    def early_violation(self, trial: Trial, result: CheckResult, is_alone: bool) -> None:
        """Show a violation before its run has ended."""

    def acceptance(self, outcome: RunOutcome) -> None:
        """Show which kinds of value a system has accepted."""

    def interruption(self, is_time_up: bool) -> None:
        """Say that a run was interrupted, and does not count."""

    def outcome(self, trial: Trial, outcome: RunOutcome, earlier_plan: Plan, earlier_max_clients: int | None) -> None:
        """Show a recorded outcome, and how it has changed the plan."""

    def estimate(self, budget_left: ExplorationBudget, clusters: float) -> None:
        """Show how much of the plan fits into the rest of the budget."""
