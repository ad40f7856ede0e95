from __future__ import annotations

from flask import Flask

from rashomon.node.server import Server, listen


def test_closing_succeeds_even_if_a_worker_wakes_the_server_first() -> None:
    """The server's thread has then closed everything before `close` writes to the pipe that wakes it."""
    server = Server(Flask("app"), listen("127.0.0.1", 0), threads=1, name="test")
    trigger = server._waitress.trigger
    wake = trigger._physical_pull

    def wake_twice() -> None:
        wake()
        server._thread.join(10)
        wake()

    trigger._physical_pull = wake_twice
    server.close()
    assert not server._thread.is_alive()
