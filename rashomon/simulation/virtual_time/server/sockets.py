"""Handlers that make one end of a Unix socket pair look like a TCP or UDP socket. No real network socket is ever created.

| situation | technique |
|---|---|
| a listening or connecting socket is not writable | fill more than a quarter of its send buffer |
| a listener with waiting connections is readable | the far end writes a byte for each connection |
| reset or refusal | the far end closes, and the next read, write or query of SO_ERROR reports the true error |
| the sender of a datagram | is queued next to the datagram, and added when the program reads it |
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from contextlib import suppress

from rashomon.harness.linux import O_CLOEXEC, O_NONBLOCK, int32
from rashomon.harness.linux.x86_64 import Syscall
from rashomon.simulation.virtual_time.calls import transfers
from rashomon.simulation.virtual_time.calls.call import (
    CallFailed,
    HandlerResult,
    HandlerTable,
    SystemCall,
    WaitingResult,
)
from rashomon.simulation.virtual_time.calls.waiting import WaitEnd, wait_until
from rashomon.simulation.virtual_time.descriptors import DescriptorCopy, OpenFileKind
from rashomon.simulation.virtual_time.host import (
    DatagramSocket,
    NetworkSocket,
    SocketAddress,
    SocketState,
    StreamSocket,
)
from rashomon.simulation.virtual_time.server import interfaces, unix_sockets
from rashomon.simulation.virtual_time.server.pairs import (
    BUFFER_BYTES,
    DESCRIPTOR_FLAGS,
    make_pair,
    pass_to_program,
    write_sized,
)

_FILLER = bytes(BUFFER_BYTES // 3)
_MAPPED_PREFIX = bytes(10) + b"\xff\xff"  # of an IPv4 address within IPv6
_SOCKADDR_IN_SIZE, _SOCKADDR_IN6_SIZE = 16, 24  # the latter without its optional scope
_MAX_DATAGRAM_BYTES = 65_507
_MAX_OPTION_BYTES = 1024
_F_GETFD = 1

# Options, from <asm-generic/socket.h> and <netinet/tcp.h>. The module `socket` lacks some on other platforms.
_SOCKET, _TCP = 1, 6
_TYPE, _ERROR, _SNDBUF, _RCVBUF, _LINGER, _RCVTIMEO, _SNDTIMEO = 3, 4, 7, 8, 13, 20, 21
_ACCEPTCONN, _PROTOCOL, _DOMAIN, _TCP_INFO = 30, 38, 39, 11
_KERNEL_OPTIONS = {(_SOCKET, _RCVTIMEO), (_SOCKET, _SNDTIMEO)}
_DEFAULT_OPTIONS = {(_TCP, 2): 1448, (_TCP, 4): 7200, (_TCP, 5): 75, (_TCP, 6): 9}  # MAXSEG, and those of keepalive
_TCP_INFO_SIZE = 232
_TCP_STATES = {SocketState.CONNECTED: 1, SocketState.CONNECTING: 2, SocketState.LISTENING: 10}
_TCP_CLOSE = 7


def find_socket(call: SystemCall) -> tuple[DescriptorCopy, NetworkSocket] | None:
    """Return the network socket in the call's first argument, or None if that is another kind of descriptor."""
    file = call.descriptor(0)
    if file is None or file.kind is not OpenFileKind.SOCKET:
        return None
    sock = call.host.network.sockets.get(file.identity)
    return None if sock is None else (file, sock)


# ---- addresses


def _parse_address(sock: NetworkSocket, raw: bytes) -> SocketAddress:
    family, port = int.from_bytes(raw[:2], "little"), int.from_bytes(raw[2:4], "big")
    if len(raw) < (_SOCKADDR_IN6_SIZE if sock.is_ipv6 and (sock.is_stream or family != socket.AF_INET) else 16):
        raise CallFailed(errno.EINVAL)
    if family == socket.AF_INET and not (sock.is_ipv6 and sock.is_stream):
        return SocketAddress(socket.inet_ntoa(raw[4:8]), port)
    if family != socket.AF_INET6 or not sock.is_ipv6:
        raise CallFailed(errno.EAFNOSUPPORT)
    if raw[8:20] == _MAPPED_PREFIX:
        return SocketAddress(socket.inet_ntoa(raw[20:24]), port)
    return SocketAddress(socket.inet_ntop(socket.AF_INET6, raw[8:24]), port)


def _address_argument(call: SystemCall) -> bytes:
    return call.memory.read(call.arguments[1], max(0, min(call.int_argument(2), _SOCKADDR_IN6_SIZE)))


def _pack_address(sock: NetworkSocket, address: SocketAddress) -> bytes:
    port = address.port.to_bytes(2, "big")
    if not sock.is_ipv6:
        return (struct.pack("H", socket.AF_INET) + port + socket.inet_aton(address.ip)).ljust(_SOCKADDR_IN_SIZE, b"\0")
    is_ipv6 = ":" in address.ip
    ip = socket.inet_pton(socket.AF_INET6, address.ip) if is_ipv6 else _MAPPED_PREFIX + socket.inet_aton(address.ip)
    return struct.pack("H", socket.AF_INET6) + port + bytes(4) + ip + bytes(4)


def _name(call: SystemCall) -> int | None:
    """Handle getsockname and getpeername."""
    if (found := find_socket(call)) is None:
        return unix_sockets.name(call)
    _, sock = found
    address = sock.local if call.number == Syscall.GETSOCKNAME else sock.remote
    if address is None or (call.number == Syscall.GETPEERNAME and sock.state is not SocketState.CONNECTED):
        return -errno.ENOTCONN
    return write_sized(call, call.arguments[1], call.arguments[2], _pack_address(sock, address))


# ---- connections


def _socket(call: SystemCall) -> int | None:
    family, flags, protocol = map(int32, call.arguments[:3])
    socket_type = flags & ~DESCRIPTOR_FLAGS
    if family == socket.AF_UNIX:
        return None
    if family == interfaces.AF_NETLINK:
        return interfaces.open_netlink(call, flags, protocol)
    if family not in (socket.AF_INET, socket.AF_INET6):
        return -errno.EAFNOSUPPORT
    if socket_type not in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        return -errno.EPERM if socket_type == socket.SOCK_RAW else -errno.ESOCKTNOSUPPORT
    is_stream = socket_type == socket.SOCK_STREAM
    if protocol not in (0, socket.IPPROTO_TCP if is_stream else socket.IPPROTO_UDP):
        return -errno.EPROTONOSUPPORT
    return _add_descriptor(call, call.host.network.new_socket(is_stream, family == socket.AF_INET6), flags)


def _add_descriptor(call: SystemCall, sock: NetworkSocket, flags: int) -> int:
    if call.program.cpus == 1 and call.process.go_monitor and flags & O_NONBLOCK:
        sock.direct_owner = call.process.virtual_id
    if isinstance(sock, StreamSocket) and (direct_end := sock.take_direct_end()):
        number, file = pass_to_program(call, direct_end, flags)
        call.host.network.sockets[file.identity] = sock
        return number
    # Unlike SOCK_DGRAM, SOCK_SEQPACKET tells the far end when the program has closed the socket.
    number, file, far_end = make_pair(call, socket.SOCK_STREAM if sock.is_stream else socket.SOCK_SEQPACKET, flags)
    call.host.network.sockets[file.identity] = sock
    sock.attach(far_end)
    return number


def _bind(call: SystemCall) -> int | None:
    if (found := find_socket(call)) is None:
        return unix_sockets.bind(call)
    _, sock = found
    sock.bind(_parse_address(sock, _address_argument(call)))
    return 0


def _listen(call: SystemCall) -> int | None:
    if (found := find_socket(call)) is None:
        return None
    file, sock = found
    if not isinstance(sock, StreamSocket):
        return -errno.EOPNOTSUPP
    if sock.state is SocketState.NEW:
        sock.listen()
        os.write(file.descriptor, _FILLER)
    return 0 if sock.state is SocketState.LISTENING else -errno.EINVAL


def _connect(call: SystemCall) -> HandlerResult:
    if (found := find_socket(call)) is None:
        return unix_sockets.connect(call)
    (file, sock) = found
    raw = _address_argument(call)
    if isinstance(sock, DatagramSocket):
        if raw[:2] == bytes(2):  # AF_UNSPEC dissolves the association
            sock.disconnect()
        else:
            sock.connect(_parse_address(sock, raw))
        return 0
    if sock.state is SocketState.CONNECTING:
        return _await_connection(call, file, sock) if os.get_blocking(file.descriptor) else -errno.EALREADY
    if sock.state is SocketState.LISTENING or sock.was_connected:
        return -errno.EISCONN
    if sock.error:
        return -_take_error(file, sock)
    address = _parse_address(sock, raw)
    if sock.state is SocketState.CLOSED:
        file, sock = _renew(call, file, sock)
    sock.connect(address)
    os.write(file.descriptor, _FILLER)
    return _await_connection(call, file, sock) if os.get_blocking(file.descriptor) else -errno.EINPROGRESS


def _renew(call: SystemCall, file: DescriptorCopy, failed: NetworkSocket) -> tuple[DescriptorCopy, NetworkSocket]:
    """Replace a socket that could not connect, and so has lost its far end. Linux allows another attempt."""
    number = call.int_argument(0)
    sock = call.host.network.new_socket(True, failed.is_ipv6)
    sock.options = failed.options
    temporary = _add_descriptor(call, sock, 0 if os.get_blocking(file.descriptor) else O_NONBLOCK)
    flags = O_CLOEXEC if call.execute(number, _F_GETFD, number=Syscall.FCNTL) else 0
    for stale in (number, temporary):
        call.process.descriptors.drop(stale, stale)
    call.execute(temporary, number, flags, number=Syscall.DUP3)
    call.execute(temporary, number=Syscall.CLOSE)
    renewed = call.process.descriptors.get(number)
    assert renewed is not None
    return renewed, sock


def _await_connection(call: SystemCall, file: DescriptorCopy, sock: NetworkSocket) -> WaitingResult:
    deadline = transfers.socket_deadline(call, file, socket.SO_SNDTIMEO)
    end = yield from wait_until(call, deadline, files={call.int_argument(0): transfers.WRITABLE})
    if end is not WaitEnd.READY:
        return -errno.EINPROGRESS if end is WaitEnd.TIMED_OUT else transfers.unfinished(call, end, deadline)
    if not _is_still_open(call, file):
        return -errno.EBADF
    return 0 if sock.was_connected else -(_take_error(file, sock) or errno.ECONNABORTED)


def _is_still_open(call: SystemCall, file: DescriptorCopy) -> bool:
    """Return whether the call's descriptor has stayed open while its thread was parked."""
    return call.descriptor(0) is file


def _take_error(file: DescriptorCopy, sock: NetworkSocket) -> int:
    """Return and clear a socket's error. The Unix socket may have an error of its own, which is cleared too."""
    error, sock.error = sock.error, 0
    if error:
        with transfers.as_socket(file) as wrapper:
            wrapper.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    return error


def _accept(call: SystemCall) -> HandlerResult:
    if (found := find_socket(call)) is None:
        return transfers.read(call)
    file, sock = found
    if not isinstance(sock, StreamSocket):
        return -errno.EOPNOTSUPP
    return _accept_when_ready(call, file, sock) if sock.state is SocketState.LISTENING else -errno.EINVAL


def _accept_when_ready(call: SystemCall, file: DescriptorCopy, listener: StreamSocket) -> WaitingResult:
    number, address, size_address, flags, *_ = call.arguments
    is_blocking = os.get_blocking(file.descriptor)
    deadline = transfers.socket_deadline(call, file, socket.SO_RCVTIMEO) if is_blocking else call.program.clock.after(0)
    if (end := (yield from wait_until(call, deadline, files={int32(number): transfers.READABLE}))) is not WaitEnd.READY:
        return transfers.unfinished(call, end, deadline) if is_blocking else -errno.EAGAIN
    if not _is_still_open(call, file):
        return -errno.EBADF
    sock, has_more = listener.accept()
    if sock is None or sock.remote is None:  # another thread has shut the listener down
        return -errno.EINVAL
    if not has_more:
        with transfers.as_socket(file) as wrapper, suppress(BlockingIOError):
            wrapper.recv(BUFFER_BYTES, socket.MSG_DONTWAIT)
    write_sized(call, address, size_address, _pack_address(sock, sock.remote))
    return _add_descriptor(call, sock, flags if call.number == Syscall.ACCEPT4 else 0)


def _shutdown(call: SystemCall) -> int | None:
    if (found := find_socket(call)) is None:
        return None
    _, sock = found
    if sock.state is SocketState.CONNECTED:
        return None if sock.is_stream else 0
    if sock.state in (SocketState.NEW, SocketState.CLOSED):
        return -errno.ENOTCONN
    return call.execute_with(1, socket.SHUT_RDWR)  # the far end sees this like a close


# ---- options


def _set_option(call: SystemCall) -> int | None:
    option = (call.int_argument(1), call.int_argument(2))
    size = call.int_argument(4)
    if option in _KERNEL_OPTIONS:
        return None
    if (found := find_socket(call)) is None:
        return 0 if interfaces.is_netlink(call) else None
    if size < 0:
        return -errno.EINVAL
    found[1].set_option(*option, call.memory.read(call.arguments[3], min(size, _MAX_OPTION_BYTES)))
    return 0


def _get_option(call: SystemCall) -> int | None:
    _, level, name, address, size_address, _ = call.arguments
    option = int32(level), int32(name)
    if option in _KERNEL_OPTIONS:
        return None
    if (found := find_socket(call)) is None:
        return unix_sockets.get_option(call)
    value = _option_value(*found, option)[: max(0, call.memory.unpack("i", size_address)[0])]
    return write_sized(call, address, size_address, value)


def _option_value(file: DescriptorCopy, sock: NetworkSocket, option: tuple[int, int]) -> bytes:
    level, name = option
    if option == (_SOCKET, _ERROR):
        return struct.pack("i", _take_error(file, sock))
    if option == (_TCP, _TCP_INFO):
        return bytes([_TCP_STATES.get(sock.state, _TCP_CLOSE)]).ljust(_TCP_INFO_SIZE, b"\0")
    facts = {
        _TYPE: socket.SOCK_STREAM if sock.is_stream else socket.SOCK_DGRAM,
        _DOMAIN: socket.AF_INET6 if sock.is_ipv6 else socket.AF_INET,
        _PROTOCOL: socket.IPPROTO_TCP if sock.is_stream else socket.IPPROTO_UDP,
        _ACCEPTCONN: sock.state is SocketState.LISTENING,
        **{size: 2 * sock.option(_SOCKET, size, BUFFER_BYTES // 2) & 0x7FFFFFFF for size in (_SNDBUF, _RCVBUF)},
    }
    if level == _SOCKET and name in facts:
        return struct.pack("i", facts[name])
    default = bytes(8) if option == (_SOCKET, _LINGER) else struct.pack("i", _DEFAULT_OPTIONS.get(option, 0))
    return sock.options.get(option, default)


# ---- reading and writing


def read(call: SystemCall) -> HandlerResult:
    if (found := find_socket(call)) is None:
        return interfaces.receive(call) if interfaces.is_netlink(call) else transfers.read(call)
    file, sock = found
    if isinstance(sock, DatagramSocket):
        return _receive_datagram(call, file, sock)
    if sock.state in (SocketState.NEW, SocketState.LISTENING):
        return -errno.ENOTCONN
    return _receive(call, file, sock) if call.number == Syscall.RECVMSG or call.arguments[2] else None


def _receive(call: SystemCall, file: DescriptorCopy, sock: NetworkSocket) -> WaitingResult:
    result = yield from transfers.read_when_ready(call, file)
    if not sock.error or not _is_still_open(call, file):
        return result
    result = call.execute() if result is None else result
    if result > 0:
        return result
    if sock.error == errno.EPIPE:  # the peer had already ended its stream, and the error is for the next write
        return 0
    return -_take_error(file, sock)


def _receive_datagram(call: SystemCall, file: DescriptorCopy, sock: DatagramSocket) -> WaitingResult:
    is_peeking = bool(transfers.flags_of(call) & socket.MSG_PEEK)
    return transfers.receive_datagram(call, file, lambda: _pack_address(sock, sock.next_sender(is_peeking)))


def write(call: SystemCall, file: DescriptorCopy, sock: NetworkSocket) -> HandlerResult:
    """Handle a call that writes to a network socket."""
    call.thread.polls_since_progress = 0
    sock.before_write()
    if isinstance(sock, DatagramSocket):
        return _send_datagram(call, sock)
    if sock.state is SocketState.CONNECTED and not transfers.may_block(call, file) and not transfers.destination(call):
        return None
    return _send(call, file, sock)


def _send(call: SystemCall, file: DescriptorCopy, sock: NetworkSocket) -> WaitingResult:
    if sock.state is SocketState.CONNECTING:
        if not transfers.may_block(call, file):
            return -errno.EAGAIN
        if failure := (yield from _await_connection(call, file, sock)):
            return failure
    if sock.state in (SocketState.NEW, SocketState.LISTENING):
        return -errno.EPIPE
    result = None
    if sock.state is SocketState.CONNECTED:
        result = yield from transfers.write_stream(call, file)
    if result is None and _is_still_open(call, file) and (error := _take_error(file, sock)) not in (0, errno.EPIPE):
        return -error
    return result  # for None, the kernel fails with EPIPE and raises SIGPIPE


def _send_datagram(call: SystemCall, sock: DatagramSocket) -> int:
    raw = transfers.destination(call)
    if (address := _parse_address(sock, raw) if raw else sock.remote) is None:
        return -errno.EDESTADDRREQ
    if len(data := b"".join(transfers.chunks(call))) > _MAX_DATAGRAM_BYTES:
        return -errno.EMSGSIZE
    sock.send_to(address, data)
    return len(data)


HANDLERS: HandlerTable = {
    Syscall.SOCKET: _socket,
    Syscall.BIND: _bind,
    Syscall.LISTEN: _listen,
    Syscall.CONNECT: _connect,
    Syscall.SHUTDOWN: _shutdown,
    Syscall.SETSOCKOPT: _set_option,
    Syscall.GETSOCKOPT: _get_option,
    **dict.fromkeys((Syscall.ACCEPT, Syscall.ACCEPT4), _accept),
    **dict.fromkeys((Syscall.GETSOCKNAME, Syscall.GETPEERNAME), _name),
    **dict.fromkeys((Syscall.READ, Syscall.READV, Syscall.RECVFROM, Syscall.RECVMSG), read),
}
