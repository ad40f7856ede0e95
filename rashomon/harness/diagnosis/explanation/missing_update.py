"""Explains why a node lacks an update, whether the messages come from a trace or from recorded packets.

    n3 never received 157: n1 sent it once, at 16.204 s, and the partition dropped it.
    n3 received 157 only at 19.031 s, after partition #2.
    n3 received 157 from n1 at 16.204 s, and was killed at 17.000 s.

The caller makes sure that the trace is complete from the update to the read that lacks it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.message_bodies import payload
from rashomon.common.text import counted, list_names
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, TracedCause, Traffic, seconds
from rashomon.harness.diagnosis.fault_timeline import replica_order

_MAX_ATTEMPTS = 6


class Carriers(Protocol):
    """Finds the messages that contain a value."""

    @property
    def is_readable(self) -> bool:
        """Whether values can be recognized in the messages at all."""

    def carriers(self, element: Any) -> list[SentMessage]:
        """Return the messages with a value, in the order in which they were sent."""

    def may_have_received(self, node: str, first_ns: float, last_ns: float) -> bool:
        """Return whether a message that reached a node between two times may hide a value."""

    def may_have_sent(self, node: str, first_ns: float, last_ns: float) -> bool:
        """Return whether a message that a node sent between two times may hide a value."""


@dataclass(frozen=True)
class MissingUpdate:
    """An update that `origin` got from a client, and that a read at `node` lacks."""

    traffic: Traffic
    origin: str
    node: str
    added_ns: int
    read_ns: int
    """The time at which the read returned."""
    read_began_ns: int
    acknowledged_ns: int | None = None
    """The time by which the update had taken effect, if a fault of that time is to be named."""
    forwarder: str | None = None
    """The node that passed the client's request on to `origin`, if there is one."""
    is_before_read: bool = False
    """Whether `read_ns` is an earlier time instead, after which the messages prove no absence."""

    def follow_element(self, element: int | str, fields: Carriers) -> TracedCause | None:
        """Say what became of the messages with an element. Returns None if these messages cannot be identified."""
        every_carrier = fields.carriers(element)
        carriers = [message for message in every_carrier if message.time_ns <= self.read_ns]
        if self.node == self.origin:
            return self._lost_by_origin(element, carriers if fields.is_readable else ())
        if not fields.is_readable:
            return None
        receipts = self._first_receipts(carriers)
        if self.node in receipts:
            return self._lost_after_receipt(element, carriers, receipts)
        # n1: write 1   (a snapshot to n2)   1 from n2 to n3       the route is unknown, but the value has arrived
        if self._arrived(carriers):
            return None
        is_uncertain = fields.may_have_received(self.node, self.added_ns, self.read_ns)
        may_be_late = self.acknowledged_ns is not None and not (is_uncertain or self.is_before_read)
        if may_be_late and (late := self._late_arrival(every_carrier)):
            return self._received_late(element, late, receipts)
        is_unseen = not carriers and self.traffic.shows_every_send
        if is_unseen and (is_uncertain or fields.may_have_sent(self.origin, self.added_ns, self.read_ns)):
            return None
        reason, messages = self._why_not_received(carriers, receipts)
        if is_uncertain and not self.traffic.shows_every_send:
            reason = ""
        opening = self._describe_absence(element, is_uncertain)
        kills = (
            self._describe_kills(receipts) if self.traffic.shows_every_send else ""
        )  # a path has its own line for them
        return TracedCause(f"{opening}{reason and ': '}{reason}.{kills}", messages)

    def hindrance(self) -> RecordedInjection | None:
        """Return a fault that hit the node, or its link to the origin, between the update's request and its acknowledgment."""
        links = {f"{self.origin}->{self.node}", f"{self.node}->{self.origin}"}
        for fault in self.traffic.faults if self.acknowledged_ns is not None else ():
            hits_process = fault.target_state is not None and self.node in fault.targets
            overlaps = fault.begun_at <= (self.acknowledged_ns or 0) and self.added_ns <= (fault.ended or self.added_ns)
            if overlaps and fault.may_have_had_effect and (hits_process or links & {*fault.links}):
                return fault
        return None

    def follow_any_message(self) -> TracedCause | None:
        """Say so if no chain of messages leads from the update to the read. This needs no knowledge of their contents."""
        sent = self.traffic.between(self.added_ns, self.read_ns)
        receipts = self._first_receipts(sent)
        if self.node == self.origin or self.node in receipts:
            return None
        summary = (
            f"No message that {self.origin} sent from {seconds(self.added_ns)} on reached {self.node} before the read, "
            "directly or through others"
        )
        attempts = [message for message in sent if (message.source, message.target) == (self.origin, self.node)]
        if attempts:
            count = counted(len(attempts), "message")
            summary += f": {self.origin} sent {self.node} {count}, and {_describe_fates(self.traffic, attempts)}"
        return TracedCause(f"{summary}.", _first_and_last(attempts))

    def _describe_absence(self, element: int | str, is_uncertain: bool) -> str:
        if is_uncertain and self.traffic.shows_every_send:
            return f"No message that reached {self.node} lists {element}"
        if is_uncertain:
            return f"{element} was not seen to reach {self.node}, but a message such as a snapshot may have hidden it"
        if self.is_before_read:
            return f"{self.node} had not received {element} by {seconds(self.read_ns)}"
        if self.node == self.forwarder:
            return f"{element} never came back to {self.node}"
        return f"{self.node} never received {element}"

    def _arrived(self, messages: Iterable[SentMessage]) -> list[SentMessage]:
        return [message for message in messages if message.target == self.node and message.arrival_ns <= self.read_ns]

    def _late_arrival(self, carriers: Iterable[SentMessage]) -> SentMessage | None:
        arrived = (message for message in carriers if message.target == self.node and message.delivery.arrival_ns)
        late = (message for message in arrived if message.arrival_ns > self.read_ns)
        return min(late, key=lambda message: message.arrival_ns, default=None)

    def _received_late(self, element: int | str, late: SentMessage, receipts: dict[str, SentMessage]) -> TracedCause:
        verb = f"got {element} back" if self.node == self.forwarder else f"received {element}"
        summary = f"{self.node} {verb} only at {seconds(late.arrival_ns)}"
        if fault := self.hindrance():
            has_ended = fault.healing_at is not None and fault.healing_at <= late.arrival_ns
            summary += f", {'after' if has_ended else 'during'} {fault.title}"
        return TracedCause(f"{summary}.", [late, *_route_to(late.source, receipts)])

    def _first_receipts(self, messages: Iterable[SentMessage]) -> dict[str, SentMessage]:
        """Return the first message that reached each receiver before the read, on a chain that starts at the origin."""
        receipts: dict[str, SentMessage] = {}
        for message in sorted(messages, key=lambda message: message.arrival_ns):
            previous = receipts.get(message.source)
            continues = message.source == self.origin or (previous and previous.arrival_ns <= message.time_ns)
            if continues and message.arrival_ns <= self.read_ns and message.target != self.origin:
                receipts.setdefault(message.target, message)
        return receipts

    def _lost_by_origin(self, element: int | str, carriers: Sequence[SentMessage]) -> TracedCause:
        sent = [message for message in carriers if message.source == self.node]
        # The forwarded request does not count.
        returned = [message for message in self._arrived(carriers) if message.arrival_ns > self.added_ns]
        summary = f"{self.node} received {element} from {self.forwarder or 'a client'} at {seconds(self.added_ns)}"
        if returned:
            summary += f" and from {returned[-1].source} at {seconds(returned[-1].arrival_ns)}"
        last_ns = max([self.added_ns, *(message.arrival_ns for message in returned)])
        return TracedCause(f"{summary}, {self._after_receipt(last_ns)}.", [*sent[:_MAX_ATTEMPTS], *returned[-1:]])

    def _lost_after_receipt(
        self, element: int | str, carriers: Sequence[SentMessage], receipts: dict[str, SentMessage]
    ) -> TracedCause:
        arrived = self._arrived(carriers)
        first, last = receipts[self.node], max(arrived, key=lambda message: message.arrival_ns)
        summary = f"{self.node} received {element} from {first.source} at {seconds(first.arrival_ns)}"
        if first.arrival_ns >= self.read_began_ns:
            return TracedCause(f"{summary}, when the read had already begun.", _route_to(self.node, receipts))
        if last is not first:
            summary += f" ({len(arrived):,} times in all, until {seconds(last.arrival_ns)})"
        return TracedCause(
            f"{summary}, {self._after_receipt(last.arrival_ns)}.", [*_route_to(self.node, receipts), last]
        )

    def _after_receipt(self, last_receipt_ns: float) -> str:
        stop = self.traffic.first_stop(self.node, last_receipt_ns, self.read_ns)
        return "but did not return it in the read" if stop is None else f"and {stop.verb} at {seconds(stop.time_ns)}"

    def _why_not_received(self, carriers: Sequence[SentMessage], receipts: dict[str, SentMessage]) -> TracedCause:
        holders = [self.origin, *receipts]
        failed = [message for message in carriers if message.target not in holders]
        direct = [message for message in failed if message.target == self.node]
        shown = _first_and_last(direct or failed)
        messages = [*shown, *(hop for message in shown for hop in _route_to(message.source, receipts))]
        if direct:
            return TracedCause(self._describe_attempts(direct, ""), messages)
        if not self.traffic.shows_every_send:
            fault = self.hindrance()
            return TracedCause(f"it was written during {fault.title}" if fault else "", messages)
        if failed:
            attempts = self._describe_attempts(failed, f" to {name_replicas(message.target for message in failed)}")
            return TracedCause(f"nobody sent it to {self.node}; {attempts}", messages)
        if not receipts:
            return TracedCause(f"{self.origin} got it from a client, and never sent it to another node", [])
        reason = f"{name_replicas(holders)} had it, but nobody sent it to {self.node}"
        return TracedCause(reason, list(receipts.values())[:_MAX_ATTEMPTS])

    def _describe_attempts(self, attempts: Sequence[SentMessage], receivers: str) -> str:
        senders = {message.source for message in attempts}
        if len({(message.source, message.target) for message in attempts}) == len(attempts):
            count = "once" if len(attempts) == 1 else "once each"
        else:
            count = "twice" if len(attempts) == 2 else f"{len(attempts):,} times"
        fates = _describe_fates(self.traffic, attempts)
        return f"{name_replicas(senders)} sent it{receivers} {count}, {_when(attempts)}, and {fates}"

    def _describe_kills(self, receipts: dict[str, SentMessage]) -> str:
        """Return a sentence if every node that had the element was killed afterwards."""
        held_from = {self.origin: self.added_ns, **{node: message.arrival_ns for node, message in receipts.items()}}
        kills = [self.traffic.first_stop(node, time_ns, self.read_ns) for node, time_ns in held_from.items()]
        times = [stop.time_ns for stop in kills if stop is not None]
        if len(times) < len(kills):
            return ""
        return f" {name_replicas(held_from)} {'was killed at' if len(times) == 1 else 'were killed by'} {seconds(max(times))}."


def undelivered_before(traffic: Traffic, node: str, read_ns: int) -> TracedCause | None:
    """Say which messages with data never reached a node before a read, if any. This serves if the update is unknown."""
    missed = [
        message
        for message in traffic.between(0, read_ns)
        if message.target == node and message.delivery.fate in ("lost", "receiver down") and payload(message.body)
    ]
    if not missed:
        return None
    count = counted(len(missed), "message")
    summary = (
        f"{node} never received {count} that {name_replicas(message.source for message in missed)} sent {_when(missed)}: "
        f"{_describe_fates(traffic, missed)}. An update is missing for good unless a later message makes up for it."
    )
    return TracedCause(summary, _first_and_last(missed))


def _when(messages: Sequence[SentMessage]) -> str:
    first, last = seconds(messages[0].time_ns), seconds(messages[-1].time_ns)
    return f"at {first}" if first == last else f"from {first} to {last}"


def _describe_fates(traffic: Traffic, attempts: Sequence[SentMessage]) -> str:
    """Describe why none of these messages arrived before the read."""
    counts = Counter(_fate(traffic, message) for message in attempts)
    everything = {1: "it", 2: "both messages"}.get(len(attempts), f"all {len(attempts):,} messages")
    return " and ".join(
        f"{before}{everything if len(counts) == 1 else f'{count:,}'}{after}"
        for (before, after), count in counts.items()
    )


def _fate(traffic: Traffic, message: SentMessage) -> tuple[str, str]:
    """Return the words before and after the name of a message, in a clause that says why it did not arrive."""
    if fault := traffic.fault_that_dropped(message):
        return f"the {fault.fault} dropped ", ""
    if message.delivery.fate == "lost":
        return ("the network lost ", "") if traffic.shows_every_send else ("", " did not arrive")
    if message.delivery.fate == "receiver down":
        return "", f" found {message.target} down"
    return "", " had not arrived by the time of the read"


def _route_to(node: str, receipts: dict[str, SentMessage]) -> list[SentMessage]:
    route = []
    while node in receipts:
        route.append(receipts[node])
        node = receipts[node].source
    return route


def _first_and_last(messages: Sequence[SentMessage]) -> list[SentMessage]:
    return [*messages[: _MAX_ATTEMPTS - 1], *messages[_MAX_ATTEMPTS - 1 :][-1:]]


def name_replicas(nodes: Iterable[str]) -> str:
    return list_names(sorted(set(nodes), key=replica_order))
