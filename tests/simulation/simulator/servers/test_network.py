"""The conditions of a link affect TCP connections between machines as they would in Linux."""

from __future__ import annotations

import random

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import CLEAR, Condition, Link, Mode, PacketFaults
from tests.faults.test_directions import N1_TO_N2, OPENERS, cluster_on, inject
from tests.simulation.simulator.servers.support import Machines

ECHO = """
    peer = accept(80)
    while isinstance(data := attempt(peer.recv, 1 << 20), bytes) and data:
        attempt(peer.sendall, data)
    time.sleep(0.2)
    show("n2 ends with", data)
"""
REQUEST = """
    peer = connect("n2", 80)
    time.sleep(0.9)
    peer.send(b"x")
    show(attempt(peer.recv, 9))
    time.sleep(1000)
"""


def request_under(machines: Machines, condition: Condition, seconds: float = 4) -> list[str]:
    """Set the condition on an open connection, which then carries a request at 1 s."""
    machines.python("n2", ECHO)
    machines.python("n1", REQUEST)
    assert machines.run(0.5) == []
    machines.set_link("n1", "n2", condition)
    return machines.run(seconds)


def test_latency_delays_both_directions(machines: Machines) -> None:
    assert request_under(machines, Condition(Mode.LATENCY, latency_ms=400)) == ["1.8 s: b'x'"]


@pytest.mark.slow
def test_after_a_partition_data_arrives_with_the_next_retransmission(machines: Machines) -> None:
    assert request_under(machines, Condition(Mode.DROP)) == []
    machines.set_link("n1", "n2", CLEAR)
    assert machines.run() == ["7.2 s: b'x'"]  # 0.2 + 0.4 + 0.8 + 1.6 + 3.2 s after the request


@pytest.mark.slow
def test_a_connection_times_out_after_a_quarter_of_an_hour(machines: Machines) -> None:
    (line,) = request_under(machines, Condition(Mode.DROP), 1000)
    assert line.startswith("92") and line.endswith("ETIMEDOUT")


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Mode.RESET, Mode.REFUSE, Mode.RESET_RESPONSE])
def test_a_request_fails_with_a_reset(machines: Machines, mode: Mode) -> None:
    assert request_under(machines, Condition(mode))[0] == "1.0 s: ECONNRESET"


@pytest.mark.slow
def test_a_dropped_response_never_arrives(machines: Machines) -> None:
    assert request_under(machines, Condition(Mode.DROP_RESPONSE)) == []
    machines.set_link("n1", "n2", CLEAR)
    assert machines.run(100) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mode", "expected"), [(Mode.DROP, "127.1 s: ETIMEDOUT"), (Mode.REFUSE, "0.1 s: ECONNREFUSED")]
)
def test_connecting_over_a_cut_link(machines: Machines, mode: Mode, expected: str) -> None:
    machines.set_link("n1", "n2", Condition(mode))
    machines.python("n2", ECHO)
    machines.python("n1", "show(attempt(connect, 'n2', 80))")
    assert machines.run(200) == [expected]


@pytest.mark.slow
def test_keepalive_ends_an_idle_connection_during_a_partition(machines: Machines) -> None:
    machines.python("n2", ECHO)
    machines.python(
        "n1",
        """
        peer = connect("n2", 80)
        peer.setsockopt(SOL_SOCKET, SO_KEEPALIVE, 1)
        for option, value in ((TCP_KEEPIDLE, 2), (TCP_KEEPINTVL, 1), (TCP_KEEPCNT, 3)):
            peer.setsockopt(IPPROTO_TCP, option, value)
        show(attempt(peer.recv, 9))
        """,
    )
    assert machines.run(9) == []
    machines.set_link("n1", "n2", Condition(Mode.DROP))
    assert machines.run() == ["13.1 s: ETIMEDOUT"]


@pytest.mark.slow
def test_a_kill_closes_connections(machines: Machines) -> None:
    machines.python("n2", ECHO)
    client = machines.python("n1", REQUEST)
    assert machines.run(2) == ["1.0 s: b'x'"]
    machines.site.machines["n1"].kill(client)
    assert machines.run() == ["2.2 s: n2 ends with b''"]


TRANSFER = """
    data = bytes(range(250)) * 400
    if gethostname() == "n1":
        peer = connect("n2", 80)
        for offset in range(0, len(data), 1000):
            peer.sendall(data[offset : offset + 1000])
            time.sleep(0.001)
    else:
        peer = accept(80)
        print(b"".join(iter(lambda: peer.recv(1 << 20), b"")) == data, round(time.monotonic() - start))
"""


@pytest.mark.slow
def test_a_stream_survives_lost_late_and_duplicated_packets(machines: Machines) -> None:
    machines.world.network.set_packet_faults({Link("n1", "n2"): PacketFaults(0.2, 0.2, 0.2, 50)})
    for name in ("n1", "n2"):
        machines.python(name, TRANSFER)
    assert [line.split()[0] for line in machines.run(100)] == ["True"]
    assert all(machines.world.network.counts()[fate].total() for fate in ("lost", "late", "duplicated"))


@pytest.mark.slow
def test_a_narrow_link_limits_the_rate(machines: Machines) -> None:
    machines.set_link("n1", "n2", Condition(Mode.SLOW, rate_bytes_per_second=20_000))
    for name in ("n1", "n2"):
        machines.python(name, TRANSFER)
    assert machines.run(100) == ["True 5"]


@pytest.mark.slow
def test_the_writes_of_a_burst_can_be_read_separately(machines: Machines) -> None:
    machines.python("n2", "peer = accept(80); show({peer.recv(9) for _ in range(20)} >= {b'a', b'ab'}); time.sleep(99)")
    source = """
        peer = connect("n2", 80)
        for _ in range(20):
            peer.send(b"a"); peer.send(b"b"); time.sleep(0.1)
    """
    machines.python("n1", source)
    (line,) = machines.run()
    assert line.endswith("True")


EXCHANGE = """
    me = gethostname()
    peer = connect("n1" if me == "n2" else "n2", 80) if me == "{opener}" else accept(80)
    time.sleep(1 - (time.monotonic() - start))
    attempt(peer.sendall, bytes(1000))
    data = b""
    while len(data) < 1000 and isinstance(part := attempt(peer.recv, 1000), bytes) and part:
        data += part
    show(me, len(data))
    time.sleep(1000)
"""


@pytest.mark.slow
@OPENERS
@pytest.mark.parametrize(
    ("name", "options", "arrivals"),
    [
        ("latency", {"latency_ms": 300, "jitter_ms": 0}, ["1.3 s: n1 1000", "1.3 s: n2 1000"]),
        ("latency", {**N1_TO_N2, "latency_ms": 300, "jitter_ms": 0}, ["1.0 s: n1 1000", "1.3 s: n2 1000"]),
        ("slow", {**N1_TO_N2, "rate_bytes_per_second": 2000}, ["1.0 s: n1 1000", "1.6 s: n2 1000"]),
        ("partition", {"shape": "one-way", "target": "n1"}, ["1.0 s: n1 1000"]),
        ("packet-loss", {**N1_TO_N2, "share": 1}, ["1.0 s: n1 1000"]),
    ],
)
def test_a_fault_affects_data_whichever_side_connected(machines, name, options, arrivals, opener):
    for machine in ("n1", "n2") if opener == "n2" else ("n2", "n1"):
        machines.python(machine, EXCHANGE.format(opener=opener))
    assert machines.run(0.5) == []
    inject(cluster_on(machines.world.network), name, options)
    assert sorted(machines.run(5)) == arrivals


@pytest.mark.slow
@OPENERS
@pytest.mark.parametrize(
    ("name", "options", "arrivals"),
    [
        ("partition", {"from": "n2", "to": "n1"}, ["1.3 s: n2 1000"]),
        ("reset", {"target": "n1", "share": 0.01}, ["1.0 s: n1 1000", "1.3 s: n2 1000"]),
        ("slow", {**N1_TO_N2, "rate_bytes_per_second": 10_000}, ["1.0 s: n1 1000", "1.4 s: n2 1000"]),
    ],
)
def test_latency_delays_the_data_that_another_fault_lets_pass(machines, name, options, arrivals, opener):
    for machine in ("n1", "n2") if opener == "n2" else ("n2", "n1"):
        machines.python(machine, EXCHANGE.format(opener=opener))
    assert machines.run(0.5) == []
    _, context, _ = inject(cluster_on(machines.world.network), name, options)
    make_fault("latency", {**N1_TO_N2, "latency_ms": 300, "jitter_ms": 0}).inject(context, 2, random.Random(1))
    assert sorted(machines.run(5)) == arrivals
