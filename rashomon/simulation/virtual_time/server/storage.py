"""Handlers for writing, syncing and locking files.

Files are real, but the real disk is never synced. A sync takes virtual time instead, during which other threads run and a fault
can strike. The host's disk learns of each change, so that it can undo the change in a power loss.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Generator
from pathlib import Path

from rashomon.harness.linux import ERESTARTSYS, MILLISECOND, O_APPEND, int32, status_flags
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import transfers
from rashomon.simulation.virtual_time.calls.call import (
    HandlerResult,
    HandlerTable,
    SystemCall,
    WaitingResult,
)
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, sleep_uninterrupted, wait_until
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy, OpenFileKind, opened_by_tracer
from rashomon.simulation.virtual_time.host import ByteRange, HostDisk
from rashomon.simulation.virtual_time.server import interfaces, sockets, unix_sockets
from rashomon.simulation.virtual_time.server.metadata import disk_of, note_change

_O_DSYNC = 0o10000
_RWF_DSYNC_OR_SYNC = 0x6
_MS_SYNC = 4
_PUNCH_HOLE = 2
_LOCK_NB = 4
_LOCK_POLL_NS = MILLISECOND
_WITHOUT_WAITING = {7: 6, 38: 37}  # F_SETLKW becomes F_SETLK, and F_OFD_SETLKW becomes F_OFD_SETLK
WAITING_LOCKS = [ArgumentTest(1, command) for command in _WITHOUT_WAITING]
_POSITIONED = (Syscall.PWRITE64, Syscall.PWRITEV, Syscall.PWRITEV2)


def _write(call: SystemCall) -> HandlerResult:
    """Handle all calls that write to the descriptor in their first argument."""
    if (file := call.descriptor(0)) is None:
        return None
    if file.kind is OpenFileKind.STORAGE:
        return _write_file(call, file)
    if call.number in _POSITIONED and not (call.number == Syscall.PWRITEV2 and call.arguments[3] == -1):
        return None
    if file.kind is not OpenFileKind.SOCKET:
        return transfers.splice(call) if call.number == Syscall.SENDFILE else transfers.write(call)
    if sock := call.host.network.sockets.get(file.identity):
        return sockets.write(call, file, sock)
    if call.number == Syscall.SENDFILE:
        return transfers.write_stream(call, file)
    return interfaces.send(call) if interfaces.is_netlink(call) else unix_sockets.write(call)


def _write_file(call: SystemCall, file: DescriptorCopy) -> HandlerResult:
    note_change(call, file)
    if (disk := disk_of(call, file)) is None:
        return None
    disk.before_change(file, needs_space=True)
    flags = status_flags(file.descriptor)
    is_synchronous = flags & _O_DSYNC or (call.number == Syscall.PWRITEV2 and call.arguments[5] & _RWF_DSYNC_OR_SYNC)
    if not (disk.needs_results() or is_synchronous):
        return None
    if (length := call.execute()) <= 0:
        return length
    if flags & O_APPEND:
        offset = os.fstat(file.descriptor).st_size - length
    elif call.number in _POSITIONED and call.arguments[3] >= 0:
        offset = call.arguments[3]
    else:
        offset = os.lseek(file.descriptor, 0, os.SEEK_CUR) - length
    disk.record_write(file, offset, length)
    return _await_sync(call, disk, file, (offset, offset + length), length) if is_synchronous else length


def _resize(call: SystemCall) -> int | None:
    """Handle ftruncate and fallocate."""
    file = call.descriptor(0)
    if file is None or file.kind is not OpenFileKind.STORAGE:
        return None
    note_change(call, file)
    if (disk := disk_of(call, file)) is None:
        return None
    disk.before_change(file, needs_space=call.number == Syscall.FALLOCATE and not call.arguments[1] & _PUNCH_HOLE)
    if (result := call.execute()) == 0:
        disk.record_size(file)
    return result


# ---- syncs


def _await_sync(
    call: SystemCall,
    disk: HostDisk,
    file: DescriptorCopy | None,
    byte_range: ByteRange = None,
    result: int = 0,
) -> Generator[None, None, int]:
    for duration_ns in disk.sync(file, byte_range):
        yield from sleep_uninterrupted(call, duration_ns)
    return result


def _sync(call: SystemCall) -> HandlerResult:
    file = call.descriptor(0)
    if file is None or file.kind is not OpenFileKind.STORAGE:
        return None  # the kernel reports the error
    disk = disk_of(call, file)
    return 0 if disk is None else _await_sync(call, disk, None if call.number == Syscall.SYNCFS else file)


def _sync_all(call: SystemCall) -> int | WaitingResult:
    return 0 if call.host.disk is None else _await_sync(call, call.host.disk, None)


def _sync_mapping(call: SystemCall) -> WaitingResult:
    address, length, flags, *_ = call.arguments
    if (disk := call.host.disk) is None or not flags & _MS_SYNC:
        return 0
    for line in Path(f"/proc/{call.tracee.tid}/maps").read_bytes().splitlines():
        addresses, permissions, _, _, _, *path = line.split(maxsplit=5)
        start, end = (int(text, 16) for text in addresses.split(b"-"))
        is_affected = start < address + length and address < end and permissions.endswith(b"s")
        if is_affected and path and disk.holds(path[0]) and os.access(path[0], os.F_OK):
            with opened_by_tracer(path[0]) as file:
                yield from _await_sync(call, disk, file)
    return 0


# ---- locks


def lock(call: SystemCall) -> WaitingResult:
    """Handle flock, and the commands of fcntl that wait for a lock, by trying again until the lock is free."""
    number, command, *others = call.arguments
    if call.number == Syscall.FLOCK and command & _LOCK_NB:
        return None
    command = command | _LOCK_NB if call.number == Syscall.FLOCK else _WITHOUT_WAITING[int32(command)]
    while (result := call.execute(number, command, *others)) in (-errno.EAGAIN, -errno.EACCES):
        if (yield from wait_until(call, call.program.clock.after(_LOCK_POLL_NS))) is WaitEnd.INTERRUPTED:
            return call.fail_with_restart(ERESTARTSYS)
    return result


HANDLERS: HandlerTable = {
    **dict.fromkeys((Syscall.WRITE, Syscall.WRITEV, Syscall.SENDTO, Syscall.SENDMSG, Syscall.SENDFILE), _write),
    **dict.fromkeys(_POSITIONED, _write),
    **dict.fromkeys((Syscall.FTRUNCATE, Syscall.FALLOCATE), _resize),
    **dict.fromkeys((Syscall.FSYNC, Syscall.FDATASYNC, Syscall.SYNCFS), _sync),
    Syscall.SYNC: _sync_all,
    Syscall.MSYNC: _sync_mapping,
    Syscall.SYNC_FILE_RANGE: lambda _: 0,  # guarantees nothing; see sync_file_range(2)
    Syscall.FLOCK: lock,
}
