"""Lets a Go server poll, read and write its TCP connections without a stop. These calls would be half of its stops.

None of them can block, but a seccomp filter cannot tell a non-blocking connection from any other descriptor. So the tracer
marks a connection with O_APPEND, which has no effect on a socket, and patches the function through which Go 1.19 and later
make system calls. For a marked descriptor, the patch uses a call that the filter passes. At an error or at the end of the
stream, the original call follows, and is handled as usual.

Writes that the tracer does not see are neither counted nor sent in separate segments. They take the shortcut only in a replica
with one CPU.
"""

from __future__ import annotations

import struct
from contextlib import suppress

from rashomon.harness import linux
from rashomon.harness.linux import x86_64
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.tracing import BadAddress
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import polling
from rashomon.simulation.virtual_time.calls.call import (
    HandlerResult,
    HandlerTable,
    SystemCall,
)
from rashomon.simulation.virtual_time.calls.table import ConditionalHandlers
from rashomon.simulation.virtual_time.host import SocketState
from rashomon.simulation.virtual_time.server import sockets, storage

LISTING = """
4989f2         |     mov r10, rsi                  # the replaced instructions
4889fa         |     mov rdx, rdi
4889ce         |     mov rsi, rcx
4889df         |     mov rdi, rbx
483b055f000000 |     cmp rax, [rip+last_call]      # read is 0, and write is 1
775c           |     ja return
4151           |     push r9
4150           |     push r8
4152           |     push r10
50             |     push rax
56             |     push rsi
be03000000     |     mov esi, 3                    # F_GETFL
b848000000     |     mov eax, 72                   # fcntl
0f05           |     syscall
5e             |     pop rsi
25000c0080     |     and eax, 0x80000c00
3d000c0000     |     cmp eax, 0xc00                # no error, O_NONBLOCK and O_APPEND
7534           |     jne restore
41ba00400000   |     mov r10d, 0x4000              # MSG_NOSIGNAL
4531c0         |     xor r8d, r8d
41b901000000   |     mov r9d, 1                    # the size of an address, which is ignored without an address
b82d000000     |     mov eax, 45
2b0424         |     sub eax, [rsp]                # recvfrom is 45, and sendto is 44
0f05           |     syscall
4885c0         |     test rax, rax
7f0c           |     jg skip_call
4883f8f5       |     cmp rax, -11                  # EAGAIN
7510           |     jne restore
833c2400       |     cmp dword ptr [rsp], 0
750a           |     jne restore                   # the tracer has to know of a full socket
               | skip_call:
48890424       |     mov [rsp], rax
488344242002   |     add qword ptr [rsp+32], 2     # return to after the syscall instruction
               | restore:
58             |     pop rax
415a           |     pop r10
4158           |     pop r8
4159           |     pop r9
               | return:
c3             |     ret
               | last_call:
"""
"""The code that runs before each `syscall` instruction of Go's `Syscall6`, in the format of `x86_64.VDSO_LISTING`."""

_CODE, _ = x86_64.parse_listing(LISTING)
_CODE_ADDRESS = x86_64.CODE_ADDRESS + x86_64.CODE_SIZE // 2
_ORIGINAL = _CODE[:12] + x86_64.SYSCALL_INSTRUCTION
# nop; mov r11d, _CODE_ADDRESS; call r11. The `syscall` instruction stays in place, because other threads are parked there.
_PATCHED = b"\x0f\x1f\x00\x41\xbb" + struct.pack("<I", _CODE_ADDRESS) + b"\x41\xff\xd3" + x86_64.SYSCALL_INSTRUCTION


def _read(call: SystemCall) -> HandlerResult:
    if call.process.go_monitor and (found := sockets.find_socket(call)):
        file, sock = found
        if sock.is_stream and sock.state is SocketState.CONNECTED and _patch_caller(call):
            linux.add_status_flags(file.descriptor, linux.O_APPEND)
            sock.has_unseen_writes = _hides_writes(call)
    return sockets.read(call)


def _hides_writes(call: SystemCall) -> bool:
    return call.program.cpus == 1 and call.host.disk is not None


def _patch_caller(call: SystemCall) -> bool:
    """Patch the function that made the call, unless that is done already. Returns False if it is not Go's `Syscall6`."""
    address = call.tracee.registers[x86_64.RIP] - len(_ORIGINAL)
    with suppress(BadAddress):
        if (code := call.memory.read(address, len(_ORIGINAL))) == _ORIGINAL:
            call.memory.write(
                _CODE_ADDRESS, _CODE + struct.pack("q", Syscall.WRITE if _hides_writes(call) else Syscall.READ)
            )
            call.memory.write(address, _PATCHED)
        return code in (_ORIGINAL, _PATCHED)
    return False


_UNLESS_FROM_PATCH = [ArgumentTest(5, 1, is_equal=False), ArgumentTest(4, 0, is_equal=False)]

HANDLERS: HandlerTable = {Syscall.READ: _read}
CONDITIONAL: ConditionalHandlers = {
    Syscall.RECVFROM: (sockets.read, _UNLESS_FROM_PATCH),
    Syscall.SENDTO: (storage.HANDLERS[Syscall.SENDTO], _UNLESS_FROM_PATCH),
    # Before each real wait, Go's scheduler asks for 128 events with the timeout 0.
    Syscall.EPOLL_PWAIT: (
        polling.HANDLERS[Syscall.EPOLL_PWAIT],
        [ArgumentTest(2, 128, is_equal=False), ArgumentTest(3, 0, is_equal=False)],
    ),
}
