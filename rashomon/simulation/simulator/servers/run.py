"""Runs a `RunSpec` whose replicas are the servers of a system description."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

from rashomon.checking.checkers.run.client_observations import requests_sent, shared_state
from rashomon.checking.history.operations import grouped
from rashomon.common.errors import RunFailed, ServersDidNotStart
from rashomon.common.text import counted
from rashomon.faults import timing
from rashomon.faults.cluster import CLIENT, ClusterError
from rashomon.harness.clusters.executables.packet_log import PacketLog
from rashomon.harness.clusters.process_ids import allow_open_files
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.engine.monitor import Leaders, record_deaths
from rashomon.harness.engine.nemesis import Nemesis
from rashomon.harness.engine.watched_triggers import triggered_streams
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import system_of
from rashomon.harness.systems.death import error_signature, first_error_of
from rashomon.harness.systems.system import HARNESS
from rashomon.harness.workloads.client_process import Task
from rashomon.secrets.redact import redact
from rashomon.simulation.simulator.event_loop import MILLISECOND, SECOND, EventLoop
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.servers.clients import OperationSender, Response
from rashomon.simulation.simulator.servers.cluster import ServerCluster
from rashomon.simulation.simulator.servers.host import ServerHost
from rashomon.simulation.simulator.servers.machine import Site
from rashomon.simulation.simulator.servers.statuses import polled
from rashomon.simulation.simulator.servers.tcp import TcpSocket
from rashomon.simulation.simulator.simulation import Logs, RunControls, Simulation, SimulationResult
from rashomon.simulation.virtual_time.affinity import on_one_cpu
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.support import unavailable_reason

AUDIT_VARIABLE = "RASHOMON_AUDIT"
"""If this environment variable is set, the history ends with the hashes of `simulation/virtual_time/audit.py`. With the
value `log`, the run directory also gets `audit.log`.
"""

_WATCH_NS = 100 * MILLISECOND
_SEARCH_SECONDS = 10.0
_OPEN_FILES = 4096


def simulate_servers(spec: RunSpec, controls: RunControls, directory: Path | None) -> SimulationResult:
    """Run the spec. See `rashomon.simulation.simulator.run.simulate`. Raises `NeedsRealTime`."""
    if reason := unavailable_reason():
        raise NeedsRealTime(reason)
    try:
        with ExitStack() as cleanup:
            allow_open_files(_OPEN_FILES)
            cleanup.enter_context(on_one_cpu(always_first=bool(os.environ.get(AUDIT_VARIABLE))))
            simulation = _ServerSimulation(spec, controls, directory, cleanup)
            simulation.run()
    except ClusterError as error:
        raise RunFailed(str(error)) from error
    return simulation.result()


def _open_audit(directory: Path | None, cleanup: ExitStack) -> Audit | None:
    if not (setting := os.environ.get(AUDIT_VARIABLE)):
        return None
    if setting != "log" or directory is None:
        return Audit()
    return Audit(cleanup.enter_context((directory / "audit.log").open("w", encoding="utf-8", errors="surrogateescape")))


class _ServerSimulation(Simulation):
    cluster: ServerCluster

    def __init__(self, spec: RunSpec, controls: RunControls, directory: Path | None, cleanup: ExitStack) -> None:
        system = polled(system_of(spec))
        system.parts = spec.part_by_replica if spec.parts else {}
        world, history, logs = self._open_world(EventLoop(), spec, controls, directory, cleanup)

        record = ClusterRecord.begin(spec.cluster, title=str(spec.system))
        cleanup.callback(record.remove)
        record.data.mkdir(parents=True, exist_ok=True)
        names = (*spec.replica_names, CLIENT, HARNESS)
        audit = _open_audit(directory, cleanup)
        self._site = Site(
            world,
            system,
            names,
            record.data.resolve(),
            cleanup,
            audit=audit,
            interrupt=controls.interrupt,
        )
        self._host = ServerHost(self._site, spec.replica_names, logs, spec.needs_sync_tracing, cleanup)
        self._host.on_output = controls.on_output
        self._setup_delays_ns: dict[str, int] = {}
        self._added_delay_ns = 0
        self._packets = None if world.trace is None else PacketLog()
        cluster = ServerCluster(self._site, self._host, system)
        sender = OperationSender(cluster.clients, spec.clients.timeout_seconds)
        follows_leader = spec.clients.mode == "leader" and spec.scenario is None and system.leader_role is not None
        leaders = Leaders(cluster) if follows_leader else None
        super().__init__(spec, controls, cluster, history, sender.send, leaders=leaders)

    def run(self) -> None:
        with timing.using_clock(self.runtime.now, lambda seconds: self.runtime.run_loop(seconds, None, every_ms=100)):
            try:
                super().run()
            finally:
                if self._site.failure is not None:  # whatever else has happened may be a consequence
                    progress = "" if self.world.begun else f". {describe_start(self.cluster)}"
                    raise NeedsRealTime(f"{self._site.failure}{progress}")
        delays_ns = self._delays_ns()
        self._added_delay_ns = max(delays_ns[name] - self._setup_delays_ns.get(name, 0) for name in delays_ns)
        if (audit := self._site.audit) is not None:
            for machine in self._site.machines.values():
                for process in machine.processes():
                    process.add_memory_to(audit)
                audit.add_files(machine.directory)
            self.history.note(f"audit: {audit}")

    def start_replicas(self) -> None:
        self._watch()
        try:
            self.cluster.start()
        except ClusterError as error:
            name = error.replica or self.cluster.replicas[0]
            line = first_error_of(self._host.end_of_log(name))
            quoted = f"; the first error in the log of {name}: {line}" if line not in str(error) else ""
            raise ServersDidNotStart(f"in virtual time, {error}{quoted}. {describe_start(self.cluster)}") from error
        self._setup_delays_ns = self._delays_ns()
        for machine in self._site.machines.values():
            machine.network.log = self._packets

    def _delays_ns(self) -> dict[str, int]:
        return {
            name: replica.added_delay_ns + replica.delay_of_processes_ns()
            for name, replica in self._host.replicas.items()
        }

    def _watch(self) -> None:
        """Write the logs, and end the run if it is interrupted. Repeats until the run ends."""
        if self._site.interrupt.is_set():
            self.world.loop.stop()
        if self.world.begun:
            for replica in self._host.replicas.values():
                replica.log.flush()
        self.world.loop.call_later(_WATCH_NS, self._watch)

    def watching_tasks(self) -> Sequence[Callable[[Nemesis], Task[None]]]:
        return triggered_streams(self.spec, self.cluster, self.history)

    def after_healing(self) -> None:
        self.world.network.stop_baseline_faults()
        self.world.network.drop_overrides()

    def after_phases(self) -> None:
        record_deaths(self.cluster, self.history)
        system = self.cluster.system
        if not system.traits.is_embedded:
            self.history.append(requests_sent(self._max_requests()))
        if system.has_own_client:
            responses: list[Response] = []
            self.cluster.clients.find_shared_state(_SEARCH_SECONDS, responses.append)
            self.runtime.run_loop(_SEARCH_SECONDS, lambda: bool(responses), every_ms=10)
            if names := responses and responses[0].get("ok"):
                self.history.append(shared_state(names))
        for note in self._host.notes():
            self.history.note(note)

    def _max_requests(self) -> dict[str, int]:
        """Return an upper bound on the number of requests that clients have sent to each replica."""
        counts = dict.fromkeys(self.cluster.replicas, 0)
        for sock in self._site.machines[CLIENT].network.sockets.values():
            for name in [sock.target] if isinstance(sock, TcpSocket) else counts:
                if name in counts:
                    counts[name] += sock.writes
        return counts

    # ---- the result

    def result(self) -> SimulationResult:
        result = super().result()
        result.added_delay_ns = self._added_delay_ns
        if log := self._packets:
            names = self._site.names_by_address
            result.recording = RecordedTraffic(b"".join(log.blocks()), names, log.is_complete, self.world.began_ns)
        paths = map(os.fsdecode, self._site.inodes.used_paths)
        result.used_paths = [
            path for path in paths if path.startswith("/") and not path.startswith(str(self._site.root))
        ]
        return result

    def crash_signature(self) -> str:
        crashed = (
            name for name in self.cluster.replicas if any(not death.by_fault for death in self.cluster.all_deaths(name))
        )
        return next((error_signature(self.cluster.all_deaths(name)[0].reason) for name in crashed), "")

    def logs(self) -> Logs:
        return {name: list(map(redact, replica.log.lines())) for name, replica in self._host.replicas.items()}

    def replica_counts(self) -> Counter[str]:
        deaths = [death for name in self.cluster.replicas for death in self.cluster.all_deaths(name)]
        return Counter(
            lives=sum(replica.incarnation for replica in self._host.replicas.values()),
            deaths=sum(not death.by_fault for death in deaths),
            handled=sum(machine.stop_count for machine in self._site.machines.values()),
        )


def describe_start(cluster: ServerCluster) -> str:
    """Return a sentence with the stage of each replica. Replicas at the same stage are named together."""
    names_by_stage = grouped(cluster.replicas, lambda name: _stage(cluster, name))
    stages = "; ".join(f"{', '.join(names)} {stage}" for stage, names in names_by_stage.items())
    return f"After {cluster.world.loop.now / SECOND:.0f} s of virtual time, {stages}"


def _stage(cluster: ServerCluster, name: str) -> str:
    replica = cluster.host.replicas[name]
    if replica.state == "down":
        return "had exited" if replica.incarnation else "had not been started"
    if cluster.system.poller.has_responded(name):
        return "had responded to the client"
    ports = ", ".join(f"port {port}" for port in cluster.host.listening_ports(name))
    stage = "had not finished `prepare`" if replica.is_preparing else f"listened on {ports or 'no port'}"
    if replica.last_output_ns is None:
        stage += " and had logged nothing"
    else:
        stage += f" and had last logged at {replica.last_output_ns / SECOND:.0f} s"
    if seconds := replica.delay_of_processes_ns() // SECOND:
        stage += f", with threads delayed by {counted(seconds, 'second')} for never waiting"
    return stage
