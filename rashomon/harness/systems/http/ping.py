"""The default health check of a replica."""

from __future__ import annotations

import http.client
from contextlib import closing


def http_ping(address: str, path: str, timeout_seconds: float) -> None:
    """Send `GET path` over a new connection, and accept any status. Raises `OSError` or `HTTPException` if there is no
    response.
    """
    # Uses the standard library's client, because its errors distinguish a refused connection from a broken connection.
    with closing(http.client.HTTPConnection(address, timeout=timeout_seconds)) as connection:
        connection.request("GET", path, headers={"Connection": "close"})
        connection.getresponse().read()
