"""Allocates local ports so that no two clusters on a machine get the same port.

The port range is divided into blocks. A cluster reserves a block by binding its first port, and then uses the other
free ports in the block. The kernel releases the reservation when the process dies. This also works across users and
temporary directories.

All ports are below 32768. Outgoing connections use higher ports, so they cannot take the port of a replica that is
briefly down.
"""

from __future__ import annotations

import os
import random
import socket
from collections.abc import Sequence

from rashomon.faults.cluster import ClusterError

FIRST, LAST = 20_000, 27_999
BLOCK = 50
"""The number of ports in a block. A cluster of five needs 36 ports: two per replica, one for each of 25 links, and one
for the proxy server.
"""


class PortLease:
    """Reserves `count` ports for one cluster until `release` is called.

    Raises `ClusterError` if there are not enough free ports.
    """

    def __init__(self, count: int) -> None:
        self.ports: list[int] = []
        self.files: list[int] = []
        """The file descriptors of the sockets that reserve the blocks. A process that inherits them also holds the lease."""
        try:
            self._take(count, _blocks())
        except BaseException:
            self.release()
            raise

    def release(self) -> None:
        """Release the ports. Repeated calls have no effect."""
        while self.files:
            os.close(self.files.pop())

    def _take(self, count: int, blocks: Sequence[int]) -> None:
        for block in blocks:
            if len(self.ports) >= count:
                break
            if self._lock(block):
                self.ports += [port for port in range(block + 1, block + BLOCK) if _is_free(port)]
        if len(self.ports) < count:
            raise ClusterError(
                f"the cluster needs {count} free ports between {FIRST} and {LAST}, and only {len(self.ports)} are left: "
                "stop other clusters or use fewer replicas"
            )
        del self.ports[count:]

    def _lock(self, block: int) -> bool:
        lock = socket.socket()
        try:
            lock.bind(("127.0.0.1", block))
        except OSError:
            lock.close()
            return False
        self.files.append(lock.detach())
        return True


def _blocks() -> list[int]:
    """Return the first port of every block, starting at a random block. The random start makes it unlikely that a late
    connection to a stopped cluster reaches a new cluster.
    """
    blocks = list(range(FIRST, LAST + 1, BLOCK))
    start = random.randrange(len(blocks))
    return blocks[start:] + blocks[:start]


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        # Use SO_REUSEADDR as servers do, so that only a listener makes the port busy, and a closing connection does
        # not.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
