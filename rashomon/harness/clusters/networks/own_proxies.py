"""Finds the links of a Compose project that go through the project's own Toxiproxy servers.

    n1 ---> toxiproxy:21012 ---> n2:8000

The caller and the proxy's port identify the link n1->n2, also if all callers share that proxy. The packet forwarder therefore
applies the link's faults to the first of the two connections. The servers are only read, so the project's own toxics stay.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import NamedTuple

from rashomon.faults.cluster import Link, NetworkError
from rashomon.faults.toxiproxy import PROBE_SECONDS, ProxyAddress, read_proxies
from rashomon.harness.clusters.hosts.compose_services import Services
from rashomon.harness.systems.compose.format import ComposeService, as_mapping
from rashomon.harness.systems.compose.roles import Role, role_of
from rashomon.harness.systems.place import HOST, Connect
from rashomon.harness.text import join_names

_API_PORT = 8474
_PORT_FLAG = re.compile(r"proxy\S* (?:.* )?--?port[= ](\d{1,5})\b")


class Endpoint(NamedTuple):
    container: str
    port: int


class OwnProxies:
    """The proxies in the containers that are not replicas. A container has a server if it responds to Toxiproxy's API."""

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
