"""The state of one program in virtual time, which the handlers of system calls share."""

from __future__ import annotations

import os
import random
import socket
from collections.abc import Hashable
from dataclasses import dataclass

from rashomon.harness.linux import MICROSECOND, MILLISECOND, process_cpu_seconds
from rashomon.harness.linux.tracing import Tracee
from rashomon.simulation.node_processes.process import Launch, OnOutput
from rashomon.simulation.virtual_time.clocks import ProgramClock
from rashomon.simulation.virtual_time.file_view import FileIdentity
from rashomon.simulation.virtual_time.host import ProgramHost
from rashomon.simulation.virtual_time.scheduler import ThreadScheduler
from rashomon.simulation.virtual_time.tasks import ProgramTimer, TracedProcess, TracedThread

VIRTUAL_DIRECTORY = b"/rashomon-node"
"""The path under which a program sees its directory, whose real path differs between runs."""

_DEFAULT_CPUS = 2

# Virtual IDs lie above PID_MAX_LIMIT (2**22), so they never name a real process, and below 2**28, so they fit into the ID of
# a CPU-time clock. The first ID depends on the seed, because programs rely on different nodes having different process IDs.
_FIRST_IDS = range(10_000_000, 99_000_000)

# Programs seed their random generators with the time. Nodes that all started in the same nanosecond would choose the same
# "unique" IDs and the same election timeouts.
MAX_START_DELAY_NS = 20 * MILLISECOND
_MAX_CLOCK_LEAD_NS = 20 * MICROSECOND  # less than any message takes, so no message seems to arrive before it was sent


_CHUNK_SIZE = 65536


class StandardPipes:
    """The harness's ends of a program's standard input, output and error. No method blocks.

    All three are real pipes, so that the program can poll them.

    The handler of write(2) passes output directly to the function in `receivers_by_file`, so the output pipes never fill up.
    They carry only the bytes of rarer calls, such as sendfile(2).
    """

    def __init__(self, on_stdout: OnOutput, on_stderr: OnOutput) -> None:
        self.pending_input = bytearray()
        self.receivers_by_file: dict[FileIdentity, OnOutput] = {}
        """The receiver of each output pipe, by the pipe's device and inode."""
        self.is_used = False
        """True once the program has made a call that can put bytes into the output pipes."""
        self._receivers_by_descriptor: dict[int, OnOutput] = {}
        stdin, self._input = os.pipe()
        os.set_blocking(self._input, False)
        self.program_ends = [stdin, self._open_output(on_stdout), self._open_output(on_stderr)]
        self._own_ends = [self._input, *self._receivers_by_descriptor]

    def _open_output(self, receiver: OnOutput) -> int:
        reading_end, writing_end = os.pipe()
        os.set_blocking(reading_end, False)
        status = os.fstat(reading_end)
        self.receivers_by_file[status.st_dev, status.st_ino] = self._receivers_by_descriptor[reading_end] = receiver
        return writing_end

    def flush_input(self) -> None:
        """Move as much pending input into the pipe as fits. The input is dropped if the program has closed the pipe."""
        if self._input not in self._own_ends:
            self.pending_input.clear()
            return
        try:
            del self.pending_input[: os.write(self._input, self.pending_input)]
        except BlockingIOError:
            pass
        except BrokenPipeError:
            self.pending_input.clear()

    def drain_if_used(self) -> None:
        """Deliver the bytes that are in the output pipes."""
        if not self.is_used:
            return
        for descriptor, receiver in self._receivers_by_descriptor.items():
            while self._own_ends and (data := _read_available(descriptor)):
                receiver(data)

    def close_input(self) -> None:
        """Let the program see the end of its input after the bytes that are in the pipe."""
        if self._input in self._own_ends:
            self._own_ends.remove(self._input)
            os.close(self._input)

    def close_program_ends(self) -> None:
        while self.program_ends:
            os.close(self.program_ends.pop())

    def close(self) -> None:
        self.close_program_ends()
        self.pending_input.clear()
        while self._own_ends:
            os.close(self._own_ends.pop())


def _read_available(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, _CHUNK_SIZE)
    except BlockingIOError:
        return b""


@dataclass(eq=False, slots=True)
class FutexWaiter:
    thread: TracedThread
    key: Hashable
    """Identifies the futex word."""
    bitset: int
    is_robust: bool
    """Whether the word is that of a robust mutex, which also becomes free when its owner ends."""
    woken: bool = False


@dataclass(eq=False, slots=True)
class TimerFile:
    """The eventfd that stands in for a timerfd."""

    descriptor: int
    """The tracer's own descriptor for the eventfd."""
    timer: ProgramTimer


class TracedProgram:
    """A program with all its processes."""

    def __init__(self, launch: Launch, now_ns: int, host: ProgramHost | None = None) -> None:
        self.host = host
        self.cpus = _DEFAULT_CPUS if host is None else host.cpus
        self.directory = os.fsencode(launch.directory.resolve())
        self.random = random.Random(f"bytes {launch.seed}")
        self.start_ns = now_ns + self.random.randrange(MAX_START_DELAY_NS)
        """The time of the event loop at which the program executes its first instruction."""
        self.clock = ProgramClock(now_ns, self.random.randrange(_MAX_CLOCK_LEAD_NS))
        self.scheduler = ThreadScheduler(self.clock, launch.seed)
        self.pipes = StandardPipes(launch.on_stdout, launch.on_stderr)
        self.exit_code: int | None = None
        self.added_delay_ns = 0
        """The sum of the delays for polling and of the preemptions of all threads."""

        self.harness_id = self._last_id = self.random.choice(_FIRST_IDS)
        """The virtual ID of the first process's parent."""
        self.processes: dict[int, TracedProcess] = {}
        """The processes by virtual ID. A process that has ended stays here until its parent has waited for it."""
        self.threads: dict[int, TracedThread] = {}
        """The living threads by virtual ID."""
        self.virtual_ids_by_pid: dict[int, int] = {}

        self.futex_waiters: list[FutexWaiter] = []
        self.timer_files: dict[int, TimerFile] = {}
        """By the ID that the kernel gave to the eventfd."""
        self.netlink_ends: dict[FileIdentity, socket.socket] = {}
        """The far ends of the pairs that stand in for netlink sockets, by the device and inode of the program's end."""

    @property
    def user_id(self) -> int:
        return os.getuid() if self.host is None else self.host.user_id

    def new_id(self) -> int:
        self._last_id += 1
        return self._last_id

    def has_assigned_id(self, number: int) -> bool:
        """Say whether a number is the virtual ID of a thread, which may have ended."""
        return self.harness_id < number <= self._last_id

    def add_process(self, process: TracedProcess) -> None:
        self.processes[process.virtual_id] = process
        self.virtual_ids_by_pid[process.pid] = process.virtual_id

    def add_thread(self, tracee: Tracee, process: TracedProcess, virtual_id: int) -> TracedThread:
        """Register a stopped thread, and make it ready."""
        thread = self.threads[virtual_id] = TracedThread(tracee, process, virtual_id)
        process.threads.append(thread)
        self.scheduler.add(thread)
        return thread

    def remove_thread(self, thread: TracedThread) -> None:
        """Forget a thread that has ended."""
        del self.threads[thread.virtual_id]
        thread.process.threads.remove(thread)
        thread.suspended_call = None
        self.scheduler.remove(thread)
        self.futex_waiters = [waiter for waiter in self.futex_waiters if waiter.thread is not thread]
        for waiter in self.futex_waiters:
            if waiter.is_robust:
                self.scheduler.wake(waiter.thread)
        thread.tracee.tracer.forget(thread.tracee.tid)

    def living_processes(self) -> list[TracedProcess]:
        return [process for process in self.processes.values() if process.threads]

    def cpu_seconds(self) -> float:
        """Return the real CPU time that the program has used. The watchdog's thread calls this while the program runs."""
        return sum(process_cpu_seconds(process.pid) for process in list(self.processes.values()) if process.threads)

    def real_id(self, virtual_id: int) -> int | None:
        """Return the kernel's ID for a virtual ID, or None if the program has no such thread or process."""
        if virtual_id in self.threads:
            return self.threads[virtual_id].tracee.tid
        return self.processes[virtual_id].pid if virtual_id in self.processes else None

    def hide_directory(self, text: bytes) -> bytes:
        """Replace the real path of the program's directory, or of a private directory of its host, at the start of a text."""
        if self.host is not None:
            text = self.host.files.visible_path(text)
        if text == self.directory or text.startswith(self.directory + b"/"):
            return VIRTUAL_DIRECTORY + text[len(self.directory) :]
        return text

    def close(self) -> None:
        """Release all descriptors and shared memory, after the processes have ended."""
        self.pipes.close()
        self.clock.make_private()
        for thread in list(self.threads.values()):
            self.remove_thread(thread)
        while self.processes:
            _, process = self.processes.popitem()
            process.close()
            process.address_space.clock_words.release()
        while self.netlink_ends:
            self.netlink_ends.popitem()[1].close()
        while self.timer_files:
            os.close(self.timer_files.popitem()[1].descriptor)
