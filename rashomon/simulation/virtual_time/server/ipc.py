"""Handlers for signalfd(2) and for System V shared memory."""

from __future__ import annotations

import errno
import socket

from rashomon.harness.linux import int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls.call import HandlerTable, SystemCall, unsupported_call
from rashomon.simulation.virtual_time.server.pairs import make_pair
from rashomon.simulation.virtual_time.tasks import SignalFile

_IPC_RMID, _IPC_CREAT = 0, 0o1000
_PROT_READ_WRITE, _MAP_SHARED_ANONYMOUS = 0x3, 0x21


def _signalfd(call: SystemCall) -> int:
    """Create a socket pair instead, because a signalfd would tell the tracer whether the tracer has a pending signal."""
    number, mask_address, _, flags, *_ = call.arguments
    (mask,) = call.memory.unpack("Q", mask_address)
    signal_files = call.process.signal_files
    if int32(number) != -1:
        file = call.descriptor(0)
        if file is None or file.identity not in signal_files:
            return -errno.EINVAL
        signal_files[file.identity].mask = mask
        return int32(number)
    number, file, far_end = make_pair(call, socket.SOCK_STREAM, flags if call.number == Syscall.SIGNALFD4 else 0)
    signal_files[file.identity] = SignalFile(mask, far_end)
    return number


def _get_segment(call: SystemCall) -> int:
    """Pretend to create a segment. Real keys are shared by the whole machine, and real segments outlive a kill."""
    if call.arguments[0] and not call.arguments[2] & _IPC_CREAT:
        return -errno.ENOENT
    call.host.segment_sizes.append(call.arguments[1])
    return len(call.host.segment_sizes)


def _attach_segment(call: SystemCall) -> int:
    """Map shared anonymous memory, which forked children inherit. A second attachment could not share it."""
    index = call.int_argument(0) - 1
    sizes = call.host.segment_sizes
    if not 0 <= index < len(sizes):
        return -errno.EINVAL
    if not sizes[index]:
        raise unsupported_call(call.number)
    size, sizes[index] = sizes[index], 0
    return call.execute(call.arguments[1], size, _PROT_READ_WRITE, _MAP_SHARED_ANONYMOUS, -1, 0, number=Syscall.MMAP)


HANDLERS: HandlerTable = {
    **dict.fromkeys((Syscall.SIGNALFD, Syscall.SIGNALFD4), _signalfd),
    Syscall.SHMGET: _get_segment,
    Syscall.SHMAT: _attach_segment,
    Syscall.SHMDT: lambda _: 0,
    Syscall.SHMCTL: lambda call: 0 if call.int_argument(1) == _IPC_RMID else -errno.EINVAL,
}
