"""Says how each system call is treated. A call that is not named here runs in the kernel without stopping the thread."""

from __future__ import annotations

import errno
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from rashomon.harness import linux
from rashomon.harness.linux import seccomp
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import (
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
from rashomon.simulation.virtual_time.calls.call import CallHandler, HandlerTable, SystemCall, unsupported_call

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


def unsupported(call: SystemCall) -> None:
    raise unsupported_call(call.number)


def deny(call: SystemCall) -> int:
    call.process.denied_call = call.number
    call.process.denied_at_ns = call.program.clock.monotonic_ns
    return -errno.ENOSYS


_ALWAYS_TRACED: HandlerTable = {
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
    **dict.fromkeys(_DENIED, deny),
    **dict.fromkeys(_UNSUPPORTED, unsupported),
}

ConditionalHandlers = Mapping[int, tuple[CallHandler, Sequence[seccomp.ArgumentTest]]]
"""The handlers of calls that stop a thread only if one of the tests of their arguments succeeds."""


@dataclass(frozen=True)
class CallTable:
    """The treatment of all system calls of a program."""

    always_traced: Mapping[int, CallHandler]
    absent: Sequence[int]
    conditional: ConditionalHandlers

    def extended(
        self, handlers: Mapping[int, CallHandler], absent: Sequence[int], conditional: ConditionalHandlers
    ) -> CallTable:
        return CallTable(
            {**self.always_traced, **handlers}, (*self.absent, *absent), {**self.conditional, **conditional}
        )

    @cached_property
    def handlers(self) -> HandlerTable:
        return {**self.always_traced, **{number: handler for number, (handler, _) in self.conditional.items()}}

    @cached_property
    def filter(self) -> bytes:
        tests_by_call = {number: tests for number, (_, tests) in self.conditional.items()}
        return seccomp.build_filter(self.always_traced, self.absent, tests_by_call)


PROGRAM_CALLS = CallTable(
    _ALWAYS_TRACED,
    _ABSENT,
    {Syscall.RT_SIGACTION: (machine.remember_segv_action, [seccomp.ArgumentTest(0, linux.SIGSEGV)])},
)
