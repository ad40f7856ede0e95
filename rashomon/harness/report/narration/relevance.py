"""Rules for selecting steps of a trace that the overview, the details and the sequence diagram have in common."""

from __future__ import annotations

from rashomon.harness.report.narration.narrator import CLIENT, REPLICA_PHRASES, Fields
from rashomon.node.protocol import Protocol


def is_replica_event(step: Fields) -> bool:
    """Return whether a replica is killed, restarted, paused and so on in this step. Its first start doesn't count."""
    return step["what"] in REPLICA_PHRASES and not (step["what"] == "start" and step.get("incarnation") == 1)


def is_background(message: Fields, protocol: type[Protocol] | None) -> bool:
    """Return whether the message carries no news, like a heartbeat."""
    return message.get("type") in (protocol.background_messages if protocol else ("heartbeat",))


def is_send_between_replicas(step: Fields) -> bool:
    return step["what"] == "send" and CLIENT not in (step["replica"], step["peer"])
