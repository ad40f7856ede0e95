"""Finds the TCP ports on which a replica or a service listens."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

from rashomon.harness.clusters.executables.wire import ECHO_PORT

_DOCKER_DNS = "0B00007F"
"""127.0.0.11, where Docker's name server listens in every container."""


def read_listening_ports(process: int | str = "self") -> list[int]:
    """Return the ports on which programs listen in the network namespace of a process."""
    table = ""
    for name in ("tcp", "tcp6"):
        with suppress(OSError):
            table += Path(f"/proc/{process}/net/{name}").read_text()
    listening = re.findall(r"^ *\d+: (\w+):(\w{4}) \w+:0000 0A ", table, re.MULTILINE)
    return sorted({int(port, 16) for address, port in listening if address != _DOCKER_DNS} - {ECHO_PORT})
