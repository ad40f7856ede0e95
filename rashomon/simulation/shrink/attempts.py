"""Tries changes to a run within a budget, and keeps those after which the run still has its finding."""

from __future__ import annotations

import random
from typing import Any

from rashomon.harness.spec.run import RunSpec, ScenarioSpec
from rashomon.simulation.explore.simulate_and_check import RunFinding, same_finding
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.scenario_edits import clip_faults
from rashomon.simulation.shrink.size import Progress, RunSize
from rashomon.simulation.updated import updated


class BudgetUsedUp(Exception):
    """Raised to abort the current shrinking pass when the budget is used up."""


class ShrinkAttempts:
    """The state of a `Shrinker`. `smallest` is the smallest run so far that still has the finding."""

    def __init__(
        self,
        spec: RunSpec,
        finding: RunFinding,
        budget: ShrinkBudget,
        progress: Progress = lambda size, attempts: None,
        min_replicas: int = 1,
    ) -> None:
        """Prepare to shrink `spec`, which must have a scenario and must produce `finding`."""
        self.smallest = spec
        self.kind = finding.kind
        self.finding = self._latest_finding = finding
        self.minimal = False
        """Whether `smallest` is minimal, meaning that no pass can shrink it further."""
        self._budget = budget
        self._share = 1.0
        self._progress = progress
        self._min_replicas = min_replicas
        self._rng = random.Random(f"{spec.seed}/shaken")
        self._stop_at_violation = finding.kind.checker == "invariants" and bool(self._reproduce(spec, True))
        """Whether attempts may stop at the first violation of an invariant, which saves time."""

    @property
    def size(self) -> RunSize:
        return RunSize.from_spec(self.smallest)

    def _is_used_up(self) -> bool:
        return self._budget.is_used_up(self._share)

    def _try(self, **changes: Any) -> bool:
        """Simulate `smallest` with these changes. If the run still has the finding, keep the changes and return True.

        Raises `BudgetUsedUp` if no budget is left.
        """
        if self._is_used_up():
            raise BudgetUsedUp
        candidate = clip_faults(updated(self.smallest, **changes))
        if candidate == self.smallest:
            return False
        if self.finding.keeps_operations and RunSize.from_spec(candidate).operations < len(self._scenario.operations):
            return False
        return self._attempt(candidate)

    def _attempt(self, candidate: RunSpec) -> bool:
        """Simulate a run, and keep it if it has the finding. Return whether it has."""
        self._budget.attempts += 1
        finding = self._reproduce(candidate, self._stop_at_violation)
        self._progress(self.size, self._budget.attempts)
        if finding is not None:
            self.smallest, self._latest_finding = candidate, finding
        return finding is not None

    def _reproduce(self, spec: RunSpec, stop_at_violation: bool) -> RunFinding | None:
        """Simulate a run, and return its finding that reproduces the original finding, or None."""
        return same_finding(spec, self.finding, self._budget.interrupt(self._share), stop_at_violation)

    def _try_scenario(self, **changes: Any) -> bool:
        return self._try(scenario=updated(self._scenario, **changes))

    def _try_fault(self, index: int, **changes: Any) -> bool:
        faults = list(self._scenario.faults)
        faults[index] = updated(faults[index], **changes)
        return self._try_scenario(faults=faults)

    def _try_simulation(self, **changes: Any) -> bool:
        return self._try(simulation=updated(self.smallest.simulation, **changes))

    @property
    def _scenario(self) -> ScenarioSpec:
        assert self.smallest.scenario is not None
        return self.smallest.scenario
