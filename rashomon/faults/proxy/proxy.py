"""One proxy: its listening socket, its upstream, its toxics and its connections."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from rashomon.faults.proxy.address import join_address, split_address
from rashomon.faults.proxy.connection import ClientSocket, Connection
from rashomon.faults.proxy.errors import ApiError
from rashomon.faults.proxy.stream import ByteCounters
from rashomon.faults.proxy.toxics import STREAMS, StreamName, Toxic

MAX_CONNECTIONS = 4096
"""The maximum number of open connections per proxy. Further connections are closed as soon as they are accepted."""

_BACKLOG = 512


class Proxy:
    """A TCP proxy with toxics. It is enabled while it listens; a disabled proxy keeps its toxics."""

    def __init__(self, name: str, listen: str, upstream: str, seed: int) -> None:
        self.name = name
        self.upstream = upstream
        self.toxics: list[Toxic] = []
        self.counters: dict[StreamName, ByteCounters] = {stream: ByteCounters() for stream in STREAMS}
        self.accepted = 0
        """How many connections were accepted since the proxy was created."""
        self._seed = seed
        self._requested_listen = listen
        self._listen = listen
        self._listener: asyncio.Server | None = None
        self._connections: set[Connection] = set()

    @property
    def enabled(self) -> bool:
        return self._listener is not None

    def describe(self) -> dict[str, Any]:
        """Return the proxy's JSON representation for the API. `listen` is the address that the proxy is actually bound to."""
        return {
            "name": self.name,
            "listen": self._listen,
            "upstream": self.upstream,
            "enabled": self.enabled,
            "toxics": [toxic.describe() for toxic in self.toxics],
        }

    def traffic(self) -> dict[str, Any]:
        """Return the proxy's live counters: accepted and open connections, buffered bytes, and the bytes of each stream."""
        return {
            "connections": self.accepted,
            "open_connections": len(self._connections),
            "buffered_bytes": sum(connection.buffered_bytes for connection in self._connections),
            **{stream: asdict(counters) for stream, counters in self.counters.items()},
        }

    def has_addresses(self, listen: str, upstream: str) -> bool:
        """Return whether the proxy uses these addresses. `listen` may be the requested address or the actually bound
        address.
        """
        return listen in (self._requested_listen, self._listen) and upstream == self.upstream

    def set_addresses(self, listen: str, upstream: str) -> None:
        """Change the addresses of a disabled proxy."""
        assert not self.enabled
        self._requested_listen = self._listen = listen
        self.upstream = upstream

    # --- listening ----------------------------------------------------------------------------------------------------

    async def enable(self) -> None:
        """Start listening, unless the proxy is already enabled. Raises `ApiError` if the address is in use or invalid."""
        if self.enabled:
            return
        try:
            listener = _listening_socket(self._listen)
        except (OSError, TypeError, ValueError) as error:  # `bind` raises TypeError for a host that it cannot encode
            reason = (os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)).lower()
            raise ApiError(f"listen tcp {self._listen}: {reason}", 500) from error
        # Accepted sockets inherit this option. asyncio sets it only on sockets with an explicit protocol number, which
        # these lack. Without it, the second part of a response waits up to 40 ms for the acknowledgment of the first
        # part.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._listen = join_address(*listener.getsockname()[:2])
        loop = asyncio.get_running_loop()
        self._listener = await loop.create_server(lambda: ClientSocket(self._accept), sock=listener, backlog=_BACKLOG)

    def disable(self) -> None:
        """Stop listening, and abort all open connections. The toxics stay."""
        if self._listener is None:
            return
        self._listener.close()
        self._listener = None
        for connection in tuple(self._connections):
            connection.abort()

    def _accept(self, client: asyncio.Transport) -> Connection | None:
        if not self.enabled or len(self._connections) >= MAX_CONNECTIONS:
            return None
        self.accepted += 1
        connection = Connection(
            client,
            self.upstream,
            self.counters,
            f"{self._seed}/{self.name}/{self.accepted}",
            self.toxics,
            self._connections.discard,
        )
        self._connections.add(connection)
        return connection

    # --- toxics -------------------------------------------------------------------------------------------------------

    def find_toxic(self, name: str) -> Toxic | None:
        return next((toxic for toxic in self.toxics if toxic.name == name), None)

    def change_toxic(self, toxic: Toxic, toxicity: float, attributes: dict[str, int]) -> None:
        """Change the values of a toxic, for open connections too."""
        toxic.toxicity, toxic.attributes = toxicity, attributes
        self._update_connections(updated=toxic)

    def set_toxics(self, toxics: Sequence[Toxic]) -> None:
        """Replace all toxics, including on open connections. Toxics that the proxy already had keep their state."""
        self.toxics = list(toxics)
        self._update_connections()

    def _update_connections(self, updated: Toxic | None = None) -> None:
        for connection in tuple(self._connections):
            connection.set_toxics(self.toxics, updated)


def _listening_socket(address: str) -> socket.socket:
    host, port = split_address(address)
    if host in ("", "::"):  # all interfaces, IPv4 and IPv6 if the machine has both
        if socket.has_dualstack_ipv6():
            return socket.create_server(("::", port), family=socket.AF_INET6, backlog=_BACKLOG, dualstack_ipv6=True)
        host = "0.0.0.0"
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, backlog=_BACKLOG)
