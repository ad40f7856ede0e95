"""Starts a program under the tracer, and prepares each address space that an exec creates.

The seccomp filter and other settings must be installed between fork and exec. Running Python code there is unsafe if the
harness has threads, and forking a large harness is slow. So a shell is started in the usual way as a placeholder, and waits for
input. The tracer attaches to it, and injects the system calls that configure it and replace it with the program. If the harness
dies before it has attached, the shell sees the end of its input and exits. Afterwards, PTRACE_O_EXITKILL applies.
"""

from __future__ import annotations

import errno
import mmap
import os
import struct
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path

from rashomon.harness import linux
from rashomon.harness.linux import seccomp, x86_64
from rashomon.harness.linux.tracing import Tracee, TraceeMemory, Tracer
from rashomon.harness.linux.vdso import AT_RANDOM, AT_SYSINFO_EHDR, Vdso, auxiliary_vector
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.descriptors import DescriptorTable
from rashomon.simulation.virtual_time.host import ProgramHost
from rashomon.simulation.virtual_time.tasks import AddressSpace

RANDOM_BYTES_AT_EXEC = 16
"""The number of random bytes that the kernel gives to a new program (AT_RANDOM). Go seeds its hash maps with them."""

_PLACEHOLDER = "/bin/sh"
_ADDR_NO_RANDOMIZE = 0x0040000  # personality(2)
_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER = 22, 2  # prctl(2)
_PR_SET_TSC, _PR_TSC_SIGSEGV = 26, 2
_PR_SET_NO_NEW_PRIVS = 38
_RLIMIT_CORE = 4  # getrlimit(2)
_PROT_READ_WRITE, _PROT_READ_EXEC = 0x3, 0x5  # mmap(2)
_MAP_SHARED, _MAP_PRIVATE_ANONYMOUS, _MAP_FIXED_NOREPLACE = 0x1, 0x22, 0x100000
_SIGACTION_SIZE = 32
_USER_KEYS = range(11, 15)  # AT_UID, AT_EUID, AT_GID and AT_EGID; see getauxval(3)

_BUILD_TOOLS = frozenset({b"go", b"cargo", b"gradle", b"gradlew", b"mvn", b"mvnw", b"sbt", b"bazel"})
_GO_COMMANDS = frozenset({b"run", b"build", b"install", b"tool", b"generate", b"-C"})

_VDSO_CODE, _VDSO_OFFSETS = x86_64.parse_listing(x86_64.VDSO_LISTING)


class CallInjector:
    """Makes a stopped thread execute the system calls that set it up."""

    def __init__(self, tracee: Tracee, memory: TraceeMemory) -> None:
        tracee.load_registers()
        self.auxiliary_vector = auxiliary_vector(tracee.pid)
        if tracee.registers[x86_64.CS] != x86_64.CODE_SEGMENT_64_BIT:
            raise VirtualTimeUnavailable("the program is a 32-bit executable")
        if AT_SYSINFO_EHDR not in self.auxiliary_vector:
            raise VirtualTimeUnavailable("this kernel provides no vDSO")
        self.vdso = Vdso(memory, self.auxiliary_vector[AT_SYSINFO_EHDR])
        self.instruction = self.vdso.syscall_instruction()
        self._tracee = tracee
        self._memory = memory

    def attempt(self, number: Syscall, *arguments: int) -> int:
        """Execute a call, and return its result or negated error number."""
        return self._tracee.inject_call(self.instruction, number, [*arguments, 0, 0, 0, 0, 0, 0])

    def call(self, number: Syscall, *arguments: int) -> int:
        """Execute a call that virtual time cannot do without."""
        result = self.attempt(number, *arguments)
        if result < 0:
            raise VirtualTimeUnavailable(f"the system call {number.name.lower()} failed here ({os.strerror(-result)})")
        return result

    def store(self, data: bytes) -> int:
        """Copy bytes into new memory of the process, and return their address."""
        address = self.call(Syscall.MMAP, 0, len(data), _PROT_READ_WRITE, _MAP_PRIVATE_ANONYMOUS, -1)
        self._memory.write(address, data)
        return address

    def store_strings(self, strings: Sequence[bytes]) -> int:
        """Copy strings into the process, and return the address of a null-terminated array of pointers to them."""
        address = self.store(b"\0".join(strings) + b"\0")
        pointers = []
        for string in strings:
            pointers.append(address)
            address += len(string) + 1
        return self.store(struct.pack(f"{len(pointers) + 1}Q", *pointers, 0))


def reject_build_tool(path: bytes, first_argument: bytes) -> None:
    """Keep a build tool from running. Seeing the virtual date, `go` and `cargo` would delete the user's caches as expired."""
    name = path.rpartition(b"/")[2]
    # A node that was built in a directory `go` is named `go` too.
    if name in _BUILD_TOOLS and (name != b"go" or first_argument in _GO_COMMANDS):
        raise VirtualTimeUnavailable(
            f"the program starts the build tool `{name.decode()}` (build first, and test the executable)"
        )


def spawn_placeholder(directory: Path, stdin: int, stdout: int, stderr: int) -> int:
    """Start the placeholder in a new session, out of reach of the terminal's signals, and return its process ID."""
    shell = subprocess.Popen(
        [_PLACEHOLDER], stdin=stdin, stdout=stdout, stderr=stderr, cwd=directory, env={}, start_new_session=True
    )
    shell.returncode = 0  # keeps `subprocess` from waiting for the process, which would take stops away from the tracer
    return shell.pid


def attach(tracer: Tracer, pid: int) -> Tracee:
    """Start to trace the placeholder, and stop it."""
    try:
        return Tracee.attach(tracer, pid)
    except OSError as error:
        raise VirtualTimeUnavailable(f"ptrace is not permitted here ({os.strerror(error.errno or 0)})") from None


def replace_placeholder(
    tracee: Tracee,
    seccomp_filter: bytes,
    paths: Sequence[bytes],
    command: Sequence[bytes],
    environment: Mapping[bytes, bytes],
) -> None:
    """Configure the stopped placeholder, and exec the first of `paths` that exists. Raises `OSError` as execvp(3) fails."""
    with closing(TraceeMemory(tracee.pid)) as memory:
        injector = CallInjector(tracee, memory)
        _configure(tracee, injector, seccomp_filter)
        arguments = injector.store_strings(command)
        variables = injector.store_strings([name + b"=" + value for name, value in environment.items()])
        failure = errno.ENOENT
        for path in paths:
            error = -injector.attempt(Syscall.EXECVE, injector.store(path + b"\0"), arguments, variables)
            if not error:
                return
            if error not in (errno.ENOENT, errno.ENOTDIR):
                failure = error
    raise OSError(failure, os.strerror(failure), os.fsdecode(command[0]))


def _configure(tracee: Tracee, injector: CallInjector, seccomp_filter: bytes) -> None:
    """Install the settings that survive exec, and undo those that were inherited from the harness or made by the shell."""
    zeros = injector.store(bytes(_SIGACTION_SIZE))
    ignored = linux.signal_sets(tracee.tid).ignored
    for number in range(1, linux.LAST_SIGNAL + 1):
        if ignored & linux.signal_bit(number):
            injector.call(Syscall.RT_SIGACTION, number, zeros, 0, linux.SIGSET_SIZE)
    tracee.block_signals(0)
    injector.attempt(Syscall.CLOSE_RANGE, 3, 0xFFFFFFFF)
    injector.call(Syscall.PRLIMIT64, 0, _RLIMIT_CORE, zeros)
    injector.call(Syscall.PERSONALITY, _ADDR_NO_RANDOMIZE)
    injector.call(Syscall.PRCTL, _PR_SET_TSC, _PR_TSC_SIGSEGV)
    injector.call(Syscall.PRCTL, _PR_SET_NO_NEW_PRIVS, 1)  # lets an ordinary user install a filter
    sock_fprog = struct.pack("HQ", len(seccomp_filter) // seccomp.INSTRUCTION_SIZE, injector.store(seccomp_filter))
    injector.call(Syscall.PRCTL, _PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, injector.store(sock_fprog))


def _replace_user(tracee: Tracee, memory: TraceeMemory, user_id: int) -> None:
    """Change the IDs in the auxiliary vector, which follows the arguments and the environment on a new stack."""
    address = tracee.registers[x86_64.RSP]
    address += 8 * (memory.unpack("Q", address)[0] + 2)
    while memory.unpack("Q", address)[0]:
        address += 8
    while key := memory.unpack("Q", address + 8)[0]:
        if key in _USER_KEYS:
            memory.pack("Q", address + 16, user_id)
        address += 16


def prepare_address_space(
    tracee: Tracee, memory: TraceeMemory, descriptors: DescriptorTable, random_bytes: bytes, host: ProgramHost | None
) -> AddressSpace:
    """Replace the clocks and the initial random bytes of a process that is stopped at the exit from a successful exec."""
    injector = CallInjector(tracee, memory)
    memory.write(injector.auxiliary_vector[AT_RANDOM], random_bytes)
    if host is not None:
        _replace_user(tracee, memory, host.user_id)

    code_flags = _MAP_PRIVATE_ANONYMOUS | _MAP_FIXED_NOREPLACE
    injector.call(Syscall.MMAP, x86_64.CODE_ADDRESS, x86_64.CODE_SIZE, _PROT_READ_EXEC, code_flags, -1)
    memory.write(x86_64.CODE_ADDRESS, _VDSO_CODE)
    injector.vdso.redirect({name: x86_64.CODE_ADDRESS + offset for name, offset in _VDSO_OFFSETS.items()})

    empty_name = x86_64.CODE_ADDRESS + len(_VDSO_CODE)
    number = injector.call(Syscall.MEMFD_CREATE, empty_name, linux.MFD_CLOEXEC)
    copy = descriptors.get(number)
    assert copy is not None
    os.ftruncate(copy.descriptor, x86_64.DATA_SIZE)
    shared = mmap.mmap(copy.descriptor, x86_64.DATA_SIZE)  # holds a descriptor until the last view of it is dropped
    descriptors.drop()
    data_flags = _MAP_SHARED | _MAP_FIXED_NOREPLACE
    injector.call(Syscall.MMAP, x86_64.DATA_ADDRESS, x86_64.DATA_SIZE, _PROT_READ_WRITE, data_flags, number)
    injector.call(Syscall.CLOSE, number)

    tracee.store_registers()
    return AddressSpace(memoryview(shared).cast("q")[: len(x86_64.CLOCK_WORDS)], injector.instruction)
