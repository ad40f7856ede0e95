"""Runs small programs on simulated machines, without a cluster. All times in these tests are virtual."""

from __future__ import annotations

import os
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

from rashomon.faults.cluster import Condition, Link
from rashomon.harness.spec.simulation import SimulationSpec
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.simulation.simulator.event_loop import SECOND, EventLoop
from rashomon.simulation.simulator.servers.disks import ServerDisk
from rashomon.simulation.simulator.servers.machine import MachineProgram, Site
from rashomon.simulation.simulator.world import BaseWorld
from rashomon.simulation.virtual_time.audit import Audit

PYTHON = os.path.realpath(sys.executable)
HTTP = """
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
"""
_PRELUDE = """import errno, os, sys, time
from _socket import *
start = time.monotonic()
def show(*values): os.write(1, " ".join([f"{time.monotonic() - start:.1f} s:", *map(str, values)]).encode() + b"\\n")
def attempt(function, *arguments):
    try: return function(*arguments)
    except OSError as error: return errno.errorcode.get(error.errno, error)
def accept(port):
    listener = socket(); listener.bind(("", port)); listener.listen()
    return socket(fileno=listener._accept()[0])
def connect(host, port):
    time.sleep(0.1)
    connection = socket(); connection.connect((host, port))
    return connection
"""


class Machines:
    """The machines n1 and n2, each with a disk."""

    def __init__(self, directory: Path, cleanup: ExitStack, audit: Audit | None = None, cpus: int = 2) -> None:
        names, root, here = ("n1", "n2"), directory / "machines", directory / "system"
        root.mkdir(parents=True)
        here.mkdir()
        (here / "system.yaml").write_text(f"run: exec sleep 1000{HTTP}")
        system: ExternalSystem = load_external_system(str(here / "system.yaml"))
        self.world = BaseWorld(EventLoop(), dict.fromkeys(names, "server"), 1, SimulationSpec(cpus=cpus))
        self.site = Site(self.world, system, names, root, cleanup, audit=audit)
        self.disks = {name: ServerDisk(self.world, root / name, self.site.inodes, True) for name in names}
        self._output = bytearray()

    def execute(self, name: str, *command: str) -> MachineProgram:
        return self.site.machines[name].start(command, {}, self._output.extend, disk=self.disks[name])

    def python(self, name: str, source: str) -> MachineProgram:
        """Start a script, in which `show` prints values after the seconds since the start."""
        return self.execute(name, PYTHON, "-Suc", _PRELUDE + textwrap.dedent(source))

    def set_link(self, source: str, target: str, condition: Condition) -> None:
        self.world.network.apply({Link(source, target): condition})

    def run(self, seconds: float = 10) -> list[str]:
        """Let time pass, and return the lines that the programs print meanwhile."""
        self.world.loop.run(self.world.loop.now + round(seconds * SECOND))
        if self.site.failure is not None:
            raise self.site.failure
        lines = self._output.decode().splitlines()
        self._output.clear()
        return lines
