"""What happens when a thread or process ends."""

from __future__ import annotations

import os
import struct

from rashomon.harness.linux import MILLISECOND, SIGCHLD
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall, unsupported_call
from rashomon.simulation.virtual_time.calls.futexes import wake_joiner
from rashomon.simulation.virtual_time.calls.timer_files import release_closed_timers
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedProcess

_CLD_EXITED = 1
_FAILURE_NS = 10 * MILLISECOND
"""A process that fails within this time after a call was denied has probably failed for that reason."""


class ThreadEnded(Exception):
    """The running thread has ended, and its process continues."""


def notice_signals(program: TracedProgram, process: TracedProcess) -> None:
    """Wake all threads of a process for which a signal may be pending.

    The first thread that runs with the signal unblocked receives it. Linux prefers the main thread, and Python relies on that.
    """
    for thread in process.threads:
        thread.may_have_signals = True
        program.scheduler.wake(thread)
    if process.threads:
        program.scheduler.prefer(process.threads[0])


def resume_vfork_caller(program: TracedProgram, process: TracedProcess) -> None:
    if caller := process.vfork_caller:
        process.vfork_caller = None
        program.scheduler.wake(caller)


def end_process(program: TracedProgram, process: TracedProcess) -> None:
    """Wait until a dying process is gone, whether it exited, crashed or was killed, and let the others notice.

    The kernel reports the main thread last. It tells the process's parent only after the tracer has collected that report.
    """
    tracer = process.threads[0].tracee.tracer
    status = tracer.wait_for_exit(process.pid)
    if status and process.denied_call and program.clock.monotonic_ns - process.denied_at_ns <= _FAILURE_NS:
        raise unsupported_call(process.denied_call)
    for thread in list(process.threads):
        program.remove_thread(thread)
    for timer in (*process.interval_timers.values(), *process.posix_timers.values()):
        program.scheduler.set_timer(timer, None)
    process.close()
    release_closed_timers(program)
    resume_vfork_caller(program, process)
    if process.parent is None:
        program.exit_code = os.waitstatus_to_exitcode(status)
    else:
        sender = struct.pack("iI", process.virtual_id, program.user_id)
        process.parent.write_to_signal_file(SIGCHLD, _CLD_EXITED, sender)
        notice_signals(program, process.parent)  # SIGCHLD; this also wakes the threads in wait4 and waitid


def _exit(call: SystemCall) -> None:
    """End one thread, or the process if this is its last thread.

    A main thread that ends before the others only stays stopped forever, because pidfd_getfd(2) needs its descriptor table.
    """
    thread, process, tracee = call.thread, call.process, call.tracee
    if len(process.threads) == 1:
        tracee.replace_call(Syscall.EXIT_GROUP, ())
        return
    if tracee.tid == process.pid:
        call.memory.pack("i", thread.exit_futex, 0)
    else:
        tracee.release()
        tracee.tracer.wait_for_exit(tracee.tid)
    call.program.remove_thread(thread)
    wake_joiner(call.program, process, thread.exit_futex)
    raise ThreadEnded


HANDLERS: HandlerTable = {Syscall.EXIT: _exit}
