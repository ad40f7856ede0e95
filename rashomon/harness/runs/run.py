"""Executes one run, from the setup of the cluster to the report.

    directory = make_run_directory(Path("results"), spec)
    results = run(spec, directory, NoProgress(), threading.Event())

A run has these steps, which write these files to the run directory:

    save the spec                                                   run.yaml
    start the cluster, and run the clients and the nemesis          history.jsonl, statuses.jsonl
    save the replicas' logs, and stop the cluster                   logs/
    validate and check the history                                  results.json
    save the trace (simulated runs with findings or a scenario)     trace.jsonl
    write the report                                                report.html, junit.xml

`real.py` and `simulated_steps.py` contain the steps that depend on the kind of cluster. `directories.py`
creates the directory, and the harness writes its own log to `harness.log`.

Even after an exception, a full disk or Ctrl-C, all faults are healed, the cluster is stopped, and the recorded part of
the history is checked and reported.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from pydantic import ValidationError

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.isolation.sql_runs import PARTS
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event, HistoryWriter
from rashomon.checking.history.validate import validate
from rashomon.common.errors import BadInput, RashomonError, RunFailed
from rashomon.common.files import locked
from rashomon.common.yaml_document import explain
from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.checks import check_options, for_interrupted_run, make_checkers
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.diagnosis.crash_evidence import with_crash_evidence
from rashomon.harness.diagnosis.explanation.failed_starts import explain_failed_starts
from rashomon.harness.diagnosis.explanation.findings import explain_findings, explain_with_recording
from rashomon.harness.diagnosis.explanation.recorded_findings import RecordedCluster
from rashomon.harness.diagnosis.explanation.request_steps import name_confirmed_step
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.engine.phases import Phases, ProgressDisplay, show_phase
from rashomon.harness.report.narration.details import narrate_proof
from rashomon.harness.report.trace_file import stream_steps
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.directories import make_run_directory, save_system
from rashomon.harness.runs.harness_log import logging_to
from rashomon.harness.runs.kept_data import keep_data_if_failed
from rashomon.harness.runs.real import CreateCluster, MakePhases, Observe, RealRun, create_cluster
from rashomon.harness.runs.results import RunRecord, saved_statuses, write_results
from rashomon.harness.runs.simulated_steps import Simulate, SimulatedSteps, simulated_steps
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system, system_of
from rashomon.harness.systems.routers import routers_of
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.workload import Workload
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName

_log = logging.getLogger(__name__)

_SIGNAL_SECONDS = 0.5  # the maximum delay before Ctrl-C is noticed


class NoProgress:
    """A `ProgressDisplay` that shows nothing."""

    def phase(self, name: str) -> None:
        pass

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        pass


def run(
    spec: RunSpec,
    directory: Path,
    progress: ProgressDisplay,
    interrupt: threading.Event,
    create: CreateCluster = create_cluster,
    simulate: Simulate | None = None,
    observe: Observe | None = None,
    make_phases: MakePhases = Phases,
    client_bug: str | None = None,
    cancel_checks: threading.Event | None = None,
    *,
    known_damage: KnownDamage | None = None,
) -> RunResult:
    """Execute a run and return its result, which is also saved as `results.json`.

    Setting `interrupt` ends the work phase early. The faults are still healed, and the history is checked and reported.
    If `interrupt` is set while the checkers are running, it cancels them. A `KeyboardInterrupt` in the calling thread
    sets `interrupt`. A second one also cancels the checkers, and is re-raised after the cleanup. Any other
    exception from a signal handler, such as the timeout of a test, acts like the second `KeyboardInterrupt`.

    `client_bug` is the bug that the client check found in the system's client. A caller outside the main thread gets
    no `KeyboardInterrupt`, and can set `cancel_checks` instead.

    If the run itself fails, this function writes as many files as it can, and then raises `RunFailed` or `BadInput`.
    """
    with ExitStack() as stack:
        try:
            directory.mkdir(parents=True, exist_ok=True)
            stack.enter_context(locked(directory))  # the lock shows `rashomon serve` that the run is in progress
            spec.save(directory / "run.yaml")
            save_system(spec, directory / "system")
        except OSError as error:
            raise RunFailed(
                f"cannot write in {directory} ({error.strerror}): free some space, or choose another directory"
            ) from error
        record = RunRecord(spec, directory, datetime.now(UTC), client_bug=client_bug)
        real = RealRun(record, progress, interrupt, create, observe, make_phases, known_damage)
        execution = _Run(record, progress, interrupt, cancel_checks or threading.Event(), real, simulate)
        with logging_to(directory / "harness.log"):
            _execute_in_thread(execution, interrupt)
    if execution.failure is not None:
        raise execution.failure
    return execution.results


def run_quietly(
    spec: RunSpec,
    results: Path,
    interrupt: threading.Event,
    client_bug: str | None = None,
) -> tuple[RunResult | RashomonError, Path]:
    """Execute a run in a new directory under `results`. Return its result, or the error that ended it, and the directory."""
    directory = make_run_directory(results, spec)
    try:
        return run(spec, directory, NoProgress(), interrupt, client_bug=client_bug), directory
    except RashomonError as error:
        return error, directory


@contextmanager
def public_errors() -> Iterator[None]:
    """Convert the internal errors of clusters and of the operating system into `RunFailed`."""
    try:
        yield
    except (ClusterError, NetworkError) as error:
        raise RunFailed(str(error)) from error
    except OSError as error:
        path = f" ({error.filename})" if error.filename else ""
        raise RunFailed(f"operating system error: {error.strerror or error}{path}") from error


@dataclass
class _Run:
    """Executes one run. Instead of raising errors, `execute` stores the first error in `failure`."""

    record: RunRecord
    progress: ProgressDisplay
    interrupt: threading.Event
    cancel_checks: threading.Event
    real: RealRun
    simulate: Simulate | None

    def __post_init__(self) -> None:
        self.spec = self.record.spec
        self.directory = self.record.directory
        self.failure: RashomonError | None = None
        self.results = RunResult(self.record.directory)
        self._history: HistoryWriter | None = None
        self._acceptance: KnownFindings | None = None

    def execute(self) -> None:
        _log.info("case %s, seed %d, directory %s", self.spec.case, self.spec.seed, self.directory)
        checkers: list[Checker] = []
        options = CheckOptions()
        simulated: SimulatedSteps | None = None
        with self._keep_failure():
            workload = self._workload()
            checkers = make_checkers(self.spec)
            options = check_options(self.spec)
            if steps := simulated_steps(self.spec.cluster_kind):
                simulated = steps(self.record, self.progress, self.interrupt, self.simulate)
                simulated.execute()
            else:
                self._history = HistoryWriter(self.directory / "history.jsonl")
                self.real.execute(workload, self._history)
        if self._history is not None:
            self._history.close()
        with self._keep_failure():
            self._check(checkers, options)
        if simulated is not None:
            with self._keep_failure():
                simulated.after_checks()
        with self._keep_failure():
            keep_data_if_failed(self.record)
            self._report()

    @contextmanager
    def _keep_failure(self) -> Iterator[None]:
        """Catch any exception in the block, so that the run continues with its next step. Store the first one in
        `failure`.
        """
        try:
            with public_errors():
                yield
        except RashomonError as error:
            self._fail(error)
        except UnknownName as error:
            self._fail(BadInput(str(error)))
        except Exception as error:
            _log.exception("the run failed")
            log = self.directory / "harness.log"
            self._fail(
                RunFailed(f"a bug in the harness ({type(error).__name__}: {error}): please report it with {log}")
            )

    def _fail(self, error: RashomonError) -> None:
        _log.error("%s", error)
        if self.failure is None:
            self.failure = error
            self.record.error = str(error)

    # ---- creating the parts that the spec names

    def _workload(self) -> Workload:
        try:
            return make_workload(self.spec)
        except ValidationError as error:
            name = self.spec.workload.name
            sentence, _ = explain(error, WORKLOADS[name].Options)
            raise BadInput(f"workload {name!r}: {sentence}") from error

    # ---- checking and reporting

    def _check(self, checkers: Sequence[Checker], options: CheckOptions) -> None:
        show_phase(self.progress, "checking")
        began = time.monotonic()
        record = self.record
        history = record.saved_history()
        record.read(history)
        record.interrupted = was_interrupted = self.interrupt.is_set()
        limits = replace(
            options.limits,
            cancelled=lambda: self.cancel_checks.is_set() or (self.interrupt.is_set() and not was_interrupted),
        )
        options = replace(options, limits=limits)
        if was_interrupted:
            options = for_interrupted_run(options, history)
        record.audit = record.audit or validate(history)
        if history and not record.audit:
            statuses = partial(saved_statuses, self.directory)
            self._acceptance = KnownFindings(self.spec, history, statuses, partial(self._with_traffic, history))
            record.checks = with_facts(self._acceptance.check(checkers, options))
            record.accepted = self._acceptance.accepted()
            add_statements(self.spec, record.checks)
        record.seconds["check"] = round(time.monotonic() - began, 3)

    def _report(self) -> None:
        """Save the results, then write the report from what was saved."""
        show_phase(self.progress, "reporting")
        record = self.record
        began = time.monotonic()
        record.interrupted = self.interrupt.is_set()
        self._save_results()
        if self.results.findings:
            self._explain_findings()
        try:
            from rashomon.harness.report import make_report

            shown = make_report(self.directory)[1]
            record.headline = shown.headline
            record.headline_detail = shown.headline_detail
            record.question = shown.question
        except Exception as error:  # the results are already saved
            _log.exception("no report")
            self.record.note(f"the report could not be written: {type(error).__name__}: {error}")
        record.seconds["report"] = round(time.monotonic() - began, 3)
        self._save_results()

    def _explain_findings(self) -> None:
        record = self.record
        spec = self.spec
        try:
            history = record.saved_history()
            statuses = saved_statuses(self.directory)
            evidence = RunEvidence.of(spec, history, record.injections, statuses)
            if spec.cluster_kind.runs_programs:
                record.checks = explain_findings(record.checks, history, stream_steps(self.directory), narrate_proof)
                evidence = replace(evidence, trusts_timeline=False)
            else:
                record.checks = explain_failed_starts(record.checks, record.injections, history)
            record.checks = self._with_traffic(history, record.checks)
            record.checks = diagnose(record.checks, evidence)
            if self._acceptance:
                record.checks = self._acceptance.with_behaviors(record.checks)
            if spec.absent_without_faults:
                record.checks = name_confirmed_step(spec, record.checks, history)
            record.checks = with_crash_evidence(
                record.checks, record.injections, record.restart_archive, self.directory
            )
        except Exception as error:  # the findings are proved without their explanations
            _log.exception("no explanation")
            record.note(f"the findings could not be explained with messages: {type(error).__name__}: {error}")
        self._save_results()

    def _with_traffic(self, history: Sequence[Event], checks: Sequence[CheckResult]) -> list[CheckResult]:
        """Return the checks with what the recorded traffic shows about their findings."""
        record = self.record
        spec = self.spec
        if not (record.recording or record.why_not_recorded):
            return list(checks)
        statuses = saved_statuses(self.directory)
        is_plain = spec.system.name in PROTOCOLS.paths
        routers = routers_of(system_of(spec), spec)
        cluster = RecordedCluster(
            record.recording, record.why_not_recorded, statuses, spec.part_by_replica, is_plain, routers
        )
        return explain_with_recording(checks, history, cluster, explains_all=spec.accepts_findings)

    def _save_results(self) -> None:
        seconds = self.record.seconds
        total = self.record.elapsed()
        seconds["total"] = total
        if self.record.last_operation is not None:
            seconds["after_last_operation"] = round(total - self.record.last_operation, 3)
        self.results = self.record.results()
        write_results(self.results)


def _execute_in_thread(execution: _Run, interrupt: threading.Event) -> None:
    """Execute the run in a separate thread, so that Ctrl-C cannot abort it in the middle of the cleanup."""
    ended = threading.Event()

    def execute() -> None:
        try:
            execution.execute()
        finally:
            ended.set()

    thread = threading.Thread(target=copy_context().run, args=(execute,), name="run")  # the context selects harness.log
    thread.start()
    aborted: BaseException | None = None
    # Avoid `thread.join()` here. Before Python 3.13, an interrupted `join` marks a running thread as ended.
    while not ended.is_set():
        try:
            # Use a timeout. Python runs signal handlers only in the main thread, and a signal that is delivered to
            # another thread does not wake this one.
            ended.wait(_SIGNAL_SECONDS)
        except BaseException as error:
            is_ctrl_c = isinstance(error, KeyboardInterrupt)
            if interrupt.is_set() or not is_ctrl_c:
                execution.cancel_checks.set()
                aborted = KeyboardInterrupt() if is_ctrl_c else error
            interrupt.set()
    thread.join()
    if aborted is not None:
        raise aborted


def add_statements(spec: RunSpec, checks: Sequence[CheckResult]) -> None:
    findings = [
        finding for check in checks if PARTS in check.statistics for finding in (*check.findings, *check.allowed)
    ]
    if findings and (client := make_system(spec.system.name).client_interface):
        for operation in (operation for finding in findings for operation in finding.operations):
            operation["statements"] = client.statements(spec.system.options, operation)
