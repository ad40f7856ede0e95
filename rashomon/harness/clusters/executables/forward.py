"""Forwards connections from the clients' network namespace to a cluster that is already running elsewhere.

    a client --- wire.py --- a port of n1, in its namespace --- this process --- the real address of n1

When a client first connects to a port, `wire.py` opens that port and sends the listening socket to this process. This
process stays in the user's network namespace, so it can reach the real address. It exits when `wire.py` exits.

The arguments are the replicas' addresses as a JSON object, such as `{"n1": "127.0.0.1:22379"}`, and the descriptor of
the socket to `wire.py`. If an address has no port, the port that the client connected to is used.
"""

from __future__ import annotations

import asyncio
import json
import socket
import sys
from functools import partial

from rashomon.faults.proxy.connection import ClientSocket, Connection
from rashomon.faults.proxy.stream import ByteCounters
from rashomon.faults.proxy.toxics import STREAMS


async def serve(addresses: dict[str, str], wire: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    servers = []  # the event loop keeps only weak references to tasks
    wire_ended = asyncio.Event()

    def take_listener() -> None:
        message, descriptors, _, _ = socket.recv_fds(wire, 100, 1)
        if not message:
            loop.remove_reader(wire)
            wire_ended.set()
            return
        replica, port = message.decode().split()
        address = addresses[replica]
        connect = partial(_connect, address if has_port(address) else f"{address}:{port}")
        listener = socket.socket(fileno=descriptors[0])
        servers.append(loop.create_task(loop.create_server(lambda: ClientSocket(connect), sock=listener)))

    loop.add_reader(wire, take_listener)
    await wire_ended.wait()


def has_port(address: str) -> bool:
    return ":" in address.rpartition("]")[2]


def _connect(address: str, client: asyncio.Transport) -> Connection:
    counters = {stream: ByteCounters() for stream in STREAMS}
    return Connection(client, address, counters, seed="", toxics=(), on_closed=lambda connection: None)


if __name__ == "__main__":
    asyncio.run(serve(json.loads(sys.argv[1]), socket.socket(fileno=int(sys.argv[2]))))
