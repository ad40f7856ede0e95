"""Executes one run of a search. It needs nothing of the search but a `RunRequest`."""

from __future__ import annotations

import threading
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from rashomon.harness.checkers.flows.finding_keys import FindingKey
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.engine.phases import Phases, ProgressDisplay
from rashomon.harness.errors import RashomonError
from rashomon.harness.explore.real.outcomes import outcome_of
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.explore.real.trigger_events import TriggerEventCounter
from rashomon.harness.runs.real import MakePhases
from rashomon.harness.runs.run import run
from rashomon.harness.spec.run import RunSpec


@dataclass(frozen=True)
class RunRequest:
    trial: Trial
    case: RunSpec
    directory: Path
    known_damage: KnownDamage
    client_bug: str | None = None
    make_phases: MakePhases = Phases


def execute(
    request: RunRequest,
    progress: ProgressDisplay,
    interrupt: threading.Event,
    cancel_checks: threading.Event,
    printed: Collection[FindingKey] = (),
) -> RunOutcome:
    """Execute a run. By its end, `printed` has the findings of flows that `progress` has shown."""
    trial, case = request.trial, request.case
    trigger_events = TriggerEventCounter()
    learns_events = trial.purpose == "shape" or (trial.purpose == "moment" and case.replicas == 1)
    try:
        result = run(
            case,
            request.directory,
            progress,
            interrupt,
            observe=trigger_events.observe if learns_events else None,
            make_phases=request.make_phases,
            client_bug=request.client_bug,
            cancel_checks=cancel_checks,
            known_damage=request.known_damage,
        )
    except RashomonError as error:
        return RunOutcome("failed", str(error), str(request.directory))
    return replace(outcome_of(trial, case, result, list(printed)), trigger_events=trigger_events.counts)
