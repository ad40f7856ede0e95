"""Takes control of the running containers of docker-compose.yml for faults by hand, without erasing their data.

The containers may come from `docker compose up`, `rashomon up` or an earlier run. They are never created or removed here.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any

from rashomon.faults.cluster import ClusterError, NetworkError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.cluster import RealCluster, replica_names
from rashomon.harness.clusters.detached.controlled import ControlledCluster
from rashomon.harness.clusters.hosts.containers import Containers
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.clusters.hosts.docker.layout import TOXIPROXY, running_replicas
from rashomon.harness.clusters.networks.proxies_in_container import ProxiesInContainer
from rashomon.harness.clusters.process_ids import identify
from rashomon.harness.clusters.records import CONTROLLER, ClusterRecord, try_lock
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas

_PROVISION_FILE = "/data/provision.json"
_CLEAR_ATTEMPTS = 5
_READY_SECONDS = 60.0
"""How long to wait for containers that have just been started."""


class RunningContainers(Containers):
    """A host for containers that already exist. Opening and closing it leaves every container in its current state."""

    def open(self) -> None:
        self._engine = Engine()
        self._containers = self._engine.containers()


class ControlledContainers(ControlledCluster):
    """The containers, while a controller holds their lock. Toxiproxy's API is open only during a request."""

    outlives_controller = True

    def __init__(
        self, cluster: RealCluster, record: ClusterRecord, network: ProxiesInContainer, engine: Engine
    ) -> None:
        super().__init__(cluster, record)
        self._network = network
        self._engine = engine

    @contextmanager
    def in_use(self) -> Iterator[None]:
        self._network.open_api()
        try:
            yield
        finally:
            self._network.close_api()

    def is_lost(self) -> bool:
        with suppress(ClusterError):  # a container was removed during the call, or the engine has stopped
            return super().is_lost() or _identify(self._engine.containers()) != self.record.facts["containers"]
        return True


@contextmanager
def control_containers() -> Iterator[ControlledCluster]:
    """Take control of the running containers for the duration of the block."""
    lock = try_lock("docker")
    if lock is None:
        raise ClusterError("another rashomon command is using the containers: wait for it to end")
    with lock, Engine() as engine:
        containers = engine.containers()
        provision = _read_provision(engine)
        system = BuiltinReplicas(provision["protocol"], provision["options"], provision["machine"], provision["bugs"])
        host = RunningContainers(replica_names(len(provision["replicas"])))
        if missing := [part for part in host.replicas if part not in containers]:
            raise ClusterError(f"{missing[0]} has no container: start it with `docker compose up -d`")
        if not _has_proxy(containers):
            raise ClusterError(f"the container {TOXIPROXY} is not running: start it with `docker compose up -d`")
        network = ProxiesInContainer(host)
        cluster = RealCluster(host, network, system, len(host.replicas), kind="docker")
        facts = {CONTROLLER: identify(os.getpid()), "containers": _identify(containers), "replicas": host.replicas}
        record = ClusterRecord.begin("docker", **facts)
        record.data.mkdir()
        # After an error the record stays, so that the next command clears any remaining faults.
        with cluster.attached() as places:
            system.continue_run(places, provision)
            running = [place for place in places if cluster.state(place.replica) == "up"]
            wait_until(lambda: all(map(system.is_ready, running)), _READY_SECONDS, 0.2)
            network.close_api()
            controlled = ControlledContainers(cluster, record, network, engine)
            yield controlled
            is_lost = controlled.is_lost()
        if is_lost:
            _clear_faults_patiently(facts)
        record.remove()


def clear_faults(facts: Mapping[str, Any]) -> str:
    """Undo the faults of a controller that could not heal them, and return a summary. `facts` come from its record.

    Killed replicas are restarted only if the containers are unchanged. Otherwise `docker compose` may be removing them.
    """
    with Engine() as engine:
        containers = engine.containers()
        remaining = [container for container in containers.values() if container.id in facts["containers"]]
        for container in remaining:
            if container.paused:
                engine.call("unpause", container)
            elif not container.running and _identify(containers) == facts["containers"]:
                engine.call("start", container)
    for place, container, _ in running_replicas():
        with suppress(ClusterError):  # a replica that is down or has just started has no clock skew
            if container.id in facts["containers"]:
                BuiltinReplicas("multi-paxos").set_clock(place, 0, 1)
    if not remaining or not _has_proxy(containers):
        return "the cluster is no longer running"
    # The links of a replica whose container is being replaced must be cleared too.
    host = RunningContainers(facts["replicas"])
    with closing(host), closing(ProxiesInContainer(host)) as network:
        host.open()
        try:
            network.connect()
        except NetworkError as error:
            if not host.inspect(TOXIPROXY).running:
                raise ClusterError(f"the network faults could not be removed: {error}") from error
            # Toxiproxy's API hangs for minutes while a proxy is connecting to a container that has just been removed.
            # A restart clears every link too.
            network.restart_server()
    return "healed its faults"


def _clear_faults_patiently(facts: Mapping[str, Any]) -> None:
    """Call `clear_faults`, and repeat the call if it fails because `docker compose` is still changing the containers."""
    for _ in range(_CLEAR_ATTEMPTS - 1):
        with suppress(ClusterError):
            clear_faults(facts)
            return
        time.sleep(1.0)
    clear_faults(facts)


def _has_proxy(containers: Mapping[str, Container]) -> bool:
    return TOXIPROXY in containers and containers[TOXIPROXY].state == "up"


def _identify(containers: Mapping[str, Container]) -> dict[str, str]:
    """Return a value that changes when a container is replaced, or when the proxy server stops and loses its faults."""
    return {
        container.id: f"{container.state} since {container.started}" if part == TOXIPROXY else part
        for part, container in containers.items()
    }


def _read_provision(engine: Engine) -> dict[str, Any]:
    """Return the configuration of the first running replica, as in `rashomon.node.replica.Provision`."""
    provision: dict[str, Any] = {}

    def read() -> bool:
        running = [
            item for part, item in sorted(engine.containers().items()) if part != TOXIPROXY and item.state == "up"
        ]
        if not running:
            raise ClusterError("no replica's container is running: start them with `docker compose up -d`")
        with suppress(ClusterError):  # the replica is still starting
            provision.update(json.loads(engine.execute(running[0], "cat", _PROVISION_FILE))["provision"])
        return bool(provision)

    if not wait_until(read, _READY_SECONDS, 0.5):
        raise ClusterError(f"the replicas did not start within {_READY_SECONDS:.0f} s: see `docker compose logs`")
    return provision
