"""Runs a client class that contains its own database, without a cluster."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.executables import clients
from rashomon.harness.systems.external import ExternalSystem
from tests.support.waiting import wait_for


@contextmanager
def database_in_client(directory: Path, source: str, options: str) -> Iterator[ExternalSystem]:
    """Start the client process for the class `Database` in `source`."""
    (directory / "database.py").write_text(source)
    (directory / "mine.yaml").write_text(f"run: sleep 1\nclient: database.py:Database\noptions: {options}\n")
    system = make_system(str(directory / "mine.yaml"))
    assert isinstance(system, ExternalSystem)
    command = [sys.executable, clients.__file__, "client.sock", *system.client_command[1:]]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            system.socket_path = directory / "client.sock"
            wait_for(lambda: _listens(directory / "client.sock"))
            yield system
        finally:
            process.kill()


def _listens(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as connection:
        return connection.connect_ex(str(path)) == 0
