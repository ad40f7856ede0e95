"""Uses times as a heuristic for models that ignore real time, in histories with too many unordered writes to try all pairs.

An order of the writes that satisfies a model together with additional time constraints also satisfies the model alone, so any
times may be assumed when searching for such an order. A failed search proves nothing. It points to a few transactions, whose
times are then relaxed for the next attempt.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from rashomon.harness.checkers.isolation.edges import Times
from rashomon.harness.checkers.isolation.registers import Registers
from rashomon.harness.checkers.isolation.transactions import APPEND, NOWHERE, WRITE, Flags, TransactionHistory

_DEFAULT_DURATION = 64
"""The assumed duration of a transaction in rows, if the history has no times and no row of the same process bounds it."""
_MAX_EARLY_READS = 0.01
"""The maximum fraction of reads that return before their value is written, for assumed times to count as plausible."""


def initial_times(history: TransactionHistory) -> Times:
    """Return the real times as ranks. Without times, a transaction spans the rows between its neighbors in its process."""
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
    """Return whether few reads contradict the assumed times. Many do if the rows of a history are not in chronological
    order.
    """
    transaction, has_source = registers.history.step_transaction, registers.source != NOWHERE
    readers, writers = transaction[registers.reads[has_source]], transaction[registers.source[has_source]]
    return int((times.returned[readers] < times.called[writers]).sum()) <= _MAX_EARLY_READS * len(readers)


def with_stale_reads(history: TransactionHistory, times: Times) -> Times:
    """Return times in which read-only transactions may be arbitrarily stale, as on a lagging replica."""
    return times._replace(called=np.where(_is_read_only(history), times.called.min(), times.called))


def relax(history: TransactionHistory, times: Times, conflicts: Sequence[Sequence[int]], margin: int) -> Times:
    """Return times in which the writers in each conflict overlap each other and `margin` events on both sides."""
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
    is_read_only[history.step_transaction[np.isin(history.step_kind, (APPEND, WRITE))]] = False
    return is_read_only
