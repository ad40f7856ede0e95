"""The records of a program's threads, processes and timers.

Each thread and process has two IDs. The kernel's ID is called `tid` or `pid`. The program sees only the `virtual_id`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from rashomon.harness.virtual_time.clocks import NEVER, ClockDeadline
from rashomon.harness.virtual_time.descriptors import DescriptorTable, WatchedFiles
from rashomon.harness.virtual_time.tracing import Tracee, TraceeMemory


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
    is_needed: bool = True
    naps: int = 0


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
