"""Builds a schedule of a register's clusters by sorting, and repairs it where a failed compare-and-set requires.

`failed_cas` defines schedules, and tries this algorithm first. It takes a third of the time of the sweep in that
module, and succeeds for nearly every history of a correct register.

Each chain begins as late as possible, when its first operation returns. If the register certainly holds a value of a
forward chain at that time, the chain instead begins directly before that forward chain:

    write 1          |==|                 1 begins in gap 6
    write 2    |============|             2 would begin in gap 13, but the register holds 1 from 6 to 17,
    read -> 1                  |==|       so 2 begins in gap 6, before 1
               0     3  6   13    17

In this schedule, the register may hold the expected value of a failed cas throughout the interval of that cas. The
repair makes another cluster begin before the cas returns. It uses the next cluster of the chain or, if there is none, a
chain that was scheduled later or a write whose value was never seen. A repair should not make another failed cas
impossible. If no repair works, the algorithm gives up.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from heapq import heappop, heappush
from itertools import accumulate

from rashomon.checking.checkers.models.register.clusters import (
    Chain,
    FailedCas,
    RegisterHistory,
    ValueCluster,
)
from rashomon.checking.history.operations import NEVER

_MAX_CHAINS = 100
"""The maximum number of later chains that the repair of one failed cas considers."""

_Slot = tuple[float, bool, int, Chain]
"""The slot of a chain in the schedule: the gap in which it begins, whether it is forward, its number, and the chain
itself. A forward chain sorts last within its gap.
"""


def late_schedule(history: RegisterHistory) -> list[tuple[float, ValueCluster]] | None:
    """Return the register's clusters in order, each with the event position just before which it begins.

    Returns None if no schedule was found that allows every failed cas. The caller must verify the result.
    """
    return _LateSchedule(history).find()


class _LateSchedule:
    def __init__(self, history: RegisterHistory) -> None:
        self._slots = _latest_slots(history)
        self._begins: dict[ValueCluster, float] = {}
        self._budget = history.budget
        self._failed_cas: defaultdict[ValueCluster, list[FailedCas]] = defaultdict(list)
        """The failed cas operations in the order of invocation, grouped by the cluster of their expected value."""
        self._first_returns: dict[ValueCluster, list[int]] = {}
        """For each cluster, item i is the earliest return among the last i + 1 failed cas operations that expected its
        value.
        """
        for failed in history.failed_cas:
            self._failed_cas[failed.cluster].append(failed)
        self._unseen_writes = sorted(
            (cluster for cluster in history.cluster_by_value.values() if not cluster.happened and not cluster.is_cas),
            key=lambda cluster: cluster.began,
            reverse=True,
        )
        """The indeterminate writes whose value was never seen, the most recently invoked first."""
        self._impossible: list[tuple[int, FailedCas]] = []
        """The failed cas operations that need a repair, because the register holds their expected value throughout
        their interval. This is a heap, ordered by return.
        """
        end = NEVER
        for gap, _, _, chain in history.budget.checking(reversed(self._slots)):
            for cluster in reversed(chain.clusters):
                begin = gap if cluster is chain.head else min(end, max(gap, cluster.begins_before))
                self._begins[cluster] = begin
                if cluster in self._failed_cas:
                    self._add_impossible(cluster, begin, end)
                end = begin

    def find(self) -> list[tuple[float, ValueCluster]] | None:
        while self._impossible:
            if not self._make_possible(heappop(self._impossible)[1]):
                return None
        begins = self._begins
        return [(begins[cluster], cluster) for _, _, _, chain in self._slots for cluster in chain.clusters]

    def _add_impossible(self, cluster: ValueCluster, begin: float, end: float) -> None:
        """Queue a repair for each failed cas that could not have failed if the cluster lasted from `begin` to `end`."""
        for failed in self._failed_cas.get(cluster, ()):
            if begin <= failed.call and failed.returned < end:
                heappush(self._impossible, (failed.returned, failed))

    def _covers(self, cluster: ValueCluster, begin: float, end: float) -> bool:
        """Return whether some failed cas could not have failed if the cluster lasted from `begin` to `end`."""
        failed_cas = self._failed_cas.get(cluster)
        if failed_cas is None:
            return False
        if cluster not in self._first_returns:
            returns = (failed.returned for failed in reversed(failed_cas))
            self._first_returns[cluster] = list(accumulate(returns, min))
        called_later = len(failed_cas) - bisect_left(failed_cas, begin, key=lambda failed: failed.call)
        return called_later > 0 and self._first_returns[cluster][called_later - 1] < end

    def _make_possible(self, failed: FailedCas) -> bool:
        """Repair the schedule so that another cluster begins before the failed cas returns. Returns False if none can."""
        self._budget.check()
        cluster = failed.cluster
        gap = failed.returned
        begins = self._begins
        chain = cluster.chain
        assert chain is not None
        index = bisect_left(self._slots, (begins[chain.head], chain.is_forward, chain.number))
        successor = cluster.successor
        if successor is not None:
            if begins[successor] > gap:
                if successor.begins_after >= gap:
                    return False
                # Only the successor can come next. Any failed cas that this move makes impossible returns later, and is
                # repaired later.
                begins[successor] = gap
                self._add_impossible(successor, gap, self._end_of(successor, index))
            return True
        end = self._begin_of(index + 1)
        if end <= gap:
            return True
        if chain.last_call >= gap:
            return False
        if end < NEVER:
            following = self._slots[index + 1][3]
            if self._begin_early(following.head, index + 1, gap):
                self._slots[index + 1] = (gap, following.is_forward, following.number, following)
                return True
        for later in range(index + 2, min(index + _MAX_CHAINS, len(self._slots))):
            other = self._slots[later][3]
            if other.last_call < gap and self._can_move(later, gap, end):
                moved = (gap, False, other.number, other)
                self._slots[index + 1 : later + 1] = [moved, *self._slots[index + 1 : later]]
                begins.update(dict.fromkeys(other.clusters, gap))
                return True
        if self._unseen_writes and self._unseen_writes[-1].began < gap:
            write = self._unseen_writes.pop()
            if not self._covers(write, gap, end):
                self._slots.insert(index + 1, (gap, False, -write.began, Chain([write], -write.began)))
                begins[write] = gap
                return True
        return False

    def _begin_early(self, cluster: ValueCluster, index: int, gap: float) -> bool:
        """Move the start of a cluster to the earlier `gap`, leaving its end unchanged. Returns False if that is
        impossible.

        `index` is the index of the cluster's chain in the schedule.
        """
        if cluster.begins_after >= gap or self._covers(cluster, gap, self._end_of(cluster, index)):
            return False
        self._begins[cluster] = gap
        return True

    def _end_of(self, cluster: ValueCluster, index: int) -> float:
        return self._begin_of(index + 1) if cluster.successor is None else self._begins[cluster.successor]

    def _begin_of(self, index: int) -> float:
        return self._slots[index][0] if index < len(self._slots) else NEVER

    def _can_move(self, later: int, gap: float, end: float) -> bool:
        """Return whether the chain at index `later` can be moved to the interval from `gap` to `end`. The move is not
        allowed if the register would then hold the expected value of a failed cas for the whole duration of that cas.
        """
        before, last = self._slots[later - 1][3].clusters[-1], self._slots[later][3].clusters[-1]
        return not self._covers(last, gap, end) and not self._covers(
            before, self._begins[before], self._begin_of(later + 1)
        )


def _latest_slots(history: RegisterHistory) -> list[_Slot]:
    """Return the slots of all chains in order, with each chain beginning as late as possible."""
    forward = history.forward
    begins = [chain.first_return for chain in history.forward]
    slots: list[_Slot] = []
    for chain in history.chains:
        gap = chain.first_return
        if not chain.is_forward:
            before = bisect_left(begins, gap) - 1
            if before >= 0 and gap <= forward[before].last_call:
                gap = begins[before]
        slots.append((gap, chain.is_forward, chain.number, chain))
    slots.sort()
    return slots
