"""Says how each system call is treated. A call that is not named here runs in the kernel without stopping the thread."""

from __future__ import annotations

import errno

from rashomon.harness.virtual_time import linux, seccomp
from rashomon.harness.virtual_time.calls import (
    closing,
    exits,
    futexes,
    identities,
    machine,
    paths,
    polling,
    processes,
    signals,
    sleeping,
    timers,
    transfers,
)
from rashomon.harness.virtual_time.calls.call import CallHandler, SystemCall, unsupported_call
from rashomon.harness.virtual_time.x86_64 import Syscall

_ABSENT = (Syscall.CLONE3, Syscall.RSEQ)  # rseq would reveal the number of the real CPU
"""Calls that fail with ENOSYS. The C library does without them."""

_DENIED = (
    Syscall.PIDFD_OPEN,
    Syscall.IO_URING_SETUP,
    Syscall.FUTEX_WAITV,
    Syscall.FUTEX_WAKE,
    Syscall.FUTEX_WAIT,
    Syscall.FUTEX_REQUEUE,
)
"""More calls that fail with ENOSYS. Most runtimes fall back to older calls; `exits.end_process` notices those that cannot."""

_UNSUPPORTED = (
    Syscall.SIGNALFD,
    Syscall.SIGNALFD4,
    Syscall.SEMOP,
    Syscall.SEMTIMEDOP,
    Syscall.MSGSND,
    Syscall.MSGRCV,
    Syscall.MQ_TIMEDSEND,
    Syscall.MQ_TIMEDRECEIVE,
    Syscall.RECVMMSG,
    Syscall.SENDMMSG,
    Syscall.ADJTIMEX,
    Syscall.CLOCK_ADJTIME,
    Syscall.IO_SETUP,
    Syscall.PTRACE,
)
"""Calls that are not emulated. Letting them fail would make a correct program look broken."""


def _unsupported(call: SystemCall) -> None:
    raise unsupported_call(call.number)


def _deny(call: SystemCall) -> int:
    call.process.denied_call, call.process.denied_at_ns = call.number, call.program.clock.monotonic_ns
    return -errno.ENOSYS


_ALWAYS_TRACED: dict[int, CallHandler] = {
    **closing.HANDLERS,
    **exits.HANDLERS,
    **futexes.HANDLERS,
    **identities.HANDLERS,
    **machine.HANDLERS,
    **paths.HANDLERS,
    **polling.HANDLERS,
    **processes.HANDLERS,  # after `paths`, whose handlers for exec it replaces
    **signals.HANDLERS,
    **sleeping.HANDLERS,
    **timers.HANDLERS,
    **transfers.HANDLERS,
    **dict.fromkeys(_DENIED, _deny),
    **dict.fromkeys(_UNSUPPORTED, _unsupported),
}

HANDLERS: dict[int, CallHandler] = {**_ALWAYS_TRACED, Syscall.RT_SIGACTION: machine.remember_segv_action}

FILTER = seccomp.build_filter(_ALWAYS_TRACED, _ABSENT, traced_by_first_argument={Syscall.RT_SIGACTION: linux.SIGSEGV})
