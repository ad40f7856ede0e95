"""Runs small programs under the call server in a replica's directory, and then lets the power fail."""

from __future__ import annotations

import ast
import subprocess
import sys
from pathlib import Path

from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.harness.clusters.disks.files import LocalFiles
from rashomon.harness.clusters.disks.survey import Loss, ValueSearch
from rashomon.harness.clusters.power import ReplicaLog

# A Python that was built for an old glibc, such as conda-forge's, has no flags for `os.pwritev` and `os.preadv`.
CALLS_WITH_FLAGS = """
import ctypes, struct
RWF_HIPRI, RWF_DSYNC, RWF_SYNC, RWF_APPEND = 1, 2, 4, 16
def call_with_vector(name, file, data, offset, flags):
    buffer = ctypes.create_string_buffer(data)
    vector = struct.pack("PN", ctypes.addressof(buffer), len(data))
    if ctypes.CDLL(None, use_errno=True)[name](file, vector, 1, ctypes.c_long(offset), flags) < 0:
        raise OSError(ctypes.get_errno(), name)
def pwritev2(file, data, offset, flags): call_with_vector("pwritev2", file, data, offset, flags)
def preadv2(file, size, offset, flags): call_with_vector("preadv2", file, bytes(size), offset, flags)
"""
PRELUDE = f"""{CALLS_WITH_FLAGS}
import ctypes, fcntl, mmap, os
from os import *
libc = ctypes.CDLL(None, use_errno=True)
def new(name, flags=0): return open(name, O_RDWR | O_CREAT | flags)
def synced(name, data): f = new(name); write(f, data); fsync(f); close(f)
def set_disk(**settings): print(settings, flush=True); read(0, 1)
"""


class Replica:
    """Has the file `old` when it starts."""

    def __init__(self, server, parent: Path, prepare: str = "") -> None:
        self.server, self.folder = server, parent / 'n1 <"ä>'
        self.folder.mkdir()
        (self.folder / "old").write_bytes(b"0123456789")
        subprocess.run(["sh", "-euc", prepare], cwd=self.folder, check=True)
        self.disk = LocalFiles(self.folder, ReplicaLog(server, "n1"), ())
        self.disk.log.clear()
        self.disk.log.track(self.disk.location())
        self.set_disk(sync_fails=False, slow_ms=0, **self.disk.location())

    def set_disk(self, **settings):
        return self.server.request("disk", replica="n1", settings=settings)

    def start(self, program: str, name: str = "n1") -> subprocess.Popen:
        command = self.server.wrap(name, [sys.executable, "-ISc", PRELUDE + program])
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        return subprocess.Popen(
            command, cwd=self.folder, pass_fds=[self.server.descriptor], start_new_session=True, **pipes
        )

    def execute(self, program: str, name: str = "n1") -> None:
        """Run a program. It can change its disk with a call such as `set_disk(sync_fails=True)`."""
        with self.start(program, name) as process:
            for line in process.stdout:
                self.set_disk(**ast.literal_eval(line.decode()))
                process.stdin.write(b".")
        assert process.returncode == 0

    def run(self, *programs: str, partial: PartialWrites = NO_PARTIAL_WRITES) -> Loss:
        """Run programs one after another, and let the power fail."""
        for program in programs:
            self.execute(program)
        return self.disk.crash(ValueSearch((), 0.0), True, partial)[0]

    def files(self) -> dict[str, bytes]:
        files = [path for path in self.folder.rglob("*") if path.is_file() and not path.is_symlink()]
        return {str(path.relative_to(self.folder)): path.read_bytes() for path in files}
