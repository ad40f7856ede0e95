"""Handlers for reading from and writing to pipes, sockets, eventfds and the random devices.

A blocking read is parked until its file is readable, and then executed by the kernel. A blocking write can wait several times,
because it returns only when all its bytes are written; see pipe(7). So the tracer writes the bytes itself, without blocking.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager

from rashomon.harness import linux
from rashomon.harness.linux import POLLERR, POLLHUP, POLLIN, POLLOUT
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.node_processes.process import OnOutput, VirtualTimeUnavailable
from rashomon.simulation.virtual_time.calls.call import (
    CallFailed,
    HandlerResult,
    HandlerTable,
    SystemCall,
    WaitingResult,
)
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.clocks import ClockDeadline
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy, OpenFileKind
from rashomon.simulation.virtual_time.program import VIRTUAL_DIRECTORY

_IOVEC = struct.Struct("QQ")  # iov_base, iov_len
_IOV_MAX = 1024
_MSGHDR = "Q8xQQ8xQ"  # msg_name, msg_iov, msg_iovlen, msg_controllen
_MSG_PEEK, _MSG_DONTWAIT, _MSG_WAITALL = 0x2, 0x40, 0x100
_AF_UNIX, _AF_NETLINK = 1, 16
_SOCKADDR_UN_SIZE = 110
_CHUNK_SIZE = 1 << 20

READABLE = POLLIN | POLLHUP | POLLERR
WRITABLE = POLLOUT | POLLHUP | POLLERR
_FLAGS_ARGUMENT: dict[int, int] = {Syscall.RECVFROM: 3, Syscall.SENDTO: 3, Syscall.RECVMSG: 2, Syscall.SENDMSG: 2}
_SOCKET_READS = frozenset({Syscall.RECVFROM, Syscall.RECVMSG, Syscall.ACCEPT, Syscall.ACCEPT4})
_SPLICE_F_NONBLOCK = 0x2
_USES_NETWORK = "the program uses a network socket, or a socket to something outside itself"


def flags_of(call: SystemCall) -> int:
    index = _FLAGS_ARGUMENT.get(call.number)
    return 0 if index is None else call.arguments[index]


def may_block(call: SystemCall, file: DescriptorCopy) -> bool:
    return os.get_blocking(file.descriptor) and not flags_of(call) & _MSG_DONTWAIT


def _buffers(call: SystemCall) -> list[tuple[int, int]]:
    """Return the address and size of each of the call's buffers."""
    _, address, count, *_ = call.arguments
    if call.number == Syscall.SENDMSG:
        _, address, count, _ = call.memory.unpack(_MSGHDR, address)
    elif call.number not in (Syscall.READV, Syscall.WRITEV, Syscall.PWRITEV2):
        return [(address, count)]
    if not 0 <= count <= _IOV_MAX:
        raise CallFailed(errno.EINVAL)
    return list(_IOVEC.iter_unpack(call.memory.read(address, count * _IOVEC.size)))


def chunks(call: SystemCall) -> Iterator[bytes]:
    """Yield the bytes that the call writes, in pieces of limited size. Small buffers are joined, to keep a write atomic."""
    chunk = b""
    for address, size in _buffers(call):
        for offset in range(0, size, _CHUNK_SIZE):
            if len(chunk) >= _CHUNK_SIZE:
                yield chunk
                chunk = b""
            chunk += call.memory.read(address + offset, min(_CHUNK_SIZE, size - offset))
    yield chunk


@contextmanager
def as_socket(file: DescriptorCopy) -> Iterator[socket.socket]:
    blocking = os.get_blocking(file.descriptor)
    wrapper = socket.socket(fileno=file.descriptor)
    try:
        yield wrapper
    finally:
        wrapper.detach()
        os.set_blocking(file.descriptor, blocking)  # Python changes the mode if the harness has set a default timeout


def socket_deadline(call: SystemCall, file: DescriptorCopy, option: int) -> ClockDeadline | None:
    """Return the deadline that SO_RCVTIMEO or SO_SNDTIMEO sets for a blocking call; see socket(7)."""
    if file.kind is not OpenFileKind.SOCKET:
        return None
    with as_socket(file) as wrapper:
        seconds, microseconds = struct.unpack("qq", wrapper.getsockopt(socket.SOL_SOCKET, option, 16))
    timeout_ns = seconds * linux.SECOND + microseconds * linux.MICROSECOND
    return call.program.clock.after(timeout_ns) if timeout_ns else None


def fill_randomly(call: SystemCall, buffers: list[tuple[int, int]]) -> int:
    """Fill buffers with bytes from the seed, and return their number."""
    for address, size in buffers:
        for offset in range(0, size, _CHUNK_SIZE):
            call.memory.write(address + offset, call.program.random.randbytes(min(_CHUNK_SIZE, size - offset)))
    return sum(size for _, size in buffers)


def _reject_outside_fifo(call: SystemCall, file: DescriptorCopy) -> None:
    """Reject a named pipe whose other end may be outside the program, because that end could not wake a parked thread."""
    if file.fifo_path and not file.fifo_path.startswith(call.program.directory + b"/"):
        raise VirtualTimeUnavailable("the program uses a named pipe outside its working directory")


def read(call: SystemCall) -> HandlerResult:
    file = call.descriptor(0)
    if file is None or file.kind is OpenFileKind.STORAGE:
        return None
    if call.number in _SOCKET_READS and file.kind is not OpenFileKind.SOCKET:
        return -errno.ENOTSOCK
    if file.kind is OpenFileKind.RANDOM:
        return fill_randomly(call, _buffers(call))
    if call.number == Syscall.PREAD64 or (call.number == Syscall.READ and not call.arguments[2]):
        return None
    if call.number == Syscall.READV and not any(size for _, size in _buffers(call)):
        return None
    _reject_outside_fifo(call, file)
    return read_when_ready(call, file)


def read_when_ready(call: SystemCall, file: DescriptorCopy) -> WaitingResult:
    files = {call.int_argument(0): READABLE}
    if not may_block(call, file):
        yield from wait_until(call, call.program.clock.after(0), files=files)  # counts as a poll
        return None
    deadline = socket_deadline(call, file, socket.SO_RCVTIMEO)
    if call.number == Syscall.RECVFROM and flags_of(call) & (_MSG_WAITALL | _MSG_PEEK) == _MSG_WAITALL:
        with as_socket(file) as wrapper:
            is_stream = wrapper.type == socket.SOCK_STREAM
        if is_stream:
            return (yield from _receive_all(call, files, deadline))
    end = yield from wait_until(call, deadline, files=files)
    return -errno.EAGAIN if end is WaitEnd.TIMED_OUT else None


def receive_datagram(call: SystemCall, file: DescriptorCopy, sender: Callable[[], bytes]) -> WaitingResult:
    """Like `read_when_ready`, but report the socket address that `sender` returns after the read as the origin."""
    result = yield from read_when_ready(call, file)
    if result is not None or not call.process.descriptors.watch({call.int_argument(0): READABLE}).ready():
        return result
    address, size_address = call.arguments[4:6] if call.number == Syscall.RECVFROM else (0, 0)
    if call.number == Syscall.RECVMSG:
        address = call.memory.unpack("Q", call.arguments[1])[0]
        size_address = call.arguments[1] + 8
    size = call.memory.unpack("I", size_address)[0] if address else 0  # the kernel overwrites it
    if (result := call.execute()) >= 0:
        name = sender()
        if address:
            call.memory.write(address, name[:size])
            call.memory.pack("i", size_address, len(name))
    return result


def _receive_all(call: SystemCall, files: dict[int, int], deadline: ClockDeadline | None) -> WaitingResult:
    """Emulate MSG_WAITALL, which waits until the buffer is full; see recv(2)."""
    number, address, size, flags, *_ = call.arguments
    received = 0
    while received < size:
        end = yield from wait_until(call, deadline, files=files)
        if end is not WaitEnd.READY:
            return received or unfinished(call, end, deadline)
        result = call.execute(number, address + received, size - received, flags | _MSG_DONTWAIT)
        if result <= 0:
            return received or result
        received += result
    return received


def unfinished(call: SystemCall, end: WaitEnd, deadline: ClockDeadline | None) -> int:
    if end is WaitEnd.TIMED_OUT:
        return -errno.EAGAIN
    # A call on a socket with a timeout is never restarted; see signal(7).
    return -errno.EINTR if deadline else call.fail_with_restart(linux.ERESTARTSYS)


def write(call: SystemCall) -> HandlerResult:
    file = call.descriptor(0)
    if file is None or file.kind in (OpenFileKind.STORAGE, OpenFileKind.RANDOM):
        return None
    call.thread.polls_since_progress = 0
    if file.kind is OpenFileKind.SOCKET:
        if call.program.host is None:  # a server has only Unix sockets
            with as_socket(file) as wrapper:
                if wrapper.family not in (_AF_UNIX, _AF_NETLINK):  # the kernel responds to netlink requests at once
                    raise VirtualTimeUnavailable(_USES_NETWORK)
        if destination(call)[2:].startswith(VIRTUAL_DIRECTORY + b"/"):
            raise VirtualTimeUnavailable("the program sends a datagram to a Unix socket by its absolute path")
    elif call.number in _FLAGS_ARGUMENT:
        return -errno.ENOTSOCK
    if receiver := call.program.pipes.receivers_by_file.get(file.identity):
        return _deliver(call, receiver)
    _reject_outside_fifo(call, file)
    return _write_all(call, file) if may_block(call, file) else None


def destination(call: SystemCall) -> bytes:
    """Return the socket address that a call sends to, which is empty if the call names none."""
    address, size = call.arguments[4:6] if call.number == Syscall.SENDTO else (0, 0)
    if call.number == Syscall.SENDMSG:
        address, size = call.memory.unpack("QI", call.arguments[1])
    return call.memory.read(address, min(size & 0xFFFFFFFF, _SOCKADDR_UN_SIZE)) if address else b""


def _deliver(call: SystemCall, receiver: OnOutput) -> int:
    """Pass standard output or standard error to the harness, without going through the pipe."""
    call.program.pipes.drain_if_used()
    written = 0
    for chunk in chunks(call):
        if chunk:
            receiver(chunk)
        written += len(chunk)
    return written


def _write_all(call: SystemCall, file: DescriptorCopy) -> WaitingResult:
    deadline = socket_deadline(call, file, socket.SO_SNDTIMEO)
    if _has_address_or_control_data(call):
        files = {call.int_argument(0): WRITABLE}
        return -errno.EAGAIN if (yield from wait_until(call, deadline, files=files)) is WaitEnd.TIMED_OUT else None
    return (yield from _write_chunks(call, deadline))


def write_stream(call: SystemCall, file: DescriptorCopy) -> WaitingResult:
    """Write to a connected socket, ignoring any address and control data. Returns None after an error."""
    is_blocking = may_block(call, file)
    deadline = socket_deadline(call, file, socket.SO_SNDTIMEO) if is_blocking else call.program.clock.after(0)
    if call.number != Syscall.SENDFILE:
        return (yield from _write_chunks(call, deadline))
    number = call.int_argument(0)
    if (end := (yield from wait_until(call, deadline, files={number: WRITABLE}))) is not WaitEnd.READY:
        return unfinished(call, end, deadline)
    if call.process.descriptors.get(number) is not file:
        return -errno.EBADF
    os.set_blocking(file.descriptor, False)  # sendfile may always write fewer bytes than requested
    result = call.execute()
    os.set_blocking(file.descriptor, is_blocking)
    return result


def _write_chunks(call: SystemCall, deadline: ClockDeadline | None) -> WaitingResult:
    written = 0
    for chunk in chunks(call):
        count, end = yield from _write_chunk(call, chunk, deadline)
        written += count
        if end is None:
            return written or None  # the kernel repeats the error, and raises SIGPIPE where that is due
        if end is not WaitEnd.READY:
            return written or unfinished(call, end, deadline)
    return written


def _has_address_or_control_data(call: SystemCall) -> bool:
    if call.number == Syscall.SENDMSG:
        name, _, _, control_size = call.memory.unpack(_MSGHDR, call.arguments[1])
        return bool(name or control_size)
    return call.number == Syscall.SENDTO and bool(call.arguments[4])


def _write_chunk(
    call: SystemCall, chunk: bytes, deadline: ClockDeadline | None
) -> Generator[None, None, tuple[int, WaitEnd | None]]:
    """Write bytes, waiting for space as needed. Return how many were written, and why writing ended, or None after an error."""
    number = call.int_argument(0)
    written = 0
    while file := call.process.descriptors.get(number):
        # The program shares this flag, but none of its threads runs meanwhile. Python ignores SIGPIPE.
        was_blocking = os.get_blocking(file.descriptor)
        os.set_blocking(file.descriptor, False)
        try:
            written += os.write(file.descriptor, memoryview(chunk)[written:])
        except BlockingIOError:
            pass
        except OSError:
            break
        finally:
            os.set_blocking(file.descriptor, was_blocking)
        if written == len(chunk):
            return written, WaitEnd.READY
        # An eventfd that is too full for this value still counts as writable, so let time pass before the next attempt.
        yield from wait_until(call, call.program.clock.after(0), minimum_delay_ns=1)
        if (end := (yield from wait_until(call, deadline, files={number: WRITABLE}))) is not WaitEnd.READY:
            return written, end
    return written, None


def splice(call: SystemCall) -> WaitingResult:
    """Handle the rarer calls that can put bytes into the output pipes."""
    call.program.pipes.is_used = True
    call.program.pipes.drain_if_used()
    if call.number in (Syscall.SPLICE, Syscall.TEE):
        number = call.int_argument(0)
        if (file := call.process.descriptors.get(number)) and os.get_blocking(file.descriptor):
            flags = call.arguments[5 if call.number == Syscall.SPLICE else 3]
            is_poll = flags & _SPLICE_F_NONBLOCK and file.kind is not OpenFileKind.SOCKET
            yield from wait_until(call, call.program.clock.after(0) if is_poll else None, files={number: READABLE})
    return None


def _use_socket_address(call: SystemCall) -> int:
    """Execute bind or connect, with the real path if a Unix socket is in the program's directory; see unix(7)."""
    number, address, size, *_ = call.arguments
    family = struct.pack("H", _AF_UNIX)
    name = call.memory.read(address, min(size & 0xFFFFFFFF, _SOCKADDR_UN_SIZE))
    if not name.startswith(family + VIRTUAL_DIRECTORY + b"/"):
        return call.execute()
    name = family + call.program.directory + name.removeprefix(family + VIRTUAL_DIRECTORY).partition(b"\0")[0]
    if len(name) > _SOCKADDR_UN_SIZE:
        raise VirtualTimeUnavailable("the real path of one of the program's Unix sockets is too long")
    return call.execute(number, call.store_path(name), len(name))


def _connect(call: SystemCall) -> int:
    """Allow only connections within the program. Any other peer lives in real time, and its responses would seem late."""
    if call.memory.unpack("H", call.arguments[1])[0] != _AF_UNIX:
        raise VirtualTimeUnavailable(_USES_NETWORK)
    result = _use_socket_address(call)
    if result == 0 and (file := call.descriptor(0)):
        with as_socket(file) as wrapper:
            peer_pid = struct.unpack("i8x", wrapper.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        if peer_pid not in call.program.virtual_ids_by_pid:
            raise VirtualTimeUnavailable(_USES_NETWORK)
    return result


HANDLERS: HandlerTable = {
    **dict.fromkeys((Syscall.READ, Syscall.READV, Syscall.PREAD64, Syscall.RECVFROM, Syscall.RECVMSG), read),
    # A listening socket is readable if a connection is waiting.
    **dict.fromkeys((Syscall.ACCEPT, Syscall.ACCEPT4), read),
    **dict.fromkeys((Syscall.WRITE, Syscall.WRITEV, Syscall.SENDTO, Syscall.SENDMSG), write),
    **dict.fromkeys((Syscall.SENDFILE, Syscall.SPLICE, Syscall.TEE, Syscall.VMSPLICE, Syscall.PWRITEV2), splice),
    Syscall.BIND: _use_socket_address,
    Syscall.CONNECT: _connect,
}
