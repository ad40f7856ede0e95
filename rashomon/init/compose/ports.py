"""Finds the port on which a database server or a Sentinel in a compose file accepts clients."""

from __future__ import annotations

import re

from rashomon.harness.systems.compose.format import ComposeService
from rashomon.harness.systems.compose.images import DATABASES, Database

_FLAG = r"(?:^|[\s=])--port[= ]"
_LINE = r"""^\s*port\s*[=: ]\s*["']?"""
_ECHOED = r"""\bport (?=\d+["']? *>)"""
_HOST = r"""["']?[^\s,]*:"""
_BEFORE_PORT = {
    "CockroachDB": (rf"--sql-addr[= ]{_HOST}", rf"--listen-addr[= ]{_HOST}"),
    "Consul": (r"-http-port[= ]", r"""\bhttp"?\s*[:=]\s*"""),
    "etcd": (rf"listen.client.urls(?:=|:? +){_HOST}",),
    "Galera": (r"\bMYSQL_TCP_PORT=", r"\bMARIADB_PORT_NUMBER=", r"\s-P ?", _LINE),
    "MariaDB": (r"\bMYSQL_TCP_PORT=", r"\s-P ?", _LINE),
    "MongoDB": (_LINE,),
    "MySQL": (r"\bMYSQL_TCP_PORT=", r"\s-P ?", _LINE),
    # The blocks for routes and gateways have the same keys, but are indented.
    "NATS": (r"(?:^|\s)-(?:p|port)[= ]", r"\bNATS_CLIENT_PORT_NUMBER=", rf"^(?:port|listen)\s*[=: ]\s*(?:{_HOST})?"),
    "PostgreSQL": (
        r"(?:-c ?port=|postgres(?: -\S+ \S+)* -p |^-p )",
        r"\bPGPORT=",
        rf"\bPATRONI_POSTGRESQL_LISTEN={_HOST}",
        rf"^postgresql:\s*\n(?:[ #].*\n|\n)*? +listen: *{_HOST}",
        r"^port\s*=\s*",
    ),
    "Redis": (r"\bVALKEY_PORT_NUMBER=", _ECHOED, _LINE),
    "Tarantool": (r"\bTARANTOOL_PORT=", rf"\bTT_LISTEN=(?:{_HOST})?"),
    "Vault": (rf"\bVAULT_DEV_LISTEN_ADDRESS={_HOST}",),
    "ZooKeeper": (r"\b(?:ZOOKEEPER_CLIENT_PORT|ZOO_PORT_NUMBER|ZOO_PORT|clientPort)=",),
}
"""For each database, the patterns that precede its port in a command, a variable or a file. The first match counts."""
_SENTINEL_PORT = 26379
_ALSO_USED_FOR_HTTP = (8000, 9000)


def database_port(service: ComposeService, database: Database) -> int:
    patterns = [_FLAG, rf"\b{database.title.upper()}_PORT_NUMBER=", *_BEFORE_PORT.get(database.title, ())]
    if own_id := service.environment.get("ZOO_MY_ID"):
        patterns.insert(0, rf"\bserver\.{re.escape(own_id)}=[^\s;]*;(?:{_HOST})?")
    files = [text for text in service.configuration_files.values() if not is_sentinel_file(text)]
    if port := _first_port(patterns, [service.settings, *files]):
        return port
    # Images have many other variables for the port. Such a variable counts if the file also exposes its value.
    stated = [value for name, value in service.environment.items() if name == f"{database.title.upper()}_PORT"]
    exposed = [port for port in service.ports if str(port) in stated]
    return exposed[0] if exposed and database.port not in service.ports else database.port


def database_at(port: int | None) -> Database | None:
    """Return the database that usually has a port, unless HTTP is likely there. Of several, the last one is the plainest."""
    matches = [database for database in DATABASES if database.port == port and database.client != "http"]
    return matches[-1] if matches and port not in _ALSO_USED_FOR_HTTP else None


def sentinel_port(service: ComposeService) -> int:
    patterns = [_FLAG, r"\b(?:REDIS|VALKEY)_SENTINEL_PORT_NUMBER=", _ECHOED, _LINE]
    files = filter(is_sentinel_file, service.configuration_files.values())
    return _first_port(patterns, [service.settings, *files]) or _SENTINEL_PORT


def is_sentinel_file(text: str) -> bool:
    return re.search(r"(?m)^\s*sentinel ", text) is not None


def _first_port(patterns: list[str], texts: list[str]) -> int | None:
    for text in texts:
        settings = re.sub(r"(?m)^\s*#.*", "", text)
        for pattern in patterns:
            if match := re.search(rf"{pattern}([1-9]\d{{0,4}})(?![\d.])", settings, re.MULTILINE | re.IGNORECASE):
                return int(match[1])
    return None
