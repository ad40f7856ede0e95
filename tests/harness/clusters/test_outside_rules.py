"""Tests which connections may leave a Compose project. Real clients send their first message to a socket of the test."""

from __future__ import annotations

import asyncio
import http.client
import socket
import ssl
import struct
import threading
from contextlib import closing, suppress
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.executables.host_names import addresses_in
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection, is_incomplete, store_in
from rashomon.harness.clusters.networks.outside import OutsideUse, describe_all, rules_for
from rashomon.harness.systems.compose.file import ComposeFile

LOOPBACK = "127.0.0.1"
ENCRYPTED = "an encrypted service that may be a database"
MYSQL_HANDSHAKE = b"\x0a8.0.0\0\1\0\0\x0012345678\0\xff\xf7\x21\2\0\0\0\x15" + bytes(10) + b"123456789012\0"
GREETINGS = {
    "mysql": struct.pack("<I", len(MYSQL_HANDSHAKE)) + MYSQL_HANDSHAKE,
    "nats": b'INFO {"max_payload": 1000}\r\n',
}


def connect(client, port):
    match client:
        case "postgresql" | "postgresql without TLS":
            mode = "prefer" if client == "postgresql" else "disable"
            pytest.importorskip("psycopg").connect(host=LOOPBACK, port=port, sslmode=mode)
        case "mysql":
            pytest.importorskip("pymysql").connect(host=LOOPBACK, port=port)
        case "redis":
            pytest.importorskip("redis").Connection(host=LOOPBACK, port=port).connect()
        case "mongodb":
            with pytest.importorskip("pymongo").MongoClient(LOOPBACK, port, serverSelectionTimeoutMS=500) as mongo:
                mongo.admin.command("ping")
        case "rabbitmq":
            pika = pytest.importorskip("pika")
            pika.BlockingConnection(pika.ConnectionParameters(LOOPBACK, port))
        case "nats":
            asyncio.run(connect_to_nats(port))
        case "tls":
            with socket.create_connection((LOOPBACK, port)) as plain:
                ssl.create_default_context().wrap_socket(plain, server_hostname="store.test")
        case "http" | "https":
            kind = http.client.HTTPConnection if client == "http" else http.client.HTTPSConnection
            with closing(kind(LOOPBACK, port)) as web:
                web.request("GET", "/")


async def connect_to_nats(port):
    client = pytest.importorskip("nats").NATS()
    try:
        await client.connect(f"nats://{LOOPBACK}:{port}", allow_reconnect=False)
    finally:
        await client.close()


def first_message(client):
    received = []

    def serve():
        with listener.accept()[0] as connection:
            connection.sendall(GREETINGS.get(client, b""))
            received.append(connection.recv(65_536))
        listener.close()

    with socket.create_server((LOOPBACK, 0)) as listener:
        listener.settimeout(60)
        (server := threading.Thread(target=serve)).start()
        with suppress(Exception):  # the server never responds
            connect(client, listener.getsockname()[1])
        server.join()
    return received[0]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
@pytest.mark.parametrize(
    ("client", "kind"),
    [
        ("postgresql", "PostgreSQL"),
        ("postgresql without TLS", "PostgreSQL"),
        ("mysql", "MySQL"),
        ("redis", "Redis"),
        ("mongodb", "MongoDB"),
        ("rabbitmq", "AMQP"),
        ("nats", "NATS"),
        ("tls", ENCRYPTED),
        ("http", None),
        ("https", None),
    ],
)
def test_a_store_is_recognized_on_any_port(client, kind):
    message = first_message(client)
    assert not is_incomplete(message)
    assert store_in(message, 25_060) == kind


def test_a_client_hello_is_read_to_its_end_and_passes_on_the_port_of_https():
    hello = first_message("tls")
    assert is_incomplete(hello[:-1])
    assert store_in(hello, 443) is None


@pytest.mark.parametrize("message", [b"EHLO shop\r\n", b"<14>1 - shop api - - - hello\n"])
def test_other_protocols_pass(message):
    assert store_in(message, 25_060) is None


def test_ssh_may_be_a_tunnel():
    assert "tunnel" in store_in(b"SSH-2.0-OpenSSH\r\n", 22)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ELASTICSEARCH_HOSTS", '["http://search.test:9243"]'),
        ("ES_URL", "http://ann:1234@search:9243"),
        ("MEILI_HOST", "other.test:1 search.test:9243"),
    ],
)
def test_a_store_is_found_in_a_variable(name, value):
    file = ComposeFile(Path("/f/compose.yml"), {"services": {"api": {"environment": {name: value}}}}, [], {})
    rules = rules_for(file, [], [])
    assert rules.by_address(["search", "search.test", "192.0.2.9"], 9243).kind == f"the store in {name}"
    assert "1234" not in str(rules)


@pytest.mark.parametrize(
    ("allowed", "host", "decision"),
    [(["mail"], "cache", "blocked"), (["mail:1025"], "mail", "allowed"), (["mail", "cache"], "mail", "allowed")],
)
def test_an_entry_does_not_allow_the_other_names_of_its_address(allowed, host, decision):
    rules = rules_for(ComposeFile(Path("/f/compose.yml"), {"services": {}}, [], {}), allowed, ["192.0.2.1"])
    assert rules.by_address(["mail", "cache", "192.0.2.1"], 1025)[:3] == (host, 1025, decision)


@pytest.mark.parametrize(
    ("hosts", "port", "expected"),
    [
        (["mine", "192.0.2.9"], 80, "this machine"),
        (["host.docker.internal", "192.0.2.9"], 80, "this machine"),
        (["host.docker.internal", "192.0.2.9"], 8025, "allowed"),
        (["192.0.2.1"], 80, "this machine"),
        (["db.example.com", "192.0.2.9"], 5432, "the port of PostgreSQL"),
        (["db.staging.example.com", "192.0.2.9"], 5432, "allowed"),
        (["search.example.com", "192.0.2.9"], 443, "the store in ELASTICSEARCH_URL"),
        (["pay.example.com", "192.0.2.9"], 443, "passed"),
        (["pay.example.com", "192.0.2.9"], 8000, "passed"),
    ],
)
def test_the_rules_for_addresses(hosts, port, expected):
    variables = {
        "ELASTICSEARCH_URL": "https://ann:secret@search.example.com/",
        "PAYMENT_URL": "https://pay.example.com",
    }
    services = {"api": {"extra_hosts": ["mine=host-gateway"], "environment": variables}}
    file = ComposeFile(Path("/f/compose.yml"), {"services": services}, [], {})
    rules = rules_for(file, ["host.docker.internal:8025", "*.Staging.example.com"], ["192.0.2.1"])
    connection = rules.by_address(hosts, port)
    assert (connection.kind or connection.decision) == expected


def test_the_addresses_in_a_dns_response_get_the_queried_name():
    question = b"\2DB\7example\3com\0\0\1\0\1"
    alias = b"\xc0\x0c\0\5\0\1\0\0\0\0\0\4\1a\xc0\x0f"
    address = b"\xc0\x2c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton("192.0.2.9")
    response = struct.pack("!6H", 1, 0x8180, 1, 2, 0, 0) + question + alias + address
    assert list(addresses_in(response)) == [("db.example.com", "192.0.2.9")]
    assert not [found for size in range(len(response)) for found in addresses_in(response[:size])]


def test_each_address_is_named_once():
    store = OutsideConnection("db.example.com", 25_060, "passed")
    web = OutsideConnection("pay.example.com", 443, "passed")
    blocked = store._replace(decision="blocked", kind="PostgreSQL")
    uses = [("api", store), ("api", blocked), ("api", web), ("api", web), ("worker", web)]
    assert describe_all([OutsideUse(service, connection, 0) for service, connection in uses]) == snapshot(
        [
            "Rashomon blocked connections from api to db.example.com:25060 (PostgreSQL), because a test must not change data outside its project: use a service in the Compose file instead, or, if the test may change that data, add `outside_hosts: [db.example.com:25060]` to the description",
            "api and worker connected to pay.example.com:443 outside the project, where effects are not observed",
        ]
    )
