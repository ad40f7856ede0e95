"""Serves a Flask app with waitress in a background thread."""

from __future__ import annotations

import errno
import logging
import re
import socket
import threading
from typing import Any

from flask import Flask, Response, jsonify, request
from waitress import wasyncore
from waitress.server import create_server

CONNECTIONS_LIMIT = 2000
"""The maximum number of open connections. It is high because clients and peers keep connections open, and connections
of killed processes linger.
"""
IDLE_CONNECTION_SECONDS = 600
BACKLOG = 1024


_LOCAL_HOST = re.compile(r"([\w-]+|[\d.]+|\[[\da-f:.]+\])(:\d+)?", re.ASCII | re.IGNORECASE)
"""Matches a host name without a dot (such as `localhost` or a container name) or an IP address, with an optional port."""


class CannotListen(Exception):
    """The address to listen on is in use or invalid."""


def listen(host: str, port: int) -> socket.socket:
    """Listen on the address, so that no other process can. Raises `CannotListen`."""
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    try:
        # Otherwise the connections of a killed replica would block its port for a minute.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        # Listen immediately: with SO_REUSEADDR two processes can bind the same address, and only the second `listen`
        # fails.
        listener.listen(BACKLOG)
    except (OSError, OverflowError) as error:
        listener.close()
        taken = isinstance(error, OSError) and error.errno == errno.EADDRINUSE
        reason = "the port is taken, choose another one" if taken else str(error)
        raise CannotListen(f"cannot listen on {host}:{port}: {reason}") from error
    return listener


def reject_browser_requests(app: Flask) -> None:
    """Respond with 403 to requests that a web page sends to this server through a visitor's browser.

    Browsers add an `Origin` header to requests that can change state. A page can also make its own domain resolve to
    this machine (DNS rebinding) and read responses, but then the `Host` header contains that domain.
    """

    @app.before_request
    def check_headers() -> tuple[Response, int] | None:
        if "Origin" in request.headers or not _LOCAL_HOST.fullmatch(request.headers.get("Host", "localhost")):
            return jsonify(error="a web page may not use this server: call it as localhost, or by its IP address"), 403
        return None


class Server:
    """Serves one app on one listening socket, with `threads` threads, until `close`."""

    def __init__(self, app: Flask, listener: socket.socket, threads: int, name: str) -> None:
        # Waitress logs a warning for every request that waits for a thread. Under load that is normal.
        logging.getLogger("waitress.queue").setLevel(logging.ERROR)
        self._sockets: dict[int, Any] = {}
        self._waitress = create_server(
            app,
            map=self._sockets,
            sockets=[listener],
            threads=threads,
            connection_limit=CONNECTIONS_LIMIT,
            channel_timeout=IDLE_CONNECTION_SECONDS,
            backlog=BACKLOG,
            asyncore_use_poll=True,
            clear_untrusted_proxy_headers=False,
            ident=None,
        )
        self._thread = threading.Thread(target=self._waitress.run, name=f"{name} server", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop serving. Requests in progress get one second to finish, and then all connections are closed."""
        self._waitress.task_dispatcher.shutdown(timeout=1)
        # The server thread uses the sockets until it exits, and it exits when its socket map is empty.
        sockets: dict[int, Any] = {}

        def take_sockets() -> None:
            sockets.update(self._sockets)
            self._sockets.clear()

        self._waitress.trigger.pull_trigger(take_sockets)
        self._thread.join(1)
        wasyncore.close_all(sockets)
