"""Handlers for the calls that return or take the ID of a thread, process, process group or session.

A PID namespace would need privileges that an ordinary user often lacks, so the IDs are translated in each call. Process groups
and sessions exist only in the tracer's records. No process can leave the real group, so killing that group kills them all.
"""

from __future__ import annotations

import errno

from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerTable, SystemCall
from rashomon.simulation.virtual_time.tasks import TracedProcess

_INIT_PID = 1

_PROCESS_SELECTOR: dict[int, int] = {
    **dict.fromkeys((Syscall.GETPRIORITY, Syscall.SETPRIORITY), 0),  # PRIO_PROCESS
    **dict.fromkeys((Syscall.IOPRIO_GET, Syscall.IOPRIO_SET), 1),  # IOPRIO_WHO_PROCESS
}
"""The value of the first argument which says that the second is the ID of a process, and not of a group or user."""

_ID_ARGUMENT: dict[int, int] = {
    Syscall.PRLIMIT64: 0,
    Syscall.SCHED_GETPARAM: 0,
    Syscall.SCHED_SETPARAM: 0,
    Syscall.SCHED_GETSCHEDULER: 0,
    Syscall.SCHED_SETSCHEDULER: 0,
    Syscall.SCHED_GETATTR: 0,
    Syscall.SCHED_SETATTR: 0,
    Syscall.SCHED_RR_GET_INTERVAL: 0,
    Syscall.GET_ROBUST_LIST: 0,
    Syscall.PROCESS_VM_READV: 0,
    Syscall.PROCESS_VM_WRITEV: 0,
    **dict.fromkeys(_PROCESS_SELECTOR, 1),
}
"""The calls that the kernel can execute once an ID is translated, with that argument's index. The ID 0 means the caller."""


def _translate_id(call: SystemCall) -> int | None:
    index = _ID_ARGUMENT[call.number]
    virtual_id = call.int_argument(index)
    if not virtual_id or (index == 1 and call.int_argument(0) != _PROCESS_SELECTOR[call.number]):
        return None
    real_id = call.program.real_id(virtual_id)
    return -errno.ESRCH if real_id is None else call.execute_with(index, real_id)


def capabilities(call: SystemCall) -> int:
    """Handle capget and capset, whose ID is the second field of the header that their first argument points to."""
    address = call.arguments[0] + 4
    (virtual_id,) = call.memory.unpack("i", address)
    call.memory.pack("i", address, call.program.real_id(virtual_id) or virtual_id)
    result = call.execute()
    call.memory.pack("i", address, virtual_id)
    return result


def _named_process(call: SystemCall) -> TracedProcess:
    process = call.program.processes.get(call.int_argument(0) or call.process.virtual_id)
    if process is None:
        raise CallFailed(errno.ESRCH)
    return process


def _getppid(call: SystemCall) -> int:
    parent = call.process.parent
    if parent is None:
        return call.program.harness_id
    return parent.virtual_id if parent.threads else _INIT_PID


def _set_tid_address(call: SystemCall) -> int:
    call.execute()
    call.thread.exit_futex = call.arguments[0]
    return call.thread.virtual_id


def _setpgid(call: SystemCall) -> int:
    if call.int_argument(1) < 0:
        return -errno.EINVAL
    process = _named_process(call)
    if process is not call.process and process.parent is not call.process:
        return -errno.ESRCH
    group_id = call.int_argument(1) or process.virtual_id
    groups = {other.group_id for other in call.program.processes.values() if other.session_id == process.session_id}
    is_in_session = process.session_id == call.process.session_id and group_id in {process.virtual_id, *groups}
    if process.session_id == process.virtual_id or not is_in_session:
        return -errno.EPERM
    process.group_id = group_id
    return 0


def _setsid(call: SystemCall) -> int:
    process = call.process
    if any(other.group_id == process.virtual_id for other in call.program.processes.values()):
        return -errno.EPERM
    process.group_id = process.session_id = process.virtual_id
    return process.session_id


HANDLERS: HandlerTable = {
    **dict.fromkeys(_ID_ARGUMENT, _translate_id),
    **dict.fromkeys((Syscall.CAPGET, Syscall.CAPSET), capabilities),
    Syscall.GETPID: lambda call: call.process.virtual_id,
    Syscall.GETTID: lambda call: call.thread.virtual_id,
    Syscall.GETPPID: _getppid,
    Syscall.SET_TID_ADDRESS: _set_tid_address,
    Syscall.GETPGRP: lambda call: call.process.group_id,
    Syscall.GETPGID: lambda call: _named_process(call).group_id,
    Syscall.GETSID: lambda call: _named_process(call).session_id,
    Syscall.SETPGID: _setpgid,
    Syscall.SETSID: _setsid,
}
