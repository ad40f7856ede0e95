"""Lets a replica and its scripts use the same mounts. `inside.py` imports this file, so it uses only the standard library.

A lock on a file belongs to the mounted file system, so two overlays of one directory do not see each other's locks or Unix
sockets. SQLite then takes a backup for the only connection, and removes the server's write-ahead log. The first process that
needs a directory therefore mounts it, and later ones enter the namespaces of any process that still uses these mounts. That may
also be a script that has outlived a kill of its replica.

The users of a directory find each other by their locks on a file next to it, because the kernel names the holder of a lock.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

_MOUNTING_BYTE, _USING_BYTE = 0, 1
_FLOCK = "hhqqi4x"
"""A `struct flock` of <fcntl.h>."""
_EXIT_SECONDS = 2.0
"""How long an exiting process may hold its lock although its namespaces can no longer be opened."""


@contextmanager
def joining_mounts(directory: Path, user: str) -> Iterator[bool]:
    """Enter the mount and IPC namespaces in which programs of `user` use `directory`, and yield whether there are any.

    The block must complete the mounts. Other processes can then join them until this process exits. Raises `OSError`.
    """
    directory.mkdir(exist_ok=True)
    # The directory of a wiped replica gets another inode, since a mount keeps the old inode in use.
    locks = os.open(f"{directory}.{user}{directory.stat().st_ino}.mounts", os.O_RDWR | os.O_CREAT, 0o600)
    fcntl.lockf(locks, fcntl.LOCK_EX, 1, _MOUNTING_BYTE)
    yield _join(locks)
    fcntl.lockf(locks, fcntl.LOCK_SH, 1, _USING_BYTE)
    fcntl.lockf(locks, fcntl.LOCK_UN, 1, _MOUNTING_BYTE)


def _join(locks: int) -> bool:
    deadline = time.monotonic() + _EXIT_SECONDS
    while (pid := _find_user(locks)) is not None:
        with ExitStack() as files:
            try:
                namespaces = [files.enter_context(Path(f"/proc/{pid}/ns/{kind}").open("rb")) for kind in ("ipc", "mnt")]
            except OSError as error:
                if time.monotonic() > deadline:
                    raise OSError(error.errno, f"cannot find the mounts of the replica: {error.strerror}") from error
                time.sleep(0.005)
                continue
            if _find_user(locks) == pid:  # so the ID has not been reused
                for namespace in namespaces:
                    _enter(namespace.fileno())
                return True
    return False


def _find_user(locks: int) -> int | None:
    """Return the ID of a process that uses the mounts, or None."""
    request = struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, _USING_BYTE, 1, 0)
    kind, *_, pid = struct.unpack(_FLOCK, fcntl.fcntl(locks, fcntl.F_GETLK, request))
    return None if kind == fcntl.F_UNLCK else int(pid)


def _enter(namespace: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(namespace, 0):
        code = ctypes.get_errno()
        raise OSError(code, f"cannot enter the mounts of the replica: {os.strerror(code)}")
