"""Says how each system call is treated. A call that is not named here runs in the kernel without stopping the thread."""

from __future__ import annotations

from rashomon.harness.node_processes.process import VirtualTimeUnavailable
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
from rashomon.harness.virtual_time.calls.call import CallHandler, SystemCall
from rashomon.harness.virtual_time.x86_64 import Syscall

_ABSENT = (
    Syscall.CLONE3,
    Syscall.PIDFD_OPEN,
    Syscall.IO_URING_SETUP,
    Syscall.RSEQ,  # would reveal the number of the real CPU
    Syscall.FUTEX_WAITV,
    Syscall.FUTEX_WAKE,
    Syscall.FUTEX_WAIT,
    Syscall.FUTEX_REQUEUE,
)
"""Recent calls that fail with ENOSYS. Runtimes probe for them, and fall back to the older calls that are handled here."""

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
    Syscall.IO_SETUP,
    Syscall.PTRACE,
)
"""Calls that wait in ways that are not emulated. Letting them fail would make a correct program look broken."""


def _unsupported(call: SystemCall) -> None:
    name = Syscall(call.number).name.lower()
    raise VirtualTimeUnavailable(f"the program uses the system call {name}, which virtual time does not support")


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
    **dict.fromkeys(_UNSUPPORTED, _unsupported),
}

HANDLERS: dict[int, CallHandler] = {**_ALWAYS_TRACED, Syscall.RT_SIGACTION: machine.remember_segv_action}

FILTER = seccomp.build_filter(_ALWAYS_TRACED, _ABSENT, traced_by_first_argument={Syscall.RT_SIGACTION: linux.SIGSEGV})
