"""Emulates futex(2), on which the locks, condition variables and thread joins of all runtimes are built.

No thread ever waits on a futex in the kernel. Comparing the word and joining the queue is atomic, because no other thread runs
in between. Waiters are woken in the order of their arrival.
"""

from __future__ import annotations

import errno
import operator
from collections.abc import Hashable
from pathlib import Path

from rashomon.harness.linux import ERESTARTSYS, int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls.call import (
    HandlerResult,
    HandlerTable,
    SystemCall,
    WaitingResult,
)
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.clocks import ClockDeadline
from rashomon.simulation.virtual_time.program import FutexWaiter, TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedProcess

_WAIT, _WAKE, _REQUEUE, _CMP_REQUEUE, _WAKE_OP, _WAIT_BITSET, _WAKE_BITSET = 0, 1, 3, 4, 5, 9, 10
_PRIORITY_INHERITANCE = frozenset({6, 8, 11, 12, 13})
_PRIVATE_FLAG, _CLOCK_REALTIME_FLAG = 128, 256
_MATCH_ANY = -1
_WAITERS = 0x80000000  # the word of a contended robust mutex holds this bit and the ID of its owner
_OWNER_DIED = 0x40000000

# The fields of FUTEX_WAKE_OP's last argument.
_OPERATIONS = (lambda _, new: new, operator.add, operator.or_, lambda old, new: old & ~new, operator.xor)
_COMPARISONS = (operator.eq, operator.ne, operator.lt, operator.le, operator.gt, operator.ge)
_SHIFT_ARGUMENT = 8


def _key(process: TracedProcess, address: int, operation: int) -> Hashable:
    """Identify a futex word. A word in shared memory is identified by its file and offset, so that processes can meet."""
    if not operation & _PRIVATE_FLAG:
        for line in Path(f"/proc/{process.threads[0].tracee.tid}/maps").read_bytes().splitlines():
            addresses, permissions, offset, device, inode = line.split()[:5]
            if permissions.endswith(b"s"):
                start, end = (int(text, 16) for text in addresses.split(b"-"))
                if start <= address < end:
                    return device, inode, int(offset, 16) + address - start
    return process.virtual_id, address


def _wake(program: TracedProgram, key: Hashable, count: int, bitset: int = _MATCH_ANY) -> int:
    woken = [waiter for waiter in program.futex_waiters if waiter.key == key and waiter.bitset & bitset][:count]
    for waiter in woken:
        waiter.woken = True
        program.futex_waiters.remove(waiter)
        program.scheduler.wake(waiter.thread)
    return len(woken)


def wake_joiner(program: TracedProgram, process: TracedProcess, address: int) -> None:
    """Wake a waiter on the word that the kernel cleared when a thread ended; see CLONE_CHILD_CLEARTID in clone(2)."""
    _wake(program, (process.virtual_id, address), 1)


def _futex(call: SystemCall) -> HandlerResult:
    address, operation, value, _, _, last = call.arguments
    command = int32(operation) & ~(_PRIVATE_FLAG | _CLOCK_REALTIME_FLAG)
    bitset = int32(last) if command in (_WAIT_BITSET, _WAKE_BITSET) else _MATCH_ANY
    if address % 4 or not bitset:
        return -errno.EINVAL
    if command in (_WAKE, _WAKE_BITSET):
        # The kernel wakes one waiter even if the count is 0 or negative.
        woken = _wake(call.program, _key(call.process, address, operation), max(1, int32(value)), bitset)
        # Go's locks prevent starvation by themselves.
        if woken and not call.process.go_monitor and call.program.scheduler.gives_way(call.thread):
            return _after_ready_threads(call, woken)
        return woken
    if command in (_WAIT, _WAIT_BITSET):
        return _wait(call, command, bitset)
    if command in (_REQUEUE, _CMP_REQUEUE):
        return _requeue(call, command)
    if command == _WAKE_OP:
        return _wake_op(call)
    if command in _PRIORITY_INHERITANCE:
        raise VirtualTimeUnavailable("the program waits for a lock with priority inheritance")
    return None  # FUTEX_UNLOCK_PI, with which glibc probes for support, or an invalid command


def _after_ready_threads(call: SystemCall, result: int) -> WaitingResult:
    call.thread.sleep_until(0)
    yield
    return result


def _wait(call: SystemCall, command: int, bitset: int) -> WaitingResult:
    address, operation, expected, timeout, _, _ = call.arguments
    deadline = None
    if timeout and command == _WAIT:
        deadline = call.program.clock.after(call.read_time(timeout))
    elif timeout:
        deadline = ClockDeadline(call.read_time(timeout), on_wall_clock=bool(operation & _CLOCK_REALTIME_FLAG))
    if call.memory.unpack("i", address)[0] != int32(expected):
        return -errno.EAGAIN
    is_robust = not operation & _PRIVATE_FLAG and call.program.has_assigned_id(int32(expected ^ _WAITERS))
    waiter = FutexWaiter(call.thread, _key(call.process, address, operation), bitset, is_robust)
    call.program.futex_waiters.append(waiter)
    end = yield from wait_until(call, deadline, condition=lambda: waiter.woken or (is_robust and _is_abandoned(call)))
    if waiter.woken:
        return 0
    call.program.futex_waiters.remove(waiter)
    if end is WaitEnd.READY:
        call.memory.pack("I", address, _WAITERS | _OWNER_DIED)
        return 0
    if end is WaitEnd.TIMED_OUT:
        return -errno.ETIMEDOUT
    # After a signal handler, the kernel restarts only a wait without a timeout.
    return -errno.EINTR if timeout else call.fail_with_restart(ERESTARTSYS)


def _is_abandoned(call: SystemCall) -> bool:
    """Say whether the owner of the robust mutex that a call waits for has ended.

    The kernel knows no virtual IDs, so it does not release such a mutex; see set_robust_list(2).
    """
    owner = call.memory.unpack("I", call.arguments[0])[0] & ~(_WAITERS | _OWNER_DIED)
    return call.program.has_assigned_id(owner) and owner not in call.program.threads


def _requeue(call: SystemCall, command: int) -> int:
    address, operation, wake_count, move_count, target, expected = call.arguments
    if int32(wake_count) < 0 or int32(move_count) < 0:
        return -errno.EINVAL
    if command == _CMP_REQUEUE and call.memory.unpack("i", address)[0] != int32(expected):
        return -errno.EAGAIN
    key = _key(call.process, address, operation)
    woken = _wake(call.program, key, int32(wake_count))
    moved = [waiter for waiter in call.program.futex_waiters if waiter.key == key][: int32(move_count)]
    for waiter in moved:
        waiter.key = _key(call.process, target, operation)
    return woken + len(moved)


def _wake_op(call: SystemCall) -> int:
    """Change a second word, wake the waiters on the first, and those on the second if its old value passes a comparison."""
    address, operation, first_count, second_count, second_address, encoded = call.arguments
    change, comparison = encoded >> 28 & 0xF, encoded >> 24 & 0xF
    argument, bound = int32(encoded << 8) >> 20, int32(encoded << 20) >> 20  # signed fields of 12 bits
    if change & _SHIFT_ARGUMENT:
        change, argument = change & ~_SHIFT_ARGUMENT, 1 << (argument & 31)
    if change >= len(_OPERATIONS) or comparison >= len(_COMPARISONS):
        return -errno.ENOSYS
    (old,) = call.memory.unpack("i", second_address)
    call.memory.pack("i", second_address, int32(_OPERATIONS[change](old, argument)))
    woken = _wake(call.program, _key(call.process, address, operation), max(1, int32(first_count)))
    if _COMPARISONS[comparison](old, bound):
        woken += _wake(call.program, _key(call.process, second_address, operation), max(1, int32(second_count)))
    return woken


HANDLERS: HandlerTable = {Syscall.FUTEX: _futex}
