"""Keeps a search within `--minutes`, which count from the start of the command to the end of its analysis.

A run starts only if its whole schedule fits. If it takes longer anyway, it first stops waiting for missing data, and is then
interrupted. The next invocation repeats it.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Collection
from dataclasses import dataclass, field
from statistics import median

from rashomon.search.real.episodes import expected_seconds
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import Trial

SHARE_FOR_REPEATS = 0.2
"""The part of the time that repeats and reductions may take while a fault pattern is untried."""
_ASSUMED_OVERHEAD_SECONDS = 4.0
_ANALYSIS_SECONDS = 3.0
_ANALYSIS_SECONDS_PER_FINDING = 2.0
_ANALYSIS_SECONDS_PER_RUN = 0.1
_CLIENT_CHECK_SECONDS = 10.0


def overhead_seconds(state: SearchState, subject: int) -> float:
    """Return the seconds that a system's runs take beyond `expected_seconds`.

    Only valid runs count, because other runs often wait for `recovery_seconds` to expire.
    """
    runs = [run for run in state.runs if run.subject == subject and run.verdict == "valid"]
    seconds = [run.overhead_seconds for run in runs if run.overhead_seconds is not None]
    return median(seconds) if seconds else _ASSUMED_OVERHEAD_SECONDS


def is_repeat(trial: Trial) -> bool:
    """Return whether a run shows a finding again that counts already. An accepted finding has a negative number."""
    return trial.examines_finding or (trial.purpose == "regression" and trial.number >= 0)


@dataclass
class TimeLimit:
    """The clock of one invocation."""

    minutes: float | None
    began: float = field(default_factory=time.monotonic)
    used_by_repeats: float = 0.0

    @property
    def seconds(self) -> float:
        return math.inf if self.minutes is None else self.minutes * 60

    @property
    def used_seconds(self) -> float:
        return time.monotonic() - self.began

    def seconds_for_runs(self, state: SearchState, may_check_client: bool) -> float:
        """Return the time that is left, without that for the analysis, and for checking the client after a finding."""
        stored_runs = sum(os.path.isdir(run.folder) for run in state.runs)  # noqa: PTH112 (it never raises)
        reserve = _ANALYSIS_SECONDS + _ANALYSIS_SECONDS_PER_RUN * stored_runs
        reserve += _ANALYSIS_SECONDS_PER_FINDING * len(state.distinct_findings())
        return self.seconds - self.used_seconds - reserve - (_CLIENT_CHECK_SECONDS if may_check_client else 0.0)

    def seconds_for_repeats(self, running: Collection[Trial]) -> float:
        expected = sum(expected_seconds(trial.choice) for trial in running if is_repeat(trial))
        return SHARE_FOR_REPEATS * self.seconds - self.used_by_repeats - expected
