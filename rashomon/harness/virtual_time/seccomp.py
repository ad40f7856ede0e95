"""Builds the seccomp filter that decides which system calls stop a thread; see seccomp(2).

All other calls run at full speed. Threads and child processes inherit the filter, and it survives exec.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Iterable, Mapping

from rashomon.harness.virtual_time.x86_64 import AUDIT_ARCH

INSTRUCTION_SIZE = 8

# Instructions of classic BPF, from <linux/bpf_common.h>.
_LOAD_WORD = 0x20  # BPF_LD | BPF_W | BPF_ABS
_JUMP_IF_EQUAL = 0x15  # BPF_JMP | BPF_JEQ | BPF_K
_RETURN = 0x06  # BPF_RET | BPF_K

# Offsets in `struct seccomp_data`.
_NUMBER, _ARCHITECTURE, _FIRST_ARGUMENT = 0, 4, 16

_ALLOW = 0x7FFF0000
_TRACE = 0x7FF00000
_FAIL_WITH_ENOSYS = 0x00050000 | errno.ENOSYS


def _instruction(code: int, operand: int, skip_if_false: int = 0) -> bytes:
    return struct.pack("HBBI", code, 0, skip_if_false, operand)


def _if_equal(value: int, body: bytes) -> bytes:
    return _instruction(_JUMP_IF_EQUAL, value, len(body) // INSTRUCTION_SIZE) + body


def build_filter(traced: Iterable[int], absent: Iterable[int], traced_by_first_argument: Mapping[int, int]) -> bytes:
    """Return a filter that stops at the calls in `traced`, and fails those in `absent` as an older kernel would.

    A call in `traced_by_first_argument` stops only if its first argument has the given value. Calls in the 32-bit convention
    have other numbers, and fail.
    """
    allow, trace, fail = (_instruction(_RETURN, action) for action in (_ALLOW, _TRACE, _FAIL_WITH_ENOSYS))
    program = _instruction(_LOAD_WORD, _ARCHITECTURE)
    program += struct.pack("HBBI", _JUMP_IF_EQUAL, 1, 0, AUDIT_ARCH) + fail
    program += _instruction(_LOAD_WORD, _NUMBER)
    for number, value in traced_by_first_argument.items():
        program += _if_equal(number, _instruction(_LOAD_WORD, _FIRST_ARGUMENT) + _if_equal(value, trace) + allow)
    program += b"".join(_if_equal(number, trace) for number in traced)
    program += b"".join(_if_equal(number, fail) for number in absent)
    return program + allow
