"""Finds a value in segments. A value is represented by its *tracer*, the part of it that no other write has."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from rashomon.harness.clusters.value_encodings import COMPRESSED, TEXT, inflate, needles
from rashomon.harness.diagnosis.explanation.packets.segments import ByteStream, Segment

_OVERLAP = 40
"""How many earlier bytes of its stream are searched with a segment, because a value can span segments."""
_INFLATION_BUDGET_BYTES = 64 << 20


class Sighting(NamedTuple):
    """The bytes of a value, which end in `segment`. `start` and `end` are offsets in its stream."""

    segment: Segment
    start: int
    end: int
    encoding: str

    @property
    def source(self) -> str:
        return self.segment.stream.source

    @property
    def target(self) -> str:
        return self.segment.stream.target

    @property
    def previous_byte(self) -> bytes:
        return bytes(self.segment.stream.data[max(0, self.start - 1) : self.start])


class SegmentIndex:
    """Searches segments by time and content. What a segment has in compressed form is searched too."""

    def __init__(self, segments: Sequence[Segment]) -> None:
        self.compressed: set[Segment] = set()
        """The segments with compressed data. Other segments have its content."""
        self.segments = sorted([*segments, *_inflated(segments, self.compressed)], key=lambda segment: segment.time_ns)
        self._times = [segment.time_ns for segment in self.segments]
        parts = [segment.stream.data[max(0, segment.start - _OVERLAP) : segment.end] for segment in self.segments]
        self._text = b"".join(parts)
        self._offsets = [0, *accumulate(map(len, parts))]

    def between(self, first_ns: float, last_ns: float) -> list[Segment]:
        return self.segments[bisect_left(self._times, first_ns) : bisect_right(self._times, last_ns)]

    def find(
        self,
        tracer: str,
        encodings: Collection[str],
        first_ns: float,
        last_ns: float,
        is_plausible: Callable[[Sighting], bool] = bool,
    ) -> list[Sighting]:
        """Return the first plausible sighting of a tracer in each segment between two times."""
        first = self._offsets[bisect_left(self._times, first_ns)]
        last = self._offsets[bisect_right(self._times, last_ns)]
        sighting_by_index: dict[int, Sighting] = {}
        for encoding in encodings:
            for needle in needles(tracer, encoding):
                offset = self._text.find(needle, first, last)
                while offset >= 0:
                    index = bisect_right(self._offsets, offset) - 1
                    segment = self.segments[index]
                    end = segment.end - (self._offsets[index + 1] - offset - len(needle))
                    sighting = Sighting(segment, end - len(needle), end, encoding)
                    is_whole = segment.start < end <= segment.end and (encoding != TEXT or _is_whole(sighting, needle))
                    if is_whole and is_plausible(sighting):
                        sighting_by_index.setdefault(index, sighting)
                    offset = self._text.find(needle, offset + 1, last)
        return [sighting_by_index[index] for index in sorted(sighting_by_index)]


def _is_whole(sighting: Sighting, text: bytes) -> bool:
    """Return whether a text is more than a part of a longer number. After a length in binary data, any byte may follow."""
    if sighting.previous_byte == bytes([len(text)]) or sighting.previous_byte >= b"\x80":
        return True
    data = sighting.segment.stream.data
    continues_left = re.search(rb"\d\.?\Z", data[max(0, sighting.start - 2) : sighting.start]) and text[:1].isdigit()
    return not (continues_left or data[sighting.end : sighting.end + 1].isdigit())


def _inflated(segments: Iterable[Segment], compressed: set[Segment]) -> Iterator[Segment]:
    """Yield the content of each zlib or gzip stream as a segment of its own, with the times of its last byte."""
    budget = _INFLATION_BUDGET_BYTES
    for stream in dict.fromkeys(segment.stream for segment in segments):
        consumed = 0
        for match in COMPRESSED.finditer(stream.data):
            if match.start() < consumed or budget <= 0:
                continue
            content, end = inflate(stream.data, match.start())
            budget -= len(content)
            if end:
                consumed = end
                first = bisect_right(stream.segments, match.start(), key=lambda segment: segment.end)
                parts = stream.segments[first : bisect_left(stream.segments, end, key=lambda segment: segment.end) + 1]
                compressed.update(parts)
                last = parts[-1]
                yield ByteStream(stream.source, stream.target).append(content, last.sent_ns, last.arrival_ns)
