"""A network of TCP proxies. It is used on machines without network namespaces, and for `rashomon up`.

    n1 --- a proxy --- n2         one proxy per directed link, all in one server (`rashomon.faults.proxy`)
    client --- a proxy --- n1

A proxy forwards a byte stream, so faults cannot affect individual packets.
"""

from __future__ import annotations

import json
import os
import sys
import time
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from rashomon.common.files import python_path
from rashomon.faults.cluster import CLEAR, CLIENT, ClusterError, Condition, Link, NetworkError, Ping, all_links
from rashomon.faults.proxy.address import split_address
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork, wait_for_server
from rashomon.harness.clusters.children import READY_SECONDS, Children
from rashomon.harness.clusters.executables.forward import has_port
from rashomon.harness.clusters.executables.inside import WEB_PROXY
from rashomon.harness.clusters.machine_usage import describe_load, is_overloaded
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.place import HOST, Environment
from rashomon.harness.systems.system import HARNESS, Place, System

PROXY = "proxy"
BAD_INPUT_EXIT_CODE = 3
"""The exit code of replicas and of the proxy server when their port is taken."""


class ProxiedLinks(ClusterNetwork):
    """The base class of networks whose links are proxies in a Toxiproxy-compatible server."""

    def __init__(self) -> None:
        self._links: ToxiproxyNetwork | None = None

    @abstractmethod
    def restart_server(self) -> None:
        """Restart the proxy server. A watchdog calls this method when the server has died or hangs."""

    def _create(self, server_port: int, proxies: Mapping[Link, ProxyAddress]) -> None:
        """Create the proxies on the server at this port."""
        self._links = ToxiproxyNetwork(HOST, server_port, proxies, restart=self.restart_server)
        self._links.create()

    def close(self) -> None:
        if self._links:
            self._links.detach()  # otherwise the watchdog would start the server again
            self._links = None

    @property
    def links(self) -> ToxiproxyNetwork:
        if self._links is None:
            raise ClusterError("the cluster is not up, so it has no network")
        return self._links

    @property
    def proxy_server(self) -> str | None:
        return self._links.server_name if self._links else None

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        self.links.apply(changes)

    def conditions(self) -> dict[Link, Condition]:
        return self.links.conditions()

    @property
    def tainted(self) -> str | None:
        reason = self.links.tainted
        return f"{reason}; this machine is overloaded ({describe_load()})" if reason and is_overloaded() else reason

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping:
        """Measure the response time of the proxy server, by timing a request that removes all impairments from the
        link. A normal ping would also include the replica's response time.
        """
        began = time.monotonic()
        try:
            self.links.apply({link: CLEAR})
        except NetworkError as error:
            return Ping(link, "unprobed", time.monotonic() - began, str(error))
        return Ping(link, "ok", time.monotonic() - began)


class Proxies(ProxiedLinks):
    """Connects replicas that are local processes through proxies. Every replica and every link has its own port."""

    def __init__(self, replicas: Sequence[str], children: Children) -> None:
        super().__init__()
        self.replicas = tuple(replicas)
        self._children = children
        self._ports: dict[str, int] = {}
        """The port of each listener. The keys look like `n1`, `n1 control`, `proxy`, `n1->n2` and `client->n1`."""

    def open(self) -> None:
        listeners = [*self.replicas, *(f"{replica} control" for replica in self.replicas)]
        self._ports = self._children.lease_ports([PROXY, *listeners, *map(str, all_links(self.replicas))])
        self._start_server()

    def connect(self) -> None:
        self._wait_for_server()
        self._create(self._ports[PROXY], {link: self._proxy(link) for link in all_links(self.replicas)})

    def _proxy(self, link: Link) -> ProxyAddress:
        return ProxyAddress(self.address(link), f"{HOST}:{self._ports[link.target]}")

    def facts(self) -> dict[str, Any]:
        return {"token": self._children.token, "ports": self._ports}

    def lost_address(self) -> bool:
        return BAD_INPUT_EXIT_CODE in self._children.exit_codes()

    def address(self, link: Link) -> str:
        return f"{HOST}:{self._ports[str(link)]}"

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        return Place(replica, HOST, self._ports[replica], self._ports[f"{replica} control"], peers=peers)

    # The server

    def _start_server(self) -> None:
        command = [sys.executable, "-m", "rashomon.faults.proxy", "--host", HOST, "--port", str(self._ports[PROXY])]
        if not self._children.is_detached:
            command.append("--exit-with-stdin")
        self._children.spawn(PROXY, command, {"PYTHONPATH": python_path()}, keeps_ports=True)

    def _wait_for_server(self) -> None:
        deadline = time.monotonic() + READY_SECONDS
        while True:
            if self._children.state(PROXY) == "down":
                reason = last_line(self._children.end_of_log(PROXY))
                raise ClusterError(f"the proxy server exited during startup: {reason}")
            try:
                wait_for_server(HOST, self._ports[PROXY], timeout_seconds=0.2)
                return
            except NetworkError as error:
                if time.monotonic() > deadline:
                    raise ClusterError(f"the proxy server does not respond: {error}") from error

    def restart_server(self) -> None:
        self._children.kill(PROXY)
        self._start_server()
        self._wait_for_server()


class ProxiesToRunning(Proxies):
    """Connects the clients, through proxies, to replicas that are already running elsewhere.

    In the client process, Python's name resolution is patched so that host names such as `n1` lead to the proxies.
    """

    restriction = (
        "this machine has no network namespaces (see `rashomon doctor`), so clients use proxies: packet faults are "
        "unavailable, and client libraries must resolve host names through Python"
    )

    def __init__(self, addresses: Mapping[str, str], children: Children, system: ExternalSystem) -> None:
        super().__init__([*addresses], children)
        self._addresses = addresses
        self._system = system

    def open(self) -> None:
        if without_port := [address for address in self._addresses.values() if not has_port(address)]:
            raise ClusterError(f"add the port to the address {without_port[0]}: {self.restriction}")
        links = [Link(CLIENT, replica) for replica in self._addresses]
        self._ports = self._children.lease_ports([PROXY, *map(str, links)])
        self._start_server()
        self._wait_for_server()
        self._create(self._ports[PROXY], {link: self._proxy(link) for link in links})

    def connect(self) -> None:
        """Do nothing. `open` has already created the links, because the clients need them early."""

    def address(self, link: Link) -> str:
        return link.target

    def _proxy(self, link: Link) -> ProxyAddress:
        return ProxyAddress(super().address(link), self._addresses[link.target])

    def facts(self) -> dict[str, Any]:
        return {"namespaces": {}}

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        return Place(replica, replica, 0, 0, peers=peers)

    def run_clients(self, member: str, command: Sequence[str], variables: Environment) -> Path:
        """Start a client process. The process for `harness` reaches the replicas directly, and the process for `client`
        uses the proxies.
        """
        address_by_replica = {}
        for replica in self._addresses:
            proxy = self._proxy(Link(CLIENT, replica))
            address_by_replica[replica] = split_address(proxy.upstream if member == HARNESS else proxy.listen)
        in_directory = ["sh", "-c", 'cd "$0" && exec "$@"', str(self._children.directory)]
        # A web proxy cannot resolve `n1`. On macOS, a web proxy from the system settings can be disabled only with
        # `no_proxy`.
        direct = {**dict.fromkeys(filter(WEB_PROXY.fullmatch, os.environ), ""), "no_proxy": "*"}
        self._children.spawn(member, [*in_directory, *command, json.dumps(address_by_replica)], {**variables, **direct})
        return self._children.wait_for_socket(member)

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        """Measure a link by requesting the replica's role with the system's client."""
        began = time.monotonic()
        outcome: Literal["ok", "timeout", "refused", "closed"] = "ok"
        detail = ""
        client = self._system.client()
        try:
            client.open(link.target, timeout_seconds)
            client.role()
        except OSError as error:
            detail = str(error)
            is_late = time.monotonic() - began >= timeout_seconds
            outcome = "timeout" if is_late else "refused" if "refused" in detail else "closed"
        finally:
            client.close()
        return Ping(link, outcome, time.monotonic() - began, detail)

    def max_requests(self) -> Mapping[str, int]:
        sent = self.links.bytes_sent()
        # Every request contains a key and therefore the key prefix, so it is at least as long as that prefix.
        return {link.target: size // len(self._system.key_prefix) for link, size in sent.items()}
