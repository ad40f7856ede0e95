"""The records of a program's threads, processes and timers.

Each thread and process has two IDs. The kernel's ID is called `tid` or `pid`. The program sees only the `virtual_id`.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from rashomon.harness.linux import SIGINFO_SIZE, signal_bit
from rashomon.harness.linux.tracing import Tracee, TraceeMemory
from rashomon.simulation.virtual_time.clocks import NEVER, ClockDeadline
from rashomon.simulation.virtual_time.descriptors import DescriptorTable, WatchedFiles
from rashomon.simulation.virtual_time.file_view import FileIdentity


@dataclass(eq=False, slots=True)
class AddressSpace:
    """What `startup.prepare_address_space` added to a process. A forked child inherits it at the same addresses."""

    clock_words: memoryview
    syscall_instruction: int


@dataclass(eq=False, slots=True)
class ProgramTimer:
    """A timer of alarm(2), setitimer(2), timer_create(2) or timerfd_create(2)."""

    expire: Callable[[int], None]
    """Notifies the program. The argument is the number of expirations since the last notification."""
    clock_id: int
    deadline: ClockDeadline | None = None
    interval_ns: int = 0
    overruns: int = 0


@dataclass(eq=False, slots=True)
class GoMonitor:
    """The monitor thread of a Go process; see `go_runtime`."""

    thread: TracedThread
    unneeded_delay_ns: int
    sync_delay_ns: int
    """How long a thread keeps its processor while it syncs a file."""
    min_delay_ns: int = 0
    is_needed: bool = True
    naps: int = 0


@dataclass(eq=False, slots=True)
class SignalFile:
    """The socket pair that stands in for a signalfd."""

    mask: int
    far_end: socket.socket


@dataclass(eq=False, slots=True)
class TracedProcess:
    pid: int
    virtual_id: int
    parent: TracedProcess | None
    group_id: int
    """The process group as the program sees it. The real group never changes, because `Tracer` depends on it."""
    session_id: int
    memory: TraceeMemory
    descriptors: DescriptorTable
    address_space: AddressSpace
    threads: list[TracedThread] = field(default_factory=list)
    """The living threads, oldest first. The list is empty once the process has ended."""
    vfork_caller: TracedThread | None = None
    """The parent's thread that is suspended until this process execs or ends."""
    interval_timers: dict[int, ProgramTimer] = field(default_factory=dict)
    posix_timers: dict[int, ProgramTimer] = field(default_factory=dict)
    segv_action: bytes | None = None
    """The `struct sigaction` of the handler for SIGSEGV, if there is a handler."""
    go_monitor: GoMonitor | None = None
    denied_call: int = 0
    """The last call that failed with ENOSYS although the kernel may have it."""
    denied_at_ns: int = 0
    signal_files: dict[FileIdentity, SignalFile] = field(default_factory=dict)
    """By the device and inode of the program's end."""

    def write_to_signal_file(self, number: int, code: int, sender: bytes) -> bool:
        """Deliver a signal through a signalfd, if the process has one for it and blocks it. `sender` has a PID and a UID."""
        bit = signal_bit(number)
        for signal_file in self.signal_files.values():
            if signal_file.mask & bit and all(thread.tracee.blocked_signals() & bit for thread in self.threads):
                # `struct signalfd_siginfo`. If the buffer is full, the signal merges with those that are waiting.
                with suppress(ConnectionError), suppress(BlockingIOError):
                    signal_file.far_end.send((struct.pack("Iii", number, 0, code) + sender).ljust(SIGINFO_SIZE, b"\0"))
                    return True
        return False

    def close(self) -> None:
        """Release the tracer's descriptors, after the process has ended."""
        self.memory.close()
        self.descriptors.close()
        while self.signal_files:
            self.signal_files.popitem()[1].far_end.close()


@dataclass(eq=False, slots=True)
class TracedThread:
    tracee: Tracee
    process: TracedProcess
    virtual_id: int
    suspended_call: Iterator[None] | None = None
    """The rest of the system call in which the thread is parked."""
    wake_at_ns: int = NEVER
    """While the thread is parked: when it must run again, on the program's monotonic clock."""
    watched_files: WatchedFiles | None = None
    may_have_signals: bool = False
    """False if no signal is pending, which saves reading /proc."""
    exit_futex: int = 0
    """The word that the kernel clears when the thread ends, and on which pthread_join waits; see set_tid_address(2)."""
    is_idle_in_go: bool = False
    """Whether the thread last parked in the way that an idle thread of Go's runtime does."""

    # The state of busy waiting; see `calls/waiting.py`.
    polls_since_progress: int = 0
    polls_since_real_wait: int = 0
    total_poll_delay_ns: int = 0
    added_delay_ns: int = 0

    def sleep_until(self, wake_at_ns: int) -> None:
        """Prepare to park the thread until this time. No file and no input wakes it earlier."""
        self.wake_at_ns = wake_at_ns
        self.watched_files = None
        self.added_delay_ns = 0
