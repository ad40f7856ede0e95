"""Schedules the operations on the keys that the `register` workload deletes.

A client's operations are divided into cycles. The first operation of a cycle writes a new key. The last two read a key and
delete it::

    cycle 0                       cycle 1                       cycle 2
    write d0 ... read, delete d0  write d1 ... read, delete d1  write d2 ... (d2 is deleted some cycles later)

A client thus nearly always has a key that was written before the next fault, and will be deleted during it. The read shows
that the deleting replica had the value. Each key has one write, one delete and one client, so it is cheap to check however many
operations time out, and no later write hides its return.
"""

from __future__ import annotations

from typing import NamedTuple

from rashomon.faults.randomness import random_share_for
from rashomon.harness.history.functions import DELETE

_STEPS = 3
_MAX_BEFORE_FIRST_DELETE = 14
"""The number of other operations in the first cycle is limited, so that even rare deletes begin before the first fault."""
_LATE_EVERY = 3
"""One in this many keys is deleted in a later cycle, when its value may have reached a snapshot."""
_DELAYS = (1, 3, 10)
"""The delays of such deletes, in multiples of `_LATE_EVERY` cycles. Each client has one delay."""


class DeletionStep(NamedTuple):
    f: str
    cycle: int
    """The cycle in which the key is written."""


def deletion_step(seed: int, client: int, number: int, other_operations: int) -> DeletionStep | None:
    """Return the step that is operation `number` of a client, or None if that is one of a cycle's `other_operations`."""
    length = _STEPS + other_operations
    # The first cycle is shortened, so that deletes begin early and clients do not delete in step with each other.
    skippable = min(other_operations, _MAX_BEFORE_FIRST_DELETE)
    skipped = other_operations - skippable + int(random_share_for(seed, "first delete", client) * (skippable + 1))
    cycle, position = divmod(number + skipped, length) if number else (0, 0)
    if position == 0:
        return DeletionStep("write", cycle)
    if cycle % _LATE_EVERY == _LATE_EVERY - 1:
        cycle -= _LATE_EVERY * _DELAYS[(seed + client) % len(_DELAYS)]
    if position < length - 2 or cycle < 0:
        return None
    return DeletionStep("read" if position == length - 2 else DELETE, cycle)
