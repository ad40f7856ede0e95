"""Connects a client on this machine to a loopback port in the runner.

Each connection has its own `docker exec`. Unlike a published port, that works with every engine and in a development
container, and exposes nothing to other hosts or containers.
"""

from __future__ import annotations

import socket
import subprocess

from rashomon.harness.runner.container import Runner
from rashomon.harness.runner.image import PYTHON

_RELAY = """
import os, socket, sys, threading
server = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

def send_input():
    while data := os.read(0, 65536):
        server.sendall(data)
    server.shutdown(socket.SHUT_WR)

threading.Thread(target=send_input, daemon=True).start()
while data := server.recv(65536):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
"""


def tunnel(runner: Runner, port: int, client: socket.socket) -> None:
    """Relay a connection to a port in the runner, until the server there closes it."""
    subprocess.run(
        ["docker", "exec", "--interactive", runner.name, PYTHON, "-I", "-S", "-c", _RELAY, str(port)],
        stdin=client.fileno(),
        stdout=client.fileno(),
        stderr=subprocess.DEVNULL,
        check=False,
    )
