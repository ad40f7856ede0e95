"""Executes a run of a system description in virtual time, and rules out the emulation as the cause of a finding.

The run is recorded as it happens. A crash or a stall has to be confirmed in real time, and a run with a finding is executed a
second time to see whether it repeats.

This module also records the files and environment variables that the servers of a run in virtual time got from this machine.

A replay uses their current versions. `inputs.json` has their hashes, so that the replay can say which of them have changed.

Servers inherit only `PATH`, the variables of common runtimes such as `JAVA_*` and `RUST_*`, those that end in `LOG` or
`LOG_LEVEL`, and those that the description or the client names. Their directories are `/rashomon-run/n1` and so on. Any
other file that they change is a copy, which is removed after the run. This is not a sandbox for untrusted programs.
"""

from __future__ import annotations

import hashlib
import json
import os
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import cast

from rashomon.checking.checkers.run.liveness import REAL_TIME
from rashomon.common.errors import RashomonError, ServersDidNotStart
from rashomon.common.files import write_atomically
from rashomon.harness.diagnosis.log_lines import split_virtual_time
from rashomon.harness.engine.phases import show_phase
from rashomon.harness.runs.known_commands import remember_description
from rashomon.harness.sources import files_of_system
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.external import ExternalSystem
from rashomon.secrets.redact import redact
from rashomon.simulation.runs.real_time_checks import confirm_in_real_time, rule_out_delays, rule_out_failed_servers
from rashomon.simulation.runs.simulated import ReplayCheckedRun, divergence_of_histories, simulate_here
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.programs.transcript import OUTSIDE_INPUT, Divergence, Transcript
from rashomon.simulation.simulator.run import SimulationResult, simulate, write_result, write_trace

_is_repetition: ContextVar[bool] = ContextVar("is_repetition", default=False)

INPUTS_FILE = "inputs.json"
_DIGITS = 16
_KERNEL_DIRECTORIES = ("/proc/", "/sys/", "/dev/")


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
        """Return the paths, and the variables such as `$RUST_LOG`, that have changed since a run.

        The list is empty if the run has no readable `inputs.json`.
        """
        saved = None
        with suppress(OSError, ValueError, RecursionError):
            if (directory / INPUTS_FILE).is_file():
                saved = json.loads((directory / INPUTS_FILE).read_bytes())
        if not isinstance(saved, dict):
            return []
        current = {name: _digest_file(name) for name in saved if not name.startswith("$")} | _digest_variables(spec)
        return [name for name in {**saved, **current} if saved.get(name) != current.get(name)]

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


def save_inputs(directory: Path, spec: RunSpec, used_paths: Iterable[str]) -> None:
    """Write `inputs.json`. `used_paths` are the paths that the programs have looked up, which need not be files."""
    paths = {*map(str, files_of_system(Path(spec.system.name))), *used_paths}
    sources = (path for path in sorted(paths) if not path.endswith(".pyc"))  # Python rewrites these by itself
    files = {path: digest for path in sources if (digest := _digest_file(path))}
    write_atomically(directory / INPUTS_FILE, json.dumps({**files, **_digest_variables(spec)}, indent=0) + "\n")


def _digest_file(path: str) -> str:
    """Return the hash of a regular file, or an empty string if there is no such file or it cannot be read."""
    with suppress(OSError, ValueError):
        if Path(path).is_file() and not os.path.realpath(path).startswith(_KERNEL_DIRECTORIES):
            with Path(path).open("rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest()[:_DIGITS]
    return ""


def _digest_variables(spec: RunSpec) -> dict[str, str]:
    """Return the hash of each inherited variable. Secrets are left out, because a short one can be guessed from its hash."""
    from rashomon.simulation.simulator.servers.environment import inherited_variables  # cannot be imported on Windows

    variables = inherited_variables(cast(ExternalSystem, system_of(spec)))
    return {
        f"${name}": hashlib.sha256(os.fsencode(redact(f"{name}={value}"))).hexdigest()[:_DIGITS]
        for name, value in sorted(variables.items())
    }
