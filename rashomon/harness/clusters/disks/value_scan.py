"""Finds the tracers of written values in the contents of files. Uses only the standard library."""

from __future__ import annotations

import base64
import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate, count, islice

from rashomon.harness.clusters.value_encodings import COMPRESSED, INTEGER_ENCODINGS, inflate, is_integer, needles

_DIGITS = re.compile(rb"[0-9]{7,}")
_RECORD_NAME = re.compile(rb"r[0-9]+-[0-9]+")
_BASE64 = re.compile(rb"[A-Za-z0-9+/]{10,}")
_HEX = re.compile(rb"(?:[0-9a-fA-F]{2}){7,}")
_MAX_DECODED_PARTS = 10_000
_MAX_INFLATED_BYTES = 2**22
_PROBES = 8
_TAIL_BYTES = 2**16
_MAX_TAILS = 8
_DECOYS = 24
_MIN_PROBES_FOUND = 2
_MAX_COMPARED_BYTES = 2**28
"""The limit for the number of integers that are searched in binary form, times the size of the contents."""


class ValueScan:
    """Searches `contents` for `tracers`, of which the latest is last.

    Four bytes can equal an integer by chance. A binary encoding therefore counts only if several written values occur in it,
    and none of their unwritten neighbors.
    """

    def __init__(self, tracers: Sequence[str], contents: Sequence[bytes]) -> None:
        self._known = set(tracers)
        self._lengths = {len(tracer) for tracer in tracers}
        self.is_complete = True
        """False if some values were not searched in all encodings, to save time."""
        self.found = [self._as_text(content) for content in contents]
        """The tracers in each of the contents."""
        rest = [b"" if len(found) > 1 else content for found, content in zip(self.found, contents, strict=True)]
        for found, content in zip(self.found, rest, strict=True):
            found |= self._as_text(b"\0".join(self._decoded(content))) if tracers else set()
        self._joined = b"".join(rest)
        self._tails = b"".join(content[-_TAIL_BYTES:] for content in rest)[: _MAX_TAILS * _TAIL_BYTES]
        """The part of the contents that shows which encodings are in use."""
        self._ends = list(accumulate(map(len, rest)))
        self._remaining_searches = _MAX_COMPARED_BYTES // max(1, len(self._joined))
        integers = list(filter(is_integer, tracers))
        for encoding in INTEGER_ENCODINGS if self._joined else ():
            self._add_integers(integers, encoding)

    def _as_text(self, content: bytes) -> set[str]:
        """Digits of a key or a length may precede or follow a value, as in the records of SQLite."""
        candidates = set(_RECORD_NAME.findall(content))
        for match in _DIGITS.finditer(content):
            digits = match[0]
            if content[max(0, match.start() - 1) : match.start()] != b".":  # the fraction of a timestamp
                parts = (part for length in self._lengths for part in (digits[:length], digits[-length:]))
                candidates.update(part for part in parts if len(digits) - len(part) <= 3)
        return self._known.intersection(map(bytes.decode, candidates))

    def _decoded(self, content: bytes) -> Iterator[bytes]:
        """Yield the parts of the content that are in Base64, in hexadecimal or compressed, after decoding them."""
        inflated_bytes = 0
        for match in islice(COMPRESSED.finditer(content), _MAX_DECODED_PARTS):
            if inflated_bytes < _MAX_INFLATED_BYTES:
                yield (inflated := inflate(content, match.start())[0])
                inflated_bytes += len(inflated)
        for match in islice(_HEX.finditer(content), _MAX_DECODED_PARTS):
            yield bytes.fromhex(match[0].decode())
        for match in islice(_BASE64.finditer(content), _MAX_DECODED_PARTS):
            yield base64.b64decode(match[0] + b"A" * (-len(match[0]) % 4))

    def _add_integers(self, integers: Sequence[str], encoding: str) -> None:
        probes = {*integers[-_PROBES:], *_spread(integers, _PROBES)}
        if sum(needles(probe, encoding)[0] in self._tails for probe in probes) < _MIN_PROBES_FOUND:
            return
        decoys = (self._unwritten_neighbor(tracer) for tracer in _spread(integers, _DECOYS))
        if any(self._contents_with(decoy, encoding) for decoy in decoys):
            self.is_complete = False  # the values may be there, but cannot be told from other numbers
            return
        for tracer in reversed(integers):
            for number in self._contents_with(tracer, encoding):
                self.found[number].add(tracer)

    def _unwritten_neighbor(self, tracer: str) -> str:
        return next(neighbor for neighbor in map(str, count(int(tracer))) if neighbor not in self._known)

    def _contents_with(self, tracer: str, encoding: str) -> list[int]:
        self._remaining_searches -= 1
        if self._remaining_searches < 0:
            self.is_complete = False
            return []
        numbers = []
        for needle in needles(tracer, encoding):
            offset = self._joined.find(needle)
            while offset >= 0:
                numbers.append(bisect_right(self._ends, offset))
                offset = self._joined.find(needle, self._ends[numbers[-1]])
        return numbers


def _spread(tracers: Sequence[str], size: int) -> Sequence[str]:
    return tracers[:: max(1, len(tracers) // size)][:size]
