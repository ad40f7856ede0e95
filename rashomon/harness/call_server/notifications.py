"""Receives the system calls that a seccomp filter has suspended, and completes them; see seccomp_unotify(2)."""

from __future__ import annotations

import fcntl
import os
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from rashomon.harness.linux import thread_state

_RECEIVE, _SEND = 0xC0502100, 0xC0182101  # SECCOMP_IOCTL_NOTIF_RECV and _SEND
_IS_VALID = 0x80082102  # the original number of SECCOMP_IOCTL_NOTIF_ID_VALID, which all kernels accept
_NOTIFICATION = struct.Struct("QI4xi12x6Q")  # struct seccomp_notif: id, pid, data.nr, data.args
_RESPONSE = struct.Struct("QqiI")  # struct seccomp_notif_resp: id, val, error, flags
_FLAG_CONTINUE = 1
_SET_FLAGS, _SYNC_WAKE_UP = 0x40082104, 1  # SECCOMP_IOCTL_NOTIF_SET_FLAGS and SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP
RESTART_OR_FAIL = -512
"""ERESTARTSYS: after a signal, the kernel repeats the call, or fails it with EINTR if the handler lacks SA_RESTART."""
RESTART = -513
"""ERESTARTNOINTR: after a signal, the kernel always repeats the call."""


class FilterListener:
    """The descriptor on which the calls of one start of a replica arrive."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.observe: Callable[[SuspendedCall, bool], None] = lambda call, has_failed: None
        """Is told of each call just before the kernel gets it, and of each sync that a fault fails."""
        with suppress(OSError):  # since Linux 6.6, a caller and the server can take turns on one CPU, which is faster
            fcntl.ioctl(descriptor, _SET_FLAGS, _SYNC_WAKE_UP)

    def receive(self) -> SuspendedCall | None:
        """Return the next call once the descriptor is readable, or None if a signal has interrupted that call."""
        buffer = bytearray(_NOTIFICATION.size)
        if not self.request(_RECEIVE, buffer):
            return None
        cookie, tid, number, *arguments = _NOTIFICATION.unpack(buffer)
        return SuspendedCall(self, cookie, tid, number, arguments)

    def request(self, code: int, argument: bytes | bytearray) -> bool:
        """Make a request about a call, and return whether that call still exists."""
        if self._descriptor < 0:
            return False
        try:
            fcntl.ioctl(self._descriptor, code, argument)
        except FileNotFoundError:
            return False
        return True

    def close(self) -> None:
        os.close(self._descriptor)
        self._descriptor = -1


class SuspendedCall(NamedTuple):
    """A system call that waits for the server. If a signal has withdrawn the call, the response is ignored."""

    listener: FilterListener
    cookie: int
    tid: int
    number: int
    arguments: list[int]

    def is_pending(self) -> bool:
        return self.listener.request(_IS_VALID, struct.pack("Q", self.cookie))

    def admit_signal(self, result: int) -> bool:
        """End the call with `RESTART` or `RESTART_OR_FAIL` if its thread has a deferred signal. Return whether it has.

        Such a thread has changed to an uninterruptible sleep. Without a signal, the program would see `result` as an error.
        """
        try:
            has_signal = thread_state(self.tid)[0] == "D"
        except OSError:  # the thread has been killed
            return False
        if has_signal:
            self.finish(result)
        return has_signal

    def pass_to_kernel(self) -> None:
        self.listener.observe(self, False)
        self.listener.request(_SEND, _RESPONSE.pack(self.cookie, 0, 0, _FLAG_CONTINUE))

    def finish(self, result: int) -> None:
        """Make the call return `result`, or a negated error number, without executing it."""
        self.listener.request(_SEND, _RESPONSE.pack(self.cookie, max(result, 0), min(result, 0), 0))
