"""Turns the segments with one value into the messages of a `Traffic`."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace

from rashomon.checking.checkers.result import TracedMessage
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.trace import Step
from rashomon.checking.history.tracers import tracers_in
from rashomon.harness.clusters.value_encodings import TEXT, needles
from rashomon.harness.diagnosis.explanation.packets.excerpts import Excerpts, is_http_response
from rashomon.harness.diagnosis.explanation.packets.search import Sighting
from rashomon.harness.diagnosis.explanation.packets.visibility import ValueVisibility
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.traffic import SentMessage, Traffic
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.timeline import Timeline

_REQUEST_BYTES = 2000


class SightedValue:
    """The messages with one written value, which `entry` got from a client. Implements `missing_update.Carriers`.

    The value also travels as the argument of other operations, in requests to the wrong replica, and in responses to
    forwarded operations. These *mentions* do not show that the write has arrived. A value that a replica has fetched does.
    """

    is_readable = True

    def __init__(
        self,
        tracer: str,
        entry: str,
        visibility: ValueVisibility,
        values: WrittenValues,
        timeline: Timeline,
        faults: Sequence[RecordedInjection],
        is_routed: bool,
    ) -> None:
        """`is_routed` says whether `entry` is a router."""
        self.tracer = tracer
        self._is_routed = is_routed
        self.entry = entry
        self.write = values.write_by_tracer[tracer]
        self._visibility = visibility
        self._timeline = timeline
        self._values = values
        self._other_uses = values.other_uses(tracer)
        self._sightings = sorted(visibility.sightings(tracer), key=lambda sighting: sighting.segment.sent_ns)
        self.traffic = Traffic(self._steps(), faults, timeline.stops, shows_every_send=False)
        by_arrival = sorted(self.traffic.messages, key=lambda message: -message.arrival_ns)
        self._first_arrival_ns = {message.target: message.arrival_ns for message in by_arrival}
        self.mentions = [message for message in self.traffic.messages if self._is_mention(message)]
        mentions = set(self.mentions)
        self.messages = [message for message in self.traffic.messages if message not in mentions]
        self.kill_by_unseen_holder = {
            node: fault
            for fault in reversed(faults)
            for node in (fault.crash_files.replicas_with(self.write.index) if fault.crash_files else ())
            if not self.arrivals(node, fault.completed_at or fault.began)
        }
        """The nodes whose files had the value at a kill, although it was not seen to arrive. `entry` may be among them."""

    def carriers(self, element: object) -> list[SentMessage]:
        return self.messages

    def may_have_received(self, node: str, first_ns: float, last_ns: float) -> bool:
        mentions = (message for message in self.mentions if message.target == node and message.arrival_ns <= last_ns)
        if self.arrivals(node, last_ns) or any(self._may_be_fetched(message) for message in mentions):
            return True
        return self._visibility.may_have_hidden(self.tracer, self.entry, node, last_ns, self.kill_by_unseen_holder)

    def may_have_sent(self, node: str, first_ns: float, last_ns: float) -> bool:
        return False

    def arrivals(self, node: str, last_ns: float) -> list[SentMessage]:
        """Return the messages that brought the write to a node before a time, in the order of their arrival."""
        arrived = (message for message in self.messages if message.target == node and message.arrival_ns <= last_ns)
        return sorted(arrived, key=lambda message: message.arrival_ns)

    def is_with_other_use(self, message: SentMessage) -> bool:
        """Return whether a message also has the new value of an operation that expects this one, as a logged `cas` does."""
        return any(self._has_use(message, use) for use in self._other_uses)

    def _has_use(self, message: SentMessage, use: HistoryOperation) -> bool:
        if use.call_ns > message.time_ns:
            return False
        time_ns = self.sighting(message).segment.time_ns
        visibility = self._visibility
        tracer = tracers_in(use.value)[-1]
        return tracer == self.tracer or bool(visibility.index.find(tracer, visibility.encodings, time_ns, time_ns))

    def hides_key(self) -> bool:
        """Return whether the value was seen, but never near its key, which the client or the system must have encoded."""
        surroundings = (
            seen.segment.stream.data[max(0, seen.start - _REQUEST_BYTES) : seen.end + _REQUEST_BYTES]
            for seen in self._sightings
        )
        return bool(self._sightings) and not any(self._values.has_key(data, self.write.key) for data in surroundings)

    def sighting(self, message: SentMessage) -> Sighting:
        return self._sightings[message.number]

    def forward(self) -> SentMessage | None:
        """Return the message in which a follower or a router passed the write on to one replica, if its path begins so."""
        first = min(self.messages, key=lambda message: message.arrival_ns, default=None)
        if first is None or first.source != self.entry or first.arrival_ns > end_ns(self.write):
            return None
        if self._is_routed and all(sent.target == first.target for sent in self.messages if sent.source == self.entry):
            return first
        return None if self._timeline.may_lead(self.entry, first.time_ns) else first

    def for_results(self, message: SentMessage, excerpts: Excerpts) -> TracedMessage:
        body = excerpts.message(self.sighting(message), self.tracer)
        return replace(self.traffic.for_results(message, ()), body=body)

    def _steps(self) -> Iterator[Step]:
        for number, sighting in enumerate(self._sightings):
            segment = sighting.segment
            key = f"{sighting.source}->{sighting.target} {self.tracer} {number + 1}"
            ends = {"replica": sighting.source, "peer": sighting.target, "key": key}
            yield {"what": "send", "time": segment.sent_ns, "message": {}, **ends}
            yield {"what": "lost" if segment.arrival_ns is None else "deliver", "time": segment.time_ns, **ends}

    def _is_mention(self, message: SentMessage) -> bool:
        return self._is_response(message) or self._is_misdirected(message) or self._is_argument(message)

    def _is_response(self, message: SentMessage) -> bool:
        """Return whether a message may be the HTTP response to a client's operation that its receiver has forwarded."""
        if not self._may_be_fetched(message):
            return self._values.has_key(self._request_of(message), self.write.key)
        # On a busy machine, a response can come long after the operation that caused it has ended.
        age_ns = message.time_ns - self.write.call_ns
        operations = self._values.in_progress(self.write.key, message.target, message.time_ns, age_ns)
        return any(operation is not self.write for operation in operations)

    def _may_be_fetched(self, message: SentMessage) -> bool:
        """Return whether a message responds to a request that had the key, but not the value."""
        request = self._request_of(message)
        forms = (
            needle for encoding in (TEXT, self.sighting(message).encoding) for needle in needles(self.tracer, encoding)
        )
        return self._values.has_key(request, self.write.key) and not any(form in request for form in forms)

    def _request_of(self, message: SentMessage) -> bytes:
        """Return the HTTP request to which a message responds, if there is one."""
        sighting = self.sighting(message)
        if not is_http_response(sighting.segment) or (requests := sighting.segment.stream.reverse) is None:
            return b""
        count = bisect_right(requests.segments, message.time_ns, key=lambda segment: segment.sent_ns)
        end = requests.segments[count - 1].end if count else 0
        request = requests.data[max(0, end - _REQUEST_BYTES) : end]
        request_line = request.rfind(b"\n", 0, max(0, request.rfind(b" HTTP/1.")))
        return bytes(request[max(0, request_line) :])

    def _is_misdirected(self, message: SentMessage) -> bool:
        """Return whether a follower has forwarded its client's write to another follower.

        If the write was acknowledged although no leader had sent or received it, the status of its receiver was merely late.
        """
        if message.source != self.entry or self._first_arrival_ns.get(self.entry, float("inf")) <= message.time_ns:
            return False
        may_lead = self._timeline.may_lead
        if may_lead(message.source, message.time_ns) or may_lead(message.target, message.time_ns):
            return False
        earlier = (other for other in self.traffic.messages if other.time_ns <= end_ns(self.write))
        is_acknowledged_later = self.write.type == "ok" and message.time_ns <= end_ns(self.write)
        return not is_acknowledged_later or any(
            may_lead(node, other.time_ns) for other in earlier for node in (other.source, other.target)
        )

    def _is_argument(self, message: SentMessage) -> bool:
        """Return whether a message may belong to another operation with the value, and not to the write's replication."""
        if self._is_only_expected(message):
            return True
        uses = (use for use in self._other_uses if use.call_ns <= message.time_ns <= end_ns(use))
        if not any(use.replica == message.source for use in uses):
            return False
        first_ns = 0 if message.source == self.entry else self._first_arrival_ns.get(message.source, float("inf"))
        return not (first_ns < self._other_uses[0].call_ns and self._timeline.may_lead(message.source, message.time_ns))

    def _is_only_expected(self, message: SentMessage) -> bool:
        """Return whether each occurrence of the value in a message is the expected value of a rejected `cas`."""
        rejected = (use for use in self._other_uses if use.f == "cas" and use.result is False)
        expectations = sum(self._has_use(message, use) for use in rejected)
        sighting = self.sighting(message)
        data = sighting.segment.stream.data
        return data.count(data[sighting.start : sighting.end], sighting.start, sighting.segment.end) <= expectations
