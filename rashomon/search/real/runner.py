"""Executes the runs that a search in real systems chooses, one at a time or several at once."""

from __future__ import annotations

import logging
import math
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path

from pebble import ProcessExpired

from rashomon.checking.checkers.limits import usable_cores
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.response_forms import as_flow_yaml
from rashomon.checking.history.scenes import SCENE_SECONDS
from rashomon.common.errors import BadInput, RunFailed
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import periodically
from rashomon.harness.clusters.used_files import why_no_tracing
from rashomon.harness.engine.phases import ProgressDisplay
from rashomon.harness.runs.directories import make_results_directory, make_run_directory
from rashomon.harness.runs.measurement import Measurement, NotServing, write_function
from rashomon.harness.runs.real import CreateCluster, create_cluster
from rashomon.harness.scenes.levels import OVERTIME_FACTOR, required_levels
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.measured import FAILOVER_LIMIT_SECONDS, Measured
from rashomon.harness.workloads import WORKLOADS, stated_options
from rashomon.search.budget import ExplorationBudget
from rashomon.search.capacity import Capacity
from rashomon.search.executor import Caller, RemoteCallFailed, RemoteExecutor, WorkersLost, as_rashomon_error
from rashomon.search.real.choice import Load
from rashomon.search.real.display import SearchDisplay
from rashomon.search.real.execution import RunRequest, execute
from rashomon.search.real.findings import damage_of, known_damage, new_damage
from rashomon.search.real.loaded_files import (
    OBSERVED_SECONDS,
    directory_to_observe,
    observe_files,
    select_loaded_files,
    select_project_files,
)
from rashomon.search.real.machines import ClusterMachines, LocalMachine, RemoteMachines
from rashomon.search.real.outcomes import (
    after_announcement,
    crash_in_value_test,
    discount_own_clients,
    outcome_of,
)
from rashomon.search.real.pattern_search import with_verdict
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import DEFAULT_FAULTS
from rashomon.search.real.preliminary import PreliminaryCluster
from rashomon.search.real.resume import comparison_trials, save_state
from rashomon.search.real.schedule import is_ending
from rashomon.search.real.search import Search
from rashomon.search.real.subject import load_entry
from rashomon.search.real.time_limit import TimeLimit, is_repeat
from rashomon.search.real.trials import RunOutcome, Trial
from rashomon.search.worker_processes import WorkerProcesses

_MAX_CONSECUTIVE_FAILURES = 3
_MAX_CLUSTERS_PER_CORE = 4
_MAX_THREADS = 4096  # each waits for one run, and starts on demand
_SLOW_START_SECONDS = 5.0
_RUNS_BEFORE_ESTIMATE = 3
_SIGNAL_SECONDS = 0.25  # the maximum delay before Ctrl-C is noticed
_LAST_READS_SECONDS = 6.0
"""How long before the end of the time a run stops waiting for missing data."""

_log = logging.getLogger(__name__)

_SHARE = 0.1
_MIN_MINUTES = 1
_SECONDS_PER_RUN = 15
"""What a run is worth if the budget is a number of runs."""
_MAX_SECONDS = 3600


@dataclass
class SearchRunner:
    """Executes the runs of one invocation, and saves and shows their outcomes."""

    display: SearchDisplay
    search: Search
    budget: ExplorationBudget
    directory: Path
    results: Path
    interrupt: threading.Event
    client_bugs: Mapping[str, str]
    jobs: int | None
    """The user's limit on the number of clusters, if any."""
    remote: RemoteExecutor | None = None
    """The machines that execute all runs except those that must be alone."""
    preliminary: PreliminaryCluster = field(default_factory=PreliminaryCluster)
    """The cluster of the client's check, if it is still running."""
    began: float = field(default_factory=time.monotonic)
    """The start of the command."""
    keep_findings: Callable[[], None] = field(kw_only=True)
    """Copies the findings' runs into `directory`. It is called before a saved state refers to a new run."""

    def __post_init__(self) -> None:
        self._time = TimeLimit(self.budget.minutes, self.began)
        self._is_time_up = False
        self._runs_overtime = False
        """Whether the only run of the invocation does not fit into the time."""
        self._findings_before = len(self.search.state.findings)
        self._seconds_before = self.search.state.seconds
        self._new_runs = 0
        self._scene_runs = 0
        self._failures = 0
        self._has_timed_runs = False
        self._watched_subjects: set[int] = set()
        self._prepared_subjects: set[int] = set()
        """The systems whose runs the machines may execute."""
        self._capacity = Capacity(self.jobs or _MAX_CLUSTERS_PER_CORE * usable_cores())
        self._workers = WorkerProcesses()
        self._machines: ClusterMachines = LocalMachine(self._workers, self._capacity, self.search)
        if self.remote:
            self._machines = RemoteMachines(self.remote, self.search)
        self._worker_error: Exception | None = None
        self._lock = threading.Lock()  # guards the search and the display
        self._cancel_checks = threading.Event()

    def run(self) -> int:
        """Execute runs until the budget is used up. Return the number of failed runs in a row if they fail the search,
        or 0.

        However short the time is, one run is executed, so that earlier invocations never decide the verdict alone.
        The runs of flows share the time, and end with it.
        """
        self._save()
        self.search.repeats.regressions += comparison_trials(self.search, 0)
        with (
            self._capacity.measuring(),
            closing(self._workers),
            periodically(self._watch_time, _SIGNAL_SECONDS, "time limit"),
        ):
            if not self.search.confirmations.pending:  # a doubt may need all the time
                self._measure_systems()
                self._play_scenes()
            while trial := self._next_trial([]):
                self._note_loaded_files(trial)
                self.preliminary.close()
                self._machines.prepare(trial, Caller(self.display.notice, self.interrupt, cancel_checks=self.interrupt))
                self._prepared_subjects.add(trial.subject)
                if self._wants_other_clusters(trial):
                    self._run_together()
                else:
                    self._run_alone(trial)
        if self._is_time_up:
            self.interrupt.clear()
        self._record_check_violations()
        self.search.confirmations.postpone()
        self._save()
        if self._worker_error and not self.interrupt.is_set():
            raise self._worker_error
        have_all_failed = self._failures == self._new_runs < len(self.search.state.runs)
        return self._failures if have_all_failed or self._failures >= _MAX_CONSECUTIVE_FAILURES else 0

    def _save(self) -> None:
        save_state(self.directory, self.search.state, self.search.subjects)

    def _record_check_violations(self) -> None:
        """Count the check of a client as a run unless the search has found the same without faults. Repeats keep its load."""
        search = self.search
        for case, result in self.preliminary.violations:
            number = [subject.cases[0].system.name for subject in search.subjects].index(case.system.name)
            choice = search.subjects[number].new_choice(case.workload.name, stated_options(case.workload), case.seed)
            load = Load(case.clients.concurrency, case.clients.rate_per_second)
            trial = Trial("client check", number, replace(choice, load=load, seconds=case.duration_seconds))
            outcome = outcome_of(trial, case, result, ())
            findings = search.state.distinct_real_findings().values()
            known = (damage for finding in findings if finding.subject == number for damage in finding.sightings)
            if all(damage.faults for damage in known) or new_damage(search.state, trial, damage_of(trial, outcome)):
                self.display.title(trial)
                self._record(trial, outcome)

    def _measure_systems(self) -> None:
        for plan in self.search.plans:
            has_time = self._seconds_left >= FAILOVER_LIMIT_SECONDS and not self.interrupt.is_set()
            if has_time and not plan.learned.measured and can_be_measured(plan):
                self.display.remark(f"Measuring {plan.subject.name}, because its description has no `measured` ...")
                try:
                    measured = measure(plan, self.preliminary, self.interrupt)
                except ClusterError as error:
                    self.display.remark(f"Nothing was measured, so faults have their usual lengths: {error}")
                    continue
                plan.learned.adopt(measured)
                self._save()
                self.display.remark(f"To save that time, add `measured: {as_flow_yaml(measured.as_keys)}`")

    def _play_scenes(self) -> None:
        for trial in scene_trials(self.search, self.budget):
            if not self.interrupt.is_set() and self.search.needed_seconds(trial) <= self._seconds_left:
                self._note_loaded_files(trial)
                self.preliminary.close()
                self._run_alone(trial)
                self._scene_runs += 1

    def _note_loaded_files(self, trial: Trial) -> None:
        """Store which files the system of a run loads, unless the search knows that. If the replicas cannot be watched,
        the project's files stand in, and the next invocation tries again.
        """
        loaded = self.search.state.loaded_files
        here = directory_to_observe(self.search.subjects[trial.subject])
        is_known = trial.subject in loaded and loaded[trial.subject].is_observed
        if here is None or is_known or trial.subject in self._watched_subjects:
            return
        self._watched_subjects.add(trial.subject)
        if problem := why_no_tracing():
            self.display.remark(f"A change of programs outside the project will go unnoticed: {problem}")
            used = None
        else:
            plan = self.search.plans[trial.subject]
            with self.display.progress(trial, OBSERVED_SECONDS) as progress:
                used = observe_files(plan, trial.choice, self.preliminary, progress, self.interrupt)
        if used:
            loaded[trial.subject] = select_loaded_files(used, here, self.results)
        else:
            loaded[trial.subject] = select_project_files(here, self.results)

    @property
    def _seconds_left(self) -> float:
        state = self.search.state
        subjects = self.search.subjects
        may_check_client = any(
            subjects[finding.subject].system.traits.needs_client_check
            for number, finding in state.real_findings.items()
            if number >= self._findings_before
        )
        seconds = self._time.seconds_for_runs(state, may_check_client)
        if self.budget.minutes:
            seconds -= self.search.flows.reserved_share * self._time.seconds
        return seconds

    def _watch_time(self) -> None:
        """Interrupt the runs at the time limit, unless the invocation would then have none. A flow has its own deadline."""
        if self._new_runs and self._has_timed_runs and self._seconds_left <= 0 and not self.interrupt.is_set():
            self._is_time_up = True
            self.interrupt.set()

    def _next_trial(self, running: Sequence[Trial]) -> Trial | None:
        has_ended = self.interrupt.is_set() or self._worker_error or (self._runs_overtime and self._new_runs)
        if self._failures >= _MAX_CONSECUTIVE_FAILURES or has_ended:
            return None
        started = self._new_runs + len(running)
        if started >= (self.budget.runs or math.inf):
            repeat = self.search.confirmations.after_budget()
            return repeat if repeat and self.search.needed_seconds(repeat) <= self._seconds_left else None
        choose = partial(self.search.next_trial, running, is_budget_ending=self._is_budget_ending(started))
        trial = choose(seconds_left=self._seconds_left, seconds_for_repeats=self._time.seconds_for_repeats(running))
        if started or not self.budget.minutes:
            return trial
        # A doubt that never fits would keep all later invocations from passing.
        doubts = [*self.search.confirmations.pending, *self.search.rechecks.trials()]
        is_run = trial and trial.purpose != "values"
        return self._only_run(doubts[0] if doubts else trial if is_run else choose(may_add_episodes=False))

    def _only_run(self, trial: Trial | None) -> Trial | None:
        """Return the first run of the invocation, and say so if it cannot end in time."""
        if trial and (seconds := self.search.needed_seconds(trial)) > self._seconds_left and not self._runs_overtime:
            self._runs_overtime = True
            self.display.remark(
                f"The first run may take {seconds:.0f} s and does not fit into {self.budget.minutes:g} min, so it is the only "
                "one. Raise --minutes for more."
            )
        return trial

    def _is_budget_ending(self, started: int) -> bool:
        return is_ending(self._time.used_seconds / 60, self.budget.minutes) or is_ending(started, self.budget.runs)

    def _wants_other_clusters(self, trial: Trial) -> bool:
        """Return whether further runs could overlap with a run. The first run measures the undisturbed system."""
        has_more_runs = self._new_runs + 1 < (self.budget.runs or math.inf)
        is_first = self._new_runs == self._scene_runs
        return self._may_overlap(trial) and self._capacity.limit > 1 and not is_first and has_more_runs

    def _may_overlap(self, trial: Trial) -> bool:
        return trial.may_share_machine and self.search.subjects[trial.subject].has_movable_clusters

    def _run_alone(self, trial: Trial) -> None:
        self.display.title(trial)
        self._capacity.add_cluster()
        outcome = self._execute(trial, is_alone=True)
        self._capacity.remove_cluster()
        if outcome.setup_seconds >= _SLOW_START_SECONDS:
            self._capacity.formation_seconds = outcome.setup_seconds
        self._finish(trial, outcome)

    def _run_together(self) -> None:
        """Start runs whenever the machine has room, until the search asks for a run that needs the machine for itself."""
        running: dict[Future[RunOutcome], Trial] = {}
        overlapping: set[Future[RunOutcome]] = set()
        with (
            self.display.running(running.values()),
            ThreadPoolExecutor(_MAX_THREADS) as pool,
            self._cancelling_checks(),
        ):
            may_start = True
            while running or may_start:
                if may_start and self._machines.has_room(len(running)):
                    trial = self._next_trial([*running.values()])
                    if trial and self._may_overlap(trial) and trial.subject in self._prepared_subjects:
                        self._capacity.add_cluster()
                        running[pool.submit(copy_context().run, self._execute, trial, False)] = trial
                        overlapping.update(running if len(running) > 1 or self._machines.has_unknown_load else ())
                    else:
                        may_start = False
                    continue
                for future in wait(running, _SIGNAL_SECONDS, FIRST_COMPLETED).done:
                    self._finish_shared(running.pop(future), future, has_overlapped=future in overlapping)
                    overlapping.discard(future)
                    may_start = True

    @contextmanager
    def _cancelling_checks(self) -> Iterator[None]:
        """Pass a second Ctrl-C on to the runs in other processes."""
        try:
            yield
        except KeyboardInterrupt:
            self._cancel_checks.set()
            raise

    def _finish_shared(self, trial: Trial, future: Future[RunOutcome], has_overlapped: bool) -> None:
        self._capacity.remove_cluster()
        try:
            outcome = future.result()
        except Exception as error:
            self._fail_later(error)
            return
        with self._lock:
            if has_overlapped:
                outcome = self.search.confirmations.discount(trial, outcome)
            self.display.title(trial)
            self._finish(trial, outcome)

    def _fail_later(self, error: Exception) -> None:
        """Start no further run, and raise the error when the current runs have been recorded."""
        self._worker_error = RunFailed(f"{error}: the search is saved") if isinstance(error, WorkersLost) else error

    def _finish(self, trial: Trial, outcome: RunOutcome) -> None:
        if self.search.with_fewer_clients(trial, outcome):
            outcome = discount_own_clients(outcome)
        if trial.purpose != "values":
            self._record(trial, outcome)
            return
        if not self.interrupt.is_set():
            self.search.record(trial, outcome)
            self._save()
            self.display.acceptance(outcome)
        if crash := crash_in_value_test(outcome):
            self.display.title(with_verdict(trial))
            self._record(with_verdict(trial), crash)

    def _execute(self, trial: Trial, is_alone: bool) -> RunOutcome:
        began = self._time.used_seconds
        with self._lock:
            request = self._request(trial)
            self._has_timed_runs = trial.purpose != "flow"
        seconds = request.case.duration_seconds
        if trial.purpose == "flow":
            runs_left = (self.budget.runs or math.inf) - self._new_runs
            make_phases, allowed_seconds = self.search.flows.share_time(trial, self._seconds_left, runs_left)
            request = replace(request, make_phases=make_phases)
            seconds = min(seconds, allowed_seconds)
        announced = threading.Event()

        def show(result: CheckResult) -> None:
            announced.set()
            with self._lock:
                self.display.early_violation(trial, result, is_alone)

        with self.display.progress(trial, seconds, is_alone, show if request.shows_violation else None) as progress:
            if is_alone:
                outcome = execute(
                    request, progress, self.interrupt, self._cancel_checks, self.display.announced_findings
                )
            else:
                outcome = self._execute_in_worker(request, progress, announced)
        with self._lock:
            self._time.used_by_repeats += self._time.used_seconds - began if is_repeat(trial) else 0.0
        if announced.is_set() and self._is_time_up and outcome.verdict == "unknown":  # its check was cancelled
            outcome = replace(outcome, failed_after_violation=True)
        return replace(after_announcement(outcome), was_announced=is_alone) if announced.is_set() else outcome

    def _execute_in_worker(
        self, request: RunRequest, progress: ProgressDisplay, announced: threading.Event
    ) -> RunOutcome:
        caller = Caller(lambda report: report.show(progress), self.interrupt, self._cancel_checks)
        try:
            return self._machines.execute(request, caller)
        except (ProcessExpired, RemoteCallFailed) as error:
            return RunOutcome("failed", str(as_rashomon_error(error)), str(request.directory))
        except (BadInput, WorkersLost) as error:
            if not announced.is_set():
                raise
            self._fail_later(error)
            return RunOutcome("failed", str(error), str(request.directory))

    def _request(self, trial: Trial) -> RunRequest:
        entry = {**self.search.campaign_of(trial), "absent_without_faults": list(trial.absent_without_faults)}
        (case,) = load_entry(entry)
        if trial.purpose == "values":  # not among the runs with a verdict
            directory = make_results_directory(self.directory, "values", trial.words)
        else:
            directory = make_run_directory(self.results, case)
        client_bug = self.client_bugs.get(case.system.name)
        known = known_damage(self.search.state, trial)
        if not self._runs_overtime:
            known = known._replace(waits_until=time.time() + self._seconds_left - _LAST_READS_SECONDS)
        return RunRequest(trial, case, directory, known, client_bug)

    def _record(self, trial: Trial, outcome: RunOutcome) -> None:
        has_evidence = outcome.verdict == "violation" or outcome.doubted or outcome.failed_after_violation
        has_missing_data = self._is_time_up and outcome.set_aside == "missing"
        is_complete = self._is_time_up and outcome.verdict == "valid" and not outcome.was_interrupted
        if self.interrupt.is_set() and not (has_evidence or has_missing_data or is_complete):
            self.display.interruption(self._is_time_up)
            return
        search = self.search
        self._failures = self._failures + 1 if outcome.verdict == "failed" else 0
        self._new_runs += 1
        plan = search.plans[trial.subject]
        max_clients = plan.learned.max_clients
        findings_before = len(search.state.findings)
        search.record(trial, outcome)
        search.repeats.regressions += comparison_trials(search, findings_before)
        if has_evidence:
            self.keep_findings()
        search.state.seconds = round(self._seconds_before + self._time.used_seconds, 3)
        self._save()
        self.display.outcome(trial, outcome, plan, max_clients)
        if self._new_runs == _RUNS_BEFORE_ESTIMATE and not any(search.flows.trials()):  # a flow has no fixed length
            runs_left = self.budget.runs and self.budget.runs - self._new_runs
            minutes_left = self.budget.minutes and self._seconds_left / 60
            clusters = self._machines.expected_clusters()
            self.display.estimate(ExplorationBudget(runs_left, minutes_left), clusters)


def can_be_measured(plan: Plan) -> bool:
    """Return whether a system may have a failover that the search can cause, and that a probe can see."""
    subject = plan.subject
    system = subject.system
    if system.traits.is_attached or not (subject.workloads and write_function(system)):
        return False
    case = subject.cases[0]
    has_outages = any(subject.allowed(fault, {}) for fault in DEFAULT_FAULTS if fault_traits(fault).outage_phrase)
    may_be_application = subject.services.may_be_application and not system.leader_role
    return has_outages and case.replicas > 1 and not (case.cluster_kind.is_simulated or may_be_application)


def measure(plan: Plan, preliminary: PreliminaryCluster, interrupt: threading.Event) -> Measured:
    """Return the times of a system. Raises `ClusterError` if even a cluster without tracing cannot be measured."""
    case = plan.subject.case(plan.without_faults(plan.subject.first_workload))
    may_kill = plan.subject.allowed("kill", {}) is not None
    try:
        return _measure_on(preliminary.creator_for(case), case, preliminary.start_seconds, may_kill, interrupt)
    except ClusterError as error:
        was_traced = preliminary.is_traced
        preliminary.close()
        if interrupt.is_set() or not was_traced:
            raise
        _log.info("the traced cluster could not be measured: %s", error)
    return _measure_on(create_cluster, case, 0.0, may_kill, interrupt)


def _measure_on(
    create: CreateCluster, case: RunSpec, start_seconds: float, may_kill: bool, interrupt: threading.Event
) -> Measured:
    """Pause the leader until another replica takes over, and restart it. `start_seconds` is 0 for a new cluster."""
    system = make_system(case.system.name, case.system.options)
    system.parts = case.part_by_replica if case.parts else {}
    description = load_external_system(case.system.name).description
    began = time.monotonic()
    with create(case.cluster, case.replicas, system) as cluster:
        cluster.begin_run(secrets.token_hex(8), case.seed)
        measurement = Measurement(cluster, description, lambda activity: None, interrupt)
        measurement.form(start_seconds or time.monotonic() - began)
        if not measurement.healthy.takes_writes:
            raise ClusterError(f"no write succeeded ({measurement.write_error})")
        leader = measurement.fail_over()
        if interrupt.is_set():
            raise ClusterError("the measurement was interrupted")
        try:
            if may_kill:
                measurement.restart([leader or cluster.replicas[0]], is_clean=False)
            elif leader:
                cluster.resume(leader)
        except NotServing:  # the runs will show that
            cluster.is_kept = False
        return measurement.result


def scene_trials(search: Search, budget: ExplorationBudget) -> Iterator[Trial]:
    """Yield a run for each system with a level that scenes can check, unless its earlier scenes are about to be repeated."""
    if (budget.runs and budget.runs * _SHARE < len(search.plans)) or (budget.minutes or _MIN_MINUTES) < _MIN_MINUTES:
        return
    seconds = budget.minutes * 60 if budget.minutes else (budget.runs or 0) * _SECONDS_PER_RUN
    seconds = min(_SHARE * seconds / OVERTIME_FACTOR / len(search.plans), _MAX_SECONDS)
    repeats = chain(search.repeats.regressions, search.rechecks.trials())
    repeated = {trial.subject for trial in repeats if SCENE_SECONDS in trial.choice.workload_options}
    for number, plan in enumerate(search.plans):
        choices = (plan.without_faults(name) for name in plan.subject.workloads if WORKLOADS[name].has_transactions())
        choice = next((choice for choice in choices if _can_play(plan.subject.case(choice))), None)
        if choice and number not in repeated:
            options = {**choice.workload_options, SCENE_SECONDS: round(seconds, 1)}
            yield Trial(
                "scenes", number, replace(choice, workload_options=options, seed=choice.seed + search.state.run_count)
            )


def _can_play(case: RunSpec) -> bool:
    return bool(required_levels(case)) and not case.checks.checkers
