"""Executes a run of a system description in virtual time, and rules out the emulation as the cause of a finding.

The run is recorded as it happens. A crash or a stall has to be confirmed in real time, and a run with a finding is executed a
second time to see whether it repeats.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from rashomon.harness.checkers.run.liveness import REAL_TIME
from rashomon.harness.diagnosis.log_lines import split_virtual_time
from rashomon.harness.engine.phases import show_phase
from rashomon.harness.errors import RashomonError, ServersDidNotStart
from rashomon.harness.runs.known_commands import remember_description
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.runs.real_time_checks import confirm_in_real_time, rule_out_delays, rule_out_failed_servers
from rashomon.simulation.runs.second_run import ReplayCheckedRun, divergence_of_histories
from rashomon.simulation.runs.server_inputs import changed_inputs, save_inputs
from rashomon.simulation.runs.simulated import simulate_here
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.programs.transcript import OUTSIDE_INPUT, Divergence, Transcript
from rashomon.simulation.simulator.run import SimulationResult, simulate, write_result, write_trace

_is_repetition: ContextVar[bool] = ContextVar("is_repetition", default=False)


@contextmanager
def as_repetition() -> Iterator[None]:
    """Within the block, execute no run a second time, because each is itself the repetition of a stored run."""
    token = _is_repetition.set(True)
    try:
        yield
    finally:
        _is_repetition.reset(token)


class ServerRun(ReplayCheckedRun):
    """The steps of a run that are specific to servers in virtual time."""

    @staticmethod
    def changed_inputs(directory: Path, spec: RunSpec) -> list[str]:
        return changed_inputs(directory, spec)

    def execute(self) -> None:
        show_phase(self.progress, "setting up")
        remember_description(self.spec.system.name)
        try:
            recorded = self._simulate_and_record()
            self._record_durations(recorded)
            save_inputs(self.directory, self.spec, recorded.used_paths)
            self._rule_out_delays(recorded)
            self._recorded = recorded
            self._record.recording = recorded.recording
        except NeedsRealTime as error:  # a limit of the emulation, which says nothing about the system
            command = shlex.join(["rashomon", "replay", str(self.directory), "--cluster", "local"])
            self._record.error = f"virtual time can't be used, because {error.reason}. To test in real time: {command}"
        finally:
            self._confirm_in_real_time()

    def _simulate_and_record(self) -> SimulationResult:
        try:
            if self._simulate is simulate_here:
                return simulate(self.spec, progress=self.progress, interrupt=self.interrupt, directory=self.directory)
            recorded = self._simulate(self.spec, self.progress, self.interrupt)
        except ServersDidNotStart as error:
            if not self.interrupt.is_set():
                show_phase(self.progress, "confirming in real time")
                rule_out_failed_servers(self.spec, error, self.interrupt)
            raise
        write_result(self.directory, recorded)
        if recorded.trace is not None:
            write_trace(self.directory, recorded.trace)
        return recorded

    def _rule_out_delays(self, recorded: SimulationResult) -> None:
        """If the emulation may have caused a finding, move the history to where no checker reads it."""
        try:
            rule_out_delays(self.spec, recorded, self.interrupt)
        except NeedsRealTime:
            (self.directory / "history.jsonl").rename(self.directory / "doubtful-history.jsonl")
            raise

    def _confirm_in_real_time(self) -> None:
        history = self._record.saved_history()
        if events := confirm_in_real_time(self.spec, history, self.interrupt, self.progress):
            with (self.directory / "history.jsonl").open("a", encoding="utf-8") as file:
                file.writelines(json.dumps(event, separators=(",", ":")) + "\n" for event in events)

    # ---- the second run

    def after_checks(self) -> None:
        if not _is_repetition.get():
            super().after_checks()

    def _find_divergence(self, recorded: SimulationResult) -> Divergence | None:
        lacks_trace = not (self.directory / "trace.jsonl").exists()
        try:
            repeated = simulate(self.spec, trace=lacks_trace, interrupt=self.interrupt)
        except RashomonError as error:
            reason = error.reason if isinstance(error, NeedsRealTime) else error
            return Divergence(f"the second run failed ({reason})", OUTSIDE_INPUT)
        first = _transcript({name: self._saved_log(name) for name in repeated.logs})
        if divergence := _transcript(repeated.logs).divergence_from(first, 0.0):
            return divergence
        events = (event for event in recorded.events if event.get("f") != REAL_TIME)
        if divergence := divergence_of_histories(events, repeated.events):
            return divergence
        if repeated.trace is not None:
            write_trace(self.directory, repeated.trace)
            self._record.recording = repeated.recording
        return None

    def _saved_log(self, replica: str) -> list[str]:
        return (self.directory / "logs" / f"{replica}.log").read_text("utf-8", "replace").splitlines()


def _transcript(logs: Mapping[str, Iterable[str]]) -> Transcript:
    lines = [(time_ns, replica, text) for replica, log in logs.items() for time_ns, text in split_virtual_time(log)]
    transcript = Transcript()
    for time_ns, replica, text in sorted(lines, key=lambda line: line[:2]):
        transcript.add(time_ns, replica, "its log", text.encode("utf-8", "replace"))
    return transcript
