"""The limits of a search, in real or in virtual time."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class ExplorationBudget:
    """The limits at which an exploration stops. At least one of `runs` and `minutes` must be given."""

    runs: int | None = None
    """The maximum number of runs per case, not counting regression seeds."""
    minutes: float | None = None
    """The time limit for all cases together, in minutes."""
    keep_going: bool = False
    """Whether to keep exploring a case after a run of it has produced a finding."""
