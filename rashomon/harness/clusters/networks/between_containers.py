"""The network for replicas that are compose services. It runs the packet forwarder of `wire.py` with devices inside the
containers.

    harness --- Unix socket --- clients.py [client]---+
                                     n1's network ----+--- executables/container_network.py
                                     n2's network ----+
                                     ...
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict

from rashomon.faults.cluster import CLEAR, CLIENT, NO_PACKET_FAULTS, Condition, Link, NetworkError, PacketFaults
from rashomon.faults.services import every_link
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.outside_rules import OutsideRules
from rashomon.harness.clusters.hosts.compose_services import Services
from rashomon.harness.clusters.hosts.docker.holder import PYTHON
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.clusters.networks.outside import OutsideUse, read_uses
from rashomon.harness.clusters.networks.own_proxies import OwnProxies
from rashomon.harness.systems.system import HARNESS
from rashomon.harness.text import join_names

_CLIENTS = {CLIENT: "198.18.0.1", HARNESS: "198.18.0.2"}
"""The addresses of the clients and the harness. They are from the benchmarking range (RFC 2544), which compose files do
not use.
"""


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
