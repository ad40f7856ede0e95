"""Executes one run of a search. It needs nothing of the search but a `RunRequest`."""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection
from contextlib import ExitStack, closing, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.flow_trials import FindingKey
from rashomon.common.errors import NOTICES, RashomonError, announce, announced
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.watches import DirectoryWatch
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.engine.phases import Phases, ProgressDisplay
from rashomon.harness.runs.kept_data import keeping_data, keeps_data
from rashomon.harness.runs.real import MakePhases
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.executables.clients import PROBE_KEY
from rashomon.harness.workloads.client_process import Task, Wait
from rashomon.search.executor import Caller
from rashomon.search.real.outcomes import outcome_of
from rashomon.search.real.trials import RunOutcome, Trial
from rashomon.secrets.redact import LearnedSecrets, learn_from_other_process, learned_secrets

_POLL_SECONDS = 0.2


@dataclass(frozen=True)
class RunRequest:
    trial: Trial
    case: RunSpec
    directory: Path
    known_damage: KnownDamage
    client_bug: str | None = None
    make_phases: MakePhases = Phases
    keeps_data: bool = field(default_factory=keeps_data)
    secrets: LearnedSecrets = field(default_factory=learned_secrets, repr=False)

    @property
    def shows_violation(self) -> bool:
        """Whether the first violation is printed while the run lasts."""
        return self.trial.purpose != "flow" and not self.trial.examines_finding


def execute(
    request: RunRequest,
    progress: ProgressDisplay,
    interrupt: threading.Event,
    cancel_checks: threading.Event,
    printed: Collection[FindingKey] = (),
) -> RunOutcome:
    """Execute a run. By its end, `printed` has the findings of flows that `progress` has shown."""
    trial, case = request.trial, request.case
    has_changed_files = threading.Event()
    try:
        result = run(
            case,
            request.directory,
            progress,
            interrupt,
            observe=partial(_await_file_change, has_changed_files) if trial.purpose == "shape" else None,
            make_phases=request.make_phases,
            client_bug=request.client_bug,
            cancel_checks=cancel_checks,
            known_damage=request.known_damage,
        )
    except RashomonError as error:
        return RunOutcome("failed", str(error), str(request.directory))
    return replace(outcome_of(trial, case, result, list(printed)), has_changed_files=has_changed_files.is_set())


def _await_file_change(has_changed: threading.Event, cluster: RealCluster) -> Task[None]:
    """Set the event as soon as a replica changes a file. A system that never does has no crash points."""
    with suppress(ClusterError, OSError), ExitStack() as stack:
        replicas = cluster.replicas if cluster.system.traits.has_local_files else ()
        watches = [stack.enter_context(closing(DirectoryWatch(cluster.host.paths(name)[1]))) for name in replicas]
        while not (has_changed.is_set() or (yield Wait(_POLL_SECONDS))):
            paths = [path for watch in watches for _, path in watch.poll()]
            if any(PROBE_KEY not in path and ".rashomon-" not in path for path in paths):
                has_changed.set()


class RunReport(NamedTuple):
    """Output of a run in a worker process: a notice, or a call of a method of its display."""

    kind: str
    arguments: tuple[Any, ...]

    def show(self, progress: ProgressDisplay) -> None:
        if self.kind == "note":
            announce(*self.arguments)
        elif self.kind == "notice":
            NOTICES.warning("%s", *self.arguments)
        else:
            with suppress(OSError):  # a closed terminal must not end a run
                getattr(progress, self.kind)(*self.arguments)


def execute_in_worker(request: RunRequest, caller: Caller) -> RunOutcome:
    """Execute a run for another process, which receives each `RunReport`."""
    learn_from_other_process(request.secrets)
    reporter = _ViolationReporter(caller) if request.shows_violation else _RunReporter(caller)
    NOTICES.addHandler(reporter)
    try:
        with keeping_data() if request.keeps_data else nullcontext():
            return execute(request, reporter, caller.interrupt, caller.cancel_checks)
    finally:
        NOTICES.removeHandler(reporter)


class _RunReporter(logging.Handler, NoProgress):
    """Passes on the notices of a run."""

    def __init__(self, caller: Caller) -> None:
        super().__init__()
        self._report = caller.report

    def emit(self, record: logging.LogRecord) -> None:
        notes = tuple(note for note in map(str, record.args or ()) if note in announced)
        self._report(RunReport("note", notes) if notes else RunReport("notice", (record.getMessage(),)))


class _ViolationReporter(_RunReporter):
    def violation(self, result: CheckResult) -> None:
        self._report(RunReport("violation", (result,)))
