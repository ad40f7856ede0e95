"""Executes a run of programs: falls back to real time if necessary, and checks that a run with a finding repeats.

Unlike a protocol, a program is never assumed to be deterministic. Its run is therefore recorded as it happens.
"""

from __future__ import annotations

import math
import time
from contextvars import ContextVar
from functools import cached_property

from rashomon.common.errors import MissingAbility, RashomonError
from rashomon.harness.engine.phases import show_phase
from rashomon.harness.sources import hash_command
from rashomon.simulation.runs.real_time_checks import rule_out_crash, rule_out_delays, rule_out_failed_start
from rashomon.simulation.runs.simulated import ReplayCheckedRun, divergence_of_histories, simulate_here
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.programs.clock_choice import (
    NeedsRealTime,
    is_clock_requested,
    needs_virtual_time,
    why_real_time,
    with_clock,
)
from rashomon.simulation.simulator.programs.mistakes import ProgramMistake
from rashomon.simulation.simulator.programs.transcript import OUTSIDE_INPUT, Divergence, Transcript
from rashomon.simulation.simulator.run import SimulationResult, simulate, write_result, write_trace

is_recorded_run: ContextVar[bool] = ContextVar("is_recorded_run", default=False)
"""Whether this thread is executing the run that is stored, rather than a repetition of it."""

GRACE_CPU_SECONDS = 15.0
MAX_SLOWDOWN = 2
"""Unless virtual time was requested, a run gives it up when the harness has used this many CPU-seconds for each virtual
second, plus `GRACE_CPU_SECONDS`.
"""
_RECORDED_FILES = ("history.jsonl", "statuses.jsonl", "trace.jsonl")


class ProgramRun(ReplayCheckedRun):
    """The steps of a run that are specific to programs."""

    _transcript: Transcript | None = None
    """The output of the recorded run, unless another process executed it."""
    _program_hash = ""

    def execute(self) -> None:
        show_phase(self.progress, "setting up")
        if not self.spec.cluster_kind.has_virtual_time:
            self._run_in_real_time(None if is_clock_requested(self.spec) else why_real_time(self.spec))
            return
        try:
            self._run_in_virtual_time()
        except NeedsRealTime as error:
            self._fall_back(error.reason)

    def _simulate_and_record(self) -> SimulationResult:
        on_output = self._on_output if self.spec.cluster_kind.has_virtual_time else None
        token = is_recorded_run.set(True)
        try:
            return simulate(
                self.spec,
                progress=self.progress,
                interrupt=self.interrupt,
                directory=self.directory,
                on_output=on_output,
            )
        finally:
            is_recorded_run.reset(token)

    # ---- real time

    def _run_in_real_time(self, reason: str | None) -> None:
        if reason:
            self._record.notes.append(f"this run used real time, because {reason}")
        self._record.seconds.update(self._simulate_and_record().seconds)

    def _fall_back(self, reason: str) -> None:
        """Start the run again in real time. The files of the first attempt move to `virtual-time-attempt/`."""
        if needs_virtual_time(self.spec):
            raise MissingAbility(
                f"a clock fault needs virtual time, which can't be used because {reason}: use the fault `pause`"
            )
        if self.interrupt.is_set():
            return
        attempt = self.directory / "virtual-time-attempt"
        for name in (*_RECORDED_FILES, "logs"):
            if (self.directory / name).exists():
                attempt.mkdir(exist_ok=True)
                (self.directory / name).rename(attempt / name)
        self.spec = self._record.spec = with_clock(self.spec, "real")
        self.spec.save(self.directory / "run.yaml")
        show_phase(self.progress, "starting again in real time")
        self._run_in_real_time(reason)

    # ---- virtual time

    def _run_in_virtual_time(self) -> None:
        self._program_hash = hash_command(self.spec.system.command)
        if self._simulate is simulate_here:
            self._transcript = Transcript()
            try:
                recorded = self._simulate_and_record()
            except ProgramMistake:
                if not self._transcript.has_stdout:
                    rule_out_failed_start(self.spec, self.interrupt)
                raise
        else:
            recorded = self._simulate(self.spec, self.progress, self.interrupt)
            write_result(self.directory, recorded)

        if recorded.seconds["setup"] is None:
            rule_out_failed_start(self.spec, self.interrupt)
        else:
            rule_out_delays(self.spec, recorded, self.interrupt)
            rule_out_crash(self.spec, recorded, self.interrupt)
        self._recorded = recorded
        self._record_durations(recorded)

    @cached_property
    def _end_of_grace(self) -> float:
        """This thread's CPU time up to which the run may be slow. The period starts with the programs' first output."""
        must_stay = is_clock_requested(self.spec) or needs_virtual_time(self.spec) or self.spec.scenario is not None
        return math.inf if must_stay else time.thread_time() + GRACE_CPU_SECONDS

    def _on_output(self, loop_ns: int, node: str, stream: str, data: bytes) -> None:
        assert self._transcript is not None
        self._transcript.add(loop_ns, node, stream, data)
        if self._end_of_grace + MAX_SLOWDOWN * loop_ns / SECOND < time.thread_time():
            raise NeedsRealTime("the nodes are so busy that virtual time was slower")

    # ---- the second run

    def _likely_cause(self, divergence: Divergence) -> str:
        is_rebuilt = hash_command(self.spec.system.command) != self._program_hash
        return "the program, or a file in its arguments, has changed" if is_rebuilt else divergence.likely_cause

    def _find_divergence(self, recorded: SimulationResult) -> Divergence | None:
        first = self._transcript
        second = Transcript()
        trace = None
        setup_seconds = math.inf if (seconds := recorded.seconds["setup"]) is None else seconds
        try:
            if first is None:
                first = Transcript()
                trace = simulate(self.spec, trace=True, interrupt=self.interrupt, on_output=first.add).trace
            repeated = simulate(self.spec, interrupt=self.interrupt, on_output=second.add)
        except RashomonError as error:
            return Divergence(f"the second run failed ({error})", OUTSIDE_INPUT)
        if divergence := second.divergence_from(first, setup_seconds):
            return divergence
        if divergence := divergence_of_histories(recorded.events, repeated.events):
            return divergence
        if trace is not None:
            write_trace(self.directory, trace)
        return None
