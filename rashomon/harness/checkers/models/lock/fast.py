"""Locks whose owners are named and do one thing at a time: decided in O(n log n), with crashed operations.

An acquire and the next release of the same owner are a HOLD. From the return of the acquire to the call of the release the
owner surely has the lock. This puts the holds in order, and so all operations: acquire, release, acquire, release. An operation
takes effect after its own call and the calls of all operations before it in this sequence, and before its own return and the
returns of all operations after it.

    ann: acquire         |==|
    bob: acquire              |=======|                  bob must wait for ann's release,
    ann: release                            |==|         called after he had the lock: not linearizable
                         0  3 5       13    19 22

- A crashed release released a hold that must have ended, or had no effect. The one called first is used first.
- If it was called before the owner surely had the lock, it may have ended the hold at any time. So the place of the hold is not
  certain, and a contradiction that needs this place is `Undecided`.
- A crashed acquire that was never released can only be the last hold: it explains why later acquires were refused. The one
  called first is the best choice.
- A refused acquire saw the lock held. So releases take effect as late as possible, and acquires as early as possible, which
  leaves the lock free for the shortest time.
- A refused release saw the lock free, or held by another owner. If that is not so in this sequence, but may be in another one,
  the algorithm is `Undecided`.

It is also `Undecided` for owners without a name or with concurrent operations, and if the history can only be explained by the
release of a crashed acquire.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of
from rashomon.harness.history.values import canonical


@dataclass(slots=True, eq=False)
class _Hold:
    """A time in which one owner has the lock."""

    acquire: HistoryOperation
    release: HistoryOperation | None = None

    def is_certain(self) -> bool:
        """Return whether the lock is surely held at some moment. Only then is the place in the sequence certain."""
        return end_of(self.acquire) < (NEVER if self.release is None else self.release.began)


def decide(operations: Sequence[HistoryOperation], budget: Budget) -> Decision:
    """Decide a lock that is free at first. Raises `Stopped`."""
    return to_decision(lambda: linearize(operations, budget))


def linearize(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    lock = _Lock(operations, budget)
    try:
        return lock.linearize()
    except Contradiction as contradiction:
        if lock.may_have_another_hold:
            raise Undecided(f"whether a crashed acquire was released decides: {contradiction}") from None
        contradiction.is_minimal &= not lock.may_be_released_in(contradiction.operations)
        raise


class _Lock:
    """The history of one lock."""

    def __init__(self, operations: Sequence[HistoryOperation], budget: Budget) -> None:
        self.budget = budget
        self.refused = [one for one in operations if one.result is False]
        self.of_owner: defaultdict[Hashable, list[HistoryOperation]] = defaultdict(list)
        """By owner: successful operations."""
        self.crashed_releases: defaultdict[Hashable, list[HistoryOperation]] = defaultdict(list)
        """By owner: the last call first."""
        self.crashed_acquires: list[HistoryOperation] = []
        for operation in budget.checking(operations):
            if operation.value is None:
                raise Undecided("an owner has no name")
            owner = canonical(operation.value)
            if operation.result is False:
                continue
            if operation.type == "ok":
                known = self.of_owner[owner]
                if known and end_of(known[-1]) > operation.began:
                    raise Undecided("an owner had two operations open at once")
                known.append(operation)
            elif operation.f == "acquire":
                self.crashed_acquires.append(operation)
            else:
                self.crashed_releases[owner].insert(0, operation)
        self.may_have_another_hold = any(map(self._may_be_released, self.crashed_acquires))
        """Whether a crashed acquire may have been released."""
        self.sequence: list[HistoryOperation] = []
        """Acquires and releases that took effect, in order."""
        self.owner_after: list[Hashable] = [None]
        """By number of operations done in the sequence: the owner who has the lock, or None."""

    def _may_be_released(self, crashed: HistoryOperation) -> bool:
        owner = canonical(crashed.value)
        known = self.of_owner.get(owner)
        return owner in self.crashed_releases or (known is not None and end_of(known[-1]) > crashed.began)

    def may_be_released_in(self, proof: Sequence[HistoryOperation]) -> bool:
        """Return whether a crashed release may end a hold of the proof: one without its own release."""
        successful = [one for one in proof if one.type == "ok" and one.result is not False]
        released = {canonical(one.value) for one in successful if one.f == "release"}
        acquired = {canonical(one.value) for one in successful if one.f == "acquire"}
        return not (acquired - released).isdisjoint(self.crashed_releases)

    def linearize(self) -> list[HistoryOperation]:
        self.budget.check()
        holds = sorted(
            (hold for owner in self.of_owner for hold in self._holds(owner)), key=lambda h: end_of(h.acquire)
        )
        self._release_all(holds)
        self._check_fencing_tokens(holds)
        certain = [hold for hold in holds if hold.is_certain()]
        earliest, latest = self._windows(certain)
        if len(certain) == len(holds):
            return self._with_refused(earliest, latest, NEVER)
        try:
            earliest, latest = self._windows(holds)
        except Contradiction as contradiction:
            raise Undecided(f"a crashed release leaves open who came first: {contradiction}") from None
        uncertain_from = min(hold.acquire.began for hold in holds if not hold.is_certain())
        return self._with_refused(earliest, latest, uncertain_from)

    def _holds(self, owner: Hashable) -> list[_Hold]:
        holds: list[_Hold] = []
        for operation in self.of_owner[owner]:
            if operation.f == "acquire":
                if holds and holds[-1].release is None:
                    self._use_crashed_release(holds[-1], operation)
                holds.append(_Hold(operation))
            elif holds and holds[-1].release is None:
                holds[-1].release = operation
            else:
                proof = [operation] if not holds else self.of_owner[owner][: self.of_owner[owner].index(operation) + 1]
                raise Contradiction("released without holding", proof[-3:], is_minimal=True)
        return holds

    def _crashed_releases_of(self, hold: _Hold) -> list[HistoryOperation]:
        """Return those of its owner that end no other hold, the last call first."""
        return self.crashed_releases.get(canonical(hold.acquire.value), [])

    def _use_crashed_release(self, hold: _Hold, next_acquire: HistoryOperation) -> None:
        """Let a crashed release end a hold that must have ended before the next acquire returned."""
        crashed = self._crashed_releases_of(hold)
        if not crashed or crashed[-1].began > end_of(next_acquire):
            raise Contradiction("two holders", [hold.acquire, next_acquire], is_minimal=True)
        hold.release = crashed.pop()

    def _release_all(self, holds: Sequence[_Hold]) -> None:
        """Let crashed releases end the holds that lack a release. The last one needs none, but may have one all the same."""
        if holds and holds[-1].release is None and (crashed := self._crashed_releases_of(holds[-1])):
            holds[-1].release = crashed.pop()
        for hold, next_hold in pairwise(holds):
            if hold.release is not None:
                continue
            next_may_be_first = next_hold.release is None or next_hold.release.type == "info"
            if next_may_be_first and next_hold.acquire.began < end_of(hold.acquire):
                raise Undecided("who of two held the lock last is not certain")
            self._use_crashed_release(hold, next_hold.acquire)

    def _arrange(self, holds: Sequence[_Hold]) -> None:
        """Set the sequence to these holds, and a crashed acquire at the end if the lock is free then."""
        self.sequence, self.owner_after = [], [None]
        for hold in self.budget.checking(holds):
            self._append(hold.acquire, canonical(hold.acquire.value))
            if hold.release is not None:
                self._append(hold.release, None)
        if self.owner_after[-1] is None and self.crashed_acquires:
            self._append(self.crashed_acquires[0], canonical(self.crashed_acquires[0].value))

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
                    raise Undecided("the order of two fencing tokens is not certain")
                raise Contradiction("a later fencing token isn't greater", [acquire, greatest], is_minimal=True)
            greatest = acquire

    def _windows(self, holds: Sequence[_Hold]) -> tuple[list[int], list[float]]:
        """For each place in the sequence of these holds, return the last call up to it, and the first return from it on.

        Raises `Contradiction` if a place has no moment at which it can take effect.
        """
        self._arrange(holds)
        earliest: list[int] = []
        for operation in self.sequence:
            earliest.append(max(operation.began, earliest[-1] if earliest else -1))
        latest: list[float] = []
        for operation in reversed(self.sequence):
            latest.append(min(end_of(operation), latest[-1] if latest else NEVER))
        latest.reverse()
        for place, (since, until) in enumerate(zip(earliest, latest, strict=True)):
            if until < since:
                raise self._two_holders(place, since, until)
        return earliest, latest

    def _with_refused(
        self, earliest: Sequence[int], latest: Sequence[float], uncertain_from: float
    ) -> list[HistoryOperation]:
        """Return the sequence with the refused operations, each at a moment that explains its refusal.

        From the event at `uncertain_from` on, the holds may have had another order.
        """
        gaps: list[float] = []
        """Each operation of the sequence takes effect just before the event at this position."""
        for place, until in enumerate(latest):
            gap: float = earliest[place] + 1
            if self.owner_after[place + 1] is None:
                next_call = earliest[place + 1] if place + 1 < len(earliest) else NEVER
                gap = max(gap, min(until, next_call + 1))
            gaps.append(max(gap, gaps[-1] if gaps else 0))
        entries = [(place, 0, 0, operation) for place, operation in enumerate(self.sequence, start=1)]
        for operation in self.refused:
            first, last = bisect_left(gaps, operation.began + 1), bisect_right(gaps, end_of(operation))
            fitting = next((place for place in range(first, last + 1) if self._explains(place, operation)), None)
            if fitting is None:
                raise self._wrongly_refused(operation, first, earliest, latest, uncertain_from)
            entries.append((fitting, 1, operation.began, operation))
        entries.sort(key=lambda entry: entry[:3])
        return [operation for _, _, _, operation in entries]

    def _explains(self, place: int, refused: HistoryOperation) -> bool:
        """Return whether the operation is refused after so many operations of the sequence."""
        owner = self.owner_after[place]
        return owner is not None if refused.f == "acquire" else owner != canonical(refused.value)

    def _wrongly_refused(
        self,
        refused: HistoryOperation,
        place: int,
        earliest: Sequence[int],
        latest: Sequence[float],
        uncertain_from: float,
    ) -> Exception:
        """Return a `Contradiction` if the lock surely didn't change hands while the operation was open, else `Undecided`."""
        before = latest[place - 1] if place else -1
        after = earliest[place] if place < len(earliest) else NEVER
        if uncertain_from < end_of(refused) or before > refused.began or after < end_of(refused):
            return Undecided("when somebody was refused is not certain")
        around = self.sequence[max(0, place - (2 if refused.f == "acquire" else 1)) : place + 1]
        if refused.f == "acquire":
            crashed = [one for one in self.crashed_acquires if one.began < end_of(refused)]
            return Contradiction("refused while it was free", [refused, *around, *crashed[:1]], is_minimal=True)
        crashed = self.crashed_releases.get(canonical(refused.value), [])
        if crashed and crashed[-1].began < end_of(refused):
            return Undecided("a crashed release may have released the lock before")
        return Contradiction("refused to release what it held", [refused, *around], is_minimal=True)

    def _two_holders(self, place: int, since: int, until: float) -> Contradiction:
        """Prove it with the operation that returned too early, the one called too late, and the rest of their holds."""
        early = next(one for one in self.sequence[place:] if one.ended == until)
        late = next(one for one in self.sequence[: place + 1] if one.began == since)
        proof = {early, late}
        for one in (early, late):
            number = self.sequence.index(one)
            proof.add(self.sequence[number - 1 if self.owner_after[number + 1] is None else number])
            if self.owner_after[number + 1] is not None and number + 1 < len(self.sequence):
                proof.add(self.sequence[number + 1])
        return Contradiction("two holders", proof, is_minimal=True)
