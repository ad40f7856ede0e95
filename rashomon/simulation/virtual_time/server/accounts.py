"""Handlers for the user, the host name and the resource limits, so that it does not matter who started the run.

A server sees itself as the owner of all files. Its real permissions are those of the user who runs the harness.
"""

from __future__ import annotations

import errno

from rashomon.harness.linux import int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall
from rashomon.simulation.virtual_time.calls.identities import capabilities

_UTSNAME_FIELD_SIZE = 65
_UNLIMITED = 2**64 - 1
_LIMIT_COUNT = 16
STACK_LIMIT = 3
DEFAULT_LIMITS = {STACK_LIMIT: (8 << 20, _UNLIMITED), 4: (0, 0), 7: (4096, 65_536)}  # also core dumps and open files
_NORMAL_PRIORITY = 20  # the kernel's encoding of the nice value 0
_CAPABILITY_VERSION_1 = 0x19980330  # has one set of three words, and later versions have two; see capget(2)


def _uname(call: SystemCall) -> int:
    fields = ("Linux", call.host.network.name, "6.1.0", "#1 SMP", "x86_64", "(none)")
    call.memory.write(call.arguments[0], b"".join(field.encode().ljust(_UTSNAME_FIELD_SIZE, b"\0") for field in fields))
    return 0


def _get_ids(call: SystemCall) -> int:
    for address in call.arguments[:3]:
        call.memory.pack("I", address, call.host.user_id)
    return 0


def _set_user(call: SystemCall) -> int:
    """Let root become another user. The change applies to all processes of the program."""
    user_id = call.int_argument(0 if call.number == Syscall.SETUID else 1)
    if user_id in (-1, call.host.user_id):
        return 0
    if call.host.user_id:
        return -errno.EPERM
    call.host.user_id = user_id
    return 0


def _get_capabilities(call: SystemCall) -> int:
    """Report that the program has no capabilities."""
    header_address, data_address, *_ = call.arguments
    if (result := capabilities(call)) == 0 and data_address:
        (version,) = call.memory.unpack("I", header_address)
        call.memory.write(data_address, bytes(12 if version == _CAPABILITY_VERSION_1 else 24))
    return result


def _limits(call: SystemCall) -> int:
    """Report and remember limits, which are never enforced."""
    first, second, third, fourth, *_ = call.arguments
    resource, new_address, old_address = {
        Syscall.PRLIMIT64.value: (second, third, fourth),
        Syscall.GETRLIMIT.value: (first, 0, second),
        Syscall.SETRLIMIT.value: (first, second, 0),
    }[call.number]
    if not 0 <= (resource := int32(resource)) < _LIMIT_COUNT:
        return -errno.EINVAL
    old = call.host.limits.get(resource) or DEFAULT_LIMITS.get(resource, (_UNLIMITED, _UNLIMITED))
    if new_address:
        soft, hard = call.memory.unpack("QQ", new_address)
        if soft > hard:
            return -errno.EINVAL
        call.host.limits[resource] = soft, hard
    call.memory.pack("QQ", old_address, *old)
    return 0


_WITHOUT_EFFECT = """SETGID SETREGID SETRESGID SETGROUPS GETGROUPS CHOWN LCHOWN FCHOWN FCHOWNAT SETPRIORITY SCHED_SETSCHEDULER
    SCHED_SETPARAM SCHED_SETATTR IOPRIO_SET CAPSET MLOCK MLOCKALL MLOCK2 SETHOSTNAME"""
"""The calls whose result would depend on the real user's privileges. They all succeed."""

HANDLERS: HandlerTable = {
    Syscall.UNAME: _uname,
    **dict.fromkeys(
        (Syscall.GETUID, Syscall.GETEUID, Syscall.GETGID, Syscall.GETEGID, Syscall.SETFSUID, Syscall.SETFSGID),
        lambda call: call.host.user_id,
    ),
    **dict.fromkeys((Syscall.GETRESUID, Syscall.GETRESGID), _get_ids),
    **dict.fromkeys((Syscall.SETUID, Syscall.SETREUID, Syscall.SETRESUID), _set_user),
    **dict.fromkeys((Syscall.PRLIMIT64, Syscall.GETRLIMIT, Syscall.SETRLIMIT), _limits),
    Syscall.CAPGET: _get_capabilities,
    Syscall.GETPRIORITY: lambda _: _NORMAL_PRIORITY,
    **dict.fromkeys((Syscall[name] for name in _WITHOUT_EFFECT.split()), lambda _: 0),
}
