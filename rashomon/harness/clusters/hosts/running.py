"""A host for replicas that are already running and are not managed by Rashomon. It never starts, stops or erases a
replica.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.common.errors import root_cause_message
from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.faults.proxy.address import split_address
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.forward import has_port
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.systems.system import Place, System

_CONNECT_SECONDS = 5.0


class Running(Host):
    """A host for an existing cluster. The only processes that Rashomon runs are the clients and the forwarders to the
    replicas.
    """

    def __init__(self, addresses: Mapping[str, str], children: Children) -> None:
        self._addresses = addresses
        self._children = children

    def open(self) -> None:
        self._children.open()
        for replica, address in self._addresses.items():
            _check_address(replica, address)

    def close(self) -> None:
        self._children.close()

    def leave_running(self, facts: Mapping[str, Any]) -> None:
        self._children.leave_running(facts)

    def facts(self) -> dict[str, Any]:
        return {"addresses": self._addresses}

    def start(self, place: Place, system: System) -> None:
        """Do nothing, because the replica is already running."""

    def kill(self, replica: str) -> None:
        raise ClusterError(f"cannot stop {replica}, because Rashomon did not start it")

    def pause(self, replica: str) -> None:
        self.kill(replica)

    def state(self, replica: str) -> ReplicaState:
        """Always return `up`, because Rashomon cannot inspect the process of a replica that it did not start."""
        return "up"

    def save_logs(self, directory: Path) -> LogTimes:
        return copy_logs(self._children, directory)


def _check_address(replica: str, address: str) -> None:
    """Raise `ClusterError` if the address's host cannot be resolved, or if the address has a port on which nothing
    listens.
    """
    try:
        if has_port(address):
            socket.create_connection(split_address(address), _CONNECT_SECONDS).close()
        else:
            socket.getaddrinfo(address.strip("[]"), None)
    except (OSError, ValueError) as error:
        raise ClusterError(
            f"cannot reach {replica} at {address} ({root_cause_message(error)}): is it running?"
        ) from error
