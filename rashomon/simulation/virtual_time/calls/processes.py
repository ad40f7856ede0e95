"""Handlers for creating threads and processes, for exec, and for waiting for children."""

from __future__ import annotations

import errno
import struct
from collections.abc import Callable, Generator
from contextlib import suppress

from rashomon.harness import linux
from rashomon.harness.linux import int32
from rashomon.harness.linux.tracing import SYSCALL_STOP, BadAddress, Tracee, TraceeMemory
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time import startup
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall, WaitingResult
from rashomon.simulation.virtual_time.calls.exits import resume_vfork_caller
from rashomon.simulation.virtual_time.calls.paths import translate_paths
from rashomon.simulation.virtual_time.calls.signals import SIGINFO_HEADER, virtual_siginfo
from rashomon.simulation.virtual_time.calls.sleeping import write_usage
from rashomon.simulation.virtual_time.calls.timer_files import release_closed_timers
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.clocks import NEVER
from rashomon.simulation.virtual_time.descriptors import DescriptorTable
from rashomon.simulation.virtual_time.tasks import TracedProcess, TracedThread

# Flags of clone(2).
_CLONE_FILES, _CLONE_VFORK, _CLONE_PARENT, _CLONE_THREAD = 0x400, 0x4000, 0x8000, 0x10000
_CLONE_PARENT_SETTID, _CLONE_CHILD_CLEARTID, _CLONE_CHILD_SETTID = 0x100000, 0x200000, 0x1000000
_CLONE_PIDFD, _CLONE_UNTRACED, _CLONE_NEWPID = 0x1000, 0x800000, 0x20000000
_FLAGS_BY_CALL: dict[int, int] = {Syscall.FORK: 0, Syscall.VFORK: _CLONE_VFORK}

# Arguments of wait4(2) and waitid(2).
_WNOHANG, _WNOWAIT = 0x1, 0x1000000
_P_ALL, _P_PID, _P_PGID = 0, 1, 2
_ANY_CHILD = -1


def _clone(call: SystemCall) -> WaitingResult:
    """Handle fork, vfork and clone. The new thread starts stopped, and becomes ready."""
    flags = _FLAGS_BY_CALL.get(call.number, call.arguments[0])
    shares_descriptors, is_thread = bool(flags & _CLONE_FILES), bool(flags & _CLONE_THREAD)
    if flags & (_CLONE_UNTRACED | _CLONE_PARENT | _CLONE_NEWPID | _CLONE_PIDFD) or shares_descriptors != is_thread:
        raise VirtualTimeUnavailable(f"the program calls clone with the unsupported flags {flags:#x}")
    call.entered = True
    if call.tracee.step() == SYSCALL_STOP:
        return call.tracee.call_result()  # the call failed, or will be restarted after a signal
    child = _adopt(call, flags)
    if flags & _CLONE_VFORK:
        # The kernel would block the caller until the child execs or ends. No signal interrupts this wait; see vfork(2).
        child.process.vfork_caller = call.thread
        call.thread.wake_at_ns = NEVER
        call.thread.watched_files = None
        while child.process.vfork_caller:
            yield
    call.tracee.finish_call()
    return child.virtual_id


def _adopt(call: SystemCall, flags: int) -> TracedThread:
    """Register the thread that the call has just created, and replace its real ID wherever the kernel has stored it."""
    program, process = call.program, call.process
    tid = call.tracee.new_thread_id()
    virtual_id = program.new_id()
    tracee = Tracee(call.tracee.tracer, process.pid if flags & _CLONE_THREAD else tid, tid)
    tracee.wait_for_stop()
    if not flags & _CLONE_THREAD:
        process = TracedProcess(
            pid=tid,
            virtual_id=virtual_id,
            parent=process,
            group_id=process.group_id,
            session_id=process.session_id,
            memory=TraceeMemory(tid),
            descriptors=DescriptorTable(tid),
            address_space=process.address_space,
            segv_action=process.segv_action,
        )
        program.add_process(process)
    child = program.add_thread(tracee, process, virtual_id)
    child.may_have_signals = call.thread.may_have_signals
    _, _, parent_word, child_word, _, _ = call.arguments
    if flags & _CLONE_PARENT_SETTID:
        call.memory.pack("i", parent_word, virtual_id)
    if flags & _CLONE_CHILD_SETTID:
        process.memory.pack("i", child_word, virtual_id)
    if flags & _CLONE_CHILD_CLEARTID:
        child.exit_futex = child_word
    return child


def _check_command(call: SystemCall) -> None:
    path, argv, *_ = call.arguments[0 if call.number == Syscall.EXECVE else 1 :]
    with suppress(BadAddress):  # the command has no arguments, or the kernel will reject it
        first_argument = call.memory.read_path(call.memory.unpack("8xQ", argv)[0])
        startup.reject_build_tool(call.memory.read_path(path), first_argument)


def replace_program(call: SystemCall, arguments: list[int]) -> int | None:
    """Run execve or execveat, with other arguments if any are given. On success, the caller is its process's only thread."""
    program, process, thread = call.program, call.process, call.thread
    _check_command(call)
    if (result := call.execute(*arguments)) < 0:
        return result
    for other in [other for other in process.threads if other is not thread]:
        program.remove_thread(other)
    del program.threads[thread.virtual_id]
    program.threads[process.virtual_id] = thread
    thread.virtual_id = process.virtual_id
    thread.exit_futex = 0
    process.segv_action = None
    process.go_monitor = None
    while process.posix_timers:
        program.scheduler.set_timer(process.posix_timers.popitem()[1], None)
    process.descriptors.drop()  # the kernel has closed those that were marked close-on-exec
    release_closed_timers(program)
    process.memory.close()
    process.memory = TraceeMemory(process.pid)
    random_bytes = program.random.randbytes(startup.RANDOM_BYTES_AT_EXEC)
    process.address_space = startup.prepare_address_space(
        call.tracee, process.memory, process.descriptors, random_bytes, program.host
    )
    program.clock.move_to(process.address_space.clock_words)
    resume_vfork_caller(program, process)
    return None  # the registers are those of the new program


def _real_child(call: SystemCall, id_type: int, virtual_id: int) -> int | None:
    """Return the real ID of the child to wait for, `_ANY_CHILD`, or None if there is no such child."""
    if id_type == _P_ALL:
        return _ANY_CHILD
    children = [process for process in call.program.processes.values() if process.parent is call.process]
    if id_type == _P_PID:
        return next((child.pid for child in children if child.virtual_id == virtual_id), None)
    members = [child for child in children if child.group_id == (virtual_id or call.process.group_id)]
    return min(members, key=lambda child: bool(child.threads)).pid if members else None


def _is_interrupted(call: SystemCall, options: int, attempt: Callable[[], bool]) -> Generator[None, None, bool]:
    """Wait for a child until `attempt` succeeds, and return whether a signal ended a blocking wait first."""
    deadline = call.program.clock.after(0) if options & _WNOHANG else None
    return (yield from wait_until(call, deadline, condition=attempt)) is WaitEnd.INTERRUPTED and deadline is None


def _wait4(call: SystemCall) -> WaitingResult:
    pid, status_address, options, usage_address, *_ = call.arguments
    pid = int32(pid)
    id_type = _P_PID if pid > 0 else _P_ALL if pid == -1 else _P_PGID
    result = 0

    def attempt() -> bool:
        nonlocal result
        child = _real_child(call, id_type, abs(pid))
        result = -errno.ECHILD if child is None else call.execute(child, status_address, options | _WNOHANG, 0)
        return result != 0

    if (yield from _is_interrupted(call, options, attempt)):
        return call.fail_with_restart(linux.ERESTARTSYS)
    if result > 0:
        write_usage(call, usage_address)
        result = call.program.virtual_ids_by_pid[result]
        del call.program.processes[result]
    return result


def _waitid(call: SystemCall) -> WaitingResult:
    id_type, virtual_id, siginfo_address, options, usage_address, _ = call.arguments
    if int32(id_type) not in (_P_ALL, _P_PID, _P_PGID):
        return -errno.EINVAL
    result = 0
    siginfo = b""

    def attempt() -> bool:
        nonlocal result, siginfo
        child = _real_child(call, int32(id_type), int32(virtual_id))
        if child is None:
            result = -errno.ECHILD
            return True
        scratch = call.store_path(bytes(linux.SIGINFO_SIZE))
        result = call.execute(_P_ALL if child == _ANY_CHILD else _P_PID, child, scratch, options | _WNOHANG, 0)
        siginfo = call.memory.read(scratch, linux.SIGINFO_SIZE)
        return result != 0 or any(siginfo)  # the structure stays zero if no child has ended

    if (yield from _is_interrupted(call, options, attempt)):
        return call.fail_with_restart(linux.ERESTARTSYS)
    if result == 0:
        siginfo = virtual_siginfo(call.program, siginfo)
        if siginfo_address:
            call.memory.write(siginfo_address, siginfo)
        write_usage(call, usage_address)
        if not options & _WNOWAIT:
            call.program.processes.pop(struct.unpack_from("i", siginfo, SIGINFO_HEADER.size)[0], None)
    return result


HANDLERS: HandlerTable = {
    **dict.fromkeys((Syscall.CLONE, Syscall.FORK, Syscall.VFORK), _clone),
    **dict.fromkeys((Syscall.EXECVE, Syscall.EXECVEAT), lambda call: replace_program(call, translate_paths(call))),
    Syscall.WAIT4: _wait4,
    Syscall.WAITID: _waitid,
}
