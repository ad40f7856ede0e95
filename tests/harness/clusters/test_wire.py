"""The network of a wired cluster: what its rules do to connections between two members."""

from __future__ import annotations

import json
import os
import pwd
import select
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from rashomon.faults.cluster import CLEAR, Condition, Link, Mode
from rashomon.harness.clusters.executables.wire import ECHO_PORT
from rashomon.harness.clusters.networks.exchange_watch import Hold
from rashomon.harness.clusters.networks.wire_process import EXECUTABLES_DIRECTORY, WireNetwork
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

WIRE = EXECUTABLES_DIRECTORY / "wire.py"
NEIGHBORS = ("sql_text", "redis_commands", "statements", "exchanges", "late_requests", "packet_log")
# An ordinary user may have no access to the directory of these files, so the program contains their text.
WIRE_PROGRAM = f"""
import sys, types
for name, source in {[(name, WIRE.with_stem(name).read_text("utf-8")) for name in NEIGHBORS]!a}:
    module = sys.modules[name] = types.ModuleType(name)
    exec(source, vars(module))
exec({WIRE.read_text("utf-8")!r}, {{"__name__": "__main__", "__package__": None, "__file__": "wire.py"}})
"""
ADDRESSES = '{"n1": "10.77.0.1", "n2": "10.77.0.2"}'
THERE, BACK = Link("n1", "n2"), Link("n2", "n1")


@contextmanager
def network(*command: str) -> Iterator[WireNetwork]:
    requests, standard_input = socket.socketpair()
    with requests, subprocess.Popen(command, stdin=standard_input.fileno(), stdout=subprocess.PIPE) as process:
        standard_input.close()
        assert process.stdout
        namespaces = json.loads(process.stdout.readline())["namespaces"]
        try:
            created = WireNetwork(process, requests, json.loads(ADDRESSES), (THERE, BACK))
            created.enter = [str(process.pid), str(namespaces["n1"])]  # type: ignore[attr-defined]
            yield created
        finally:
            requests.close()
            assert process.wait(10) == 0


@pytest.fixture(scope="module")
def wire() -> Iterator[WireNetwork]:
    require_networks()
    with network(sys.executable, "-I", str(WIRE), ADDRESSES) as created:
        yield created


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "outcome", "min_seconds"),
    [
        (CLEAR, "ok", 0.0),
        (Condition(Mode.DROP), "timeout", 0.5),
        (Condition(Mode.DROP, "requests"), "timeout", 0.5),
        (Condition(Mode.DROP, "responses"), "timeout", 0.5),
        (Condition(Mode.REFUSE), "refused", 0.0),
        (Condition(Mode.RESET), "closed", 0.0),
        (Condition(Mode.RESET_RESPONSE), "closed", 0.0),
        (Condition(Mode.DROP_RESPONSE), "timeout", 0.5),
        (Condition(Mode.LATENCY, "requests", latency_ms=50), "ok", 0.05),
        (Condition(Mode.LATENCY, latency_ms=50), "ok", 0.1),
        (Condition(Mode.SLOW, rate_bytes_per_second=2000), "ok", 0.1),
    ],
    ids=str,
)
def test_a_condition_affects_its_link_alone(
    wire: WireNetwork, condition: Condition, outcome: str, min_seconds: float
) -> None:
    wire.apply({THERE: condition})
    ping = wire.ping(THERE, 10.0 if outcome == "ok" else 0.5)
    assert ping.outcome == outcome
    assert ping.seconds >= min_seconds
    assert wire.ping(BACK, 10.0).outcome == "ok"
    wire.clear()
    assert wire.ping(THERE, 10.0).outcome == "ok"


@pytest.mark.slow
def test_the_harness_can_connect_from_a_member(wire: WireNetwork) -> None:
    with wire.connect("n1", ("n2", ECHO_PORT), 10.0) as connection:
        connection.sendall(b"hello")
        assert connection.recv(100) == b"hello"
        assert connection.getpeername() == ("10.77.0.2", ECHO_PORT)
    with pytest.raises(ConnectionRefusedError):
        wire.connect("n1", ("n2", 1), 10.0)
    wire.apply({THERE: Condition(Mode.DROP)})
    with pytest.raises(TimeoutError):
        wire.connect("n1", ("n2", ECHO_PORT), 0.1)
    wire.clear()


@pytest.mark.slow
def test_a_share_of_the_requests_is_reset(wire: WireNetwork) -> None:
    wire.apply({THERE: Condition(Mode.RESET, share=0.5)})
    outcomes = [wire.ping(THERE, 10.0).outcome for _ in range(60)]
    wire.clear()
    assert set(outcomes) == {"ok", "closed"}


@contextmanager
def connected(wire: WireNetwork) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yield both ends of a connection from n1 to n2."""
    with wire._socket_in("n2") as listener:
        listener.listen()
        with wire.connect("n1", ("n2", listener.getsockname()[1]), 10.0) as caller, listener.accept()[0] as callee:
            callee.settimeout(10.0)
            yield caller, callee


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Mode.RESET_RESPONSE, Mode.DROP_RESPONSE])
def test_a_request_arrives_and_its_response_never_does(wire: WireNetwork, mode: Mode) -> None:
    before = wire.packets_hit().get("n1->n2", {}).get("responses lost", 0)
    wire.apply({THERE: Condition(mode)})
    with connected(wire) as (caller, callee):
        callee.sendall(b"greeting")
        assert caller.recv(100) == b"greeting", "data that follows no request is not a response"
        caller.sendall(b"commit")
        assert callee.recv(100) == b"commit"
        callee.sendall(b"done")
        if mode is Mode.DROP_RESPONSE:
            assert select.select([caller], [], [], 0.1)[0] == []
            wire.clear()
        for end in (caller, callee):
            with pytest.raises(ConnectionResetError):
                end.recv(100)
    wire.clear()
    assert wire.packets_hit()["n1->n2"]["responses lost"] == before + 1


@pytest.mark.slow
@pytest.mark.parametrize("how", ["deliver", "reset"])
@pytest.mark.parametrize("part", ["request", "response"])
def test_the_chosen_message_is_held_back_until_it_is_delivered_or_lost(wire: WireNetwork, part: str, how: Any) -> None:
    ping, get = b"*1\r\n$4\r\nPING\r\n", b"*2\r\n$3\r\nGET\r\n$6\r\nsecret\r\n"
    with connected(wire) as (caller, callee), closing(wire.watch_exchanges()) as watch:
        watch.restart(Hold([THERE], part, "GET", 2))
        transfers = [(caller, callee, get), (callee, caller, b"1"), (caller, callee, ping), (callee, caller, b"2")]
        transfers += [(caller, callee, get), (callee, caller, b"3")][: 1 + (part == "response")]
        for sender, receiver, data in transfers[:-1]:
            sender.sendall(data)
            assert receiver.recv(100) == data
        sender, receiver, data = transfers[-1]
        sender.sendall(data)
        assert select.select([receiver], [], [], 0.05)[0] == []
        wait_for(lambda: watch.exchanges()[-1].is_held)
        assert [seen.text for seen in watch.exchanges()] == ["GET", "PING", "GET"]
        assert watch.release(how) == len(data)
        if how == "deliver":
            assert receiver.recv(100) == data
        else:
            for end in (caller, callee):
                with pytest.raises(ConnectionResetError):
                    end.recv(100)


def test_several_messages_are_held_and_released_by_name(wire: WireNetwork) -> None:
    get = b"*2\r\n$3\r\nGET\r\n$1\r\nx\r\n"
    with connected(wire) as first, connected(wire) as second, closing(wire.watch_exchanges()) as watch:
        watch.restart(Hold([THERE], "request", "GET", 1, "first"), Hold([THERE], "request", "GET", 2, "second"))
        first[0].sendall(get)
        wait_for(lambda: len(watch.exchanges()) == 1)
        second[0].sendall(get)
        wait_for(lambda: [seen.hold for seen in watch.exchanges()] == ["first", "second"])
        assert len({seen.connection for seen in watch.exchanges()}) == 2
        assert watch.release("deliver", "second") == len(get)
        assert second[1].recv(100) == get
        assert select.select([first[1]], [], [], 0)[0] == []
        watch.restart()
        assert first[1].recv(100) == get


def test_a_held_message_whose_sender_gives_up_is_marked(wire: WireNetwork) -> None:
    with connected(wire) as (caller, _), closing(wire.watch_exchanges()) as watch:
        watch.restart(Hold([THERE], "request", "", 1))
        caller.sendall(b"message")
        wait_for(lambda: [(seen.is_held, seen.is_abandoned) for seen in watch.exchanges()] == [(True, False)])
        caller.close()
        wait_for(lambda: watch.exchanges()[0].is_abandoned)


def test_a_poll_counts_only_on_a_connection_with_other_messages(wire: WireNetwork) -> None:
    with connected(wire) as worker, connected(wire) as request, closing(wire.watch_exchanges()) as watch:

        def exchange(ends: Any, command: bytes) -> None:
            ends[0].sendall(b"*1\r\n$4\r\n%s\r\n" % command)
            ends[1].sendall(ends[1].recv(100))
            ends[0].recv(100)

        watch.restart()
        exchange(worker, b"LPOP")
        watch.restart(background=[(seen.link, seen.statement.shape) for seen in watch.exchanges()])
        for ends, command in ((worker, b"LPOP"), (request, b"PING"), (request, b"INCR"), (request, b"LPOP")):
            exchange(ends, command)
        assert [seen.text for seen in watch.exchanges()] == ["INCR", "LPOP"]


@pytest.mark.slow
def test_a_share_of_the_responses_is_lost(wire: WireNetwork) -> None:
    wire.apply({THERE: Condition(Mode.RESET_RESPONSE, share=0.5)})
    outcomes = (wire.ping(THERE, 10.0).outcome for _ in range(100))
    assert "ok" in outcomes and "closed" in outcomes
    wire.clear()


SEND = """
import socket, sys
sys.path.insert(0, sys.argv[1])
from inside import enter
enter(int(sys.argv[2]), int(sys.argv[3]))
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
    for _ in range(5):
        sender.sendto(b"hello", ("10.77.0.2", 4000))
"""


@pytest.mark.long
def test_the_packets_of_the_members_are_counted_by_link_and_pings_are_not(wire: WireNetwork) -> None:
    enter: list[str] = wire.enter  # type: ignore[attr-defined]
    for condition, what in ((Condition(Mode.DROP), "lost"), (Condition(Mode.LATENCY, latency_ms=1), "delayed")):
        before = wire.packets_hit().get("n1->n2", {}).get(what, 0)
        wire.apply({THERE: condition})
        wire.ping(THERE, 0.2)
        wire.probe_delivery(THERE, 10)
        subprocess.run([sys.executable, "-c", SEND, WIRE.parent, *enter], check=True, timeout=60)
        wire.clear()
        assert wire.packets_hit()["n1->n2"][what] == before + 5


@pytest.fixture
def as_ordinary_user() -> Callable[..., list[str]]:
    """Return the command that runs a Python script as a non-root user.

    The command gets a private /dev/net/tun that all users can open, as they can on most machines.
    """
    require_networks()
    if os.geteuid() != 0:
        return lambda *command: ["/usr/bin/python3", *command]
    if not Path("/usr/bin/python3").exists() or shutil.which("setpriv") is None:
        pytest.skip("needs `setpriv` and a Python that everybody may run")
    nobody = pwd.getpwnam("nobody")
    user = ["setpriv", f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups"]
    own_device = 'mount -t tmpfs none /dev/net; mknod -m 666 /dev/net/tun c 10 200; exec "$@"'
    return lambda *command: ["unshare", "--mount", "sh", "-ec", own_device, "sh", *user, "/usr/bin/python3", *command]


@pytest.mark.slow
def test_an_ordinary_user_can_create_the_network(as_ordinary_user: Callable[..., list[str]]) -> None:
    with network(*as_ordinary_user("-I", "-c", WIRE_PROGRAM, ADDRESSES)) as created:
        assert created.ping(THERE, 10.0).outcome == "ok"
        created.apply({THERE: Condition(Mode.REFUSE)})
        assert created.ping(THERE, 10.0).outcome == "refused"


CONNECT = """
import socket, sys
for neighbor in ("private_files", "process_numbers", "shared_mounts"):
    sys.modules[neighbor] = sys  # `enter` needs none of them
inside = {"__name__": "inside", "__package__": None, "__file__": "inside.py"}
exec(sys.argv[1], inside)
inside["enter"](int(sys.argv[2]), int(sys.argv[3]))
print(socket.create_connection(("10.77.0.2", 80), 10).recv(100).decode())
"""


@pytest.mark.long
def test_connections_to_a_replica_that_runs_elsewhere_are_handed_over(
    as_ordinary_user: Callable[..., list[str]],
) -> None:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    wire = as_ordinary_user("-I", "-c", WIRE_PROGRAM, ADDRESSES, f"forwarder={theirs.fileno()}")
    with (
        ours,
        subprocess.Popen(wire, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[theirs.fileno()]) as network,
    ):
        theirs.close()
        assert network.stdout
        namespace = json.loads(network.stdout.readline())["namespaces"]["n1"]
        inside = WIRE.with_name("inside.py").read_text("utf-8")
        client = as_ordinary_user("-I", "-c", CONNECT, inside, str(network.pid), str(namespace))
        with subprocess.Popen(client, stdout=subprocess.PIPE, text=True) as process:
            ours.settimeout(10)
            message, descriptors, _, _ = socket.recv_fds(ours, 100, 1)
            assert message == b"n2 80"
            with socket.socket(fileno=descriptors[0]) as listener:
                connection, _ = listener.accept()
                with connection:
                    connection.send(b"from outside")
            assert process.communicate(timeout=10)[0] == "from outside\n"
        # Without the forwarder, no connection would be accepted. So the network shuts down, which a run detects.
        ours.close()
        assert network.wait(10) == 1
