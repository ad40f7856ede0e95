"""The process of the embedded proxy server, and its HTTP server with misbehaving clients."""

from __future__ import annotations

import contextlib
import json
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from rashomon.faults.proxy.http_server import MAX_BODY_BYTES, MAX_CLIENTS, MAX_HEAD_BYTES
from tests.support.ports import free_port
from tests.support.proxy import LIMIT_SECONDS, ProxyProcess, receive, receive_to_end

CHUNKED = b"POST /proxies HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"


def connect(process: ProxyProcess) -> socket.socket:
    return socket.create_connection(("127.0.0.1", process.port), timeout=LIMIT_SECONDS)


def exchange(process: ProxyProcess, data: bytes) -> bytes:
    """Send data, and return all that the server sends until it closes the connection."""
    with connect(process) as client:
        client.sendall(data)
        return receive_to_end(client)


class TestHttp:
    @pytest.mark.slow
    @pytest.mark.parametrize(
        ("data", "status"),
        [
            (b"hello\r\n\r\n", 400),
            (b"GET /version\r\n\r\n", 400),
            (b"GET version HTTP/1.1\r\n\r\n", 400),
            (b"GET /version HTTP/3\r\n\r\n", 400),
            (b"\x16\x03\x01\x02\x00\x01\r\n\r\n", 400),
            (b"GET /version HTTP/1.1\r\nno colon\r\n\r\n", 400),
            (b"GET /version HTTP/1.1\r\n folded: header\r\n\r\n", 400),
            (b"POST /proxies HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400),
            (b"POST /proxies HTTP/1.1\r\nContent-Length: many\r\n\r\n", 400),
            (b"POST /proxies HTTP/1.1\r\nContent-Length: %d\r\n\r\n" % (MAX_BODY_BYTES + 1), 413),
            (b"POST /proxies HTTP/1.1\r\nContent-Length: " + b"9" * 5000 + b"\r\n\r\n", 413),
            (b"POST /proxies HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", 501),
            (CHUNKED + b"-1\r\n", 400),
            (CHUNKED + b"2\r\n{}0\r\n\r\n", 400),
            (CHUNKED + b"x" * (MAX_HEAD_BYTES + 9), 400),
            (CHUNKED + b"2;name=value\r\n{}\r\n%x\r\n" % (MAX_BODY_BYTES - 1), 413),
            (b"GET /version HTTP/1.1\r\nX: " + b"x" * (MAX_HEAD_BYTES + 1), 431),
        ],
    )
    def test_after_a_malformed_or_oversized_request_the_connection_is_closed(
        self, process: ProxyProcess, data: bytes, status: int
    ) -> None:
        head, _, body = exchange(process, data).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 %d " % status)
        assert b"Connection: close" in head
        assert json.loads(body)["status"] == status
        assert process.api.do("GET", "/version")

    def test_headers_after_a_body_in_chunks_are_ignored(self, process: ProxyProcess) -> None:
        response = exchange(process, CHUNKED + b"2\r\n{}\r\n0\r\nDigest: none\r\n\r\nGET /version HTTP/1.0\r\n\r\n")
        assert re.findall(rb"HTTP/1.1 (\d+)", response) == [b"400", b"200"]

    @pytest.mark.parametrize(
        "data", [b"", b"GET", b"GET /version HTTP/1.1\r\n", b"POST /x HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf"]
    )
    def test_a_client_may_disconnect_in_the_middle_of_a_request(self, process: ProxyProcess, data: bytes) -> None:
        with connect(process) as client:
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
            assert receive_to_end(client) == b""
        assert process.api.do("GET", "/version")

    @pytest.mark.parametrize(
        "header",
        [
            {"Origin": "http://attacker.example"},
            {"Origin": "null"},
            {"Host": "attacker.example:8474"},
            {"Host": "host.docker.internal.attacker.example"},
            {"Host": "attacker.internal"},
            {"Host": "host.docker.internal", "Origin": "http://host.docker.internal"},
        ],
    )
    def test_a_web_page_is_rejected_regardless_of_its_user_agent(
        self, process: ProxyProcess, header: dict[str, str]
    ) -> None:
        """Otherwise a web page could expose a port of this machine to the network."""
        body = {"name": "relay", "listen": "127.0.0.1:0", "upstream": "127.0.0.1:1"}
        assert process.api.call("POST", "/proxies", body, headers=header)[0] == 403
        assert process.api.call("GET", "/proxies", headers=header)[0] == 403
        assert "relay" not in process.api.do("GET", "/proxies")

    @pytest.mark.parametrize("host", ["127.0.0.\0", "127.0.0.\ufffd"])
    def test_a_host_that_cannot_be_encoded_is_reported(self, process: ProxyProcess, host: str) -> None:
        body = {"name": "relay", "listen": f"{host}:0", "upstream": "127.0.0.1:1"}
        status, response = process.api.call("POST", "/proxies", body)
        assert (status, response["error"].startswith("listen tcp ")) == (500, True)

    @pytest.mark.parametrize(
        "host", ["localhost:8474", "toxiproxy:8474", "[::1]", "127.0.0.1", "host.docker.internal:8474"]
    )
    def test_programs_are_served_under_every_local_host_name(self, process: ProxyProcess, host: str) -> None:
        assert process.api.call("GET", "/proxies", headers={"Host": host})[0] == 200

    def test_deeply_nested_json_is_rejected(self, process: ProxyProcess) -> None:
        status, response = process.api.call("POST", "/proxies", b"[" * 100_000)
        assert (status, response["status"]) == (400, 400)

    def test_several_requests_on_one_connection(self, process: ProxyProcess) -> None:
        response = exchange(
            process,
            b"GET /version HTTP/1.1\r\n\r\nDELETE /proxies/none HTTP/1.1\r\n\r\n"
            b"GET /version HTTP/1.1\r\nConnection: close\r\n\r\n",
        )
        assert re.findall(rb"HTTP/1.1 (\d+)", response) == [b"200", b"404", b"200"]

    def test_an_http_1_0_connection_is_closed_after_the_response(self, process: ProxyProcess) -> None:
        assert exchange(process, b"GET /version HTTP/1.0\r\n\r\n").startswith(b"HTTP/1.1 200 OK\r\n")

    def test_a_client_that_expects_100_continue_gets_it(self, process: ProxyProcess) -> None:
        with connect(process) as client:
            client.sendall(b"POST /populate HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
            assert receive(client, 25) == b"HTTP/1.1 100 Continue\r\n\r\n"
            client.sendall(b"[]")
            assert receive(client, 12) == b"HTTP/1.1 201"

    @pytest.mark.slow
    def test_slow_clients_delay_no_other_and_surplus_clients_are_disconnected(self, process: ProxyProcess) -> None:
        with contextlib.ExitStack() as stack:
            slow = [stack.enter_context(connect(process)) for _ in range(MAX_CLIENTS // 2)]
            for client in slow:
                client.sendall(b"GET /ver")
            assert process.api.do("GET", "/version")
            many = [stack.enter_context(connect(process)) for _ in range(MAX_CLIENTS)]
            assert receive_to_end(many[-1]) == b""
            for client in slow:
                client.sendall(b"sion HTTP/1.1\r\n\r\n")
                assert receive(client, 12) == b"HTTP/1.1 200"


class TestProcess:
    @pytest.mark.slow
    def test_the_server_exits_when_stdin_ends_and_prints_only_its_address(self) -> None:
        with ProxyProcess() as process:
            process.api.do("POST", "/proxies", {"name": "a", "upstream": "127.0.0.1:9"})
            assert process.stop() == ""
            assert process.process.returncode == 0

    @pytest.mark.long
    @pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
    def test_the_server_exits_on_a_signal_even_with_open_connections(self, number: signal.Signals) -> None:
        with ProxyProcess() as process, connect(process) as client:
            process.api.do("POST", "/proxies", {"name": "a", "upstream": "127.0.0.1:9"})
            process.process.send_signal(number)
            assert process.process.wait(LIMIT_SECONDS) == 0
            assert receive_to_end(client) == b""

    @pytest.mark.slow
    def test_an_address_in_use_is_reported_in_one_sentence(self, process: ProxyProcess) -> None:
        ended = self.run("--port", str(process.port))
        assert ended.returncode == 3
        assert ended.stderr == (
            f"cannot listen on 127.0.0.1:{process.port}: address already in use; choose another with --host and --port\n"
        )

    @pytest.mark.slow
    @pytest.mark.parametrize("arguments", [["--port", "70000"], ["--host", "no.such.host.invalid"]])
    def test_an_invalid_address_is_reported_in_one_sentence(self, arguments: list[str]) -> None:
        ended = self.run(*arguments)
        assert ended.returncode == 3
        assert ended.stderr.count("\n") == 1

    @pytest.mark.long
    def test_the_port_is_free_again_at_once(self) -> None:
        port = free_port()
        for _ in range(2):
            with ProxyProcess(port) as process:
                assert process.api.do("GET", "/version")

    @pytest.mark.slow
    def test_the_proxies_of_a_configuration_file_exist_from_the_start(self, tmp_path: Path) -> None:
        config = tmp_path / "proxies.json"
        config.write_text(json.dumps([{"name": "a", "listen": "127.0.0.1:0", "upstream": "127.0.0.1:1"}]), "utf-8-sig")
        with ProxyProcess(config=config) as process:
            assert process.api.do("GET", "/proxies/a")["enabled"] is True

    @pytest.mark.long
    @pytest.mark.parametrize(("content", "reason"), [(None, "No such file"), ("{}", "must be a list of objects")])
    def test_a_bad_configuration_file_is_reported_and_the_server_starts(
        self, tmp_path: Path, content: str | None, reason: str
    ) -> None:
        config = tmp_path / "proxies.json"
        if content:
            config.write_text(content, "utf-8")
        error, listening = self.run("--port", "0", "--exit-with-stdin", f"-config={config}").stderr.splitlines()
        assert str(config) in error and reason in error
        assert listening.startswith("listening on")

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "rashomon.faults.proxy", *arguments],
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
            timeout=LIMIT_SECONDS,
        )
