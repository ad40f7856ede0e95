"""A cluster of real replicas. It has three parts, each with a contract of its own:

    host       how does a replica run, die, pause and log?               `hosts/host.py`
    network    what can be cut, and measured?                            `networks/network.py`
    system     what is it, who leads, and how do clients speak to it?    `systems/system.py`

`kinds.py` says which parts make which kind of cluster. A cluster has all that faults may use (`rashomon.faults.cluster`), and
can be started, emptied and stopped::

    cluster = make_cluster("local", 5, system)
    with cluster:                                    # up: replicas and their links, all answering
        cluster.begin_run("run-17", seed=1)          # empty, healthy, with a leader
        clients = cluster.connect(timeout_seconds=2) # `rashomon.harness.systems.client`
        clients.send("n2", operation, request)       # over links, while faults do their worst
        cluster.save_logs(folder)
                                                     # down: everything that was started is stopped

Leaving the `with` block undoes what entering did, whatever happened in between: kills, pauses and cut links included.
Containers that were up before stay up, healed and healthy. If the harness itself is killed, the next `rashomon` command stops
what is left (`rashomon.harness.clusters.cleanup`).

`RealCluster` starts and stops the parts in order. It delegates the life cycle of single replicas to `replicas.py`, membership
changes to `membership.py`, and waiting for a working cluster to `health.py`.
"""

from __future__ import annotations

import logging
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, Self, final

from rashomon.faults.cluster import (
    CLIENT,
    ClockReading,
    ClusterError,
    DeliveryStats,
    DiskProbe,
    DiskState,
    Link,
    MemberChange,
    NetworkError,
    PacketFaults,
    PacketsHit,
    Ping,
    ReplicaState,
    WipeResult,
)
from rashomon.faults.parallel import in_parallel
from rashomon.faults.targets import reported_members
from rashomon.harness.clusters import failed_starts, health
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.membership import ClusterMembership
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.records import find_detached, present_folder
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.files import LEAST_FREE_BYTES
from rashomon.harness.systems.client import Client, Connections
from rashomon.harness.systems.death import Death
from rashomon.harness.systems.system import Place, System

_log = logging.getLogger(__name__)

_STARTS = 3


@final
class RealCluster:
    """Joins a host, a network and a system. Thread-safe, except `__enter__`, `__exit__` and `begin_run`."""

    def __init__(self, host: Host, network: ClusterNetwork, system: System, replicas: int, kind: str = "local") -> None:
        self.kind = kind
        self.host = host
        self.network = network
        self._replicas = ReplicaSet(host, system, names(replicas))
        self._membership = ClusterMembership(self._replicas, lambda: reported_members(self))
        self._is_connected = False

    # Life

    def __enter__(self) -> Self:
        """Start everything. If that fails, stop it all again and raise `ClusterError`."""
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
        for attempt in range(1, _STARTS + 1):
            try:
                self._start_parts()
                return
            except ClusterError:
                if attempt == _STARTS or not self.network.lost_address():
                    raise
                self._take_down()

    def _start_parts(self) -> None:
        self.host.open()
        self.network.open()
        places = {replica: self._place(replica) for replica in self.replicas}
        self.system.start_clients(self.network.run_clients, self.replicas)
        self._replicas.start_all(places)
        self.network.connect()
        self._is_connected = True
        if not self.system.needs_others:
            for replica in self.replicas:
                self._replicas.wait_until_ready(replica)

    def _place(self, replica: str) -> Place:
        peers = {peer: self.network.address(Link(replica, peer)) for peer in self.replicas if peer != replica}
        return self.host.place(self.network.place(replica, peers))

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop everything that `__enter__` started. It is no error if some of it has ended already."""
        try:
            self._take_down()
        except (ClusterError, NetworkError) as failure:
            _log.warning("the %s cluster was not taken down as it should be: %s", self.kind, failure)

    def _take_down(self) -> None:
        """Undo `_start_parts`, even if it failed halfway."""
        try:
            if self.host.outlives_run and self._is_connected:
                self._repair()
                self.host.wait_until_healthy()
        finally:
            self._is_connected = False
            self._replicas.expect_shutdown()
            self.network.close()
            self.host.close()

    def repair(self) -> None:
        """Make the replicas healthy that a command has left which was killed, and leave them running."""
        try:
            self._start_parts()
        except NetworkError as error:
            raise ClusterError(f"the links could not be cleared: {error}") from error
        finally:
            self._take_down()

    def leave_running(self) -> None:
        """Let the cluster run on when the `with` block and this process end. To be called within the block."""
        places = [self._replicas.places[replica] for replica in self.replicas]
        parts = {**self.host.facts(), **self.network.facts(), **self.system.facts_for_commands(places)}
        self.host.leave_running({"replicas": [*self.replicas], **parts})

    def begin_run(self, run: str, seed: int) -> None:
        """Clear every link, restart replicas that are down, empty all replicas, and make them one cluster.

        `run` names the run, so that replicas can refuse late messages of an earlier run. Returns when every replica answers
        and, if the system has leaders, a replica leads. Raises `ClusterError` if that takes too long.
        """
        if self._replicas.has_run:
            self._begin_run(run, seed)
            return
        with self._explaining_failure():
            self._begin_run(run, seed)
        failed_starts.forget()

    def _begin_run(self, run: str, seed: int) -> None:
        deadline = time.monotonic() + self._replicas.ready_seconds
        self._repair()
        self._replicas.forget_deaths()  # they belong to an earlier run
        self._membership.reset()
        if self._replicas.has_run and not self.system.begin_run_erases:
            self.system.found_again()
            in_parallel(self._replicas.start_empty, self.replicas)
        self._replicas.has_run = True
        health.assemble(self._replicas, deadline)
        places = [self._replicas.places[replica] for replica in self.replicas]
        self.system.begin_run(places, run, seed, deadline - time.monotonic())
        health.wait_until_healthy(self._replicas, deadline)

    def add_replica(self) -> str:
        """Start one more replica while a run goes on, with links to and from all others. Returns its name.

        It isn't waited for: to make it a member is the system's affair.
        """
        replica = f"n{len(self.replicas) + 1}"
        if not self.host.can_grow:
            raise ClusterError(f"{replica} can't be added to this cluster: start it with more replicas")
        self.network.add(replica)
        self._replicas.add(replica, self._place)
        return replica

    # What it is

    @property
    def system(self) -> System:
        """It may be replaced between runs, to test another protocol on the same replicas."""
        return self._replicas.system

    @system.setter
    def system(self, system: System) -> None:
        self._replicas.system = system

    @property
    def replicas(self) -> tuple[str, ...]:
        return self._replicas.names

    @property
    def restriction(self) -> str | None:
        """What it can't do only because this machine doesn't allow it, for people; None if it can do everything."""
        return self.network.restriction

    @property
    def roles(self) -> tuple[str, ...]:
        return self.system.roles

    @property
    def leader_role(self) -> str | None:
        return self._replicas.leader_role

    @property
    def recognizes_repetitions(self) -> bool:
        """See `rashomon.harness.systems.system.System`."""
        return self.system.recognizes_repetitions

    # Clients

    def client(self) -> Client:
        """Return a new client of the system, not yet open. To be called after `begin_run`."""
        return self.system.client_over(self.network.connect_from(CLIENT))

    def address(self, replica: str) -> str:
        """Return where clients reach the replica: `n1:8000`, or `127.0.0.1:21001` if `client->n1` is a proxy."""
        return self.network.address(Link(CLIENT, replica))

    def connect(self, timeout_seconds: float) -> Connections:
        """Return connections to all replicas, for one thread, over the links `client->`. Each operation may take that long."""
        addresses = {replica: self.address(replica) for replica in self.replicas}
        return Connections(self.client, addresses, timeout_seconds)

    def most_requests(self) -> Mapping[str, int] | None:
        """Return how many requests clients can have sent to each replica at most, since the start; None if nobody counts."""
        return self.network.most_requests()

    # Replicas

    def state(self, replica: str) -> ReplicaState:
        return self._replicas.state(replica)

    def status(self, replica: str) -> dict[str, Any] | None:
        return self._replicas.status(replica)

    def last_status(self, replica: str) -> dict[str, Any] | None:
        return self._replicas.last_status(replica)

    def kill(self, replica: str) -> None:
        self._replicas.kill(replica)

    def restart(self, replica: str) -> None:
        self._replicas.restart(replica)

    def pause(self, replica: str) -> None:
        self._replicas.pause(replica)

    def resume(self, replica: str) -> None:
        self._replicas.resume(replica)

    def set_clock(self, replica: str, offset_seconds: float, rate: float) -> None:
        self._replicas.set_clock(replica, offset_seconds, rate)

    def clock(self, replica: str) -> ClockReading | None:
        return self._replicas.clock(replica)

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        return self._replicas.wipe(replica, unnoticed)

    def lose_unsynced(self, replica: str) -> int | None:
        return self._replicas.lose_unsynced(replica)

    def deaths(self) -> list[Death]:
        return self._replicas.deaths()

    def save_logs(self, folder: Path) -> LogTimes:
        """Write `<replica>.log` of every replica into the folder. Returns the times of its lines, if `log_sizes` is empty."""
        return self.host.save_logs(folder)

    def log_sizes(self) -> dict[str, int]:
        """Return how many bytes the log of each replica has now; without those of which it can't be known quickly."""
        return self.host.log_sizes()

    def full_folder(self) -> Path | None:
        """Return the folder with the logs and data of the replicas if its disk is known to be full, else None."""
        with suppress(OSError, ClusterError):
            folder = self.host.paths(self.replicas[0])[0].parent
            return folder if shutil.disk_usage(folder).free < LEAST_FREE_BYTES else None
        return None

    # Links

    def ping(self, link: Link, timeout_seconds: float) -> Ping:
        if link.source == CLIENT:
            return self.network.ping(link, timeout_seconds, self.system, None)
        if (state := self.state(link.source)) != "up":
            return Ping(link, "unprobed", 0.0, f"{link.source} is {state}")
        return self.network.ping(link, timeout_seconds, self.system, self._replicas.places[link.source])

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping:
        """Measure how long what carries a clear link takes to answer, whatever its replica does."""
        return self.network.ping_without_replica(link, timeout_seconds) or self.ping(link, timeout_seconds)

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        return self.network.baseline_packet_faults

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        self.network.set_packet_faults(changes)

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        return self.network.probe_delivery(link, messages)

    # Members

    @property
    def changes_members(self) -> bool:
        return self.system.changes_members

    def part(self, replica: str) -> str:
        return self._membership.part(replica)

    @property
    def known_members(self) -> tuple[str, ...]:
        return self._membership.known_members

    def members(self) -> tuple[str, ...]:
        return self._membership.members()

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        return self._membership.change_members(f, replica, timeout_seconds)

    def packets_hit(self) -> PacketsHit | None:
        return self.network.packets_hit()

    # What no cluster of real replicas can do

    def set_disk(self, replica: str, disk: DiskState) -> None:
        raise ClusterError(f"a {self.kind} cluster cannot make the disks of its replicas fail: use a simulated one")

    def probe_disk(self, replica: str) -> DiskProbe:
        raise ClusterError(f"a {self.kind} cluster cannot make the disks of its replicas fail: use a simulated one")

    # Starting a run

    def _repair(self) -> None:
        """Undo everything that faults may have left: paused, dead and skewed replicas, and impaired links."""
        in_parallel(self._replicas.revive, self.replicas)
        try:
            self.network.clear()
        except NetworkError as error:
            raise ClusterError(f"the links could not be cleared: {error}") from error

    @contextmanager
    def _explaining_failure(self) -> Iterator[None]:
        """If a part of the start fails, keep the logs, and let the error say what is in them and how to read them."""
        try:
            yield
        except BaseException as error:
            start = failed_starts.keep(self.system.title_for_people, self.host.save_logs_of_start)
            if start is None or not isinstance(error, ClusterError):
                raise
            up = find_detached("local")  # whose logs `rashomon logs` prints
            option = "--last " if up and up.folder == present_folder() else ""
            raise ClusterError(f"{error}{failed_starts.explain(start, error, option)}") from error


def names(replicas: int) -> tuple[str, ...]:
    """Return the names of so many replicas: `n1`, `n2`, ..."""
    return tuple(f"n{number}" for number in range(1, replicas + 1))
