"""Limits the work that the copy of a log spends on secrets.

The work is counted, not timed, so a log gives the same copy on every machine. The costs are nanoseconds on a slow one.
A fixed number of passes over each block is free. All work that depends on the content is paid from one of two allowances:

- Optional work finds the exact places of secrets. Without it, a line is hidden from its first possible secret on.
- Required work finds the possible secrets. Without it, all lines of the block are hidden.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import islice

MATCH = 3000
"""The cost of examining one match of a pattern."""
LOOKUP = 1000
"""The cost of a match that needs no further pattern, or of looking up what an equal line has had."""
SETTING = 20_000
"""The cost of deciding whether a new name, or a name with a new value, is secret."""
STEP = 150
"""The cost of one step of a simple loop, such as that over the lines of a block."""
REPLACEMENT = 300
"""The cost of a match that a pattern replaces by a constant."""
_ATTEMPT = 50
"""The cost of trying a pattern where its first word occurs, even if it does not match."""
_ATTEMPT_IN_LONG_WORD = 500
"""In `passpasspass`, each attempt reads the rest of the word again."""
_TEXT_BYTE = 500
_SCRIPT_BYTE = 6000
_LONG_LINE_BYTES = 2000
"""Some patterns take quadratic time, which shows in longer lines."""
_INITIAL = 5_000_000
_FOR_EACH_BYTE = 8
_REQUIRED_FOR_EACH_BYTE = 22
_RESERVED_FOR_EACH_BYTE = 18
"""The part of the allowance for required work that `spare` leaves."""
_SAMPLE_BYTES = 256
_SAMPLE_PERIOD = 16_411
_BEGINNING = re.compile(rb"(?:[^\\(\[{.?*+]|\\\W)*(?:\[\w+\])?")
"""Matches the literal at the beginning of a pattern, and a choice of letters after it."""
_REST_OF_LONG_WORD = rb"(?=([\w.\x80-\xff-]{40})?)"


class OverBudget(Exception):
    """A block of a log cannot be searched within the budget."""


class LogBudget:
    def __init__(self) -> None:
        self._for_optional = _INITIAL
        self._for_required = _INITIAL
        self._reserved = 0

    def add_block(self, size: int) -> None:
        self._for_optional += size * _FOR_EACH_BYTE
        self._for_required += size * _REQUIRED_FOR_EACH_BYTE
        self._reserved = size * _RESERVED_FOR_EACH_BYTE

    def spend(self, cost: int) -> bool:
        """Subtract the cost of optional work, unless it is too high. Returns whether the work may be done."""
        is_affordable = cost <= self._for_optional
        if is_affordable:
            self._for_optional -= cost
        return is_affordable

    def require(self, cost: int) -> None:
        """Subtract the cost of required work. Raises `OverBudget`."""
        if cost > self._for_required:
            raise OverBudget
        self._for_required -= cost

    def spare(self, cost: int) -> bool:
        """Subtract the cost of work that has a cheaper substitute, if enough remains for the required work."""
        is_affordable = cost <= max(0, self._for_required - self._reserved)
        if is_affordable:
            self._for_required -= cost
        return is_affordable

    def scan(self, patterns: Iterable[re.Pattern[bytes]], text: bytes) -> Iterator[re.Match[bytes]]:
        """Yield the matches of patterns that begin with a literal. Raises `OverBudget`."""
        for pattern in patterns:
            self.require(cost_of_scan(pattern, text))
            yield from pattern.finditer(text)

    def matches(self, patterns: Iterable[re.Pattern[bytes]], text: bytes, cost: int) -> list[re.Match[bytes]] | None:
        """Return the `affordable` matches of a `scan`."""
        return self.affordable(self.scan(patterns, text), cost)

    def affordable(self, matches: Iterable[re.Match[bytes]], cost: int) -> list[re.Match[bytes]] | None:
        """Return all matches, or None if the allowance for optional work does not cover the `cost` of each."""
        affordable = list(islice(matches, self._for_optional // cost + 1))
        if self.spend(len(affordable) * cost):
            return affordable
        self.spend(len(affordable) * STEP)
        return None


def cost_of_scan(pattern: re.Pattern[bytes], text: bytes, attempt: int = _ATTEMPT) -> int:
    """Return the cost of trying a pattern wherever the literal at its beginning occurs, as estimated from a sample."""
    beginning = _beginning_of(pattern)
    sample = b"".join([text[start : start + _SAMPLE_BYTES] for start in range(0, len(text), _SAMPLE_PERIOD)])
    rests = beginning.findall(sample)
    in_long_words = len(rests) - rests.count(b"")
    return (len(rests) * attempt + in_long_words * _ATTEMPT_IN_LONG_WORD) * len(text) // max(len(sample), 1)


@lru_cache(maxsize=256)
def _beginning_of(pattern: re.Pattern[bytes]) -> re.Pattern[bytes]:
    """Return a pattern for the places at which another one is tried. Its group is empty, except in a long word."""
    return re.compile(_BEGINNING.findall(pattern.pattern)[0] + _REST_OF_LONG_WORD)


def cost_of_parsing(size: int, *, is_script: bool) -> int:
    """Return the cost of redacting a line with `size` bytes."""
    return SETTING + size * (_SCRIPT_BYTE if is_script else _TEXT_BYTE) * (1 + size // _LONG_LINE_BYTES)
