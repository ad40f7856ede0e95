"""Finds the known secrets in the blocks of a log. A few are searched one by one, and thousands through an index."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from itertools import accumulate, compress, count
from typing import Literal

from rashomon.secrets.known import MIN_SECRET_LENGTH, KnownSecrets, as_whole_word, spellings
from rashomon.secrets.log_budget import LOOKUP, REPLACEMENT, STEP, LogBudget, cost_of_scan
from rashomon.secrets.text import HIDDEN, hide_spans, occurrences

_HIDDEN = HIDDEN.encode()
_NOT_IN_A_LOG = re.compile(r"[\ud800-\udc7f\udd00-\udfff]")
"""The surrogates that JSON can spell, but that stand for no byte."""
_SEPARATOR = re.compile(rb"""[\s"'&@]""")
_MAX_UNINDEXED = 24

_Span = tuple[int, int]


class KnownValues:
    """The distinctive secrets, in each of their spellings. The methods raise `OverBudget`."""

    def __init__(self, known: KnownSecrets, issued: Iterable[str]) -> None:
        distinctive = known.values - known.indistinct_values
        values = spellings(distinctive).union((value.strip("\n") for value in distinctive), issued) - {""}
        short = {value for value in values if len(value) < MIN_SECRET_LENGTH}
        self._short = [re.compile(pattern) for pattern in encoded(map(as_whole_word, sorted(short)))]
        others = sorted(encoded(value for value in values - short if "\n" not in value), key=len, reverse=True)
        self._phrases = list(filter(_SEPARATOR.search, others))
        self._words = [value for value in others if not _SEPARATOR.search(value)]
        self._indexes: list[_ValueIndex] = []
        for width in 8, 4:
            indexed = frozenset(word for word in self._words if len(word) >= 2 * width - 1)
            if indexed and len(self._words) > _MAX_UNINDEXED:
                self._indexes.append(_ValueIndex(indexed, width))
                self._words = [word for word in self._words if word not in indexed]

    def without_phrases(self, block: bytes) -> bytes:
        """Hide the secrets that have a space, a quote or another character that usually ends a value."""
        for phrase in self._phrases:
            block = block.replace(phrase, _HIDDEN)
        return block

    def find(self, block: bytes, budget: LogBudget) -> tuple[bytes, list[_Span]]:
        """Return a block and the spans of the secrets in it. If they are too many, they are replaced at once."""
        count_by_value = {value: block.count(value) for value in (*self._phrases, *self._words) if value in block}
        short = budget.matches(self._short, block, LOOKUP)
        indexed = [index.spans(block, budget) for index in self._indexes]
        if short is not None and None not in indexed and budget.spend(sum(count_by_value.values()) * LOOKUP):
            spans = [*occurrences(count_by_value, block), *(match.span() for match in short)]
            return block, [*spans, *(span for found in indexed for span in found or ())]
        budget.require(sum(count_by_value.values()) * STEP // 2)
        block = self.without_phrases(block)
        for index, found in zip(self._indexes, indexed, strict=True):
            if found is None or (found and (found := index.spans(block, budget)) is None):
                block = index.without_possible_values(block, budget)
            else:
                block = hide_spans(block, found)
        for value in count_by_value:
            block = block.replace(value, _HIDDEN)
        for pattern in self._short:
            budget.require(cost_of_scan(pattern, block, REPLACEMENT))
            block = pattern.sub(_HIDDEN, block)
        return block, []


known_values = lru_cache(maxsize=1)(KnownValues)  # all logs of a run have the same secrets


class _ValueIndex:
    """Reads a block as integers of `width` bytes. One of them lies within the first `2 * width - 1` bytes of each value."""

    def __init__(self, values: frozenset[bytes], width: int) -> None:
        self._values = values
        self._width = width
        self._format: Literal["Q", "I"] = "Q" if width == 8 else "I"
        self._extents_by_piece: dict[int, set[_Span]] = {}
        """The start and the end of the values that have a piece, relative to that piece."""
        for offset in range(width):
            pieces = self._pieces(b"".join([value[offset : offset + width] for value in values]))
            for piece, value in zip(pieces, values, strict=True):
                self._extents_by_piece.setdefault(piece, set()).add((-offset, len(value) - offset))
        alphabet = set(b"".join(values))
        self._only_alphabet = bytes(ord("x" if byte in alphabet else " ") for byte in range(256))
        self._possible_value = re.compile(b"(%bx*)" % (b"x" * min(map(len, values))))

    def _pieces(self, text: bytes) -> memoryview[int]:
        return memoryview(text)[: len(text) - len(text) % self._width].cast(self._format)

    def without_possible_values(self, block: bytes, budget: LogBudget) -> bytes:
        """Hide each word that consists of the characters of the values, and is as long as one of them."""
        parts = self._possible_value.split(block.translate(self._only_alphabet))
        budget.require(len(parts) * STEP)
        positions = accumulate(map(len, parts), initial=0)
        return _HIDDEN.join([block[start:end] for start, end in zip(positions, positions, strict=True)])

    def spans(self, block: bytes, budget: LogBudget) -> list[_Span] | None:
        """Return the spans of the values, or None if too many places resemble one."""
        extents = list(map(self._extents_by_piece.get, self._pieces(block)))
        hits = list(filter(None, extents))
        if not budget.spare(sum(map(len, hits)) * 2 * LOOKUP):
            return None
        places = zip(compress(count(0, self._width), extents), hits, strict=True)
        candidates = ((position + start, position + end) for position, found in places for start, end in found)
        return [(start, end) for start, end in candidates if start >= 0 and block[start:end] in self._values]


def encoded(texts: Iterable[str]) -> list[bytes]:
    return [_NOT_IN_A_LOG.sub("?", text).encode("utf-8", "surrogateescape") for text in texts]
