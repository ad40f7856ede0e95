"""Controls the threads of a process group with ptrace(2): their stops, registers and memory, and injected system calls.

This module knows nothing of virtual time. The kernel accepts ptrace requests only from the thread that attached, so all
methods except `Tracer.kill_all` and `Tracer.reap_all` must be called in that thread.
"""

from __future__ import annotations

import ctypes
import errno
import itertools
import os
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from rashomon.harness import linux
from rashomon.harness.linux.x86_64 import ARGUMENT_REGISTERS, ORIG_RAX, RAX, REGISTER_COUNT, RIP

PTRACE_CONT, PTRACE_GETREGS, PTRACE_SETREGS, PTRACE_SYSCALL = 7, 12, 13, 24
PTRACE_SETOPTIONS, PTRACE_GETEVENTMSG, PTRACE_GETSIGINFO, PTRACE_SETSIGINFO = 0x4200, 0x4201, 0x4202, 0x4203
PTRACE_SEIZE, PTRACE_INTERRUPT, PTRACE_GETSIGMASK, PTRACE_SETSIGMASK = 0x4206, 0x4207, 0x420A, 0x420B
PTRACE_PEEKSIGINFO, PTRACE_PEEKSIGINFO_SHARED = 0x4209, 1

EVENT_FORK, EVENT_VFORK, EVENT_CLONE, EVENT_EXEC, EVENT_SECCOMP = 1, 2, 3, 4, 7
_OPTION_TRACESYSGOOD = 1  # distinguishes system call stops from SIGTRAP
_OPTION_EXITKILL = 1 << 20  # the kernel kills the tracee when the tracer ends, even if the tracer is killed
_OPTION_EVENTS = sum(1 << event for event in (EVENT_FORK, EVENT_VFORK, EVENT_CLONE, EVENT_EXEC, EVENT_SECCOMP))

# A stop is the wait status without its lowest byte: the event in the second byte, if any, and the signal in the first byte.
_SIGTRAP = 5
SYSCALL_STOP = _SIGTRAP | 0x80
SECCOMP_STOP = _SIGTRAP | EVENT_SECCOMP << 8
EXEC_STOP = _SIGTRAP | EVENT_EXEC << 8
_STOPPED = 0x7F  # the lowest byte of the wait status of a stopped thread
_WAIT_FOR_THREADS = 0x40000000  # __WALL

_NO_CALL = -1  # in ORIG_RAX, makes the kernel skip the current system call, and never restart it
PAGE_SIZE = 4096

Registers = ctypes.c_long * REGISTER_COUNT
_Word = ctypes.c_uint64 * 1


class TraceeDied(Exception):
    """The thread has ended, or is being killed."""


class BadAddress(Exception):
    """The program passed an address that is not mapped. The kernel's result for such a call is EFAULT."""


class TraceeMemory:
    """The address space of a traced process, until its next exec. Writing works even on read-only pages."""

    def __init__(self, pid: int) -> None:
        self._descriptor = os.open(f"/proc/{pid}/mem", os.O_RDWR)

    def read(self, address: int, size: int) -> bytes:
        try:
            data = os.pread(self._descriptor, size, address)
        except (OSError, OverflowError):
            raise BadAddress from None
        if len(data) < size:
            raise BadAddress
        return data

    def write(self, address: int, data: bytes) -> None:
        try:
            written = os.pwrite(self._descriptor, data, address)
        except (OSError, OverflowError):
            raise BadAddress from None
        if written < len(data):
            raise BadAddress

    def unpack(self, layout: str, address: int) -> tuple[int, ...]:
        """Read a C structure, described in the notation of the module `struct`."""
        return struct.unpack(layout, self.read(address, struct.calcsize(layout)))

    def pack(self, layout: str, address: int, *values: int) -> None:
        """Write a C structure, unless `address` is a null pointer."""
        if address:
            self.write(address, struct.pack(layout, *values))

    def read_path(self, address: int) -> bytes:
        """Read a C string of at most PATH_MAX bytes. No read crosses a page boundary, since the next page may be unmapped."""
        text = b""
        while len(text) < linux.PATH_MAX and b"\0" not in text:
            position = address + len(text)
            text += self.read(position, min(256, PAGE_SIZE - position % PAGE_SIZE))
        return text.partition(b"\0")[0]

    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


class Tracer:
    """Receives the stops and exits of all threads in one process group, which none of them may leave.

    Waiting for a single thread could block forever: the kernel reports the exit of a process's main thread, and completes an
    exec, only after the tracer has collected the exits of the other threads. Waiting for any child would take away the exits
    of the caller's other children.
    """

    def __init__(self, process_group: int) -> None:
        self.process_group = process_group
        self.waiting_for = 0
        """The thread that is running now, or 0. Other threads of the tracer may read this and `stop_count`."""
        self.stop_count = 0
        self._statuses_by_tid: dict[int, int] = {}

    def wait(self, tid: int, alone: bool = False) -> int:
        """Return the next wait status of a thread. The statuses of other threads are kept for later.

        `alone` saves the kernel a search through all threads. It is not allowed for a main thread, or during an exec.
        """
        if tid in self._statuses_by_tid:
            return self._statuses_by_tid.pop(tid)
        self.waiting_for = tid
        while True:
            reporter, status = os.waitpid(tid if alone else -self.process_group, _WAIT_FOR_THREADS)
            # A thread that calls exec takes over the ID of the main thread, and reports under that ID.
            if reporter == tid or status >> 8 == EXEC_STOP:
                self.waiting_for = 0
                self.stop_count += 1
                return status
            self._statuses_by_tid[reporter] = status

    def wait_for_exit(self, tid: int) -> int:
        """Return the wait status with which a dying thread ends."""
        while (status := self.wait(tid)) & 0xFF == _STOPPED:
            pass
        return status

    def forget(self, tid: int) -> None:
        """Discard the status of a thread that has ended, because the kernel may reuse its ID."""
        self._statuses_by_tid.pop(tid, None)

    def kill_all(self) -> None:
        """Send SIGKILL to the group, which also ends stopped threads."""
        with suppress(ChildProcessError, ProcessLookupError):
            # Once the group is empty, its ID may belong to somebody else. In that case, waitid raises ChildProcessError.
            os.waitid(os.P_PGID, self.process_group, os.WEXITED | os.WNOHANG | os.WNOWAIT | _WAIT_FOR_THREADS)
            os.killpg(self.process_group, linux.SIGKILL)

    def reap_all(self) -> None:
        """Wait until all threads have ended."""
        with suppress(ChildProcessError):
            while True:
                os.waitpid(-self.process_group, _WAIT_FOR_THREADS)


class Tracee:
    """A traced thread. It is stopped, except during the methods that resume it. Any method can raise `TraceeDied`."""

    def __init__(self, tracer: Tracer, pid: int, tid: int) -> None:
        self.tracer = tracer
        self.pid = pid
        self.tid = tid
        self.registers = Registers()
        """The registers as of the last `load_registers`."""
        self._ptrace = linux.libc().ptrace

    @classmethod
    def attach(cls, tracer: Tracer, pid: int) -> Tracee:
        """Attach to a single-threaded process and stop it. Its future threads and children are traced automatically."""
        tracee = cls(tracer, pid, pid)
        tracee._request(PTRACE_SEIZE, 0, _OPTION_EXITKILL)
        tracee._request(PTRACE_INTERRUPT, 0, 0)
        tracee.wait_for_stop()
        tracee._request(PTRACE_SETOPTIONS, 0, _OPTION_EXITKILL | _OPTION_TRACESYSGOOD | _OPTION_EVENTS)
        return tracee

    def _request(self, request: int, address: int, data: int | ctypes.Array[Any]) -> None:
        if self._ptrace(request, self.tid, address, data) < 0:
            raise TraceeDied if ctypes.get_errno() == errno.ESRCH else linux.last_error("ptrace")

    def wait_for_stop(self, alone: bool = False) -> int:
        """Wait until the thread stops, and return the stop."""
        status = self.tracer.wait(self.tid, alone)
        if status & 0xFF != _STOPPED:
            self.tracer._statuses_by_tid[self.tid] = status  # for `Tracer.wait_for_exit`
            raise TraceeDied
        return status >> 8

    def release(self) -> None:
        """Let the thread continue, without waiting for it."""
        self._request(PTRACE_CONT, 0, 0)

    def resume(self, signal: int = 0) -> int:
        """Run the thread until its next stop, and return that stop. After a signal's stop, pass the signal to deliver it."""
        self._request(PTRACE_CONT, 0, signal)
        return self.wait_for_stop(self.tid != self.pid)

    def step(self, signal: int = 0) -> int:
        """Like `resume`, but also stop at the next entry to or exit from a system call."""
        self._request(PTRACE_SYSCALL, 0, signal)
        stop = self.wait_for_stop()
        if stop == EXEC_STOP:
            self.tid = self.pid
        return stop

    def load_registers(self) -> None:
        self._request(PTRACE_GETREGS, 0, self.registers)

    def store_registers(self) -> None:
        self._request(PTRACE_SETREGS, 0, self.registers)

    def skip_call(self, result: int) -> None:
        """At a seccomp stop, make the system call return `result` without being executed; see seccomp(2)."""
        self.registers[ORIG_RAX] = _NO_CALL
        self.registers[RAX] = result
        self._request(PTRACE_SETREGS, 0, self.registers)

    def replace_call(self, number: int, arguments: Sequence[int]) -> None:
        """At a seccomp stop, substitute another system call. `registers` keeps the original."""
        changed = self._with_arguments(arguments)
        changed[ORIG_RAX] = number
        self._request(PTRACE_SETREGS, 0, changed)

    def finish_call(self) -> int:
        """Run the system call that the thread has entered, stop at its exit, and return its result or negated error number."""
        while self.step() != SYSCALL_STOP:
            pass
        return self.call_result()

    def call_result(self) -> int:
        """At the exit from a system call, return its result."""
        current = Registers()
        self._request(PTRACE_GETREGS, 0, current)
        return int(current[RAX])

    def inject_call(self, instruction_address: int, number: int, arguments: Sequence[int]) -> int:
        """Make the thread execute a system call, using the `syscall` instruction at the given address, and return the result.

        The thread must be at a stop from which it would return to user mode, so not at a seccomp stop. Signals stay pending
        meanwhile. The caller must call `load_registers` before, and `store_registers` after its last injected call.
        """
        changed = self._with_arguments(arguments)
        changed[RIP], changed[RAX], changed[ORIG_RAX] = instruction_address, number, _NO_CALL
        self._request(PTRACE_SETREGS, 0, changed)
        blocked = self.blocked_signals()
        self.block_signals(-1)
        while self.step() != SYSCALL_STOP:
            pass
        result = self.finish_call()
        self.block_signals(blocked)
        return result

    def _with_arguments(self, arguments: Sequence[int]) -> ctypes.Array[ctypes.c_long]:
        changed = Registers.from_buffer_copy(self.registers)
        for register, value in zip(ARGUMENT_REGISTERS, arguments, strict=False):
            changed[register] = value
        return changed

    def new_thread_id(self) -> int:
        """At the stop for a fork, vfork or clone, return the ID of the new thread."""
        message = _Word()
        self._request(PTRACE_GETEVENTMSG, 0, message)
        return int(message[0])

    def blocked_signals(self) -> int:
        mask = _Word()
        self._request(PTRACE_GETSIGMASK, linux.SIGSET_SIZE, mask)
        return int(mask[0])

    def block_signals(self, signals: int) -> None:
        """Replace the thread's signal mask."""
        mask = _Word(signals)
        self._request(PTRACE_SETSIGMASK, linux.SIGSET_SIZE, mask)

    def siginfo(self) -> bytes:
        """At a signal's stop, return its `siginfo_t`."""
        buffer = ctypes.create_string_buffer(linux.SIGINFO_SIZE)
        self._request(PTRACE_GETSIGINFO, 0, buffer)
        return buffer.raw

    def pending_siginfos(self) -> Iterator[bytes]:
        """Yield the `siginfo_t` of each signal that is pending for the thread or for its process."""
        buffer = ctypes.create_string_buffer(linux.SIGINFO_SIZE)
        for flags in (0, PTRACE_PEEKSIGINFO_SHARED):
            for position in itertools.count():
                query = ctypes.create_string_buffer(struct.pack("QIi", position, flags, 1))
                if self._ptrace(PTRACE_PEEKSIGINFO, self.tid, query, buffer) <= 0:
                    break
                yield buffer.raw

    def replace_siginfo(self, siginfo: bytes) -> None:
        buffer = ctypes.create_string_buffer(siginfo, linux.SIGINFO_SIZE)
        self._request(PTRACE_SETSIGINFO, 0, buffer)
