"""Keeps Unix sockets within their simulated machine; see unix(7). A socket of the real machine can never be reached.

The real path of a socket may be too long for a socket address, so the kernel gets a short path through a descriptor of the
tracer. Abstract names get a prefix that is unique to the simulated machine.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rashomon.harness.linux import O_PATH
from rashomon.harness.linux.x86_64 import SCRATCH_ADDRESS, Syscall
from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls import paths, transfers
from rashomon.simulation.virtual_time.calls.call import CallFailed, HandlerResult, SystemCall
from rashomon.simulation.virtual_time.descriptors import OpenFileKind
from rashomon.simulation.virtual_time.server import interfaces
from rashomon.simulation.virtual_time.server.pairs import write_sized

_FAMILY = struct.pack("H", 1)  # AF_UNIX
_SOCKADDR_UN_SIZE = 110
_PEER_CREDENTIALS = (1, 17)  # SOL_SOCKET, SO_PEERCRED
_CREDENTIALS = "iII"  # pid, uid, gid


def _name_in(address: bytes) -> bytes:
    if not address.startswith(_FAMILY):
        raise CallFailed(errno.EINVAL)
    name = address[len(_FAMILY) :]
    return name if name.startswith(b"\0") else name.partition(b"\0")[0]


def _name_argument(call: SystemCall) -> bytes:
    return _name_in(call.memory.read(call.arguments[1], max(0, min(call.int_argument(2), _SOCKADDR_UN_SIZE))))


@contextmanager
def _kernel_name(call: SystemCall, name: bytes) -> Iterator[bytes]:
    """Yield the name under which the kernel knows a socket of the program's machine."""
    if name.startswith(b"\0"):
        yield b"\0%x-%x" % (os.getpid(), id(call.host.files)) + name
        return
    directory, base = os.path.split(paths.path_for_tracer(call, paths.located_path(call, name)))
    try:
        descriptor = os.open(directory, O_PATH)
    except OSError as error:
        raise CallFailed(error.errno or errno.ENOENT) from None
    try:
        yield b"/proc/%d/fd/%d/%b" % (os.getpid(), descriptor, base)
    finally:
        os.close(descriptor)


def _stored_address(call: SystemCall, kernel_name: bytes) -> tuple[int, int]:
    """Put a socket address into the scratch space, and return its location and size."""
    if len(address := _FAMILY + kernel_name) > _SOCKADDR_UN_SIZE:
        raise VirtualTimeUnavailable("the name of one of the program's Unix sockets is too long")
    return call.store_path(address), len(address)


def bind(call: SystemCall) -> int | None:
    if interfaces.is_netlink(call) or not (name := _name_argument(call)):
        return 0  # without a name, the kernel would choose a random one
    files = call.host.files
    with _kernel_name(call, name) as kernel_name:
        if (result := call.execute(call.arguments[0], *_stored_address(call, kernel_name))) == 0:
            files.unix_names[kernel_name] = name
            if not name.startswith(b"\0"):
                status = Path(os.fsdecode(kernel_name)).stat()
                files.unix_files.add((status.st_dev, status.st_ino))
                files.inodes.add((status.st_dev, status.st_ino))
    return result


@contextmanager
def _reachable_address(call: SystemCall, name: bytes) -> Iterator[tuple[int, int]]:
    with _kernel_name(call, name) as kernel_name:
        if not name.startswith(b"\0"):
            try:
                status = Path(os.fsdecode(kernel_name)).stat()
            except OSError as error:
                raise CallFailed(error.errno or errno.ENOENT) from None
            if (status.st_dev, status.st_ino) not in call.host.files.unix_files:
                raise CallFailed(errno.ENOENT)
        yield _stored_address(call, kernel_name)


def connect(call: SystemCall) -> int:
    if interfaces.is_netlink(call):
        return 0
    with _reachable_address(call, _name_argument(call)) as address:
        return call.execute(call.arguments[0], *address)


def write(call: SystemCall) -> HandlerResult:
    """Handle a call that writes to a Unix socket. A datagram to a full socket is rejected instead of waiting."""
    if not (destination := transfers.destination(call)):
        return transfers.write(call)
    with _reachable_address(call, _name_in(destination)) as (address, size):
        if call.number == Syscall.SENDTO:
            return call.execute(*call.arguments[:3], call.arguments[3] | socket.MSG_DONTWAIT, address, size)
        header = struct.pack("QI", address, size) + call.memory.read(call.arguments[1] + 12, 44)  # `struct msghdr`
        return call.execute(call.arguments[0], call.store_path(header, slot=1), call.arguments[2] | socket.MSG_DONTWAIT)


def name(call: SystemCall) -> int | None:
    """Handle getsockname and getpeername, with the name that the program has used."""
    file = call.descriptor(0)
    if file is None or file.kind is not OpenFileKind.SOCKET:
        return None
    if interfaces.is_netlink(call):
        return write_sized(call, call.arguments[1], call.arguments[2], interfaces.own_address(call))
    with transfers.as_socket(file) as wrapper:
        try:
            kernel_name = os.fsencode(
                wrapper.getsockname() if call.number == Syscall.GETSOCKNAME else wrapper.getpeername()
            )
        except OSError:
            return None
    if (known := call.host.files.unix_names.get(kernel_name)) is None:
        return None
    ending = b"" if known.startswith(b"\0") else b"\0"
    return write_sized(call, call.arguments[1], call.arguments[2], _FAMILY + known + ending)


def get_option(call: SystemCall) -> int | None:
    """Handle getsockopt, with a virtual process and user in the credentials of the peer."""
    if (call.int_argument(1), call.int_argument(2)) != _PEER_CREDENTIALS:
        return None
    size_address = call.store_path(struct.pack("i", struct.calcsize(_CREDENTIALS)), slot=1)
    if (result := call.execute(*call.arguments[:3], SCRATCH_ADDRESS, size_address)) < 0:
        return result
    (pid,) = call.memory.unpack("i", SCRATCH_ADDRESS)
    user_id = call.host.user_id
    virtual_id = call.program.virtual_ids_by_pid.get(pid, call.program.harness_id)
    return write_sized(
        call, call.arguments[3], call.arguments[4], struct.pack(_CREDENTIALS, virtual_id, user_id, user_id)
    )
