"""The network of a cluster whose replicas are containers: `wire.py`, with devices inside the containers' own networks.

    Docker's network -- [eth0] n1 [rashomon0] ---+
    Docker's network -- [eth0] n2 [rashomon0] ---+--- this process
                               client [eth0] ----+

A container keeps its names and addresses. Only the routes to the other replicas and to the clients lead through the new device.

A replica consists of two containers, which share one network. The first runs `hold`, and keeps the network while the second,
the user's own, is killed and started again. So the devices are there before the replica's program, and outlive it. `hold` makes
whatever has to be made inside the network, and passes the open files to this process, which may belong to an ordinary user.

Both programs import only the standard library: `python -m rashomon.harness.clusters.programs.container_network ARGUMENT`.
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
from functools import partial
from pathlib import Path
from typing import Any

from rashomon.harness.clusters.programs.wire import ECHO_PORT, PacketForwarder, open_device, run, set_namespace

_SIOCADDRT, _RTF_UP, _RTF_HOST = 0x890B, 0x1, 0x4
_START_SECONDS = 30.0


class ContainerNetwork(PacketForwarder):
    """`addresses` are those of the members that are no containers.

    `containers` has the addresses of each container, one for each of its networks, with those that it reaches there:
    `{"n1": {"172.18.0.2": ["172.18.0.3"]}}`. A socket of that name, in the present folder, leads to its `hold`.
    """

    def __init__(self, addresses: dict[str, str], containers: dict[str, dict[str, list[str]]]) -> None:
        super().__init__(addresses)
        self.containers = containers
        self.holders: dict[str, socket.socket] = {}

    def create(self) -> None:
        super().create()
        clients = [socket.inet_ntoa(address) for address in self.names]
        for name, networks in self.containers.items():
            self.holders[name] = _connect(name)
            for number, (address, peers) in enumerate(networks.items()):
                packed = socket.inet_aton(address)
                self.names[packed] = name
                self.addresses.setdefault(name, packed)
                routes = peers if number else [*peers, *clients]  # clients use the first address
                device = self.devices[packed] = self._ask(
                    name, device=f"rashomon{number}", address=address, routes=routes
                )
                self.watch(device, partial(self.forward_from, device))
            listener = socket.socket(fileno=self._ask(name, port=ECHO_PORT))
            listener.setblocking(False)
            self.watch(listener.fileno(), partial(self.echo, listener))
        for namespace in self.namespaces.values():
            set_namespace(namespace)
            for name in self.containers:
                _add_route("eth0", socket.inet_ntoa(self.addresses[name]))

    def open_socket(self, member: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        if member not in self.holders:
            return super().open_socket(member, kind)
        return socket.socket(fileno=self._ask(member, kind=kind))

    def answer(self, request: dict[str, Any]) -> None:
        super().answer(request)
        if "rules" in request:  # they hold for all networks that two replicas share
            for source, target in itertools.permutations(self.names, 2):
                link = self.addresses[self.names[source]], self.addresses[self.names[target]]
                if link in self.rules:
                    self.rules[source, target] = self.rules[link]

    def _ask(self, name: str, **request: Any) -> int:
        """Let `hold` open something in the network of this container. Returns its descriptor."""
        holder = self.holders[name]
        holder.sendall(json.dumps(request).encode() + b"\n")
        _, files, _, _ = socket.recv_fds(holder, 1, 1)
        if not files:
            raise OSError(0, f"the network of {name} is gone")
        return files[0]


def _connect(name: str) -> socket.socket:
    """Connect to `hold` of this container, which may just be starting."""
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
                raise OSError(error.errno, f"the network of {name} does not answer: {error.strerror}") from error
        time.sleep(0.02)


def hold(name: str) -> None:
    """Keep the network of this container, and open files in it for the process that connects, until that one ends."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(name)
        Path(name).chmod(0o666)  # its folder is the user's alone
        listener.listen()
        connection, _ = listener.accept()
    with connection, connection.makefile("rb") as requests:
        for line in requests:
            file = _open(**json.loads(line))
            socket.send_fds(connection, [b"."], [file])
            os.close(file)


def _open(device: str = "", address: str = "", routes: tuple[str, ...] = (), port: int = 0, kind: int = 0) -> int:
    """Return the descriptor of a new device with routes, of a socket that listens at a port, or of another socket."""
    if port:
        return socket.create_server(("0.0.0.0", port), backlog=256).detach()
    if kind:
        return socket.socket(socket.AF_INET, kind).detach()
    descriptor = open_device(address, device.encode(), "255.255.255.255")
    for target in routes:
        _add_route(device, target)
    return descriptor


def _add_route(device: str, address: str) -> None:
    """Let packets to this address leave by the device, with its address as their source."""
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
    else:
        wish = json.loads(sys.argv[1])
        os.chdir(wish.pop("folder"))
        run(ContainerNetwork(**wish))


if __name__ == "__main__":
    main()
