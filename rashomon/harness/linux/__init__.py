"""Wrappers for the Linux system calls that Python's standard library lacks, and constants that several modules share.

The constants are spelled out because the modules `select` and `signal` lack them on some platforms.
"""

from __future__ import annotations

import ctypes
import functools
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.linux.x86_64 import Syscall

SECOND = 1_000_000_000
MILLISECOND = 1_000_000
MICROSECOND = 1_000

POLLIN, POLLPRI, POLLOUT, POLLERR, POLLHUP = 0x1, 0x2, 0x4, 0x8, 0x10
O_APPEND, O_NONBLOCK, O_CLOEXEC, O_PATH = 0o2000, 0o4000, 0o2000000, 0o10000000
O_WRITING, O_CREAT, O_TRUNC = 0o3, 0o100, 0o1000
AT_SYMLINK_NOFOLLOW, AT_SYMLINK_FOLLOW, AT_EMPTY_PATH = 0x100, 0x400, 0x1000
MFD_CLOEXEC = 1
PATH_MAX = 4096
_F_GETFL, _F_SETFL = 3, 4

SIGKILL, SIGSEGV, SIGALRM, SIGCHLD, SIGCONT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU = 9, 11, 14, 17, 18, 19, 20, 21, 22
SIGURG, SIGWINCH, LAST_SIGNAL = 23, 28, 64
SIGSET_SIZE = 8
SIGINFO_SIZE = 128

ERESTARTSYS = 512
"""The kernel's internal result of an interrupted call. While it delivers the signal, the kernel restarts the call if the
handler has SA_RESTART, and otherwise turns the result into EINTR; see signal(7)."""


@functools.cache
def libc() -> ctypes.CDLL:
    """Return the C library, with the signatures of the functions that this package calls.

    `ptrace` has no `argtypes`, because they slow every stop down. It must be given arrays instead of their addresses.
    """
    library = ctypes.CDLL(None, use_errno=True)
    library.syscall.argtypes = [ctypes.c_long] * 5
    library.ptrace.restype = library.syscall.restype = ctypes.c_long
    return library


def last_error(name: str) -> OSError:
    """Return the exception for the C function `name`, which has just failed."""
    number = ctypes.get_errno()
    return OSError(number, f"{name}: {os.strerror(number)}")


def _call(number: Syscall, *arguments: int) -> int:
    result: int = libc().syscall(number, *arguments, *[0] * (4 - len(arguments)))
    if result < 0:
        raise last_error(number.name.lower())
    return result


def open_process(pid: int) -> int:
    """Return a descriptor for a process; see pidfd_open(2). Some builds of Python lack `os.pidfd_open`."""
    return _call(Syscall.PIDFD_OPEN, pid)


def memory_file() -> int:
    """Return a descriptor for a new file in memory; see memfd_create(2). Some builds of Python lack `os.memfd_create`."""
    descriptor: int = libc().memfd_create(b"rashomon", MFD_CLOEXEC)
    if descriptor < 0:
        raise last_error("memfd_create")
    return descriptor


def copy_descriptor(pidfd: int, descriptor: int) -> int:
    """Duplicate another process's descriptor. The copy shares the file's offset and status flags; see pidfd_getfd(2)."""
    return _call(Syscall.PIDFD_GETFD, pidfd, descriptor)


def status_flags(descriptor: int) -> int:
    """Return the flags of an open file, such as O_APPEND; see F_GETFL in fcntl(2)."""
    return _call(Syscall.FCNTL, descriptor, _F_GETFL)


def add_status_flags(descriptor: int, flags: int) -> None:
    _call(Syscall.FCNTL, descriptor, _F_SETFL, status_flags(descriptor) | flags)


def set_timer_file(descriptor: int, flags: int, setting: Sequence[int]) -> list[int]:
    """Arm a timerfd with the four words of a `struct itimerspec`, and return its previous setting; see timerfd_settime(2)."""
    new, old = (ctypes.c_long * 4)(*setting), (ctypes.c_long * 4)()
    _call(Syscall.TIMERFD_SETTIME, descriptor, flags, ctypes.addressof(new), ctypes.addressof(old))
    return list(old)


def queue_signal(pid: int, tid: int | None, number: int, siginfo: bytes) -> None:
    """Send a signal with the given `siginfo_t` to a thread, or to a process if `tid` is None; see rt_sigqueueinfo(2)."""
    buffer = ctypes.create_string_buffer(siginfo, SIGINFO_SIZE)
    if tid is None:
        _call(Syscall.RT_SIGQUEUEINFO, pid, number, ctypes.addressof(buffer))
    else:
        _call(Syscall.RT_TGSIGQUEUEINFO, pid, tid, number, ctypes.addressof(buffer))


def int32(register: int) -> int:
    """Return the C `int` in a register. The upper half of the register is undefined."""
    return (register + 0x80000000 & 0xFFFFFFFF) - 0x80000000


def signal_bit(number: int) -> int:
    """Return the set of signals that contains only the given signal."""
    return 1 << number - 1


class SignalSets(NamedTuple):
    """The state of a thread's signals, as bit masks."""

    pending: int
    """The signals that are pending for the thread or for its process."""
    blocked: int
    ignored: int
    caught: int


def signal_sets(tid: int) -> SignalSets:
    """Read the state of a thread's signals from /proc/TID/status; see proc(5)."""
    status = Path(f"/proc/{tid}/status").read_bytes()

    def field(name: bytes) -> int:
        return int(status.partition(b"\n" + name + b":\t")[2][:16], 16)

    return SignalSets(field(b"SigPnd") | field(b"ShdPnd"), field(b"SigBlk"), field(b"SigIgn"), field(b"SigCgt"))


def descriptor_slots(tid: int) -> int:
    """Return the current size of a thread's descriptor table; see FDSize in proc(5)."""
    return int(Path(f"/proc/{tid}/status").read_bytes().partition(b"\nFDSize:")[2].split()[0])


def thread_state(tid: int) -> tuple[str, float]:
    """Return a thread's state, such as R (running) or S (sleeping), and a CPU time that grows while the thread runs."""
    return _read_stat(f"/proc/{tid}/task/{tid}/stat")


def process_cpu_seconds(pid: int) -> float:
    """Return the CPU time of all threads of a process, and of the children that it has waited for."""
    return _read_stat(f"/proc/{pid}/stat")[1]


def _read_stat(path: str) -> tuple[str, float]:
    """Return the state, and the sum of utime, stime, cutime and cstime; see proc(5)."""
    fields = Path(path).read_bytes().rpartition(b")")[2].split()
    return fields[0].decode(), sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
