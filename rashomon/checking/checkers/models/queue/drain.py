"""Decides what the final dequeues prove about a queue that may deliver its elements late, twice or in any order.

One empty result proves nothing there: the replica may be behind, or an element may be awaiting its redelivery.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import cached_property

from rashomon.checking.checkers.run.final_reads import final_reads_position
from rashomon.checking.checkers.run.lost_operations import MIN_FINAL_READS
from rashomon.checking.checkers.single_pass import KeyHistory, split_by_key
from rashomon.checking.history.events import Event
from rashomon.checking.history.operation_errors import OperationError, is_connect_failure
from rashomon.checking.history.operations import HistoryOperation, end_of, in_call_order, pair_events
from rashomon.checking.history.values import canonical
from rashomon.common.text import join_names


class Drain:
    """The end of one queue. `final_reads` is the position in the history at which the final dequeues begin."""

    def __init__(self, history: KeyHistory, final_reads: float) -> None:
        self._history = history
        self._final_reads = final_reads
        self._successes = [dequeue for dequeue in history.ok("dequeue") if dequeue.began > final_reads]
        self._serving = {dequeue.replica for dequeue in self._successes}

    @cached_property
    def missing(self) -> list[HistoryOperation]:
        """The acknowledged enqueues whose element no dequeue has returned."""
        returned = {canonical(dequeue.result) for dequeue in self._history.ok("dequeue")}
        return [enqueue for enqueue in self._history.ok("enqueue") if canonical(enqueue.value) not in returned]

    @cached_property
    def _unknown_dequeues(self) -> list[HistoryOperation]:
        return [dequeue for dequeue in self._history.possible("dequeue") if dequeue.type == "info"]

    @cached_property
    def possible_takers(self) -> list[HistoryOperation]:
        """The dequeues with an unknown outcome. Each may have taken one element, at any later time.

        The drain asks every replica again and again while an element is missing. The errors of a standby, and those after
        the queue was empty, would therefore excuse any loss, and are left out.
        """
        emptied = min(map(end_of, self.empty_results), default=math.inf)
        return [
            dequeue
            for dequeue in self._unknown_dequeues
            if dequeue.began < emptied and not self._is_at_standby(dequeue)
        ]

    def _is_at_standby(self, dequeue: HistoryOperation) -> bool:
        """Return whether a final dequeue went to a replica that has served none."""
        return dequeue.began > self._final_reads and dequeue.replica not in self._serving

    @cached_property
    def doubtful_takers(self) -> list[HistoryOperation]:
        """The other dequeues with an unknown outcome, except for a standby's listed refusals."""
        counted = {dequeue.began for dequeue in self.possible_takers}
        return [
            dequeue
            for dequeue in self._unknown_dequeues
            if dequeue.began not in counted
            and not (self._is_at_standby(dequeue) and OperationError.parse(dequeue.error or "").is_listed_refusal)
        ]

    @property
    def shortfall(self) -> int:
        """The number of missing elements beyond the `possible_takers`."""
        return max(0, len(self.missing) - len(self.possible_takers))

    @cached_property
    def empty_results(self) -> list[HistoryOperation]:
        """The final dequeues that began after the last element was returned."""
        last = max((end_of(dequeue) for dequeue in self._successes if dequeue.result is not None), default=-1.0)
        return [dequeue for dequeue in self._successes if dequeue.began > last]

    @property
    def is_complete(self) -> bool:
        """Whether each replica that serves dequeues has found the queue empty in the end."""
        replicas = {dequeue.replica for dequeue in self.empty_results}
        return len(self.empty_results) >= MIN_FINAL_READS and replicas == self._serving

    @property
    def doubt(self) -> str | None:
        """Why the missing elements may still exist, or None."""
        if not self.is_complete:
            return "the queue was not drained on every replica"
        attempts = in_call_order([*self._history.operations, *self._history.failed])
        last_by_replica = {attempt.replica: attempt for attempt in attempts if attempt.replica}
        silent = sorted(replica for replica, attempt in last_by_replica.items() if _has_no_response(attempt))
        return f"{join_names(silent)} did not respond in the end" if silent else None


def _has_no_response(attempt: HistoryOperation) -> bool:
    return is_connect_failure(attempt.error) or OperationError.parse(attempt.error or "").is_network_error


def unfinished_queues(history: Sequence[Event]) -> set[str]:
    """Return the queues from which more final dequeues may get a missing element."""
    final_reads = final_reads_position(history)
    drains = {queue.key: Drain(queue, final_reads) for queue in split_by_key(pair_events(history))}
    return {key for key, drain in drains.items() if drain.shortfall or (drain.missing and not drain.is_complete)}
