"""The effect of every toxic on clients and services, and the responses of the API.

The tests run on the embedded server, and also on a real Toxiproxy if `TOXIPROXY_URL` is set. The real server must run
on this machine, since its proxies connect to services on the loopback address. Calls that are known to crash the real
server are omitted.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import socket
import time
from collections.abc import Iterator

import pytest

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
    real_server,
    real_server_params,
    receive,
    receive_to_end,
)

numbers = itertools.count()


@pytest.fixture(scope="module", params=["embedded", *real_server_params()])
def api(request: pytest.FixtureRequest) -> Iterator[Api]:
    real = real_server()
    if request.param == "real" and real is not None:
        yield real
    else:
        with ProxyProcess() as process:
            yield process.api


@pytest.fixture
def lab(api: Api, upstream: CountingUpstream) -> Iterator[ProxyLab]:
    """A proxy for an HTTP service."""
    lab = ProxyLab(api, f"behaviour{next(numbers)}", upstream.address)
    yield lab
    lab.close()


@pytest.fixture
def raw(api: Api, listener: socket.socket) -> Iterator[ProxyLab]:
    """A proxy for `listener`, whose connections the test handles itself."""
    lab = ProxyLab(api, f"behaviour{next(numbers)}", address_of(listener))
    yield lab
    lab.close()


class TestClientsAndHealing:
    """Checks the outcome that the client sees, whether the service executed the request, and the state after healing."""

    @pytest.mark.slow
    def test_without_toxics_requests_pass_on_one_connection(self, lab: ProxyLab, upstream: CountingUpstream) -> None:
        client = lab.client()
        assert client.ask() == "ok"
        port = client.local_port
        assert client.ask() == "ok"
        assert client.local_port == port
        assert upstream.executed == 2

    @pytest.mark.slow
    def test_disabling_closes_open_connections_and_refuses_new_connections(
        self, lab: ProxyLab, upstream: CountingUpstream
    ) -> None:
        upstream.hold_responses()
        in_flight = lab.in_background(lab.client().ask)
        upstream.wait_executed(1)
        lab.disable()
        assert in_flight.result() == "closed"
        assert lab.ask() == "refused"
        upstream.release_responses()
        lab.enable()
        assert lab.ask() == "ok"
        assert upstream.executed == 2

    @pytest.mark.long
    @pytest.mark.parametrize(("stream", "executed"), [("upstream", 0), ("downstream", 1)])
    def test_dropping_data_makes_the_client_wait(
        self, lab: ProxyLab, upstream: CountingUpstream, stream: str, executed: int
    ) -> None:
        old = lab.client()
        assert old.ask() == "ok"
        toxic = lab.add("timeout", stream, timeout=0)
        assert lab.ask(GIVE_UP_SECONDS) == "timeout"
        if executed:
            upstream.wait_executed(2)
        lab.remove(toxic)
        assert old.is_closed()
        assert lab.ask() == "ok"
        assert upstream.executed == 2 + executed

    @pytest.mark.slow
    @pytest.mark.parametrize(("stream", "executed"), [("upstream", 0), ("downstream", 1)])
    def test_removing_a_timeout_toxic_closes_the_connection_without_a_late_response(
        self, lab: ProxyLab, upstream: CountingUpstream, stream: str, executed: int
    ) -> None:
        client = lab.client()
        assert client.ask() == "ok"
        toxic = lab.add("timeout", stream, timeout=0)
        waiting = lab.in_background(client.ask)
        assert lab.ask(GIVE_UP_SECONDS) == "timeout"
        assert not waiting.done()
        lab.remove(toxic)
        assert waiting.result() in ("closed", "reset")
        assert lab.ask() == "ok"
        assert upstream.executed == 2 + 2 * executed

    @pytest.mark.slow
    def test_data_held_at_zero_bandwidth_arrives_even_after_the_client_gave_up(
        self, lab: ProxyLab, upstream: CountingUpstream
    ) -> None:
        client = lab.client()
        assert client.ask() == "ok"
        port = client.local_port
        toxic = lab.add("bandwidth", "upstream", rate=0)
        waiting = lab.in_background(client.ask)
        gave_up = lab.client(GIVE_UP_SECONDS)
        assert gave_up.ask() == "timeout"
        gave_up.close()
        assert not waiting.done()
        assert upstream.executed == 1
        lab.remove(toxic)
        assert waiting.result() == "ok"
        assert client.local_port == port
        upstream.wait_executed(3)  # the first request, the waiting request, and the abandoned request
        assert client.ask() == "ok"

    @pytest.mark.long
    def test_a_late_request_is_executed_although_the_client_gave_up(
        self, lab: ProxyLab, upstream: CountingUpstream
    ) -> None:
        lab.add("latency", "upstream", latency=900)
        client = lab.client(GIVE_UP_SECONDS)
        assert client.ask() == "timeout"
        client.close()
        assert upstream.executed == 0
        upstream.wait_executed(1)

    @pytest.mark.slow
    @pytest.mark.parametrize(("stream", "executed"), [("upstream", 0), ("downstream", 1)])
    def test_reset_peer_resets_new_connections(
        self, lab: ProxyLab, upstream: CountingUpstream, stream: str, executed: int
    ) -> None:
        toxic = lab.add("reset_peer", stream, timeout=0)
        assert lab.ask() == "reset"
        lab.remove(toxic)
        assert lab.ask() == "ok"
        assert upstream.executed == 1 + executed

    @pytest.mark.slow
    @pytest.mark.parametrize(("stream", "executed"), [("upstream", 0), ("downstream", 1)])
    def test_reset_peer_resets_older_connections_with_their_next_data(
        self, lab: ProxyLab, upstream: CountingUpstream, stream: str, executed: int
    ) -> None:
        old = lab.client()
        assert old.ask() == "ok"
        lab.add("reset_peer", stream, timeout=0)
        assert old.ask() in ("closed", "reset")
        assert upstream.executed == 1 + executed

    def test_an_upstream_that_is_down_accepts_and_then_closes(self, api: Api) -> None:
        lab = ProxyLab(api, f"behaviour{next(numbers)}", f"127.0.0.1:{free_port()}")
        try:
            assert lab.ask() in ("closed", "reset")
        finally:
            lab.close()

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("kind", "attributes"),
        [
            ("timeout", {"timeout": 0}),
            ("bandwidth", {"rate": 0}),
            ("latency", {"latency": 60_000}),
            ("reset_peer", {"timeout": 0}),
            ("slow_close", {"delay": 60_000}),
            ("limit_data", {"bytes": 0}),
            ("noop", {}),
        ],
    )
    @pytest.mark.parametrize("stream", ["upstream", "downstream"])
    def test_connecting_succeeds_under_every_toxic(
        self, lab: ProxyLab, kind: str, attributes: dict[str, int], stream: str
    ) -> None:
        lab.add(kind, stream, **attributes)
        lab.connect().close()

    def test_a_timeout_toxic_passes_the_end_of_the_connection(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("timeout", "upstream", timeout=0)
        client = raw.connect()
        with accept(listener) as service:
            client.sendall(b"lost")
            client.close()
            assert receive_to_end(service) == b""


class TestEachToxic:
    @pytest.mark.slow
    def test_latency_delays(self, lab: ProxyLab) -> None:
        lab.add("latency", "downstream", latency=200)
        began = time.monotonic()
        assert lab.ask() == "ok"
        assert time.monotonic() - began >= 0.2

    @pytest.mark.long
    def test_latency_with_jitter_delays_by_at_least_the_difference(self, lab: ProxyLab) -> None:
        lab.add("latency", "upstream", latency=150, jitter=50)
        client = lab.client()
        for _ in range(3):
            began = time.monotonic()
            assert client.ask() == "ok"
            assert time.monotonic() - began >= 0.099

    @pytest.mark.slow
    def test_latency_delays_but_does_not_limit_the_rate(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("latency", "upstream", latency=300)
        with raw.connect() as client, accept(listener) as service:
            began = time.monotonic()
            for number in range(20):
                client.sendall(bytes([number]) * 1000)
            assert receive(service, 20_000) == b"".join(bytes([number]) * 1000 for number in range(20))
            assert time.monotonic() - began >= 0.3

    @pytest.mark.slow
    def test_a_timeout_toxic_closes_the_connection_after_its_timeout(
        self, lab: ProxyLab, upstream: CountingUpstream
    ) -> None:
        lab.add("timeout", "upstream", timeout=100)
        assert lab.ask() in ("closed", "reset")
        assert upstream.executed == 0

    @pytest.mark.long
    def test_bandwidth_limits_the_rate_in_thousands_of_bytes(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("bandwidth", "downstream", rate=100)
        with raw.connect() as client, accept(listener) as service:
            began = time.monotonic()
            service.sendall(b"x" * 40_000)
            assert receive(client, 40_000) == b"x" * 40_000
            assert time.monotonic() - began >= 0.35

    @pytest.mark.slow
    def test_slow_close_delays_the_end_and_nothing_else(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("slow_close", "downstream", delay=300)
        with raw.connect() as client:
            with accept(listener) as service:
                began = time.monotonic()
                service.sendall(b"bye")
            assert receive(client, 3) == b"bye"
            assert receive_to_end(client) == b""
            assert time.monotonic() - began >= 0.25

    @pytest.mark.slow
    def test_slicer_splits_data_without_changing_it(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("slicer", "downstream", average_size=100, size_variation=20, delay=20_000)
        with raw.connect() as client, accept(listener) as service:
            sent = bytes(number % 251 for number in range(1000))
            began = time.monotonic()
            service.sendall(sent)
            assert receive(client, len(sent)) == sent
            assert time.monotonic() - began >= 0.15, "nine slices or more, with the delay between them"

    @pytest.mark.slow
    def test_limit_data_closes_after_the_limit(self, raw: ProxyLab, listener: socket.socket) -> None:
        raw.add("limit_data", "downstream", bytes=10)
        with raw.connect() as client, accept(listener) as service:
            service.sendall(b"0123")
            service.sendall(b"456789abcdef")
            assert receive_to_end(client) == b"0123456789"

    @pytest.mark.slow
    def test_noop_lets_everything_pass(self, lab: ProxyLab) -> None:
        lab.add("noop", "upstream")
        assert lab.ask() == "ok"

    @pytest.mark.slow
    def test_a_toxicity_of_zero_affects_no_connection(self, lab: ProxyLab) -> None:
        lab.add("timeout", "upstream", toxicity=0.0, timeout=0)
        assert lab.ask() == "ok"

    @pytest.mark.slow
    @pytest.mark.parametrize("method", ["POST", "PATCH"])
    def test_an_update_affects_open_connections(self, lab: ProxyLab, method: str) -> None:
        toxic = lab.add("latency", "downstream", latency=0)
        client = lab.client()
        assert client.ask() == "ok"
        lab.change(method, toxic, latency=200)
        began = time.monotonic()
        assert client.ask() == "ok"
        assert time.monotonic() - began >= 0.2
        assert lab.show()["toxics"][0]["attributes"] == {"latency": 200, "jitter": 0}

    @pytest.mark.slow
    def test_removing_latency_delivers_delayed_data(self, lab: ProxyLab) -> None:
        toxic = lab.add("latency", "downstream", latency=60_000)
        client = lab.client()
        waiting = lab.in_background(client.ask)
        assert lab.ask(GIVE_UP_SECONDS) == "timeout"
        lab.remove(toxic)
        assert waiting.result() == "ok"

    @pytest.mark.slow
    def test_toxics_survive_disabling(self, lab: ProxyLab) -> None:
        lab.add("latency", "downstream", latency=200)
        lab.disable()
        lab.enable()
        began = time.monotonic()
        assert lab.ask() == "ok"
        assert time.monotonic() - began >= 0.2


class TestTheApi:
    def test_version(self, api: Api) -> None:
        assert api.do("GET", "/version")["version"].startswith("2.")

    @pytest.mark.slow
    def test_a_proxy_from_creation_to_deletion(self, api: Api) -> None:
        name, listen = f"api{next(numbers)}", f"127.0.0.1:{free_port()}"
        body = {"name": name, "listen": listen, "upstream": "127.0.0.1:9"}
        shown = {**body, "enabled": True, "toxics": []}
        status, response = api.call("POST", "/proxies", body)
        assert (status, {key: response[key] for key in shown}) == (201, shown)
        assert api.call("POST", "/proxies", body)[0] == 409
        assert api.do("GET", f"/proxies/{name}")["listen"] == listen
        assert name in api.do("GET", "/proxies")
        assert api.call("DELETE", f"/proxies/{name}") == (204, None)
        assert api.call("GET", f"/proxies/{name}")[0] == 404
        assert api.call("DELETE", f"/proxies/{name}")[0] == 404

    @pytest.mark.slow
    def test_listen_shows_the_real_port(self, api: Api) -> None:
        name = f"api{next(numbers)}"
        listen = api.do("POST", "/proxies", {"name": name, "listen": "127.0.0.1:0", "upstream": "127.0.0.1:9"})[
            "listen"
        ]
        try:
            host, port = listen.split(":")
            socket.create_connection((host, int(port))).close()
        finally:
            api.do("DELETE", f"/proxies/{name}")

    @pytest.mark.slow
    @pytest.mark.parametrize("method", ["POST", "PATCH"])
    def test_an_update_moves_a_proxy(self, lab: ProxyLab, upstream: CountingUpstream, method: str) -> None:
        port = free_port()
        shown = lab.api.do(method, f"/proxies/{lab.name}", {"listen": f"127.0.0.1:{port}"})
        assert shown["listen"] == f"127.0.0.1:{port}"
        assert shown["upstream"] == upstream.address
        assert lab.ask() == "refused"
        lab.port = port
        assert lab.ask() == "ok"

    @pytest.mark.slow
    def test_enabling_a_proxy_on_a_used_port_fails_and_leaves_it_disabled(self, lab: ProxyLab) -> None:
        lab.disable()
        with socket.create_server(("127.0.0.1", lab.port)):
            assert lab.api.call("POST", f"/proxies/{lab.name}", {"enabled": True})[0] == 500
            assert lab.show()["enabled"] is False
        lab.enable()
        assert lab.ask() == "ok"

    @pytest.mark.slow
    def test_enabling_and_disabling_twice_is_harmless(self, lab: ProxyLab) -> None:
        lab.enable()
        lab.disable()
        lab.disable()
        lab.enable()
        assert lab.ask() == "ok"

    @pytest.mark.slow
    def test_a_toxic_from_creation_to_deletion(self, lab: ProxyLab) -> None:
        path = f"/proxies/{lab.name}/toxics"
        toxic = {
            "attributes": {"latency": 5, "jitter": 0},
            "name": "latency_downstream",
            "type": "latency",
            "stream": "downstream",
            "toxicity": 1,
        }
        assert lab.api.call("POST", path, {"type": "latency", "attributes": {"latency": 5}}) == (200, toxic)
        assert lab.api.call("POST", path, {"type": "latency"})[0] == 409
        assert lab.api.call("GET", path) == (200, [toxic])
        assert lab.api.call("GET", f"{path}/latency_downstream") == (200, toxic)
        assert lab.show()["toxics"] == [toxic]
        changed = {**toxic, "attributes": {"latency": 5, "jitter": 2}, "toxicity": 0.5}
        body = {"attributes": {"jitter": 2}, "toxicity": 0.5}
        assert lab.api.call("PATCH", f"{path}/latency_downstream", body) == (200, changed)
        assert lab.api.call("DELETE", f"{path}/latency_downstream") == (204, None)
        assert lab.api.call("GET", path) == (200, [])

    @pytest.mark.slow
    def test_a_toxic_with_an_explicit_name_and_stream(self, lab: ProxyLab) -> None:
        path = f"/proxies/{lab.name}/toxics"
        lab.api.do("POST", path, {"type": "noop", "name": "nothing", "stream": "upstream"})
        lab.api.do("POST", path, {"type": "noop", "stream": "upstream"})
        assert [toxic["name"] for toxic in lab.api.do("GET", path)] == ["nothing", "noop_upstream"]

    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("method", "path", "body", "status"),
        [
            ("POST", "/proxies", b"{", 400),
            ("POST", "/proxies", {"upstream": "127.0.0.1:9"}, 400),
            ("POST", "/proxies", {"name": "x"}, 400),
            ("POST", "/proxies", {"name": 1, "upstream": "127.0.0.1:9"}, 400),
            ("POST", "/proxies/PROXY", b"{", 400),
            ("POST", "/proxies/PROXY", {"enabled": "no"}, 400),
            ("POST", "/proxies/nobody", {"enabled": False}, 404),
            ("POST", "/proxies/PROXY/toxics", b"{", 400),
            ("POST", "/proxies/PROXY/toxics", {"type": "plague"}, 400),
            ("POST", "/proxies/PROXY/toxics", {}, 400),
            ("POST", "/proxies/PROXY/toxics", {"type": "noop", "stream": "sideways"}, 400),
            ("POST", "/proxies/PROXY/toxics", {"type": "latency", "attributes": {"latency": "long"}}, 400),
            ("POST", "/proxies/PROXY/toxics", {"type": "latency", "attributes": {"latency": 1.5}}, 400),
            ("POST", "/proxies/PROXY/toxics", {"type": "noop", "toxicity": "high"}, 400),
            ("POST", "/proxies/nobody/toxics", {"type": "noop"}, 404),
            ("GET", "/proxies/nobody/toxics", None, 404),
            ("GET", "/proxies/PROXY/toxics/none", None, 404),
            ("PATCH", "/proxies/PROXY/toxics/none", {"attributes": {}}, 404),
            ("DELETE", "/proxies/PROXY/toxics/none", None, 404),
            ("POST", "/populate", b"[", 400),
            ("POST", "/populate", [{"upstream": "127.0.0.1:9"}], 400),
        ],
    )
    def test_invalid_requests_are_rejected(
        self, lab: ProxyLab, method: str, path: str, body: object, status: int
    ) -> None:
        before = lab.show()
        actual_status, error = lab.api.call(method, path.replace("PROXY", lab.name), body)
        assert actual_status == status
        assert error["status"] == status
        assert error["error"]
        assert lab.show() == before

    def test_unknown_paths_and_methods(self, api: Api) -> None:
        assert api.call("GET", "/nowhere")[0] == 404
        assert api.call("GET", "/proxies/")[0] == 404
        assert api.call("PUT", "/proxies")[0] == 405

    @pytest.mark.slow
    def test_field_names_are_case_insensitive_and_null_means_the_default(self, lab: ProxyLab) -> None:
        """Toxiproxy.Net sends chunked request bodies."""
        name = f"{lab.name}-net"
        body = {"Name": name, "Listen": None, "Upstream": "127.0.0.1:9", "ENABLED": False}
        status, response = lab.api.call("POST", "/proxies", body)
        try:
            assert (status, response["name"], response["enabled"]) == (201, name, False)
            toxic = {"Type": "latency", "Stream": "upstream", "Attributes": {"Latency": 5, "Jitter": None}}
            added = lab.api.do("POST", f"/proxies/{name}/toxics", toxic)
            assert (added["stream"], added["attributes"]) == ("upstream", {"latency": 5, "jitter": 0})
        finally:
            lab.api.do("DELETE", f"/proxies/{name}")

    @pytest.mark.slow
    def test_text_after_the_json_is_ignored(self, lab: ProxyLab) -> None:
        status, response = lab.api.call("POST", f"/proxies/{lab.name}", b' {"enabled": false}; "enabled": true')
        assert (status, response["enabled"]) == (200, False)

    @pytest.mark.slow
    def test_a_body_may_be_chunked(self, lab: ProxyLab) -> None:
        path, chunks = f"/proxies/{lab.name}", [b'{"enabled"', b": ", b"false}"]
        connection = http.client.HTTPConnection(lab.api.host, lab.api.port, timeout=LIMIT_SECONDS)
        with contextlib.closing(connection):
            for method in ("POST", "PATCH"):  # on one connection: the first body is read to its end
                connection.request(method, path, iter(chunks), {"Transfer-Encoding": "chunked"}, encode_chunked=True)
                response = connection.getresponse()
                assert (response.status, json.loads(response.read())["enabled"]) == (200, False)

    @pytest.mark.slow
    def test_the_response_to_head_has_no_body(self, api: Api) -> None:
        with socket.create_connection((api.host, api.port), timeout=LIMIT_SECONDS) as client:
            client.sendall(b"HEAD /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
            client.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            first, second, _ = receive_to_end(client).split(b"\r\n\r\n")
            assert first.startswith(b"HTTP/1.1 405 ")
            assert second.startswith(b"HTTP/1.1 200 ")

    @pytest.mark.slow
    def test_browsers_are_not_served(self, api: Api) -> None:
        assert api.call("POST", "/reset", headers={"User-Agent": "Mozilla/5.0"})[0] == 403

    @pytest.mark.slow
    def test_populate_creates_keeps_and_replaces_proxies(self, api: Api, upstream: CountingUpstream) -> None:
        names = [f"api{next(numbers)}" for _ in range(3)]
        bodies = [
            {"name": name, "listen": f"127.0.0.1:{free_port()}", "upstream": upstream.address, "enabled": number != 2}
            for number, name in enumerate(names)
        ]
        try:
            status, response = api.call("POST", "/populate", bodies)
            assert status == 201
            assert [(proxy["name"], proxy["enabled"]) for proxy in response["proxies"]] == [
                (names[0], True),
                (names[1], True),
                (names[2], False),
            ]
            api.do("POST", f"/proxies/{names[0]}/toxics", {"type": "noop"})
            api.do("POST", f"/proxies/{names[0]}", {"enabled": False})
            api.do("POST", f"/proxies/{names[1]}/toxics", {"type": "noop"})
            bodies[1]["upstream"] = "127.0.0.1:9"
            api.do("POST", "/populate", bodies)
            same, moved = api.do("GET", f"/proxies/{names[0]}"), api.do("GET", f"/proxies/{names[1]}")
            assert (same["enabled"], len(same["toxics"])) == (False, 1)
            assert (moved["enabled"], len(moved["toxics"]), moved["upstream"]) == (True, 0, "127.0.0.1:9")
        finally:
            for name in names:
                api.call("DELETE", f"/proxies/{name}")

    @pytest.mark.slow
    def test_reset_enables_everything_and_removes_all_toxics(self, lab: ProxyLab) -> None:
        lab.add("latency", "upstream", latency=60_000)
        lab.add("latency", "downstream", latency=60_000)
        lab.disable()
        assert lab.api.call("POST", "/reset") == (204, None)
        shown = lab.show()
        assert (shown["enabled"], shown["toxics"]) == (True, [])
        assert lab.ask() == "ok"
