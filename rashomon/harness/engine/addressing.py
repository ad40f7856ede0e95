"""Keeps a history from naming the replica of an operation, if the client may have chosen another one."""

from __future__ import annotations

from collections.abc import Callable

from rashomon.checking.history.events import RESOURCE, Event
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system

_MEANT_FOR = "meant_for"
"""Takes the place of the field `replica`. Checkers and reports do not read it."""


def client_chooses_server(spec: RunSpec) -> bool:
    """Return whether the client of a run may contact other replicas than the one that it is given."""
    client = make_system(spec.system.name, spec.system.options).client_interface if spec.requests_may_be_wrong else None
    return client is not None and client.chooses_server


def recorder_of_clients(spec: RunSpec, append: Callable[[Event], Event]) -> Callable[[Event], Event]:
    """Return the function with which the clients of a run append their events to the history."""
    if not client_chooses_server(spec):
        return append

    def append_without_replica(event: Event) -> Event:
        if event.get("replica") == RESOURCE:
            return append(event)
        return append({_MEANT_FOR if name == "replica" else name: value for name, value in event.items()})

    return append_without_replica


def addressed_replica(event: Event) -> str:
    """Return the replica to which the harness has sent an operation."""
    return str(event.get("replica") or event[_MEANT_FOR])
