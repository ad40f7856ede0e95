"""Explains a read of a deleted value. A delete has no value to look for in the traffic, so the deleted value is followed.

n1 acknowledged the delete of k0.d1 at 2.310 s.
n3 sent 999000014 to n1 at 2.502 s.
n1 returned 999000014 at 8.020 s.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from rashomon.harness.checkers.result import MessageExplanation
from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate
from rashomon.harness.diagnosis.explanation.packets.carriers import SightedValue
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.path_cause import FoundCause
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.traffic import seconds
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.faults import describe_undoing
from rashomon.harness.history.functions import READS
from rashomon.harness.history.operations import HistoryOperation


class MissedDelete(NamedTuple):
    """An acknowledged delete, and a later read that returned the deleted value."""

    delete: HistoryOperation
    read: HistoryOperation
    tracer: str


def explain_missed_delete(run: RecordedRun, missed: MissedDelete, value: SightedValue) -> MessageExplanation | None:
    delete, read, tracer = missed
    if delete.replica is None or read.replica is None:
        return None
    deleter, source = _deleter(run, delete, delete.replica), _source(run, value, read, read.replica)
    cause = _DeletePath(run, missed, value, deleter, source).cause() or FoundCause("")
    forwarded_delete = f", after it had sent the key to {deleter}" if deleter != delete.replica else ""
    forwarded_read = f", after it had sent the key to {source}" if source not in (None, read.replica) else ""
    facts = [
        f"{delete.replica} acknowledged the delete of {delete.key} at {seconds(end_ns(delete))}{forwarded_delete}.",
        cause.line,
        f"{read.replica} returned {tracer} at {seconds(end_ns(read))}{forwarded_read}.",
    ]
    replicas = list(dict.fromkeys(filter(None, [deleter, source])))
    return MessageExplanation(
        "", list(cause.messages), [], cause.phrase, list(filter(None, facts)), values=[tracer], cause_replicas=replicas
    )


def _deleter(run: RecordedRun, delete: HistoryOperation, entry: str) -> str:
    """Return the node that has applied a delete, which `entry` got from the client."""
    receivers = run.receivers_of_key(delete, entry)
    return receivers[0] if len(receivers) == 1 and run.forwards(entry, delete.call_ns) else entry


def _source(run: RecordedRun, value: SightedValue, read: HistoryOperation, reader: str) -> str | None:
    """Return the node whose state a read shows, or None if the traffic leaves that open."""
    if consulted := run.receivers_of_key(read, reader):
        return consulted[0] if len(consulted) == 1 and run.responders(read, reader) else None
    if not run.senders(reader, read.call_ns, end_ns(read)):
        return reader
    # The data that arrived may have been the response to a request whose key is encrypted or encoded.
    messages = value.traffic.messages
    has_got_value = any(
        message.target == reader and read.call_ns <= message.arrival_ns <= end_ns(read) for message in messages
    )
    return reader if messages and not (has_got_value or value.hides_key()) else None


@dataclass
class _DeletePath:
    run: RecordedRun
    missed: MissedDelete
    value: SightedValue
    deleter: str
    source: str | None
    """The node whose state had the deleted value. It need not be the replica that answered the read."""

    def __post_init__(self) -> None:
        self._deleted_ns = end_ns(self.missed.delete)
        self._read_ns = end_ns(self.missed.read)

    def cause(self) -> FoundCause | None:
        tests = self._new_leader, self._sent_back, self._restarted, self._missed_in_outage
        return next(filter(None, (test() for test in tests)), None)

    def _gone_since(self, node: str) -> int | None:
        """Return the last time at which a node applied the delete or supplied null after it, if it did."""
        times = [
            end_ns(operation)
            for operation in self.run.values.operations
            if (operation.key, operation.type) == (self.missed.delete.key, "ok")
            if operation.result is None and self._deleted_ns <= end_ns(operation) <= self.missed.read.call_ns
            if self._served_by(operation) == node
        ]
        return max(times, default=None)

    def _served_by(self, operation: HistoryOperation) -> str | None:
        if operation.replica is None:
            return None
        if operation.f not in READS:
            return _deleter(self.run, operation, operation.replica)
        return _source(self.run, self.value, operation, operation.replica) or operation.replica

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

    def _new_leader(self) -> FoundCause | None:
        takeovers = self.run.timeline.takeovers(self.missed.delete.call_ns, self._read_ns)
        if not takeovers or not (outage := self._outage(leader := takeovers[-1].replica)):
            return None
        line = f"{leader} {outage} during the delete, and had become the leader by {seconds(takeovers[-1].noticed_ns)}."
        return FoundCause(f"{leader} took over without the delete", line)

    def _sent_back(self) -> FoundCause | None:
        """The value reached a replica again that had deleted it. With a leader, that may be an ordinary replay of its log."""
        if self.run.timeline.has_roles:
            return None
        for node in dict.fromkeys(filter(None, (self.deleter, self.source))):
            gone_ns = self._gone_since(node)
            for message in self.value.arrivals(node, self.missed.read.call_ns) if gone_ns is not None else ():
                if message.arrival_ns < (gone_ns or 0) or self.run.is_reply(message, self.missed.delete.key):
                    continue
                line = f"{message.source} sent {self.missed.tracer} to {node} at {seconds(message.arrival_ns)}."
                if outage := self._outage(message.source):
                    line = f"{message.source} {outage} during the delete. {line}"
                shown = [self.value.for_results(message, self.run.excerpts)]
                return FoundCause(f"{message.source} sent the deleted value back to {node}", line, shown)
        return None

    def _restarted(self) -> FoundCause | None:
        if self.source is None or (gone_ns := self._gone_since(self.source)) is None:
            return None
        if (stop := self.run.timeline.restart(self.source, gone_ns, self._read_ns)) is None:
            return None
        line = f"{self.source} {stop.verb} at {seconds(stop.time_ns)}."
        fault = self.run.timeline.fault_of(stop)
        entries = fault.undone_entries(self.source).values() if fault else ()
        entry = next((entry for entry in entries if str(self.missed.delete.key) in entry), "")
        event = f"a power loss had {describe_undoing(entry)}" if entry else "it restarted"
        return FoundCause(f"{self.source} had the deleted value again after {event}", line)

    def _missed_in_outage(self) -> FoundCause | None:
        if (
            self.source is None
            or self._gone_since(self.source) is not None
            or not (outage := self._outage(self.source))
        ):
            return None
        return FoundCause(f"{self.source} {outage} during the delete, and kept the value")
