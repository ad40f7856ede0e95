"""Everything that is known about the traffic of a run on real replicas or servers."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from statistics import median_low
from typing import NamedTuple

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.tracers import tracers_in
from rashomon.faults.cluster import CLIENT
from rashomon.harness.clusters.recording import RecordedTraffic
from rashomon.harness.clusters.value_encodings import ENCODINGS, TEXT, needles
from rashomon.harness.diagnosis.explanation.packets.carriers import SightedValue
from rashomon.harness.diagnosis.explanation.packets.excerpts import (
    Excerpts,
    host_names,
    is_http_request,
    is_http_response,
    response_to,
    split_http_response,
)
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from rashomon.harness.diagnosis.explanation.packets.segments import Segment, read_segments
from rashomon.harness.diagnosis.explanation.packets.visibility import ValueVisibility
from rashomon.harness.diagnosis.explanation.proof_messages import end_ns
from rashomon.harness.diagnosis.explanation.traffic import SentMessage
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.diagnosis.timeline import Timeline
from rashomon.harness.systems.system import HARNESS

_BODY_BYTES = 300
"""How far the value of a forwarded write can follow the segment with its key."""

_UNFINISHED_NS = 5_000_000_000
"""How long the requests of an operation with an unknown outcome are looked for."""
_REDIRECTION = re.compile(rb"HTTP/1\.[01] 30|-MOVED |-ASK ")

_NO_SUCH_KEY_STATUSES = (404, 410)
_REJECTED_STATUSES = (400, 409, 412, 422)
_ERROR = re.compile(rb'\A-[A-Z]{3}|\A(SERVER_|CLIENT_)?(?i:err)|"error":\s*("[^"]|\{)|"(type|status)":\s*"error"')
"""An error of Redis, of memcached and similar text protocols, or in JSON."""
_NO_SUCH_KEY = re.compile(rb"not.?found|no.?such|not.?exist|missing|(unknown|no).?key", re.IGNORECASE)
_EMPTY = re.compile(rb'\A[\s0]*\Z|\b(null|nil|none|false)\b|""|\[\]|\{\}|:\s*0\b', re.IGNORECASE)
_BINARY = re.compile(rb"[^ -~\s]")


class RecordedRun:
    def __init__(
        self,
        recording: RecordedTraffic,
        values: WrittenValues,
        timeline: Timeline,
        faults: Sequence[RecordedInjection],
        part_by_replica: Mapping[str, str],
        is_plain: bool,
        routers: Sequence[str] = (),
    ) -> None:
        self.values = values
        self.timeline = timeline
        self.routers = routers
        self.proxies = recording.proxies
        self.complete_from_ns = recording.complete_from_ns
        self.uncertainty_ns = recording.uncertainty_ns
        keys = {operation.key for operation in values.operations}
        self._faults = faults
        self._part_by_replica = part_by_replica
        self.replicas = set(part_by_replica)
        segments = read_segments(recording)
        names = {
            *recording.name_by_address,
            *recording.name_by_address.values(),
            *recording.aliases,
            *host_names(segments),
        }
        self.excerpts = Excerpts(keys, values.write_by_tracer, names, has_secrets=not is_plain)
        self.clients = ClientTraffic(segments, values, self.excerpts)
        outside = CLIENT, HARNESS
        inside = [s for s in segments if s.stream.source not in outside and s.stream.target not in outside]
        self._index = SegmentIndex(inside)
        self.visibility = ValueVisibility(self._index, values, faults, self.complete_from_ns, is_plain)
        self._followed: dict[str, SightedValue | None] = {}

    @property
    def has_traffic(self) -> bool:
        return bool(self._index.segments)

    def follow(self, tracer: str) -> SightedValue | None:
        """Return the messages with a value, or None if the beginning of its path is unknown."""
        if tracer not in self._followed:
            write = self.values.write_by_tracer[tracer]
            entry = self.clients.served(write).node if write.call_ns > self.complete_from_ns else None
            parts = self.visibility, self.values, self.timeline, self._faults
            self._followed[tracer] = SightedValue(tracer, entry, *parts, entry in self.routers) if entry else None
        return self._followed[tracer]

    def peers_of(self, replica: str) -> list[str]:
        """Return a replica and those with the same part. Replicas of an application that only share a database are no peers.

        A router has no copy. Its peers are the replicas behind it.
        """
        part = self._part_by_replica.get(replica)
        peers = [name for name, other in self._part_by_replica.items() if other == part]
        backends = [name for name in peers if name not in self.routers]
        peers = peers if replica in self.routers else backends
        samples = self.visibility.sample_sightings.values()
        exchanged = sum(any({seen.source, seen.target} <= {*peers} for seen in sightings) for sightings in samples)
        is_group = self.visibility.is_plain or 2 * exchanged > sum(map(bool, samples))
        return backends if is_group and backends else [replica]

    def replication_factor(self, peers: Sequence[str]) -> int:
        """Return how many of these replicas get the writes of a key, when there is no fault."""
        counts = [len(set(peers) - skipped) for skipped in self.visibility.skipped_by_key.values()]
        return max(1, min(counts, default=len(peers)))

    def replicates(self, node: str) -> bool:
        """Return whether a node sent the samples that it got from clients to several nodes, unlike a follower."""
        counts = [
            len({sighting.target for sighting in sightings if sighting.source == node})
            for tracer, sightings in self.visibility.sample_sightings.items()
            if self.values.write_by_tracer[tracer].replica == node
        ]
        return median_low(counts or [0]) > 1

    def senders(self, node: str, first_ns: int, last_ns: int) -> list[str]:
        """Return the replicas and services whose data reached a node between two times."""
        segments = self._index.between(first_ns - self.uncertainty_ns, last_ns + self.uncertainty_ns)
        arrived = (segment.stream for segment in segments if segment.arrival_ns is not None)
        return list(dict.fromkeys(stream.source for stream in arrived if stream.target == node))

    def forwards(self, node: str, time_ns: int) -> bool:
        """Return whether a node passes writes on instead of replicating them.

        Without roles, that needs every sample to have left the replica that got it exactly once.
        """
        if self.timeline.has_roles:
            return not self.timeline.may_lead(node, time_ns)
        return self.visibility.has_samples and all(
            sum(sighting.source == self.values.write_by_tracer[tracer].replica for sighting in sightings) == 1
            for tracer, sightings in self.visibility.sample_sightings.items()
        )

    def receivers_of_key(self, read: HistoryOperation, reader: str) -> list[str]:
        """Return the nodes to which a reader sent the key of an operation while that operation was in progress."""
        if tracer := self.values.tracer_of(read):
            value = self.follow(tracer)
            return [forward.target] if value and (forward := value.forward()) else []
        return list(dict.fromkeys(request.stream.target for request in self._requests_for(read, reader)))

    def responders(self, read: HistoryOperation, reader: str) -> list[str]:
        """Return the nodes whose answer to a request for an operation may have reached its reader in time."""
        responses = self._responses(read, reader)
        return list(dict.fromkeys(node for node, response in responses if not response.is_error_for(read)))

    def failed_responders(self, read: HistoryOperation, reader: str) -> list[str]:
        """Return the nodes that responded to the requests for an operation only with errors."""
        responders = self.responders(read, reader)
        return list(dict.fromkeys(node for node, _ in self._responses(read, reader) if node not in responders))

    def has_got_value(self, read: HistoryOperation, reader: str, node: str) -> bool:
        """Return whether a node's HTTP response to a request with the key had any written value."""
        answers = (answer for answer in self._answers(read, reader, node) if answer.status is not None)
        return any(self.visibility.shows_any_value(answer.body) for answer in answers)

    def has_got_state(self, read: HistoryOperation, reader: str, node: str) -> bool:
        """Return whether a node answered with a value, or that it has none. A read index, for example, is neither."""
        is_empty = any(answer.may_be_empty() for answer in self._answers(read, reader, node))
        return is_empty or self.has_got_value(read, reader, node)

    def _answers(self, read: HistoryOperation, reader: str, node: str) -> list[Response]:
        responses = (response for sender, response in self._responses(read, reader) if sender == node)
        return [response for response in responses if not response.is_error_for(read)]

    def _responses(self, read: HistoryOperation, reader: str) -> Iterator[tuple[str, Response]]:
        """Yield the responses that reached a reader during its operation, each with its sender.

        Other protocols than HTTP may respond on another connection, so any data from the receiver counts, with an empty body.
        """
        last_ns = end_ns(read)
        for request in self._requests_for(read, reader):
            node = request.stream.target
            segments = [part for part in response_to(request) if part.time_ns <= last_ns + self.uncertainty_ns]
            may_use_other_connection = request.arrival_ns is not None and not is_http_request(request)
            if segments or (may_use_other_connection and node in self.senders(reader, request.time_ns, last_ns)):
                yield node, Response.parse(segments)

    def _requests_for(self, read: HistoryOperation, reader: str) -> list[Segment]:
        """Return what a reader sent during an operation: the value that the operation writes, or else its key."""
        if (tracer := self.values.tracer_of(read)) and (value := self.follow(tracer)):
            sent = (message for message in value.traffic.messages if message.source == reader)
            return [value.sighting(message).segment for message in sent if message.time_ns <= end_ns(read)]
        return [
            segment
            for segment in self._index.between(read.call_ns, end_ns(read))
            if segment.stream.source == reader and not is_http_response(segment)
            if self.values.has_key(segment.data, read.key)
            if read.value is not None or not self.visibility.shows_any_value(_whole_request(segment))
        ]

    def is_reply(self, message: SentMessage, key: str) -> bool:
        """Return whether a message may answer a request that its receiver sent for an operation on a key."""
        operations = self.values.in_progress(key, message.target, message.arrival_ns)
        return any(message.source in self.receivers_of_key(operation, message.target) for operation in operations)


def _whole_request(segment: Segment) -> bytearray:
    """Return a segment with the data that followed it before the response, such as the body of a forwarded write."""
    response = response_to(segment)
    stream = segment.stream
    response_ns = response[0].time_ns if response else float("inf")
    last = bisect_right(stream.segments, response_ns, key=lambda other: other.sent_ns) - 1
    return stream.data[segment.start : max(segment.end, min(stream.segments[last].end, segment.end + _BODY_BYTES))]


class Served(NamedTuple):
    node: str | None
    """Who got the last request of an operation. A client library can choose another replica than the harness has named."""
    response: str = ""
    """An excerpt of the response, if that can be told from the responses to other operations."""


class ClientTraffic:
    def __init__(self, segments: list[Segment], values: WrittenValues, excerpts: Excerpts) -> None:
        self._requests = [
            segment for segment in segments if segment.stream.source == CLIENT and segment.arrival_ns is not None
        ]
        self._values = values
        self._excerpts = excerpts

    def served(self, operation: HistoryOperation) -> Served:
        end_ns = operation.return_ns or operation.call_ns + _UNFINISHED_NS
        first = bisect_left(self._requests, operation.call_ns, key=lambda request: request.time_ns)
        sent = self._requests[first : bisect_right(self._requests, end_ns, key=lambda request: request.time_ns)]
        if tracer := self._values.tracer_of(operation):
            index = SegmentIndex(sent)
            found = index.find(tracer, [TEXT], 0, end_ns) or index.find(tracer, ENCODINGS, 0, end_ns)
            candidates = [sighting.segment for sighting in found[-1:]]
        else:
            with_key = [request for request in sent if self._values.has_key(request.data, operation.key)]
            candidates = [request for request in with_key if _may_be_read(request, operation)]
        nodes = {request.stream.target for request in candidates}
        if operation.replica in nodes or not nodes:
            is_possible = not self._requests or any(request.stream.target == operation.replica for request in sent)
            node = operation.replica if is_possible else None
        elif len(nodes) == 1 and (tracer or tracers_in(operation.result) or self._was_bypassed(operation, sent)):
            node = nodes.pop()
        else:  # any request with the key fits a result such as null, also the request of another client
            node = None
        responses = {self._final_response(request, end_ns) for request in candidates if request.stream.target == node}
        return Served(node, responses.pop() if len(responses) == 1 and operation.type == "ok" else "")

    def _was_bypassed(self, operation: HistoryOperation, sent: list[Segment]) -> bool:
        """Return whether the replica that the history names got no request, or redirected one with the operation's key."""
        requests = [request for request in sent if request.stream.target == operation.replica]
        responses = (response_to(request) for request in requests if self._values.has_key(request.data, operation.key))
        return not requests or any(response and _REDIRECTION.match(response[0].data) for response in responses)

    def _final_response(self, request: Segment, end_ns: float) -> str:
        """Return the response to a request, unless the operation continued on that connection, as with a `COMMIT`."""
        response = response_to(request)
        if not response or response[-1].time_ns > end_ns:
            return ""
        later = request.stream.segments
        following = bisect_right(later, response[0].time_ns, key=lambda segment: segment.sent_ns)
        continues = following < len(later) and later[following].sent_ns <= end_ns
        return "" if continues else self._excerpts.response(response, is_for_client=True)


def _may_be_read(request: Segment, read: HistoryOperation) -> bool:
    """Return whether the response to a request fits the result of a read."""
    if not (response := response_to(request)):
        return False
    data = b"".join(segment.data for segment in response)
    forms = (needle for tracer in tracers_in(read.result)[:1] for name in ENCODINGS for needle in needles(tracer, name))
    shows_result = not tracers_in(read.result) or any(needle in data for needle in forms)
    return shows_result and response[0].time_ns <= (read.return_ns or 0) and not _REDIRECTION.match(data)


class Response(NamedTuple):
    status: int | None
    """None unless the protocol is HTTP."""
    body: bytes

    @classmethod
    def parse(cls, segments: Sequence[Segment]) -> Response:
        return cls(*split_http_response(b"".join(segment.data for segment in segments)))

    def is_error_for(self, operation: HistoryOperation) -> bool:
        """Return whether the response is an error. An unknown key is none, and neither is the rejection of a `cas`."""
        is_rejected = operation.result is False
        if self.status in _NO_SUCH_KEY_STATUSES:
            return operation.result is True
        if self.status is not None and not 200 <= self.status < 300:
            return not (is_rejected and self.status in _REJECTED_STATUSES)
        return not is_rejected and bool(_ERROR.search(self.body)) and not _NO_SUCH_KEY.search(self.body)

    def may_be_empty(self) -> bool:
        """Return whether the response may say that a key has no value. Only text in HTTP can be known not to."""
        if self.status is None or self.status in _NO_SUCH_KEY_STATUSES:
            return True
        return any(pattern.search(self.body) for pattern in (_EMPTY, _NO_SUCH_KEY, _BINARY))
