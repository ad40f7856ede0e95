"""A schedule of a register's clusters by one sort, changed only where a failed compare-and-set needs it.

This is the first attempt of `failed_cas`, which says what a schedule is. It takes a third of the time of the sweep there, and
succeeds for nearly every history of a working register.

Each chain begins as late as it can: when its first operation returns. If the register surely holds a value of a forward chain
then, it begins right before that chain:

    write 1          |==|                 1 begins in gap 6
    write 2    |============|             2 would begin in gap 13, but the register holds 1 from 6 to 17: so in gap 6, before 1
    read -> 1                  |==|
               0     3  6   13    17

The register may now hold the value that a failed cas expected during all of its interval. Then something else begins before
the cas returns: the next cluster of the chain; if there is none, a chain that was to begin later, or a write that nobody saw.
It should not take away the other value that another failed cas found. If nothing will do, the attempt has failed.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from heapq import heappop, heappush
from itertools import accumulate

from rashomon.harness.checkers.models.register.clusters import (
    Chain,
    FailedCas,
    RegisterHistory,
    ValueCluster,
)
from rashomon.harness.history.operations import NEVER

_MOST_CHAINS = 100
"""How many later chains are considered for one failed cas."""

_Place = tuple[float, bool, int, Chain]
"""The gap in which a chain begins, whether it is forward (it comes last in its gap), its number, and the chain."""


def late_schedule(history: RegisterHistory) -> list[tuple[float, ValueCluster]] | None:
    """Return the gap in which each cluster begins, in order; None if the attempt has failed. The result must be verified."""
    return _LateSchedule(history).find()


class _LateSchedule:
    def __init__(self, history: RegisterHistory) -> None:
        self._places = _latest_places(history)
        self._begins: dict[ValueCluster, float] = {}
        self._budget = history.budget
        self._failed_cas: defaultdict[ValueCluster, list[FailedCas]] = defaultdict(list)
        """By the cluster of the value that they expected, in the order of their calls."""
        self._first_returns: dict[ValueCluster, list[int]] = {}
        """By the same clusters, the first return of the last failed cas, of the last two, and so on."""
        for failed in history.failed_cas:
            self._failed_cas[failed.cluster].append(failed)
        self._unseen_writes = sorted(
            (cluster for cluster in history.cluster_of.values() if not cluster.happened and not cluster.is_cas),
            key=lambda cluster: cluster.began,
            reverse=True,
        )
        """The one called first is last."""
        self._impossible: list[tuple[int, FailedCas]] = []
        """A heap of failed cas, by their returns, whose expected value is there during all of their intervals."""
        end = NEVER
        for gap, _, _, chain in history.budget.checking(reversed(self._places)):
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
        return [(begins[cluster], cluster) for _, _, _, chain in self._places for cluster in chain.clusters]

    def _add_impossible(self, cluster: ValueCluster, begin: float, end: float) -> None:
        """Add the failed cas that could not have failed if the value that they expected, the cluster's, is there so long."""
        for failed in self._failed_cas.get(cluster, ()):
            if begin <= failed.call and failed.returned < end:
                heappush(self._impossible, (failed.returned, failed))

    def _covers(self, cluster: ValueCluster, begin: float, end: float) -> bool:
        """Whether some cas could not have failed if the value that it expected, the cluster's, was there from begin to end."""
        failed_cas = self._failed_cas.get(cluster)
        if failed_cas is None:
            return False
        if cluster not in self._first_returns:
            returns = (failed.returned for failed in reversed(failed_cas))
            self._first_returns[cluster] = list(accumulate(returns, min))
        called_later = len(failed_cas) - bisect_left(failed_cas, begin, key=lambda failed: failed.call)
        return called_later > 0 and self._first_returns[cluster][called_later - 1] < end

    def _make_possible(self, failed: FailedCas) -> bool:
        """Let something else begin before the cas returns. Return False if nothing can."""
        self._budget.check()
        cluster, gap, begins = failed.cluster, failed.returned, self._begins
        chain = cluster.chain
        assert chain is not None
        place = bisect_left(self._places, (begins[chain.head], chain.is_forward, chain.number))
        successor = cluster.successor
        if successor is not None:
            if begins[successor] > gap:
                if successor.begins_after >= gap:
                    return False
                # Nothing else can follow. Other failed cas that this makes impossible return later, and come next.
                begins[successor] = gap
                self._add_impossible(successor, gap, self._end_of(successor, place))
            return True
        end = self._begin_of(place + 1)
        if end <= gap:
            return True
        if chain.last_call >= gap:
            return False
        if end < NEVER:
            following = self._places[place + 1][3]
            if self._begin_early(following.head, place + 1, gap):
                self._places[place + 1] = (gap, following.is_forward, following.number, following)
                return True
        for later in range(place + 2, min(place + _MOST_CHAINS, len(self._places))):
            other = self._places[later][3]
            if other.last_call < gap and self._can_move(later, gap, end):
                moved = (gap, False, other.number, other)
                self._places[place + 1 : later + 1] = [moved, *self._places[place + 1 : later]]
                begins.update(dict.fromkeys(other.clusters, gap))
                return True
        if self._unseen_writes and self._unseen_writes[-1].began < gap:
            write = self._unseen_writes.pop()
            if not self._covers(write, gap, end):
                self._places.insert(place + 1, (gap, False, -write.began, Chain([write], -write.began)))
                begins[write] = gap
                return True
        return False

    def _begin_early(self, cluster: ValueCluster, place: int, gap: float) -> bool:
        """Let the cluster, of the chain at `place`, begin in the gap and end as before. Return False if it can't."""
        if cluster.begins_after >= gap or self._covers(cluster, gap, self._end_of(cluster, place)):
            return False
        self._begins[cluster] = gap
        return True

    def _end_of(self, cluster: ValueCluster, place: int) -> float:
        return self._begin_of(place + 1) if cluster.successor is None else self._begins[cluster.successor]

    def _begin_of(self, place: int) -> float:
        return self._places[place][0] if place < len(self._places) else NEVER

    def _can_move(self, later: int, gap: float, end: float) -> bool:
        """Whether the chain at `later` can last from the gap to `end` instead, without harm to failed cas."""
        before, last = self._places[later - 1][3].clusters[-1], self._places[later][3].clusters[-1]
        return not self._covers(last, gap, end) and not self._covers(
            before, self._begins[before], self._begin_of(later + 1)
        )


def _latest_places(history: RegisterHistory) -> list[_Place]:
    """Return the places of all chains, in order, if each begins as late as it can."""
    forward, begins = history.forward, [chain.first_return for chain in history.forward]
    places: list[_Place] = []
    for chain in history.chains:
        gap = chain.first_return
        if not chain.is_forward:
            before = bisect_left(begins, gap) - 1
            if before >= 0 and gap <= forward[before].last_call:
                gap = begins[before]
        places.append((gap, chain.is_forward, chain.number, chain))
    places.sort()
    return places
