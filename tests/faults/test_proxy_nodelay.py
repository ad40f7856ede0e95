"""Both sockets of a proxied connection send data at once, without waiting for acknowledgements."""

from __future__ import annotations

import asyncio
import socket

import pytest

from rashomon.faults.proxy import connection
from rashomon.faults.proxy.table import Proxy

pytestmark = pytest.mark.slow


def test_no_socket_of_a_connection_waits_for_acknowledgements() -> None:
    options: list[int] = []

    def look(transport: asyncio.BaseTransport) -> None:
        options.append(transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

    async def scenario() -> None:
        upstream = socket.create_server(("127.0.0.1", 0))
        proxy = Proxy("link", "127.0.0.1:0", "{}:{}".format(*upstream.getsockname()), seed=1)
        await proxy.enable()
        host, port = proxy.describe()["listen"].rsplit(":", 1)
        async with asyncio.timeout(10):
            _, writer = await asyncio.open_connection(host, int(port))
            while not (proxied := [each for each in proxy._connections if each._server is not None]):
                await asyncio.sleep(0.01)
            (proxied_connection,) = proxied
            assert isinstance(proxied_connection, connection.Connection)
            look(proxied_connection._client)
            assert proxied_connection._server is not None
            look(proxied_connection._server)
        writer.close()
        proxy.disable()
        upstream.close()

    asyncio.run(scenario())
    assert len(options) == 2
    assert all(options)
