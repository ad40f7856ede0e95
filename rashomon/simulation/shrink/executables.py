"""The base of the shrinkers for programs and for servers. Their runs are slow, so few attempts fit into the budget."""

from __future__ import annotations

import hashlib
import math
from abc import abstractmethod

from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import RunFinding
from rashomon.simulation.shrink.budget import ShrinkBudget
from rashomon.simulation.shrink.passes import SECONDS_AFTER_LAST_OPERATION, Shrinker
from rashomon.simulation.shrink.scenario_edits import sent_seconds
from rashomon.simulation.shrink.size import Progress


class PassPostponed(Exception):
    """Raised to end a pass whose attempts keep failing, so that other passes get a turn."""


class ExecutableShrinker(Shrinker):
    """Shrinks a run of unmodified executables. It never tries a run twice."""

    original_run_share = 1.0  # without plans, a similar run of a program rarely has the finding
    final_run_share = 1.0

    def __init__(
        self, spec: RunSpec, finding: RunFinding, budget: ShrinkBudget, progress: Progress, min_replicas: int
    ) -> None:
        super().__init__(spec, finding, budget, progress, min_replicas)
        self._rejected: set[bytes] = set()
        """The digests of the runs that lacked the finding."""
        self._failures = 0
        self._patience = math.inf
        """The number of consecutive `_failures` after which the current pass is postponed."""

    def _begin(self) -> None:
        if not (self.kind.is_stall or self.kind.is_about_performance):
            self._shrink_coarsely()

    @abstractmethod
    def _shrink_coarsely(self) -> None:
        """Try to remove most of a large run in a few attempts."""

    def _attempt(self, candidate: RunSpec) -> bool:
        digest = hashlib.sha256(repr(candidate).encode()).digest()
        if digest in self._rejected:
            return False
        if self._failures >= self._patience:
            raise PassPostponed
        has_finding = super()._attempt(candidate)
        if has_finding:
            self._failures = 0
        elif not self._is_used_up():
            self._rejected.add(digest)
            self._failures += 1
        return has_finding

    def _cut_after_finding(self) -> None:
        """Try to remove everything after the last event that proves the finding."""
        time_ns = self._latest_finding.time_ns
        if time_ns is None or self.kind.is_stall:
            return
        end = time_ns / 1e9
        if end + SECONDS_AFTER_LAST_OPERATION[0] >= self.smallest.duration_seconds:
            return
        messages = {name: fate for name, fate in self._scenario.messages.items() if (sent_seconds(name) or 0.0) <= end}
        self._try_ending_at(end, messages=messages)
