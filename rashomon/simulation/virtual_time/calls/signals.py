"""Handlers for sending signals and waiting for them, and the treatment of a signal that is about to be delivered.

The signals themselves are real: the kernel queues them, and runs their handlers. The tracer sends them on the program's behalf,
and wakes the parked receiver, whose call then returns as signal(7) describes.
"""

from __future__ import annotations

import errno
import os
import struct
from contextlib import suppress

from rashomon.harness import linux
from rashomon.harness.linux import int32
from rashomon.harness.linux.tracing import TraceeDied
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall, WaitingResult
from rashomon.simulation.virtual_time.calls.exits import end_process, notice_signals
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedProcess, TracedThread

# Values of si_code; see sigaction(2).
SI_USER, SI_KERNEL, SI_QUEUE, SI_TIMER, SI_TKILL = 0, 0x80, -1, -2, -6

SIGINFO_HEADER = struct.Struct("iii4x")  # si_signo, si_errno, si_code
_SENDER_OFFSET = SIGINFO_HEADER.size  # of si_pid
_CHILD_TIMES_OFFSET = 32  # of si_utime and si_stime
_KERNEL_SIGINFO_SIZE = 48  # the kernel keeps only this much of a `siginfo_t`

_DISGUISE = 0x7A000000
"""No process may send another process a signal whose si_code names the kernel, kill or tgkill; see rt_sigqueueinfo(2). So the
tracer sends each signal as SI_QUEUE, with this number plus the true code in si_errno, and restores the code on delivery."""

_STOP_SIGNALS = (linux.SIGSTOP, linux.SIGTSTP, linux.SIGTTIN, linux.SIGTTOU)


def post_signal(
    program: TracedProgram, target: TracedProcess | TracedThread, number: int, code: int, details: bytes
) -> None:
    """Make a signal pending. `details` is the part of the `siginfo_t` that depends on the code."""
    process = target if isinstance(target, TracedProcess) else target.process
    if process.signal_files and process.write_to_signal_file(number, code, details[:8]):
        return
    if isinstance(target, TracedProcess):
        # The kernel never chooses a stopped thread as the receiver, so choose as it would: the main thread if possible.
        bit = linux.signal_bit(number)
        target = next((thread for thread in target.threads if not thread.tracee.blocked_signals() & bit), target)
    siginfo = SIGINFO_HEADER.pack(number, _DISGUISE + code, SI_QUEUE) + details
    with suppress(BlockingIOError):  # the queue of real-time signals is full
        if isinstance(target, TracedThread):
            linux.queue_signal(target.process.pid, target.tracee.tid, number, siginfo)
            target.may_have_signals = True
            program.scheduler.wake(target)
        else:
            linux.queue_signal(target.pid, None, number, siginfo)
            notice_signals(program, target)


def virtual_siginfo(program: TracedProgram, siginfo: bytes) -> bytes:
    """Return a `siginfo_t` as the program must see it: with the true code, virtual IDs, and no real CPU times."""
    number, error, code = SIGINFO_HEADER.unpack_from(siginfo)
    changed = bytearray(siginfo)
    if code == SI_QUEUE and abs(error - _DISGUISE) <= SI_KERNEL:
        SIGINFO_HEADER.pack_into(changed, 0, number, 0, error - _DISGUISE)
    elif number == linux.SIGCHLD or code == SI_USER:  # the kernel sends SIGPIPE in the name of the process itself
        (pid,) = struct.unpack_from("i", siginfo, _SENDER_OFFSET)
        struct.pack_into("i", changed, _SENDER_OFFSET, program.virtual_ids_by_pid.get(pid, 0))
        if program.host is not None:
            struct.pack_into("I", changed, _SENDER_OFFSET + 4, program.user_id)
        struct.pack_into("qq", changed, _CHILD_TIMES_OFFSET, 0, 0)
    return bytes(changed)


def timers_with_pending_signal(threads: list[TracedThread], number: int) -> set[int]:
    """Return the IDs of the POSIX timers that have queued the given signal for any of the threads."""
    return {
        struct.unpack_from("i", siginfo, SIGINFO_HEADER.size)[0]
        for thread in threads
        if thread.may_have_signals
        for siginfo in thread.tracee.pending_siginfos()
        if SIGINFO_HEADER.unpack_from(siginfo) == (number, _DISGUISE + SI_TIMER, SI_QUEUE)
    }


def _send(
    call: SystemCall, targets: list[TracedProcess] | list[TracedThread], number: int, code: int, details: bytes = b""
) -> int:
    number = int32(number)
    if not 0 <= number <= linux.LAST_SIGNAL:
        return -errno.EINVAL
    if not targets:
        return -errno.ESRCH
    for target in targets:
        process = target.process if isinstance(target, TracedThread) else target
        if not number or not process.threads:
            continue
        if number == linux.SIGKILL:
            os.kill(process.pid, number)
            if process is not call.process:
                end_process(call.program, process)
            continue
        if number in _STOP_SIGNALS and _has_default_action(process, number):
            raise VirtualTimeUnavailable("the program stops one of its processes with a signal")
        post_signal(
            call.program,
            target,
            number,
            code,
            details or struct.pack("iI", call.process.virtual_id, call.program.user_id),
        )
    if number == linux.SIGKILL and (
        call.process in targets or any(thread in targets for thread in call.process.threads)
    ):
        raise TraceeDied
    return 0


def _has_default_action(process: TracedProcess, number: int) -> bool:
    signals = linux.signal_sets(process.pid)
    return not (signals.caught | signals.ignored) & linux.signal_bit(number)


def _kill(call: SystemCall) -> int:
    """Signal a process or a group. Processes outside the program do not exist for it."""
    pid = call.int_argument(0)
    number = call.arguments[1]
    processes = call.program.processes.values()
    if pid == call.program.harness_id:
        return -errno.EPERM if int32(number) else 0
    if pid > 0:
        targets = [process for process in processes if process.virtual_id == pid]
    elif pid == -1:
        targets = [process for process in processes if process is not call.process]
    else:
        targets = [process for process in processes if process.group_id == (-pid or call.process.group_id)]
    return _send(call, targets, number, SI_USER)


def _thread(call: SystemCall, tid: int, pid: int | None = None) -> list[TracedThread]:
    thread = call.program.threads.get(int32(tid))
    if thread is None or (pid is not None and thread.process.virtual_id != int32(pid)):
        raise CallFailed(errno.ESRCH)
    return [thread]


def _tkill(call: SystemCall) -> int:
    tid, number, *_ = call.arguments
    return _send(call, _thread(call, tid), number, SI_TKILL)


def _tgkill(call: SystemCall) -> int:
    pid, tid, number, *_ = call.arguments
    return _send(call, _thread(call, tid, pid), number, SI_TKILL)


def _read_siginfo(call: SystemCall, address: int) -> tuple[int, bytes]:
    siginfo = call.memory.read(address, _KERNEL_SIGINFO_SIZE)
    return SIGINFO_HEADER.unpack_from(siginfo)[2], siginfo[SIGINFO_HEADER.size :]


def _sigqueue(call: SystemCall) -> int:
    pid, number, address, *_ = call.arguments
    process = call.program.processes.get(int32(pid))
    return _send(call, [process] if process else [], number, *_read_siginfo(call, address))


def _thread_sigqueue(call: SystemCall) -> int:
    pid, tid, number, address, *_ = call.arguments
    return _send(call, _thread(call, tid, pid), number, *_read_siginfo(call, address))


def _suspend(call: SystemCall) -> WaitingResult:
    """Handle pause and sigsuspend. With the signal pending, the kernel's own call returns at once."""
    mask = call.memory.unpack("Q", call.arguments[0])[0] if call.number == Syscall.RT_SIGSUSPEND else None
    yield from wait_until(call, None, signal_mask=mask)
    return None


def _sigtimedwait(call: SystemCall) -> WaitingResult:
    set_address, siginfo_address, timeout, *_ = call.arguments
    (awaited,) = call.memory.unpack("Q", set_address)
    deadline = call.program.clock.after(call.read_time(timeout)) if timeout else None
    end = yield from wait_until(
        call, deadline, condition=lambda: bool(linux.signal_sets(call.tracee.tid).pending & awaited)
    )
    if end is not WaitEnd.READY:
        return -errno.EAGAIN if end is WaitEnd.TIMED_OUT else -errno.EINTR
    result = call.execute()
    if result > 0 and siginfo_address:
        call.memory.write(
            siginfo_address, virtual_siginfo(call.program, call.memory.read(siginfo_address, linux.SIGINFO_SIZE))
        )
    return result


HANDLERS: HandlerTable = {
    Syscall.KILL: _kill,
    Syscall.TKILL: _tkill,
    Syscall.TGKILL: _tgkill,
    Syscall.RT_SIGQUEUEINFO: _sigqueue,
    Syscall.RT_TGSIGQUEUEINFO: _thread_sigqueue,
    Syscall.PAUSE: _suspend,
    Syscall.RT_SIGSUSPEND: _suspend,
    Syscall.RT_SIGTIMEDWAIT: _sigtimedwait,
}
