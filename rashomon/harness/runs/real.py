"""Executes a run on real replicas: starts the cluster, runs the phases, and saves the logs."""

from __future__ import annotations

import json
import math
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.faults.services import targets_of
from rashomon.harness.campaign.checks import checker_names
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.run.client_observations import misunderstanding, requests_sent, shared_state
from rashomon.harness.checkers.run.conditions import CALLS_WORKED, STAYED_INSIDE, condition_event
from rashomon.harness.checkers.run.fault_evidence import bypassed_faults
from rashomon.harness.checkers.run.invariants import BROKEN_INVARIANT, INVARIANTS_KEPT
from rashomon.harness.checkers.run.liveness import STALL_IN_LOGS, observation
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.disks.async_io import AsyncIoLimits
from rashomon.harness.clusters.failed_starts import program_logs
from rashomon.harness.clusters.machine_usage import free_memory
from rashomon.harness.clusters.networks.outside import describe_unobserved
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.clusters.rescued_logs import rescuing_logs_to
from rashomon.harness.diagnosis.acceptance.run import reviser_of_final_reads
from rashomon.harness.diagnosis.explanation.packets.received_writes import count_received_writes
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
from rashomon.harness.engine.point_triggers import PointStream
from rashomon.harness.engine.request_steps import RequestStepPhases
from rashomon.harness.engine.runtime import ThreadRuntime
from rashomon.harness.engine.watched_triggers import triggered_streams
from rashomon.harness.errors import RashomonError, announce
from rashomon.harness.extensions import (
    load_part,
    workload_extension,
)
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.files import write_atomically
from rashomon.harness.history.events import Event, HistoryWriter, harness_event
from rashomon.harness.history.faults import find_injections
from rashomon.harness.history.scenes import SCENE_SECONDS, SCENES
from rashomon.harness.history.trace import MAX_STEPS, Step
from rashomon.harness.invariants.recorded_actions import action_lines, check_recorded_actions
from rashomon.harness.report.trace_file import SENT_MESSAGES_FILE
from rashomon.harness.runs.client_probes import probe_clients
from rashomon.harness.runs.formation import Formation
from rashomon.harness.runs.kept_data import keeps_data, save_data
from rashomon.harness.runs.meaning_probe import find_misunderstanding
from rashomon.harness.runs.product_version import product_versions
from rashomon.harness.runs.results import RunRecord, saved_statuses
from rashomon.harness.runs.violation_watch import ViolationDisplay, ViolationWatch
from rashomon.harness.scenes.levels import OVERTIME_FACTOR, required_levels
from rashomon.harness.scenes.search import find_venue, search_levels
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.abilities import describe_lost_resources
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.interception import interceptions_of
from rashomon.harness.systems.own_errors import INTERRUPTED_CALL, describe_own_error
from rashomon.harness.systems.system import System
from rashomon.harness.workloads.client_process import Task
from rashomon.harness.workloads.workload import Workload
from rashomon.node.bugs import with_bugs
from rashomon.node.protocols import PROTOCOLS

_STOP_SECONDS = 5.0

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
        protocol = self.spec.system
        system = make_system(protocol.name, protocol.options, spec.machine, protocol.bugs)
        self.record.product_versions = product_versions(spec)
        system.parts = spec.part_by_replica if spec.parts else {}
        checks_invariants = spec.cluster_kind.runs_on_this_machine and "invariants" in checker_names(spec)
        if checks_invariants or (spec.cluster_kind.runs_on_this_machine and spec.scenario is not None):
            system.enable_action_log()
        self._is_traced = spec.needs_sync_tracing and system.enable_sync_tracing()
        is_interactive = spec.interactive  # its faults are not known in advance
        skews_clocks = any(fault_traits(name).skews_clocks for name in spec.allowed_faults)
        system.expects_clock_faults = is_interactive or skews_clocks
        has_points = bool(spec.nemesis.point_streams)
        has_disk_faults = any(fault_traits(name).intercepts_disk_calls for name in spec.allowed_faults)
        system.expects_disk_faults = has_disk_faults or has_points or self._is_traced
        system.interceptions = interceptions_of(spec, system.services(spec.replicas))
        allow_open_files(_max_open_files(spec.replicas, spec.clients.concurrency))
        cluster = self.create(spec.cluster, spec.replicas, system)
        if cluster.is_kept:
            system = cluster.system
        if (disks := cluster.host.real_disks) is not None:
            disks.async_io = AsyncIoLimits.of_faults(spec.allowed_faults, spec.loses_power, has_points)
            disks.is_setup_synced = spec.synced_setup
            disks.synced_names = tuple(spec.accepted_files if spec.synced_files is None else spec.synced_files)
            if system.client_interface is not None:
                disks.restart_archive = self.record.restart_archive
        if system.traits.runs_scripts:
            cluster.scripts.interrupt = self.interrupt
        with rescuing_logs_to(self.directory / "logs"), cluster:
            self.record.proxy = cluster.network.proxy_server
            if cluster.restriction:
                self.record.note(cluster.restriction)
            if self.interrupt.is_set():
                return
            try:
                self._run_phases(cluster, system, workload, history)
                if system.expects_clock_faults or system.expects_disk_faults:
                    cluster.host.check_helpers()
                if shared := system.shared_by_clients():
                    history.append(shared_state(shared))
                if system.traits.roles_come_from_client:
                    self._note_leaders()
                for note in cluster.host.notes():
                    self.record.note(note)
            finally:
                show_phase(self.progress, "stopping")
                until_ns = time.monotonic_ns()
                self._record_outside_uses(cluster, history)
                self._save_logs(cluster, history)
                self._record_own_errors(cluster, system, history)
                self._explain_stall(cluster, history)
                if checks_invariants:
                    self._check_recorded_actions(history, until_ns)
                if spec.scenario is not None:
                    _write_sent_messages(spec, self.directory, history.began_ns)
                save_data(cluster, self.record)
        for note in cluster.host.shutdown_notes:
            self.record.note(note)

    def _run_phases(self, cluster: RealCluster, system: System, workload: Workload, history: HistoryWriter) -> None:
        spec = self.spec
        cluster.begin_run(secrets.token_hex(8), spec.seed)
        self._ask_for_versions(cluster, system)
        runtime = ThreadRuntime(self.interrupt, partial(cluster.connect, spec.clients.timeout_seconds))
        formation = Formation(spec, cluster, runtime, self.record.elapsed()) if system.client_interface else None
        formed = formation.wait() if formation else None
        scene_seconds = spec.workload.options.get(SCENE_SECONDS, 0)
        scene_events = play_scenes(spec, cluster, self.directory, self.interrupt) if scene_seconds else []
        follows_leader = _must_follow_leader(spec, system, cluster)
        leaders = (
            Leaders(cluster, formation.roles.leaders if formation else list)
            if follows_leader or spec.skip_idle_time
            else None
        )
        write_samples = partial(append_samples, self.directory / "statuses.jsonl")
        # In a flow, the statements of a health check would pass for the application's polls.
        sends_requests = not workload.runs_flows or bool(cluster.leader_role)
        death = threading.Event()
        monitoring = monitor_replicas(
            cluster, history, write_samples, leaders=leaders, sends_requests=sends_requests, on_death=death.set
        )
        watch = ViolationWatch(spec, self.directory / "history.jsonl", self._violation_display(cluster))
        order = step_order(spec, cluster)
        may_end_points = bool(spec.nemesis.point_streams) and spec.skip_idle_time and not spec.require

        def is_work_done() -> bool:
            return self._has_new_violation(watch) or any(stream.lacks_points() for stream in point_streams)

        def have_all_exited() -> bool:
            return death.is_set() and not system.traits.is_embedded and cluster.have_all_exited()

        def is_enough() -> bool:
            if may_end_points and death.is_set():
                return True
            if cluster.network.blocked_connections() or (spec.probes_client and phases.seconds["recovery"] is not None):
                return True
            # The name of an anomaly can still change during the final reads. If the case expects a specific anomaly, a
            # violation therefore ends only the work phase early, and the later phases run in full.
            return watch.ends_run and not (spec.expected_anomalies and phases.seconds["work"] is not None)

        phases = self._choose_phases(leaders, watch, death)(
            spec,
            workload,
            PhaseEnvironment(
                cluster,
                history,
                runtime,
                monitoring,
                leaders if follows_leader else None,
                self._is_traced,
                have_all_exited,
                partial(_free_bytes, cluster),
            ),
            PhaseControls(
                order=order,
                is_enough=is_enough,
                known_damage=self.known_damage,
                revise=reviser_of_final_reads(spec, history.recorded, partial(saved_statuses, self.directory)),
                is_work_done=is_work_done if may_end_points else None,
                formation_seconds=formation.seconds_for_workload if formation else 0.0,
            ),
            self.progress,
        )
        if formation:
            formation.share_roles(phases)
        point_streams = [
            PointStream(stream, spec, cluster, history, phases.clients) for stream in spec.nemesis.point_streams
        ]
        setup = self.record.elapsed()
        observers = runtime.tasks()
        callers_observer = runtime.tasks()
        try:
            if not self.interrupt.is_set():
                with self._recording_traffic(cluster, workload, history):
                    _begin_history(history, scene_events)
                    write_times = partial(append_samples, self.directory / "log-times.jsonl")
                    observers.start("log times", sample_log_sizes(cluster, history, write_times))
                    if self.observe is not None:
                        callers_observer.start("observer", self.observe(cluster))
                    phases.run([*triggered_streams(spec, cluster, history), *(stream.run for stream in point_streams)])
            callers_observer.stop()  # the following probes are not part of the workload
            with suppress(NetworkError):  # the network has failed, and the run will be marked as tainted
                if not system.traits.is_embedded and (requests := cluster.max_requests()) is not None:
                    history.append(requests_sent(requests))
                for event in chain(
                    formation.events() if formation else (), self._probe_client(cluster, system, phases, watch)
                ):
                    history.append(event)
        except (ClusterError, RashomonError):
            if not cluster.network.blocked_connections():  # otherwise the error is only a consequence
                raise
        finally:
            watch.stop()
            phases.clean_up()
            for tasks in (observers, callers_observer):
                tasks.stop()
                tasks.join(_STOP_SECONDS)
            if watch.ends_run:
                self.record.note(f"the run ended at its first violation, after {phases.seconds['work']:.1f} s")
            self._stalled_since = phases.stalled_since
            first, last = phases.clients.outcomes.first_ok_at, phases.clients.outcomes.last_return_at
            self.record.last_operation = None if last is None else setup + last / 1e9
            first_operation = None if first is None else round(setup + first / 1e9, 3)
            self.record.seconds.update(formation=formed, setup=round(max(0, setup - (formed or 0) - scene_seconds), 3))
            self.record.seconds.update(phases.seconds, first_operation=first_operation)

    def _ask_for_versions(self, cluster: RealCluster, system: System) -> None:
        if interface := system.client_interface:
            servers = filter(system.serves_clients, cluster.replicas)
            self.record.product_versions |= interface.server_versions(servers, cluster.client)

    @contextmanager
    def _recording_traffic(self, cluster: RealCluster, workload: Workload, history: HistoryWriter) -> Iterator[None]:
        """Record the traffic during the block, if it can explain a finding or the user keeps the run's data."""
        finish = None
        try:
            if self.spec.ballast_mib and not keeps_data():
                self.record.why_not_recorded = "the run has filler data"
            elif workload.has_unique_values or keeps_data():
                finish = cluster.start_recording()
                if cluster.promotions:
                    cluster.promotions.received_writes = partial(count_received_writes, finish, history)
        except (ClusterError, NetworkError) as error:
            self.record.why_not_recorded = str(error)
        yield
        try:
            if finish is not None:
                self.record.recording = replace(finish(), began_ns=history.began_ns)
        except (ClusterError, NetworkError, OSError) as error:
            self.record.why_not_recorded = str(error)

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

    def _choose_phases(self, leaders: Leaders | None, watch: ViolationWatch, death: threading.Event) -> MakePhases:
        if self.spec.has_request_steps:
            return RequestStepPhases
        if self.make_phases is not Phases:
            return self.make_phases
        if path := workload_extension(self.spec.workload.name).phases:
            phases: type[Phases] = load_part(path)
            return phases
        keeps_schedule = self.spec.scenario is not None or self.spec.require or self.spec.nemesis.point_streams
        if self.spec.skip_idle_time and not keeps_schedule and leaders is not None:
            has_violation = partial(self._has_new_violation, watch)
            return partial(
                PhasesWithoutIdleTime, leaders=leaders, has_violation=has_violation, has_crashed=death.is_set
            )
        return Phases

    def _has_new_violation(self, watch: ViolationWatch) -> bool:
        # A violation that the search already knows could keep the run from reaching a worse one.
        may_be_known = self.known_damage is not None and self.known_damage.has_violation
        return watch.found.is_set() and not may_be_known

    def _probe_client(
        self, cluster: RealCluster, system: System, phases: Phases, watch: ViolationWatch
    ) -> Iterator[Event]:
        """Probe the client after the workload, unless the cluster does not respond or the run was interrupted."""
        spec = self.spec
        is_responding = phases.seconds["recovery"] is not None or watch.ends_run
        if not is_responding or self.interrupt.is_set():
            return
        if spec.probes_client:
            if text := find_misunderstanding(cluster, spec, self.interrupt):
                yield misunderstanding(text)
        elif system.has_own_client and spec.clients.mode == "pinned":
            yield from probe_clients(cluster, functions_of(spec.workload.name), spec.clients.timeout_seconds)

    def _note_leaders(self) -> None:
        """Add a note if several replicas claimed to be the leader at once. A fault may then have hit the wrong leader."""
        with suppress(OSError), (self.directory / "statuses.jsonl").open(encoding="utf-8") as samples:
            if leaders := simultaneous_leaders(map(json.loads, samples)):
                self.record.note(
                    f"{', '.join(leaders)} reported being the leader at the same time, as in a sharded system, so a fault that "
                    "targets the leader may hit any of them; if there can be only one leader, fix the client's `role` method"
                )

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

    def _check_recorded_actions(self, history: HistoryWriter, until_ns: int) -> None:
        """Check the replicas' action logs against the protocol's invariants, and append the result to the history.

        Nothing is checked if a log is missing, or if the run has a fault that loses data and the protocol cannot change
        its members.
        """
        files = {replica: self.directory / "logs" / f"{replica}.acts.jsonl" for replica in self.spec.replica_names}
        if not all(path.exists() for path in files.values()):
            return
        faults = {planned.fault for planned in self.spec.planned_faults}
        if self.spec.interactive:
            faults |= {injection.fault for injection in find_injections(history.recorded())}
        wipes = any(fault_traits(name).loses_data for name in faults)
        damages = any(fault_traits(name).damages_files for name in faults)
        if damages or (wipes and not PROTOCOLS[self.spec.system.name].changes_members):
            self.record.note("the invariants were not checked, because a fault that loses data can violate them")
            return
        protocol = with_bugs(self.spec.system.name, self.spec.system.bugs)
        invariants = check_recorded_actions(self.spec, protocol, files, until_ns)
        for broken in invariants.violations:
            event = harness_event(BROKEN_INVARIANT, broken.sentence)
            at = max(0, broken.time_ns - history.began_ns)
            history.append({**event, "invariant": broken.invariant, "replicas": list(broken.replicas), "at": at})
        if not invariants.violations:
            kept = invariants.summary(self.spec.system.name)
            history.append(harness_event(INVARIANTS_KEPT, kept))


def _begin_history(history: HistoryWriter, earlier_events: list[Event]) -> None:
    history.start_clock()
    for event in earlier_events:
        history.append(event)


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


def play_scenes(spec: RunSpec, cluster: RealCluster, directory: Path, interrupt: threading.Event) -> list[Event]:
    """Save the script of each finding, and return an event for each level."""
    seconds = spec.workload.options[SCENE_SECONDS]
    deadline = time.monotonic() + OVERTIME_FACTOR * seconds

    def must_end() -> bool:
        return interrupt.is_set() or time.monotonic() > deadline

    venue = find_venue(cluster)
    reports = list(search_levels(venue, required_levels(spec), seconds, spec.seed, must_end)) if venue else []
    for proof in (proof for report in reports for proof in report.proofs):
        (directory / proof.file_name).write_text(proof.script, "utf-8")
    return [harness_event(SCENES, report.sentence, report=asdict(report)) for report in reports]


def _write_sent_messages(spec: RunSpec, directory: Path, began_ns: int) -> None:
    """Write `messages.jsonl`, unless an action log is missing or incomplete, or there are too many messages.

    A scenario's story shows these messages. The file has the `send`, `state` and `log` steps of a trace (see
    `rashomon.harness.history.trace`), with times on the history's clock. Real replicas record neither their background
    messages, nor whether a message arrived.

    `began_ns` is the time on the monotonic clock at which the history's clock was 0.
    """
    steps: list[Step] = []
    for replica in spec.replica_names:
        path = directory / "logs" / f"{replica}.acts.jsonl"
        if not path.exists():
            return
        for time_ns, _, line in action_lines(replica, path):
            if "end" in line or len(steps) > MAX_STEPS:
                return
            steps += ({"time": time_ns - began_ns, "replica": replica, **step} for step in _steps_of_action(line))
    steps.sort(key=lambda step: step["time"])
    write_atomically(directory / SENT_MESSAGES_FILE, "".join(f"{json.dumps(step)}\n" for step in steps))


def _steps_of_action(line: dict[str, Any]) -> Iterator[Step]:
    if "state" in line:
        yield {"what": "state", **line["state"]}
    if "log" in line:
        yield {"what": "log", "text": line["log"]}
    for kind, peer, message, _ in line.get("acts", ()):
        if kind == "send":
            yield {"what": "send", "peer": peer, "key": "", "message": message}
