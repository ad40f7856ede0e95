"""Links that are proxies: for machines where replicas can't have networks of their own, and for `rashomon up`.

    n1 --- a proxy --- n2         a proxy for each directed link, all of one server (`rashomon.faults.proxy`)
    client --- a proxy --- n1

A proxy carries bytes, so single packets can't be hit.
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

from rashomon.faults.cluster import CLEAR, CLIENT, ClusterError, Condition, Link, NetworkError, Ping, all_links
from rashomon.faults.proxy.address import split_address
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork, wait_for_server
from rashomon.harness.clusters.children import HOST, READY_SECONDS, Children
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.programs.forward import has_port
from rashomon.harness.clusters.programs.inside import WEB_PROXY
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.described import DescribedSystem
from rashomon.harness.systems.shipped_replicas import python_path
from rashomon.harness.systems.system import HARNESS, Place, System

PROXY = "proxy"
BAD_INPUT_EXIT_CODE = 3
"""The exit code of replicas and of the proxy server when their port is taken."""


class ProxiedLinks(ClusterNetwork):
    """Links behind a Toxiproxy server, wherever that runs."""

    def __init__(self) -> None:
        self._links: ToxiproxyNetwork | None = None

    @abstractmethod
    def restart_server(self) -> None:
        """Called by a watchdog when the proxy server has died or hangs."""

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

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        self.links.apply(changes)

    def conditions(self) -> dict[Link, Condition]:
        return self.links.conditions()

    @property
    def tainted(self) -> str | None:
        return self.links.tainted

    def ping_without_replica(self, link: Link, timeout_seconds: float) -> Ping:
        """Replicas answer the pings over proxies. So the proxies' server is asked to keep the link clear instead."""
        began = time.monotonic()
        try:
            self.links.apply({link: CLEAR})
        except NetworkError as error:
            return Ping(link, "unprobed", time.monotonic() - began, str(error))
        return Ping(link, "ok", time.monotonic() - began)


class Proxies(ProxiedLinks):
    """Between replicas that are processes of this machine, each with ports of its own."""

    def __init__(self, replicas: Sequence[str], children: Children) -> None:
        super().__init__()
        self.replicas = tuple(replicas)
        self._children = children
        self._ports: dict[str, int] = {}
        """By listener: `n1`, `n1 control`, `proxy`, `n1->n2`, `client->n1`."""

    def open(self) -> None:
        listeners = [*self.replicas, *(f"{replica} control" for replica in self.replicas)]
        self._ports = self._children.lease_ports([PROXY, *listeners, *map(str, all_links(self.replicas))])
        self._start_server()

    def connect(self) -> None:
        self._wait_for_server()
        self._create(self._ports[PROXY], {link: self._proxy(link) for link in all_links(self.replicas)})

    def add(self, replica: str) -> None:
        known = all_links(self.replicas)
        everyone = (*self.replicas, replica)
        new = [link for link in all_links(everyone) if link not in known]
        self._ports |= self._children.lease_ports([replica, f"{replica} control", *map(str, new)])
        self.links.add({link: self._proxy(link) for link in new})
        self.replicas = everyone

    def _proxy(self, link: Link) -> ProxyAddress:
        return ProxyAddress(f"{HOST}:{self._ports[str(link)]}", f"{HOST}:{self._ports[link.target]}")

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
                raise ClusterError(f"the proxies' server ended at once: {reason}")
            try:
                wait_for_server(HOST, self._ports[PROXY], timeout_seconds=0.2)
                return
            except NetworkError as error:
                if time.monotonic() > deadline:
                    raise ClusterError(f"the proxies' server does not answer: {error}") from error

    def restart_server(self) -> None:
        self._children.kill(PROXY)
        self._start_server()
        self._wait_for_server()


class ProxiesToRunning(Proxies):
    """Between the clients and replicas that run already, somewhere else.

    In the process of the clients, Python itself leads from `n1` to a proxy.
    """

    restriction = (
        "clients have no network of their own here (see `rashomon doctor`), but proxies: so there are no faults of packets, "
        "and client libraries that don't let Python look up names can't be used"
    )

    def __init__(self, addresses: Mapping[str, str], children: Children, system: DescribedSystem) -> None:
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
        """Clients have needed the links before."""

    def address(self, link: Link) -> str:
        return link.target

    def _proxy(self, link: Link) -> ProxyAddress:
        return ProxyAddress(f"{HOST}:{self._ports[str(link)]}", self._addresses[link.target])

    def facts(self) -> dict[str, Any]:
        return {"namespaces": {}}

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        return Place(replica, replica, 0, 0, peers=peers)

    def run_clients(self, member: str, command: Sequence[str], variables: Mapping[str, str]) -> Path:
        """The clients of the harness reach the replicas directly."""
        places = {}
        for replica in self._addresses:
            proxy = self._proxy(Link(CLIENT, replica))
            places[replica] = split_address(proxy.upstream if member == HARNESS else proxy.listen)
        in_folder = ["sh", "-c", 'cd "$0" && exec "$@"', str(self._children.folder)]
        # A web proxy doesn't know where `n1` is. macOS has one in its settings, which only `no_proxy` overrules.
        direct = {**dict.fromkeys(filter(WEB_PROXY.fullmatch, os.environ), ""), "no_proxy": "*"}
        self._children.spawn(member, [*in_folder, *command, json.dumps(places)], {**variables, **direct})
        return self._children.wait_for_socket(member)

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        """Let a client of the system ask for the role of the replica."""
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

    def most_requests(self) -> Mapping[str, int]:
        sent = self.links.bytes_sent()
        return {link.target: size // len(self._system.key_prefix) for link, size in sent.items()}  # each has a key
