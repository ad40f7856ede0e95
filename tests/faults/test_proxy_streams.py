"""The embedded proxy server at the level of TCP: ends, resets, back-pressure, integrity, seeds, and `/rashomon`."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import random
import socket
import threading
import time
from collections.abc import Iterator

import pytest

from rashomon.faults.proxy.address import split_address
from rashomon.faults.proxy.connection import ClientSocket, Connection
from rashomon.faults.proxy.stream import BUFFER_BYTES, ByteCounters
from rashomon.faults.proxy.table import Proxy
from rashomon.faults.proxy.toxics import StreamName
from tests.support.ports import free_port
from tests.support.proxy import (
    GIVE_UP_SECONDS,
    LIMIT_SECONDS,
    Api,
    CountingUpstream,
    ProxyLab,
    ProxyProcess,
    accept,
    address_of,
    eventually,
    receive,
    receive_to_end,
    receives_anything,
)
from tests.support.tiers import first_is_fast

numbers = itertools.count()


@pytest.fixture(scope="module")
def api() -> Iterator[Api]:
    with ProxyProcess() as process:
        yield process.api


@pytest.fixture
def lab(api: Api, listener: socket.socket) -> Iterator[ProxyLab]:
    lab = ProxyLab(api, f"streams{next(numbers)}", address_of(listener))
    yield lab
    lab.close()


class TestEnds:
    def test_disabling_closes_both_sockets_with_a_fin(self, lab: ProxyLab, listener: socket.socket) -> None:
        with lab.connect() as client, accept(listener) as service:
            lab.disable()
            assert client.recv(1) == b""
            assert service.recv(1) == b""

    def test_reset_peer_resets_both_sockets_also_of_older_connections(
        self, lab: ProxyLab, listener: socket.socket
    ) -> None:
        with lab.connect() as client, accept(listener) as service:
            lab.add("reset_peer", "upstream", timeout=0)
            client.sendall(b"x")
            with pytest.raises(ConnectionResetError):
                client.recv(1)
            with pytest.raises(ConnectionResetError):
                service.recv(1)

    def test_half_closing_delivers_the_data_and_closes_both_directions(
        self, lab: ProxyLab, listener: socket.socket
    ) -> None:
        with lab.connect() as client, accept(listener) as service:
            client.sendall(b"last words")
            client.shutdown(socket.SHUT_WR)
            assert receive_to_end(service) == b"last words"
            assert receive_to_end(client) == b""

    @pytest.mark.slow
    def test_delayed_data_of_the_other_direction_arrive_before_the_end(
        self, lab: ProxyLab, listener: socket.socket
    ) -> None:
        toxic = lab.add("latency", "downstream", latency=60_000)
        with lab.connect() as client, accept(listener) as service:
            service.sendall(b"under way")
            eventually(lambda: lab.traffic()["buffered_bytes"] == 9, "the response is inside the proxy")
            client.shutdown(socket.SHUT_WR)
            assert receive_to_end(service) == b""
            lab.remove(toxic)
            assert receive_to_end(client) == b"under way"

    def test_deleting_a_proxy_leaves_no_connection(self, lab: ProxyLab, listener: socket.socket) -> None:
        lab.add("timeout", "upstream", timeout=0)
        with lab.connect() as client, accept(listener) as service:
            lab.api.do("DELETE", f"/proxies/{lab.name}")
            assert client.recv(1) == b""
            assert service.recv(1) == b""


class TestConnectingToTheUpstream:
    @pytest.fixture
    def busy(self) -> Iterator[socket.socket]:
        """A service whose backlog is full: connecting to it neither succeeds nor fails."""
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            listener.listen(0)
            listener.settimeout(LIMIT_SECONDS)
            with contextlib.ExitStack() as filling:
                for _ in range(4):
                    filler = filling.enter_context(socket.socket())
                    filler.setblocking(False)
                    filler.connect_ex(listener.getsockname())
                yield listener

    @pytest.mark.slow
    def test_an_upstream_that_does_not_accept_delays_nothing_else(self, api: Api, busy: socket.socket) -> None:
        lab = ProxyLab(api, f"streams{next(numbers)}", address_of(busy))
        try:
            with lab.connect() as client:
                client.sendall(b"early")
                eventually(lambda: lab.traffic()["buffered_bytes"] == 5, "early data are kept")
                lab.add("latency", "upstream", latency=1)
                lab.disable()
                assert client.recv(1) == b""
                lab.enable()
        finally:
            lab.close()

    @pytest.mark.long
    def test_data_received_before_the_upstream_accepts_pass_the_toxics(self, api: Api, busy: socket.socket) -> None:
        lab = ProxyLab(api, f"streams{next(numbers)}", address_of(busy))
        try:
            with lab.connect() as client:
                client.sendall(b"early")
                eventually(lambda: lab.traffic()["buffered_bytes"] == 5, "early data are kept")
                lab.add("limit_data", "upstream", bytes=3)
                busy.setblocking(False)

                def early() -> bytes:
                    # The kernel tries to connect again after a second, then after two more.
                    with contextlib.suppress(BlockingIOError), accept(busy) as service:
                        service.settimeout(GIVE_UP_SECONDS)
                        with contextlib.suppress(TimeoutError):
                            return receive(service, 5)
                    return b""

                assert eventually(early, "the dial succeeds once there is room") == b"ear"
        finally:
            lab.close()


class TestLimits:
    """These tests run in a single event loop, so that they can control individual ticks."""

    def test_connections_beyond_the_limit_are_closed_at_once(
        self, monkeypatch: pytest.MonkeyPatch, listener: socket.socket
    ) -> None:
        monkeypatch.setattr("rashomon.faults.proxy.table.MAX_CONNECTIONS", 1)

        async def scenario() -> None:
            proxy = Proxy("limited", "127.0.0.1:0", address_of(listener), seed=1)
            await proxy.enable()
            host, port = split_address(proxy.describe()["listen"])
            first, kept = await asyncio.open_connection(host, port)
            second, declined = await asyncio.open_connection(host, port)
            async with asyncio.timeout(LIMIT_SECONDS):
                assert await second.read() == b""
                assert proxy.traffic()["open_connections"] == 1
                proxy.disable()
                assert await first.read() == b""
                for writer in (kept, declined):
                    writer.close()
                    await writer.wait_closed()

        asyncio.run(scenario())

    def test_a_connection_aborted_as_soon_as_accepted_is_forgotten(self) -> None:
        closed: list[Connection] = []

        def accept_and_abort(client: asyncio.Transport) -> Connection:
            counters: dict[StreamName, ByteCounters] = {"upstream": ByteCounters(), "downstream": ByteCounters()}
            connection = Connection(client, "127.0.0.1:9", counters, "seed", [], closed.append)
            connection.abort()
            return connection

        async def scenario() -> None:
            ours, theirs = socket.socketpair()
            with theirs:
                await asyncio.get_running_loop().connect_accepted_socket(lambda: ClientSocket(accept_and_abort), ours)
                async with asyncio.timeout(LIMIT_SECONDS):
                    while not closed:
                        await asyncio.sleep(0)

        asyncio.run(scenario())


class TestBackPressure:
    @pytest.mark.slow
    def test_a_service_that_does_not_read_blocks_the_client(self, lab: ProxyLab, listener: socket.socket) -> None:
        self.fill_and_drain(lab, listener)

    @pytest.mark.slow
    def test_a_toxic_that_delays_data_blocks_the_client(self, lab: ProxyLab, listener: socket.socket) -> None:
        self.fill_and_drain(lab, listener, lab.add("bandwidth", "upstream", rate=0))

    def fill_and_drain(self, lab: ProxyLab, listener: socket.socket, toxic: str | None = None) -> None:
        with lab.connect() as client, accept(listener) as service:
            client.settimeout(GIVE_UP_SECONDS)
            block = random.Random(1).randbytes(1 << 20)
            sent = hashlib.sha256()
            count = 0
            with contextlib.suppress(TimeoutError):
                for _ in range(64):
                    size = client.send(block)
                    sent.update(block[:size])
                    count += size
            assert count < 64 << 20, "the client was never blocked"
            # A single read may exceed the limit, both in the queue and in the transport's own buffer.
            assert lab.traffic()["buffered_bytes"] <= 4 * BUFFER_BYTES
            if toxic:
                lab.remove(toxic)
            assert hashlib.sha256(receive(service, count)).digest() == sent.digest()

    @pytest.mark.long
    def test_the_client_stays_blocked_while_either_buffer_is_full(self, lab: ProxyLab, listener: socket.socket) -> None:
        """Removing the toxic must not resume reading while the service doesn't read."""
        toxic = lab.add("bandwidth", "upstream", rate=0)
        with lab.connect() as client, accept(listener):
            client.settimeout(GIVE_UP_SECONDS)
            with contextlib.suppress(TimeoutError):
                for _ in range(64):
                    client.send(bytes(1 << 20))
            lab.remove(toxic)
            with contextlib.suppress(TimeoutError):
                for _ in range(64):
                    client.send(bytes(1 << 20))
            assert lab.traffic()["buffered_bytes"] <= 4 * BUFFER_BYTES


class TestIntegrity:
    @pytest.mark.long
    def test_changing_toxics_never_corrupt_large_transfers(self, lab: ProxyLab, listener: socket.socket) -> None:
        seed = random.SystemRandom().randrange(2**32)
        print(f"seed {seed}")
        rng = random.Random(seed)
        request, response = rng.randbytes(4 << 20), rng.randbytes(4 << 20)
        with lab.connect() as client, accept(listener) as service:
            sending = [
                lab.in_background(lambda: client.sendall(request)),
                lab.in_background(lambda: service.sendall(response)),
            ]
            receiving = [
                lab.in_background(lambda: receive(service, len(request))),
                lab.in_background(lambda: receive(client, len(response))),
            ]
            self.churn(lab, rng)
            for future in sending:
                future.result()
            assert receiving[0].result() == request
            assert receiving[1].result() == response
        traffic = lab.traffic()
        assert traffic["upstream"] == {"passed_bytes": len(request), "dropped_bytes": 0}
        assert traffic["downstream"] == {"passed_bytes": len(response), "dropped_bytes": 0}

    def churn(self, lab: ProxyLab, rng: random.Random) -> None:
        """Add, change and remove toxics that lose no data."""
        kinds = {
            "latency": lambda: {"latency": rng.randrange(20), "jitter": rng.randrange(10)},
            "bandwidth": lambda: {"rate": rng.choice([0, 500, 5000, 50_000])},
            "slicer": lambda: {"average_size": rng.randrange(500, 50_000), "size_variation": 400, "delay": 10},
            "slow_close": lambda: {"delay": 5},
            "noop": dict,
        }
        path = f"/proxies/{lab.name}/toxics"
        for _ in range(100):
            kind = rng.choice(list(kinds))
            stream = rng.choice(["upstream", "downstream"])
            body = {"type": kind, "stream": stream, "toxicity": rng.choice([0.5, 1]), "attributes": kinds[kind]()}
            if lab.api.call("POST", path, body)[0] == 409:
                if rng.random() < 0.5:
                    lab.change("PATCH", f"{kind}_{stream}", **kinds[kind]())
                else:
                    lab.remove(f"{kind}_{stream}")
        for toxic in lab.api.do("GET", path):
            lab.remove(toxic["name"])

    @pytest.mark.long
    def test_the_server_survives_random_changes_while_clients_send(self, api: Api) -> None:
        seed = random.SystemRandom().randrange(2**32)
        print(f"seed {seed}")
        rng = random.Random(seed)
        upstream = CountingUpstream()
        lab = ProxyLab(api, f"streams{next(numbers)}", upstream.address)
        over, outcomes = threading.Event(), set()

        def talk() -> None:
            while not over.is_set():
                client = lab.client(0.1)
                while (outcome := client.ask()) == "ok" and not over.is_set():
                    outcomes.add(outcome)
                outcomes.add(outcome)
                client.close()

        try:
            talking = [lab.in_background(talk) for _ in range(4)]
            began = time.monotonic()
            while time.monotonic() < began + 1.0 or "ok" not in outcomes or len(outcomes) < 3:
                assert time.monotonic() < began + LIMIT_SECONDS, outcomes
                kind = rng.choice(
                    ["latency", "bandwidth", "slicer", "slow_close", "timeout", "reset_peer", "limit_data"]
                )
                stream = rng.choice(["upstream", "downstream"])
                attributes = {"average_size": 10, "latency": 5, "rate": 1, "delay": 5, "timeout": rng.randrange(20)}
                body = {"type": kind, "stream": stream, "attributes": attributes}
                if lab.api.call("POST", f"/proxies/{lab.name}/toxics", body)[0] == 409:
                    lab.remove(f"{kind}_{stream}")
                if rng.random() < 0.1:
                    lab.disable()
                    lab.enable()
                if rng.random() < 0.1:
                    lab.api.do("POST", "/reset")
            over.set()
            for future in talking:
                future.result()
            lab.api.do("POST", "/reset")
            assert lab.ask() == "ok"
            eventually(lambda: lab.traffic()["open_connections"] <= 1, "no connection is left over")
        finally:
            over.set()
            lab.close()
            upstream.close()


class TestSeed:
    def outcomes(self, seed: int) -> list[str]:
        upstream = CountingUpstream()
        with ProxyProcess(seed=seed) as process:
            lab = ProxyLab(process.api, "chance", upstream.address)
            try:
                lab.add("reset_peer", "upstream", toxicity=0.5, timeout=0)
                return [lab.ask() for _ in range(20)]
            finally:
                lab.close()
                upstream.close()

    @pytest.mark.long
    def test_the_seed_determines_which_connections_are_affected(self) -> None:
        first = self.outcomes(7)
        assert set(first) == {"ok", "reset"}
        assert self.outcomes(7) == first
        assert self.outcomes(8) != first

    @pytest.mark.slow
    def test_adding_a_toxic_does_not_change_which_connections_another_affects(
        self, lab: ProxyLab, listener: socket.socket
    ) -> None:
        lab.add("timeout", "upstream", toxicity=0.5, timeout=0)
        with contextlib.ExitStack() as stack:
            pairs = []
            for _ in range(8):
                client = stack.enter_context(lab.connect())
                pairs.append((client, stack.enter_context(accept(listener))))

            def affected(rounds: int) -> list[bool]:
                for client, _ in pairs:
                    client.sendall(b"x")
                eventually(lambda: sum(lab.traffic()["upstream"].values()) == rounds * len(pairs), "all is decided")
                return [not (receives_anything(service, 0) and service.recv(1)) for _, service in pairs]

            before = affected(1)
            lab.add("noop", "upstream")
            assert affected(2) == before


class TestApply:
    def apply(self, api: Api, *changes: object) -> tuple[int, object]:
        return api.call("POST", "/rashomon/apply", {"changes": changes})

    @pytest.mark.slow
    def test_several_proxies_are_changed_and_returned(self, lab: ProxyLab, api: Api, listener: socket.socket) -> None:
        other = ProxyLab(api, f"streams{next(numbers)}", address_of(listener))
        try:
            hole = {"type": "timeout", "stream": "upstream"}
            status, response = self.apply(
                api, {"name": lab.name, "toxics": [hole]}, {"name": other.name, "enabled": False}
            )
            assert status == 200
            assert response == {"proxies": {lab.name: lab.show(), other.name: other.show()}}
            assert lab.show()["toxics"][0]["name"] == "timeout_upstream"
            assert not other.show()["enabled"]
            assert self.apply(api, {"name": lab.name}, {"name": other.name})[0] == 200
            assert lab.show()["toxics"] == []
            assert other.show()["enabled"]
        finally:
            other.close()

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("bad", "status"),
        [
            ({"name": "nobody"}, 404),
            ({}, 404),
            ({"name": "OTHER", "toxics": [{"type": "plague"}]}, 400),
            ({"name": "OTHER", "toxics": [{"type": "noop"}, {"type": "noop"}]}, 409),
            ({"name": "OTHER", "toxics": "none"}, 400),
            ({"name": "OTHER", "enabled": 1}, 400),
            ({"name": "OTHER", "enabled": True}, 500),
        ],
    )
    def test_an_invalid_change_prevents_all_changes(
        self, lab: ProxyLab, api: Api, listener: socket.socket, bad: dict[str, object], status: int
    ) -> None:
        other = ProxyLab(api, f"streams{next(numbers)}", address_of(listener))
        try:
            lab.add("noop")
            lab.disable()
            other.disable()
            before = lab.show(), other.show()
            if bad.get("name") == "OTHER":
                bad = {**bad, "name": other.name}
            with socket.create_server(("127.0.0.1", other.port)):
                good = {"name": lab.name, "toxics": [{"type": "timeout"}]}
                assert self.apply(api, good, bad)[0] == status
            assert (lab.show(), other.show()) == before
        finally:
            other.close()

    @pytest.mark.slow
    def test_equal_toxics_continue_and_different_ones_are_changed(
        self, lab: ProxyLab, api: Api, listener: socket.socket
    ) -> None:
        hole = {"type": "timeout", "stream": "upstream"}
        slow = {"type": "latency", "stream": "downstream", "attributes": {"latency": 60_000}}
        self.apply(api, {"name": lab.name, "toxics": [hole, slow]})
        with lab.connect() as client, accept(listener) as service:
            service.sendall(b"late")
            eventually(lambda: lab.traffic()["buffered_bytes"] == 4, "the response is inside the proxy")
            slow["attributes"] = {"latency": 1}
            self.apply(api, {"name": lab.name, "toxics": [hole, slow]})
            assert receive(client, 4) == b"late"
            self.apply(api, {"name": lab.name, "toxics": []})
            assert client.recv(1) == b""  # the black hole and its connection no longer exist


@pytest.mark.slow
@pytest.mark.parametrize("host", first_is_fast(["[::]", "", "0.0.0.0"]))
def test_a_proxy_on_all_interfaces_is_recognized_by_its_requested_address(
    api: Api, listener: socket.socket, host: str
) -> None:
    port = free_port()
    body = {"name": f"streams{next(numbers)}", "listen": f"{host}:{port}", "upstream": address_of(listener)}
    try:
        api.do("POST", "/populate", [body])
        api.do("POST", f"/proxies/{body['name']}/toxics", {"type": "noop"})
        with (
            socket.create_connection(("127.0.0.1", port), timeout=LIMIT_SECONDS) as client,
            accept(listener) as service,
        ):
            [shown] = api.do("POST", "/populate", [body])["proxies"]
            assert len(shown["toxics"]) == 1
            client.sendall(b"x")
            assert receive(service, 1) == b"x"
    finally:
        api.do("DELETE", f"/proxies/{body['name']}")


@pytest.mark.slow
def test_traffic_counts_passed_and_dropped_bytes(lab: ProxyLab, listener: socket.socket) -> None:
    with lab.connect() as client, accept(listener) as service:
        client.sendall(b"12345")
        assert receive(service, 5) == b"12345"
        lab.add("timeout", "downstream", timeout=0)
        service.sendall(b"123")
        eventually(lambda: lab.traffic()["downstream"]["dropped_bytes"] == 3, "the loss is counted")
        assert lab.traffic() == {
            "connections": 1,
            "open_connections": 1,
            "buffered_bytes": 0,
            "upstream": {"passed_bytes": 5, "dropped_bytes": 0},
            "downstream": {"passed_bytes": 0, "dropped_bytes": 3},
        }
