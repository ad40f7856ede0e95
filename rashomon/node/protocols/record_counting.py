"""A base class that counts journal records, for protocols that compact their journal when it grows too long."""

from __future__ import annotations

from rashomon.node.machine import Machine
from rashomon.node.protocol import Io, Protocol, ProtocolOptions, Record


class RecordCountingProtocol(Protocol):
    """A protocol that tracks the number of records in its journal.

    Records written through `_append` and `_replace_journal` are counted. Subclasses must set `record_count` when they
    recover, or compact the journal in another way.
    """

    def __init__(self, io: Io, machine: Machine, options: ProtocolOptions) -> None:
        super().__init__(io, machine, options)
        self.record_count = 0
        """The number of journal records that count toward the next compaction. A subclass may leave out the records
        that the last compaction wrote.
        """

    def _append(self, record: Record) -> None:
        self.io.append(record)
        self.record_count += 1

    def _replace_journal(self, records: list[Record]) -> None:
        self.io.compact(records)
        self.record_count = len(records)
