"""Explains a finding with the recorded traffic of its run, or says why its value cannot be followed.

This module also explains a finding about real replicas or servers by the path of the value that its last operation has
missed.

    n2 acknowledged the write of 1000025 at 3.694 s: 200 {"ok": true}
    1000025 reached n1 at 3.684 s. n3 received 1000025 only at 6.726 s, after partition #1.
    n3 returned 1000020 at 3.713 s, and heard from no other replica during that read.

`MissingUpdate` words the second line, as it does for programs. `diagnosis/causes.py` chooses the cause.

This module also explains a read of a deleted value. A delete has no value to look for in the traffic, so the deleted value
is followed.

n1 acknowledged the delete of k0.d1 at 2.310 s.
n3 sent 999000014 to n1 at 2.502 s.
n1 returned 999000014 at 8.020 s.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple

from rashomon.checking.checkers.result import Finding, MessageExplanation, is_lasting_damage
from rashomon.checking.checkers.run.conditions import REPLICA_BEHIND
from rashomon.checking.history.events import Event, last_time
from rashomon.checking.history.faults import describe_undoing, find_injections
from rashomon.checking.history.functions import DELETE, READS
from rashomon.checking.history.operations import HistoryOperation, indexed, pair_events
from rashomon.checking.history.tracers import tracers_in
from rashomon.checking.history.values import is_array, show
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import join_names
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.diagnosis.causes import find_cause
from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate, name_replicas
from rashomon.harness.diagnosis.explanation.packets.carriers import SightedValue
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.path_cause import ALLOW_LAG, RESTART, FoundCause, first_cause
from rashomon.harness.diagnosis.explanation.path_rules import confirm_restart
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.repeated_writes import explain_repeated_write
from rashomon.harness.diagnosis.explanation.stored_value import describe_stored_value
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, seconds
from rashomon.harness.diagnosis.explanation.write_path import WritePath
from rashomon.harness.diagnosis.explanation.written_values import MissedWrite, WrittenValues
from rashomon.harness.diagnosis.facts import MAY_MISS_A_CHANGE
from rashomon.harness.diagnosis.fault_timeline import read_roles
from rashomon.harness.diagnosis.timeline import Timeline

_REPEATED_WRITES = (
    "appended twice",
    "created twice",
    "dequeued twice",
    "value from nowhere",
    "failed write seen",
    "no such place",
)
_MAX_REPEATED = 3
_MAX_ADDRESSES = 50

_MAX_LISTED = 3


@dataclass(frozen=True)
class RecordedCluster:
    """What a run knows about its replicas, in addition to the history."""

    recording: RecordedTraffic | None
    why_not_recorded: str
    statuses: Sequence[dict[str, Any]]
    part_by_replica: Mapping[str, str]
    is_plain: bool = False
    """Whether every message is known to show its values as text, as those of the built-in protocols do."""
    routers: Sequence[str] = ()


def is_about_a_value(finding: Finding) -> bool:
    return finding.anomaly in (*MAY_MISS_A_CHANGE, *_REPEATED_WRITES)


class RecordingExplainer:
    def __init__(self, cluster: RecordedCluster, history: Sequence[Event]) -> None:
        operations = pair_events(history).with_failed()
        self._cluster = cluster
        self._operation_by_index: Mapping[Any, HistoryOperation] = indexed(operations)
        self._values = WrittenValues(operations, history)
        self._faults = find_injections(history)
        self._end_ns = last_time([*history[-1:], *cluster.statuses])

    @cached_property
    def _run(self) -> RecordedRun | None:
        cluster = self._cluster
        if cluster.recording is None:
            return None
        timeline = Timeline(read_roles(cluster.statuses, self._end_ns, self._faults), self._faults)
        return RecordedRun(
            cluster.recording,
            self._values,
            timeline,
            self._faults,
            cluster.part_by_replica,
            cluster.is_plain,
            cluster.routers,
        )

    def explain(self, finding: Finding) -> MessageExplanation | None:
        explanation = self._explain(finding)
        if explanation and explanation.facts and finding.anomaly == REPLICA_BEHIND:
            explanation.facts[-1] += self._describe_exchange(finding)
        return explanation

    def _describe_exchange(self, finding: Finding) -> str:
        """Say whether the replica that stayed behind has heard from the others since the healing, if that is known."""
        run = self._run
        read = self._operation_by_index.get(finding.omission and finding.omission.read)
        healed_ns = max((fault.healing_or_never for fault in self._faults), default=math.inf)
        if not (run and read and run.has_traffic and run.complete_from_ns < healed_ns < read.call_ns):
            return ""
        if (reader := run.clients.served(read).node) is None:
            return ""
        senders = name_replicas(run.senders(reader, int(healed_ns), end_ns(read))) or "no other replica"
        return f" Since the last healing at {seconds(healed_ns)}, {reader} had received data from {senders}."

    def _explain(self, finding: Finding) -> MessageExplanation | None:
        for tracer in self._values.repeated(finding, self._operation_by_index)[:_MAX_REPEATED]:
            if self._run and (explanation := explain_repeated_write(self._run, tracer)):
                return self._with_addresses(replace(explanation, values=[tracer]))
        if finding.anomaly not in MAY_MISS_A_CHANGE:
            return None
        if omission := finding.omission:
            update, read = map(self._operation_by_index.get, (omission.update, omission.read))
            if update and read and update.f == DELETE and (tracers := tracers_in(read.result)):
                return self._explain_missed_delete(MissedDelete(update, read, tracers[0]))
        missed = self._values.missed_write(finding, self._operation_by_index)
        if missed is None and self._values.write_by_tracer:
            return _no_path("the proof has no missed write whose value can be recognized in the traffic")
        if missed is None:
            return None
        is_lost = is_lasting_damage(finding)
        last_misses = self._values.missed_in_the_end(missed) if is_lost else []
        if last_misses and any(
            read.call_ns > missed.observer.call_ns for read in self._values.reads_of(missed.tracer, math.inf)
        ):
            missed = last_misses[0]  # the write still existed after the proof's read
        explanation = self._explain_missed(finding, missed, is_lost)
        if explanation.cause:
            return explanation
        # The proof's read may only have been stale. Later reads then show why the write is gone.
        alternatives = (self._explain_missed(finding, later, is_lost=True) for later in last_misses)
        return next((alternative for alternative in alternatives if alternative.cause), explanation)

    def _without_recording(self) -> MessageExplanation:
        return _no_path(f"the traffic between the replicas was not recorded, because {self._cluster.why_not_recorded}")

    def _explain_missed_delete(self, missed: MissedDelete) -> MessageExplanation | None:
        if (run := self._run) is None:
            return self._without_recording()
        value = run.follow(missed.tracer) if missed.tracer in self._values.write_by_tracer else None
        if value is None:
            return _no_path("the recorded traffic does not have the write of the deleted value")
        explanation = explain_missed_delete(run, missed, value)
        return explanation and self._with_addresses(explanation)

    def _explain_missed(self, finding: Finding, missed: MissedWrite, is_lost: bool) -> MessageExplanation:
        if (run := self._run) is None:
            return self._without_recording()
        if missed.write.call_ns <= run.complete_from_ns:
            return _no_path(
                "only the end of a long run's traffic is kept, here from "
                f"{seconds(min(run.complete_from_ns, self._end_ns))} on. Try a shorter run, or a lower rate"
            )
        value = run.follow(missed.tracer)
        reader = run.clients.served(missed.observer).node
        if value is None or reader is None:
            return _no_path("the traffic does not show which replicas served the write and the read")
        is_alone = len(self._cluster.part_by_replica) == 1 and not run.has_traffic
        is_visible = run.visibility.encodings if run.visibility.has_samples else value.messages
        if not (is_visible or is_alone or run.visibility.is_plain):
            return _no_path(_describe_invisible(run))
        may_lag = finding.checker in ALLOW_LAG
        explanation = explain_missed_write(WritePath(run, missed, value, reader, may_lag, is_lost, finding.anomaly))
        served = {operation: run.clients.served(operation) for operation in (missed.write, missed.observer)}
        responses = [
            f"{node} to p{operation.process}'s {operation.f}: {response}"
            for operation, (node, response) in served.items()
            if response
        ]
        tracers = list(filter(None, [missed.tracer, missed.older]))
        return self._with_addresses(replace(explanation, responses=responses, values=tracers))

    def _with_addresses(self, explanation: MessageExplanation) -> MessageExplanation:
        assert self._cluster.recording is not None
        addresses = list(self._cluster.recording.name_by_address.items())[:_MAX_ADDRESSES]
        return replace(explanation, addresses=dict(addresses))


def _describe_invisible(run: RecordedRun) -> str:
    if not run.has_traffic:
        return "no data passed between the replicas through Rashomon's network"
    if not run.visibility.has_samples:
        return "the run has too few writes without a fault to show how values look in the traffic"
    return "written values are not visible between the replicas, which may encrypt, compress or delay them"


def _no_path(reason: str) -> MessageExplanation:
    return MessageExplanation(f"The value cannot be followed: {reason}.", [], [])


def explain_missed_write(path: WritePath) -> MessageExplanation:
    cause = find_cause(path) or FoundCause("")
    if cause.kind == RESTART:
        cause = confirm_restart(path, cause)
    route, messages = _describe_route(path)
    changes = _describe_changes(path) if cause.line is None else cause.line
    files = describe_stored_value(path) if path.is_lost or cause.kind == RESTART else ""
    events = " ".join(filter(None, [_describe_disks(path), changes, files]))
    facts = [_describe_write(path), route, events, _describe_read(path)]
    if later := path.current_read:
        facts[-1] += (
            f" That was temporary: {later.replica} returned the write or a newer value at {seconds(end_ns(later))}."
        )
    shown = [*(path.value.for_results(message, path.run.excerpts) for message in messages), *cause.messages]
    shown.sort(key=lambda message: message.time)
    replicas = list(dict.fromkeys([path.origin, path.takeover.replica if path.takeover else path.source]))
    lines = list(filter(None, facts))
    return MessageExplanation(
        "", shown, [], cause.phrase, lines, cause_kind=cause.kind, cause_replicas=replicas, cause_rule=cause.rule
    )


def _describe_write(path: WritePath) -> str:
    write = path.missed.write
    witness = path.missed.witness
    entry = path.value.entry
    name = f"the {write.f} of {path.missed.tracer}"
    if witness is not write:
        shown = f"a {witness.f} showed it at {seconds(path.proved_ns)}"
        return f"{entry} got {name} at {seconds(write.call_ns)}, and {shown}."
    action = f"forwarded {name} to {path.origin}, and acknowledged it" if path.forward else f"acknowledged {name}"
    response = path.run.clients.served(write).response
    return f"{entry} {action} at {seconds(path.proved_ns)}{f': {response}' if response else '.'}"


def _describe_route(path: WritePath) -> tuple[str, list[SentMessage]]:
    """Return a line about the nodes that the write has reached, and the messages that show it."""
    node = path.takeover.replica if path.takeover else path.source
    holders = path.holders_at_read
    others = [other for other in holders if other not in (node, path.origin)]
    first_arrivals = [path.value.arrivals(other, holders[other])[-1] for other in others]
    times = [f"{other} at {seconds(holders[other])}" for other in others[:_MAX_LISTED]]
    times += [f"{len(others) - _MAX_LISTED} more"] if len(others) > _MAX_LISTED else []
    sentences = [f"{path.missed.tracer} reached {join_names(times)}."] if others else []
    messages = [*filter(None, [path.forward]), *first_arrivals]
    mentions = [
        message for message in path.value.mentions if message.target == node and message.arrival_ns <= path.read_end_ns
    ]
    update = path.update(node)
    if path.takeover and not path.lacks(node, path.read_end_ns):
        update = replace(update, read_ns=min(path.takeover.noticed_ns, path.read_end_ns), is_before_read=True)
    elif node not in path.since_by_holder:  # it may have fetched the value for a later read
        reads = path.run.values.reads_of(path.missed.tracer, math.inf)
        update = replace(update, is_before_read=any(read.replica == node for read in reads))
    if node != path.origin and (kill := path.value.kill_by_unseen_holder.get(node)):
        sentences.append(
            f"A file of {node} had {path.missed.tracer} at {kill.title}, but the traffic does not show when it came."
        )
    elif mentions and node not in holders:
        first = mentions[0]
        sentences.append(
            f"{node} saw {path.missed.tracer} only in a forwarded request or a response, first at "
            f"{seconds(first.arrival_ns)}."
        )
        messages.append(first)
    elif traced := update.follow_element(path.missed.tracer, path.value):
        sentences.append(traced.summary)
        messages += traced.messages
    return " ".join(sentences), list(dict.fromkeys(messages))


def _describe_read(path: WritePath) -> str:
    opening = f"{path.reader} {_describe_result(path.read)} at {seconds(path.read_end_ns)}"
    if path.consulted:
        return f"{opening}, after it had sent the key to {name_replicas(path.consulted)}."
    if not (path.peers[1:] or path.heard):
        return f"{opening}."
    return f"{opening}, and heard from {name_replicas(path.heard) or 'no other replica'} during that {path.read_name}."


def _describe_changes(path: WritePath) -> str:
    """Describe the stops of the nodes that had the write, and the leader that lacked it."""
    takeover = path.takeover
    stops = path.describe_stops(path.holders(takeover.noticed_ns if takeover else path.read_end_ns))
    leader = f"{takeover.replica} had become the leader by {seconds(takeover.noticed_ns)}." if takeover else ""
    return f"{stops} {leader}".strip()


def _describe_disks(path: WritePath) -> str:
    """Name the nodes that got the write while their disks were failing, and restarted afterwards."""
    timeline = path.timeline
    fault_by_node = {
        node: fault.title
        for node, since_ns in path.holders_at_read.items()
        if node in path.keepers(path.read_end_ns)
        if timeline.restart(node, since_ns, path.read_end_ns) and (fault := timeline.disk_failure(node, since_ns))
    }
    if not fault_by_node:
        return ""
    faults = ", ".join(dict.fromkeys(fault_by_node.values()))
    return f"{name_replicas(fault_by_node)} could not write to disk when the write arrived ({faults})."


def _describe_result(operation: HistoryOperation) -> str:
    if operation.f == "cas":
        return f"{'accepted' if operation.result else 'rejected'} a cas from {show(operation.value[0])}"
    if operation.value is not None:
        return f"answered `{operation.f} {show(operation.value)}` with {show(operation.result)}"
    if is_array(operation.result):
        return "returned a result without it"
    return f"returned {show(operation.result)}"


class MissedDelete(NamedTuple):
    """An acknowledged delete, and a later read that returned the deleted value."""

    delete: HistoryOperation
    read: HistoryOperation
    tracer: str


def explain_missed_delete(run: RecordedRun, missed: MissedDelete, value: SightedValue) -> MessageExplanation | None:
    delete, read, tracer = missed
    if delete.replica is None or read.replica is None:
        return None
    deleter = _deleter(run, delete, delete.replica)
    source = _source(run, value, read, read.replica)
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
        "",
        list(cause.messages),
        [],
        cause.phrase,
        list(filter(None, facts)),
        values=[tracer],
        cause_replicas=replicas,
        cause_rule=cause.rule,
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
        return first_cause([self._new_leader, self._sent_back, self._restarted, self._missed_in_outage])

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
        # n1: delete a   n1: write b   (n1 restarts)   read a -> 1   read b -> its value      n1 may have ignored the delete
        was_seen_gone = gone_ns > self._deleted_ns
        if not (entry or was_seen_gone) and self.run.values.has_later_survivor(
            self.missed.delete, stop.time_ns, stop.time_ns
        ):
            return None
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
