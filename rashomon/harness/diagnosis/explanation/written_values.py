"""Finds the write behind a value, and the write that a finding's read has missed. See `checking/history/tracers.py`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import READS, SETS_VALUE
from rashomon.checking.history.operations import HistoryOperation, calls_of, grouped, successes_of
from rashomon.checking.history.tracers import tracers_in, written_tracer
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns

LATE_REPLY_NS = 50_000_000
"""A quorum read returns before its last replies arrive."""


class MissedWrite(NamedTuple):
    """A write that had taken effect before an operation began, and that the result of this operation lacks."""

    write: HistoryOperation
    tracer: str
    witness: HistoryOperation
    """The operation that proves the effect: the write itself if it was acknowledged, or else one that returned its value."""
    observer: HistoryOperation
    older: str | None
    """The tracer of the single value that the observer saw instead, if any."""


class WrittenValues:
    """The tracers of a history. One that was written more than once identifies no write, and is left out."""

    def __init__(self, operations: Sequence[HistoryOperation], history: Iterable[Event]) -> None:
        self.operations = sorted(operations, key=lambda operation: operation.call_ns)
        written = [(written_tracer(operation.f, operation.value), operation) for operation in self.operations]
        counts = Counter(tracer for tracer, _ in written)
        self.write_by_tracer = {tracer: write for tracer, write in written if tracer and counts[tracer] == 1}
        self._tracer_by_index = {write.index: tracer for tracer, write in self.write_by_tracer.items()}
        self._resent = {
            written_tracer(event.get("f"), event.get("value")) for event in history if event.get("attempts")
        }
        self._operations_by_key = grouped(self.operations, lambda operation: operation.key)

    def has_key(self, data: bytes | bytearray, key: str) -> bool:
        """Return whether data contains a key, and not only a longer key of the run. In binary data, any byte may follow."""
        spellings = re.escape(key.encode()).replace(rb"\.", b"[.x]")  # see `http.keys`
        suffixes = re.findall(spellings + rb"(\d{0,9})", data) if key else []
        return any(
            all(key + digits[:length].decode() not in self._operations_by_key for length in range(1, len(digits) + 1))
            for digits in suffixes
        )

    def in_progress(self, key: str, replica: str, time_ns: float, delay_ns: float = 0) -> list[HistoryOperation]:
        """Return the operations on a key for which a replica may have exchanged a message, up to `delay_ns` before a time."""
        return [
            operation
            for operation in self._operations_by_key[key]
            if operation.replica == replica
            and operation.call_ns <= time_ns <= end_ns(operation) + LATE_REPLY_NS + delay_ns
        ]

    def overwritten_ns(self, write: HistoryOperation) -> float:
        """Return when the first operation began that may have replaced the value of a write."""
        changes = (other for other in self._operations_by_key[write.key] if other.f not in READS and other is not write)
        later = (change.call_ns for change in changes if end_ns(change) > write.call_ns)
        return next(later, float("inf")) if write.f in SETS_VALUE else float("inf")

    def next_current_read(self, missed: MissedWrite) -> HistoryOperation | None:
        """Return the first later read at the observer's replica that shows the missed write, or a successor of it.

        A successor must precede the observer, because a later write would replace a lost value as well.
        """
        stale = missed.observer
        operations = successes_of(self._operations_by_key[stale.key])
        writes = (write for write in calls_of(operations, *SETS_VALUE) if write.call_ns > end_ns(missed.witness))
        current = {missed.tracer, *(self.tracer_of(write) for write in writes if end_ns(write) < stale.call_ns)}
        reads = (read for read in calls_of(operations, *READS) if read.replica == stale.replica)
        return next(
            (read for read in reads if read.call_ns >= end_ns(stale) and current & {*tracers_in(read.result)}), None
        )

    def tracer_of(self, write: HistoryOperation) -> str | None:
        return self._tracer_by_index.get(write.index)

    def was_resent(self, tracer: str) -> bool:
        """Return whether the harness sent a write more than once."""
        return tracer in self._resent

    def other_uses(self, tracer: str) -> list[HistoryOperation]:
        """Return the operations that have a value as their argument without writing it, such as a `cas` that expects it."""
        write = self.write_by_tracer[tracer]
        return [
            operation
            for operation in self.operations
            if operation.key == write.key and operation is not write and tracer in tracers_in(operation.value)
        ]

    def missed_write(self, finding: Finding, operation_by_index: Mapping[Any, HistoryOperation]) -> MissedWrite | None:
        """Return the write of a finding's omission, or None if it has no tracer or was not complete before the read."""
        omission = finding.omission
        if omission is None or (observer := operation_by_index.get(omission.read)) is None:
            return None
        update = operation_by_index.get(omission.update)
        tracer = self.tracer_of(update) if update else next(iter(tracers_in(omission.value)), None)
        if tracer is None or tracer not in self.write_by_tracer:
            return None
        write = self.write_by_tracer[tracer]
        proof = filter(None, (operation_by_index.get(operation.get("index")) for operation in finding.operations))
        witnesses = (write, *(operation for operation in proof if tracer in self._seen_by(operation)))
        earlier = (witness for witness in successes_of(witnesses) if end_ns(witness) <= observer.call_ns)
        if (witness := next(earlier, None)) is None:
            return None
        seen = self._seen_by(observer)
        older = seen[0] if write.f in SETS_VALUE and len(seen) == 1 else None
        return MissedWrite(write, tracer, witness, observer, older if older in self.write_by_tracer else None)

    def missed_in_the_end(self, missed: MissedWrite) -> list[MissedWrite]:
        """Return the last read of each replica that has missed a write since it was last seen, the latest first.

        The result is empty if the key's last read shows the write, or a value that may have replaced it.
        """
        write = missed.write
        missed_by_replica: dict[str | None, MissedWrite] = {}
        for read in reversed(self._operations_by_key[write.key]):
            if read.type != "ok" or read.f not in READS or read.call_ns < missed.observer.call_ns:
                continue
            seen = tracers_in(read.result)
            older = seen[0] if seen and write.f in SETS_VALUE else None
            is_older = older in self.write_by_tracer and end_ns(self.write_by_tracer[older]) < write.call_ns
            is_replaced = write.f in SETS_VALUE and read.result not in (None, missed.observer.result) and not is_older
            if missed.tracer in seen or is_replaced:
                break
            missed_by_replica.setdefault(
                read.replica, missed._replace(observer=read, older=older if is_older else None)
            )
        return list(missed_by_replica.values())

    def reads_of(self, tracer: str, last_ns: float) -> list[HistoryOperation]:
        """Return the operations that had shown a value by a time."""
        write = self.write_by_tracer[tracer]
        return [
            operation
            for operation in self._operations_by_key[write.key]
            if operation.type == "ok" and write.call_ns <= (operation.return_ns or 0) <= last_ns
            if tracer in self._seen_by(operation)
        ]

    def survivors(self, first_ns: float, last_ns: float) -> set[HistoryOperation]:
        """Return the writes that were acknowledged before the first time, and whose values were read after the last."""
        reads = (read for read in self.operations if read.type == "ok" and read.call_ns > last_ns)
        writes = (self.write_by_tracer.get(tracer) for read in reads for tracer in tracers_in(read.result))
        return {write for write in writes if write and write.type == "ok" and end_ns(write) < first_ns}

    def has_later_survivor(self, change: HistoryOperation, first_ns: float, last_ns: float) -> bool:
        """Return whether a write that the replica of a change acknowledged after it is among the `survivors`."""
        survivors = self.survivors(first_ns, last_ns)
        return any(write.replica == change.replica and write.call_ns > end_ns(change) for write in survivors)

    def repeated(self, finding: Finding, operation_by_index: Mapping[Any, HistoryOperation]) -> list[str]:
        """Return the tracers of a proof that may have taken effect twice.

        These are the tracers that its results show more than once, and those of its rejected writes: a second attempt of a
        `cas` fails because of the first.
        """
        results = [tracers_in(operation.get("result")) for operation in finding.operations]
        if finding.anomaly.endswith(" twice"):
            results = [[tracer for result in results for tracer in result]]
        counts = (Counter(result) for result in results)
        tracers = [tracer for count in counts for tracer in count if count[tracer] > 1]
        proof = filter(None, (operation_by_index.get(operation.get("index")) for operation in finding.operations))
        tracers += filter(None, (self.tracer_of(operation) for operation in proof if operation.result is False))
        return [tracer for tracer in tracers if tracer in self.write_by_tracer]

    @staticmethod
    def _seen_by(operation: HistoryOperation) -> list[str]:
        if operation.result is True:
            return tracers_in(operation.value[0] if operation.f == "cas" else operation.value)
        return tracers_in(operation.result)
