"""A fault affects the data from one replica to another whichever side connected.

`tests/simulation/simulator/servers/test_network.py` shows the same in virtual time.
"""

from __future__ import annotations

import random
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import CLIENT, Condition, Link, Mode, PacketFaults
from rashomon.faults.context import FaultContext
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.systems.by_name import system_of
from tests.faults.test_services import Project
from tests.harness.clusters.test_wire import ADDRESSES, BACK, THERE, WIRE, network
from tests.support.fake_cluster import FakeCluster
from tests.support.ports import free_port
from tests.support.proxy import accept, address_of, raw_upstream, receive, receives_anything
from tests.support.wired import require_networks

N1_TO_N2 = {"from": "n1", "to": "n2"}
LONG_LATENCY = {"latency_ms": 60_000, "jitter_ms": 0}
ONE_DIRECTION = {
    "latency": ("latency", {**N1_TO_N2, **LONG_LATENCY}),
    "slow": ("slow", {**N1_TO_N2, "rate_bytes_per_second": 1000}),
    "partition": ("partition", N1_TO_N2),
    "outgoing": ("partition", {"shape": "one-way", "target": "n1"}),
    "incoming": ("partition", {"shape": "one-way", "target": "n2", "direction": "incoming"}),
}
"""Faults that keep `MESSAGE` from reaching n2 within a test."""
MESSAGE = bytes(30_000)
OPENERS = pytest.mark.parametrize("opener", ["n1", "n2"])


def inject(cluster, name, options, follows_data=True):
    context = FaultContext.for_cluster(cluster, follows_data=follows_data)
    fault = make_fault(name, options)
    return fault, context, fault.inject(context, 1, random.Random(1))


def cluster_on(links):
    cluster = FakeCluster(2)
    cluster.network = links
    for method in ("ping", "set_packet_faults", "probe_delivery"):
        setattr(cluster, method, getattr(links, method, None))
    return cluster


def received_so_far(connection):
    """Return the bytes that arrive without a pause."""
    data = b""
    with suppress(ConnectionError):
        while receives_anything(connection, 0.05) and (part := connection.recv(65_536)):
            data += part
    return data


# ---- the packet forwarder and proxies


@pytest.fixture
def wire() -> Iterator:
    require_networks()
    with network(sys.executable, "-I", str(WIRE), ADDRESSES) as created:
        yield created


@pytest.fixture(params=["packet forwarder", "proxies"])
def connect(request, process):
    """A function that returns a cluster, and the sockets of n1 and n2 for a connection that `opener` has opened."""
    with ExitStack() as stack:

        def through_forwarder(link):
            wire = request.getfixturevalue("wire")
            listener = stack.enter_context(wire._socket_in(link.target))
            listener.listen()
            return wire, wire.connect(link.source, (link.target, listener.getsockname()[1]), 10.0), listener

        def through_proxy(link):
            listener = stack.enter_context(raw_upstream())
            ports = {THERE: free_port(), BACK: free_port()}
            places = {link: ProxyAddress(f"127.0.0.1:{port}", address_of(listener)) for link, port in ports.items()}
            proxies = stack.enter_context(closing(ToxiproxyNetwork(process.api.host, process.api.port, places)))
            proxies.create()
            return proxies, socket.create_connection(("127.0.0.1", ports[link]), 10.0), listener

        def open_connection(opener):
            through = through_proxy if request.param == "proxies" else through_forwarder
            links, caller, listener = through(THERE if opener == "n1" else BACK)
            ends = stack.enter_context(caller), stack.enter_context(accept(listener))
            return cluster_on(links), *(ends if opener == "n1" else reversed(ends))

        yield open_connection


@pytest.mark.slow
@OPENERS
@pytest.mark.parametrize("fault", ONE_DIRECTION)
def test_only_the_data_to_n2_is_held_up(connect, fault, opener):
    cluster, n1, n2 = connect(opener)
    inject(cluster, *ONE_DIRECTION[fault])
    n1.sendall(MESSAGE)
    n2.sendall(b"from n2")
    assert receive(n1, 7) == b"from n2"
    assert len(received_so_far(n2)) < len(MESSAGE)


@pytest.mark.slow
@OPENERS
def test_data_keeps_flowing_against_a_one_way_partition(connect, opener):
    cluster, n1, n2 = connect(opener)
    inject(cluster, *ONE_DIRECTION["outgoing"])
    for _ in range(100):  # more than TCP sends without acknowledgments
        n2.sendall(MESSAGE)
        assert receive(n1, len(MESSAGE)) == MESSAGE


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options"), [("reset", {"target": "n1"}), ("partition", {**N1_TO_N2, "block": "refuse"})]
)
def test_a_stream_without_requests_is_reset(connect, name, options):
    cluster, n1, n2 = connect("n2")
    inject(cluster, name, options)
    n1.sendall(b"a change")
    with pytest.raises(ConnectionResetError):
        n2.recv(100)


@pytest.mark.long
def test_packets_are_lost_only_on_their_way_to_n2(wire):
    inject(cluster_on(wire), "packet-loss", {**N1_TO_N2, "share": 1})
    assert wire.ping(THERE, 0.3).request_arrived is False
    assert wire.probe_delivery(BACK, 10).lost == 10
    with wire._socket_in("n1") as listener, pytest.raises(TimeoutError):
        listener.listen()
        wire.connect("n2", ("n1", listener.getsockname()[1]), 0.3)
    assert set(wire.packets_hit()) == {"n2->n1"}  # the reply to the SYN


MEASURED = [
    ("latency", {"latency_ms": 300, "jitter_ms": 0}, {"at least 600 ms"}),
    ("latency", {**N1_TO_N2, "latency_ms": 300, "jitter_ms": 0}, {"at least 300 ms"}),
    ("slow", {**N1_TO_N2, "rate_bytes_per_second": 1000}, {"at least 60 ms"}),
    ("partition", N1_TO_N2, {"timeout", "timeout after the request has arrived"}),
    ("partition", {**N1_TO_N2, "block": "refuse"}, {"refused", "closed after the request has arrived"}),
    ("reset", N1_TO_N2, {"closed"}),
    ("packet-loss", {**N1_TO_N2, "share": 0.9}, {None}),
]


@pytest.mark.long
@pytest.mark.parametrize(("name", "options", "expected"), MEASURED)
def test_the_evidence_covers_the_connections_of_both_sides(wire, name, options, expected):
    fault, context, injection = inject(cluster_on(wire), name, options)
    evidence = fault.verify(context, injection)
    assert evidence.effective, evidence
    assert [measurement["link"] for measurement in evidence.measurements] == ["n1->n2", "n2->n1"]
    assert {measurement.get("expected") for measurement in evidence.measurements} == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options", "actual"),
    [
        ("latency", {"latency_ms": 300, "jitter_ms": 0}, Condition(Mode.LATENCY, "requests", latency_ms=300)),
        ("latency", {**N1_TO_N2, "latency_ms": 300, "jitter_ms": 0}, Condition()),
        ("partition", N1_TO_N2, Condition()),
    ],
)
def test_a_fault_that_spares_responses_is_ineffective(name, options, actual):
    cluster = FakeCluster(2)
    fault, context, injection = inject(cluster, name, options)
    cluster.network.actual[BACK] = actual
    assert fault.verify(context, injection).effective is False


@pytest.mark.long
def test_a_one_way_partition_that_cuts_both_directions_is_ineffective(wire):
    fault, context, injection = inject(cluster_on(wire), "partition", N1_TO_N2)
    wire.apply({BACK: Condition(Mode.DROP)})
    assert fault.verify(context, injection).effective is False


# ---- links that keep their plain meaning


def test_a_client_or_a_service_waits_once_for_the_latency():
    delayed = Condition(Mode.LATENCY, "requests", latency_ms=60_000)
    for options, link in (
        ({"from": "n1", "to": "db"}, Link("n1", "db")),
        ({"from": CLIENT, "to": "n1"}, (CLIENT, "n1")),
    ):
        cluster = Project()
        inject(cluster, "latency", {**options, **LONG_LATENCY})
        assert cluster.network.impaired_links() == {link: delayed}


def test_a_service_as_the_target_is_delayed_in_both_directions():
    cluster = Project()
    inject(cluster, "latency", {"target": "db", **LONG_LATENCY})
    assert {condition.streams for condition in cluster.network.impaired_links().values()} == {"both"}


def test_a_fault_that_does_not_follow_data_affects_the_connections_that_one_side_opened():
    cluster = FakeCluster(2)
    inject(cluster, *ONE_DIRECTION["outgoing"], follows_data=False)
    assert cluster.network.impaired_links() == {THERE: Condition(Mode.DROP)}


def test_packet_faults_in_opposite_directions_add_up():
    cluster = FakeCluster(2)
    _, context, _ = inject(cluster, "packet-loss", {**N1_TO_N2, "share": 1})
    make_fault("packet-loss", {"from": "n2", "to": "n1", "share": 1}).inject(context, 2, random.Random(1))
    assert cluster.packet_faults[THERE] == cluster.packet_faults[BACK] == PacketFaults(lost=1.0)


@pytest.mark.slow
def test_runs_follow_the_data_unless_every_message_is_a_request(tmp_path):
    (tmp_path / "trial.yaml").write_text("systems: [redis, raft]")
    assert [system_of(case).traits.sends_data_in_responses for case in load_campaign(tmp_path / "trial.yaml")] == [
        True,
        False,
    ]
