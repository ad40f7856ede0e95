"""Executes a run in virtual time a second time, to see whether its finding can be replayed."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from itertools import zip_longest

from rashomon.harness.engine.phases import show_phase
from rashomon.simulation.runs.simulated import SimulatedRun
from rashomon.simulation.simulator.programs.transcript import OUTSIDE_INPUT, Divergence
from rashomon.simulation.simulator.run import SimulationResult


class ReplayCheckedRun(SimulatedRun, ABC):
    """A run of programs or servers, which are never assumed to be deterministic."""

    _recorded: SimulationResult | None = None
    """The result of a complete run in virtual time."""

    def after_checks(self) -> None:
        """If a run in virtual time has a finding, run it again, and record whether it repeats exactly."""
        record = self._record
        has_finding = any(check.findings for check in record.checks)
        if self._recorded is None or not has_finding or self.interrupt.is_set():
            return
        show_phase(self.progress, "running again to compare")
        divergence = self._find_divergence(self._recorded)
        if self.interrupt.is_set():
            return
        record.replayable = divergence is None
        if divergence is not None:
            record.divergence = f"{divergence.difference}. Likely cause: {self._likely_cause(divergence)}"

    @abstractmethod
    def _find_divergence(self, recorded: SimulationResult) -> Divergence | None:
        """Execute the second run, and return its first difference from the recorded run."""

    def _likely_cause(self, divergence: Divergence) -> str:
        return divergence.likely_cause


def divergence_of_histories(recorded: Iterable[object], repeated: Iterable[object]) -> Divergence | None:
    """Return the first difference between the events of two runs."""
    for line, (old, new) in enumerate(zip_longest(recorded, repeated), 1):
        if old != new:
            return Divergence(f"the second run had another event at line {line} of history.jsonl", OUTSIDE_INPUT)
    return None
