"""The network of start lines: namespaces that share `localhost`, and in which every program has a private view of the files."""

from __future__ import annotations

import json
import shutil
import socket
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.faults.cluster import ClusterError
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables.listening_ports import Listener, read_listeners
from rashomon.harness.clusters.executables.shared_localhost import ephemeral_ports
from rashomon.harness.clusters.networks.namespaces import Namespaces
from rashomon.harness.clusters.private_views import PrivateViews
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import Programs
from rashomon.harness.systems.system import HARNESS

_FORWARDER = (
    f"import sys; sys.path.insert(0, {str(PACKAGE_DIRECTORY.parent)!r}); "
    "from rashomon.harness.clusters.executables.shared_localhost import main; main()"
)


class SharedLocalhost(Namespaces):
    """Connects the replicas that `ports_by_replica` names, whose lines run in the directory `project`."""

    def __init__(
        self,
        ports_by_replica: Mapping[str, Sequence[int]],
        children: Children,
        project: Path,
        data_paths: Sequence[str],
    ) -> None:
        super().__init__(list(ports_by_replica), children)
        self._ports_by_replica = ports_by_replica
        self._project = project
        self._data_paths = data_paths

    @property
    def views(self) -> PrivateViews:
        return PrivateViews(self._children.directory, self._project, self._data_paths)

    def open(self) -> None:
        super().open()
        self.wire.assign_ports(self._ports_by_replica)

    def _write_names(self, hosts: Mapping[str, str]) -> None:
        machine = socket.gethostname()
        names = [name for name in (machine, machine.partition(".")[0]) if name.isascii()]
        super()._write_names({**dict.fromkeys(names, "127.0.0.1"), **hosts})

    def start_shared_service(
        self, ports: Sequence[int], programs_in: Callable[[Path], Programs], seconds: float
    ) -> None:
        """Start a line with `shared_ports` afresh, in the network of the harness, whose links have no faults.

        `programs_in` gets the directory for the line's changes. Raises `ClusterError` unless the line listens in time.
        """
        name = f"service-{ports[0]}"
        self._children.kill(name)
        shutil.rmtree(self._children.directory / name, ignore_errors=True)
        self.wire.assign_ports({HARNESS: ports})
        programs = programs_in(self._children.directory / name)
        child = self._children.spawn(name, self.enter(HARNESS, programs), programs.environment, is_supervised=True)

        def is_listening() -> bool:
            return any(listener.port in ports for listener in self.listeners(name))

        wait_until(lambda: child.poll() is not None or is_listening(), seconds)
        if not is_listening():
            output = last_line(self._children.end_of_log(name)) or "no output"
            raise ClusterError(
                f"the line with `shared_ports: {list(ports)}` does not listen there ({output}): correct it"
            )

    def _wire_command(self, addresses: Mapping[str, str]) -> list[str]:
        return [sys.executable, "-I", "-c", _FORWARDER, json.dumps(addresses)]

    def facts(self) -> dict[str, Any]:
        return {**super().facts(), "project": str(self._project), "data_paths": list(self._data_paths)}

    def enter(self, member: str, programs: Programs, view: Mapping[str, Any] | None = None) -> list[str]:
        """Run the programs in the project. Their own directory receives their changes, unless it is that of the cluster."""
        cluster = self._children.directory
        view = view or self.views.new_view(f"{member}.files" if programs.folder == cluster else programs.folder.name)
        is_line = member in self.replicas or programs.project is not None
        directory = self._project if is_line else cluster  # where the clients create their socket
        return super().enter(member, replace(programs, folder=directory), {**view, "hides_sockets": not is_line})

    def listeners(self, replica: str) -> list[Listener]:
        """Return the sockets on which a replica listens. Empty if it has not entered its network yet."""
        child = self._children.get(replica)
        return read_listeners(child.pid) if child else []

    def random_ports(self, replica: str) -> range:
        """Return the ports that a replica gets if it leaves the choice to the kernel."""
        return ephemeral_ports(self.replicas.index(replica), len(self._addresses()))
