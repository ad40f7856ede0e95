"""A heuristic for isolation levels that ignore real time, used if there are too many unordered pairs of writes to try
them all.

The heuristic assumes a call and a return time for each transaction, which fixes the order of most writes. An order of
the writes that satisfies the level under these extra constraints also satisfies the level without them. A failed search
proves nothing, but it identifies a few transactions whose times are relaxed for the next attempt.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from rashomon.checking.checkers.isolation.edges import Times
from rashomon.checking.checkers.isolation.registers import Registers
from rashomon.checking.checkers.isolation.transactions import APPEND, NOWHERE, WRITE, Flags, TransactionHistory

_DEFAULT_DURATION = 64
"""How many rows an assumed call or return lies from the transaction's own row, in a history without times.

This applies only if the transaction has no predecessor or no successor in its process.
"""
_MAX_EARLY_READS = 0.01
"""The assumed times are rejected if they make more than this fraction of reads return before the write that they read
is called.
"""


def initial_times(history: TransactionHistory) -> Times:
    """Return the call and return times to assume first: the recorded times, converted to ranks.

    If the history has no times, a transaction is assumed to last from the previous to the next row of the same process.
    """
    if history.has_times:
        return Times(history.called, history.returned).ranks()
    row = np.argsort(np.argsort(history.called, kind="stable"))
    called, returned = row - _DEFAULT_DURATION, row + _DEFAULT_DURATION
    order = np.lexsort((row, history.process))
    is_same_process = history.process[order[1:]] == history.process[order[:-1]]
    earlier, later = order[:-1][is_same_process], order[1:][is_same_process]
    called[later], returned[earlier] = row[earlier], row[later]
    return Times(called, np.where(history.returned < 0, -1, returned))


def are_plausible(times: Times, registers: Registers) -> bool:
    """Return whether the assumed times agree with almost all reads, so that few reads return before their value is
    written.

    This is usually false if the rows of a history are not in chronological order.
    """
    transaction = registers.history.step_transaction
    has_source = registers.source != NOWHERE
    readers, writers = transaction[registers.reads[has_source]], transaction[registers.source[has_source]]
    return int((times.returned[readers] < times.called[writers]).sum()) <= _MAX_EARLY_READS * len(readers)


def with_stale_reads(history: TransactionHistory, times: Times) -> Times:
    """Return times in which read-only transactions may be arbitrarily stale, as on a lagging replica."""
    return times._replace(called=np.where(_is_read_only(history), times.called.min(), times.called))


def relax(history: TransactionHistory, times: Times, conflicts: Sequence[Sequence[int]], margin: int) -> Times:
    """Return times in which the writing transactions of each conflict are concurrent with each other.

    Their intervals are also extended by `margin` at both ends.
    """
    called, returned = times.called.copy(), times.returned.copy()
    is_read_only = _is_read_only(history)
    for conflict in conflicts:
        if writers := [member for member in conflict if not is_read_only[member]]:
            end = max(times.called[writers].max(), times.returned[writers].max())
            called[writers] = np.minimum(called[writers], times.called[writers].min() - margin)
            returned[writers] = np.maximum(returned[writers], end + margin)
    return Times(called, np.where(times.returned < 0, -1, returned))


def _is_read_only(history: TransactionHistory) -> Flags:
    is_read_only = np.ones(len(history), np.bool_)
    is_read_only[history.step_transaction[history.has_kind(APPEND, WRITE)]] = False
    return is_read_only
