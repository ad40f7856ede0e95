"""Rules for selecting trace steps, shared by the overview, the step-by-step description and the story."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.report.narration.narrator import REPLICA_PHRASES, Fields
from rashomon.node.protocol import Protocol

HEALING_STEPS = {"kill": "start", "wipe": "start", "pause": "resume"}
"""For each fault that acts on a replica's process, the kind of trace step that follows when the fault is healed."""


def is_replica_event(step: Fields) -> bool:
    """Return whether a trace step is an event such as a kill, pause or restart. A replica's initial start does not count."""
    return step["what"] in REPLICA_PHRASES and not (step["what"] == "start" and step.get("incarnation") == 1)


def is_background(message: Fields, protocol: type[Protocol] | None) -> bool:
    """Return whether a message is routine background traffic, such as a heartbeat."""
    return message.get("type") in (protocol.background_messages if protocol else ("heartbeat",))


def routine_traffic(message: Fields, protocol: type[Protocol] | None) -> str | None:
    """Return the protocol's name for the routine traffic that a message belongs to, or None if the message matters."""
    try:
        name = protocol.routine_traffic(message) if protocol else None
    except (KeyError, TypeError, ValueError):  # the trace was written by another version of the protocol
        return None
    return str(name) if name else None


def without_start_logs(steps: Sequence[Fields]) -> Iterator[Fields]:
    """Omit the log line that the simulator writes right after each start, since the start is shown already."""
    previous = None
    for step in steps:
        if (previous, step["what"]) != ("start", "log"):
            yield step
        previous = step["what"]
