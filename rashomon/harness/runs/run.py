"""Executes one run, from the setup of the cluster to the report.

    folder = make_run_folder(Path("results"), spec)
    results = run(spec, folder, NoProgress(), threading.Event())

The steps, and the files that they leave in the folder:

    save the spec                                                   run.yaml
    start the cluster; clients and nemesis work (`phases`)          history.jsonl, statuses.jsonl
    save the replicas' logs, stop the cluster                       logs/
    validate and check the history                                  results.json
    write the report                                                report.html, junit.xml
    of a simulated run with findings, or a scenario: its trace      trace.jsonl

`harness.log` is the harness's own log. However a run ends (an exception, a full disk, Ctrl-C), all faults are healed, the
cluster is stopped, and the recorded part of the history is checked and reported.
"""

from __future__ import annotations

import json
import logging
import os
import re
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from pydantic import ValidationError

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.harness.campaign.checks import check_options, checker_names, make_checkers, run_checkers
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.client_observations import requests_sent, shared_state
from rashomon.harness.checkers.invariants import BROKEN_INVARIANT, INVARIANTS_KEPT
from rashomon.harness.checkers.liveness import STALL_IN_LOGS, observation
from rashomon.harness.checkers.result import worst
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.engine.monitor import (
    Leaders,
    append_samples,
    leaders_at_once,
    log_samples,
    monitor_replicas,
    time_logs,
)
from rashomon.harness.engine.ordering import step_order
from rashomon.harness.engine.phases import Phases, ProgressDisplay, show_phase
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.errors import BadInput, RashomonError, RunFailed
from rashomon.harness.history.events import HARNESS, Event, HistoryWriter, SavedHistory
from rashomon.harness.history.validate import validate
from rashomon.harness.invariants.recorded_actions import judge_acts
from rashomon.harness.report.log_summary import line_of_stall
from rashomon.harness.runs.kept_write import find_kept_write
from rashomon.harness.runs.results import RunRecord, write_results
from rashomon.harness.runs.triggers import triggered_streams
from rashomon.harness.runs.try_clients import try_clients
from rashomon.harness.runs.violation_watch import ViolationWatch
from rashomon.harness.simulator.run import SimulationResult, simulate, write_result, write_trace
from rashomon.harness.spec import RunSpec, files_of_system, is_described
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.shipped_replicas import ShippedReplicas
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.client_process import Task
from rashomon.harness.workloads.workload import Workload
from rashomon.harness.yaml_document import explain
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName

_log = logging.getLogger(__name__)

_FILE_BESIDE = re.compile(r"\$(?:HERE|\{HERE\})/([\w./-]+)")
_MOST_BYTES_OF_PROGRAM = 1_000_000
_MAX_NAME_LENGTH = 80
_MOST_TOLD = 200
"""A longer scenario has a trace only if it has a finding."""
_STOP_SECONDS = 5.0
_SIGNAL_SECONDS = 0.5  # how late Ctrl-C may be noticed
_TRACE_AFTER_NS = 1_000_000_000  # how long the trace of a simulated run goes on after its first finding


def files_beside(description: Path) -> list[Path]:
    """Return the paths that the scripts of a described system name as `$HERE/store.py`."""
    return sorted({description.parent / name for name in _FILE_BESIDE.findall(description.read_text("utf-8"))})


def _save_system(spec: RunSpec, folder: Path) -> None:
    """Copy the files of a described system into the folder, and the small ones beside it that its scripts name."""
    if not is_described(spec.system.name):
        return
    description = Path(spec.system.name)
    folder.mkdir(exist_ok=True)
    beside = [file for file in files_beside(description) if file.parent == description.parent and file.is_file()]
    for file in files_of_system(description) + [one for one in beside if one.stat().st_size <= _MOST_BYTES_OF_PROGRAM]:
        shutil.copy(file, folder)


class NoProgress:
    """A `ProgressDisplay` that shows nothing."""

    def phase(self, name: str) -> None:
        pass

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        pass


def make_run_folder(results: Path, spec: RunSpec) -> Path:
    """Make the folder of a run, `results/<campaign>/<timestamp>-<case>/`, and let `results/latest` point to it.

    Raises `RunFailed` if the folder can't be made.
    """
    folder = make_results_folder(results, spec.campaign, spec.case)
    _point_latest(results, folder)
    return folder


def campaign_folder(results: Path, campaign: str) -> Path:
    return results / _file_name(campaign)


def make_results_folder(results: Path, campaign: str, name: str) -> Path:
    """Make a folder `results/<campaign>/<timestamp>-<name>/`. Raises `RunFailed` if it can't be made."""
    stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%S")
    parent = campaign_folder(results, campaign)
    try:
        parent.mkdir(parents=True, exist_ok=True)
        return _make_unique(parent, f"{stamp}-{_file_name(name)}")
    except OSError as error:
        raise _no_folder_in(parent, error) from error


def check_results_writable(results: Path) -> None:
    """Check, before long work, that results can be written there. Raises `RunFailed` if not."""
    try:
        results.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".room", dir=results):
            pass
    except OSError as error:
        raise _no_folder_in(results, error) from error


def _no_folder_in(parent: Path, error: OSError) -> RunFailed:
    return RunFailed(f"cannot make a folder in {parent} ({error.strerror}): choose another folder for results")


def create_cluster(kind: str, replicas: int, system: System) -> RealCluster:
    from rashomon.harness.clusters.kinds import make_cluster  # not on Windows, where simulated runs work all the same

    return make_cluster(kind, replicas, system)


Simulate = Callable[[RunSpec, ProgressDisplay, threading.Event], SimulationResult]
Observe = Callable[[RealCluster], Task[None]]
"""Returns a task that watches real replicas from the start of the clients to the end of the final reads."""


def simulate_here(spec: RunSpec, progress: ProgressDisplay, interrupt: threading.Event) -> SimulationResult:
    return simulate(spec, progress=progress, interrupt=interrupt)


def run(
    spec: RunSpec,
    folder: Path,
    progress: ProgressDisplay,
    interrupt: threading.Event,
    create: Callable[[str, int, System], RealCluster] = create_cluster,
    simulate: Simulate = simulate_here,
    observe: Observe | None = None,
) -> dict[str, Any]:
    """Execute a run; returns the content of its `results.json`.

    Setting `interrupt` ends the work early; the run is still healed, checked and reported. Set during the checks, it ends
    them. A `KeyboardInterrupt` in the calling thread sets it; a second one also ends the checks, and is raised again when
    everything is cleaned up.

    Raises `RunFailed` or `BadInput` if the run itself failed, after writing all files that are possible.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        spec.save(folder / "run.yaml")
        _save_system(spec, folder / "system")
    except OSError as error:
        raise RunFailed(
            f"cannot write in {folder} ({error.strerror}): free some space, or choose another folder"
        ) from error
    execution = _Run(spec, folder, progress, interrupt, create, simulate, observe)
    with _logging_to(folder / "harness.log"):
        _execute_in_thread(execution, interrupt)
    if execution.failure is not None:
        raise execution.failure
    return execution.results


class _Run:
    """Executes one run. `execute` raises no error of the run, but keeps the first error as `failure`."""

    def __init__(
        self,
        spec: RunSpec,
        folder: Path,
        progress: ProgressDisplay,
        interrupt: threading.Event,
        create: Callable[[str, int, System], RealCluster],
        simulate: Simulate,
        observe: Observe | None,
    ) -> None:
        self.spec = spec
        self.folder = folder
        self.progress = progress
        self.interrupt = interrupt
        self.cancel_checks = threading.Event()
        self.failure: RashomonError | None = None
        self.results: dict[str, Any] = {}
        self._create = create
        self._simulated = simulate
        self._observe = observe
        self._began = time.monotonic()
        self._record = RunRecord(spec, folder, datetime.now(UTC))
        self._history: HistoryWriter | None = None
        self._last_operation: float | None = None
        """When the last operation returned, in seconds since the start of the run."""
        self._stalled_since: int | None = None

    def execute(self) -> None:
        _log.info("case %s, seed %d, folder %s", self.spec.case, self.spec.seed, self.folder)
        checkers: list[Checker] = []
        options = CheckOptions()
        with self._keep_failure():
            workload = self._workload()
            checkers, options = self._checkers()
            if self.spec.cluster == "simulated":
                self._simulate()
            else:
                self._history = HistoryWriter(self.folder / "history.jsonl")
                self._run_on_cluster(workload, self._history)
        if self._history is not None:
            self._history.close()
        with self._keep_failure():
            self._check(checkers, options)
        with self._keep_failure():
            self._save_trace()
        with self._keep_failure():
            self._report()

    @contextmanager
    def _keep_failure(self) -> Iterator[None]:
        """Turn an exception of the block into `failure`, if it is the first one, so that the run goes on to its next step."""
        try:
            yield
        except RashomonError as error:
            self._fail(error)
        except (ClusterError, NetworkError) as error:
            self._fail(RunFailed(str(error)))
        except OSError as error:
            place = f" ({error.filename})" if error.filename else ""
            self._fail(RunFailed(f"the system refused: {error.strerror or error}{place}"))
        except Exception as error:
            _log.exception("the run failed")
            log = self.folder / "harness.log"
            self._fail(
                RunFailed(f"a bug in the harness ({type(error).__name__}: {error}): please report it with {log}")
            )

    def _fail(self, error: RashomonError) -> None:
        _log.error("%s", error)
        if self.failure is None:
            self.failure = error
            self._record.error = str(error)

    # ---- from the spec

    def _workload(self) -> Workload:
        try:
            return make_workload(self.spec)
        except UnknownName as error:
            raise BadInput(str(error)) from error
        except ValidationError as error:
            name = self.spec.workload.name
            sentence, _ = explain(error, WORKLOADS[name].Options)
            raise BadInput(f"workload {name!r}: {sentence}") from error

    def _checkers(self) -> tuple[list[Checker], CheckOptions]:
        try:
            return make_checkers(self.spec), check_options(self.spec)
        except UnknownName as error:
            raise BadInput(str(error)) from error

    # ---- on a simulated cluster

    def _simulate(self) -> None:
        simulated = self._simulated(self.spec, self.progress, self.interrupt)
        write_result(self.folder, simulated)
        self._record.seconds.update(simulated.seconds)
        self._record.notes.append(f"{simulated.virtual_seconds:.1f} s of virtual time took {self._elapsed():.1f} s")

    def _save_trace(self) -> None:
        """Repeat a simulated run to save its trace, up to the first finding. A short scenario is told to its end.

        If that is valid, the trace also shows which replicas kept a write, see `rashomon.harness.runs.kept_write`.
        """
        record, scenario = self._record, self.spec.scenario
        if self.spec.cluster != "simulated" or self.interrupt.is_set():
            return
        ends = [finding.prefix_end for check in record.checks for finding in check.findings]
        if not ends and (scenario is None or len(scenario.operations) > _MOST_TOLD):
            return
        history = list(self._saved_history()) if scenario is not None else []
        known = [end for end in ends if end is not None]
        if scenario is not None and len(scenario.operations) <= _MOST_TOLD:
            known += [event["time"] for event in history if event["type"] == "ok"]
        until = min if scenario is None else max
        until_ns = until(known) + _TRACE_AFTER_NS if known else None
        trace = simulate(self.spec, trace=True, until_ns=until_ns).trace or []
        write_trace(self.folder, trace)
        if scenario is not None and worst(check.verdict for check in record.checks) == "valid":
            kept = find_kept_write(self.spec, history, trace)
            record.kept = kept.as_json() if kept else None

    # ---- on real replicas

    def _run_on_cluster(self, workload: Workload, history: HistoryWriter) -> None:
        show_phase(self.progress, "setting up")
        spec, protocol = self.spec, self.spec.system
        system = make_system(protocol.name, protocol.options, spec.machine, protocol.bugs)
        system.parts = spec.part_of if spec.parts else {}
        is_judged = spec.cluster == "local" and "invariants" in checker_names(spec)
        if is_judged and isinstance(system, ShippedReplicas):
            system.writes_acts = True
        if isinstance(system, DescribedSystem) and spec.loses_power:
            system.trace()
        allow_open_files(_most_open_files(spec.replicas, spec.clients.concurrency))
        with self._create(spec.cluster, spec.replicas, system) as cluster:
            if cluster.restriction:
                self._note(cluster.restriction)
            if self.interrupt.is_set():
                return
            try:
                self._run_phases(cluster, system, workload, history)
                if shared := system.shared_by_clients():
                    history.append(shared_state(shared))
                if is_described(spec.system.name):
                    self._note_leaders()
                for note in cluster.host.notes():
                    self._note(note)
            finally:
                show_phase(self.progress, "stopping")
                until_ns = time.monotonic_ns()
                self._save_logs(cluster, history)
                self._explain_stall(cluster, history)
                if is_judged:
                    self._judge_acts(history, until_ns)

    def _run_phases(self, cluster: RealCluster, system: System, workload: Workload, history: HistoryWriter) -> None:
        spec = self.spec
        cluster.begin_run(secrets.token_hex(8), spec.seed)
        runtime = ThreadRuntime(self.interrupt, partial(cluster.connect, spec.clients.timeout_seconds))
        leaders = Leaders(cluster) if _must_follow_leader(spec, cluster) else None
        write_samples = partial(append_samples, self.folder / "statuses.jsonl")
        monitoring = monitor_replicas(cluster, history, write_samples, leaders=leaders)
        watch = ViolationWatch(spec, self.folder / "history.jsonl")
        order = step_order(spec, cluster)

        def is_enough() -> bool:
            # The name of an anomaly is final only after the final reads. So a case that expects one ends only its work early.
            return watch.found.is_set() and not (spec.expected_anomalies and phases.seconds["work"] is not None)

        phases = Phases(
            spec,
            workload,
            cluster,
            history,
            runtime,
            monitoring,
            self.progress,
            order,
            is_enough=is_enough,
            leaders=leaders,
        )
        setup = self._elapsed()
        observers = runtime.tasks()
        try:
            if not self.interrupt.is_set():
                history.start_clock()
                write_times = partial(append_samples, self.folder / "log-times.jsonl")
                observers.start("log times", time_logs(cluster, history, write_times))
                if self._observe is not None:
                    observers.start("observer", self._observe(cluster))
                phases.run(triggered_streams(spec, cluster, history))
            with suppress(NetworkError):  # the network has ended: then the run is tainted
                if (requests := cluster.most_requests()) is not None:
                    history.append(requests_sent(requests))
                if system.has_own_client and self._must_try_clients(phases, watch):
                    for event in try_clients(cluster, functions_of(spec.workload.name), spec.clients.timeout_seconds):
                        history.append(event)
        finally:
            watch.stop()
            phases.clean_up()
            observers.stop()
            observers.join(_STOP_SECONDS)
            if watch.found.is_set():
                self._note(f"the run ended at its first violation, after {phases.seconds['work']:.1f} s of work")
            self._stalled_since = phases.stalled_since
            first, last = phases.clients.outcomes.first_ok_at, phases.clients.outcomes.last_return_at
            self._last_operation = None if last is None else setup + last / 1e9
            first_operation = None if first is None else round(setup + first / 1e9, 3)
            self._record.seconds.update(phases.seconds, setup=setup, first_operation=first_operation)

    def _must_try_clients(self, phases: Phases, watch: ViolationWatch) -> bool:
        """Whether each client is to ask a single replica, and clients got answers after the healing."""
        is_answered = phases.seconds["recovery"] is not None or watch.found.is_set()
        is_pinned = self.spec.clients.mode == "pinned"
        return is_pinned and is_answered and not self.interrupt.is_set()

    def _note_leaders(self) -> None:
        """Say if several replicas lead: then the one that matters may not have been hit."""
        with suppress(OSError), (self.folder / "statuses.jsonl").open(encoding="utf-8") as samples:
            if leaders := leaders_at_once(map(json.loads, samples)):
                self._note(
                    f"{', '.join(leaders)} said at once that they lead, as in a sharded system, so a fault of the leader hits "
                    "any of them; if only one can lead, mend the client's `role`"
                )

    def _save_logs(self, cluster: RealCluster, history: HistoryWriter) -> None:
        """Save what is lost when the cluster stops."""
        logs = self.folder / "logs"
        try:
            self._record.tainted = cluster.network.tainted
            logs.mkdir(exist_ok=True)
            written = cluster.save_logs(logs)
            if times := {replica: written[replica] for replica in cluster.replicas if replica in written}:
                append_samples(self.folder / "log-times.jsonl", log_samples(times, history))
        except (OSError, ClusterError) as error:
            self._note(f"the replicas' logs could not be saved: {error}")

    def _explain_stall(self, cluster: RealCluster, history: HistoryWriter) -> None:
        """Add to a standstill what the replicas logged when it began, and that their disk is full."""
        if self._stalled_since is None:
            return
        with suppress(OSError):
            if line := line_of_stall(self.folder, cluster.known_members, self._stalled_since):
                history.append(observation(STALL_IN_LOGS, line))
            if folder := cluster.full_folder():
                size = f"the logs have {sum(cluster.log_sizes().values()) / 1e6:,.0f} MB"
                history.append(observation(STALL_IN_LOGS, size, doubt=f"the disk of {folder} is full: free some space"))

    def _judge_acts(self, history: HistoryWriter, until_ns: int) -> None:
        """Judge what the replicas did, and write the result into the history, as a simulation does."""
        files = {replica: self.folder / "logs" / f"{replica}.acts.jsonl" for replica in self.spec.replica_names}
        if not all(path.exists() for path in files.values()):
            return
        streams, scenario = self.spec.nemesis.streams, self.spec.scenario
        faults = {choice.fault for stream in streams for choice in stream.choices}
        wipes = "wipe" in faults | {fault.fault for fault in (scenario.faults if scenario else ())}
        if wipes and not PROTOCOLS[self.spec.system.name].changes_members:
            self._note("the replicas' invariants were not judged: no protocol keeps them when a disk is lost")
            return
        invariants = judge_acts(self.spec, files, until_ns)
        for broken in invariants.violations:
            event = {"type": "info", "process": HARNESS, "f": BROKEN_INVARIANT, "value": broken.sentence}
            at = max(0, history.now() - time.monotonic_ns() + broken.time_ns)
            history.append({**event, "invariant": broken.invariant, "replicas": list(broken.replicas), "at": at})
        if not invariants.violations:
            kept = invariants.summary(self.spec.system.name)
            history.append({"type": "info", "process": HARNESS, "f": INVARIANTS_KEPT, "value": kept})

    # ---- afterwards

    def _check(self, checkers: Sequence[Checker], options: CheckOptions) -> None:
        show_phase(self.progress, "checking")
        began = time.monotonic()
        record = self._record
        history = self._saved_history()
        record.read(history)
        record.interrupted = already = self.interrupt.is_set()
        limits = replace(
            options.limits,
            cancelled=lambda: self.cancel_checks.is_set() or (self.interrupt.is_set() and not already),
        )
        options = replace(options, limits=limits)
        record.audit = record.audit or validate(history)
        if history and not record.audit:
            record.checks = run_checkers(checkers, history, options)
        record.seconds["check"] = round(time.monotonic() - began, 3)

    def _saved_history(self) -> Sequence[Event]:
        path = self.folder / "history.jsonl"
        if not path.exists():
            return ()
        history = SavedHistory(path)
        if history.error is not None:
            self._record.audit = [history.error]
        return history

    def _report(self) -> None:
        """Save the results, then write the report from what was saved."""
        show_phase(self.progress, "reporting")
        record, began = self._record, time.monotonic()
        record.interrupted = self.interrupt.is_set()
        self._save_results()
        try:
            from rashomon.harness.report import make_report

            summary = make_report(self.folder)[1]
            record.headline, record.question = summary.headline, summary.question
        except Exception as error:  # the results are saved already
            _log.exception("no report")
            self._note(f"the report could not be written: {type(error).__name__}: {error}")
        record.seconds["report"] = round(time.monotonic() - began, 3)
        self._save_results()

    def _save_results(self) -> None:
        seconds, total = self._record.seconds, self._elapsed()
        seconds["total"] = total
        if self._last_operation is not None:
            seconds["after_last_operation"] = round(total - self._last_operation, 3)
        self.results = self._record.results()
        write_results(self.folder, self.results)

    def _note(self, sentence: str) -> None:
        _log.warning("%s", sentence)
        self._record.notes.append(sentence)

    def _elapsed(self) -> float:
        return round(time.monotonic() - self._began, 3)


def _must_follow_leader(spec: RunSpec, cluster: RealCluster) -> bool:
    """Whether the harness has to tell clients who leads. The replicas of described systems don't; a scenario names replicas."""
    is_asked = spec.clients.mode == "leader" and spec.scenario is None
    return is_asked and is_described(spec.system.name) and cluster.leader_role is not None


def _most_open_files(replicas: int, clients: int) -> int:
    """Return how many files the process of the proxies may need at most: it has both ends of every connection."""
    between_replicas = replicas * (replicas - 1)
    return 64 + 2 * clients * replicas + 5 * between_replicas


def _execute_in_thread(execution: _Run, interrupt: threading.Event) -> None:
    """Execute the run in a thread of its own, so that Ctrl-C can't stop it half way through the clean-up."""
    ended = threading.Event()

    def execute() -> None:
        try:
            execution.execute()
        finally:
            ended.set()

    thread = threading.Thread(target=execute, name="run")
    thread.start()
    interrupted_twice = False
    # Not `thread.join()`: before Python 3.13, after an interrupted `join` a running thread counts as ended.
    while not ended.is_set():
        try:
            # With a limit: Python handles signals in this thread alone, and one that another thread took doesn't wake it.
            ended.wait(_SIGNAL_SECONDS)
        except KeyboardInterrupt:
            if interrupt.is_set():
                execution.cancel_checks.set()
                interrupted_twice = True
            interrupt.set()
    thread.join()
    if interrupted_twice:
        raise KeyboardInterrupt


@contextmanager
def _logging_to(path: Path) -> Iterator[None]:
    """Write the log messages of harness and faults into the file, until the end of the block."""
    handler = _QuietHandler(path, encoding="utf-8")
    handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    loggers = [logging.getLogger(name) for name in ("rashomon.harness", "rashomon.faults")]
    levels = [logger.level for logger in loggers]
    for logger in loggers:
        logger.addHandler(handler)
        logger.setLevel(logging.INFO)
    try:
        yield
    finally:
        for logger, level in zip(loggers, levels, strict=True):
            logger.removeHandler(handler)
            logger.setLevel(level)
        with suppress(OSError):
            handler.close()


class _QuietHandler(logging.FileHandler):
    def handleError(self, record: logging.LogRecord) -> None:
        """Print no traceback when the log can't be written: if the disk is full, the run reports that itself."""


def _file_name(name: str) -> str:
    """Return the name with characters that are safe in file names: `multi-paxos-register-everything-seed-1`."""
    words = re.sub(r"[^A-Za-z0-9._-]+", "-", name).strip("-.")
    return words[:_MAX_NAME_LENGTH].rstrip("-.") or "run"


def _make_unique(parent: Path, name: str) -> Path:
    """Make a folder of that name; if it exists, with a number appended."""
    number = 1
    while True:
        folder = parent / (name if number == 1 else f"{name}-{number}")
        try:
            folder.mkdir()
            return folder
        except FileExistsError:
            number += 1


def _point_latest(results: Path, folder: Path) -> None:
    """Let the link `results/latest` point to the folder. Where links can't be made, there is none."""
    latest = results / "latest"
    fresh = results / f".latest-{os.getpid()}-{threading.get_ident()}"
    with suppress(OSError):
        if latest.exists() and not latest.is_symlink():
            return
        fresh.symlink_to(folder.relative_to(results))
        fresh.replace(latest)
