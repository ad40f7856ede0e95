"""Starts the processes that run client commands in a private view of the files.

Their network namespace already hides the ports and the abstract sockets of this machine. An overlay also hides the sockets that
have a path, because a connection needs the socket's own inode.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.clusters.private_views.views import PrivateViews
from rashomon.harness.systems.executables.command_launcher import SHARED_DIRECTORY
from rashomon.harness.systems.place import ProgramEnded
from rashomon.harness.systems.system import System


def give_clients_private_files(
    network: Namespaces, children: Children, system: System, data_paths: Sequence[str] | None = None
) -> None:
    """Make a network start its clients in private views, if their kind needs that. Only start lines have `data_paths`."""
    client = system.client_interface
    if client and client.private_directory:
        clients = _PrivateClients(network, children, client.private_directory, data_paths)
        network.run_private_clients = clients.run


@dataclass(frozen=True)
class _PrivateClients:
    network: Namespaces
    children: Children
    project: Path
    data_paths: Sequence[str] | None

    @property
    def _has_start_lines(self) -> bool:
        return self.data_paths is not None

    def run(self, member: str, command: Sequence[str], variables: Mapping[str, str]) -> Path:
        """Like `ClusterNetwork.run_clients`. Raises `ClusterError` on a machine without overlays."""
        try:
            return self._run_in_view(member, command, variables)
        except ProgramEnded as error:
            is_only_slow = self.children.state(member) != "down"
            if is_only_slow or self._has_start_lines:
                raise
            reason = str(error)
        # The launcher runs no command before it is asked to. It starts unless the view was not the cause.
        self.network.spawn_clients(member, command, variables)
        raise ClusterError(
            f"the client program cannot get private files here ({reason}), and could change your own: use a directory or "
            "a machine that allows overlay mounts, or write a client class"
        )

    def _run_in_view(self, member: str, command: Sequence[str], variables: Mapping[str, str]) -> Path:
        views = PrivateViews(self.children.directory, self.project, self.data_paths or (), self._has_start_lines)
        view = {**views.new_view(f"{member}.files"), "hides_sockets": True, "in_memory": not self._has_start_lines}
        if not self._has_start_lines:
            variables = {**variables, SHARED_DIRECTORY: str(self.project)}
        return self.network.spawn_clients(member, command, variables, view)
