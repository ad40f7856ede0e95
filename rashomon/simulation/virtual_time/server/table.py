"""Says how each system call of a server is treated: as in `calls/table.py`, unless it is named here."""

from __future__ import annotations

import errno

from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import table
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall, WaitingResult
from rashomon.simulation.virtual_time.server import (
    accounts,
    executables,
    go_shortcuts,
    interfaces,
    ipc,
    metadata,
    sockets,
    storage,
)

_ABSENT = (
    Syscall.STATX,
    Syscall.OPENAT2,
    Syscall.COPY_FILE_RANGE,
    Syscall.GETDENTS,
    Syscall.SETXATTRAT,
    Syscall.REMOVEXATTRAT,
    Syscall.FILE_SETATTR,
)
"""Calls that fail with ENOSYS, so that C libraries and runtimes use the older calls that are handled."""

_DENIED = (Syscall.IO_SETUP, Syscall.SENDMMSG, Syscall.RECVMMSG, Syscall.ADJTIMEX, Syscall.CLOCK_ADJTIME)
_UNSUPPORTED = (Syscall.SEMGET, Syscall.MSGGET, Syscall.MQ_OPEN)  # their objects would outlive the run
_FORBIDDEN = (Syscall.UNSHARE, Syscall.SETNS, Syscall.MOUNT, Syscall.CHROOT, Syscall.PERF_EVENT_OPEN)
"""Calls that fail with EPERM, as they do in a container. They would undo the translation of paths, or measure real time."""

_SET_OWNER = (8, 15)  # F_SETOWN and F_SETOWN_EX
_CHATTR = (0x40086602, 0x401C5820, 0x40087602, 0x40086604)
"""The ioctls FS_IOC_SETFLAGS, FS_IOC_FSSETXATTR, FS_IOC_SETVERSION and EXT4_IOC_SETVERSION."""


def _ioctl(call: SystemCall) -> int:
    """Handle a request about interfaces, or ignore `chattr`, which could change a real file or make a file unremovable."""
    return 0 if call.int_argument(1) in _CHATTR else interfaces.ioctl(call)


def _fcntl(call: SystemCall) -> int | WaitingResult:
    """Wait for a lock, or ignore a request for SIGIO, whose virtual process ID the kernel would reject."""
    return 0 if call.int_argument(1) in _SET_OWNER else storage.lock(call)


_HANDLERS: HandlerTable = {
    **accounts.HANDLERS,
    **executables.HANDLERS,
    **ipc.HANDLERS,
    **metadata.HANDLERS,
    **sockets.HANDLERS,
    **storage.HANDLERS,
    **go_shortcuts.HANDLERS,
    **dict.fromkeys((Syscall.FCHMOD, Syscall.FSETXATTR, Syscall.FREMOVEXATTR), metadata.change_attributes),
    **dict.fromkeys(_DENIED, table.deny),
    **dict.fromkeys(_UNSUPPORTED, table.unsupported),
    **dict.fromkeys(_FORBIDDEN, lambda _: -errno.EPERM),
}

SERVER_CALLS = table.PROGRAM_CALLS.extended(
    _HANDLERS,
    absent=_ABSENT,
    conditional={
        Syscall.IOCTL: (_ioctl, [interfaces.SOCKET_IOCTLS, *(ArgumentTest(1, request) for request in _CHATTR)]),
        Syscall.FCNTL: (_fcntl, [*storage.WAITING_LOCKS, *(ArgumentTest(1, command) for command in _SET_OWNER)]),
        **go_shortcuts.CONDITIONAL,
    },
)
