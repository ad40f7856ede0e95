"""A cluster of real replicas. It consists of three parts, each with its own interface:

    host       starts, kills and pauses replicas, and keeps their logs       `hosts/host.py`
    network    impairs and measures links                                    `networks/network.py`
    system     defines the replica's program, its leader and its client      `systems/system.py`

`kinds.py` combines these parts into the different kinds of cluster. A cluster implements the interface that faults use
(`rashomon.faults.cluster`), and can be started, reset and stopped::

    cluster = make_cluster("local", 5, system)
    with cluster:                                    # starts the replicas and their links
        cluster.begin_run("run-17", seed=1)          # now empty and healthy, with a leader
        clients = cluster.connect(timeout_seconds=2) # see `rashomon.harness.systems.client`
        clients.send("n2", operation, request)       # uses the links that faults affect
        cluster.save_logs(directory)
                                                     # stops everything that was started

Leaving the `with` block always undoes the start, even after kills, pauses and partitions. Containers that were already
running stay up, and are restored to a healthy state. If the harness itself is killed, the next `rashomon` command stops
the leftovers (`rashomon.harness.clusters.cleanup`).

`RealCluster` starts and stops the parts in order. It delegates the life cycle of single replicas to `replicas.py`,
membership changes to `membership.py`, and waiting for a working cluster to `health.py`.
"""

from __future__ import annotations

import logging
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self, final, runtime_checkable

from rashomon.common.files import MIN_FREE_BYTES
from rashomon.faults.cluster import (
    CLIENT,
    ClusterError,
    DiskProbe,
    Link,
    NetworkError,
    PacketFaults,
    Ping,
)
from rashomon.faults.program_clocks import ProgramClocks
from rashomon.faults.real_disks import RealDisks
from rashomon.faults.restarts import Shutdown, signal_number
from rashomon.faults.services import ServiceMap
from rashomon.faults.targets import AUXILIARY, Status, reported_members
from rashomon.harness.clusters import failed_starts, health
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.membership import ClusterMembership
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.recording import FinishRecording
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.scripts import ClusterScripts
from rashomon.harness.clusters.supervisor import Supervisor
from rashomon.harness.systems.abilities import OwnsResources, StartsWithMembers
from rashomon.harness.systems.client import Client, Connections
from rashomon.harness.systems.routers import has_routers, is_backend
from rashomon.harness.systems.system import Place, System

_log = logging.getLogger(__name__)

_MAX_START_ATTEMPTS = 3


@runtime_checkable
class _NamesRequestsByRun(Protocol):
    """A system whose request IDs contain the name of the run."""

    run_name: str


@runtime_checkable
class _CleansUp(Protocol):
    """A system that removes its test data before the replicas stop, because their files may outlive the cluster."""

    def clean_up(self, running: Iterable[str]) -> None: ...


@final
class RealCluster:
    """A cluster of real replicas, made of a host, a network and a system. Thread-safe, except for `__enter__`,
    `__exit__` and `begin_run`.
    """

    def __init__(
        self,
        host: Host,
        network: ClusterNetwork,
        system: System,
        replicas: int,
        kind: str = "local",
        supervise: Callable[[ReplicaSet], Supervisor] | None = None,
        replica_set: Callable[[Host, System, tuple[str, ...]], ReplicaSet] = ReplicaSet,
    ) -> None:
        self.kind = kind
        self.host = host
        self.network = network
        self.replicas = replica_names(replicas)
        self.restriction = network.restriction
        self._replicas = controls = replica_set(host, system, self.replicas)
        self._membership = membership = ClusterMembership(controls, lambda: reported_members(self))
        self.scripts = ClusterScripts(self._replicas)
        self.promotions = self.scripts.promotions
        self.supervisor = supervise(self._replicas) if supervise else None
        """Starts and restarts the containers of a Compose project. None for any other cluster."""
        self.is_kept = False
        """Whether the cluster outlasts its `with` block, so that a further run finds it as it was. See `release`."""
        self.observed_statuses: Callable[[], Mapping[str, dict[str, Any]]] = dict
        """Returns the roles that the clients of the current run have observed."""
        self._is_connected = False

        # The parts implement and document these operations.
        self.state = controls.state
        self.last_status = controls.last_status
        self.kill = controls.kill
        self.restart = controls.restart
        self.change_options = controls.change_options
        self.runs_with = controls.runs_with
        self.pause = controls.pause
        self.resume = controls.resume
        self.set_clock = controls.set_clock
        self.clock = controls.clock
        self.wipe = controls.wipe
        self.lose_unsynced = controls.lose_unsynced
        self.allow_exit = controls.allow_exit
        self.deaths = controls.deaths
        self.set_disk = controls.set_disk
        self.change_together = controls.change_together
        self.await_restarts = controls.await_restarts
        self.hint_for_stall = controls.hint_for_stall
        self.have_all_exited = controls.have_all_exited
        self.part = membership.part
        self.members = membership.members
        self.change_members = membership.change_members
        self.stop_settings = host.stop_settings
        self.command_lines = host.command_lines
        self.save_logs = host.save_logs
        self.log_sizes = host.log_sizes
        self.max_requests = network.max_requests
        self.set_packet_faults = network.set_packet_faults
        self.probe_delivery = network.probe_delivery
        self.packets_hit = network.packets_hit

    # Life cycle

    def __enter__(self) -> Self:
        """Start the cluster. On failure, stop the parts that have started and raise `ClusterError`."""
        if self.is_kept and self._is_connected:
            return self
        try:
            with self._explaining_failure():
                self._start()
        except BaseException as error:
            self._take_down()
            if isinstance(error, OSError | NetworkError):
                raise ClusterError(f"the {self.kind} cluster could not be started: {error}") from error
            raise
        return self

    def _start(self) -> None:
        for attempt in range(1, _MAX_START_ATTEMPTS + 1):
            try:
                self._start_parts()
                return
            except ClusterError:
                if attempt == _MAX_START_ATTEMPTS or not self.network.lost_address():
                    raise
                self._take_down()

    def _start_parts(self) -> None:
        if isinstance(self.system, OwnsResources):
            self.system.acquire_resources()
        self.host.open()
        self.network.open()
        if self.system.http and self.system.http.flow_names:
            with suppress(ClusterError):  # other workloads also run on networks that cannot be watched
                self.network.watch_exchanges().follow_connections()
        places = {replica: self._place(replica) for replica in self.replicas}
        self.scripts.set_up(places[self.replicas[0]])
        if self._replicas.starts_before_clients:
            self._replicas.start_all(places)
        self.system.start_clients(self.network.run_clients, self.replicas)
        if self.supervisor:
            places |= {name: self._place(name) for name in self.supervisor.names if name not in places}
            self.supervisor.start(places, self.scripts.interrupt)
        elif not self._replicas.starts_before_clients:
            self._replicas.start_all(places)
        self.network.connect()
        self._is_connected = True
        if not self.system.replica_traits.needs_others:
            for replica in self.replicas:
                self._replicas.wait_until_ready(replica)

    def _place(self, replica: str) -> Place:
        peers = {peer: self.network.address(Link(replica, peer)) for peer in self.replicas if peer != replica}
        return self.host.place(self.network.place(replica, peers))

    @property
    def _places(self) -> list[Place]:
        return [self._replicas.places[replica] for replica in self.replicas]

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop everything that `__enter__` started. Parts that have already stopped are ignored."""
        if not self.is_kept or error is not None:
            self._stop()

    def release(self) -> None:
        """Stop a cluster that `is_kept`, unless it has stopped already."""
        if self._is_connected:
            self._stop()

    def _stop(self) -> None:
        self.is_kept = False
        try:
            self._take_down()
        except (ClusterError, NetworkError) as failure:
            _log.warning("the %s cluster was not shut down cleanly: %s", self.kind, failure)

    def _take_down(self) -> None:
        """Undo `_start_parts`, even if it failed halfway."""
        try:
            if self._is_connected and isinstance(self.system, _CleansUp):
                self.system.clean_up(replica for replica in self.replicas if self.state(replica) == "up")
            if self.host.outlives_run and self._is_connected:
                self._repair()
                self.host.wait_until_healthy()
        finally:
            self._is_connected = False
            self._replicas.expect_shutdown()
            if self.supervisor:
                self.supervisor.stop()
            try:
                self.network.close()
                self.host.close()
            finally:
                if isinstance(self.system, OwnsResources):
                    self.system.release_resources()  # the clients have ended, and hold no more locks

    def repair(self) -> None:
        """Restore the replicas that a killed command has left behind to a healthy state, and leave them running."""
        try:
            self._start_parts()
        except NetworkError as error:
            raise ClusterError(f"the network faults could not be removed: {error}") from error
        finally:
            self._take_down()

    @contextmanager
    def attached(self) -> Iterator[list[Place]]:
        """Control replicas that are already running, instead of starting them, and yield their places.

        All links are cleared first. The replicas keep their data and their state, even if they are down or paused.
        """
        try:
            self.host.open()
            self.network.open()
            self._replicas.places = {replica: self._place(replica) for replica in self.replicas}
            self._replicas.has_run = True
            try:
                self.network.connect()
            except NetworkError as error:
                raise ClusterError(f"cannot control the links of the {self.kind} cluster: {error}") from error
            yield list(self._replicas.places.values())
        finally:
            self._take_down()

    def leave_running(self, facts: Mapping[str, Any] | None = None) -> None:
        """Let the cluster keep running after this process ends, and add `facts` to its record. Call this inside the
        `with` block. The end of the block still stops local processes, but no longer stops containers.
        """
        parts = {**self.host.facts(), **self.network.facts(), **self.system.facts_for_commands(self._places)}
        own = {"replicas": [*self.replicas], "proxy_server": self.network.proxy_server}
        self.host.leave_running({**own, **parts, **(facts or {})})

    def begin_run(self, run: str, seed: int) -> None:
        """Reset the cluster for a new run: restore all links, restart stopped replicas, erase their data, and form a
        cluster.

        `run` names the run, so that replicas can reject late messages from an earlier run. Returns when every replica
        responds and, if the system has a leader, one replica is the leader. Raises `ClusterError` on a timeout.
        """
        if self._replicas.has_run and self.is_kept:
            if isinstance(self.system, _NamesRequestsByRun):
                self.system.run_name = run
            return
        if self._replicas.has_run:
            self._begin_run(run, seed)
            return
        with self._explaining_failure():
            self._begin_run(run, seed)
        failed_starts.forget()

    def _begin_run(self, run: str, seed: int) -> None:
        self._replicas.forget_changes()
        if self.supervisor is None:
            self._reset_replicas()
        elif self._replicas.has_run:
            self.network.clear()
            self.supervisor.start_empty()
        self._replicas.has_run = True
        deadline = time.monotonic() + self.ready_seconds  # the restarts above have their own timeout
        health.assemble(self._replicas, deadline)
        if self.supervisor:
            if not self.supervisor.wait_until_healthy():
                return
            deadline = time.monotonic() + self.ready_seconds
        self.host.install_code(self.system)
        self.system.begin_run(self._places, run, seed, deadline - time.monotonic())
        health.wait_until_healthy(self._replicas, deadline)
        self.scripts.wait_until_ready()
        if self.supervisor:
            self.supervisor.begin_run()
        self.network.find_proxies()
        if self.host.real_disks is not None:
            self.host.real_disks.begin_workload()

    def _reset_replicas(self) -> None:
        self._repair()
        health.require_first_start(self._replicas)
        self._replicas.forget_deaths()  # they belong to an earlier run
        self._membership.reset()
        if self._replicas.has_run and not self.system.replica_traits.begin_run_erases:
            if isinstance(self.system, StartsWithMembers):
                self.system.found_again()
            self._replicas.start_all_empty()

    # Properties

    @property
    def system(self) -> System:
        """The system under test. It may be replaced between runs, to test another protocol on the same replicas."""
        return self._replicas.system

    @system.setter
    def system(self, system: System) -> None:
        self._replicas.system = system

    @property
    def services(self) -> ServiceMap:
        return self.host.services

    @property
    def serving_replicas(self) -> tuple[str, ...]:
        """The replicas to which clients can send operations."""
        return tuple(filter(self.system.serves_clients, self.replicas))

    @property
    def routers(self) -> tuple[str, ...]:
        return self.serving_replicas if has_routers(self.system) else ()

    @property
    def backends(self) -> list[str]:
        return [replica for replica in self.replicas if is_backend(self.system, replica)]

    @property
    def ready_seconds(self) -> float:
        return self._replicas.ready_seconds

    @property
    def restart_seconds(self) -> float:
        """How long it may take to restart all replicas, even if each waits for the one before it."""
        return self.ready_seconds * len(self.replicas)

    @property
    def roles(self) -> tuple[str, ...]:
        return self.system.roles

    @property
    def leader_role(self) -> str | None:
        return self._replicas.leader_role

    @property
    def recognizes_repetitions(self) -> bool:
        return self.system.recognizes_repetitions

    @property
    def functions_without_request_id(self) -> frozenset[str]:
        client = self.system.client_interface
        return client.functions_without_request_id if client else frozenset()

    # Clients

    def client(self) -> Client:
        """Return a new client of the system that has not been opened yet. Call this after `begin_run`."""
        return self.system.client_over(self.network.connect_from(CLIENT))

    def address(self, replica: str) -> str:
        """Return the address at which clients reach the replica: `n1:8000`, or `127.0.0.1:21001` if the link is a proxy."""
        return self.network.address(Link(CLIENT, replica))

    def connect(self, timeout_seconds: float) -> Connections:
        """Return one thread's connections to all replicas, over the client links. `timeout_seconds` applies to each
        operation. After a promotion, they reach only the replicas that follow the new primary.
        """
        connections = self.connect_directly(timeout_seconds)
        if self.promotions:
            connections.is_closed = self.promotions.is_closed
        return connections

    def connect_directly(self, timeout_seconds: float) -> Connections:
        addresses = {replica: self.address(replica) for replica in self.replicas}
        return Connections(self.client, addresses, timeout_seconds)

    # Replicas

    def status(self, replica: str) -> Status | None:
        status = self._replicas.status(replica)
        return {AUXILIARY: True} if status is not None and replica in self._replicas.outsiders else status

    @property
    def fenced(self) -> frozenset[str]:
        return self._replicas.fenced

    def stop(self, replica: str, signal: str, timeout_seconds: float) -> Shutdown | None:
        return self._replicas.stop(replica, signal_number(signal), timeout_seconds)

    @property
    def program_clocks(self) -> ProgramClocks | None:
        return self.host.program_clocks

    def directory_on_full_disk(self) -> Path | None:
        """Return the directory with the replicas' logs and data if its disk is known to be full, or None otherwise."""
        with suppress(OSError, ClusterError):
            directory = self.host.paths(self.replicas[0])[0].parent
            return directory if shutil.disk_usage(directory).free < MIN_FREE_BYTES else None
        return None

    # Links

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        if link.source == CLIENT:
            return self.network.ping(link, timeout_seconds, self.system, None)
        if (state := self.state(link.source)) != "up":
            return Ping(link, "unprobed", 0.0, f"{link.source} is {state}")
        return self.network.ping(link, timeout_seconds, self.system, self._replicas.places[link.source])

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping:
        """Measure the latency that the proxy or packet forwarder adds to a healthy link, without involving the target
        replica.
        """
        return self.network.ping_without_replica(link, timeout_seconds) or self.ping(link, timeout_seconds)

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        return self.network.baseline_packet_faults

    def start_recording(self) -> FinishRecording:
        return self.network.start_recording(self.system, self._places)

    # Members

    @property
    def changes_members(self) -> bool:
        return self.system.changes_members

    @property
    def known_members(self) -> tuple[str, ...]:
        return self._membership.known_members

    # Disks

    @property
    def real_disks(self) -> RealDisks | None:
        return self.host.real_disks

    def probe_disk(self, replica: str) -> DiskProbe:
        raise ClusterError(f"a {self.kind} cluster makes no test writes: use `real_disks`, or `cluster: simulated`")

    # Starting a run

    def _repair(self) -> None:
        """Undo all effects of faults: resume paused replicas, restart stopped replicas, reset clocks and restore links."""
        self.change_together(self._replicas.revive, self.replicas)
        try:
            self.network.clear()
        except NetworkError as error:
            raise ClusterError(f"the network faults could not be removed: {error}") from error

    def _explaining_failure(self) -> AbstractContextManager[None]:
        def services() -> list[str]:
            return self.supervisor.names if self.supervisor else []

        title = self.system.title_for_people
        return failed_starts.explaining(
            title, self.host.save_logs_of_start, services, self.network.explain_failed_start
        )


def replica_names(replicas: int) -> tuple[str, ...]:
    """Return the replica names `n1`, `n2`, ... for a cluster of the given size."""
    return tuple(f"n{number}" for number in range(1, replicas + 1))
