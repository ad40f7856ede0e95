"""A server that runs in virtual time, on a simulated machine."""

from __future__ import annotations

import os
import struct
from contextlib import closing
from pathlib import Path

from rashomon.harness import linux
from rashomon.harness.linux.tracing import Tracee, TraceeMemory
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.calls.signals import SI_USER, post_signal
from rashomon.simulation.virtual_time.calls.waiting import end_delays
from rashomon.simulation.virtual_time.process import VirtualProcess
from rashomon.simulation.virtual_time.server.accounts import DEFAULT_LIMITS, STACK_LIMIT
from rashomon.simulation.virtual_time.startup import CallInjector

_UMASK = 0o022


class ServerProcess(VirtualProcess):
    """A program with sockets and files. It must be created with a `ProgramHost`, and with calls from `table.py`."""

    _patience = 4  # a server has no fallback to real time, and may initialize a database or start a JVM

    def _configure(self, placeholder: Tracee) -> None:
        with closing(TraceeMemory(placeholder.pid)) as memory:
            injector = CallInjector(placeholder, memory)
            injector.call(Syscall.UMASK, _UMASK)
            stack_bytes = DEFAULT_LIMITS[STACK_LIMIT][0]  # this limit determines the addresses of all mappings
            injector.attempt(
                Syscall.PRLIMIT64, 0, STACK_LIMIT, injector.store(struct.pack("QQ", stack_bytes, stack_bytes))
            )

    @property
    def stop_count(self) -> int:
        """A number that grows whenever a thread of the program runs."""
        return self._tracer.stop_count if self._tracer else 0

    @property
    def has_background_processes(self) -> bool:
        """Whether processes are still running although the first process has exited, as when a server daemonizes."""
        return self.exit_code is not None and bool(self._program.threads)

    def notice_input(self) -> None:
        """End the delays of polling threads, because a socket has changed."""
        end_delays(self._program)

    def send_signal(self, number: int) -> None:
        """Send a signal to the first process. Call `advance` afterwards."""
        program = self._program
        for process in program.living_processes():
            if process.parent is None:
                post_signal(program, process, number, SI_USER, struct.pack("iI", program.harness_id, 0))

    @property
    def name(self) -> str:
        """The name of the executable that the first process runs."""
        return self._describe_first_process("comm")

    @property
    def command_line(self) -> str:
        return self._describe_first_process("cmdline")

    def mapped_files(self) -> set[bytes]:
        """Return the real paths of the files that the processes have mapped as shared and writable."""
        maps = (Path(f"/proc/{process.pid}/maps").read_bytes() for process in self._program.living_processes())
        rows = (line.split(maxsplit=5) for text in maps for line in text.splitlines())
        return {row[5] for row in rows if row[5:] and row[1][1:2] == b"w" and row[1].endswith(b"s")}

    def _describe_first_process(self, file: str) -> str:
        paths = [Path(f"/proc/{process.pid}/{file}") for process in self._program.living_processes()[:1]]
        return "".join(os.fsdecode(path.read_bytes().replace(b"\0", b" ")).strip() for path in paths)

    def skip_monotonic(self, seconds: float) -> None:
        """Move the monotonic clock ahead. Call `advance` afterwards."""
        self._program.clock.skip(round(seconds * linux.SECOND))
        self._program.scheduler.wake_all()

    def monotonic_offset_ns(self, now_ns: int) -> int:
        return self._program.clock.monotonic_offset_at(now_ns)

    def add_memory_to(self, audit: Audit) -> None:
        audit.add_memory(self._program)
