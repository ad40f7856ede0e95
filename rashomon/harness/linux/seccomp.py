"""Builds the seccomp filters that decide which system calls stop a thread; see seccomp(2).

All other calls run at full speed. Threads and child processes inherit the filter, and it survives exec.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from rashomon.harness.linux.native import AUDIT_ARCH

INSTRUCTION_SIZE = 8

# Instructions of classic BPF, from <linux/bpf_common.h>.
_LOAD_WORD = 0x20  # BPF_LD | BPF_W | BPF_ABS
_JUMP_IF_EQUAL = 0x15  # BPF_JMP | BPF_JEQ | BPF_K
_AND = 0x54  # BPF_ALU | BPF_AND | BPF_K
_RETURN = 0x06  # BPF_RET | BPF_K

# Offsets in `struct seccomp_data`.
_NUMBER, _ARCHITECTURE, _FIRST_ARGUMENT = 0, 4, 16

_ALLOW = 0x7FFF0000
_TRACE = 0x7FF00000
_NOTIFY = 0x7FC00000
_FAIL_WITH_ENOSYS = 0x00050000 | errno.ENOSYS


def _instruction(code: int, operand: int, skip_if_false: int = 0, skip_if_true: int = 0) -> bytes:
    return struct.pack("HBBI", code, skip_if_true, skip_if_false, operand)


def _if_equal(value: int, body: bytes) -> bytes:
    return _instruction(_JUMP_IF_EQUAL, value, len(body) // INSTRUCTION_SIZE) + body


def _unless_equal(value: int, body: bytes) -> bytes:
    return _instruction(_JUMP_IF_EQUAL, value, skip_if_true=len(body) // INSTRUCTION_SIZE) + body


class ArgumentTest(NamedTuple):
    """Compares the bits `mask` in the lower half of a call's argument with a value."""

    position: int
    value: int
    mask: int = 0xFFFFFFFF
    is_equal: bool = True


def _masked_argument(test: ArgumentTest) -> bytes:
    return _instruction(_LOAD_WORD, _FIRST_ARGUMENT + 8 * test.position) + _instruction(_AND, test.mask)


def build_filter(
    traced: Iterable[int], absent: Iterable[int], traced_if: Mapping[int, Sequence[ArgumentTest]]
) -> bytes:
    """Return a filter that stops at the calls in `traced`, and fails those in `absent` as an older kernel would.

    A call in `traced_if` stops only if one of its tests succeeds. Calls in the 32-bit convention have other numbers, and fail.
    """
    allow, trace, fail = (_instruction(_RETURN, action) for action in (_ALLOW, _TRACE, _FAIL_WITH_ENOSYS))
    program = _instruction(_LOAD_WORD, _ARCHITECTURE)
    program += _unless_equal(AUDIT_ARCH, fail)
    program += _instruction(_LOAD_WORD, _NUMBER)
    for number, tests in traced_if.items():
        checks = (
            _masked_argument(test) + (_if_equal if test.is_equal else _unless_equal)(test.value, trace)
            for test in tests
        )
        program += _if_equal(number, b"".join(checks) + allow)
    program += b"".join(_if_equal(number, fail) for number in absent)
    program += b"".join(_if_equal(number, trace) for number in traced)
    return program + allow


def build_notifying_filter(tests_by_call: Mapping[int, Sequence[ArgumentTest]]) -> bytes:
    """Return a filter that passes a call to its listener if all tests of that call succeed; see seccomp_unotify(2)."""
    allow = _instruction(_RETURN, _ALLOW)
    program = _instruction(_LOAD_WORD, _ARCHITECTURE) + _unless_equal(AUDIT_ARCH, allow)
    program += _instruction(_LOAD_WORD, _NUMBER)
    for number, tests in tests_by_call.items():
        if number < 0:  # this processor lacks the call
            continue
        body = b""
        for test in tests:
            body += _masked_argument(test) + (_unless_equal if test.is_equal else _if_equal)(test.value, allow)
        program += _if_equal(number, body + _instruction(_RETURN, _NOTIFY))
    return program + allow
