"""Every pair of link faults, in the same direction and in opposite directions, on each kind of network."""

from __future__ import annotations

import itertools
import random
import select
import socket
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from typing import Any, NamedTuple

import pytest

from rashomon.common.fault_catalog import make_fault
from rashomon.faults.cluster import CLEAR, Link
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Fault, Injection
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork
from rashomon.harness.clusters.networks.wire_process import WireNetwork
from rashomon.simulation.simulator.event_loop import SECOND
from tests.faults.test_directions import cluster_on
from tests.harness.clusters.test_wire import ADDRESSES, BACK, THERE, WIRE, network
from tests.simulation.simulator.test_network import Lab
from tests.support.ports import free_port
from tests.support.proxy import accept, address_of, raw_upstream
from tests.support.tiers import first_is_fast
from tests.support.wired import require_networks

MESSAGE = bytes(200)
DELAY_SECONDS = 0.1
"""How long `latency` and `slow` each delay `MESSAGE`."""
FAULTS: dict[str, tuple[str, dict[str, Any]]] = {
    "latency": ("latency", {"latency_ms": 100, "jitter_ms": 0}),
    "slow": ("slow", {"rate_bytes_per_second": 2000}),
    "drop": ("partition", {}),
    "refuse": ("partition", {"block": "refuse"}),
    "reset": ("reset", {}),
    "reset response": ("lose-response", {"share": 1}),
    "drop response": ("lose-response", {"share": 1, "connection": "hang"}),
    "some responses": ("lose-response", {"share": 0.1}),
    "some resets": ("reset", {"share": 0.1}),
    "loss": ("packet-loss", {"share": 1}),
    "duplicate": ("packet-duplicate", {"share": 1, "within_ms": 10}),
    "reorder": ("packet-reorder", {"share": 0.5, "late_ms": 10}),
}
PROXY_FAULTS = list(FAULTS)[:7]


class Flow(NamedTuple):
    """The data that travels along `data`, on a connection that was opened along `connection`."""

    connection: Link
    data: Link


FLOWS = [Flow(*links) for links in itertools.product((THERE, BACK), repeat=2)]


class DirectedFault(NamedTuple):
    """One of `FAULTS`, with `link` as its options `from` and `to`."""

    kind: str
    link: Link

    def may_stop(self, flow: Flow) -> bool:
        if "response" in self.kind:
            return flow == (self.link, self.link.reverse)
        if self.kind == "refuse":
            return self.link in flow
        return self.kind in ("drop", "loss", "reset", "some resets") and flow.data == self.link

    def stops(self, flow: Flow) -> bool:
        is_reset_request = self.kind == "reset" and flow.data == flow.connection
        return self.may_stop(flow) and not self.kind.startswith("some") and not is_reset_request


def pairs_with(kind: str, kinds: Sequence[str] = tuple(FAULTS)) -> Iterator[list[DirectedFault]]:
    for other, link in itertools.product(kinds[kinds.index(kind) :], (THERE, BACK)):
        yield [DirectedFault(kind, THERE), DirectedFault(other, link)]


def inject_all(context: FaultContext, faults: Sequence[DirectedFault]) -> list[tuple[Fault, Injection]]:
    injected = []
    for number, (kind, link) in enumerate(faults):
        name, options = FAULTS[kind]
        fault = make_fault(name, {"from": link.source, "to": link.target, **options})
        injected.append((fault, fault.inject(context, number, random.Random(1))))
    return injected


def delay_of(flow: Flow, faults: Sequence[DirectedFault]) -> float:
    return DELAY_SECONDS * len({kind for kind, link in faults if link == flow.data} & {"latency", "slow"})


def check_arrivals(seconds_by_flow: dict[Flow, float], faults: Sequence[DirectedFault]) -> None:
    for flow in FLOWS:
        if flow in seconds_by_flow:
            assert not any(fault.stops(flow) for fault in faults), (faults, flow)
            assert seconds_by_flow[flow] >= 0.95 * delay_of(flow, faults), (faults, flow)
        else:
            assert any(fault.may_stop(flow) for fault in faults), (faults, flow)


def simulated_context(lab: Lab) -> FaultContext:
    cluster = cluster_on(lab.network)
    cluster.ping = lambda link, seconds: lab.network.ping(link, seconds, "up")
    return FaultContext.for_cluster(cluster, follows_data=True)


def simulated_arrivals(faults: Sequence[DirectedFault]) -> dict[Flow, float]:
    seconds_by_flow: dict[Flow, float] = {}
    for flow in FLOWS:
        lab = Lab()
        inject_all(simulated_context(lab), faults)
        directions = lab.network.requests if flow.data == flow.connection else lab.network.responses

        def arrive(flow: Flow, lab: Lab, text: bytes) -> None:
            seconds_by_flow.setdefault(flow, lab.loop.now / SECOND)

        lab.network.send(directions[flow.connection], "note", MESSAGE, arrive, flow, lab)
        lab.run(1000)
    return seconds_by_flow


@pytest.mark.slow
@pytest.mark.parametrize("kind", first_is_fast(FAULTS))
def test_both_faults_act_in_the_simulator(kind: str) -> None:
    for faults in pairs_with(kind):
        seconds_by_flow = simulated_arrivals(faults)
        check_arrivals(seconds_by_flow, faults)
        for flow, seconds in seconds_by_flow.items():
            assert seconds < delay_of(flow, faults) + DELAY_SECONDS / 2, (faults, flow)


def check_evidence(context: FaultContext, faults: Sequence[DirectedFault]) -> None:
    """Assert that at least one fault is verified, and that neither a fault nor its healing is reported as a failure."""
    injected = inject_all(context, faults)
    evidence = [fault.verify(context, injection) for fault, injection in injected]
    assert {result.effective for result in evidence} - {None} == {True}, (faults, evidence)
    for fault, injection in injected:
        fault.heal(context, injection)
        assert fault.verify_healed(context, injection).effective is not False, faults


@pytest.mark.long
@pytest.mark.parametrize("kind", FAULTS)
def test_overlapping_faults_are_verified_in_the_simulator(kind: str) -> None:
    for faults in pairs_with(kind):
        check_evidence(simulated_context(Lab()), faults)
        check_evidence(simulated_context(Lab()), faults[::-1])


@pytest.mark.parametrize("is_cut", [True, False])
def test_opposite_partitions_are_verified_only_if_the_links_are_cut(is_cut: bool) -> None:
    lab = Lab()
    context = simulated_context(lab)
    injected = inject_all(context, [DirectedFault("drop", THERE), DirectedFault("drop", BACK)])
    if not is_cut:
        lab.network.apply({THERE: CLEAR, BACK: CLEAR})
    assert [fault.verify(context, injection).effective for fault, injection in injected] == [is_cut, is_cut]


def test_the_delay_of_a_latency_does_not_verify_a_bandwidth_limit() -> None:
    lab = Lab()
    context = simulated_context(lab)
    _, (slow, injection) = inject_all(context, [DirectedFault("latency", THERE), DirectedFault("slow", THERE)])
    lab.network.apply({THERE: context.links.state(THERE, without=injection.number)})
    assert slow.verify(context, injection).effective is False


# ---- real connections

Connect = Callable[[Link], tuple[socket.socket, socket.socket]]
"""Opens a connection along a link, and returns the sockets of its source and its target."""


def real_arrivals(links: Any, connect: Connect, faults: Sequence[DirectedFault]) -> dict[Flow, float]:
    with ExitStack() as stack:
        senders = []
        flow_by_receiver = {}
        for flow in FLOWS:
            ends = [stack.enter_context(end) for end in connect(flow.connection)]
            sender, receiver = ends if flow.data == flow.connection else reversed(ends)
            senders.append(sender)
            flow_by_receiver[receiver] = flow
        stack.callback(links.clear)
        inject_all(FaultContext.for_cluster(cluster_on(links), follows_data=True), faults)
        for receiver, flow in flow_by_receiver.items():
            if any("response" in fault.kind and fault.may_stop(flow) for fault in faults):
                with suppress(ConnectionError):
                    receiver.sendall(b"?")  # only data that follows a request is a response
        if isinstance(links, WireNetwork):
            # The forwarder may respond to the first call before it reads the requests, but not to the second.
            links.packets_hit()
            links.packets_hit()
        began = time.monotonic()
        for sender in senders:
            with suppress(ConnectionError):
                sender.sendall(MESSAGE)
        seconds_by_flow = {}
        while flow_by_receiver:
            may_end = all(any(fault.may_stop(flow) for fault in faults) for flow in flow_by_receiver.values())
            ready, _, _ = select.select(flow_by_receiver, [], [], 2 * DELAY_SECONDS if may_end else 10)
            if not ready:
                break
            flow = flow_by_receiver.pop(ready[0])
            with suppress(ConnectionError):
                if ready[0].recv(len(MESSAGE)):
                    seconds_by_flow[flow] = time.monotonic() - began
        return seconds_by_flow


@pytest.fixture
def wire() -> Iterator[Any]:
    require_networks()
    with network(sys.executable, "-I", str(WIRE), ADDRESSES) as created:
        yield created


@pytest.mark.long
@pytest.mark.parametrize("kind", FAULTS)
def test_both_faults_act_in_the_packet_forwarder(wire: Any, kind: str) -> None:
    def connect(link: Link) -> tuple[socket.socket, socket.socket]:
        with wire._socket_in(link.target) as listener:
            listener.listen()
            return wire.connect(link.source, (link.target, listener.getsockname()[1]), 10.0), accept(listener)

    for faults in pairs_with(kind):
        check_arrivals(real_arrivals(wire, connect, faults), faults)


@pytest.mark.long
@pytest.mark.parametrize("kind", FAULTS)
def test_overlapping_faults_are_verified_in_the_packet_forwarder(wire: Any, kind: str) -> None:
    for faults in pairs_with(kind):
        check_evidence(FaultContext.for_cluster(cluster_on(wire), follows_data=True), faults)


@pytest.mark.long
@pytest.mark.parametrize("kind", PROXY_FAULTS)
def test_both_faults_act_in_proxies(process: Any, kind: str) -> None:
    ports = {THERE: free_port(), BACK: free_port()}
    with raw_upstream() as listener:

        def connect(link: Link) -> tuple[socket.socket, socket.socket]:
            caller = socket.create_connection(("127.0.0.1", ports[link]), 10.0)
            callee = accept(listener)
            caller.sendall(b"?")
            assert callee.recv(1) == b"?"
            return caller, callee

        places = {link: ProxyAddress(f"127.0.0.1:{port}", address_of(listener)) for link, port in ports.items()}
        with closing(ToxiproxyNetwork(process.api.host, process.api.port, places)) as proxies:
            proxies.create()
            for faults in pairs_with(kind, PROXY_FAULTS):
                check_arrivals(real_arrivals(proxies, connect, faults), faults)
