"""The harness's side of `executables/outside_guard.py`: the messages about a Compose project's connections to the outside."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.common.text import join_names, list_names
from rashomon.harness.clusters.executables.outside_guard import CONNECTIONS
from rashomon.harness.clusters.executables.outside_rules import OutsideConnection


class OutsideUse(NamedTuple):
    service: str
    connection: OutsideConnection
    last_sent_ns: int
    """When the service last sent data, as a time of `time.time_ns`."""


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
    attempts = dict.fromkeys(f"from {use.service} to {use.connection.address}" for use in blocked)
    addresses = dict.fromkeys(use.connection.address for use in blocked)
    return (
        f"Rashomon blocked connections {list_names(list(attempts))}, because a test must not change data outside its "
        f"project: use a service in the Compose file instead, or, if the test may change that data, add "
        f"`outside_hosts: [{', '.join(addresses)}]` to the description"
    )


def describe_unobserved(uses: Sequence[OutsideUse]) -> list[str]:
    """Return a note for each address outside the project that a service has reached."""
    addresses = sorted({use.connection.address for use in uses if use.connection.decision == "allowed"})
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
