"""Random requests, most of them invalid, crash neither a replica nor the proxy server. Each response explains the
error.

See `tests.support.mutations` for how to do longer runs and how to repeat a failed run.
"""

from __future__ import annotations

import json
import random
import socket
from pathlib import Path
from typing import Any

import pytest

from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS
from tests.node.test_app import ALONE, TOKEN, ReplicaApps
from tests.support.mutations import INPUTS, ODD_VALUES, SEED, damage, mutate
from tests.support.ports import free_port
from tests.support.proxy import LIMIT_SECONDS, ProxyProcess, receive_to_end

pytestmark = pytest.mark.long

SYSTEMS = [(protocol, machine) for protocol in PROTOCOLS for machine in MACHINES]
VALUES = [None, "ann", 1, [1, 2], ["ann", "vase"], ["ann", "vase", 10]]
"""Each function of each state machine accepts one of these values."""


@pytest.mark.parametrize("part", range(3))
def test_no_client_request_crashes_a_replica(tmp_path: Path, part: int) -> None:
    """Covers every protocol with every state machine that it can replicate or could be provisioned with."""
    rng = random.Random(f"{SEED}/{part}")
    print(f"RASHOMON_SEED={SEED}")
    systems = SYSTEMS[part::3]
    for number, (protocol, machine) in enumerate(systems):
        apps = ReplicaApps(tmp_path / str(number))
        apps.directory.mkdir()
        response = apps.provision(protocol=protocol, machine=machine)
        if PROTOCOLS[protocol].unsupported_reason(MACHINES[machine]):
            assert response.status_code == 400
            continue
        assert response.status_code == 204
        for sequence in range(max(3, INPUTS // len(SYSTEMS))):
            send_operation(rng, apps, MACHINES[machine].functions, sequence)
            assert apps.crashes == [], (protocol, machine)
        assert apps.public.get("/status").status_code == 200
        apps.replica.stop()


def send_operation(rng: random.Random, apps: ReplicaApps, functions: dict[str, str], sequence: int) -> None:
    value = rng.choice(VALUES if rng.random() < 0.8 else ODD_VALUES)
    operation = {"f": rng.choice([*functions]), "key": "x", "value": value}
    body = {"id": 1, "run": "r1", "client": "c1", "sequence": sequence, "operation": operation, "timeout_seconds": 0.2}
    if rng.random() < 0.5:
        body = mutate(rng, body)
        if isinstance(body, dict) and isinstance(body.get("timeout_seconds"), int | float):
            body["timeout_seconds"] = min(body["timeout_seconds"], 0.2)
    response = apps.public.post("/op", data=json.dumps(body))
    assert response.status_code in (200, 400, 409, 503), body
    assert response.get_json()["type"] in ("ok", "fail", "info"), body


def test_no_control_request_breaks_a_replica(tmp_path: Path) -> None:
    rng = random.Random(SEED)
    print(f"RASHOMON_SEED={SEED}")
    apps = ReplicaApps(tmp_path)
    orders: list[tuple[str, Any]] = [
        ("provision", ALONE | {"protocol": "multi-paxos", "options": {}, "bugs": [], "peers": {}}),
        ("clock", {"offset_seconds": 1.5, "rate": 2}),
        ("ping", {"peer": "n1", "timeout_seconds": 0.1}),
    ]
    for _ in range(INPUTS // 3):
        path, body = rng.choice(orders)
        body = mutate(rng, body)
        response = apps.control.post(f"/control/{path}", data=json.dumps(body), headers=TOKEN)
        assert response.status_code in (200, 204, 400), (path, body, response.text)
        if response.status_code == 400:
            assert "\n" not in response.get_json()["error"], (path, body)
        assert apps.control.get("/status").status_code == 200, (path, body)
        assert apps.crashes == [], (path, body)
    apps.replica.stop()


def test_no_request_breaks_the_proxy_server() -> None:
    rng = random.Random(SEED)
    print(f"RASHOMON_SEED={SEED}")
    with ProxyProcess(seed=1) as process:
        api = process.api
        port = free_port()
        proxy = {"name": "a", "listen": f"127.0.0.1:{port}", "upstream": "127.0.0.1:1", "enabled": True}
        toxic = {"name": "t", "type": "latency", "stream": "upstream", "toxicity": 1.0, "attributes": {"latency": 5}}
        state = {"name": "a", "enabled": True, "toxics": [toxic]}
        requests: list[tuple[str, str, Any]] = [
            ("POST", "/proxies", proxy),
            ("POST", "/populate", [proxy]),
            ("POST", "/proxies/a", proxy),
            ("PATCH", "/proxies/a", proxy),
            ("POST", "/proxies/a/toxics", toxic),
            ("POST", "/proxies/a/toxics/t", toxic),
            ("POST", "/rashomon/apply", {"changes": [state]}),
            ("DELETE", "/proxies/a/toxics/t", None),
            ("DELETE", "/proxies/a", None),
            ("POST", "/reset", None),
        ]
        for _ in range(INPUTS):
            method, path, body = rng.choice(requests)
            if body is not None and rng.random() < 0.8:
                body = mutate(rng, body)
            status, response = api.call(method, path, body)
            assert status < 500 or "listen" in response["error"], (method, path, body, response)
            if status >= 400:
                assert response["status"] == status and response["error"], (method, path, body)
            assert api.call("GET", "/proxies")[0] == api.call("GET", "/rashomon/traffic")[0] == 200
        assert process.stop() == "", "no traceback"


def test_no_bytes_break_the_proxy_server() -> None:
    """The proxy server uses this project's own HTTP implementation."""
    rng = random.Random(SEED)
    print(f"RASHOMON_SEED={SEED}")
    body = b'{"name": "a", "listen": "127.0.0.1:0", "upstream": "127.0.0.1:1"}'
    head = b"POST /proxies HTTP/1.1\r\nHost: localhost\r\nConnection: keep-alive\r\nContent-Length: %d\r\n\r\n" % len(
        body
    )
    with ProxyProcess(seed=1) as process:
        for _ in range(INPUTS):
            sent = damage(rng, (head + body) * rng.randint(1, 3))
            with socket.create_connection(("127.0.0.1", process.port), LIMIT_SECONDS) as client:
                client.sendall(sent)
                client.shutdown(socket.SHUT_WR)
                received = receive_to_end(client)
            assert received == b"" or received.startswith(b"HTTP/1.1 "), sent
            # Like Toxiproxy, the server responds with 500 if it cannot listen on an address.
            assert received.count(b"HTTP/1.1 500") == received.count(b'{"error": "listen tcp '), sent
        assert process.api.call("GET", "/version")[0] == 200
        assert process.stop() == "", "no traceback"
