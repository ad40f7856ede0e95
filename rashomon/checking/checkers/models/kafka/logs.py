"""Reconstructs the log of each key from the acknowledged sends and the successful polls, and finds contradictions in it."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from functools import cached_property
from itertools import pairwise

from rashomon.checking.checkers.models.kafka.explain import Findings, KnownEntry
from rashomon.checking.checkers.models.kafka.steps import PollStep, SendStep
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes
from rashomon.checking.history.values import canonical


@dataclass
class KnownLog:
    """Everything that the history shows about the contents of one key's log. Messages are in canonical form."""

    send_by_message: dict[Hashable, SendStep] = field(default_factory=dict)
    """The first send of each message that took effect or may have."""
    failed_send_by_message: dict[Hashable, SendStep] = field(default_factory=dict)
    repeated_messages: set[Hashable] = field(default_factory=set)
    """The messages that were sent more than once, and so may rightly have several offsets."""
    entry_by_offset: dict[int, KnownEntry] = field(default_factory=dict)
    entry_by_message: dict[Hashable, KnownEntry] = field(default_factory=dict)
    first_polled: dict[Hashable, KnownEntry] = field(default_factory=dict)
    """For each polled message, the entry as the earliest poll to return saw it."""

    @cached_property
    def offsets(self) -> list[int]:
        """The offsets that are known to hold a message, in ascending order. Offsets may have gaps."""
        return sorted(self.entry_by_offset)

    @cached_property
    def successor_by_offset(self) -> dict[int, int]:
        return dict(pairwise(self.offsets))

    def first_entry_from(self, offset: int) -> KnownEntry | None:
        index = bisect_left(self.offsets, offset)
        return self.entry_by_offset[self.offsets[index]] if index < len(self.offsets) else None

    def last_entry_before(self, offset: int) -> KnownEntry | None:
        index = bisect_left(self.offsets, offset)
        return self.entry_by_offset[self.offsets[index - 1]] if index else None


class Logs:
    """The logs of all keys. Add all sends before any poll, and then call `check_origins`."""

    def __init__(self, findings: Findings) -> None:
        self.by_key: dict[str, KnownLog] = defaultdict(KnownLog)
        self._findings = findings

    def add_sends(self, sends: Iterable[SendStep]) -> None:
        for send in sends:
            log = self.by_key[send.key]
            message = canonical(send.message)
            if send.operation.type == "fail":
                log.failed_send_by_message.setdefault(message, send)
            elif log.send_by_message.setdefault(message, send) is not send:
                log.repeated_messages.add(message)
            if send.offset is not None:
                self._place(log, KnownEntry(send.key, send.offset, send.message, message, send.operation, is_sent=True))

    def add_polls(self, polls: Iterable[PollStep]) -> None:
        for poll in polls:
            for key, pairs in poll.pairs_by_key.items():
                for offset, message in pairs:
                    self._add_polled(key, offset, message, poll.operation)

    def _add_polled(self, key: str, offset: int, message: object, poll: HistoryOperation) -> None:
        log = self.by_key[key]
        identity = canonical(message)
        first = log.first_polled.get(identity)
        is_earliest = first is None or end_of(poll) < end_of(first.witness)
        if first is not None and first.offset == offset and not is_earliest:
            return
        entry = KnownEntry(key, offset, message, identity, poll, is_sent=False)
        if is_earliest:
            log.first_polled[identity] = entry
        self._place(log, entry)

    def _place(self, log: KnownLog, entry: KnownEntry) -> None:
        at_offset = log.entry_by_offset.setdefault(entry.offset, entry)
        if at_offset.identity != entry.identity or (entry.is_sent and at_offset is not entry):
            self._findings.offset_taken_twice(at_offset, entry)
        with_message = log.entry_by_message.setdefault(entry.identity, entry)
        if with_message.offset != entry.offset and entry.identity not in log.repeated_messages:
            send = log.send_by_message.get(entry.identity)
            if send is not None:  # otherwise `check_origins` reports the message
                self._findings.appended_twice(send, with_message, entry)

    def check_origins(self) -> None:
        """Report the polled messages that no send can have appended by then."""
        for log in self.by_key.values():
            for message, entry in log.first_polled.items():
                send = log.send_by_message.get(message)
                if send is not None:
                    if precedes(entry.witness, send.operation):
                        self._findings.from_the_future(entry, send)
                elif message in log.failed_send_by_message:
                    self._findings.failed_send_seen(entry, log.failed_send_by_message[message])
                else:
                    self._findings.from_nowhere(entry)
