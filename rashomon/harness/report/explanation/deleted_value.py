"""Explains a read of a deleted value. A delete has no value to look for in the traffic, so the deleted value is followed.

n1 acknowledged the delete of k0.d1 at 2.310 s.
n3 sent 999000014 to n1 at 2.502 s.
n1 returned 999000014 at 8.020 s.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from rashomon.harness.checkers.result import MessageExplanation
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.functions import DELETE, READS
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.tracers import tracers_in
from rashomon.harness.report.explanation.missing_update import MissingUpdate
from rashomon.harness.report.explanation.packets.carriers import SightedValue
from rashomon.harness.report.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.report.explanation.path_cause import PathCause
from rashomon.harness.report.explanation.proof_messages import end_ns
from rashomon.harness.report.explanation.traffic import seconds


class MissedDelete(NamedTuple):
    """An acknowledged delete, and a later read that returned the deleted value."""

    delete: HistoryOperation
    read: HistoryOperation
    tracer: str


def find_missed_delete(proof: Sequence[HistoryOperation]) -> MissedDelete | None:
    """Return the delete that a proof's last read of a value has missed, if it is the proof's last change."""
    succeeded = sorted(
        (operation for operation in proof if operation.type == "ok"), key=lambda operation: operation.call_ns
    )
    changes = [operation for operation in succeeded if operation.f not in READS]
    reads = [operation for operation in succeeded if operation.f in READS and tracers_in(operation.result)]
    if not (changes and reads) or changes[-1].f != DELETE or end_ns(changes[-1]) > reads[-1].call_ns:
        return None
    return MissedDelete(changes[-1], reads[-1], tracers_in(reads[-1].result)[0])


def explain_missed_delete(run: RecordedRun, missed: MissedDelete, value: SightedValue) -> MessageExplanation | None:
    delete, read, tracer = missed
    if delete.replica is None or read.replica is None:
        return None
    cause = _DeletePath(run, missed, value, delete.replica, read.replica).cause() or PathCause("")
    facts = [
        f"{delete.replica} acknowledged the delete of {delete.key} at {seconds(end_ns(delete))}.",
        cause.line,
        f"{read.replica} returned {tracer} at {seconds(end_ns(read))}.",
    ]
    return MessageExplanation("", list(cause.messages), [], cause.phrase, list(filter(None, facts)), values=[tracer])


@dataclass
class _DeletePath:
    run: RecordedRun
    missed: MissedDelete
    value: SightedValue
    deleter: str
    reader: str

    def __post_init__(self) -> None:
        self._deleted_ns = end_ns(self.missed.delete)
        self._read_ns = end_ns(self.missed.read)

    def cause(self) -> PathCause | None:
        tests = self._new_leader, self._sent_back, self._restarted, self._missed_in_outage
        return next(filter(None, (test() for test in tests)), None)

    def _gone_since(self, node: str) -> int | None:
        """Return the last time at which a node acknowledged the delete or returned null after it, if it did."""
        times = [
            end_ns(operation)
            for operation in self.run.values.operations
            if (operation.key, operation.replica, operation.type) == (self.missed.delete.key, node, "ok")
            if operation.result is None and self._deleted_ns <= end_ns(operation) <= self.missed.read.call_ns
        ]
        return max(times, default=None)

    def _outage(self, node: str) -> str:
        """Return a phrase such as `was cut off`, if a fault may have kept the delete from a node."""
        delete, read, _ = self.missed
        update = MissingUpdate(
            self.value.traffic,
            self.deleter,
            node,
            delete.call_ns,
            self._read_ns,
            read.call_ns,
            acknowledged_ns=self._deleted_ns,
        )
        fault = None if node == self.deleter else update.hindrance()
        if fault is None:
            return ""
        traits = recorded_fault_traits(fault.fault)
        return (
            f"was cut off from {self.deleter}"
            if traits.category == "link" and traits.outage_phrase
            else traits.outage_phrase or ""
        )

    def _new_leader(self) -> PathCause | None:
        takeovers = self.run.states.takeovers(self.missed.delete.call_ns, self._read_ns)
        if not takeovers or not (outage := self._outage(leader := takeovers[-1].replica)):
            return None
        line = f"{leader} {outage} during the delete, and had become the leader by {seconds(takeovers[-1].noticed_ns)}."
        return PathCause(f"{leader} took over without the delete", line)

    def _sent_back(self) -> PathCause | None:
        """The value reached a replica again that had deleted it. With a leader, that may be an ordinary replay of its log."""
        if self.run.states.has_roles:
            return None
        for node in dict.fromkeys((self.deleter, self.reader)):
            gone_ns = self._gone_since(node)
            for message in self.value.arrivals(node, self.missed.read.call_ns) if gone_ns is not None else ():
                if message.arrival_ns < (gone_ns or 0) or self.run.is_reply(message, self.missed.delete.key):
                    continue
                line = f"{message.source} sent {self.missed.tracer} to {node} at {seconds(message.arrival_ns)}."
                if outage := self._outage(message.source):
                    line = f"{message.source} {outage} during the delete. {line}"
                shown = [self.value.for_results(message, self.run.excerpts)]
                return PathCause(f"{message.source} sent the deleted value back to {node}", line, shown, "sent back")
        return None

    def _restarted(self) -> PathCause | None:
        gone_ns = self._gone_since(self.reader)
        stop = None if gone_ns is None else self.run.states.restart(self.reader, gone_ns, self._read_ns)
        if stop is None:
            return None
        line = f"{self.reader} {stop.verb} at {seconds(stop.time_ns)}."
        return PathCause(f"{self.reader} had the deleted value again after it restarted", line)

    def _missed_in_outage(self) -> PathCause | None:
        if self._gone_since(self.reader) is not None or not (outage := self._outage(self.reader)):
            return None
        return PathCause(f"{self.reader} {outage} during the delete, and kept the value")
