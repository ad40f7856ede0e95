"""A network without links, for a running system that clients reach through a Unix socket or a file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from rashomon.faults.cluster import CLEAR, CLIENT, Condition, Link, NetworkError, Ping
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.systems.place import Environment
from rashomon.harness.systems.system import Place, System

_NO_LINKS = "clients reach this system through a Unix socket or a file, which faults cannot affect"


class DirectAccess(ClusterNetwork):
    """Runs the clients as ordinary processes, with nothing between them and the system."""

    def __init__(self, replicas: Sequence[str], children: Children) -> None:
        self._links = [Link(CLIENT, replica) for replica in replicas]
        self._children = children

    def address(self, link: Link) -> str:
        return link.target

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        return Place(replica, replica, 0, 0, peers=peers)

    def run_clients(self, member: str, command: Sequence[str], variables: Environment) -> Path:
        in_directory = ["sh", "-c", 'cd "$0" && exec "$@"', str(self._children.directory)]
        self._children.spawn(member, [*in_directory, *command], variables)
        return self._children.wait_for_socket(member)

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        if any(condition != CLEAR for condition in changes.values()):
            raise NetworkError(f"{_NO_LINKS}: connect with HOST:PORT, or remove the faults")

    def conditions(self) -> dict[Link, Condition]:
        return dict.fromkeys(self._links, CLEAR)

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        return Ping(link, "unprobed", 0.0, _NO_LINKS)
