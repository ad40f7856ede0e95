"""Finds the final reads in the history of a run. `rashomon.harness.runs.final_reads` sends them, and records these events:

note FINAL_READS    the clients have stopped, and new clients read what the cluster has kept
REPEATING           an acknowledged write is missing, so the reads of its key are repeated
LAST_ROUND          it is still missing, and there is no more reason to wait: the reads are repeated a last time
FOUND_AGAIN         no write is missing any more
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rashomon.harness.history.events import FINAL_READS, HARNESS, Event

REPEATING: Final = "repeating final reads"
LAST_ROUND: Final = "last round of final reads"
FOUND_AGAIN: Final = "missing writes found"

_EVENTS_AT_ONCE = 2_000


def final_reads_begin(history: Sequence[Event]) -> int | None:
    """Return the position of the note that the final reads begin, or None if the run has no final reads."""
    for end in range(len(history), 0, -_EVENTS_AT_ONCE):
        begin = max(0, end - _EVENTS_AT_ONCE)
        for position, event in enumerate(history[begin:end], begin):
            if event.get("process") == HARNESS and event.get("value") == FINAL_READS:
                return position
    return None


def harness_events(history: Sequence[Event], begin: int) -> dict[str, int]:
    """Return the position of the last event of the harness from `begin` on, for each `f`."""
    events = enumerate(history[begin:], begin)
    return {event["f"]: position for position, event in events if event.get("process") == HARNESS and "f" in event}


def were_cut_short(history: Sequence[Event], begin: int) -> bool:
    """Return whether the run ended while it was still waiting for missing writes to appear."""
    recorded = harness_events(history, begin)
    return REPEATING in recorded and LAST_ROUND not in recorded and FOUND_AGAIN not in recorded
