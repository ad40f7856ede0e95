"""The x86-64 code that replaces the clock functions of the vDSO, and the constants that it shares with the server."""

from __future__ import annotations

import struct
from enum import IntEnum


class ClockKind(IntEnum):
    """A group of clocks that share an offset. The value is the index of the group's slot."""

    WALL = 0
    MONOTONIC = 1


CLOCK_REALTIME, CLOCK_MONOTONIC = 0, 1
CLOCKS_BY_ID = {
    **dict.fromkeys((CLOCK_REALTIME, 5, 11), ClockKind.WALL),  # with REALTIME_COARSE and TAI
    **dict.fromkeys((CLOCK_MONOTONIC, 4, 6, 7), ClockKind.MONOTONIC),  # with MONOTONIC_RAW, _COARSE and BOOTTIME
}

SLOT = struct.Struct("q?7x")
"""An offset in nanoseconds, and a flag that makes the process report its readings. One slot for each kind follows the code."""
FLAG_POSITION = 8

# The code marks its own calls of clock_gettime in their unused sixth argument.
TRUE_TIME_MARK = 0x7A5C10C0
"""The filter lets the call pass to the kernel."""
REPORT_MARK = 0x7A5C10C1
"""The call reports a reading to the server. Its arguments are the clock's ID, the shifted time and the true time."""

LISTING = """
               | clock_gettime:
83ff0b         |     cmp edi, 11                 # larger and negative IDs are CPU-time clocks, or invalid
7759           |     ja ask_kernel
b8f3080000     |     mov eax, 0x8f3              # one bit for each key of CLOCKS_BY_ID
0fa3f8         |     bt eax, edi
734f           |     jnc ask_kernel
56             |     push rsi
e85a000000     |     call read_clock
5e             |     pop rsi
488906         |     mov [rsi], rax
48895608       |     mov [rsi+8], rdx
31c0           |     xor eax, eax
c3             |     ret
               | gettimeofday:
4885f6         |     test rsi, rsi
7404           |     jz store_timeval
48832600       |     and qword ptr [rsi], 0      # the time zone is UTC
               | store_timeval:
4885ff         |     test rdi, rdi
741b           |     jz succeed
57             |     push rdi
31ff           |     xor edi, edi                # CLOCK_REALTIME
e839000000     |     call read_clock
5f             |     pop rdi
488907         |     mov [rdi], rax
4869d2d34d6210 |     imul rdx, rdx, 274877907    # divides by 1000: the factor is 2**38 / 1000, rounded up
48c1ea26       |     shr rdx, 38
48895708       |     mov [rdi+8], rdx
               | succeed:
31c0           |     xor eax, eax
c3             |     ret
               | time:
57             |     push rdi
31ff           |     xor edi, edi
e81b000000     |     call read_clock
5f             |     pop rdi
4885ff         |     test rdi, rdi
7403           |     jz return_seconds
488907         |     mov [rdi], rax
               | return_seconds:
c3             |     ret
               | ask_kernel:
41b9c0105c7a   |     mov r9d, 0x7a5c10c0         # TRUE_TIME_MARK
               | marked_call:
b8e4000000     |     mov eax, 228                # the system call clock_gettime
0f05           |     syscall
4531c9         |     xor r9d, r9d                # no later call may carry the mark
c3             |     ret
               | read_clock:
4883ec10       |     sub rsp, 16
4889e6         |     mov rsi, rsp
e8e3ffffff     |     call ask_kernel
58             |     pop rax
5a             |     pop rdx
4869c000ca9a3b |     imul rax, rax, 1000000000
4801c2         |     add rdx, rax                # the true time, in nanoseconds
4c8d0541000000 |     lea r8, [rip+slots]
b821080000     |     mov eax, 0x821              # one bit for each ID of a wall clock
0fa3f8         |     bt eax, edi
7204           |     jc shift
4983c010       |     add r8, 16                  # the slot of the monotonic clock
               | shift:
498b30         |     mov rsi, [r8]
4801d6         |     add rsi, rdx                # the shifted time
4180780800     |     cmp byte ptr [r8+8], 0
7418           |     je split
               | report:
41b9c1105c7a   |     mov r9d, 0x7a5c10c1         # REPORT_MARK
e8b0ffffff     |     call marked_call
4883f8fc       |     cmp rax, -4                 # EINTR
74ef           |     je report
4885c0         |     test rax, rax
480f49f0       |     cmovns rsi, rax             # the server returns the time that the program should see
               | split:
4889f0         |     mov rax, rsi                # nanoseconds become seconds in rax and the rest in rdx
31d2           |     xor edx, edx
b900ca9a3b     |     mov ecx, 1000000000
48f7f1         |     div rcx
c3             |     ret
               | slots:
"""
"""Position-independent functions, in the format of `virtual_time.x86_64.VDSO_LISTING`.

The original functions are overwritten, so the true time comes from a system call. The code reads the flag after the offset,
and the server sets the flag before it changes the offset, so the server corrects any reading of a half-written offset.
"""
