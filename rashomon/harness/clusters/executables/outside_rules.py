"""Decides which connections may leave a Compose project. The first matching rule applies:

1. The description lists the host in `outside_hosts`: allowed.
2. The address belongs to this machine: blocked.
3. The port is the default port of a store, or the project's variables name the host as a store: blocked.
4. The client's first message is that of a store or of SSH, or begins TLS for something other than HTTP or mail: blocked.
5. Any other connection passes. A store is a database, a cache or a message broker.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Literal, NamedTuple

Decision = Literal["allowed", "blocked", "passed"]

THIS_MACHINE = "this machine"
_TLS_HANDSHAKE = b"\x16\x03"
_TLS_PORTS = (443, 465, 636, 853, 993, 995, 2465, 6514, 8443)
"""The ports of HTTPS, mail, LDAP, DNS and syslog."""
_OFFERS_HTTP = re.compile(rb"(?s)\x00\x10\x00.\x00.(\x02h2|\x08http/1\.|\x08grpc-exp)")
"""The extension ALPN in a ClientHello (RFC 7301)."""
_HTTP = re.compile(rb"[A-Z]+ \S+ HTTP/\d|[A-Z]+ (/|http)\S{200}")
_FIRST_MESSAGES = {
    "PostgreSQL": rb"\x00\x00..(\x00\x03\x00.|\x04\xd2\x16[./0])",
    "MySQL": rb"..\x00\x01.{9}\x00{19}",
    "MongoDB": rb".{8}\x00{4}(\xd4|\xdd)\x07\x00\x00",
    "AMQP": rb"AMQP",
    "SSH, which may be a tunnel to a database": rb"SSH-",
    "NATS": rb"CONNECT \{",
    "STOMP": rb"(CONNECT|STOMP)\r?\n",
    "MQTT": rb"\x10.{1,4}\x00(\x04MQTT|\x06MQIsdp)",
    "ActiveMQ": rb".{4}\x01ActiveMQ",
    "Cassandra": rb"[\x03-\x06\x41\x42]...[\x01\x05]\x00\x00",
    "ClickHouse": rb"\x00.(?i:clickhouse)",
    "SQL Server": rb"\x12\x01..\x00\x00",
    "Oracle": rb"..\x00\x00\x01\x00\x00\x00\x01",
    "Neo4j": rb"\x60\x60\xb0\x17",
    "Tarantool": rb"\xce\x00\x00..[\x81-\x84]",
    "Kafka or ZooKeeper": rb"\x00\x00..\x00[\x00-\x50]\x00[\x00-\x14]",
    "Redis": rb"\*\d+\r\n",
    "Redis, Memcached or Beanstalkd": (
        rb"\x80[\x00-\x21]..[\x00-\x14]\x00|(?i:ping|auth|select|multi|[ghlrsz]?(get|set|add|del|push)s?|cas|replace|append"
        rb"|delete|incr|decr|touch|flush\w+|version|stats|m[gsdan]|use|put|watch|reserve)[ \r\n]"
    ),
}


class OutsideConnection(NamedTuple):
    """The connections from one container to one port of a host outside the project."""

    host: str
    """The name that the program has resolved, or else the IP address."""
    port: int
    decision: Decision
    kind: str = ""
    """For a blocked connection, a noun phrase for its target."""

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"


@dataclass(frozen=True)
class OutsideRules:
    """The rules for one project. The lists have patterns for `is_listed`."""

    allowed: Sequence[str]
    machine: Sequence[str]
    kinds_by_store: dict[str, str]

    def by_address(self, hosts: Sequence[str], port: int) -> OutsideConnection:
        """Apply the rules that need no message. `hosts` are the names of the target, followed by its IP address."""
        *names, address = hosts
        # A packet does not show which name was used, so without a port, all names of the address have to be listed.
        unlisted = [name for name in names if not is_listed([name], port, self.allowed)]
        with_port = [pattern for pattern in self.allowed if ":" in pattern]
        if (names and not unlisted) or is_listed([address], port, self.allowed) or is_listed(names, port, with_port):
            return OutsideConnection(hosts[0], port, "allowed")
        hosts = [*unlisted, *hosts]
        if is_listed(hosts, port, self.machine):
            return OutsideConnection(hosts[0], port, "blocked", THIS_MACHINE)
        for pattern, kind in self.kinds_by_store.items():
            if is_listed(hosts, port, [pattern]):
                return OutsideConnection(hosts[0], port, "blocked", kind)
        return OutsideConnection(hosts[0], port, "passed")


def is_listed(hosts: Iterable[str], port: int, patterns: Iterable[str]) -> bool:
    """Return whether a pattern such as `db.example.com`, `*.example.com` or `*:5432` matches a port of one of the hosts."""
    forms = [form for host in hosts for form in (host, f"{host}:{port}")]
    return any(fnmatchcase(form, pattern.lower()) for pattern in patterns for form in forms)


def is_incomplete(message: bytes) -> bool:
    """Return whether a client's first bytes are too few for `store_in`. A ClientHello often needs two packets."""
    if message.startswith(_TLS_HANDSHAKE):
        return len(message) < 5 + int.from_bytes(message[3:5])
    return len(message) < 8 and not message.endswith(b"\n")


def store_in(message: bytes, port: int) -> str | None:
    """Return the kind of store to which a client sends this first message, or None for another kind of server."""
    if message.startswith(_TLS_HANDSHAKE):
        is_ordinary = port in _TLS_PORTS or _OFFERS_HTTP.search(message)
        return None if is_ordinary else "an encrypted service that may be a database"
    if _HTTP.match(message):
        return None
    return next((kind for kind, start in _FIRST_MESSAGES.items() if re.match(start, message, re.DOTALL)), None)
