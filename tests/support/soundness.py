"""How many random histories a test compares with brute force. `make test-soundness` raises it with `RASHOMON_SOUNDNESS`."""

from __future__ import annotations

import os

REQUESTED_COUNT = os.environ.get("RASHOMON_SOUNDNESS")


def history_count(otherwise: int, at_most: int | None = None) -> int:
    """Return how many histories to compare: `RASHOMON_SOUNDNESS`, at most `at_most`; `otherwise` if it isn't set."""
    if REQUESTED_COUNT is None:
        return otherwise
    return int(REQUESTED_COUNT) if at_most is None else min(int(REQUESTED_COUNT), at_most)


def report(name: str, compared: int, explained: int) -> None:
    """Print a line about a test that passed, which `make test-soundness` shows."""
    print(f"soundness: {name}: {compared:,} histories, {explained:,} of them explained, 0 wrong")
