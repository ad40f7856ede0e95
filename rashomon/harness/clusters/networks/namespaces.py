"""A network in which replicas and clients have separate network namespaces, and one process (`wire.py`) forwards all
packets.

    harness (clients) ----[client]----+
    harness (control) ----[harness]---+--- wire.py
    inside.py, the programs of n1 [n1]+
    ...

The endpoints of this network, called members, are the replicas, `client` and `harness`. The harness process stays in
the user's network namespace, and `wire.py` passes it sockets that belong to the other namespaces.
"""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from rashomon.common.files import python_path
from rashomon.faults.cluster import (
    CLIENT,
    NO_PACKET_FAULTS,
    ClusterError,
    Condition,
    DeliveryStats,
    Link,
    PacketFaults,
    PacketsHit,
    Ping,
    all_links,
)
from rashomon.harness.clusters.children import Children
from rashomon.harness.clusters.executables import executable_command
from rashomon.harness.clusters.networks.exchange_watch import ExchangeWatch
from rashomon.harness.clusters.networks.network import ClusterNetwork
from rashomon.harness.clusters.networks.wire_process import WireNetwork, inside_command
from rashomon.harness.clusters.private_views import PrivateViews
from rashomon.harness.clusters.recording import FinishRecording
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.place import Connect, Environment, ProgramEnded
from rashomon.harness.systems.system import HARNESS, Place, Programs, System

NETWORK, FORWARDER = "network", "forwarder"
_VIEW = "private-files"
"""The process that keeps the shared view mounted."""
_ADDRESS = "10.77.0.{}"


class Namespaces(ClusterNetwork):
    """Connects replicas that are local processes, each in its own network namespace.

    If `port` is given, every replica listens on that port and has its control port at `port + 1`. Otherwise only the
    system knows the ports.
    """

    private_project: Path | None = None
    """The directory of the description, if all programs are to share a private view of this machine's files."""

    def __init__(self, replicas: Sequence[str], children: Children, port: int | None = None) -> None:
        self.replicas = tuple(replicas)
        self._children = children
        self._port = port
        self._wire: WireNetwork | None = None
        self._namespaces: dict[str, int] = {}
        self._shared_view: int | None = None

    # Life cycle

    def open(self) -> None:
        addresses = self._addresses()
        self._write_names({**addresses, **{alias: addresses[name] for alias, name in self._aliases().items()}})
        self._start_wire(addresses)
        if self.private_project:
            self._mount_shared_view(self.private_project)

    def _mount_shared_view(self, project: Path) -> None:
        directory = self._children.directory
        view = PrivateViews(directory, project, data_paths=()).new_view(_VIEW)
        view |= {"hides_sockets": True, "in_memory": True}
        programs = Programs({_VIEW: ["sh", "-c", f": > {_VIEW}.sock; while sleep 3600; do :; done"]}, {}, directory)
        holder = self._children.spawn(_VIEW, self.enter(HARNESS, programs, view), {}, is_supervised=True)
        try:
            self._children.wait_for_socket(_VIEW)
        except ProgramEnded as error:
            raise ClusterError(
                f"the programs of the description cannot get private files here ({error}), and could change your own: use "
                "a directory and a machine that allow overlay mounts"
            ) from error
        self._children.log_path(_VIEW).unlink()
        self._shared_view = holder.pid

    def _addresses(self) -> dict[str, str]:
        """Return the IP address of each network member: the replicas, `client` and `harness`."""
        return {name: _ADDRESS.format(number) for number, name in enumerate((*self.replicas, CLIENT, HARNESS), 1)}

    def _links(self) -> tuple[Link, ...]:
        return all_links(self.replicas)

    def _aliases(self) -> Mapping[str, str]:
        """Return additional host names, each mapped to the network member that it refers to."""
        return {}

    def _write_names(self, hosts: Mapping[str, str]) -> None:
        """Write a `hosts` file with the members' addresses, and an `nsswitch.conf` that gives this file priority over DNS."""
        directory = self._children.directory
        lines = "".join(f"{address} {name}\n" for name, address in hosts.items())
        (directory / "hosts").write_text(f"127.0.0.1 localhost\n{lines}", "ascii")
        with suppress(FileNotFoundError):
            order = Path("/etc/nsswitch.conf").read_text("utf-8", "replace")
            others = [line for line in order.splitlines() if not line.lstrip().startswith("hosts:")]
            (directory / "nsswitch.conf").write_text("\n".join([*others, "hosts: files dns", ""]), "utf-8")

    def _wire_command(self, addresses: Mapping[str, str]) -> list[str]:
        return [*executable_command("wire"), json.dumps(addresses)]

    def _start_wire(self, addresses: Mapping[str, str], *options: str, files: Sequence[int] = ()) -> None:
        """Start `wire.py` with the given options, and let it inherit the file descriptors `files`."""
        requests, standard_input = socket.socketpair()
        with standard_input, self._children.log_path(NETWORK).open("ab") as log:
            process = subprocess.Popen(
                [*self._wire_command(addresses), *(["stay"] if self._children.is_detached else []), *options],
                pass_fds=files,
                stdin=standard_input.fileno(),
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,
            )
        self._children.add(NETWORK, process)
        assert process.stdout is not None
        first = process.stdout.readline()
        if not first:
            requests.close()
            process.stdout.close()
            reason = last_line(self._children.end_of_log(NETWORK))
            raise ClusterError(f"cannot create network namespaces for the replicas ({reason}): see `rashomon doctor`")
        self._namespaces = json.loads(first)["namespaces"]
        self._wire = WireNetwork(process, requests, addresses, self._links())

    def close(self) -> None:
        self._shared_view = None
        if self._wire:
            self._wire.detach()
            self._wire = None

    def facts(self) -> dict[str, Any]:
        return {"namespaces": self._namespaces, "shared_view": self._shared_view}

    # Members

    def address(self, link: Link) -> str:
        return link.target if self._port is None else f"{link.target}:{self._port}"

    def place(self, replica: str, peers: Mapping[str, str]) -> Place:
        port, control_port = (0, 0) if self._port is None else (self._port, self._port + 1)
        return Place(replica, replica, port, control_port, peers=peers, connect=self.connect_from(HARNESS))

    def connect_from(self, member: str) -> Connect:
        return partial(self.wire.connect, member)

    def enter(self, member: str, programs: Programs, view: Mapping[str, Any] | None = None) -> list[str]:
        """Return the command line that runs `programs` in the network namespace of `member`, perhaps with a private `view`
        of the files.
        """
        wire = self._children.get(NETWORK)
        assert wire is not None
        hosts = self._children.directory / "hosts"
        return inside_command(
            wire.pid, self._namespaces[member], programs, hosts=hosts, view=view, shared_view=self._shared_view
        )

    def run_clients(self, member: str, command: Sequence[str], variables: Environment) -> Path:
        programs = Programs({"clients": command}, variables, self._children.directory)
        self._children.spawn(member, self.enter(member, programs), variables, is_supervised=True)
        return self._children.wait_for_socket(member)

    # Links

    @property
    def wire(self) -> WireNetwork:
        if self._wire is None:
            raise ClusterError("the cluster is not up, so it has no network")
        return self._wire

    def apply(self, changes: Mapping[Link, Condition]) -> None:
        self.wire.apply(changes)

    def conditions(self) -> dict[Link, Condition]:
        return self.wire.conditions()

    @property
    def tainted(self) -> str | None:
        return self.wire.tainted

    def clear(self) -> None:
        self.wire.clear()

    def ping(self, link: Link, timeout_seconds: float, system: System, source: Place | None) -> Ping:
        return self.wire.ping(link, timeout_seconds)

    def watch_exchanges(self) -> ExchangeWatch:
        return self.wire.watch_exchanges()

    def start_recording(self, system: System, places: Sequence[Place]) -> FinishRecording:
        self.wire.start_recording()
        scratch_file = self._children.directory / "packets"
        return lambda: replace(self.wire.finish_recording(scratch_file), aliases=list(self._aliases()))

    def max_requests(self) -> Mapping[str, int] | None:
        if self._port is not None:  # the built-in client does not need this check
            return None
        packets = self.wire.client_packets()  # at most one request per packet, since a client waits for each response
        return {replica: packets.get(replica, 0) for replica in self.replicas}

    @property
    def baseline_packet_faults(self) -> PacketFaults:
        return NO_PACKET_FAULTS

    def set_packet_faults(self, changes: Mapping[Link, PacketFaults]) -> None:
        self.wire.set_packet_faults(changes)

    def probe_delivery(self, link: Link, messages: int) -> DeliveryStats:
        return self.wire.probe_delivery(link, messages)

    def packets_hit(self) -> PacketsHit:
        return self.wire.packets_hit()


class NamespacesToRunning(Namespaces):
    """Connects the clients to replicas that are already running elsewhere.

        a client --- wire.py --- forward.py --- a replica at its real address

    The clients run in their own network namespace, in which the host names `n1`, `n2`, ... lead to the replicas.
    """

    def __init__(self, addresses: Mapping[str, str], children: Children) -> None:
        super().__init__([*addresses], children)
        self._real_addresses = addresses

    def start_recording(self, system: System, places: Sequence[Place]) -> FinishRecording:
        return ClusterNetwork.start_recording(self, system, places)  # the replicas reach each other directly

    def _start_wire(self, addresses: Mapping[str, str], *options: str, files: Sequence[int] = ()) -> None:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with ours, theirs:
            super()._start_wire(addresses, *options, f"forwarder={ours.fileno()}", files=[*files, ours.fileno()])
            module = "rashomon.harness.clusters.executables.forward"
            command = [sys.executable, "-m", module, json.dumps(self._real_addresses), str(theirs.fileno())]
            self._children.spawn(FORWARDER, command, {"PYTHONPATH": python_path()}, files=[theirs.fileno()])
