"""Finds the requests and responses of an operation in the traffic between the clients and the replicas."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from typing import NamedTuple

from rashomon.faults.cluster import CLIENT
from rashomon.harness.clusters.value_encodings import ENCODINGS, TEXT, needles
from rashomon.harness.diagnosis.explanation.packets.excerpts import Excerpts, response_to
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex
from rashomon.harness.diagnosis.explanation.packets.segments import Segment
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.tracers import tracers_in

_UNFINISHED_NS = 5_000_000_000
"""How long the requests of an operation with an unknown outcome are looked for."""
_REDIRECTION = re.compile(rb"HTTP/1\.[01] 30|-MOVED |-ASK ")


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
