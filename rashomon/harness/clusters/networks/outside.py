"""The harness's side of `executables/outside_guard.py`: the rules for a Compose project, and the messages about its
connections to the outside.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.clusters.executables.outside_guard import CONNECTIONS
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection, OutsideRules
from rashomon.harness.systems.compose.file import ComposeFile
from rashomon.harness.systems.compose.format import as_mapping
from rashomon.harness.systems.compose.images import DATABASE_WORDS, DATABASES
from rashomon.harness.systems.compose.roles import words_of
from rashomon.harness.text import join_names, list_names

_MACHINE_NAMES = ("*.docker.internal", "host.*.internal", "docker.for.*")
"""The names of this machine in Docker Desktop, Podman, Lima and similar engines."""
_PORTS_OF_WEB_SERVERS = (4001, 8000, 9000)
_STORE_WORDS = DATABASE_WORDS | {
    *("pghost", "amqp", "mqtt", "es", "elastic", "opensearch", "meili", "meilisearch", "solr", "typesense", "qdrant"),
    *(name for store in DATABASES for name in store.names.split()),
}
_ADDRESS_IN_VALUE = re.compile(
    r"""(?x)
    (?: // | @ | (?:^|[\s,"'\[]) (?=[\w-]+\.) )     # outside a URL, only a dot tells a host from another word
    ( [\w.-]+ (?::\d+)? ) (?= $ | [\s,"'\]/?;] )
    """
)


class OutsideUse(NamedTuple):
    service: str
    connection: OutsideConnection
    last_sent_ns: int
    """When the service last sent data, as a time of `time.time_ns`."""


def rules_for(file: ComposeFile, allowed: Sequence[str], gateways: Iterable[str]) -> OutsideRules:
    """Return the rules for a project. `gateways` are this machine's addresses in the engine's networks."""
    extra_hosts = [service.get("extra_hosts") for service in file.services.values()]
    gateway_names = re.findall(r"([\w.-]+)[\W]+host-gateway", json.dumps(extra_hosts))
    own_addresses = re.findall(r"([\d.]+)\n\s+/32 host LOCAL", Path("/proc/net/fib_trie").read_text("ascii"))
    kinds_by_store = {
        f"*:{store.port}": f"the port of {store.title}"
        for store in DATABASES
        if store.port not in _PORTS_OF_WEB_SERVERS and store.title not in ("Galera", "MariaDB")
    }
    machine = sorted({*_MACHINE_NAMES, *gateway_names, *gateways, *own_addresses})
    return OutsideRules(allowed, machine, dict(_stores_in_variables(file)) | kinds_by_store)


def _stores_in_variables(file: ComposeFile) -> Iterator[tuple[str, str]]:
    """Yield the addresses in variables such as `ELASTICSEARCH_URL`. Such a store may look like any other HTTPS server."""
    for service in file.services.values():
        for name, value in as_mapping(service.get("environment")).items():
            if _STORE_WORDS.intersection(words_of(name)):
                for address in _ADDRESS_IN_VALUE.findall(str(value)):
                    yield address, f"the store in {name}"


def read_uses(directory: Path, services_by_container: Mapping[str, str]) -> list[OutsideUse]:
    """Return what the guards have recorded in the holders' working directory."""
    return [
        OutsideUse(
            services_by_container[path.name.rsplit(".", 2)[0]],
            OutsideConnection(*json.loads(path.read_bytes())),
            path.stat().st_mtime_ns,
        )
        for path in sorted((directory / CONNECTIONS).glob("*.json"))
    ]


def describe_blocked(uses: Iterable[OutsideUse]) -> str | None:
    """Return a message about the blocked connections, or None if there are none."""
    blocked = [use for use in uses if use.connection.decision == "blocked"]
    if not blocked:
        return None
    attempts = dict.fromkeys(
        f"from {use.service} to {use.connection.address} ({use.connection.kind})" for use in blocked
    )
    addresses = dict.fromkeys(use.connection.address for use in blocked)
    return (
        f"Rashomon blocked connections {list_names(list(attempts))}, because a test must not change data outside its "
        f"project: use a service in the Compose file instead, or, if the test may change that data, add "
        f"`outside_hosts: [{', '.join(addresses)}]` to the description"
    )


def describe_unobserved(uses: Sequence[OutsideUse]) -> list[str]:
    """Return a note for each address outside the project that a service has reached."""
    blocked = {use.connection.address for use in uses if use.connection.decision == "blocked"}
    addresses = sorted({use.connection.address for use in uses} - blocked)
    notes = []
    for address in addresses:
        services = sorted({use.service for use in uses if use.connection.address == address})
        notes.append(
            f"{join_names(services)} connected to {address} outside the project, where effects are not observed"
        )
    return notes


def describe_all(uses: Sequence[OutsideUse]) -> list[str]:
    """Return the warnings for a project that is used by hand, and thus has no verdict."""
    return [*filter(None, [describe_blocked(uses)]), *describe_unobserved(uses)]
