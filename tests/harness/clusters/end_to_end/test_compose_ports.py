"""A failed start names the ports on which a service listens, if the clients have tried another port."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker]

FILE = """
name: demo
services:
  store: {image: rashomon-replica, entrypoint: [python, -S, -m, http.server, '8000'], healthcheck: {disable: true}}
  finder: {image: rashomon-replica, entrypoint: [python, -S, -m, http.server, '5000'], healthcheck: {disable: true}}
"""
CLIENT = """
import socket

class Client:
    def connect(self, host, timeout):
        for address in (host, 8000), ("finder", {port}):
            with socket.socket() as connection:
                connection.connect_ex(address)
        raise ConnectionError("no primary")

    def read(self, key): ...

    def write(self, key, value): ...
"""


@pytest.mark.parametrize("port", [26379, 5000])
def test_only_a_wrong_port_is_blamed(tmp_path: Path, port: int) -> None:
    require_networks()
    (tmp_path / "compose.yml").write_text(FILE)
    (tmp_path / "client.py").write_text(CLIENT.format(port=port))
    description = tmp_path / "store.yaml"
    description.write_text("{compose: compose.yml, replicas: [store], client: 'client.py:Client', ready_seconds: 8}")
    code, output = Trial(tmp_path).run("up", str(description))
    output = " ".join(output.split())
    assert code != 0
    assert "no primary" in output
    assert (f"Nothing listens on port {port} of finder, which listens on port 5000:" in output) is (port != 5000), (
        output
    )
