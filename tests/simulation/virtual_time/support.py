"""Drives one program in virtual time, without a simulator. All times in these tests are virtual."""

from __future__ import annotations

import os
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path

from rashomon.harness.linux import SECOND
from rashomon.simulation.node_processes.process import Launch
from rashomon.simulation.virtual_time.environment import repeatable_environment
from rashomon.simulation.virtual_time.process import VirtualProcess

_PRELUDE = """import os, sys, time
start = time.monotonic()
def show(*values): os.write(1, " ".join([f"{time.monotonic() - start:.1f} s:", *map(str, values)]).encode() + b"\\n")
"""


def python(source: str) -> list[str]:
    """Return the command for a script, in which `show` prints values after the seconds since the start."""
    return [os.path.realpath(sys.executable), "-Suc", _PRELUDE + textwrap.dedent(source)]


def shell(source: str) -> list[str]:
    return ["/bin/sh", "-c", source]


class DrivenProgram:
    def __init__(self, command: list[str], directory: Path, seed: int = 1) -> None:
        self.now_ns = 0
        self.writes: list[tuple[int, bytes]] = []
        """The program's standard output and error, with the time of each write."""
        launch = Launch(
            command=command,
            directory=directory,
            environment=repeatable_environment({"PATH": os.defpath}),
            seed=seed,
            on_stdout=self._record,
            on_stderr=self._record,
        )
        self.process = VirtualProcess(launch, 0)

    def _record(self, data: bytes) -> None:
        self.writes.append((self.now_ns, data))

    def run(self, seconds: float = 100) -> list[str]:
        """Let time pass, and return the lines that the program prints meanwhile."""
        end_ns, first = self.now_ns + round(seconds * SECOND), len(self.writes)
        while (due_ns := self.process.advance(self.now_ns)) is not None and due_ns <= end_ns:
            self.now_ns = due_ns
        self.now_ns = end_ns
        return b"".join(data for _, data in self.writes[first:]).decode().splitlines()


Start = Callable[..., DrivenProgram]


def processes_in(directory: Path) -> list[int]:
    """Return the running or stopped processes whose working directory is in `directory`."""
    pids = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            if (entry / "cwd").readlink().is_relative_to(directory):
                pids.append(int(entry.name))
        except OSError:  # the process has ended, or belongs to another user
            continue
    return pids
