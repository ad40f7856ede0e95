"""Explains a finding about real replicas or servers by the path of the value that its last operation has missed.

    n2 acknowledged the write of 1000025 at 3.694 s: 200 {"ok": true}
    1000025 reached n1 at 3.684 s. n3 received 1000025 only at 6.726 s, after partition #1.
    n3 returned 1000020 at 3.713 s, and heard from no other replica during that read.

`MissingUpdate` words the second line, as it does for programs. `_Path.cause` tells the causes apart, and names none unless
the traffic shows it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import zip_longest

from rashomon.harness.checkers.result import MessageExplanation
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import show
from rashomon.harness.report.explanation.missing_update import MissingUpdate
from rashomon.harness.report.explanation.packets.carriers import SightedValue
from rashomon.harness.report.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.report.explanation.path_cause import (
    ELECTION,
    NOT_RECEIVED,
    RESTART,
    TOO_FEW_COPIES,
    WRONG_ORDER,
    PathCause,
)
from rashomon.harness.report.explanation.proof_messages import end_ns
from rashomon.harness.report.explanation.repeated_writes import forwarded_twice
from rashomon.harness.report.explanation.replica_states import Takeover
from rashomon.harness.report.explanation.traffic import SentMessage, Stop, seconds
from rashomon.harness.report.explanation.written_values import MissedWrite
from rashomon.harness.report.fault_timeline import has_no_majority, replica_order
from rashomon.harness.text import join_names, list_names

_JUST_RESUMED_NS = 100_000_000
_BACKLOG_NS = 500_000_000
_MAX_LISTED = 3


def explain_missed_write(
    run: RecordedRun, missed: MissedWrite, value: SightedValue, reader: str, *, may_lag: bool = False
) -> MessageExplanation:
    """`reader` is the replica that got the request of the operation that has missed the write. With `may_lag`, the system
    is allowed to acknowledge a write before it is replicated, so that is no cause.
    """
    path = _Path(run, missed, value, reader)
    cause = path.cause(may_lag) or PathCause("")
    route, messages = path.describe_route()
    changes = path.describe_changes() if cause.line is None else cause.line
    facts = [path.describe_write(), route, changes, path.describe_read()]
    shown = [*(value.for_results(message, run.excerpts) for message in messages), *cause.messages]
    shown.sort(key=lambda message: message.time)
    return MessageExplanation("", shown, [], cause.phrase, list(filter(None, facts)), cause_kind=cause.kind)


@dataclass
class _Path:
    """The path of a missed write, until the end of the operation that has missed it, which is called the read."""

    run: RecordedRun
    missed: MissedWrite
    value: SightedValue
    reader: str

    def __post_init__(self) -> None:
        self._read = self.missed.observer
        self._read_end_ns = end_ns(self._read)
        self._proved_ns = end_ns(self.missed.witness)
        self._forward = self.value.forward()
        self._origin = self._forward.target if self._forward else self.value.entry
        self._origin_ns = round(self._forward.arrival_ns) if self._forward else self.missed.write.call_ns
        self._consulted = self.run.receivers_of_key(self._read, self.reader)
        self._is_forwarded = len(self._consulted) == 1 and self._has_responded(self._consulted[0])
        self._source = self._consulted[0] if self._is_forwarded else self.reader
        """The node whose state the read shows, unless the reader has consulted several nodes."""

    # ---- what was observed

    def _has_responded(self, node: str) -> bool:
        """Return whether a node sent something to the reader during the read, which includes the result if that is visible."""
        first_ns, last_ns = self._read.call_ns, self._read_end_ns
        if self._older is None or self._read.value is not None:
            return node in self.run.senders(self.reader, first_ns, last_ns)
        messages = (message for message in self._older.traffic.messages if first_ns <= message.arrival_ns <= last_ns)
        return any((message.source, message.target) == (node, self.reader) for message in messages)

    @cached_property
    def _since_by_holder(self) -> dict[str, float]:
        """When each node first had the write. A follower that only forwarded it does not count."""
        since_by_node = {self._origin: float(self._origin_ns)}
        for message in sorted(self.value.messages, key=lambda message: message.arrival_ns):
            if message.source in since_by_node:
                since_by_node.setdefault(message.target, message.arrival_ns)
        return since_by_node

    def _holders(self, last_ns: float) -> dict[str, float]:
        return {
            node: since for node, since in self._since_by_holder.items() if since <= last_ns or node == self._origin
        }

    @cached_property
    def _earlier_reads(self) -> list[HistoryOperation]:
        """The operations that showed the write before the read."""
        return self.run.values.reads_of(self.missed.tracer, self._read.call_ns)

    def _lacks(self, node: str, last_ns: float) -> bool:
        """Return whether a node had certainly not received the write by a time."""
        last_ns += self.run.uncertainty_ns
        return node not in self._holders(last_ns) and not self.value.may_have_received(node, 0, last_ns)

    @cached_property
    def _peers(self) -> list[str]:
        return self.run.peers_of(self._origin)

    @cached_property
    def _takeover(self) -> Takeover | None:
        """The replica that became the leader without the write, and had not received it by the time of the read."""
        takeovers = self.run.states.takeovers(self.missed.write.call_ns, self._read_end_ns)
        last_shown_ns = max((read.call_ns for read in self._earlier_reads), default=0)
        for takeover, following in zip_longest(takeovers, takeovers[1:]):
            if following and following.noticed_ns < last_shown_ns:  # the write has survived this leader
                continue
            is_in_time = takeover.noticed_ns <= self._read_end_ns or takeover.replica == self._source
            until_ns = min(takeover.noticed_ns, self._read_end_ns)
            lacks = takeover.replica not in self._holders(self._read_end_ns) and self._lacks(takeover.replica, until_ns)
            if is_in_time and lacks and takeover.replica in self._peers:
                return takeover
        return None

    @cached_property
    def _heard(self) -> list[str]:
        """The nodes whose data the source can have read during the read. A paused replica reads its input afterwards."""
        pause = self.run.states.pause(self._source, self._read.call_ns - _JUST_RESUMED_NS, self._read_end_ns)
        first_ns = min(pause.begun_at, self._read.call_ns) if pause else self._read.call_ns
        return self.run.senders(self._source, first_ns, self._read_end_ns)

    def _update(self, node: str) -> MissingUpdate:
        return MissingUpdate(
            self.value.traffic,
            self._origin,
            node,
            self._origin_ns,
            self._read_end_ns,
            self._read.call_ns,
            acknowledged_ns=self._proved_ns,
            forwarder=self.value.entry if self._forward else None,
        )

    # ---- the cause

    def cause(self, may_lag: bool) -> PathCause | None:
        tests = (
            self._repeated_older,
            self._never_repaired if may_lag else self._too_few_copies,
            self._election,
            self._lost_by_all,
            self._backlog,
            self._at_source,
        )
        cause = next(filter(None, (test() for test in tests)), None)
        # An acknowledgment while replicas are being killed may be a wrong reaction to that, whatever they had stored.
        is_during_fault = any(fault.begun_at <= self._proved_ns <= fault.began for fault in self.value.traffic.faults)
        return cause._replace(kind="") if cause and cause.kind == RESTART and is_during_fault else cause

    def _repeated_older(self) -> PathCause | None:
        if self._older is None or self._source not in self._holders(self._read_end_ns):
            return None
        return forwarded_twice(self.run, self._older, self.missed.write.call_ns, self._read_end_ns)

    @cached_property
    def _older(self) -> SightedValue | None:
        return self.run.follow(self.missed.older) if self.missed.older else None

    def _too_few_copies(self) -> PathCause | None:
        """The write was acknowledged before a majority had it, and the replica that matters has never received it."""
        holders = [node for node in self._holders(self._proved_ns + self.run.uncertainty_ns) if node in self._peers]
        others = [node for node in self._peers if node not in holders]
        later_holders = [node for node in self._holders(self._read_end_ns) if node in self._peers]
        stayed_rare = 2 * len(later_holders) <= len(self._peers) and self._is_lost_by_origin
        matters = self._takeover or self._source not in self._holders(self._read_end_ns) or stayed_rare
        if not (matters and holders and others) or 2 * len(holders) > len(self._peers):
            return None
        if not all(self._lacks(node, self._proved_ns) for node in others):
            return None
        verb = "acknowledged" if self.missed.witness is self.missed.write else "exposed"
        when = "before any other replica had it" if len(holders) == 1 else f"when only {_names(holders)} had it"
        return PathCause(f"{self._origin} {verb} the write {when}", kind=TOO_FEW_COPIES)

    def _never_repaired(self) -> PathCause | None:
        """The write did not reach the source after a fault, although a replica that has it never restarted."""
        holders = self._holders(self._read_end_ns)
        if all(self.run.states.restart(node, since, self._read_end_ns) for node, since in holders.items()):
            return None
        if not (self._read.is_final and self._is_source_known and self._lacks(self._source, self._read_end_ns)):
            return None
        fault = self._update(self._source).hindrance()
        when = f", even after {fault.fault} #{fault.number} had ended" if fault else ""
        return PathCause(f"the write never reached {self._source}{when}")

    @property
    def _is_lost_by_origin(self) -> bool:
        """Whether the origin has given up the write to a later leader, or may have if roles are unknown."""
        states = self.run.states
        return not states.has_roles or bool(states.takeovers(self.missed.write.call_ns, self._read_end_ns))

    def _election(self) -> PathCause | None:
        if (takeover := self._takeover) is None:
            return None
        holders = {node: since for node, since in self._holders(takeover.noticed_ns).items() if node in self._peers}
        restarted = [node for node in holders if self.run.states.restart(node, holders[node], takeover.noticed_ns)]
        phrase = f"{takeover.replica} took over without the write"
        kind = ""
        if restarted:
            phrase += f", after {_names(restarted)} had received it and restarted"
            kind = RESTART
        elif 2 * len(holders) > len(self._peers):
            phrase += ", although a majority had received it"
            kind = ELECTION
        # If the majority got the write only after its acknowledgment, the early acknowledgment may be the whole cause.
        was_replicated = 2 * sum(since <= self._proved_ns for since in holders.values()) > len(self._peers)
        return PathCause(phrase, kind=kind if was_replicated else "")

    def _lost_by_all(self) -> PathCause | None:
        """Every node with the write has restarted, and none has passed it on to the source, which it could reach."""
        holders = self._holders(self._read_end_ns)
        if self._source in self._since_by_holder or not holders.keys() & {*self._heard}:
            return None
        if not all(self.run.states.restart(node, since, self._read.call_ns) for node, since in holders.items()):
            return None
        if not self._lacks(self._source, self._read_end_ns):
            return None
        phrase = f"{_names(holders)} had received the write and restarted, and it never reached {self._source}"
        return PathCause(phrase, kind=RESTART)

    def _backlog(self) -> PathCause | None:
        """The source got the write and the value that it returned in one message, long after both were written."""
        newer = self.value.arrivals(self._source, self._read_end_ns)
        older = self._older.arrivals(self._source, self._read_end_ns) if self._older else []
        if not (self._older and newer and older) or newer[0].arrival_ns < self._proved_ns + _BACKLOG_NS:
            return None
        if self.value.sighting(newer[0]).segment is not self._older.sighting(older[0]).segment:
            return None
        line = f"The same message brought the older value {self._older.tracer} to {self._source}."
        return PathCause(f"{self._source} kept an older value when it caught up", line, kind=WRONG_ORDER)

    def _at_source(self) -> PathCause | None:
        source = self._source
        if not self._is_source_known:
            return None
        if source in self._holders(self._read.call_ns - self.run.uncertainty_ns):
            return self._after_receipt()
        if not self._lacks(source, self._read.call_ns):
            return None
        action = "answered without the write" if self._heard else "answered from its own copy"
        if outage := self._describe_outage():
            return PathCause(f"{source} {action} {outage}", kind=NOT_RECEIVED)
        if self._lacks(source, self._read_end_ns):
            phrase = f"{source} {action if not self._heard else 'answered'} before the write had reached it"
            return PathCause(phrase, kind=NOT_RECEIVED)
        return (
            PathCause(f"the write reached {source} only during the {self._read_name}")
            if source in self._since_by_holder
            else None
        )

    @property
    def _is_source_known(self) -> bool:
        """False if the result may have come from another node, or if the source may only have forwarded the write."""
        if self._is_forwarded:
            return True
        if self._heard and self.value.hides_key():  # a forwarded read would go unnoticed
            return False
        messages = self._older.traffic.messages if self._older and self._read.value is None else ()
        first_ns, last_ns = self._read.call_ns, self._read_end_ns
        has_got_result = any(
            message.target == self.reader and first_ns <= message.arrival_ns <= last_ns for message in messages
        )
        receivers = {message.target for message in self.value.messages if message.source == self._source}
        may_forward = self._source == self._origin and len(receivers) == 1 < len(self._peers) - 1
        may_forward = may_forward and not (self.run.states.has_roles or self.value.arrivals(self._source, first_ns))
        return not (self._consulted or has_got_result or may_forward)

    def _describe_outage(self) -> str:
        """Return a phrase such as `while it was cut off`, if a fault kept the write from the source."""
        fault = self._update(self._source).hindrance()
        if fault is None or (phrase := (traits := recorded_fault_traits(fault.fault)).outage_phrase) is None:
            return ""
        if traits.category != "link":
            return f"after it {phrase}"
        if not has_no_majority(self._source, fault, self._peers):
            return ""
        return f"{'while' if self._read_end_ns <= (fault.ended or self._read_end_ns) else 'after'} it {phrase}"

    def _after_receipt(self) -> PathCause:
        source, read_ns, states = self._source, self._read.call_ns, self.run.states
        holders = self._holders(read_ns)
        arrivals = [message.arrival_ns for message in self.value.arrivals(source, read_ns)]
        own_reads = (read for read in self._earlier_reads if read.replica == source)
        shown = [read.call_ns for read in own_reads if read.f != "cas" and not self.run.receivers_of_key(read, source)]
        last_ns = max([holders[source], *arrivals, *shown])
        if states.restart(source, last_ns, self._read_end_ns):
            others = {node: since for node, since in holders.items() if node != source}
            phrase = f"{source} had received the write, restarted, and then lacked it"
            return PathCause(phrase, self._describe_stops(others), kind=RESTART)
        pause = states.pause(source, holders[source], holders[source])
        if pause and source != self._origin and read_ns <= (pause.ended or read_ns) + _JUST_RESUMED_NS:
            line = (
                f"{source} was paused when the write arrived ({pause.fault} #{pause.number}), and may not have read it."
            )
            return PathCause(f"{source} answered from its own copy after it was paused", line)
        if cause := self._between_leaders(holders[source]) or self._older_arrived_later():
            return cause
        if shown:
            line = f"{source} had shown {self.missed.tracer} in a read that began at {seconds(max(shown))}."
            return PathCause(f"{source} had the write, and went back to an older state", line)
        return PathCause(f"{source} had already received the write")

    def _between_leaders(self, arrival_ns: float) -> PathCause | None:
        """The origin and the source both claimed to lead. The write came from the former leader, or went to it."""
        source, origin = self._source, self._origin
        source_since = self.run.states.leading_since(source, arrival_ns)
        origin_since = self.run.states.leading_since(origin, self._origin_ns)
        if source == origin or source_since is None or origin_since is None or source_since == origin_since:
            return None
        line = f"{origin} was a leader when it got the write, and {source} was a leader when the write arrived."
        if source_since < origin_since:
            return PathCause(f"{source} received the write as a former leader, and still lacked it", line)
        return PathCause(f"{source} had taken over before the write reached it", line)

    def _older_arrived_later(self) -> PathCause | None:
        source, older = self._source, self._older
        if older is None:
            return None
        arrivals = [message.arrival_ns for message in self.value.arrivals(source, self._read_end_ns)]
        newer_ns = max([self._holders(self._read_end_ns)[source], *arrivals])
        copies = older.arrivals(source, self._read.call_ns)
        late = (
            copy
            for copy in copies
            if copy.arrival_ns > newer_ns
            and not (self.run.is_reply(copy, older.write.key) or older.is_with_other_use(copy))
        )
        if (message := next(late, None)) is None:
            return None
        again = " again" if message is not copies[0] or source == older.entry else ""
        line = f"The older value {older.tracer} reached {source}{again} from {message.source} at {seconds(message.arrival_ns)}."
        return PathCause(
            f"an older value reached {source} after the newer one",
            line,
            [older.for_results(message, self.run.excerpts)],
            WRONG_ORDER,
        )

    # ---- the lines

    def describe_write(self) -> str:
        write, witness, entry = self.missed.write, self.missed.witness, self.value.entry
        name = f"the {write.f} of {self.missed.tracer}"
        if witness is not write:
            shown = f"a {witness.f} showed it at {seconds(self._proved_ns)}"
            return f"{entry} got {name} at {seconds(write.call_ns)}, and {shown}."
        action = f"forwarded {name} to {self._origin}, and acknowledged it" if self._forward else f"acknowledged {name}"
        response = self.run.clients.served(write).response
        return f"{entry} {action} at {seconds(self._proved_ns)}{f': {response}' if response else '.'}"

    def describe_route(self) -> tuple[str, list[SentMessage]]:
        """Return a line about the nodes that the write has reached, and the messages that show it."""
        node = self._takeover.replica if self._takeover else self._source
        holders = self._holders(self._read_end_ns)
        others = [other for other in holders if other not in (node, self._origin)]
        first_arrivals = [self.value.arrivals(other, holders[other])[-1] for other in others]
        times = [f"{other} at {seconds(holders[other])}" for other in others[:_MAX_LISTED]]
        times += [f"{len(others) - _MAX_LISTED} more"] if len(others) > _MAX_LISTED else []
        sentences = [f"{self.missed.tracer} reached {join_names(times)}."] if others else []
        messages = [*filter(None, [self._forward]), *first_arrivals]
        mentions = [
            message
            for message in self.value.mentions
            if message.target == node and message.arrival_ns <= self._read_end_ns
        ]
        update = self._update(node)
        if self._takeover and not self._lacks(node, self._read_end_ns):
            update = replace(update, read_ns=min(self._takeover.noticed_ns, self._read_end_ns), is_before_read=True)
        if mentions and node not in holders:
            first = mentions[0]
            sentences.append(
                f"{node} saw {self.missed.tracer} only in a forwarded request or a response, first at "
                f"{seconds(first.arrival_ns)}."
            )
            messages.append(first)
        elif traced := update.follow_element(self.missed.tracer, self.value):
            sentences.append(traced.summary)
            messages += traced.messages
        return " ".join(sentences), list(dict.fromkeys(messages))

    @property
    def _read_name(self) -> str:
        return self._read.f if self._read.f != "list" else "read"

    def describe_read(self) -> str:
        opening = f"{self.reader} {_describe_result(self._read)} at {seconds(self._read_end_ns)}"
        if self._consulted:
            return f"{opening}, after it had sent the key to {_names(self._consulted)}."
        if not (self._peers[1:] or self._heard):
            return f"{opening}."
        return f"{opening}, and heard from {_names(self._heard) or 'no other replica'} during that {self._read_name}."

    def describe_changes(self) -> str:
        """Describe the stops of the nodes that had the write, and the leader that lacked it."""
        takeover = self._takeover
        stops = self._describe_stops(self._holders(takeover.noticed_ns if takeover else self._read_end_ns))
        leader = f"{takeover.replica} had become the leader by {seconds(takeover.noticed_ns)}." if takeover else ""
        return f"{stops} {leader}".strip()

    def _describe_stops(self, since_by_node: Mapping[str, float]) -> str:
        """Say which of these nodes stopped between the time at which they got the write and the read."""
        stops_by_verb: dict[str, list[Stop]] = {}
        for node, since_ns in since_by_node.items():
            if stop := self.value.traffic.first_stop(node, since_ns, self._read_end_ns):
                stops_by_verb.setdefault(stop.verb, []).append(stop)
        clauses = []
        for verb, stops in stops_by_verb.items():
            predicate = (
                f"{verb} at" if len(stops) == 1 else f"{verb.replace('was ', 'were ').replace(' its ', ' their ')} by"
            )
            last_ns = max(stop.time_ns for stop in stops)
            clauses.append(f"{_names(stop.node for stop in stops)} {predicate} {seconds(last_ns)}")
        return f"{join_names(clauses)}." if clauses else ""


def _describe_result(operation: HistoryOperation) -> str:
    if operation.f == "cas":
        return f"{'accepted' if operation.result else 'rejected'} a cas from {show(operation.value[0])}"
    if operation.value is not None:
        return f"answered `{operation.f} {show(operation.value)}` with {show(operation.result)}"
    if isinstance(operation.result, list | tuple):
        return "returned a result without it"
    return f"returned {show(operation.result)}"


def _names(nodes: Iterable[str]) -> str:
    return list_names(ordered) if (ordered := sorted(nodes, key=replica_order)) else ""
