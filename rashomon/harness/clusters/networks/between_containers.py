"""The network for replicas that are compose services. It runs the packet forwarder of `wire.py` with devices inside the
containers.

    harness --- Unix socket --- clients.py [client]---+
                                     n1's network ----+--- executables/container_network.py
                                     n2's network ----+
                                     ...
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from rashomon.faults.cluster import CLIENT
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.hosts.compose_services import PYTHON, Services
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.systems.system import HARNESS

_CLIENTS = {CLIENT: "198.18.0.1", HARNESS: "198.18.0.2"}
"""The addresses of the clients and the harness. They are from the benchmarking range (RFC 2544), which compose files do
not use.
"""


class NamespacesOfServices(Namespaces):
    """A network between compose services, in which the containers keep their usual host names and addresses."""

    def __init__(self, host: Services, children: Children) -> None:
        super().__init__([*host.services], children)
        self._host = host

    def _addresses(self) -> dict[str, str]:
        return {replica: next(iter(networks)) for replica, networks in self._host.networks.items()} | _CLIENTS

    def _aliases(self) -> Mapping[str, str]:
        return {service: replica for replica, service in self._host.services.items()}

    def _wire_command(self, addresses: Mapping[str, str]) -> list[str]:
        config = {"folder": str(self._host.directory), "addresses": _CLIENTS, "containers": self._host.networks}
        return [*PYTHON, json.dumps(config)]
