"""Derives from the history of one lock when each client certainly held it, and when it may have held it.

    acquire |=====|                    |=====| release
                  |--------------------|            certainly held, but no longer than the lease
            |--------------------------------|      possibly held

A lease counts from the invocation of its `acquire`, because the system cannot have started it earlier. A delay in the
network or in the client therefore only shortens the time in which the lock is certainly held.

All bounds are positions in the history, like `HistoryOperation.began`.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from rashomon.checking.checkers.models.lock.terms import owner_in, terms_in
from rashomon.checking.history.operations import HistoryOperation, begin_of, calls_of, end_of, grouped, unrejected
from rashomon.checking.history.values import canonical

Item = TypeVar("Item")


class SuffixMinimum(Generic[Item]):
    """Finds the item with the lowest `rank` among those whose `position` exceeds a bound, in logarithmic time."""

    def __init__(self, items: Iterable[Item], position: Callable[[Item], float], rank: Callable[[Item], float]) -> None:
        ordered = sorted(items, key=position)
        self._positions = list(map(position, ordered))
        self._lowest_two: list[list[Item]] = [[]]
        for item in reversed(ordered):
            self._lowest_two.append(sorted([item, *self._lowest_two[-1]], key=rank)[:2])
        self._lowest_two.reverse()

    def after(self, bound: float, other_than: Item | None = None) -> Item | None:
        lowest = self._lowest_two[bisect_right(self._positions, bound)]
        return next((item for item in lowest if item is not other_than), None)


@dataclass(eq=False)
class Grant:
    """An `acquire` that got the lock."""

    acquire: HistoryOperation
    witness: HistoryOperation
    """The operation whose result proves the grant: the acquire, or a release if the outcome of the acquire is unknown."""
    held_until: float
    """The earliest position at which the lock can have become free again."""
    first_release: HistoryOperation | None
    """The release that begins at `held_until`. None if the lease ends first, or if there is no release."""
    confirmed_release: HistoryOperation | None
    """The first release whose result shows that the owner no longer has the lock."""
    successor: Grant | None = None
    """The first grant to be acknowledged, among those that cannot have been over before this one."""

    @property
    def held_from(self) -> float:
        return end_of(self.witness)

    def overlaps(self, other: Grant) -> bool:
        """Return whether neither grant can have been over before the other took effect."""
        return self.held_from < other.held_until and other.held_from < self.held_until

    @property
    def ended_by(self) -> HistoryOperation | None:
        """The first operation whose completion proves that the grant is over."""
        proofs = [self.confirmed_release]
        if self.successor is not None and not self.overlaps(self.successor):
            proofs.append(self.successor.witness)
        return min(filter(None, proofs), key=end_of, default=None)


def owner_of(operation: HistoryOperation) -> Hashable:
    return canonical(owner_in(operation.value))


def is_granted(operation: HistoryOperation) -> bool:
    return may_be_granted(operation) and operation.type == "ok"


def may_be_granted(operation: HistoryOperation) -> bool:
    return operation.f == "acquire" and operation.type != "fail" and operation.result is not False


def expiry_ns(acquire: HistoryOperation) -> int | None:
    """Return the earliest time at which the lease of an `acquire` may expire, or None if it has no lease."""
    seconds = terms_in(acquire.value).guaranteed_seconds
    return None if math.isinf(seconds) else acquire.call_ns + round(seconds * 1e9)


def split_by_owner(operations: Iterable[HistoryOperation]) -> list[list[HistoryOperation]]:
    """Return the operations of each owner, without those that failed."""
    return list(grouped((operation for operation in operations if operation.type != "fail"), owner_of).values())


def find_grants(operations: Sequence[HistoryOperation]) -> dict[HistoryOperation, Grant]:
    """Map each `acquire` on one key that certainly got the lock to its grant."""
    completions = sorted((done.return_ns, end_of(done)) for done in operations if done.return_ns is not None)

    def expiry_position(acquire: HistoryOperation) -> float:
        if (time := expiry_ns(acquire)) is None:
            return math.inf
        earlier = bisect_left(completions, (time,))
        return completions[earlier - 1][1] + 0.5 if earlier else acquire.began

    grants = {}
    for owned in split_by_owner(operations):
        if not (acquires := list(filter(may_be_granted, owned))):
            continue
        releases = calls_of(owned, "release")
        possible = SuffixMinimum(unrejected(owned, "release"), end_of, begin_of)
        confirmed = SuffixMinimum([release for release in releases if release.result is not None], begin_of, end_of)
        if len(acquires) == 1 and (unknown := acquires[0]).type == "info":
            freed = next((done for done in releases if done.result is True and done.began > unknown.began), None)
            if freed is not None:
                grants[unknown] = Grant(unknown, freed, freed.began, freed, freed)
        for acquire in filter(is_granted, acquires):
            release = possible.after(acquire.began)
            expiry = expiry_ns(acquire)
            if release is not None and expiry is not None and expiry <= release.call_ns:
                release = None
            until = max(acquire.began, expiry_position(acquire) if release is None else release.began)
            grants[acquire] = Grant(acquire, acquire, until, release, confirmed.after(end_of(acquire)))
    successors = SuffixMinimum(grants.values(), lambda grant: grant.held_until, lambda grant: grant.held_from)
    for grant in grants.values():
        grant.successor = successors.after(grant.held_from, other_than=grant)
    return grants
