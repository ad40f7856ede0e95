"""The network of a cluster on the embedded proxy server, with its own API and with that of a real Toxiproxy.

With `TOXIPROXY_URL` set, the tests that don't end the server run on the real one as well.
"""

from __future__ import annotations

import contextlib
import http.server
import itertools
import signal
import socket
import threading
from collections.abc import Callable, Iterator, Sequence

import pytest
from inline_snapshot import snapshot

from rashomon.faults.claims import combine_conditions
from rashomon.faults.cluster import CLEAR, Condition, Link, Mode, Network, NetworkError
from rashomon.faults.toxiproxy import ProxyAddress, ToxiproxyNetwork, wait_for_server
from tests.support.ports import free_port
from tests.support.proxy import (
    GIVE_UP_SECONDS,
    LIMIT_SECONDS,
    Api,
    Client,
    CountingUpstream,
    ProxyProcess,
    accept,
    address_of,
    eventually,
    raw_upstream,
    real_server,
    real_server_params,
    receive,
)
from tests.support.snapshots import matches, message_contains, message_matches, wording
from tests.support.tiers import first_is_fast

N1_N2, N2_N1, C_N1 = Link("n1", "n2"), Link("n2", "n1"), Link("client", "n1")
LINKS = (N1_N2, N2_N1, C_N1)

DROP = Condition(Mode.DROP)
REFUSE = Condition(Mode.REFUSE)
RESET = Condition(Mode.RESET)
LATENCY = Condition(Mode.LATENCY, "requests", latency_ms=50)
SLOW = Condition(Mode.SLOW, rate_bytes_per_second=50_000)


class UnbatchedNetwork(ToxiproxyNetwork):
    """Uses only the API of a real Toxiproxy, which changes one proxy with each call."""

    def create(self) -> None:
        super().create()
        self._can_apply = False


def addresses(upstream: str) -> dict[Link, ProxyAddress]:
    return {link: ProxyAddress(f"127.0.0.1:{free_port()}", upstream) for link in LINKS}


class NetworkLab:
    """A network, with helpers to observe its links as a client does."""

    def __init__(self, network: ToxiproxyNetwork, api: Api, places: dict[Link, ProxyAddress]) -> None:
        self.network = network
        self.api = api
        self.ports = {link: int(place.listen.rpartition(":")[2]) for link, place in places.items()}

    def ask(self, link: Link, expected: str = "ok") -> str:
        """Return the outcome of a request over the link. A short wait is enough for an expected timeout."""
        client = Client(self.ports[link], GIVE_UP_SECONDS if expected == "timeout" else LIMIT_SECONDS)
        try:
            return client.ask()
        finally:
            client.close()

    def expect(self, *outcomes: str) -> None:
        """Assert the outcomes of requests over all `LINKS`."""
        assert tuple(map(self.ask, LINKS, outcomes)) == outcomes

    def shown(self, link: Link) -> tuple[bool, set[tuple[str, str]]]:
        """Return whether the proxy is enabled, and its toxics as (type, stream)."""
        proxy = self.api.do("GET", f"/proxies/{link.source}-to-{link.target}")
        return proxy["enabled"], {(toxic["type"], toxic["stream"]) for toxic in proxy["toxics"]}


SERVERS = ["one tick", "one by one", *real_server_params()]


@contextlib.contextmanager
def open_lab(server: str, process: ProxyProcess, upstream: str) -> Iterator[NetworkLab]:
    api = real_server() if server == "real" else process.api
    assert api is not None
    places = addresses(upstream)
    network = (UnbatchedNetwork if server == "one by one" else ToxiproxyNetwork)(api.host, api.port, places)
    network.create()
    with contextlib.closing(network):
        yield NetworkLab(network, api, places)


@pytest.fixture(params=SERVERS)
def lab(request: pytest.FixtureRequest, process: ProxyProcess, upstream: CountingUpstream) -> Iterator[NetworkLab]:
    with open_lab(request.param, process, upstream.address) as lab:
        yield lab


@pytest.mark.slow
def test_the_network_names_its_server(lab: NetworkLab, process: ProxyProcess) -> None:
    if lab.api.port == process.port:
        assert lab.network.server_name == "Rashomon's embedded proxy (Toxiproxy API 2.12.0)"
    else:
        assert lab.network.server_name == f"Toxiproxy {lab.api.do('GET', '/version')['version']}"


@pytest.mark.slow
@pytest.mark.parametrize("alone", [LATENCY, SLOW, DROP], ids=str)
def test_latency_and_a_bandwidth_limit_share_a_stream(lab: NetworkLab, alone: Condition) -> None:
    with contextlib.closing(Client(lab.ports[N1_N2], LIMIT_SECONDS)) as client:
        lab.network.apply({N1_N2: alone})
        lab.network.apply({N1_N2: combine_conditions([LATENCY, SLOW])})
        assert lab.shown(N1_N2)[1] == {("latency", "upstream"), ("bandwidth", "upstream"), ("bandwidth", "downstream")}
        assert client.ask() == "ok"
        lab.network.apply({N1_N2: alone})
        lab.network.clear()
    assert lab.ask(N1_N2) == "ok"


NARROW = Condition(Mode.SLOW, "requests", rate_bytes_per_second=1_000)
BOTH = combine_conditions([LATENCY, NARROW])


@pytest.mark.slow
@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.parametrize("first", [LATENCY, NARROW], ids=["latency first", "slow first"])
@pytest.mark.parametrize(
    "remaining",
    [CLEAR, LATENCY, NARROW, combine_conditions([Condition(Mode.LATENCY, "requests", latency_ms=60), NARROW])],
    ids=["both end", "slow ends", "latency ends", "latency grows"],
)
def test_latency_with_slow_heals_while_data_is_queued(
    server: str, process: ProxyProcess, first: Condition, remaining: Condition
) -> None:
    data = bytes(range(250)) * 400  # 100 s at the limited rate
    with raw_upstream() as listener, open_lab(server, process, address_of(listener)) as lab:
        lab.network.apply({N1_N2: first})
        lab.network.apply({N1_N2: BOTH})
        with socket.create_connection(("127.0.0.1", lab.ports[N1_N2])) as sender, accept(listener) as receiver:
            sender.sendall(data)
            received = receive(receiver, 1)
            lab.network.apply({N1_N2: remaining})
            assert lab.network.tainted is None
            lab.network.clear()
            assert received + receive(receiver, len(data) - 1) == data


@pytest.mark.slow
def test_the_network_implements_its_contract(lab: NetworkLab) -> None:
    network: Network = lab.network
    assert network.conditions() == dict.fromkeys(LINKS, CLEAR)
    assert network.tainted is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "enabled", "toxics", "outcome"),
    [
        (CLEAR, True, set(), "ok"),
        (DROP, True, {("timeout", "upstream"), ("timeout", "downstream")}, "timeout"),
        (Condition(Mode.DROP, "requests"), True, {("timeout", "upstream")}, "timeout"),
        (Condition(Mode.DROP, "responses"), True, {("timeout", "downstream")}, "timeout"),
        (REFUSE, False, set(), "refused"),
        (RESET, True, {("reset_peer", "upstream"), ("reset_peer", "downstream")}, "reset"),
        (LATENCY, True, {("latency", "upstream")}, "ok"),
        (
            Condition(Mode.LATENCY, latency_ms=1000),
            True,
            {("latency", "upstream"), ("latency", "downstream")},
            "timeout",
        ),
        (SLOW, True, {("bandwidth", "upstream"), ("bandwidth", "downstream")}, "ok"),
    ],
    ids=lambda value: " ".join(sorted(map(str, value))) if isinstance(value, set) else str(value),
)
def test_a_condition_is_in_effect_after_apply_and_ends_after_clear(
    lab: NetworkLab, condition: Condition, enabled: bool, toxics: set[tuple[str, str]], outcome: str
) -> None:
    lab.network.apply({N1_N2: condition})
    assert lab.shown(N1_N2) == (enabled, toxics)
    assert lab.ask(N1_N2, outcome) == outcome
    assert lab.ask(N2_N1) == "ok"
    assert lab.network.conditions() == {N1_N2: condition, N2_N1: CLEAR, C_N1: CLEAR}
    lab.network.clear()
    assert lab.shown(N1_N2) == (True, set())
    assert lab.ask(N1_N2) == "ok"


def round_trip(conditions: Sequence[Condition]) -> list[Condition]:
    """Return a sequence in which each condition follows each other condition once."""
    walk = []
    for first, condition in enumerate(conditions):
        walk.append(condition)
        for other in conditions[first + 2 :]:
            walk += [other, condition]
    return [*walk, *reversed(conditions[:-1])]


def test_the_walk_contains_every_transition_once() -> None:
    conditions = [Condition(Mode.LATENCY, latency_ms=number) for number in range(1, 7)]
    walk = round_trip(conditions)
    assert sorted(map(str, itertools.pairwise(walk))) == sorted(map(str, itertools.permutations(conditions, 2)))


@pytest.mark.long
def test_every_condition_can_follow_every_other(lab: NetworkLab) -> None:
    conditions = [CLEAR, DROP, Condition(Mode.DROP, "requests"), REFUSE, RESET, LATENCY, SLOW]
    conditions += [Condition(Mode.LATENCY, latency_ms=20), Condition(Mode.SLOW, "responses", 0, 9)]
    for after in round_trip(conditions):
        lab.network.apply({C_N1: after})
        assert lab.network.conditions()[C_N1] == after
        enabled, toxics = lab.shown(C_N1)
        assert enabled == (after.mode is not Mode.REFUSE)
        assert len({stream for _, stream in toxics}) == len(toxics)
        assert bool(toxics) == (after.mode not in (Mode.CLEAR, Mode.REFUSE))


@pytest.mark.slow
def test_several_links_change_and_the_others_stay(lab: NetworkLab) -> None:
    lab.network.apply({C_N1: LATENCY})
    lab.network.apply({N1_N2: DROP, N2_N1: REFUSE})
    lab.network.apply({N1_N2: DROP, N2_N1: REFUSE})
    assert lab.network.conditions() == {N1_N2: DROP, N2_N1: REFUSE, C_N1: LATENCY}
    lab.expect("timeout", "refused", "ok")


def test_a_rate_is_never_zero(lab: NetworkLab) -> None:
    lab.network.apply({N1_N2: Condition(Mode.SLOW, "requests", rate_bytes_per_second=1)})
    toxics = lab.api.do("GET", "/proxies/n1-to-n2/toxics")
    assert [toxic["attributes"] for toxic in toxics] == [{"rate": 1}]


@pytest.mark.slow
def test_changes_by_another_client_are_corrected(lab: NetworkLab) -> None:
    lab.api.do("POST", "/proxies/n1-to-n2/toxics", {"type": "latency", "attributes": {"latency": 60_000}})
    lab.api.do("POST", "/proxies/n2-to-n1", {"enabled": False})
    lab.network.clear()
    lab.expect("ok", "ok", "ok")


@pytest.mark.slow
def test_a_link_without_a_proxy_is_an_error(lab: NetworkLab) -> None:
    with pytest.raises(NetworkError, check=message_contains(snapshot("no proxy for the link n7->n8"))):
        lab.network.apply({Link("n7", "n8"): DROP})


@pytest.mark.slow
def test_a_port_in_use_is_an_error_and_other_links_can_still_be_changed(lab: NetworkLab) -> None:
    lab.network.apply({N1_N2: REFUSE, N2_N1: REFUSE})
    with socket.create_server(("127.0.0.1", lab.ports[N1_N2])):
        with pytest.raises(NetworkError, match=f"127.0.0.1:{lab.ports[N1_N2]}.*in use"):
            lab.network.apply({N1_N2: CLEAR})
        lab.network.apply({N2_N1: CLEAR})
        assert lab.ask(N2_N1) == "ok"
    lab.network.clear()
    assert lab.ask(N1_N2) == "ok"


@pytest.mark.slow
def test_proxies_of_an_earlier_run_are_replaced_and_other_proxies_stay(
    process: ProxyProcess, upstream: CountingUpstream
) -> None:
    places = addresses(upstream.address)
    left = {"name": "n1-to-n2", "listen": places[N1_N2].listen, "upstream": upstream.address}
    other = {"name": "somebody-else", "upstream": upstream.address}
    process.api.do("POST", "/populate", [left, other])
    process.api.do("POST", "/proxies/n1-to-n2/toxics", {"type": "timeout"})
    process.api.do("POST", "/proxies/n1-to-n2", {"enabled": False})
    network = ToxiproxyNetwork("127.0.0.1", process.port, places)
    network.create()
    lab = NetworkLab(network, process.api, places)
    lab.expect("ok", "ok", "ok")
    network.close()
    assert list(process.api.do("GET", "/proxies")) == ["somebody-else"]
    process.api.do("DELETE", "/proxies/somebody-else")


@pytest.mark.long
@pytest.mark.parametrize("kind", [ToxiproxyNetwork, UnbatchedNetwork])
def test_networks_on_different_servers_are_independent(
    kind: Callable[..., ToxiproxyNetwork], upstream: CountingUpstream
) -> None:
    with contextlib.ExitStack() as stack:
        labs = []
        for _ in range(2):
            process = stack.enter_context(ProxyProcess())
            places = addresses(upstream.address)
            network = kind("127.0.0.1", process.port, places)
            network.create()
            stack.callback(network.close)
            labs.append(NetworkLab(network, process.api, places))

        def change(number: int) -> None:
            for _ in range(3):
                labs[number].network.apply(dict.fromkeys(LINKS, (DROP, REFUSE)[number]))
                labs[number].network.clear()
            labs[number].network.apply({N1_N2: (DROP, REFUSE)[number]})

        threads = [threading.Thread(target=change, args=(number,)) for number in (0, 1)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        labs[0].expect("timeout", "ok", "ok")
        labs[1].expect("refused", "ok", "ok")
        assert [lab.network.tainted for lab in labs] == [None, None]


class RestartableServer:
    """A server that can be killed, and restarted on its port."""

    def __init__(self) -> None:
        self.process = ProxyProcess(free_port())
        self.port = self.process.port
        self.restarts = 0

    def kill(self, number: signal.Signals = signal.SIGKILL) -> None:
        self.process.process.send_signal(number)
        if number is signal.SIGKILL:
            self.process.process.wait()

    def restart(self) -> None:
        self.kill()
        self.process.stop()
        self.process = ProxyProcess(self.port)
        self.restarts += 1


@pytest.fixture
def server() -> Iterator[RestartableServer]:
    server = RestartableServer()
    yield server
    server.process.stop()


class TestWatchdog:
    @pytest.fixture
    def places(self, upstream: CountingUpstream) -> dict[Link, ProxyAddress]:
        return addresses(upstream.address)

    @pytest.fixture
    def lab(
        self, server: RestartableServer, places: dict[Link, ProxyAddress], monkeypatch: pytest.MonkeyPatch
    ) -> Iterator[NetworkLab]:
        monkeypatch.setattr("rashomon.faults.toxiproxy.WATCH_SECONDS", 0.1)
        network = ToxiproxyNetwork("127.0.0.1", server.port, places, server.restart)
        network.create()
        network.apply({N1_N2: DROP, N2_N1: REFUSE})
        yield NetworkLab(network, server.process.api, places)
        network.close()

    def assert_as_before(self, lab: NetworkLab, server: RestartableServer) -> None:
        eventually(lambda: lab.network.tainted, "the run is tainted")
        eventually(lambda: lab.ask(C_N1) == "ok", "clear links are back")
        # This waits until the conditions are restored, which happens after the proxies are created.
        lab.network.conditions()
        lab.expect("timeout", "refused", "ok")
        assert lab.network.conditions() == {N1_N2: DROP, N2_N1: REFUSE, C_N1: CLEAR}
        assert "\n" not in (lab.network.tainted or "")

    @pytest.mark.long
    def test_a_server_that_ended_is_restarted_with_all_conditions(
        self, lab: NetworkLab, server: RestartableServer
    ) -> None:
        server.kill()
        self.assert_as_before(lab, server)
        assert server.restarts == 1
        # The connection is reset if the watchdog had a request in flight.
        assert matches(snapshot("connection (refused|reset by peer)"), lab.network.tainted or "")

    @pytest.mark.long
    def test_lost_proxies_are_created_again_without_a_restart(self, lab: NetworkLab, server: RestartableServer) -> None:
        for link in LINKS:
            lab.api.do("DELETE", f"/proxies/{link.source}-to-{link.target}")
        self.assert_as_before(lab, server)
        assert server.restarts == 0

    @pytest.mark.long
    def test_a_change_does_not_wait_for_the_watchdog(self, lab: NetworkLab, server: RestartableServer) -> None:
        server.kill()
        lab.network.apply({C_N1: DROP})
        assert server.restarts == 1
        lab.expect("timeout", "refused", "timeout")
        assert lab.network.tainted

    @pytest.fixture
    def impatient(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("rashomon.faults.toxiproxy.PROBE_SECONDS", 0.5)

    @pytest.mark.long
    @pytest.mark.usefixtures("impatient")
    def test_a_server_that_hangs_is_restarted(self, lab: NetworkLab, server: RestartableServer) -> None:
        server.kill(signal.SIGSTOP)
        self.assert_as_before(lab, server)
        assert server.restarts == 1
        assert snapshot("did not respond") in wording(lab.network.tainted or "")

    @pytest.mark.slow
    def test_without_a_way_to_restart_a_change_fails_with_one_sentence(
        self, server: RestartableServer, places: dict[Link, ProxyAddress]
    ) -> None:
        network = ToxiproxyNetwork("127.0.0.1", server.port, places)
        network.create()
        server.kill()
        with pytest.raises(
            NetworkError,
            check=message_matches(snapshot(r"connection refused.*Rashomon has no way to restart the server")),
        ):
            network.apply({N1_N2: DROP})
        assert network.tainted
        network.close()

    @pytest.mark.slow
    def test_a_failed_restart_is_reported_in_one_sentence(
        self, server: RestartableServer, places: dict[Link, ProxyAddress]
    ) -> None:
        def fail() -> None:
            raise OSError("no more processes")

        network = ToxiproxyNetwork("127.0.0.1", server.port, places, fail)
        network.create()
        server.kill()
        with pytest.raises(NetworkError, check=message_contains(snapshot("can't be restarted: no more processes"))):
            network.apply({N1_N2: DROP})
        network.close()

    def test_closing_leaves_no_thread(self, process: ProxyProcess, places: dict[Link, ProxyAddress]) -> None:
        before = set(threading.enumerate())
        network = ToxiproxyNetwork("127.0.0.1", process.port, places)
        network.create()
        assert set(threading.enumerate()) > before
        network.close()
        assert set(threading.enumerate()) <= before


class TestOtherServers:
    """HTTP servers that are not Toxiproxy, or that fail."""

    @contextlib.contextmanager
    def stranger(self, status: int, body: bytes) -> Iterator[int]:
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *arguments: object) -> None:
                pass

        with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
            thread = threading.Thread(target=server.serve_forever, args=(0.02,))
            thread.start()
            try:
                yield server.server_port
            finally:
                server.shutdown()
                thread.join()

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("status", "body", "sentence"),
        first_is_fast(
            [
                (200, b"<html>", snapshot("not a Toxiproxy server: 200 <html>")),
                (
                    500,
                    b'{"error": "out of order", "status": 500}',
                    snapshot("failed at GET /version: 500 out of order"),
                ),
                (404, b"nothing here", snapshot("rejected GET /version: 404 nothing here")),
            ]
        ),
    )
    def test_creating_fails_with_one_sentence(self, status: int, body: bytes, sentence: str) -> None:
        with self.stranger(status, body) as port:
            network = ToxiproxyNetwork("127.0.0.1", port, addresses("127.0.0.1:9"))
            with pytest.raises(NetworkError, check=message_matches(sentence)):
                network.create()


@pytest.mark.slow
def test_waiting_for_a_server_returns_its_version(process: ProxyProcess) -> None:
    assert wait_for_server("127.0.0.1", process.port, 5) == "2.12.0"


@pytest.mark.slow
def test_waiting_for_a_server_times_out() -> None:
    with pytest.raises(NetworkError, check=message_matches(snapshot(r"gave up after 0\.1 s"))):
        wait_for_server("127.0.0.1", free_port(), 0.1)
