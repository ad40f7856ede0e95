"""Executes a run of a system description in virtual time. The run is recorded as it happens."""

from __future__ import annotations

import shlex

from rashomon.harness.engine.phases import show_phase
from rashomon.harness.runs.simulated import SimulatedRun, simulate_here
from rashomon.harness.simulator.programs.clock_choice import NeedsRealTime
from rashomon.harness.simulator.run import SimulationResult, simulate, write_result, write_trace


class ServerRun(SimulatedRun):
    """The steps of a run that are specific to servers in virtual time."""

    def execute(self) -> None:
        show_phase(self.progress, "setting up")
        try:
            self._record_durations(self._simulate_and_record())
        except NeedsRealTime as error:  # a limit of the emulation, which says nothing about the system
            command = shlex.join(["rashomon", "replay", str(self.directory), "--cluster", "local"])
            self._record.error = f"virtual time can't be used, because {error.reason}. To test in real time: {command}"

    def _simulate_and_record(self) -> SimulationResult:
        if self._simulate is simulate_here:
            return simulate(self.spec, progress=self.progress, interrupt=self.interrupt, directory=self.directory)
        recorded = self._simulate(self.spec, self.progress, self.interrupt)
        write_result(self.directory, recorded)
        if recorded.trace is not None:
            write_trace(self.directory, recorded.trace)
        return recorded

    def after_checks(self) -> None:
        """Do nothing, because the trace was saved during the run."""
