"""Sockets behave under the tracer as they do on the real kernel, and reach nothing outside the run."""

from __future__ import annotations

import os
import socket
import subprocess
from pathlib import Path

import pytest

from tests.simulation.simulator.servers import socket_cases
from tests.simulation.simulator.servers.support import PYTHON, Machines


def _has_ipv6() -> bool:
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.slow
def test_one_program_observes_the_same_on_the_kernel_and_under_the_tracer(machines: Machines) -> None:
    skipped = [] if _has_ipv6() else ["dual_stack"]
    command = [PYTHON, "-S", socket_cases.__file__, *skipped]
    real = subprocess.run(command, capture_output=True, text=True, check=True, timeout=120).stdout.splitlines()
    program = machines.execute("n1", *command)
    assert machines.run(100) == real
    assert program.exit_code == 0
    assert len({line.partition(":")[0] for line in real}) == len(socket_cases.CASES) - len(skipped)


def test_sockets_of_the_real_machine_cannot_be_reached(
    machines: Machines, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path / "system")  # the directory of the description, which is not private
    name = f"rashomon-test-{os.getpid()}"
    with (
        socket.create_server(("127.0.0.1", 0)) as tcp,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp,
        socket.socket(socket.AF_UNIX) as named,
        socket.socket(socket.AF_UNIX) as abstract,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as datagrams,
    ):
        udp.bind(("127.0.0.1", 0))
        named.bind("s")
        abstract.bind(f"\0{name}")
        datagrams.bind("d")
        named.listen()
        abstract.listen()
        machines.python(
            "n1",
            f"""
            os.chdir("{Path.cwd()}"); os.stat("s")
            show(attempt(socket().connect, {tcp.getsockname()}))
            show(attempt(socket(AF_INET, SOCK_DGRAM).sendto, b"x", {udp.getsockname()}))
            show(attempt(socket(AF_UNIX).connect, "s"))
            show(attempt(socket(AF_UNIX).connect, "\\0{name}"))
            show(attempt(socket(AF_UNIX, SOCK_DGRAM).sendto, b"x", "d"))
            show(attempt(socket, AF_INET, SOCK_RAW, IPPROTO_ICMP), attempt(socket, AF_PACKET, SOCK_RAW))
            """,
        )
        results = [line.partition(": ")[2] for line in machines.run()]
        assert results == ["ECONNREFUSED", "1", "ENOENT", "ECONNREFUSED", "ENOENT", "EPERM EAFNOSUPPORT"]
        for real in (tcp, udp, named, abstract, datagrams):
            real.setblocking(False)
            with pytest.raises(BlockingIOError):
                real.accept() if real.type == socket.SOCK_STREAM else real.recv(1)


def test_a_machine_knows_only_the_names_and_interfaces_of_the_run(machines: Machines) -> None:
    machines.python(
        "n2",
        """
        import fcntl
        show(gethostname(), gethostbyname("n1"), gethostbyname("n2"), attempt(gethostbyname, "n3"))
        show(if_nameindex(), if_nametoindex("eth0"), inet_ntoa(fcntl.ioctl(socket(), 0x8915, b"eth0".ljust(40, b"\\0"))[20:24]))
        listener = socket(); listener.bind(("", 0x1234)); listener.listen()
        show([line.split()[1] for line in open("/proc/net/tcp")])
        """,
    )
    assert machines.run() == [
        "0.0 s: n2 10.0.0.1 10.0.0.2 [Errno -2] Name or service not known",
        "0.0 s: [(1, 'lo'), (2, 'eth0')] 2 10.0.0.2",
        "0.0 s: ['local_address', '00000000:1234']",
    ]


@pytest.mark.slow
def test_two_programs_of_a_machine_meet_at_a_unix_socket(machines: Machines) -> None:
    machines.python(
        "n1",
        """
        listener = socket(AF_UNIX); listener.bind("/tmp/s"); listener.listen()
        peer = socket(fileno=listener._accept()[0])
        peer.send(peer.recv(9).upper())
        """,
    )
    client = "time.sleep(1); peer = socket(AF_UNIX); show(attempt(peer.connect, '/tmp/s') or (peer.send(b'a'), peer.recv(9)))"
    machines.python("n1", client)
    assert machines.run() == ["1.0 s: (1, b'A')"]
    machines.python("n2", client)
    assert machines.run() == ["1.0 s: ENOENT"]
