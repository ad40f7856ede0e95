"""Saves a run that has a finding, by repeating it as an ordinary run with a directory, a trace and a report."""

from __future__ import annotations

import math
import shlex
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.common.errors import RashomonError, RunFailed
from rashomon.harness.runs.directories import make_run_directory
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.runs.simulated_steps import Simulate
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding
from rashomon.simulation.explore.simulate_and_check import FindingKind
from rashomon.simulation.generate.run import generate_run
from rashomon.simulation.runs.simulated import simulate_here
from rashomon.simulation.simulator.run import SimulationResult

SAVE_SECONDS = 10.0
"""The interval at which an exploration saves its intermediate results, in seconds."""
NOT_REPRODUCED = (
    "repeating the run did not reproduce the finding: the run is not deterministic, for example because the protocol reads "
    "the real clock or iterates over a set"
)


def save_run(
    case: CaseResult, seed: int, findings: Sequence[DistinctFinding], results: Path, interrupt: threading.Event
) -> None:
    """Repeat the run with this seed and save it. Update each finding with the run's directory, or with what went wrong."""
    spec = generate_run(case.spec, seed)
    simulate = from_recording(findings[0].recording)
    try:
        directory = make_run_directory(results, spec)
        outcome = run(spec, directory, NoProgress(), interrupt, simulate=simulate)
    except RashomonError as error:
        for finding in findings:
            finding.problem = f"the run could not be saved: {error}"
        return
    repeated = {FindingKind(finding.checker, finding.anomaly) for finding in outcome.findings}
    for finding in findings:
        finding.directory = str(directory)
        finding.divergence = outcome.divergence
        finding.recording = None
        if finding.kind not in repeated:
            finding.problem = "saving the run was interrupted" if outcome.interrupted else NOT_REPRODUCED


def from_recording(recording: SimulationResult | None) -> Simulate:
    """Return a `simulate` for `run` that stores `recording`, if there is one. `run` then checks that it repeats."""
    return simulate_here if recording is None else lambda spec, progress, interrupt: recording


def at_most_every(seconds: float, save: Callable[[], object]) -> Callable[[], None]:
    """Return a rate-limited wrapper that calls `save` at most once per `seconds`, so that results survive a killed
    command.

    The wrapper ignores `RunFailed`, because the command saves once more at the end.
    """
    latest = -math.inf

    def save_if_due() -> None:
        nonlocal latest
        if time.monotonic() - latest >= seconds:
            with suppress(RunFailed):
                save()
            latest = time.monotonic()

    return save_if_due


def replay_command(directory: str) -> str:
    return shlex.join(["rashomon", "replay", directory])


def shrink_command(directory: str) -> str:
    return shlex.join(["rashomon", "shrink", directory])
