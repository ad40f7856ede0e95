"""The network for replicas that are compose services. It runs the packet forwarder of `wire.py` with devices inside the
containers.

    harness --- Unix socket --- clients.py [client]---+
                                     n1's network ----+--- executables/container_network.py
                                     n2's network ----+
                                     ...
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import NamedTuple

from rashomon.common.text import join_names
from rashomon.faults.cluster import CLEAR, CLIENT, NO_PACKET_FAULTS, Condition, Link, NetworkError, PacketFaults
from rashomon.faults.services import every_link
from rashomon.faults.toxiproxy import PROBE_SECONDS, ProxyAddress, read_proxies
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.outside_rules import OutsideRules
from rashomon.harness.clusters.hosts.compose_services import Services
from rashomon.harness.clusters.hosts.docker.holder import PYTHON
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.clusters.networks.outside import OutsideUse, read_uses
from rashomon.harness.systems.compose.format import ComposeService, as_mapping
from rashomon.harness.systems.compose.roles import Role, role_of
from rashomon.harness.systems.place import HOST, Connect
from rashomon.harness.systems.system import HARNESS

_CLIENTS = {CLIENT: "198.18.0.1", HARNESS: "198.18.0.2"}
"""The addresses of the clients and the harness. They are from the benchmarking range (RFC 2544), which compose files do
not use.
"""


_API_PORT = 8474
_PORT_FLAG = re.compile(r"proxy\S* (?:.* )?--?port[= ](\d{1,5})\b")


class NamespacesOfServices(Namespaces):
    """A network between compose services, in which the containers keep their usual host names and addresses."""

    def __init__(self, replicas: Sequence[str], host: Services, children: Children) -> None:
        super().__init__(replicas, children)
        self._host = host
        self._proxies = OwnProxies(host, self.replicas, self.connect_from)
        self._has_faulted_replica_links = False

    def _addresses(self) -> dict[str, str]:
        return {replica: next(iter(networks)) for replica, networks in self._host.networks.items()} | _CLIENTS

    def _aliases(self) -> Mapping[str, str]:
        instances = [instance for instance in self._host.instances.values() if instance.networks]
        taken = {*self._host.instances, *_CLIENTS}
        return {instance.service: instance.name for instance in reversed(instances) if instance.service not in taken}

    def _links(self) -> tuple[Link, ...]:
        return every_link(self.replicas, self._host.services)

    def used_links(self) -> set[Link]:
        """Return the links on which a program has opened a TCP connection."""
        return {Link(source, target) for source, target, _ in self.wire.connections()}.intersection(self._links())

    def find_proxies(self) -> None:
        self.wire.set_upstreams([(*proxy, replica) for proxy, replica in self._proxies.read().items()])

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        super().apply(changes)
        self._include_proxies([link for link, condition in changes.items() if condition != CLEAR])

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        super().set_packet_faults(changes)
        self._include_proxies([link for link, faults in changes.items() if faults != NO_PACKET_FAULTS])

    def _include_proxies(self, faulty_links: Sequence[Link]) -> None:
        """Extend new faults to the proxies that the project has created or changed since the run began."""
        if any(set(link).issubset(self.replicas) for link in faulty_links):
            self._has_faulted_replica_links |= all(
                set(link).isdisjoint(self._host.services.others) for link in faulty_links
            )
            self.find_proxies()

    def describe_bypass(self) -> str | None:
        with suppress(NetworkError):  # the run is tainted then
            if self._has_faulted_replica_links:
                return self._proxies.describe_unattributed(self.wire.connections())
        return None

    def outside_uses(self) -> list[OutsideUse]:
        if self._wire is None:
            return []
        return read_uses(self._host.directory, self._host.facts()["service_names"])

    def explain_failed_start(self, message: str) -> str:
        if blocked := self.blocked_connections():
            return f"{blocked}. The project then failed to start: {message}"
        with suppress(NetworkError):
            if wrong_port := self._describe_wrong_port():
                return f"{message}. {wrong_port}"
        networks = (self._host.compose_file.config.get("networks") or {}) if self._wire else {}
        if external := [name for name, options in networks.items() if (options or {}).get("external")]:
            return (
                f"{message}. The test replaces the external network {external[0]} by its own, so add the containers that "
                "it needs from there to the Compose file"
            )
        return message

    def _describe_wrong_port(self) -> str | None:
        """Return a sentence about a container that listens, but on none of the ports that the clients have tried."""
        ports_by_name: dict[str, list[int]] = {}
        for source, name, port in self._wire.connections() if self._wire else ():
            if source in _CLIENTS:
                ports_by_name.setdefault(name, []).append(port)
        for name, tried in ports_by_name.items():
            listening = self._host.listening_ports(name) if name in self._host.instances else []
            if listening and set(tried).isdisjoint(listening):
                return (
                    f"Nothing listens on port {tried[0]} of {self._host.instances[name].service}, which listens on port "
                    f"{join_names(list(map(str, listening)))}: correct the port in the description or in its client"
                )
        return None

    def _wire_command(self, addresses: Mapping[str, str]) -> list[str]:
        host = self._host
        config = {
            "folder": str(host.directory),
            "addresses": _CLIENTS,
            "containers": host.networks,
            "guarded": host.guarded,
            "rules": asdict(OutsideRules(host.allowed_hosts)),
        }
        return [*PYTHON, json.dumps(config)]


# Finds the links of a Compose project that go through the project's own Toxiproxy servers.
#
#     n1 ---> toxiproxy:21012 ---> n2:8000
#
# The caller and the proxy's port identify the link n1->n2, also if all callers share that proxy. The packet forwarder therefore
# applies the link's faults to the first of the two connections. The servers are only read, so the project's own toxics stay.


class Endpoint(NamedTuple):
    container: str
    port: int


class OwnProxies:
    """The proxies in the containers that are not replicas. A container has a server if it responds to Toxiproxy's API.

    The caller and the proxy's upstream identify a link, so a project may have a proxy for each link, or one for each replica.
    A fault affects the packets on their way to the proxy. Rashomon adds no toxics, and keeps those of the project.
    """

    def __init__(self, host: Services, replicas: Collection[str], connect_from: Callable[[str], Connect]) -> None:
        self._host = host
        self._replicas = replicas
        self._connect_from = connect_from
        self._upstreams_by_proxy: dict[Endpoint, list[Endpoint]] = {}

    @property
    def containers(self) -> frozenset[str]:
        return frozenset(proxy.container for proxy in list(self._upstreams_by_proxy))

    def read(self) -> dict[Endpoint, str]:
        """Return the replica behind each proxy that leads to exactly one. A server that is down keeps its known proxies."""
        for name in self._host.networks.keys() - self._replicas:
            for listen, upstream in self._read_server(name):
                port = int(listen.rpartition(":")[2])
                self._upstreams_by_proxy[Endpoint(name, port)] = self._resolve(upstream, name)
        replicas_by_proxy = {proxy: self._replicas_behind(proxy) for proxy in list(self._upstreams_by_proxy)}
        return {proxy: replicas.pop() for proxy, replicas in replicas_by_proxy.items() if len(replicas) == 1}

    def describe_unattributed(self, connections: Collection[tuple[str, str, int]]) -> str | None:
        """Say which service carries traffic between replicas that their faults cannot reach, or return None.

        `connections` has the source, the target and the port of the project's connections.
        """
        links = {Link(source, target) for source, target, _ in connections}
        has_known_link = False
        for source, target, port in connections:
            replicas = self._replicas_behind(Endpoint(target, port)) if source in self._replicas else set()
            if len(replicas) > 1:
                return (
                    f"faults cannot tell the links between the replicas apart, because port {port} of the service "
                    f"{self._service(target).name} leads to {join_names(sorted(replicas))}: "
                    "give each replica its own proxy"
                )
            has_known_link = has_known_link or bool(replicas - {source})
        reached = list(self._replicas)
        for source in reached:  # the list grows
            reached += [link.target for link in links if link.source == source and link.target not in reached]
        relays = {link.source for link in links if link.target in self._replicas} & {*reached} - {*self._replicas}
        if has_known_link:  # a database or a worker may also call the replicas, without passing their messages on
            relays = {name for name in relays - self.containers if role_of(self._service(name), ()) is Role.PROXY}
        if not (services := sorted({self._service(name).name for name in relays})):
            return None
        return (
            f"faults cannot tell the links between the replicas apart, because these links go through the service "
            f"{join_names(services)}: connect the replicas directly or through Toxiproxy, or make that service the target"
        )

    def _read_server(self, name: str) -> list[ProxyAddress]:
        """Return the proxies of a container. The API may listen only inside its container."""
        if self._host.state(name) != "up":
            return []
        flag = _PORT_FLAG.search(" ".join(self._host.container(name).command))
        port = int(flag[1]) if flag else _API_PORT
        token = self._service(name).environment.get("TOXIPROXY_AUTH_TOKEN", "")
        for address in (HOST, name):
            with (
                suppress(OSError, NetworkError),
                self._connect_from(name)((address, port), PROBE_SECONDS) as connection,
            ):
                return read_proxies(connection, token)
        return []

    def _resolve(self, upstream: str, server: str) -> list[Endpoint]:
        """Return what an address such as `store:8000` leads to. The name of a scaled service leads to several containers."""
        host, _, port = upstream.rpartition(":")
        names = [name for name in self._host.networks if host in self._host_names(name)]
        if host in ("", "localhost", HOST):
            names = [server]
        return [Endpoint(name, int(port)) for name in names] if port.isdecimal() else []

    def _host_names(self, name: str) -> set[str]:
        return {*self._service(name).hosts, name, self._host.instances[name].key, *self._host.networks[name]}

    def _replicas_behind(self, endpoint: Endpoint) -> set[str]:
        """Return the replicas to which a connection may lead, directly or through a chain of proxies."""
        reached = [endpoint]
        for proxy in reached:  # the list grows
            reached += [upstream for upstream in self._upstreams_by_proxy.get(proxy, ()) if upstream not in reached]
        return {name for name, _ in reached if name in self._replicas}

    def _service(self, name: str) -> ComposeService:
        service = self._host.instances[name].service
        keys = self._host.compose_file.services[service]
        return ComposeService(service, keys, environment=as_mapping(keys.get("environment")))
