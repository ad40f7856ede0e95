"""Executes a run in the simulator, and saves its history and trace."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from itertools import zip_longest

from rashomon.checking.checkers.result import worst
from rashomon.harness.engine.phases import ProgressDisplay, show_phase
from rashomon.harness.report.trace_file import MAX_TRACED_OPERATIONS
from rashomon.harness.run_result import SurvivingWrite
from rashomon.harness.runs.results import RunRecord
from rashomon.harness.runs.simulated_steps import TOOK, Simulate, SimulatedSteps
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.runs.compare_simulated import compare_simulated
from rashomon.simulation.runs.surviving_write import find_surviving_write
from rashomon.simulation.simulator.programs.transcript import OUTSIDE_INPUT, Divergence
from rashomon.simulation.simulator.run import SimulationResult, simulate, write_result, write_trace

_TRACE_AFTER_NS = 1_000_000_000  # how long the trace continues after the last event of interest


def simulate_here(spec: RunSpec, progress: ProgressDisplay, interrupt: threading.Event) -> SimulationResult:
    return simulate(spec, progress=progress, interrupt=interrupt)


class SimulatedRun(SimulatedSteps):
    """The steps of a run that are specific to a simulated cluster."""

    compare = staticmethod(compare_simulated)

    def __init__(
        self, record: RunRecord, progress: ProgressDisplay, interrupt: threading.Event, simulate: Simulate | None
    ) -> None:
        self.spec = record.spec
        self.directory = record.directory
        self.progress = progress
        self.interrupt = interrupt
        self._record = record
        self._simulate: Callable[[RunSpec, ProgressDisplay, threading.Event], SimulationResult] = (
            simulate or simulate_here
        )

    def execute(self) -> None:
        simulated = self._simulate(self.spec, self.progress, self.interrupt)
        write_result(self.directory, simulated)
        self._record_durations(simulated)

    def _record_durations(self, simulated: SimulationResult) -> None:
        self._record.seconds.update(simulated.seconds)
        self._record.notes.append(f"{simulated.virtual_seconds:.1f}{TOOK}{self._record.elapsed():.1f} s")

    def after_checks(self) -> None:
        """If the run has a finding or is a short scenario, simulate it again with tracing enabled, and save the trace.

        A randomized run is traced until shortly after its first finding. A short scenario is traced completely, and a
        long scenario until shortly after its last finding. If a scenario is valid, this method
        also determines which replicas preserved a write (see `rashomon.simulation.runs.surviving_write`).
        """
        record = self._record
        scenario = self.spec.scenario
        if self.interrupt.is_set():
            return
        ends = [finding.prefix_end for check in record.checks for finding in check.findings]
        is_short_scenario = scenario is not None and len(scenario.operations) <= MAX_TRACED_OPERATIONS
        if not ends and not is_short_scenario:
            return
        known = [end for end in ends if end is not None]
        until = min if scenario is None else max
        until_ns = until(known) + _TRACE_AFTER_NS if known and not is_short_scenario else None
        trace = simulate(self.spec, trace=True, until_ns=until_ns).trace or []
        write_trace(self.directory, trace)
        if scenario is not None and worst(check.verdict for check in record.checks) == "valid":
            kept = find_surviving_write(self.spec, list(record.saved_history()), trace)
            record.kept = SurvivingWrite(list(kept.kept_by), kept.sentence) if kept else None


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
