"""The services and ports of docker-compose.yml, and the replicas and the proxy server that are running in its containers."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace

from rashomon.faults.cluster import CLIENT, ClusterError, Link
from rashomon.faults.toxiproxy import describe_server
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.systems.place import HOST, Place
from rashomon.secrets.redact import redact

TOXIPROXY = "toxiproxy"
"""The name of the compose service that runs the proxy server."""
CONTROL_PORT, API_PORT = 8001, 28474
PROXY_CLI = "/toxiproxy-cli"


def running_replicas() -> Iterator[tuple[Place, Container, int]]:
    """Yield a tuple for every replica that has a container: its `Place`, the container, and the local port at which
    clients reach the replica. Yields nothing if the Toxiproxy container is missing.
    """
    with Engine() as engine:
        containers = engine.containers()
    if TOXIPROXY not in containers:
        return
    for place in places_of(containers):
        yield place, containers[place.replica], containers[TOXIPROXY].ports[listen_port(Link(CLIENT, place.replica))]


def read_running_logs() -> dict[str, str]:
    """Return the log of each container by its service, without secrets."""
    with Engine() as engine:
        containers = sorted(engine.containers().items())
        return {part: redact(engine.log(container).decode("utf-8", "replace")) for part, container in containers}


def places_of(containers: Mapping[str, Container]) -> list[Place]:
    """Return the places of the replicas in `containers`, ordered by number. Each has all the others as its peers."""
    replicas = sorted(containers.keys() - {TOXIPROXY}, key=lambda name: int(name[1:]))
    places = []
    for replica in replicas:
        peers = {peer: f"{TOXIPROXY}:{listen_port(Link(replica, peer))}" for peer in replicas if peer != replica}
        places.append(with_ports(Place(replica, HOST, 0, 0, peers=peers), containers[replica]))
    return places


def with_ports(place: Place, container: Container) -> Place:
    """Return `place` with the container's token and published control port. The harness can reach no other port directly."""
    port = container.ports[CONTROL_PORT]
    return replace(place, host=HOST, port=port, control_port=port, token=container.token)


def listen_port(link: Link) -> int:
    """Return the port of a proxy inside the proxy container: 28001 for `client->n1`, 21012 for `n1->n2`."""
    target = int(link.target[1:])
    return 28000 + target if link.source == CLIENT else 21000 + 10 * int(link.source[1:]) + target


def describe_running_server() -> str:
    """Return the name and version of the server in the proxy container, without opening its API."""
    with Engine() as engine:
        container = engine.containers().get(TOXIPROXY)
        if container is None or container.state != "up":
            return "none, because the container toxiproxy is not running"
        try:
            output = engine.execute(container, PROXY_CLI, "--version").decode("utf-8", "replace").strip()
        except ClusterError:
            return "a server that does not report its version"
    # The embedded server's client prints the response to `GET /version`, and Toxiproxy's `toxiproxy-cli version 2.13.0`.
    return describe_server(json.loads(output) if output.startswith("{") else {"version": output.rpartition(" ")[2]})
