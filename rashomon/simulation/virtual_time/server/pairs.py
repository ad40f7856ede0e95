"""Creates the Unix socket pairs that stand in for network sockets and signalfds.

The kernel then still provides buffers, `poll`, edge-triggered `epoll`, `dup`, `fork` and `close`. Loopback TCP would not do:
its timers and its deferred delivery follow real time, whereas a write to a Unix socket is visible when the call returns.
"""

from __future__ import annotations

import os
import socket
import struct

from rashomon.harness.linux import O_CLOEXEC, O_NONBLOCK
from rashomon.harness.linux.x86_64 import SCRATCH_ADDRESS, Syscall
from rashomon.simulation.virtual_time.calls.call import CallFailed, SystemCall
from rashomon.simulation.virtual_time.calls.transfers import as_socket
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy

DESCRIPTOR_FLAGS = O_NONBLOCK | O_CLOEXEC
BUFFER_BYTES = 128 * 1024
"""The size of the send buffer at each end. The machine's default size must not matter."""
_MESSAGE_HEADER = "32xQQ8x"  # a `struct msghdr` without data
_CONTROL = "16xi4x"  # a `struct cmsghdr` with a descriptor


def make_pair(call: SystemCall, socket_type: int, flags: int) -> tuple[int, DescriptorCopy, socket.socket]:
    """Create a pair in the program, and take one end away. Return the program's descriptor, its copy, and the far end."""
    arguments = socket.AF_UNIX, socket_type | flags & DESCRIPTOR_FLAGS, 0, SCRATCH_ADDRESS
    if (result := call.execute(*arguments, number=Syscall.SOCKETPAIR)) < 0:
        raise CallFailed(-result)
    descriptors = call.process.descriptors
    number, other_number = call.memory.unpack("ii", SCRATCH_ADDRESS)
    near_end, other_end = descriptors.get(number), descriptors.get(other_number)
    assert near_end is not None and other_end is not None
    far_end = socket.socket(socket.AF_UNIX, socket_type, 0, os.dup(other_end.descriptor))
    far_end.setblocking(False)
    descriptors.drop(other_number, other_number)
    call.execute(other_number, number=Syscall.CLOSE)
    with as_socket(near_end) as wrapper:
        for end in (wrapper, far_end):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER_BYTES // 2)  # the kernel doubles the value
    return number, near_end, far_end


def pass_to_program(call: SystemCall, end: socket.socket, flags: int) -> tuple[int, DescriptorCopy]:
    """Move a socket from the tracer to the program, and return its descriptor and its copy; see SCM_RIGHTS in unix(7)."""
    with end:
        end.setblocking(not flags & O_NONBLOCK)
        channel, _, sender = make_pair(call, socket.SOCK_SEQPACKET, 0)
        with sender:
            socket.send_fds(sender, [b"s"], [end.fileno()])
    control_address = SCRATCH_ADDRESS + struct.calcsize(_MESSAGE_HEADER)
    call.memory.pack(_MESSAGE_HEADER + _CONTROL, SCRATCH_ADDRESS, control_address, struct.calcsize(_CONTROL), -1)
    call.execute(channel, SCRATCH_ADDRESS, socket.MSG_CMSG_CLOEXEC if flags & O_CLOEXEC else 0, number=Syscall.RECVMSG)
    call.process.descriptors.drop(channel, channel)
    call.execute(channel, number=Syscall.CLOSE)
    (number,) = call.memory.unpack(_CONTROL, control_address)
    file = call.process.descriptors.get(number)
    assert file is not None  # `make_pair` has just freed a descriptor
    return number, file


def write_sized(call: SystemCall, address: int, size_address: int, data: bytes) -> int:
    """Return a socket address to the program: as much as fits into its buffer, and the full size."""
    if address and size_address:
        (size,) = call.memory.unpack("i", size_address)
        call.memory.write(address, data[: max(0, size)])
        call.memory.pack("i", size_address, len(data))
    return 0
