"""What the traffic shows about a missed write: who had it when, and whose state the read returned."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import zip_longest

from rashomon.checking.checkers.guarantees import MISSING_DELETE, MISSING_WRITE
from rashomon.checking.history.operations import HistoryOperation, grouped
from rashomon.common.text import join_names
from rashomon.harness.diagnosis.explanation.missing_update import MissingUpdate, name_replicas
from rashomon.harness.diagnosis.explanation.packets.carriers import SightedValue
from rashomon.harness.diagnosis.explanation.packets.recorded_run import RecordedRun
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.traffic import seconds
from rashomon.harness.diagnosis.explanation.written_values import LATE_REPLY_NS, MissedWrite
from rashomon.harness.diagnosis.timeline import Takeover
from rashomon.harness.mappings import without_keys

JUST_RESUMED_NS = 100_000_000


@dataclass
class WritePath:
    """The path of a missed write, until the end of the operation that has missed it, which is called the read."""

    run: RecordedRun
    missed: MissedWrite
    value: SightedValue
    reader: str
    """The replica that got the request of the read."""
    may_lag: bool
    """Whether the system is allowed to acknowledge a write before it is replicated, so that this is no cause."""
    is_lost: bool
    """Whether the finding is that the write is gone, and not only that the read has missed it."""
    anomaly: str

    def __post_init__(self) -> None:
        self.is_gone = self.is_lost or self.anomaly in (MISSING_WRITE, MISSING_DELETE)
        """Whether the write is lost, or was still missing when the run stopped waiting for it."""
        self.timeline = self.run.timeline
        self.read = self.missed.observer
        self.read_end_ns = end_ns(self.read)
        self.proved_ns = end_ns(self.missed.witness)
        forward = self.value.forward()
        self.forward = None if forward and forward.target in self.run.proxies else forward
        self.origin = self.forward.target if self.forward else self.value.entry
        self.origin_ns = round(self.forward.arrival_ns) if self.forward else self.missed.write.call_ns
        self.consulted = self.run.receivers_of_key(self.read, self.reader)
        asked_one_node = len(self.consulted) == 1 and self.consulted[0] not in self.run.proxies
        self._is_forwarded = asked_one_node and self.has_responded(self.consulted[0])
        self.source = self.consulted[0] if self._is_forwarded else self.reader
        """The node whose state the read shows, unless the reader has consulted several nodes."""

    def has_responded(self, node: str) -> bool:
        """Return whether a node responded to the reader during the read, and with the read's result if that is visible."""
        if self.read.value is not None:
            return node in self.run.responders(self.read, self.reader)
        if self._has_sent_write(node):
            return False  # the result came from elsewhere
        if self.older is None:
            has_other_result = self.read.result is None and self.run.has_got_value(self.read, self.reader, node)
            return node in self.run.responders(self.read, self.reader) and not has_other_result
        return node in self._senders_of_older

    @property
    def _senders_of_older(self) -> set[str]:
        """The nodes from which the reader got the older value during the read."""
        return {
            message.source
            for message in (self.older.traffic.messages if self.older else ())
            if message.target == self.reader and self.read.call_ns <= message.arrival_ns <= self.read_end_ns
        }

    def has_responded_without_write(self, node: str) -> bool:
        """Return whether a node's response shows that it lacked the write. The reader may have returned another value."""
        if self.has_responded(node):
            return True
        is_read = self.read.value is None
        return is_read and self.run.has_got_state(self.read, self.reader, node) and not self._has_sent_write(node)

    def _has_sent_write(self, node: str) -> bool:
        """Return whether a node may have responded to the read with the write."""
        return any(
            (message.source, message.target) == (node, self.reader)
            and self.read.call_ns <= message.time_ns <= self.read_end_ns + LATE_REPLY_NS
            for message in self.value.traffic.messages
        )

    def has_kept(self, node: str) -> bool:
        """Return whether a node served or sent the write after its last restart before the read, without receiving it again."""
        stops = (stop for stop in self.timeline.stops if stop.node == node and stop.back_ns <= self.read_end_ns)
        stop_ns = max((stop.time_ns for stop in stops), default=math.inf)
        copies = [message for message in self.value.traffic.messages if not self.value.is_with_other_use(message)]
        arrivals = (message.arrival_ns for message in (*copies, *self.value.messages) if message.target == node)
        received_ns = min((arrival_ns for arrival_ns in arrivals if arrival_ns > stop_ns), default=math.inf)
        if any(message.source == node and stop_ns < message.time_ns < received_ns for message in copies):
            return True
        reads = self.run.values.reads_of(self.missed.tracer, received_ns)
        return any(
            read.value is None and read.call_ns > stop_ns and self.run.clients.served(read).node == node
            for read in reads
        )

    @cached_property
    def since_by_holder(self) -> dict[str, float]:
        """When each node first had the write. A proxy, or a follower that only forwarded it, does not count."""
        since_by_node = {self.origin: float(self.origin_ns)}
        for message in sorted(self.value.messages, key=lambda message: message.arrival_ns):
            if message.source in since_by_node:
                since_by_node.setdefault(message.target, message.arrival_ns)
        return without_keys(since_by_node, self.run.proxies)

    def holders(self, last_ns: float) -> dict[str, float]:
        return {node: since for node, since in self.since_by_holder.items() if since <= last_ns or node == self.origin}

    @cached_property
    def holders_at_read(self) -> dict[str, float]:
        """The holders by the end of the read."""
        return self.holders(self.read_end_ns)

    def keepers(self, last_ns: float) -> list[str]:
        """Return the nodes that had the write by a time, without an origin that seems to have only passed it on."""
        holders = list(self.holders(last_ns))
        is_relay = self.origin in self.run.routers or (self.may_have_relayed and not self.run.replicates(self.origin))
        return [node for node in holders if not (len(holders) > 1 and is_relay and node == self.origin)]

    @cached_property
    def earlier_reads(self) -> list[HistoryOperation]:
        """The operations that showed the write before the read."""
        return self.run.values.reads_of(self.missed.tracer, self.read.call_ns)

    @cached_property
    def current_read(self) -> HistoryOperation | None:
        """The later read which proves that the reader missed the write only temporarily."""
        return None if self.is_gone else self.run.values.next_current_read(self.missed)

    def lacks(self, node: str, last_ns: float) -> bool:
        """Return whether a node had certainly not received the write by a time."""
        last_ns += self.run.uncertainty_ns
        return node not in self.holders(last_ns) and not self.value.may_have_received(node, 0, last_ns)

    @cached_property
    def peers(self) -> list[str]:
        return self.run.peers_of(self.origin)

    def copies(self, last_ns: float) -> list[str]:
        """Return the peers that had the write by a time."""
        return [node for node in self.holders(last_ns) if node in self.peers]

    def is_majority(self, nodes: Collection[str]) -> bool:
        """Return whether these nodes are more than half of the replicas that usually get a write."""
        return 2 * len(nodes) > self.run.replication_factor(self.peers)

    @cached_property
    def may_have_relayed(self) -> bool:
        """Whether the origin may have passed the write on without keeping it, which only roles would show."""
        receivers = {message.target for message in self.value.messages if message.source == self.origin}
        if self.timeline.has_roles or self.value.arrivals(self.origin, self.read.call_ns):
            return False
        is_partial = self.run.replication_factor(self.peers) < len(self.peers)
        return bool(receivers) if is_partial else len(receivers) == 1 < len(self.peers) - 1

    @cached_property
    def takeover(self) -> Takeover | None:
        """The replica that became the leader without the write, and had not received it by the time of the read."""
        takeovers = self.timeline.takeovers(self.missed.write.call_ns, self.read_end_ns)
        last_shown_ns = max((read.call_ns for read in self.earlier_reads), default=0)
        for takeover, following in zip_longest(takeovers, takeovers[1:]):
            if following and following.noticed_ns < last_shown_ns:  # the write has survived this leader
                continue
            is_in_time = takeover.noticed_ns <= self.read_end_ns or takeover.replica == self.source
            until_ns = min(takeover.noticed_ns, self.read_end_ns)
            lacks = takeover.replica not in self.holders_at_read and self.lacks(takeover.replica, until_ns)
            if is_in_time and lacks and takeover.replica in self.peers:
                return takeover
        return None

    @cached_property
    def heard(self) -> list[str]:
        """The nodes whose data the source can have read during the read. A paused replica reads its input afterwards."""
        pause = self.timeline.pause(self.source, self.read.call_ns - JUST_RESUMED_NS, self.read_end_ns)
        first_ns = min(pause.begun_at, self.read.call_ns) if pause else self.read.call_ns
        return self.run.senders(self.source, first_ns, self.read_end_ns)

    def update(self, node: str) -> MissingUpdate:
        return MissingUpdate(
            self.value.traffic,
            self.origin,
            node,
            self.origin_ns,
            self.read_end_ns,
            self.read.call_ns,
            acknowledged_ns=self.proved_ns,
            forwarder=self.value.entry if self.forward else None,
        )

    @cached_property
    def older(self) -> SightedValue | None:
        return self.run.follow(self.missed.older) if self.missed.older else None

    @property
    def is_source_known(self) -> bool:
        """False if the result may have come from another node, or if the source may only have forwarded the write."""
        if self._is_forwarded:
            return True
        if self.heard and self.value.hides_key():  # a forwarded read would go unnoticed
            return False
        has_got_result = self.read.value is None and self._senders_of_older
        may_forward = self.source == self.origin and self.may_have_relayed
        return not (self.consulted or has_got_result or may_forward)

    @property
    def never_reached_source(self) -> bool:
        """Whether the source is known, and had certainly not received the write by the end of the read."""
        return self.is_source_known and self.lacks(self.source, self.read_end_ns)

    @property
    def read_name(self) -> str:
        return self.read.f if self.read.f != "list" else "read"

    def describe_stops(self, since_by_node: Mapping[str, float]) -> str:
        """Say which of these nodes stopped between the time at which they got the write and the read."""
        firsts = (self.value.traffic.first_stop(node, since, self.read_end_ns) for node, since in since_by_node.items())
        clauses = []
        for verb, stops in grouped(filter(None, firsts), lambda stop: stop.verb).items():
            predicate = (
                f"{verb} at" if len(stops) == 1 else f"{verb.replace('was ', 'were ').replace(' its ', ' their ')} by"
            )
            last_ns = max(stop.time_ns for stop in stops)
            clauses.append(f"{name_replicas(stop.node for stop in stops)} {predicate} {seconds(last_ns)}")
        return f"{join_names(clauses)}." if clauses else ""
