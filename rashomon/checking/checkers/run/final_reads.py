"""Finds the final reads in the history of a run.

`rashomon.harness.engine.recovery.final_reads` sends these reads, and records the following events:

    note FINAL_READS    the workload has stopped, and new clients read the data that the cluster has kept
    REPEATING           an acknowledged write is missing, so the reads of its key are repeated
    LAST_ROUND          the write is still missing and the wait is over, so the reads are repeated one last time
    STOPPED_WAITING     the wait ends before `recovery_seconds`, because a search has already confirmed such a loss
    FOUND_AGAIN         all missing writes have appeared
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rashomon.checking.history.events import FINAL_READS, HARNESS, Event
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import TRANSACTION

REPEATING: Final = "repeating final reads"
LAST_ROUND: Final = "last round of final reads"
STOPPED_WAITING: Final = "stopped waiting for missing writes"
FOUND_AGAIN: Final = "missing writes found"

_EVENTS_AT_ONCE = 2_000


def final_reads_begin(history: Sequence[Event]) -> int | None:
    """Return the position in the history where the final reads begin, or None if the run has no final reads."""
    for end in range(len(history), 0, -_EVENTS_AT_ONCE):
        begin = max(0, end - _EVENTS_AT_ONCE)
        for position, event in enumerate(history[begin:end], begin):
            if event.get("process") == HARNESS and event.get("value") == FINAL_READS:
                return position
    return None


def final_reads_position(history: Sequence[Event]) -> float:
    """Return `final_reads_begin`, or infinity if the run has no final reads."""
    position = final_reads_begin(history)
    return float("inf") if position is None else position


def harness_events(history: Sequence[Event], begin: int) -> dict[str, int]:
    """Return the position of the last harness event of each kind (`f`), considering only the events from `begin` onward."""
    events = enumerate(history[begin:], begin)
    return {event["f"]: position for position, event in events if event.get("process") == HARNESS and "f" in event}


def client_bugs_by_key(history: Sequence[Event], begin: int) -> dict[str, str]:
    """Return the error for each key whose last final read on some replica failed in the client's own code.

    Such a replica may have returned a write that all other replicas are missing.
    """
    last_errors: dict[tuple[str, str | None], str] = {}
    for event in history[begin:]:
        if event.get("type") != "invoke" and "key" in event:
            for key in [step[1] for step in event["value"]] if event["f"] == TRANSACTION else [event["key"]]:
                last_errors[key, event.get("replica")] = str(event.get("error") or "")
    return {
        key: error for (key, _), error in last_errors.items() if error and OperationError.parse(error).may_be_client_bug
    }


def describe_doubt(key: str, client_bug: str | None, holders: Sequence[str] = ()) -> str:
    """Explain why a write cannot be declared lost, although the final reads miss it on every replica that responded.

    `holders` lists the replicas that had the write and then stopped responding.
    """
    if client_bug:
        reason = f"one of these reads ended with an error in the client's own code ({client_bug}): fix the client"
    elif holders:
        reason = (
            f"{', '.join(holders)} had the write and then stopped responding, so the write may still exist: "
            "raise `recovery_seconds`"
        )
    else:
        reason = (
            "the reads stopped before `recovery_seconds` had passed, so the write may only be delayed: "
            "run the campaign again"
        )
    return f"the final reads miss an acknowledged write to {key}, but {reason}"


def were_cut_short(history: Sequence[Event], begin: int) -> bool:
    """Return whether the run ended while it was still waiting for missing writes to appear."""
    recorded = harness_events(history, begin)
    return REPEATING in recorded and LAST_ROUND not in recorded and FOUND_AGAIN not in recorded
