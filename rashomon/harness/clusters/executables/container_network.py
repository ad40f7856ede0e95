"""The packet forwarder for the containers of a Compose project. It extends `wire.py` with devices in their networks.

    Docker's network -- [eth0] n1 [rashomon0] ---+
    Docker's network -- [eth0] n2 [rashomon0] ---+--- this process
                               client [eth0] ----+

A container keeps its host names and addresses. Only its routes to the other containers and to the clients use the new
device.

Each container shares its network namespace with a holder container. The holder runs `hold`, and keeps
the network alive while the user's container is killed and restarted. The devices therefore exist before the user's
program starts, and outlive it. `hold` creates devices and sockets inside the network and passes their descriptors to
the forwarder, which needs no privileges. `hold` also runs `outside_guard.py` for the packets to all other addresses.

The forwarder and `hold` import only the standard library. Both are started through `main`, with the command `PYTHON` in
`hosts/docker/holder.py`.
"""

from __future__ import annotations

import ctypes
import fcntl
import itertools
import json
import os
import socket
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.executables.listening_ports import read_listening_ports
from rashomon.harness.clusters.executables.outside_guard import CONNECTIONS, OutsideGuard
from rashomon.harness.clusters.executables.outside_rules import OutsideRules
from rashomon.harness.clusters.executables.wire import ECHO_PORT, PacketForwarder, open_device, run, set_namespace

_SIOCADDRT, _RTF_UP, _RTF_HOST = 0x890B, 0x1, 0x4
_START_SECONDS = 30.0


class ContainerNetwork(PacketForwarder):
    """A packet forwarder whose replicas are containers.

    `addresses` has the IP addresses of the endpoints that are not containers: the clients and the harness. `containers`
    maps each container to a mapping from its own addresses (one per Docker network) to the addresses of its peers in
    the same network, as in `{"n1": {"172.18.0.2": ["172.18.0.3"]}}`. `guarded` has the addresses of all containers with a
    holder, which includes jobs, and `rules` has the fields of `OutsideRules`.

    Each container's `hold` process listens on a Unix socket in the current directory. The socket is named after the
    replica.
    """

    def __init__(
        self,
        addresses: dict[str, str],
        containers: dict[str, dict[str, list[str]]],
        guarded: dict[str, list[str]],
        rules: dict[str, Any],
    ) -> None:
        super().__init__(addresses)
        self.guarded = guarded
        self.outside_rules = rules
        self.containers = containers
        self.holders: dict[str, socket.socket] = {}
        self.connections: set[tuple[str, str, int]] = set()
        """The source, the target and the port of each TCP connection that a program has tried to open."""
        Path(CONNECTIONS).mkdir()

    def create(self) -> None:
        super().create()
        clients = [socket.inet_ntoa(address) for address in self.names]
        inside = [*clients, *itertools.chain(*self.guarded.values())]
        for name in self.guarded:
            self.holders[name] = _connect(name)
            os.close(self._open_in_container(name, inside=inside, rules=self.outside_rules))
        for name, networks in self.containers.items():
            for number, (address, peers) in enumerate(networks.items()):
                packed = socket.inet_aton(address)
                self.names[packed] = name
                self.addresses.setdefault(name, packed)
                routes = peers if number else [*peers, *clients]  # clients use the first address
                device = self.devices[packed] = self._open_in_container(
                    name, device=f"rashomon{number}", address=address, routes=routes
                )
                self.watch(device, partial(self.forward_from, device))
            listener = socket.socket(fileno=self._open_in_container(name, port=ECHO_PORT))
            listener.setblocking(False)
            self.watch(listener.fileno(), partial(self.echo, listener))
        for namespace in self.namespaces.values():
            set_namespace(namespace)
            for name in self.containers:
                _add_route("eth0", socket.inet_ntoa(self.addresses[name]))

    def open_socket(self, member: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        if member not in self.holders:
            return super().open_socket(member, kind)
        return socket.socket(fileno=self._open_in_container(member, kind=kind))

    def open_connection(self, addresses: bytes, ports: bytes) -> None:
        super().open_connection(addresses, ports)
        if addresses[:4] in self.names and (port := int.from_bytes(ports[2:])) != ECHO_PORT:
            self.connections.add((self.names[addresses[:4]], self.names[addresses[4:]], port))

    def handle_request(self, request: dict[str, Any]) -> None:
        if "upstreams" in request:
            self.upstreams = {
                address + port.to_bytes(2): self.addresses[upstream]
                for proxy, port, upstream in request["upstreams"]
                for address, name in self.names.items()
                if name == proxy
            }
            self.relayed_links = {
                (proxy[:4], address)
                for proxy, upstream in self.upstreams.items()
                for address, name in self.names.items()
                if name == self.names[upstream]
            }
        if request.keys() & {"connections", "upstreams"}:
            print(json.dumps({"id": request["id"], "connections": sorted(self.connections)}), flush=True)
            return
        if measured := request.get("ping") or request.get("probe"):
            with self._in_shared_network(*measured[:2]):
                super().handle_request(request)
            return
        super().handle_request(request)
        if "rules" in request:  # a link's rule applies in every network that the two replicas share
            for source, target in itertools.permutations(self.names, 2):
                link = self.addresses[self.names[source]], self.addresses[self.names[target]]
                if link in self.rules:
                    self.rules[source, target] = self.rules[link]

    @contextmanager
    def _in_shared_network(self, source: str, target: str) -> Iterator[None]:
        """Within the block, let the address of `target` be one that `source` can reach."""
        usual = self.addresses[target]
        reachable = [socket.inet_aton(peer) for peers in self.containers.get(source, {}).values() for peer in peers]
        self.addresses[target] = next((address for address in reachable if self.names[address] == target), usual)
        try:
            yield
        finally:
            self.addresses[target] = usual

    def _open_in_container(self, name: str, **request: Any) -> int:
        """Make the helper process (`hold`) in the network of the replica `name` open a device or socket, and return the
        descriptor.
        """
        holder = self.holders[name]
        holder.sendall(json.dumps(request).encode() + b"\n")
        error, files, _, _ = socket.recv_fds(holder, 1000, 1)
        if not files:
            raise OSError(0, f"the network container of {name} has failed: {error.decode() or 'it has exited'}")
        return files[0]


def _connect(name: str) -> socket.socket:
    """Connect to the `hold` process of a container, and retry while it is still starting."""
    deadline = time.monotonic() + _START_SECONDS
    while True:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(_START_SECONDS)
        try:
            connection.connect(name)
            return connection
        except OSError as error:
            connection.close()
            if time.monotonic() > deadline:
                raise OSError(
                    error.errno, f"the network container of {name} does not respond: {error.strerror}"
                ) from error
        time.sleep(0.02)


def hold(name: str) -> None:
    """Keep this container's network alive, and open devices and sockets in it for the forwarder until the forwarder
    disconnects.
    """
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(name)
        Path(name).chmod(0o666)  # safe, because only the user can access the directory
        listener.listen()
        connection, _ = listener.accept()
    with connection, connection.makefile("rb") as requests:
        for line in requests:
            request = json.loads(line)
            try:
                file = _start_guard(name, **request) if "rules" in request else _open(**request)
            except OSError as error:
                connection.sendall(str(error).encode())
            else:
                socket.send_fds(connection, [b"."], [file])
                os.close(file)


def _start_guard(name: str, inside: list[str], rules: dict[str, Any]) -> int:
    """Start the guard of this network, and return a new descriptor of its device."""
    guard = OutsideGuard(name, inside, OutsideRules(**rules))
    guard.start()
    return os.dup(guard.device)


def _open(device: str = "", address: str = "", routes: tuple[str, ...] = (), port: int = 0, kind: int = 0) -> int:
    """Open a listening socket (with `port`), another socket (with `kind`), or a new device with `routes`, and return
    its descriptor.
    """
    if port:
        return socket.create_server(("0.0.0.0", port), backlog=256).detach()
    if kind:
        return socket.socket(socket.AF_INET, kind).detach()
    descriptor = open_device(address, device.encode(), "255.255.255.255")
    for target in routes:
        _add_route(device, target)
    return descriptor


def _add_route(device: str, address: str) -> None:
    """Add a route that sends packets for `address` through `device`, with the device's address as their source."""
    name = ctypes.create_string_buffer(device.encode())
    target = struct.pack("HH4s8x", socket.AF_INET, 0, socket.inet_aton(address))
    # `struct rtentry` of the kernel's <linux/route.h>
    layout = struct.pack(
        "L16s32xHhLPhPLLH", 0, target, _RTF_UP | _RTF_HOST, 0, 0, 0, 0, ctypes.addressof(name), 0, 0, 0
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        fcntl.ioctl(control, _SIOCADDRT, layout)


def main() -> None:
    if sys.argv[1] == "hold":
        hold(sys.argv[2])
    elif sys.argv[1] == "ports":
        print(*read_listening_ports())
    else:
        config = json.loads(sys.argv[1])
        os.chdir(config.pop("folder"))
        run(ContainerNetwork(**config))


if __name__ == "__main__":
    main()
