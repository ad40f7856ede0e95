"""The cluster of a described system in virtual time, through which faults control and measure the replicas."""

from __future__ import annotations

from signal import Signals
from typing import Literal

from rashomon.faults import timing
from rashomon.faults.cluster import CLIENT, ClusterError, DiskState, MemberChange, ReplicaState, WipeResult
from rashomon.faults.restarts import Shutdown
from rashomon.faults.targets import Status, reported_members
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters import health
from rashomon.harness.clusters.membership import ClusterMembership
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.scripts import ClusterScripts
from rashomon.harness.systems.death import Death
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.system import HARNESS
from rashomon.simulation.simulator.base_cluster import BaseCluster
from rashomon.simulation.simulator.event_loop import SECOND
from rashomon.simulation.simulator.servers.clients import ClientRunner
from rashomon.simulation.simulator.servers.host import ServerHost
from rashomon.simulation.simulator.servers.machine import Site
from rashomon.simulation.simulator.servers.statuses import PolledSystem, StatusPoller

_RESPONSE_NS = 8 * SECOND
"""How long the healing of a fault waits for a replica to respond after it was started or resumed, as in a real cluster."""


class _ServerReplicas(ReplicaSet):
    def wait_until_ready(self, replica: str) -> None:
        """Return at once, because faults restart replicas while they hold a lock. See `ServerCluster.is_starting`."""


class ServerCluster(BaseCluster):
    """The replicas of a system on the machines of `site`. Methods that wait run the event loop meanwhile."""

    def __init__(self, site: Site, host: ServerHost, system: PolledSystem) -> None:
        super().__init__(site.world)
        self.host = host
        self.system = system
        self.leader_role = system.leader_role
        self.roles = system.roles
        self.changes_members = system.changes_members
        self.recognizes_repetitions = system.recognizes_repetitions
        self.functions_without_request_id = system.client_kind.functions_without_request_id
        self.serving_replicas = tuple(filter(system.serves_clients, self.replicas))
        self.program_clocks = host.program_clocks
        self.real_disks = host.real_disks
        self._replicas = _ServerReplicas(host, system, self.replicas)
        self.ready_seconds = self._replicas.ready_seconds
        self.change_options = self._replicas.change_options
        self.runs_with = self._replicas.runs_with
        self.allow_exit = self._replicas.allow_exit
        self.command_lines = host.command_lines
        self.scripts = ClusterScripts(self._replicas)
        self._membership = ClusterMembership(self._replicas, lambda: reported_members(self))
        self._is_changing_members = False
        self._deaths: list[Death] = []
        self.clients = ClientRunner(site.machines[CLIENT], system, self.replicas)
        prober = ClientRunner(site.machines[HARNESS], system, self.replicas)
        system.poller = StatusPoller(site, prober, system, host.replicas)

    def start(self) -> None:
        """Run the scripts of the setup, and wait until the cluster is healthy. Raises `ClusterError`."""
        places = {
            name: self.host.place(Place(name, "", 0, 0, peers={peer: peer for peer in self.replicas if peer != name}))
            for name in self.replicas
        }
        self.scripts.set_up(places[self.replicas[0]])
        for runner in (self.clients, self.system.poller.runner):
            if not wait_until(runner.is_listening, self.ready_seconds):
                raise ClusterError(f"the client class was not imported within {self.ready_seconds:g} s")
        self._replicas.start_all(places)
        self._replicas.has_run = True
        deadline = timing.monotonic() + self.ready_seconds
        health.assemble(self._replicas, deadline)
        self.system.poller.start()
        health.wait_until_healthy(self._replicas, deadline)
        self.scripts.wait_until_ready()
        self.real_disks.workload_began_at = timing.monotonic()

    # ---- replicas

    def state(self, replica: str) -> ReplicaState:
        return self._replicas.state(replica)

    def status(self, replica: str) -> Status | None:
        return self._replicas.status(replica)

    def last_status(self, replica: str) -> Status | None:
        return self.status(replica)

    def is_starting(self, replica: str) -> bool:
        """Return whether a replica that was started or resumed still has time to respond."""
        server = self.host.replicas[replica]
        has_exited = server.state == "down" and server.exit_code != -Signals.SIGKILL
        is_recent = self.world.loop.now < server.woken_ns + _RESPONSE_NS and not has_exited
        return is_recent and not self.system.poller.has_responded(replica) and self.status(replica) is None

    def kill(self, replica: str) -> None:
        self._replicas.kill(replica)

    def restart(self, replica: str) -> None:
        self._replicas.restart(replica)

    def stop(self, replica: str, signal: str, timeout_seconds: float) -> Shutdown | None:
        return self._replicas.stop(replica, Signals[signal], timeout_seconds)

    def pause(self, replica: str) -> None:
        self._replicas.pause(replica)

    def resume(self, replica: str) -> None:
        self._replicas.resume(replica)

    def all_deaths(self, replica: str) -> list[Death]:
        if self._replicas.has_run:  # a run can be interrupted before the replicas start
            self._deaths += self._replicas.deaths()
        return [death for death in self._deaths if death.replica == replica]

    # ---- disks

    def wipe(self, replica: str, unnoticed: bool = False) -> WipeResult:
        return self._replicas.wipe(replica, unnoticed)

    def lose_unsynced(self, replica: str) -> int | None:
        return self._replicas.lose_unsynced(replica)

    def set_disk(self, replica: str, disk: DiskState) -> None:
        self._replicas.set_disk(replica, disk)

    # ---- members

    def members(self) -> tuple[str, ...]:
        self.known_members = self._membership.members()
        return self.known_members

    def change_members(self, f: Literal["join", "leave"], replica: str, timeout_seconds: float) -> MemberChange:
        if self._is_changing_members:
            return MemberChange(f, replica, "failed", "another replica is joining or leaving")
        self._is_changing_members = True
        try:
            return self._membership.change_members(f, replica, timeout_seconds)
        finally:
            self._is_changing_members = False
            self.known_members = self._membership.known_members
