"""Listing the sockets on which programs listen."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Callable

import pytest

from rashomon.harness.clusters.executables.listening_ports import Listener, read_listeners, read_own_listeners


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize("read", [read_listeners, read_own_listeners])
def test_servers_are_listed_and_their_clients_are_not(read: Callable[[], list[Listener]]) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as client,
        socket.socket(type=socket.SOCK_DGRAM) as datagrams,
    ):
        datagrams.bind(("127.0.0.1", 0))
        listeners = read()
        listed = [
            Listener(bytes([127, 0, 0, 1]), own.getsockname()[1], os.fstat(own.fileno()).st_ino) in listeners
            for own in (server, client, datagrams)
        ]
    assert listed == [True, False, True]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_the_ports_of_the_machine_do_not_count_for_a_replica_that_has_not_entered_its_network() -> None:
    with socket.create_server(("127.0.0.1", 0)), subprocess.Popen(["cat"], stdin=subprocess.PIPE) as replica:
        assert read_listeners(replica.pid) == []
