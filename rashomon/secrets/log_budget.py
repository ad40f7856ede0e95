"""Limits the work that the copy of a log spends on finding the exact places of secrets.

The work is counted, not timed, so a log gives the same copy on every machine. The costs are nanoseconds on a slow one.
"""

from __future__ import annotations

MATCH = 3000
"""The cost of examining one match of a pattern."""
LOOKUP = 1000
"""The cost of a match that needs no further pattern, or of looking up what an equal line has had."""
SETTING = 20_000
"""The cost of deciding whether a new name, or a name with a new value, is secret."""
_TEXT_BYTE = 500
_SCRIPT_BYTE = 6000
_LONG_LINE_BYTES = 2000
"""Some patterns take quadratic time, which shows in longer lines."""
_INITIAL = 5_000_000
_FOR_EACH_BYTE = 8


class LogBudget:
    def __init__(self) -> None:
        self.remaining = _INITIAL

    def add_block(self, size: int) -> None:
        self.remaining += size * _FOR_EACH_BYTE

    def spend(self, cost: int) -> bool:
        """Subtract a cost, unless it is too high. Returns whether the work may be done."""
        is_affordable = cost <= self.remaining
        if is_affordable:
            self.remaining -= cost
        return is_affordable


def cost_of_parsing(size: int, *, is_script: bool) -> int:
    """Return the cost of redacting a line with `size` bytes."""
    return SETTING + size * (_SCRIPT_BYTE if is_script else _TEXT_BYTE) * (1 + size // _LONG_LINE_BYTES)
