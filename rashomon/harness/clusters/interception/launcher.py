"""The program that replaces the entrypoint of an intercepted service, and its protocol.

    /.rashomon-launcher COMMAND...

The launcher connects to the interceptor, and waits for its instructions. It then installs a seccomp filter, if the
instructions have one, sends back the filter's listener, and executes the command. If a step fails, it sends the error
number as one byte, and exits.

The launcher is a static x86-64 program that needs no file of the image and no capability. It is kept as a listing, so that
Rashomon needs no compiler.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence

from rashomon.harness.clusters.call_connection import NEW_LISTENER
from rashomon.harness.linux.seccomp import INSTRUCTION_SIZE

PATH = "/.rashomon-launcher"
"""Where the launcher is mounted in a service."""
ADDRESS = b"\0rashomon-launcher"
"""The abstract Unix socket of the interceptor, in the network namespace that it shares with the service."""

_LOAD_ADDRESS = 0x400000
_ELF_HEADER, _PROGRAM_HEADER = struct.Struct("<16sHHIQQQIHHHHHH"), struct.Struct("<IIQQQQQQ")  # see elf(5)
_ET_EXEC, _EM_X86_64, _PT_LOAD, _PT_GNU_STACK = 2, 62, 1, 0x6474E551
_READ_AND_EXECUTE, _READ_AND_WRITE = 5, 6

LISTING = """
                     | start:
4889e5               |     mov rbp, rsp                # argc, then argv, then the environment
4881ec00000100       |     sub rsp, 0x10000            # room for the instructions
4989e4               |     mov r12, rsp
bf01000000           |     mov edi, 1                  # AF_UNIX
be05000800           |     mov esi, 0x80005            # SOCK_SEQPACKET and SOCK_CLOEXEC
31d2                 |     xor edx, edx
b829000000           |     mov eax, 41                 # socket
0f05                 |     syscall
89c3                 |     mov ebx, eax
89df                 |     mov edi, ebx
488d35e0000000       |     lea rsi, [rip+address]
ba14000000           |     mov edx, 20                 # the length of the address
b82a000000           |     mov eax, 42                 # connect
0f05                 |     syscall
4c89e6               |     mov rsi, r12
ba00000100           |     mov edx, 0x10000
31c0                 |     xor eax, eax                # read
0f05                 |     syscall
4885c0               |     test rax, rax
0f8e9f000000         |     jle fail
450fb72c24           |     movzx r13d, word ptr [r12]  # the length of the filter
4585ed               |     test r13d, r13d
746e                 |     jz execute
                     | install_filter:
bf26000000           |     mov edi, 38                 # PR_SET_NO_NEW_PRIVS
be01000000           |     mov esi, 1
31d2                 |     xor edx, edx
4531d2               |     xor r10d, r10d
4531c0               |     xor r8d, r8d
b89d000000           |     mov eax, 157                # prctl
0f05                 |     syscall
498d442410           |     lea rax, [r12+16]
4989442408           |     mov [r12+8], rax            # completes the struct sock_fprog
bf01000000           |     mov edi, 1                  # SECCOMP_SET_MODE_FILTER
418b742404           |     mov esi, [r12+4]            # the flags
4c89e2               |     mov rdx, r12
b83d010000           |     mov eax, 317                # seccomp
0f05                 |     syscall
4885c0               |     test rax, rax
7859                 |     js fail
                     | send_listener:
50                   |     push rax                    # a struct cmsghdr, from its end: the descriptor,
48b80100000001000000 |     movabs rax, 0x100000001
50                   |     push rax                    # SCM_RIGHTS and SOL_SOCKET,
6a14                 |     push 20                     # and its length
4889e1               |     mov rcx, rsp
6a01                 |     push 1                      # a struct iovec with one arbitrary byte
4154                 |     push r12
4889e2               |     mov rdx, rsp
6a00                 |     push 0                      # a struct msghdr: no flags,
6a18                 |     push 24                     # the control data,
51                   |     push rcx
6a01                 |     push 1                      # the vector,
52                   |     push rdx
6a00                 |     push 0                      # and no address
6a00                 |     push 0
89df                 |     mov edi, ebx
4889e6               |     mov rsi, rsp
31d2                 |     xor edx, edx
b82e000000           |     mov eax, 46                 # sendmsg
0f05                 |     syscall
                     | execute:
4b8d7cec10           |     lea rdi, [r12+r13*8+16]     # the first path
488d7510             |     lea rsi, [rbp+16]           # the arguments after the launcher's own name
488b4500             |     mov rax, [rbp]
488d54c510           |     lea rdx, [rbp+rax*8+16]     # the environment
                     | try_path:
b83b000000           |     mov eax, 59                 # execve
0f05                 |     syscall
                     | skip_path:
48ffc7               |     inc rdi
807fff00             |     cmp byte ptr [rdi-1], 0
75f7                 |     jne skip_path
803f00               |     cmp byte ptr [rdi], 0
75eb                 |     jne try_path
                     | fail:
f7d8                 |     neg eax
50                   |     push rax
89df                 |     mov edi, ebx
4889e6               |     mov rsi, rsp
ba01000000           |     mov edx, 1
b801000000           |     mov eax, 1                  # write the error number to the socket
0f05                 |     syscall
bf7f000000           |     mov edi, 127
b83c000000           |     mov eax, 60                 # exit
0f05                 |     syscall
                     | address:
"""
"""The launcher's code, in the format of `virtual_time.x86_64.VDSO_LISTING`. A `struct sockaddr_un` follows it."""


def executable() -> bytes:
    """Return the launcher as an ELF file."""
    code = bytes.fromhex("".join(line.partition("|")[0] for line in LISTING.splitlines()))
    body = code + struct.pack("<H", socket.AF_UNIX) + ADDRESS
    start = _ELF_HEADER.size + 2 * _PROGRAM_HEADER.size
    size = start + len(body)
    identity = b"\x7fELF\2\1\1"  # 64 bits, little-endian, version 1
    tables = _ELF_HEADER.size, 0, 0, _ELF_HEADER.size, _PROGRAM_HEADER.size, 2, 0, 0, 0  # two segments, no sections
    return (
        _ELF_HEADER.pack(identity, _ET_EXEC, _EM_X86_64, 1, _LOAD_ADDRESS + start, *tables)
        + _PROGRAM_HEADER.pack(_PT_LOAD, _READ_AND_EXECUTE, 0, _LOAD_ADDRESS, _LOAD_ADDRESS, size, size, 0x1000)
        + _PROGRAM_HEADER.pack(_PT_GNU_STACK, _READ_AND_WRITE, 0, 0, 0, 0, 0, 0)
        + body
    )


def instructions(seccomp_filter: bytes, paths: Sequence[bytes], flags: int = NEW_LISTENER) -> bytes:
    """Return the packet that lets the launcher continue. It executes the first of `paths` that can be executed."""
    header = struct.pack("<H2xI8x", len(seccomp_filter) // INSTRUCTION_SIZE, flags)
    return header + seccomp_filter + b"\0".join(paths) + b"\0\0"
