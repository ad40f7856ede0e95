"""Exercises sockets on the loopback interface, and prints a line for each observation.

The output must be the same on the real kernel and under the tracer. It therefore contains no port, time or buffer size, and
each case waits for an event instead of sleeping.
"""

import array
import errno
import fcntl
import os
import select
import signal
import socket
import struct
import tempfile
import termios
import threading
from socket import AF_INET, AF_INET6, SO_ERROR, SOCK_DGRAM, SOL_SOCKET

LOCAL = "127.0.0.1"
WAIT_MS = 20_000
CASES = []


def case(function):
    CASES.append(function)
    return function


def attempt(function, *arguments):
    try:
        return function(*arguments)
    except OSError as error:
        return errno.errorcode.get(error.errno, type(error).__name__)


def events(sock, awaited=0):
    """Wait for an event, if one is given, and return which of reading and writing would not block."""
    poll = select.poll()
    if awaited:
        poll.register(sock, awaited)
        assert poll.poll(WAIT_MS)
    readable, writable, _ = select.select([sock], [sock], [], 0)
    return "r" * len(readable) + "w" * len(writable)


def listen(host=LOCAL, family=AF_INET):
    listener = socket.socket(family)
    listener.bind((host, 0))
    listener.listen(100)
    return listener


def connected():
    with listen() as listener:
        client = socket.create_connection(listener.getsockname())
        return client, listener.accept()[0]


def closed_port():
    """Return a socket that holds a port without listening, so that no other process can take the port."""
    holder = socket.socket()
    holder.bind((LOCAL, 0))
    return holder


def in_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    return thread


def receive_all(sock):
    return b"".join(iter(lambda: sock.recv(1 << 16), b""))


@case
def unconnected():
    sock = socket.socket()
    yield sock.getsockname(), attempt(sock.getpeername), attempt(sock.recv, 1), attempt(sock.send, b"x")
    yield attempt(sock.accept), attempt(sock.shutdown, socket.SHUT_RDWR)


@case
def addresses():
    client, server = connected()
    yield client.getsockname() == server.getpeername(), client.getpeername() == server.getsockname()
    yield client.getsockname()[0], client.getsockname()[1] > 1023, attempt(client.connect, client.getpeername())


@case
def binding():
    listener, other = listen("0.0.0.0"), socket.socket()
    other.setsockopt(SOL_SOCKET, socket.SO_REUSEADDR, 1)
    yield attempt(other.bind, (LOCAL, listener.getsockname()[1])), attempt(listener.bind, (LOCAL, 0))
    first, second = socket.socket(), socket.socket()
    for sock in (first, second):
        sock.setsockopt(SOL_SOCKET, socket.SO_REUSEPORT, 1)
    first.bind((LOCAL, 0))
    first.listen()
    yield attempt(second.bind, first.getsockname())


@case
def options():
    sock = listen()
    names = socket.SO_TYPE, socket.SO_DOMAIN, socket.SO_PROTOCOL, socket.SO_ACCEPTCONN, socket.SO_KEEPALIVE, SO_ERROR
    yield [sock.getsockopt(SOL_SOCKET, name) for name in names], sock.getsockopt(SOL_SOCKET, socket.SO_LINGER, 8)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(SOL_SOCKET, socket.SO_SNDBUF, 20_000)
    client = socket.create_connection(sock.getsockname())
    server, _ = sock.accept()
    yield server.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY), sock.getsockopt(SOL_SOCKET, socket.SO_SNDBUF)
    yield [each.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) for each in (sock, client)]


@case
def accepting():
    listener = listen()
    listener.setblocking(False)
    yield events(listener), attempt(listener.accept), attempt(listener.recv, 1)
    clients = [socket.create_connection(listener.getsockname()) for _ in range(3)]
    for client in clients:
        client.send(b"early")
        yield events(listener, select.POLLIN)
        server, address = listener.accept()
        yield address == client.getsockname(), os.get_blocking(server.fileno()), server.recv(9)
    yield events(listener)


@case
def connecting_without_blocking():
    listener, sock = listen(), socket.socket()
    sock.setblocking(False)
    yield (
        attempt(sock.connect, listener.getsockname()),
        events(sock, select.POLLOUT),
        sock.getsockopt(SOL_SOCKET, SO_ERROR),
    )
    yield attempt(sock.recv, 1), sock.send(b"x"), listener.accept()[0].recv(9)


@case
def refusal():
    holder, sock = closed_port(), socket.socket()
    yield attempt(sock.connect, holder.getsockname()), attempt(sock.connect, holder.getsockname())
    holder.listen()
    yield attempt(sock.connect, holder.getsockname()), sock.send(b"x"), holder.accept()[0].recv(9)
    holder, sock = closed_port(), socket.socket()
    sock.setblocking(False)
    yield attempt(sock.connect, holder.getsockname()), events(sock, select.POLLOUT)
    yield (
        errno.errorcode[sock.getsockopt(SOL_SOCKET, SO_ERROR)],
        sock.getsockopt(SOL_SOCKET, SO_ERROR),
        attempt(sock.getpeername),
    )


@case
def reading():
    client, server = connected()
    client.sendmsg([b"ab", b"cdef"])
    events(server, select.POLLIN)
    count = array.array("i", [0])
    fcntl.ioctl(server, termios.FIONREAD, count)
    yield count[0], server.recv(2, socket.MSG_PEEK), server.recv(2), server.recvfrom(2), server.recvmsg(9)
    yield attempt(server.recv, 1, socket.MSG_DONTWAIT), client.sendto(b"gh", (LOCAL, 9))
    thread = in_thread(lambda: client.send(b"ij"))
    yield server.recv(4, socket.MSG_WAITALL)
    thread.join()


@case
def receive_timeout():
    _client, server = connected()
    server.setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("qq", 0, 10_000))
    yield attempt(server.recv, 1)


@case
def half_close():
    client, server = connected()
    client.send(b"request")
    client.shutdown(socket.SHUT_WR)
    yield receive_all(server), attempt(client.send, b"x"), server.send(b"response")
    server.close()
    yield receive_all(client), client.recv(1)


@case
def write_after_close():
    client, server = connected()
    server.close()
    yield client.recv(1), client.send(b"x"), events(client, select.POLLHUP), client.recv(1), attempt(client.send, b"x")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPIPE])
    yield attempt(client.send, b"x", socket.MSG_NOSIGNAL), signal.SIGPIPE in signal.sigpending()
    yield attempt(client.send, b"x"), signal.SIGPIPE in signal.sigpending()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGPIPE])


@case
def close_with_unread_data():
    for first in ("recv", "send"):
        client, server = connected()
        client.send(b"unread")
        events(server, select.POLLIN)
        server.close()
        events(client, select.POLLHUP)
        yield attempt(client.recv, 9) if first == "recv" else attempt(client.send, b"x")
        yield attempt(client.recv, 9), attempt(client.send, b"x"), attempt(client.getpeername)


@case
def reset_by_linger():
    client, server = connected()
    server.send(b"last")
    events(client, select.POLLIN)
    server.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    server.close()
    yield events(client, select.POLLHUP), attempt(client.recv, 9), attempt(client.recv, 9), attempt(client.recv, 9)


@case
def listener_closes():
    listener = listen()
    client = socket.create_connection(listener.getsockname())
    events(listener, select.POLLIN)
    listener.close()
    yield attempt(client.recv, 1)
    listener, results = listen(), []
    thread = in_thread(lambda: results.append(attempt(listener.accept)))
    listener.shutdown(socket.SHUT_RDWR)
    thread.join()
    yield results


@case
def back_pressure():
    client, server = connected()
    client.setblocking(False)
    sent = 0
    while isinstance(count := attempt(client.send, bytes(100_000)), int):
        sent += count
    yield count, sent > 0
    received = 0
    while received < sent:
        received += len(server.recv(1 << 20))
    yield received == sent, events(client, select.POLLOUT)


@case
def large_transfer():
    client, server = connected()
    data = bytes(range(251)) * 40_000

    def send():
        client.sendall(data)
        for byte in range(256):
            client.send(bytes([byte]))
        client.close()

    thread = in_thread(send)
    yield receive_all(server) == data + bytes(range(256))
    thread.join()


@case
def sending_a_file():
    client, server = connected()
    data = bytes(range(251)) * 4000
    with tempfile.TemporaryFile() as file:
        file.write(data)
        file.seek(0)
        thread = in_thread(lambda: (client.sendfile(file), client.close()))
        yield receive_all(server) == data
        thread.join()


@case
def edge_triggered_epoll():
    client, server = connected()
    epoll = select.epoll()
    epoll.register(server, select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET)
    for step in (lambda: client.send(b"a"), lambda: client.send(b"b"), lambda: client.shutdown(socket.SHUT_WR)):
        step()
        yield [mask for _, mask in epoll.poll(WAIT_MS / 1000)], epoll.poll(0)


@case
def duplicates_and_forks():
    client, server = connected()
    copy = server.dup()
    server.close()
    if (child := os.fork()) == 0:
        copy.send(copy.recv(9).upper())
        os._exit(0)
    yield copy.getsockname() == client.getpeername()
    copy.close()
    client.send(b"child")
    yield receive_all(client), os.waitpid(child, 0)[1]


@case
def datagrams():
    first, second = socket.socket(AF_INET, SOCK_DGRAM), socket.socket(AF_INET, SOCK_DGRAM)
    first.bind((LOCAL, 0))
    yield attempt(second.send, b"x"), attempt(second.sendto, bytes(70_000), first.getsockname())
    for data in (b"one", b"", b"three"):
        second.sendto(data, first.getsockname())
    sender = LOCAL, second.getsockname()[1]
    yield first.recvfrom(9, socket.MSG_PEEK) == (b"one", sender), first.recv(2), first.recvfrom(9) == (b"", sender)
    yield first.recvmsg(9)[::3] == (b"three", sender), attempt(first.recv, 1, socket.MSG_DONTWAIT)
    first.connect(sender)
    second.connect(first.getsockname())
    first.connect((LOCAL, 9))  # keeps its port, and no longer receives from `second`
    yield second.getsockname()[0], second.send(b"x"), attempt(second.recv, 1)


@case
def unix_sockets():
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        for name in (f"{directory}/socket", f"\0{directory}"):
            listener, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
            yield attempt(client.connect, name), attempt(listener.bind, name), listener.listen(), client.connect(name)
            credentials = struct.unpack("iII", client.getsockopt(SOL_SOCKET, socket.SO_PEERCRED, 12))
            yield os.fsdecode(client.getpeername()) == name, credentials == (os.getpid(), os.getuid(), os.getgid())
            yield client.send(b"x"), listener.accept()[0].recv(9)
        receiver, sender = socket.socket(socket.AF_UNIX, SOCK_DGRAM), socket.socket(socket.AF_UNIX, SOCK_DGRAM)
        receiver.bind(name := f"{directory}/datagrams")
        yield sender.sendto(b"a", name), sender.sendmsg([b"bc"], [], 0, name), receiver.recv(9), receiver.recv(9)


@case
def dual_stack():
    for only_ipv6 in (0, 1):
        listener = socket.socket(AF_INET6)
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, only_ipv6)
        listener.bind(("::", 0))
        listener.listen()
        port, client, holder = listener.getsockname()[1], socket.socket(), socket.socket()
        yield attempt(holder.bind, ("0.0.0.0", port)), listener.getsockname()[::2]
        yield attempt(client.connect, (LOCAL, port)) or listener.accept()[1][::2]


if __name__ == "__main__":
    import sys

    for function in CASES:
        if function.__name__ not in sys.argv[1:]:
            for observation in function():
                print(f"{function.__name__}: {observation}", flush=True)
