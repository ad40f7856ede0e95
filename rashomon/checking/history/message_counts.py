"""The number of messages that programs and their clients exchanged. A run records the counts at the end of its history::

{"type": "info", "process": "harness", "f": "messages", "value": "9 messages, 5 of them between servers",
 "total": 9, "clients": 4, "servers": 5}
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass, fields
from typing import NamedTuple

from rashomon.checking.history.events import Event, harness_event, recorded_by_harness

MESSAGES = "messages"


class MessagesPerOperation(NamedTuple):
    total: float
    servers: float


@dataclass(frozen=True)
class MessageCounts:
    """How many messages were sent in a run of programs, including the setup and the messages that were lost."""

    total: int = 0
    """The number of all messages."""
    clients: int = 0
    """The number of messages from or to a client."""
    servers: int = 0
    """The number of messages between nodes, and between nodes and services."""

    def per_operation(self, operations: int) -> MessagesPerOperation | None:
        """Divide the counts by the number of all operations, whatever their outcome. None if there was no operation."""
        return MessagesPerOperation(self.total / operations, self.servers / operations) if operations > 0 else None

    def as_event(self) -> Event:
        text = f"{self.total:,} messages, {self.servers:,} of them between servers"
        return harness_event(MESSAGES, text, **asdict(self))


def message_counts(history: Iterable[Event]) -> MessageCounts | None:
    """Return the counts that a history records, or None if it has none."""
    for event in recorded_by_harness(history, MESSAGES):
        counts = [event.get(count.name) for count in fields(MessageCounts)]
        if all(type(count) is int for count in counts):
            return MessageCounts(*counts)  # type: ignore[arg-type]
    return None
