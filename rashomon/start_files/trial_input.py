"""The standard input of a line that is not yet known to be a replica or a step.

A server with a console would stop at the end of its input. Any other line that waits for input expects the following lines.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.harness.clusters import replica_processes
from rashomon.harness.systems.place import Programs

_READS_OF_INPUT = ("0 0x0 ", "63 0x0 ")
"""How `/proc/PID/syscall` begins during `read(0, ...)`, on x86-64 and on ARM64."""


class TrialInput:
    """An empty named pipe, which stays open until `close` is called."""

    def __init__(self, directory: Path) -> None:
        self._path = directory.resolve() / f"input-{secrets.token_hex(4)}"
        os.mkfifo(self._path)
        self._writer = self._path.open("r+b", buffering=0)

    def given_to(self, programs: Programs) -> Programs:
        command = ["bash", "-c", 'exec "$@" < "$0"', str(self._path), *programs.commands["line"]]
        return replace(programs, commands={"line": command})

    def is_awaited(self, pids: Sequence[int]) -> bool:
        """Return whether the main thread of one of the processes is blocked in a read of this input."""
        for pid in pids:
            with suppress(OSError):  # the process has exited
                is_reading = Path(f"/proc/{pid}/syscall").read_text("ascii").startswith(_READS_OF_INPUT)
                if is_reading and replica_processes.open_files(pid).get(0) == str(self._path):
                    return True
        return False

    def close(self) -> None:
        self._writer.close()
