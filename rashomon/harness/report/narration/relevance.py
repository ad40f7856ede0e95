"""Rules for selecting trace steps, shared by the overview, the step-by-step description and the sequence diagram."""

from __future__ import annotations

from rashomon.harness.report.narration.narrator import CLIENT, REPLICA_PHRASES, Fields
from rashomon.node.protocol import Protocol


def is_replica_event(step: Fields) -> bool:
    """Return whether a trace step is an event such as a kill, pause or restart. A replica's initial start does not count."""
    return step["what"] in REPLICA_PHRASES and not (step["what"] == "start" and step.get("incarnation") == 1)


def is_background(message: Fields, protocol: type[Protocol] | None) -> bool:
    """Return whether a message is routine background traffic, such as a heartbeat."""
    return message.get("type") in (protocol.background_messages if protocol else ("heartbeat",))


def is_send_between_replicas(step: Fields) -> bool:
    return step["what"] == "send" and CLIENT not in (step["replica"], step["peer"])
