"""Checks a lock in O(n log n) if every owner is named and has one operation in flight at a time.

An acquire and the next release by the same owner form a *hold*. The owner certainly has the lock from the return of the
acquire to the invocation of the release. These intervals order the holds, and thereby all operations: acquire, release,
acquire, release. Each operation in this sequence must take effect after its own invocation and those of its
predecessors, and before its own return and those of its successors.

    ann: acquire         |==|
    bob: acquire              |=======|                  bob must wait for ann's release, but that is
    ann: release                            |==|         invoked after he got the lock: not linearizable
                         0  3 5       13    19 22

Indeterminate and rejected operations are handled as follows:

- An indeterminate release either ended a hold that must have ended, or had no effect. The release that was invoked
  first is used first.
- If an indeterminate release was invoked before its owner certainly had the lock, it may have ended the hold at any
  time. The position of that hold in the sequence is then uncertain, and a contradiction that depends on it becomes
  `Undecided`.
- An indeterminate acquire that was never released can only be the last hold, where it explains why later acquires were
  rejected. The acquire that was invoked first is the best choice.
- A rejected acquire must see the lock held. Releases are therefore placed as late as possible and acquires as early as
  possible, which leaves the lock free for the shortest time.
- A rejected release must see the lock free, or held by another owner. If that is false in this sequence but could be
  true in another, the algorithm raises `Undecided`.

The algorithm also raises `Undecided` if an owner is unnamed or has concurrent operations, or if only the release of an
indeterminate acquire could explain the history.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm, ModelAlgorithms
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import NEVER, HistoryOperation, begin_of, calls_of, end_of, successes_of
from rashomon.checking.history.values import canonical


@dataclass(slots=True, eq=False)
class _Hold:
    """A period in which one owner holds the lock, from an acquire to the matching release."""

    acquire: HistoryOperation
    release: HistoryOperation | None = None

    def is_certain(self) -> bool:
        """Return whether this hold has a certain position in the order of holders. That is the case if the lock was
        never released, or if the acquire returned before the release was invoked.
        """
        return end_of(self.acquire) < (NEVER if self.release is None else self.release.began)


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    lock = _Lock(operations, budget)
    try:
        return lock.linearize()
    except Contradiction as contradiction:
        if lock.may_have_another_hold:
            raise Undecided(
                f"the verdict depends on whether the lock was released after an indeterminate acquire: {contradiction}"
            ) from None
        contradiction.is_minimal &= not lock.may_be_released_in(contradiction.operations)
        raise


class _Lock:
    """The history of one lock."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.rejected = [operation for operation in operations if operation.result is False]
        self.successful_by_owner: defaultdict[Hashable, list[HistoryOperation]] = defaultdict(list)
        """The successful acquires and releases of each owner."""
        self.indeterminate_releases: defaultdict[Hashable, list[HistoryOperation]] = defaultdict(list)
        """The indeterminate releases of each owner, the most recently invoked first."""
        self.indeterminate_acquires: list[HistoryOperation] = []
        for operation in budget.checking(operations):
            if operation.value is None:
                raise Undecided("an owner has no name")
            owner = canonical(operation.value)
            if operation.result is False:
                continue
            if operation.type == "ok":
                successful = self.successful_by_owner[owner]
                if successful and end_of(successful[-1]) > operation.began:
                    raise Undecided("an owner had two concurrent operations")
                successful.append(operation)
            elif operation.f == "acquire":
                self.indeterminate_acquires.append(operation)
            else:
                self.indeterminate_releases[owner].insert(0, operation)
        self.may_have_another_hold = any(map(self._may_be_released, self.indeterminate_acquires))
        """Whether an indeterminate acquire may have been released, which would add a hold that this algorithm does not
        consider.
        """
        self.sequence: list[HistoryOperation] = []
        """The acquires and releases that took effect, in linearization order."""
        self.owner_after: list[Hashable] = [None]
        """`owner_after[i]` is the owner of the lock after the first `i` operations of `sequence`, or None if the lock
        is free.
        """

    def _may_be_released(self, indeterminate: HistoryOperation) -> bool:
        owner = canonical(indeterminate.value)
        successful = self.successful_by_owner.get(owner)
        return owner in self.indeterminate_releases or (
            successful is not None and end_of(successful[-1]) > indeterminate.began
        )

    def may_be_released_in(self, proof: Sequence[HistoryOperation]) -> bool:
        """Return whether an indeterminate release could end a hold that has no release within the proof."""
        successful = [operation for operation in successes_of(proof) if operation.result is not False]
        released = {canonical(operation.value) for operation in calls_of(successful, "release")}
        acquired = {canonical(operation.value) for operation in calls_of(successful, "acquire")}
        return not (acquired - released).isdisjoint(self.indeterminate_releases)

    def linearize(self) -> list[HistoryOperation]:
        self.budget.check()
        holds = sorted(
            (hold for owner in self.successful_by_owner for hold in self._holds(owner)),
            key=lambda hold: end_of(hold.acquire),
        )
        self._release_all(holds)
        self._check_fencing_tokens(holds)
        certain = [hold for hold in holds if hold.is_certain()]
        earliest, latest = self._windows(certain)
        if len(certain) == len(holds):
            return self._with_rejected(earliest, latest, NEVER)
        try:
            earliest, latest = self._windows(holds)
        except Contradiction as contradiction:
            raise Undecided(f"an indeterminate release makes the order of holders uncertain: {contradiction}") from None
        uncertain_from = min(hold.acquire.began for hold in holds if not hold.is_certain())
        return self._with_rejected(earliest, latest, uncertain_from)

    def _holds(self, owner: Hashable) -> list[_Hold]:
        holds: list[_Hold] = []
        for operation in self.successful_by_owner[owner]:
            if operation.f == "acquire":
                if holds and holds[-1].release is None:
                    self._use_indeterminate_release(holds[-1], operation)
                holds.append(_Hold(operation))
            elif holds and holds[-1].release is None:
                holds[-1].release = operation
            else:
                owned = self.successful_by_owner[owner]
                proof = owned[: owned.index(operation) + 1]
                raise Contradiction("released without holding", proof[-3:])
        return holds

    def _unused_releases_of(self, hold: _Hold) -> list[HistoryOperation]:
        """Return the indeterminate releases of the hold's owner that are still unused, the most recently invoked first."""
        return self.indeterminate_releases.get(canonical(hold.acquire.value), [])

    def _use_indeterminate_release(self, hold: _Hold, next_acquire: HistoryOperation) -> None:
        """End a hold with an indeterminate release that was invoked before `next_acquire` returned.

        Raises `Contradiction` if there is no such release.
        """
        indeterminate = self._unused_releases_of(hold)
        if not indeterminate or indeterminate[-1].began > end_of(next_acquire):
            raise Contradiction("two holders", [hold.acquire, next_acquire])
        hold.release = indeterminate.pop()

    def _release_all(self, holds: Sequence[_Hold]) -> None:
        """End each hold that has no release with an indeterminate release by the same owner.

        Only the last hold may remain unreleased. If an earlier hold cannot be ended, raises `Contradiction` or
        `Undecided`.
        """
        if holds and holds[-1].release is None and (indeterminate := self._unused_releases_of(holds[-1])):
            holds[-1].release = indeterminate.pop()
        for hold, next_hold in pairwise(holds):
            if hold.release is not None:
                continue
            releases = self._unused_releases_of(next_hold) if next_hold.release is None else [next_hold.release]
            if releases and max(next_hold.acquire.began, releases[-1].began) < end_of(hold.acquire):
                raise Undecided("it is uncertain which of two owners held the lock last")
            self._use_indeterminate_release(hold, next_hold.acquire)

    def _arrange(self, holds: Sequence[_Hold]) -> None:
        """Build `sequence` from these holds. If the lock is free at the end, append the first indeterminate acquire."""
        self.sequence = []
        self.owner_after = [None]
        for hold in self.budget.checking(holds):
            self._append(hold.acquire, canonical(hold.acquire.value))
            if hold.release is not None:
                self._append(hold.release, None)
        if self.owner_after[-1] is None and self.indeterminate_acquires:
            self._append(self.indeterminate_acquires[0], canonical(self.indeterminate_acquires[0].value))

    def _append(self, operation: HistoryOperation, owner: Hashable) -> None:
        self.sequence.append(operation)
        self.owner_after.append(owner)

    def _check_fencing_tokens(self, holds: Sequence[_Hold]) -> None:
        greatest: HistoryOperation | None = None
        for hold in holds:
            acquire = hold.acquire
            if acquire.result is None or acquire.result is True:
                continue
            if greatest is not None and acquire.result <= greatest.result:
                if not hold.is_certain():
                    raise Undecided("it is uncertain which of two fencing tokens was issued first")
                raise Contradiction("a later fencing token isn't greater", [acquire, greatest])
            greatest = acquire

    def _windows(self, holds: Sequence[_Hold]) -> tuple[list[int], list[float]]:
        """Build the sequence of these holds, and return the earliest and the latest time at which each operation can
        take effect.

        The earliest time is the last invocation among the operation and its predecessors. The latest time is the first
        return among the operation and its successors. Raises `Contradiction` if the interval of an operation is empty.
        """
        self._arrange(holds)
        earliest = list(accumulate(map(begin_of, self.sequence), max))
        latest = list(accumulate(map(end_of, reversed(self.sequence)), min))[::-1]
        for index, (since, until) in enumerate(zip(earliest, latest, strict=True)):
            if until < since:
                raise self._two_holders(index, since, until)
        return earliest, latest

    def _with_rejected(
        self, earliest: Sequence[int], latest: Sequence[float], uncertain_from: float
    ) -> list[HistoryOperation]:
        """Return the sequence with each rejected operation inserted at a position that explains the rejection.

        From the event position `uncertain_from` on, the holds may have had a different order.
        """
        gaps: list[float] = []
        """`gaps[i]` is the position of the event just before which `sequence[i]` takes effect."""
        for index, until in enumerate(latest):
            gap: float = earliest[index] + 1
            if self.owner_after[index + 1] is None:
                next_call = earliest[index + 1] if index + 1 < len(earliest) else NEVER
                gap = max(gap, min(until, next_call + 1))
            gaps.append(max(gap, gaps[-1] if gaps else 0))
        entries = [(index, 0, 0, operation) for index, operation in enumerate(self.sequence, start=1)]
        for operation in self.rejected:
            first = bisect_left(gaps, operation.began + 1)
            last = bisect_right(gaps, end_of(operation))
            chosen = next((index for index in range(first, last + 1) if self._explains(index, operation)), None)
            if chosen is None:
                raise self._wrongly_rejected(operation, first, earliest, latest, uncertain_from)
            entries.append((chosen, 1, operation.began, operation))
        entries.sort(key=lambda entry: entry[:3])
        return [operation for _, _, _, operation in entries]

    def _explains(self, index: int, rejected: HistoryOperation) -> bool:
        """Return whether the lock would reject the operation after the first `index` operations of the sequence."""
        owner = self.owner_after[index]
        return owner is not None if rejected.f == "acquire" else owner != canonical(rejected.value)

    def _wrongly_rejected(
        self,
        rejected: HistoryOperation,
        index: int,
        earliest: Sequence[int],
        latest: Sequence[float],
        uncertain_from: float,
    ) -> Exception:
        """Return the exception for a rejection that the sequence does not explain.

        It is a `Contradiction` if the lock certainly did not change hands during the operation, and `Undecided`
        otherwise.
        """
        before = latest[index - 1] if index else -1
        after = earliest[index] if index < len(earliest) else NEVER
        if uncertain_from < end_of(rejected) or before > rejected.began or after < end_of(rejected):
            return Undecided("the state of the lock during a rejected operation is uncertain")
        around = self.sequence[max(0, index - (2 if rejected.f == "acquire" else 1)) : index + 1]
        if rejected.f == "acquire":
            indeterminate = [
                operation for operation in self.indeterminate_acquires if operation.began < end_of(rejected)
            ]
            return Contradiction(
                "an acquire was rejected although the lock was free", [rejected, *around, *indeterminate[:1]]
            )
        indeterminate = self.indeterminate_releases.get(canonical(rejected.value), [])
        if indeterminate and indeterminate[-1].began < end_of(rejected):
            return Undecided("an indeterminate release may have freed the lock earlier")
        return Contradiction("the holder's release was rejected", [rejected, *around])

    def _two_holders(self, index: int, since: int, until: float) -> Contradiction:
        """Build the proof that two holds overlap.

        It consists of the operation that returned too early, the operation that was invoked too late, and the rest of
        their holds.
        """
        early = next(operation for operation in self.sequence[index:] if operation.ended == until)
        late = next(operation for operation in self.sequence[: index + 1] if operation.began == since)
        proof = {early, late}
        for operation in (early, late):
            position = self.sequence.index(operation)
            proof.add(self.sequence[position - 1 if self.owner_after[position + 1] is None else position])
            if self.owner_after[position + 1] is not None and position + 1 < len(self.sequence):
                proof.add(self.sequence[position + 1])
        return Contradiction("two holders", proof)


class LockAlgorithms(ModelAlgorithms[Model]):
    fast = FastAlgorithm(linearize)
