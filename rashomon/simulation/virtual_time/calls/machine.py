"""Shows every program the same machine: two CPUs, 4 GiB of free memory, no load, and random bytes from the seed.

Runtimes size their thread pools and heaps by these numbers. Two CPUs keep them multi-threaded, with few threads. The host of
a server can have another number of CPUs.
"""

from __future__ import annotations

import errno
import uuid
from collections.abc import Callable

from rashomon.harness import linux
from rashomon.harness.linux import x86_64
from rashomon.harness.linux.x86_64 import RAX, RCX, RDX, RIP, Syscall
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall
from rashomon.simulation.virtual_time.calls.transfers import fill_randomly
from rashomon.simulation.virtual_time.program import TracedProgram
from rashomon.simulation.virtual_time.tasks import TracedThread

MEMORY_BYTES = 4 << 30

_CPU_MASK_SIZE = 8
_GETRANDOM_FLAGS = 0x7  # GRND_NONBLOCK, GRND_RANDOM and GRND_INSECURE
_SYSINFO = (
    "q3QQQ4QH6xQQI4x"  # uptime, loads, totalram, freeram, 4 other sizes, procs, 2 other sizes, mem_unit; sysinfo(2)
)
_SIGACTION_SIZE = 32
_SIG_IGN = 1  # SIG_DFL is 0, and any larger value is a handler

_CPU_TIMES = " 0" * 10


def _cpu_list(program: TracedProgram) -> str:
    return f"0-{program.cpus - 1}\n" if program.cpus > 1 else "0\n"


def _random_uuid(program: TracedProgram) -> str:
    return f"{uuid.UUID(bytes=program.random.randbytes(16), version=4)}\n"


REPLACED_FILES: dict[bytes, Callable[[TracedProgram], str]] = {
    b"/sys/devices/system/cpu/online": _cpu_list,
    b"/sys/devices/system/cpu/possible": _cpu_list,
    b"/sys/devices/system/cpu/present": _cpu_list,
    b"/proc/cpuinfo": lambda program: "".join(
        f"processor\t: {cpu}\nmodel name\t: virtual\n\n" for cpu in range(program.cpus)
    ),
    b"/proc/stat": lambda program: (
        f"cpu {_CPU_TIMES}\n" + "".join(f"cpu{cpu}{_CPU_TIMES}\n" for cpu in range(program.cpus)) + "btime 0\n"
    ),
    b"/proc/meminfo": lambda _: "".join(
        f"Mem{name}: {MEMORY_BYTES >> 10} kB\n" for name in ("Total", "Free", "Available")
    ),
    b"/proc/loadavg": lambda _: "0.00 0.00 0.00 1/1 1\n",
    b"/proc/uptime": lambda program: f"{program.clock.monotonic_ns / linux.SECOND:.2f} 0.00\n",
    b"/proc/sys/kernel/random/uuid": _random_uuid,
    b"/proc/sys/kernel/random/boot_id": lambda _: f"{uuid.UUID(int=1, version=4)}\n",
}
"""The files whose content is generated when a program opens them; see proc(5)."""

HIDDEN_PATHS = (
    b"/sys/fs/cgroup",  # limits and current use of CPU and memory
    b"/proc/cgroups",
    b"/proc/self/cgroup",
    b"/tmp/hsperfdata_",  # each JVM inspects the files that all other JVMs keep here
    b"/var/run/nscd",  # glibc would connect to this daemon to look up users
)
"""Paths with these prefixes do not exist for a program."""


def _getrandom(call: SystemCall) -> int:
    if call.int_argument(2) & ~_GETRANDOM_FLAGS:
        return -errno.EINVAL
    return fill_randomly(call, [(call.arguments[0], call.arguments[1])])


def _sched_getaffinity(call: SystemCall) -> int:
    thread_id, size, address, *_ = call.arguments
    if linux.int32(size) < _CPU_MASK_SIZE:
        return -errno.EINVAL
    if linux.int32(thread_id) and call.program.real_id(linux.int32(thread_id)) is None:
        return -errno.ESRCH
    call.memory.pack("Q", address, (1 << call.program.cpus) - 1)
    return _CPU_MASK_SIZE


def _getcpu(call: SystemCall) -> int:
    call.memory.pack("I", call.arguments[0], 0)
    call.memory.pack("I", call.arguments[1], 0)
    return 0


def _sysinfo(call: SystemCall) -> int:
    uptime = call.program.clock.monotonic_ns // linux.SECOND
    call.memory.pack(_SYSINFO, call.arguments[0], uptime, 0, 0, 0, MEMORY_BYTES, MEMORY_BYTES, 0, 0, 0, 0, 1, 0, 0, 1)
    return 0


def remember_segv_action(call: SystemCall) -> None:
    """Handle rt_sigaction for SIGSEGV, on behalf of `emulate_rdtsc`."""
    if address := call.arguments[1]:
        has_handler = call.memory.unpack("Q", address)[0] > _SIG_IGN
        call.process.segv_action = call.memory.read(address, _SIGACTION_SIZE) if has_handler else None


def emulate_rdtsc(program: TracedProgram, thread: TracedThread) -> bool:
    """At the SIGSEGV for a general protection fault, execute rdtsc or rdtscp if the thread is at one, and say whether it was.

    PR_SET_TSC makes these instructions fault; see prctl(2). The emulated counter is the monotonic clock, so it runs at 1 GHz.
    """
    tracee = thread.tracee
    registers = thread.tracee.registers
    tracee.load_registers()
    code = thread.process.memory.read(registers[RIP], len(x86_64.RDTSCP_INSTRUCTION))
    if code == x86_64.RDTSCP_INSTRUCTION:
        registers[RCX] = 0
    elif code.startswith(x86_64.RDTSC_INSTRUCTION):
        code = x86_64.RDTSC_INSTRUCTION
    else:
        return False
    _restore_segv_action(thread)
    registers[RDX], registers[RAX] = divmod(program.clock.read(wall_clock=False), 1 << 32)
    registers[RIP] += len(code)
    tracee.store_registers()
    return True


def _restore_segv_action(thread: TracedThread) -> None:
    """Undo a side effect of the fault: if SIGSEGV was blocked, the kernel has unblocked it and removed its handler."""
    process = thread.process
    tracee = thread.tracee
    bit = linux.signal_bit(linux.SIGSEGV)
    if process.segv_action and not linux.signal_sets(tracee.tid).caught & bit:
        process.memory.write(x86_64.SCRATCH_ADDRESS, process.segv_action)
        arguments = (linux.SIGSEGV, x86_64.SCRATCH_ADDRESS, 0, linux.SIGSET_SIZE)
        tracee.inject_call(process.address_space.syscall_instruction, Syscall.RT_SIGACTION, arguments)
        tracee.block_signals(tracee.blocked_signals() | bit)


HANDLERS: HandlerTable = {
    Syscall.GETRANDOM: _getrandom,
    Syscall.SCHED_GETAFFINITY: _sched_getaffinity,
    Syscall.SCHED_SETAFFINITY: lambda _: 0,
    Syscall.GETCPU: _getcpu,
    Syscall.SYSINFO: _sysinfo,
}
