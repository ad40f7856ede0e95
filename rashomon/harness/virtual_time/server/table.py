"""Says how each system call of a server is treated: as in `calls/table.py`, unless it is named here."""

from __future__ import annotations

import errno

from rashomon.harness.virtual_time.calls import table
from rashomon.harness.virtual_time.calls.call import CallHandler
from rashomon.harness.virtual_time.server import accounts, executables, interfaces, ipc, metadata, sockets, storage
from rashomon.harness.virtual_time.x86_64 import Syscall

_ABSENT = (Syscall.STATX, Syscall.OPENAT2, Syscall.COPY_FILE_RANGE, Syscall.GETDENTS)
"""Calls that fail with ENOSYS, so that C libraries and runtimes use the older calls that are handled."""

_DENIED = (Syscall.IO_SETUP, Syscall.SENDMMSG, Syscall.RECVMMSG, Syscall.ADJTIMEX, Syscall.CLOCK_ADJTIME)
_UNSUPPORTED = (Syscall.SEMGET, Syscall.MSGGET)  # their objects would outlive the run
_FORBIDDEN = (Syscall.UNSHARE, Syscall.SETNS, Syscall.MOUNT, Syscall.CHROOT)
"""Calls that fail with EPERM, as they do in a container. They would undo the translation of paths."""

_HANDLERS: dict[int, CallHandler] = {
    **accounts.HANDLERS,
    **executables.HANDLERS,
    **ipc.HANDLERS,
    **metadata.HANDLERS,
    **sockets.HANDLERS,
    **storage.HANDLERS,
    **dict.fromkeys(_DENIED, table.deny),
    **dict.fromkeys(_UNSUPPORTED, table.unsupported),
    **dict.fromkeys(_FORBIDDEN, lambda _: -errno.EPERM),
}

SERVER_CALLS = table.PROGRAM_CALLS.extended(
    _HANDLERS,
    absent=_ABSENT,
    conditional={
        Syscall.IOCTL: (interfaces.ioctl, [interfaces.SOCKET_IOCTLS]),
        Syscall.FCNTL: (storage.lock, storage.WAITING_LOCKS),
    },
)
