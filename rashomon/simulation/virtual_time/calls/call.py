"""The contract between the dispatcher and the handlers of system calls.

A handler receives a `SystemCall` whose thread is stopped just before the kernel executes the call. The handler can:

- return None, to let the kernel execute the call unchanged;
- return a number, which becomes the call's result. Errors are negated error numbers;
- run the call, or another call, with `SystemCall.execute`, and then return a number.

A handler that may have to wait is a generator, which waits with `yield from waiting.wait_until(...)`.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Generator, Iterator
from operator import itemgetter
from typing import TypeAlias

from rashomon.harness.linux import SECOND, int32, x86_64
from rashomon.harness.linux.tracing import BadAddress
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy
from rashomon.simulation.virtual_time.host import CallFailed as CallFailed
from rashomon.simulation.virtual_time.host import ProgramHost
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedThread

WaitingResult: TypeAlias = Generator[None, None, int | None]
HandlerResult: TypeAlias = int | WaitingResult | None
CallHandler: TypeAlias = Callable[["SystemCall"], HandlerResult]
HandlerTable: TypeAlias = dict[int, CallHandler]
"""The handler of each system call, by its number."""

_arguments_of = itemgetter(*x86_64.ARGUMENT_REGISTERS)


def unsupported_call(number: int) -> VirtualTimeUnavailable:
    name = x86_64.Syscall(number).name.lower()
    return VirtualTimeUnavailable(f"the program uses the system call {name}, which virtual time does not support")


class SystemCall:
    """A system call at which a thread is stopped."""

    __slots__ = ("arguments", "entered", "memory", "number", "process", "program", "thread", "tracee")

    def __init__(self, program: TracedProgram, thread: TracedThread) -> None:
        self.program = program
        self.thread = thread
        self.process = thread.process
        self.memory = thread.process.memory
        self.tracee = tracee = thread.tracee
        tracee.load_registers()
        self.number: int = tracee.registers[x86_64.ORIG_RAX]
        self.arguments: tuple[int, ...] = _arguments_of(tracee.registers)
        """All six argument registers, as signed 64-bit numbers. Use `int_argument` for an argument of type `int`."""
        self.entered = False
        """True once the thread has left the seccomp stop. From then on, the handler must return a number."""

    @property
    def host(self) -> ProgramHost:
        """The machine of a server. Only the handlers in `server/` may use it."""
        assert self.program.host is not None
        return self.program.host

    def int_argument(self, index: int) -> int:
        """Return the argument at `index`, which has the C type `int`."""
        return int32(self.arguments[index])

    def descriptor(self, index: int) -> DescriptorCopy | None:
        """Return the copy of the descriptor that is the argument at `index`, or None if that is not open."""
        return self.process.descriptors.get(int32(self.arguments[index]))

    def execute(self, *arguments: int, number: int | None = None) -> int:
        """Run the call in the kernel, with its first arguments or its number replaced, and return the result.

        The call must not block. This method can be used repeatedly. The program's registers are restored by `finish`.
        """
        number = self.number if number is None else number
        if self.entered:
            return self.tracee.inject_call(self.process.address_space.syscall_instruction, number, arguments)
        self.entered = True
        if arguments or number != self.number:
            self.tracee.replace_call(number, arguments)
        return self.tracee.finish_call()

    def execute_with(self, index: int, value: int) -> int:
        """Like `execute`, with only one argument replaced."""
        return self.execute(*self.arguments[:index], value)

    def fail_with_restart(self, error_number: int) -> int:
        """Return one of the kernel's internal restart codes. They take effect only in a call that was not skipped."""
        if not self.entered:
            self.execute(number=x86_64.Syscall.GETPID)
        return -error_number

    def finish(self, result: int | None) -> None:
        """Arrange for the thread to continue with a handler's result."""
        if result is None:
            return
        if self.entered:
            self.tracee.registers[x86_64.RAX] = result
            self.tracee.store_registers()
        else:
            self.tracee.skip_call(result)

    def start(self, handler: CallHandler) -> Iterator[None] | None:
        """Run a handler. If it is a generator, return an iterator that runs it, and that yields whenever the thread parks."""
        try:
            result = handler(self)
        except (BadAddress, CallFailed) as error:
            result = _result_of(error)
        if result is None or isinstance(result, int):
            self.finish(result)
            return None
        return self._complete(result)

    def _complete(self, steps: WaitingResult) -> Iterator[None]:
        try:
            result = yield from steps
        except (BadAddress, CallFailed) as error:
            result = _result_of(error)
        self.finish(result)

    def read_time(self, address: int, unit_ns: int = 1) -> int:
        """Read a `struct timespec` as nanoseconds, or a `struct timeval` if the unit is a microsecond."""
        seconds, fraction = self.memory.unpack("qq", address)
        if seconds < 0 or not 0 <= fraction * unit_ns < SECOND:
            raise CallFailed(errno.EINVAL)
        return seconds * SECOND + fraction * unit_ns

    def write_time(self, address: int, time_ns: int, unit_ns: int = 1) -> None:
        """Write a `struct timespec` or `struct timeval`, unless the address is a null pointer."""
        seconds, rest_ns = divmod(time_ns, SECOND)
        self.memory.pack("qq", address, seconds, rest_ns // unit_ns)

    def store_path(self, path: bytes, slot: int = 0) -> int:
        """Put a path into one of two slots in the process's scratch space, and return its address for `execute`."""
        slot_size = (x86_64.DATA_ADDRESS + x86_64.DATA_SIZE - x86_64.SCRATCH_ADDRESS) // 2
        if len(path) >= slot_size:
            raise CallFailed(errno.ENAMETOOLONG)
        address = x86_64.SCRATCH_ADDRESS + slot * slot_size
        self.memory.write(address, path + b"\0")
        return address


def _result_of(error: BadAddress | CallFailed) -> int:
    return -(error.error_number if isinstance(error, CallFailed) else errno.EFAULT)
