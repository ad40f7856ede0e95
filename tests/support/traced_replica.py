"""Runs small programs under strace in a replica's directory, and then lets the power fail."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from rashomon.faults.partial_writes import NO_PARTIAL_WRITES, PartialWrites
from rashomon.harness.clusters.executables.traced_start import STRACE, begin_record
from rashomon.harness.clusters.power import Loss, lose_unsynced
from tests.support.wired import require_strace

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
"""


class Replica:
    """Has the file `old` when it starts."""

    def __init__(self, parent: Path, prepare: str = "") -> None:
        self.folder, self.record = parent / 'n1 <"ä>', parent / "record"
        self.folder.mkdir()
        (self.folder / "old").write_bytes(b"0123456789")
        subprocess.run(["sh", "-euc", prepare], cwd=self.folder, check=True)
        begin_record(self.record, str(self.folder))

    def run(self, *programs: str, partial: PartialWrites = NO_PARTIAL_WRITES) -> Loss:
        require_strace()
        for number, program in enumerate(programs):
            tracing = [*STRACE, "-o", str(self.record / f"{number}.calls")]
            subprocess.run([*tracing, sys.executable, "-ISc", PRELUDE + program], cwd=self.folder, check=True)
        return lose_unsynced(self.folder, self.record, partial=partial)

    def was_noted(self, *lines: str, only_failed: bool = False) -> Loss:
        """Write `lines` as the recorded system calls. In each line, `@` stands for the data directory."""
        (self.record / "root").write_text("/data")
        calls = [line.replace("@", "/data").replace(" ", " 1.0 ", 1) for line in lines]
        (self.record / "0.calls").write_text("\n".join(calls))
        return lose_unsynced(self.folder, self.record, only_failed)

    def files(self) -> dict[str, bytes]:
        files = [path for path in self.folder.rglob("*") if path.is_file() and not path.is_symlink()]
        return {str(path.relative_to(self.folder)): path.read_bytes() for path in files}
