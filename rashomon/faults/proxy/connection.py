"""One connection through a proxy: a socket to the client, a socket to the upstream server, and a stream in each
direction.

As in Toxiproxy, connections are never half-closed. When one stream ends, the other stream also ends, after delivering
its buffered data.
"""

from __future__ import annotations

import asyncio
import random
import socket
import struct
from collections.abc import Callable, Iterable, Mapping

from rashomon.faults.proxy.address import split_address
from rashomon.faults.proxy.stream import ByteCounters, Stream
from rashomon.faults.proxy.toxics import TOXIC_TYPES, Effect, StreamName, Toxic

DIAL_SECONDS = 10.0
"""The timeout for connecting to the upstream server."""

_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
"""The value of SO_LINGER with which closing a socket sends an RST."""


class Connection:
    """One client's connection through a proxy. The constructor starts connecting to the upstream server.

    `seed` determines all random choices of the connection's toxics. `on_closed` is called once, when both sockets are
    closed.
    """

    def __init__(
        self,
        client: asyncio.Transport,
        upstream: str,
        counters: Mapping[StreamName, ByteCounters],
        seed: str,
        toxics: Iterable[Toxic],
        on_closed: Callable[[Connection], None],
    ) -> None:
        self._seed = seed
        self._on_closed = on_closed
        self._client = client
        self._server: asyncio.Transport | None = None
        self._open_sockets = 1
        self.up = Stream("upstream", counters["upstream"], self._make_effect, self._up_ended, self.reset)
        self.down = Stream("downstream", counters["downstream"], self._make_effect, self.up.receive_end, self.reset)
        self._connecting: asyncio.Task[None] | None = asyncio.get_running_loop().create_task(self._connect(upstream))
        self._connecting.add_done_callback(self._connect_done)
        self.up.attach_source(client)
        self.set_toxics(toxics)
        self.down.attach_sink(client)

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes that are buffered in this connection, excluding the kernel's buffers."""
        transports = (transport for transport in (self._client, self._server) if transport is not None)
        written = sum(transport.get_write_buffer_size() for transport in transports)
        return self.up.queued_bytes + self.down.queued_bytes + written

    def set_toxics(self, toxics: Iterable[Toxic], updated: Toxic | None = None) -> None:
        """Apply the proxy's toxics to both streams. `updated` is a toxic whose attributes changed, so its effect restarts."""
        self.up.set_toxics(toxics, updated)
        self.down.set_toxics(toxics, updated)

    def abort(self) -> None:
        """Close both sockets immediately, discarding any buffered data."""
        self._stop()
        self._client.abort()
        if self._server is not None:
            self._server.abort()

    def reset(self) -> None:
        """Close both sockets with an RST."""
        for transport in (self._client, self._server):
            # A transport that is closed already has no socket.
            connected = transport.get_extra_info("socket") if transport is not None else None
            if connected is not None and connected.fileno() != -1:
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        self.abort()

    def socket_closed(self) -> None:
        """Record that one of the connection's two sockets has closed."""
        self._open_sockets -= 1
        self._report_if_closed()

    def _stop(self) -> None:
        if self._connecting is not None:
            self._connecting.cancel()
        self.up.stop()
        self.down.stop()

    def _make_effect(self, toxic: Toxic, now: float) -> Effect:
        rng = random.Random(f"{self._seed}/{toxic.number}/{toxic.name}")
        return TOXIC_TYPES[toxic.type].effect(toxic, rng, now)

    def _up_ended(self) -> None:
        self.down.receive_end()

    async def _connect(self, upstream: str) -> None:
        # This runs as a separate task, so that an unresponsive upstream server does not delay other connections.
        try:
            host, port = split_address(upstream)
            async with asyncio.timeout(DIAL_SECONDS):
                await asyncio.get_running_loop().create_connection(lambda: UpstreamSocket(self), host, port)
        except (OSError, ValueError):  # the address is invalid, or connecting failed or timed out
            self.up.stop()
            self.down.drop_rest_and_close()

    def _connect_done(self, task: asyncio.Task[None]) -> None:
        # This is a callback because `_connect` never starts if the connection is aborted as soon as it is accepted.
        self._connecting = None
        self._report_if_closed()

    def upstream_connected(self, server: asyncio.Transport) -> None:
        """Start forwarding, including any data that the client has already sent, once the upstream server has accepted."""
        self._open_sockets += 1
        self._server = server
        if self.up.ended:
            server.abort()
            return
        self.down.attach_source(server)
        self.up.attach_sink(server)

    def _report_if_closed(self) -> None:
        if self._open_sockets == 0 and self._connecting is None:
            self._stop()
            self._on_closed(self)


class _Socket(asyncio.Protocol):
    """One socket of a connection: the source of the stream `source_of`, and the sink of the stream `sink_of`."""

    connection: Connection
    source_of: Stream
    sink_of: Stream

    def data_received(self, data: bytes) -> None:
        self.source_of.receive(data)

    def eof_received(self) -> bool:
        self.source_of.receive_end()
        return True  # keep the transport open until the end of the stream has passed the toxics

    def connection_lost(self, error: Exception | None) -> None:
        self.sink_of.stop()
        self.source_of.receive_end()
        self.connection.socket_closed()

    def pause_writing(self) -> None:
        self.sink_of.on_sink_full()

    def resume_writing(self) -> None:
        self.sink_of.on_sink_ready()


class ClientSocket(_Socket):
    """The asyncio protocol for the socket to the client. `accept` returns the new `Connection`, or None to reject the
    client.
    """

    def __init__(self, accept: Callable[[asyncio.Transport], Connection | None]) -> None:
        self._accept = accept

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        connection = self._accept(transport)
        if connection is None:
            transport.set_protocol(asyncio.Protocol())
            transport.abort()
            return
        self.connection = connection
        self.source_of, self.sink_of = connection.up, connection.down


class UpstreamSocket(_Socket):
    """The socket to the upstream."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.source_of, self.sink_of = connection.down, connection.up

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.connection.upstream_connected(transport)
