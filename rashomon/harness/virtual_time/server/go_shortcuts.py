"""Lets a Go server poll and read its TCP connections without a stop. These calls would be a third of all its stops.

Neither call can block, but a seccomp filter cannot tell a non-blocking connection from any other descriptor. So the tracer
marks a connection with O_APPEND, which has no effect on a socket, and patches the function through which Go 1.19 and later make
system calls. The patch reads a marked descriptor with a call that the filter passes. At an error or at the end of the stream,
the original read follows, and is handled as usual.
"""

from __future__ import annotations

import struct
from contextlib import suppress

from rashomon.harness.virtual_time import linux, x86_64
from rashomon.harness.virtual_time.calls import polling
from rashomon.harness.virtual_time.calls.call import CallHandler, SystemCall, WaitingResult
from rashomon.harness.virtual_time.calls.table import ConditionalHandlers
from rashomon.harness.virtual_time.host import SocketState
from rashomon.harness.virtual_time.seccomp import ArgumentTest
from rashomon.harness.virtual_time.server import sockets
from rashomon.harness.virtual_time.tracing import BadAddress
from rashomon.harness.virtual_time.x86_64 import Syscall

READ_LISTING = """
4989f2       |     mov r10, rsi                  # the replaced instructions
4889fa       |     mov rdx, rdi
4889ce       |     mov rsi, rcx
4889df       |     mov rdi, rbx
4885c0       |     test rax, rax                 # is the call read?
754e         |     jnz return
4151         |     push r9
4150         |     push r8
4152         |     push r10
56           |     push rsi
be03000000   |     mov esi, 3                    # F_GETFL
b848000000   |     mov eax, 72                   # fcntl
0f05         |     syscall
5e           |     pop rsi
25000c0080   |     and eax, 0x80000c00
3d000c0000   |     cmp eax, 0xc00                # no error, O_NONBLOCK and O_APPEND
751e         |     jne read_as_usual
4531d2       |     xor r10d, r10d
4531c0       |     xor r8d, r8d
41b901000000 |     mov r9d, 1                    # without an address, the kernel ignores this pointer
b82d000000   |     mov eax, 45                   # recvfrom
0f05         |     syscall
4883f8f5     |     cmp rax, -11                  # EAGAIN
7409         |     je skip_read
4885c0       |     test rax, rax
7f04         |     jg skip_read
             | read_as_usual:
31c0         |     xor eax, eax
eb06         |     jmp restore
             | skip_read:
488344241802 |     add qword ptr [rsp+24], 2     # return to after the syscall instruction
             | restore:
415a         |     pop r10
4158         |     pop r8
4159         |     pop r9
             | return:
c3           |     ret
"""
"""The code that runs before each `syscall` instruction of Go's `Syscall6`, in the format of `x86_64.VDSO_LISTING`."""

_CODE, _ = x86_64.parse_listing(READ_LISTING)
_CODE_ADDRESS = x86_64.CODE_ADDRESS + x86_64.CODE_SIZE // 2
_ORIGINAL = _CODE[:12] + x86_64.SYSCALL_INSTRUCTION
# nop; mov r11d, _CODE_ADDRESS; call r11. The `syscall` instruction stays in place, because other threads are parked there.
_PATCHED = b"\x0f\x1f\x00\x41\xbb" + struct.pack("<I", _CODE_ADDRESS) + b"\x41\xff\xd3" + x86_64.SYSCALL_INSTRUCTION


def _read(call: SystemCall) -> int | WaitingResult | None:
    if call.process.go_monitor and (found := sockets.find_socket(call)):
        file, sock = found
        if sock.is_stream and sock.state is SocketState.CONNECTED and _patch_caller(call):
            linux.add_status_flags(file.descriptor, linux.O_APPEND)
    return sockets.read(call)


def _patch_caller(call: SystemCall) -> bool:
    """Patch the function that made the call, unless that is done already. Returns False if it is not Go's `Syscall6`."""
    address = call.tracee.registers[x86_64.RIP] - len(_ORIGINAL)
    with suppress(BadAddress):
        if (code := call.memory.read(address, len(_ORIGINAL))) == _ORIGINAL:
            call.memory.write(_CODE_ADDRESS, _CODE)
            call.memory.write(address, _PATCHED)
        return code in (_ORIGINAL, _PATCHED)
    return False


HANDLERS: dict[int, CallHandler] = {Syscall.READ: _read}
CONDITIONAL: ConditionalHandlers = {
    Syscall.RECVFROM: (sockets.read, [ArgumentTest(5, 1, is_equal=False)]),
    # Before each real wait, Go's scheduler asks for 128 events with the timeout 0.
    Syscall.EPOLL_PWAIT: (
        polling.HANDLERS[Syscall.EPOLL_PWAIT],
        [ArgumentTest(2, 128, is_equal=False), ArgumentTest(3, 0, is_equal=False)],
    ),
}
