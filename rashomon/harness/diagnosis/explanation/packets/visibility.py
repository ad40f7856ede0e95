"""Learns from a run how its values look between the replicas, and whether not seeing a value means anything.

The samples are acknowledged writes from a time without faults. An encoding counts if it shows at least half of them (text:
a few), and does not show values that nobody wrote. A value has certainly *not* reached a replica in two cases:

- No data arrived from any node that may have had the value.
- Every sample was visible on its way there, and nothing that arrived can hide a value, as a snapshot could. A sample
  does not count if the replica keeps no copy of its key, or if a newer value or a fault came before it was due there.

A replica's files overrule both: if they had the value, it has arrived.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from functools import cache, cached_property
from itertools import islice
from typing import NamedTuple

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import HistoryOperation
from rashomon.checking.history.tracers import tracers_in
from rashomon.harness.clusters.value_encodings import ENCODINGS, TEXT, needles
from rashomon.harness.diagnosis.explanation.packets.search import SegmentIndex, Sighting
from rashomon.harness.diagnosis.explanation.packets.segments import Segment
from rashomon.harness.diagnosis.explanation.written_values import WrittenValues

_MAX_SAMPLES = 40
_MIN_SAMPLES = 3
_ENCODING_SAMPLES = 10
_MARGIN_NS = 200_000_000
"""The time that a sample has for its way before a fault begins."""
_SAMPLE_NS = 2_000_000_000
_UNWRITTEN_DISTANCE = 400_000
_MAX_PREFIXES = 3
_MIN_NEEDLE_BYTES = 4
_MAX_ROUTINE_SEGMENTS = 10_000
_ROUTINE_NS = 3_000_000_000
_RARE_MESSAGES = 2
_ROUTINE_FACTOR = 1.25
_DELAY_FACTOR = 1.5
_SCANNED_BYTES = 2000
_MAX_READS = 300


class _Doubts(NamedTuple):
    """The first times at which nodes without a value got data from nodes that may have had it."""

    heard_ns: dict[str, int]
    hidden_ns: dict[str, int]
    """The first time that such data may have hidden the value."""


class ValueVisibility:
    """`index` has the segments between replicas and services. `first_ns` is the time from which they are complete.

    `is_plain` says that every message is known to show its values as text, so that nothing has to be learned.
    """

    def __init__(
        self,
        index: SegmentIndex,
        values: WrittenValues,
        faults: Sequence[RecordedInjection],
        first_ns: float,
        is_plain: bool,
    ) -> None:
        self.is_plain = is_plain
        self.index = index
        self._values = values
        self._faults = faults
        self._samples = _choose_samples(values, faults, first_ns)
        self._doubts_by_tracer: dict[str, _Doubts] = {}
        self._prefixes_by_encoding: dict[str, set[bytes]] = {}
        self.encodings = [encoding for encoding in ENCODINGS if self._shows_samples(encoding)]
        self.sample_sightings = {tracer: self._find_sample(tracer, self.encodings) for tracer in self._samples}
        self._learn_prefixes()
        if is_plain or not self.has_samples:
            self.encodings = [TEXT]

    @property
    def has_samples(self) -> bool:
        return len(self._samples) >= _MIN_SAMPLES

    def sightings(self, tracer: str, last_ns: float = math.inf) -> list[Sighting]:
        """Return the segments with a value in time order."""
        first_ns = self._values.write_by_tracer[tracer].call_ns
        return self.index.find(tracer, self.encodings, first_ns, last_ns, self._has_usual_prefix)

    def shows_any_value(self, data: bytes | bytearray) -> bool:
        scanned = bytes(data[:_SCANNED_BYTES])
        return any(
            scanned[start : start + length] in known
            for length, known in self._needles_by_length.items()
            for start in range(len(scanned))
        )

    def may_have_hidden(
        self, tracer: str, origin: str, node: str, last_ns: float, unseen_holders: Collection[str] = ()
    ) -> bool:
        """Return whether a value may have reached a node before a time without being seen.

        `unseen_holders` are the nodes that are known to have got the value like that, at an unknown time.
        """
        if tracer not in self._doubts_by_tracer:
            self._doubts_by_tracer[tracer] = self._find_doubts(tracer, origin, unseen_holders)
        doubts = self._doubts_by_tracer[tracer]
        if doubts.hidden_ns.get(node, math.inf) <= last_ns:
            return True
        first_ns = self._values.write_by_tracer[tracer].call_ns
        has_heard = not self.is_plain and doubts.heard_ns.get(node, math.inf) <= last_ns
        return has_heard and self._returned_unseen_value(node, first_ns, last_ns)

    # ---- learning

    def _find_sample(self, tracer: str, encodings: Sequence[str], instead: str = "") -> list[Sighting]:
        first_ns = self._values.write_by_tracer[tracer].call_ns
        return self.index.find(instead or tracer, encodings, first_ns, first_ns + _SAMPLE_NS)

    def _shows_samples(self, encoding: str) -> bool:
        samples = self._samples[-_ENCODING_SAMPLES:]
        shown = sum(bool(self._find_sample(tracer, [encoding])) for tracer in samples)
        is_common = 2 * shown >= len(samples) or (encoding == TEXT and shown >= _MIN_SAMPLES)
        if not (shown and is_common):
            return False
        unwritten = {tracer: str(int(tracer) + _UNWRITTEN_DISTANCE) for tracer in samples if tracer.isdecimal()}
        return sum(bool(self._find_sample(tracer, [encoding], other)) for tracer, other in unwritten.items()) <= 1

    def _learn_prefixes(self) -> None:
        """A few bytes can match by chance, so note the byte that precedes a binary value, such as the tag of its field."""
        for encoding in self.encodings:
            sightings = (sighting for tracer in self._samples for sighting in self._find_sample(tracer, [encoding]))
            if encoding != TEXT:
                self._prefixes_by_encoding[encoding] = {sighting.previous_byte for sighting in sightings}

    def _has_usual_prefix(self, sighting: Sighting) -> bool:
        prefixes = self._prefixes_by_encoding.get(sighting.encoding, ())
        return not 0 < len(prefixes) <= _MAX_PREFIXES or sighting.previous_byte in prefixes

    @cached_property
    def _arrivals_by_node(self) -> dict[str, dict[str, float]]:
        """When each sample that another node got from its client first reached a node, or infinity."""
        nodes = {segment.stream.target for segment in self.index.segments}
        return {
            node: {
                tracer: min(
                    (seen.segment.arrival_ns or math.inf for seen in sightings if seen.target == node), default=math.inf
                )
                for tracer, sightings in self.sample_sightings.items()
                if self._values.write_by_tracer[tracer].replica != node
                and not (sightings and sightings[0].source == node)
            }
            for node in nodes
        }

    def _is_copy(self, write: HistoryOperation, node: str, arrival_ns: float) -> bool:
        """Return whether a value has arrived at a node, and no client of that node can have asked for it."""
        return arrival_ns < math.inf and not self._values.in_progress(write.key, node, arrival_ns)

    @cached_property
    def _missed_by_node(self) -> dict[str, list[HistoryOperation]]:
        """The samples that were not seen to reach a node, although they had as much time as the slowest that did."""
        writes = self._values.write_by_tracer
        missed_by_node = {}
        for node, arrivals in self._arrivals_by_node.items():
            copies = (tracer for tracer in arrivals if self._is_copy(writes[tracer], node, arrivals[tracer]))
            delay_ns = max((arrivals[tracer] - writes[tracer].call_ns for tracer in copies), default=0)
            unseen = (writes[tracer] for tracer in arrivals if arrivals[tracer] == math.inf)
            missed_by_node[node] = [write for write in unseen if self._undisturbed_ns(write) > delay_ns * _DELAY_FACTOR]
        return missed_by_node

    def _undisturbed_ns(self, write: HistoryOperation) -> float:
        """Return the time from a write until the next change of its key, or the next fault."""
        faults = (fault.begun_at for fault in self._faults if fault.begun_at > write.call_ns)
        return min([self._values.overwritten_ns(write), *faults]) - write.call_ns

    @cached_property
    def skipped_by_key(self) -> dict[str, set[str]]:
        """The nodes that get no copy of each sampled key, as in a ring with fewer copies than replicas."""
        writes = self._values.write_by_tracer
        skipped_by_key: dict[str, set[str]] = {writes[tracer].key: set() for tracer in self._samples}
        for node, arrivals in self._arrivals_by_node.items():
            kept = {writes[tracer].key for tracer in arrivals if self._is_copy(writes[tracer], node, arrivals[tracer])}
            for key in {write.key for write in self._missed_by_node[node]} - kept:
                skipped_by_key[key].add(node)
        return skipped_by_key

    def _sees_values_at(self, node: str, is_seen_there: bool) -> bool:
        """Return whether values are visible on their way to a node. No sample shows that for the node that got them all."""
        if any(node not in self.skipped_by_key[write.key] for write in self._missed_by_node[node]):
            return False
        arrived = sum(arrival_ns < math.inf for arrival_ns in self._arrivals_by_node[node].values())
        return arrived >= _MIN_SAMPLES or (is_seen_there and self.has_samples and not self._missed_by_node[node])

    @cached_property
    def _needles_by_length(self) -> dict[int, set[bytes]]:
        needles_by_length: dict[int, set[bytes]] = defaultdict(set)
        for tracer in self._values.write_by_tracer:
            for encoding in self.encodings:
                for needle in needles(tracer, encoding):
                    needles_by_length[len(needle)].add(needle)
        return needles_by_length

    @cached_property
    def _routine_bytes(self) -> float:
        """The size up to which a segment without a visible value is taken for a heartbeat, a vote or a response.

        Routine messages recur, so the few largest ones, such as the snapshots for new replicas, do not count.
        """
        last_ns = self._values.write_by_tracer[self._samples[-1]].call_ns if self._samples else 0
        segments = self.index.between(last_ns - _ROUTINE_NS, last_ns + _MARGIN_NS)
        by_size = sorted(segments, key=lambda segment: segment.start - segment.end)[:_MAX_ROUTINE_SEGMENTS]
        sizes = (len(segment.data) for segment in by_size if not self.shows_any_value(segment.data))
        largest = next(islice(sizes, _RARE_MESSAGES, None), 0)
        carriers = (sighting.segment for sightings in self.sample_sightings.values() for sighting in sightings)
        return max(largest * _ROUTINE_FACTOR, min((len(segment.data) for segment in carriers), default=0))

    # ---- doubts about an absence

    def _find_doubts(self, tracer: str, origin: str, unseen_holders: Collection[str]) -> _Doubts:
        """Follow the segments that leave the nodes which have a value, or may have it."""
        sightings = self.sightings(tracer)
        with_value = {sighting.segment for sighting in sightings}
        seen_at = {sighting.target for sighting in sightings}
        other_forms = [
            needle
            for encoding in ENCODINGS
            for needle in needles(tracer, encoding)
            if len(needle) >= _MIN_NEEDLE_BYTES and not (encoding == TEXT and TEXT in self.encodings)
        ]
        has_other_form = re.compile(b"|".join(map(re.escape, other_forms))).search
        is_visible_at = cache(lambda node: self._sees_values_at(node, node in seen_at))

        def may_hide(segment: Segment) -> bool:
            return (
                not is_visible_at(segment.stream.target)
                or self._is_opaque(segment)
                or bool(has_other_form(segment.data))
            )

        written_ns = self._values.write_by_tracer[tracer].call_ns
        doubts = _Doubts({}, dict.fromkeys(unseen_holders, written_ns))
        may_have = {origin, *unseen_holders}
        for segment in self.index.between(written_ns, math.inf):
            target = segment.stream.target
            if segment.arrival_ns is None or segment.stream.source not in may_have or target in doubts.hidden_ns:
                continue
            if segment in with_value:
                may_have.add(target)
            elif target not in may_have or target == origin:
                doubts.heard_ns.setdefault(target, segment.arrival_ns)
                if segment.is_cut or (not self.is_plain and may_hide(segment)):
                    doubts.hidden_ns[target] = segment.arrival_ns
                    may_have.add(target)
        return doubts

    def _is_opaque(self, segment: Segment) -> bool:
        is_large = segment.end - segment.start > self._routine_bytes
        return is_large and segment not in self.index.compressed and not self.shows_any_value(segment.data)

    def _returned_unseen_value(self, node: str, first_ns: int, last_ns: float) -> bool:
        """Return whether a node has returned a value of about the same time that was never seen on its way there."""
        reads = (read for read in self._values.operations if read.replica == node and read.call_ns >= first_ns)
        read_by_tracer: dict[str, HistoryOperation] = {}
        for read in islice((read for read in reads if read.type == "ok"), _MAX_READS):
            for tracer in tracers_in(read.result):
                write = self._values.write_by_tracer.get(tracer)
                if write and write.replica != node and first_ns - _MARGIN_NS <= write.call_ns <= last_ns:
                    read_by_tracer.setdefault(tracer, read)
        return any(
            not any(node in (seen.source, seen.target) for seen in self.sightings(tracer, read.return_ns or 0))
            for tracer, read in islice(read_by_tracer.items(), _MAX_SAMPLES)
        )


def _choose_samples(values: WrittenValues, faults: Sequence[RecordedInjection], first_ns: float) -> list[str]:
    """Return the tracers of the last writes before the first fault, or else of the last writes between faults."""
    return_by_tracer = {
        tracer: write.return_ns
        for tracer, write in values.write_by_tracer.items()
        if write.type == "ok" and write.result is not False and write.return_ns and write.call_ns > first_ns
    }
    first_fault_ns = min((fault.begun_at for fault in faults), default=math.inf)
    last_ns = max(return_by_tracer.values(), default=0)
    samples = [tracer for tracer, end in return_by_tracer.items() if end + _MARGIN_NS < min(first_fault_ns, last_ns)]
    if len(samples) < _MIN_SAMPLES:
        samples = [
            tracer
            for tracer, end in return_by_tracer.items()
            if not any(fault.begun_at - _MARGIN_NS <= end <= (fault.ended or end) + _SAMPLE_NS for fault in faults)
        ]
    return samples[-_MAX_SAMPLES:]
