"""A program that runs in virtual time."""

from __future__ import annotations

import errno
import os
import threading
import time
from contextlib import ExitStack

from rashomon.harness import linux
from rashomon.harness.linux.tracing import Tracee, TraceeDied, TraceeMemory, Tracer
from rashomon.simulation.node_processes.process import Launch, NodeProcess, VirtualTimeUnavailable
from rashomon.simulation.virtual_time import startup
from rashomon.simulation.virtual_time.audit import Audit
from rashomon.simulation.virtual_time.calls.table import PROGRAM_CALLS, CallTable
from rashomon.simulation.virtual_time.calls.waiting import end_delays
from rashomon.simulation.virtual_time.clocks import NEVER
from rashomon.simulation.virtual_time.descriptors import DescriptorTable
from rashomon.simulation.virtual_time.dispatcher import ThreadDispatcher
from rashomon.simulation.virtual_time.host import ProgramHost
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedProcess
from rashomon.simulation.virtual_time.watchdog import StallWatchdog

_TRACER_ERRORS = (errno.EMFILE, errno.EPERM, errno.EACCES)
"""The tracer has run out of descriptors, or the program has locked it out; see PR_SET_DUMPABLE in prctl(2)."""


class VirtualProcess(NodeProcess):
    """Runs a program so that its output depends only on its input, the times of the calls, and the seed.

    Check `support.unavailable_reason` first. The program starts after a short delay that the seed chooses. Any thread can
    create an instance, but only that thread may advance it, and the program is killed when that thread ends. The functions that
    receive the output may call `send`. To end the program, they must raise an exception instead of calling `kill`.
    """

    _patience = 1

    def __init__(
        self,
        launch: Launch,
        now_ns: int,
        host: ProgramHost | None = None,
        audit: Audit | None = None,
        calls: CallTable = PROGRAM_CALLS,
    ) -> None:
        self._calls = calls
        self._owner = threading.get_ident()
        self._paused = False
        self._program = TracedProgram(launch, now_ns, host)
        self._dispatcher = ThreadDispatcher(self._program, self._calls, audit)
        self._tracer: Tracer | None = None
        self._watchdog: StallWatchdog | None = None
        try:
            self._start(launch)
        except BaseException:
            self.kill()
            raise

    def _start(self, launch: Launch) -> None:
        program = self._program
        startup.reject_build_tool(os.fsencode(launch.command[0]), os.fsencode("".join(launch.command[1:2])))
        pid = startup.spawn_placeholder(launch.directory, *program.pipes.program_ends)
        self._tracer = Tracer(pid)
        program.pipes.close_program_ends()
        command = [program.hide_directory(os.fsencode(argument)) for argument in launch.command]
        environment = {
            os.fsencode(name): program.hide_directory(os.fsencode(value)) for name, value in launch.environment.items()
        }
        try:
            tracee = startup.attach(self._tracer, pid)
            self._configure(tracee)
            startup.replace_placeholder(
                tracee, self._calls.filter, _candidate_paths(launch, program), command, environment
            )
            self._register(tracee)
        except TraceeDied:
            raise VirtualTimeUnavailable("the program was killed while tracing was set up") from None
        self._watchdog = StallWatchdog(self._tracer, program.cpu_seconds, self._patience)

    def _configure(self, placeholder: Tracee) -> None:
        """Change more settings of the stopped process that is about to become the program."""

    def _register(self, tracee: Tracee) -> None:
        program = self._program
        with ExitStack() as on_error:
            memory = TraceeMemory(tracee.pid)
            on_error.callback(memory.close)
            descriptors = DescriptorTable(tracee.pid)
            on_error.callback(descriptors.close)
            random_bytes = program.random.randbytes(startup.RANDOM_BYTES_AT_EXEC)
            address_space = startup.prepare_address_space(tracee, memory, descriptors, random_bytes, program.host)
            on_error.pop_all()
        virtual_id = program.new_id()
        process = TracedProcess(
            pid=tracee.pid,
            virtual_id=virtual_id,
            parent=None,
            group_id=virtual_id,
            session_id=virtual_id,
            memory=memory,
            descriptors=descriptors,
            address_space=address_space,
        )
        program.add_process(process)
        program.add_thread(tracee, process, virtual_id)

    def send(self, data: bytes) -> None:
        if self.exit_code is None:
            self._program.pipes.pending_input += data
            self._program.pipes.flush_input()
            end_delays(self._program)

    def close_input(self) -> None:
        self._program.pipes.close_input()

    @property
    def buffered_bytes(self) -> int:
        return len(self._program.pipes.pending_input)

    def advance(self, now_ns: int) -> int | None:
        if self._paused or self._watchdog is None or self.exit_code is not None:
            return None
        if threading.get_ident() != self._owner:
            raise RuntimeError("a program in virtual time can be advanced only by the thread that started it")
        if now_ns < self._program.start_ns:
            return self._program.start_ns
        self._watchdog.virtual_second = now_ns // linux.SECOND
        start_seconds = time.thread_time() if self._watchdog.is_measuring else None
        try:
            due_ns = self._dispatcher.run_until_idle(now_ns)
            if start_seconds is not None:
                self._watchdog.tracer_cpu_seconds += time.thread_time() - start_seconds
        except OSError as error:
            if error.errno not in _TRACER_ERRORS:
                raise
            raise VirtualTimeUnavailable(f"the program cannot be traced any further ({error.strerror})") from error
        finally:
            # The watchdog has killed the program. Whatever followed from that says nothing about the program.
            if self._watchdog and self._watchdog.reason:
                raise VirtualTimeUnavailable(self._watchdog.reason)
        return None if due_ns >= NEVER else max(now_ns + 1, self._program.clock.loop_time_of(due_ns))

    @property
    def exit_code(self) -> int | None:
        return self._program.exit_code

    @property
    def busy_waiting_ns(self) -> int:
        return max((thread.total_poll_delay_ns for thread in self._program.threads.values()), default=0)

    @property
    def added_delay_ns(self) -> int:
        return self._program.added_delay_ns

    def pause(self) -> None:
        self._paused = True  # all threads are stopped between two calls of `advance` anyway

    def resume(self) -> None:
        self._paused = False

    def kill(self) -> None:
        if self._watchdog:
            self._watchdog.close()
            self._watchdog = None
        if self._tracer:
            self._tracer.kill_all()
            self._tracer.reap_all()
            self._tracer = None
        if self._program.exit_code is None:
            self._program.exit_code = -linux.SIGKILL
        self._program.close()

    def set_clock(self, now_ns: int, offset_seconds: float, rate: float) -> None:
        """See `NodeProcess.set_clock`. Call `advance` afterwards, because the time of the earliest timeout changes."""
        self._program.clock.set(now_ns, offset_seconds, rate)
        self._program.scheduler.wake_all()

    def wall_clock_ns(self, now_ns: int) -> int:
        return self._program.clock.wall_clock_at(now_ns)


def _candidate_paths(launch: Launch, program: TracedProgram) -> list[bytes]:
    """Return the paths at which to look for the executable, in the order of execvp(3).

    A path inside the program's directory is made relative, because the kernel shows the path to the program.
    """
    name = os.fsencode(launch.command[0])
    paths = (
        [name]
        if b"/" in name
        else [os.fsencode(directory or ".") + b"/" + name for directory in os.get_exec_path(launch.environment)]
    )
    prefix = program.directory + b"/"
    return [b"./" + path.removeprefix(prefix) if path.startswith(prefix) else path for path in paths]
