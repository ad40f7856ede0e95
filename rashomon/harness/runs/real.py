"""Executes a run on real replicas: starts the cluster, runs the phases, and saves the logs.

Whatever only some runs do is a part (`engine/run_part.py`).
"""

from __future__ import annotations

import math
import secrets
import shutil
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.client_observations import shared_state
from rashomon.checking.checkers.run.conditions import CALLS_WORKED, STAYED_INSIDE, condition_event
from rashomon.checking.checkers.run.fault_evidence import bypassed_faults
from rashomon.checking.checkers.run.liveness import STALL_IN_LOGS, observation
from rashomon.checking.history.events import HistoryWriter
from rashomon.checking.history.faults import find_injections
from rashomon.common.errors import RashomonError, announce
from rashomon.common.fault_catalog import fault_traits
from rashomon.faults.cluster import ClusterError
from rashomon.faults.services import targets_of
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.disks.async_io import AsyncIoLimits
from rashomon.harness.clusters.failed_starts import program_logs
from rashomon.harness.clusters.machine_usage import free_memory
from rashomon.harness.clusters.networks.outside import describe_unobserved
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.clusters.rescued_logs import rescuing_logs_to
from rashomon.harness.diagnosis.acceptance.run import reviser_of_final_reads
from rashomon.harness.diagnosis.log_summary import describe_stall_from_logs
from rashomon.harness.engine.idle_time import PhasesWithoutIdleTime
from rashomon.harness.engine.monitor import (
    Leaders,
    append_samples,
    log_samples,
    monitor_replicas,
    sample_log_sizes,
    simultaneous_leaders,
)
from rashomon.harness.engine.ordering import step_order
from rashomon.harness.engine.phase_inputs import KnownDamage, PhaseControls, PhaseEnvironment
from rashomon.harness.engine.phases import Phases, ProgressDisplay, show_phase
from rashomon.harness.engine.recent_writes import RecentWrites
from rashomon.harness.engine.request_steps import RequestStepPhases
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.engine.watched_triggers import triggered_streams
from rashomon.harness.extensions import (
    load_part,
    workload_extension,
)
from rashomon.harness.runs.kept_data import save_data
from rashomon.harness.runs.parts import parts_of
from rashomon.harness.runs.product_version import product_versions
from rashomon.harness.runs.real_part import RealRunPart, StartedRun
from rashomon.harness.runs.results import RunRecord, saved_statuses
from rashomon.harness.runs.violation_watch import ViolationDisplay, ViolationWatch
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.abilities import describe_lost_resources
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.interception import interceptions_of
from rashomon.harness.systems.own_errors import INTERRUPTED_CALL, describe_own_error
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.client_process import Task
from rashomon.harness.workloads.workload import Workload

CreateCluster = Callable[[str, int, System], RealCluster]
Observe = Callable[[RealCluster], Task[None]]
"""A function that creates a task to observe a real cluster, from the start of the clients to the end of the final reads."""
MakePhases = Callable[..., Phases]
"""The class `Phases`, or a function with the same parameters that creates an instance of a subclass."""


def create_cluster(kind: str, replicas: int, system: System) -> RealCluster:
    from rashomon.harness.clusters.kinds import make_cluster  # unavailable on Windows, which can only simulate

    return make_cluster(kind, replicas, system)


@dataclass
class RealRun:
    """The steps of a run that are specific to a real cluster."""

    record: RunRecord
    progress: ProgressDisplay
    interrupt: threading.Event
    create: CreateCluster
    observe: Observe | None
    make_phases: MakePhases = Phases
    known_damage: KnownDamage | None = None

    def __post_init__(self) -> None:
        self.spec = self.record.spec
        self.directory = self.record.directory
        self._stalled_since: int | None = None
        self._is_traced = False

    def execute(self, workload: Workload, history: HistoryWriter) -> None:
        show_phase(self.progress, "setting up")
        spec = self.spec
        system = make_system(spec.system.name, spec.system.options, spec.machine, spec.system.bugs)
        self.record.product_versions = product_versions(spec)
        system.parts = spec.part_by_replica if spec.parts else {}
        self._parts = parts_of(spec, system)
        self._real_parts = [part for part in self._parts if isinstance(part, RealRunPart)]
        for part in self._real_parts:
            part.before_start()
        cluster = self._create_cluster(system)
        if cluster.is_kept:
            system = cluster.system
        with rescuing_logs_to(self.directory / "logs"), cluster:
            self.record.proxy = cluster.network.proxy_server
            if cluster.restriction:
                self.record.note(cluster.restriction)
            if self.interrupt.is_set():
                return
            runtime = ThreadRuntime(self.interrupt, partial(cluster.connect, spec.clients.timeout_seconds))
            started = StartedRun(self.record, cluster, workload, history, runtime, self.interrupt, self.known_damage)
            for part in self._real_parts:
                part.started = started
                part.system = system
            try:
                cluster.begin_run(secrets.token_hex(8), spec.seed)
                if interface := system.client_interface:
                    servers = cluster.serving_replicas
                    self.record.product_versions |= interface.server_versions(servers, cluster.client)
                for part in self._real_parts:
                    part.after_start()
                self._run_phases(started, self._create_phases(started, system))
                self._record_notes(cluster, system, history)
            finally:
                self._stop(started, system)
        for note in cluster.host.shutdown_notes:
            self.record.note(note)

    def _create_cluster(self, system: System) -> RealCluster:
        """Return a cluster that has not started, and is prepared for the run's faults."""
        spec = self.spec
        self._is_traced = spec.needs_sync_tracing and system.enable_sync_tracing()
        skews_clocks = any(fault_traits(name).skews_clocks for name in spec.allowed_faults)
        system.expects_clock_faults = spec.interactive or skews_clocks  # interactive faults are not known in advance
        has_points = bool(spec.nemesis.point_streams)
        has_disk_faults = any(fault_traits(name).intercepts_disk_calls for name in spec.allowed_faults)
        system.expects_disk_faults = has_disk_faults or has_points or self._is_traced
        system.interceptions = interceptions_of(spec, system.services(spec.replicas))
        allow_open_files(_max_open_files(spec.replicas, spec.clients.concurrency))
        cluster = self.create(spec.cluster, spec.replicas, system)
        if (disks := cluster.host.real_disks) is not None:
            disks.async_io = AsyncIoLimits.of_faults(spec.allowed_faults, spec.loses_power, has_points)
            disks.is_setup_synced = spec.synced_setup
            disks.synced_names = tuple(spec.accepted_files if spec.synced_files is None else spec.synced_files)
            if system.client_interface is not None:
                disks.restart_archive = self.record.restart_archive
        if system.traits.runs_scripts:
            cluster.scripts.interrupt = self.interrupt
        return cluster

    def _create_phases(self, started: StartedRun, system: System) -> Phases:
        spec = self.spec
        cluster = started.cluster
        history = started.history
        follows_leader = _must_follow_leader(spec, system, cluster)
        leaders = Leaders(cluster, started.observed_leaders) if follows_leader or spec.skip_idle_time else None
        write_samples = partial(append_samples, self.directory / "statuses.jsonl")
        # In a flow, the statements of a health check would pass for the application's polls.
        sends_requests = not started.workload.runs_flows or bool(cluster.leader_role)
        monitoring = monitor_replicas(
            cluster, history, write_samples, leaders=leaders, sends_requests=sends_requests, on_death=started.death.set
        )
        started.watch = ViolationWatch(spec, self.directory / "history.jsonl", self._violation_display(cluster))
        if cluster.promotions:
            cluster.promotions.reader_of_recent_keys = partial(RecentWrites, cluster, started.workload, history)

        def have_all_exited() -> bool:
            return started.death.is_set() and not system.traits.is_embedded and cluster.have_all_exited()

        environment = PhaseEnvironment(
            cluster,
            history,
            started.runtime,
            monitoring,
            leaders if follows_leader else None,
            self._is_traced,
            have_all_exited,
            partial(_free_bytes, cluster),
        )
        controls = PhaseControls(
            order=step_order(spec, cluster),
            known_damage=self.known_damage,
            revise=reviser_of_final_reads(spec, history.recorded, partial(saved_statuses, self.directory)),
        )
        return self._choose_phases(started, leaders)(spec, started.workload, environment, controls, self.progress)

    def _run_phases(self, started: StartedRun, phases: Phases) -> None:
        cluster = started.cluster
        history = started.history
        run = phases.active_run

        def is_enough() -> bool:
            if cluster.network.blocked_connections():
                return True
            # The name of an anomaly can still change during the final reads. If the case expects a specific anomaly, a
            # violation therefore ends only the work phase early, and the later phases run in full.
            return started.watch.ends_run and not (self.spec.expected_anomalies and phases.seconds["work"] is not None)

        run.end_conditions.append(is_enough)
        setup = self.record.elapsed()
        try:
            if not self.interrupt.is_set():
                history.start_clock()
                write_times = partial(append_samples, self.directory / "log-times.jsonl")
                run.background_tasks().start("log times", sample_log_sizes(cluster, history, write_times))
                observers = run.background_tasks()
                if self.observe is not None:
                    observers.start("observer", self.observe(cluster))
                phases.run(self._parts, triggered_streams(self.spec, cluster, history))
                observers.stop()  # the requests of the parts do not belong to the workload
            for part in self._real_parts:
                part.after_phases(run)
        except (ClusterError, RashomonError):
            if not cluster.network.blocked_connections():  # otherwise the error is only a consequence
                raise
        finally:
            started.watch.stop()
            phases.clean_up()
            if started.watch.ends_run:
                self.record.note(f"the run ended at its first violation, after {phases.seconds['work']:.1f} s")
            self._stalled_since = phases.stalled_since
            first, last = phases.clients.outcomes.first_ok_at, phases.clients.outcomes.last_return_at
            self.record.last_operation = None if last is None else setup + last / 1e9
            first_operation = None if first is None else round(setup + first / 1e9, 3)
            self.record.seconds["setup"] = round(max(0, setup - started.seconds_outside_setup), 3)
            self.record.seconds.update(phases.seconds, first_operation=first_operation)

    def _record_notes(self, cluster: RealCluster, system: System, history: HistoryWriter) -> None:
        if system.expects_clock_faults or system.expects_disk_faults:
            cluster.host.check_helpers()
        if shared := system.shared_by_clients():
            history.append(shared_state(shared))
        if system.traits.roles_come_from_client:
            self._note_leaders(history)
        for note in cluster.host.notes():
            self.record.note(note)

    def _stop(self, started: StartedRun, system: System) -> None:
        """Collect what would be lost when the cluster stops."""
        show_phase(self.progress, "stopping")
        cluster = started.cluster
        history = started.history
        started.stopped_ns = time.monotonic_ns()
        self._record_outside_uses(cluster, history)
        self._save_logs(cluster, history)
        self._record_own_errors(cluster, system, history)
        self._explain_stall(cluster, history)
        for part in self._real_parts:
            part.after_stop()
        save_data(cluster, self.record)

    def _violation_display(self, cluster: RealCluster) -> Callable[[CheckResult], None] | None:
        display = self.progress
        if not isinstance(display, ViolationDisplay):
            return None

        def show(result: CheckResult) -> None:
            if not cluster.network.blocked_connections():
                display.violation(result)

        return show

    def _record_own_errors(self, cluster: RealCluster, system: System, history: HistoryWriter) -> None:
        errors = list(cluster.host.own_errors)
        if system.expects_disk_faults:
            errors.append(INTERRUPTED_CALL)
        problem = describe_own_error(self.directory / "logs", errors) or describe_lost_resources(system)
        if not problem and system.expects_disk_faults:
            problem = _interruption_in_log_files(cluster)
        if problem:
            history.append(condition_event(CALLS_WORKED, problem))

    def _record_outside_uses(self, cluster: RealCluster, history: HistoryWriter) -> None:
        if blocked := cluster.network.blocked_connections():
            history.append(condition_event(STAYED_INSIDE, blocked))
        if bypass := cluster.network.describe_bypass():
            history.append(bypassed_faults(bypass))
        for note in describe_unobserved(cluster.network.outside_uses()):
            announce(note)
            self.record.note(note)

    def _choose_phases(self, started: StartedRun, leaders: Leaders | None) -> MakePhases:
        if self.spec.has_request_steps:
            return RequestStepPhases
        if self.make_phases is not Phases:
            return self.make_phases
        if path := workload_extension(self.spec.workload.name).phases:
            phases: type[Phases] = load_part(path)
            return phases
        keeps_schedule = self.spec.scenario is not None or self.spec.require or self.spec.nemesis.point_streams
        if self.spec.skip_idle_time and not keeps_schedule and leaders is not None:
            return partial(
                PhasesWithoutIdleTime,
                leaders=leaders,
                has_violation=started.has_new_violation,
                has_crashed=started.death.is_set,
            )
        return Phases

    def _note_leaders(self, history: HistoryWriter) -> None:
        """Add a note if several replicas claimed to be the leader at once. A fault may then have hit the wrong leader."""
        samples = []
        with suppress(OSError):
            samples = saved_statuses(self.directory)
        if not (leaders := simultaneous_leaders(samples)):
            return
        first_fault_ns = min((fault.begun_at for fault in find_injections(history.recorded())), default=math.inf)
        claim = f"{', '.join(leaders)} reported being the leader at the same time"
        consequence = "so a fault that targets the leader may hit any of them"
        if simultaneous_leaders(sample for sample in samples if sample["time"] < first_fault_ns):
            advice = "if there can be only one leader, fix the client's `role` method"
            self.record.note(f"{claim}, as in a sharded system, {consequence}; {advice}")
        else:
            self.record.note(f"{claim}, but only since the faults began, {consequence}")

    def _save_logs(self, cluster: RealCluster, history: HistoryWriter) -> None:
        """Save the replicas' logs and the state of the network, which are lost when the cluster stops."""
        logs = self.directory / "logs"
        try:
            self.record.tainted = cluster.network.tainted
            logs.mkdir(exist_ok=True)
            written = cluster.save_logs(logs)
            if times := {replica: written[replica] for replica in targets_of(cluster) if replica in written}:
                append_samples(self.directory / "log-times.jsonl", log_samples(times, history))
        except (OSError, ClusterError) as error:
            self.record.note(f"the replicas' logs could not be saved: {error}")

    def _explain_stall(self, cluster: RealCluster, history: HistoryWriter) -> None:
        """If the cluster stalled, record likely causes in the history: what the replicas logged then, and a full disk."""
        if self._stalled_since is None:
            return
        with suppress(OSError):
            if line := describe_stall_from_logs(self.directory, cluster.known_members, self._stalled_since):
                history.append(observation(STALL_IN_LOGS, line))
            if directory := cluster.directory_on_full_disk():
                size = f"the logs have {sum(cluster.log_sizes().values()) / 1e6:,.0f} MB"
                history.append(
                    observation(STALL_IN_LOGS, size, doubt=f"the disk of {directory} is full: free some space")
                )


def _must_follow_leader(spec: RunSpec, system: System, cluster: RealCluster) -> bool:
    """Return whether the harness must track the leader for the clients.

    This is needed if clients should use the leader, but replicas do not redirect them, as with external systems. It is
    not needed in a scenario, which names the replica of each operation.
    """
    wants_leader = spec.clients.mode == "leader" and spec.scenario is None
    return wants_leader and not system.traits.redirects_to_leader and cluster.leader_role is not None


def _interruption_in_log_files(cluster: RealCluster) -> str | None:
    """Look for an interrupted call in the logs that local replicas have written in their directories."""
    with suppress(ClusterError, OSError):  # the files are in containers, or are being removed
        for replica in cluster.replicas:
            for _, text in program_logs(cluster.host.paths(replica)[1]):
                if match := INTERRUPTED_CALL.pattern.search(text):
                    return INTERRUPTED_CALL.describe(replica, match)
    return None


def _free_bytes(cluster: RealCluster) -> float:
    """Return the smaller of the free disk space and the free memory. A store, or /tmp, may keep its data in memory."""
    memory = free_memory()
    free = math.inf if memory is None else memory
    with suppress(OSError, ClusterError):
        free = min(free, shutil.disk_usage(cluster.host.paths(cluster.replicas[0])[0].parent).free)
    return free


def _max_open_files(replicas: int, clients: int) -> int:
    """Return an upper bound for the open files of the proxy process, which holds two sockets for every connection."""
    between_replicas = replicas * (replicas - 1)
    return 64 + 2 * clients * replicas + 5 * between_replicas
