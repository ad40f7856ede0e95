"""Replicas that run already, started by somebody else: nothing is started, stopped or emptied."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError, ReplicaState
from rashomon.faults.proxy.address import split_address
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.hosts.host import Host, LogTimes
from rashomon.harness.clusters.hosts.processes import copy_logs
from rashomon.harness.clusters.programs.forward import has_port
from rashomon.harness.systems.shipped_replicas import plain_reason
from rashomon.harness.systems.system import Place, System

_CONNECT_SECONDS = 5.0


class Running(Host):
    """Only the clients, and what leads them to the replicas, are processes of the cluster."""

    can_grow = False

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
        """It runs already."""

    def kill(self, replica: str) -> None:
        raise ClusterError(f"{replica} was not started by Rashomon, so it isn't stopped either")

    def pause(self, replica: str) -> None:
        self.kill(replica)

    def state(self, replica: str) -> ReplicaState:
        """Return `up`: whether a replica of somebody else runs shows only in its answers."""
        return "up"

    def save_logs(self, folder: Path) -> LogTimes:
        return copy_logs(self._children, folder)


def _check_address(replica: str, address: str) -> None:
    """Raise `ClusterError` if nothing listens there, or if there is no such host."""
    try:
        if has_port(address):
            socket.create_connection(split_address(address), _CONNECT_SECONDS).close()
        else:
            socket.getaddrinfo(address.strip("[]"), None)
    except (OSError, ValueError) as error:
        raise ClusterError(
            f"{replica} can't be reached at {address} ({plain_reason(error)}): is it running?"
        ) from error
