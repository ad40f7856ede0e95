"""Hashes everything that the programs of a run do, to test that the run repeats. This makes a run several times slower.

Equal histories prove little, because most differences between two runs have no effect for a long time. The audit therefore
stops at the entry to and the exit from every system call, handled or not, and hashes all registers and the virtual time. It
also hashes the bytes on the network, and the writable memory and the files at the end.
"""

from __future__ import annotations

import hashlib
import zlib
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from rashomon.harness.linux import x86_64
from rashomon.harness.linux.tracing import SYSCALL_STOP, BadAddress
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedThread

_MAX_REGION_BYTES = 256 << 20  # larger regions are reservations of address space, and mostly unused


class Audit:
    """The hashes of one run. If `log` is given, it gets a line for each hashed item, so that `diff` can compare two runs."""

    def __init__(self, log: TextIO | None = None) -> None:
        self._hashes = {part: hashlib.blake2b(digest_size=6) for part in ("calls", "network", "memory", "files")}
        self._log = log

    def __str__(self) -> str:
        return ", ".join(f"{part} {digest.hexdigest()}" for part, digest in self._hashes.items())

    def add(self, part: str, label: str, data: bytes) -> None:
        line = f"{part} {label} {zlib.crc32(data):08x}\n"
        self._hashes[part].update(line.encode(errors="surrogateescape"))
        if self._log is not None:
            self._log.write(line)

    def resume(self, program: TracedProgram, thread: TracedThread, signal: int) -> int:
        """Like `Tracee.resume`, but hash the registers at every system call on the way."""
        tracee = thread.tracee
        registers = thread.tracee.registers
        while True:
            tracee.load_registers()
            call = f"{registers[x86_64.ORIG_RAX]}({registers[x86_64.RDI]:x}) = {registers[x86_64.RAX]}"
            self.add("calls", f"{thread.virtual_id} {program.clock.monotonic_ns} {call}", bytes(registers))
            if (stop := tracee.step(signal)) != SYSCALL_STOP:
                return stop
            signal = 0

    def add_memory(self, program: TracedProgram) -> None:
        for process in program.living_processes():
            for line in Path(f"/proc/{process.threads[0].tracee.tid}/maps").read_bytes().splitlines():
                addresses, permissions = line.split()[:2]
                start, end = (int(text, 16) for text in addresses.split(b"-"))
                if b"w" in permissions and start != x86_64.DATA_ADDRESS and end - start <= _MAX_REGION_BYTES:
                    with suppress(BadAddress):
                        self.add("memory", f"{process.virtual_id} {start:x}", process.memory.read(start, end - start))

    def add_files(self, directory: Path) -> None:
        for path in sorted(directory.rglob("*")):
            if path.is_file() and not path.is_symlink():
                self.add("files", str(path.relative_to(directory.parent)), path.read_bytes())
