"""Stores with one revision for all keys (the model `revisions`), decided in O(n log n), n including the size of all reads.

Every answer shows the revision of the store, and so the place of the operation in the order: the change that made this revision
comes first, then the operations that saw it. Only changes of unknown outcome have no place. They are needed where a revision is
missing, and where a key was read that nobody else can have changed:

    put a 1 -> 2         |==|
    put a 5 (unknown)       |===========>     revision 3: the read shows that it put 5
    put b 1 -> 4                |==|
    get a -> [5, 3, 4]               |==|

1. Two operations contradict each other if the one with the higher revision had returned before the other one was called, or if
   they disagree on a key: each answer says what its key held since a certain revision.
2. A missing revision has a DEADLINE: the first return of an operation with a higher one. If there are more missing revisions
   than unknown changes that were called before the deadline, there is no order. (With gaps, none has to be filled.)
3. The store is executed in the order of revisions. Each missing one is filled by an unknown change that was called before the
   deadline and fits what is read of its key next. A change that the next read needs goes first. If this ends with the last
   operation, it is the order that explains the history.
4. If no change is left for a revision, missing revisions and unknown changes are matched, which shows whether there are too few
   that fit. If there are enough, the changes that were used too early are spared in another attempt. After a few attempts the
   algorithm is undecided.

Contradictions hold whatever others may have changed, except where the sentence says that nobody did.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import product
from operator import itemgetter
from typing import NamedTuple

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.linearizable.decision import Contradiction, Decision, Undecided, to_decision
from rashomon.harness.checkers.models.revisions.model import Revisions, is_change, is_in_range, revision_of
from rashomon.harness.history.operations import HistoryOperation, end_of
from rashomon.harness.history.values import canonical

_ATTEMPTS = 10
_MISSING = 0
"""Instead of the revision of a key's last change: there is no such key."""
_PRESENT = -1
"""The same: there is such a key, its last change isn't known."""
_NOTHING = -2
"""The same: nothing is known of the key."""
_ANY: Hashable = ("any value",)


def decide(operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> Decision:
    """Decide a store. Undecided if it isn't found which changes of unknown outcome took effect. Raises `Stopped`."""
    return to_decision(lambda: linearize(operations, model, budget))


def linearize(operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> list[HistoryOperation]:
    """Return the operations in an order that explains them. Raises `Contradiction`, `Undecided`, `Stopped`."""
    history = _ObservedRevisions(operations, model, budget)
    history.compare_times()
    known = history.compare_contents()
    history.find_writers()
    if history.contradiction is not None:
        raise history.contradiction
    history.collect_claims()
    spared = {one: 1 for reading in history.readings.values() for one in history.writers[reading.key, reading.value]}
    for attempt in range(_ATTEMPTS):
        execution = _Execution(history, spared)
        if execution.run():
            return execution.order
        if not attempt:
            _Matching(history, known).find_contradiction()
        if not execution.used_too_early:
            break
        for one in execution.used_too_early:
            spared[one] = spared.get(one, 0) + 1
    raise Undecided("the changes of unknown outcome that fill the missing revisions were not found")


def written(operation: HistoryOperation) -> Hashable | None:
    """Return the value that the operation puts if it changes the store; None if it deletes the key."""
    if operation.f == "txn":
        return canonical(operation.value[2]) if operation.value[1] == "put" else None
    return canonical(operation.value)


def claim(operation: HistoryOperation) -> tuple[Hashable, int]:
    """Return what an acknowledged operation shows of its key right before it: the value, and the last change."""
    f, result = operation.f, operation.result
    if f == "get":
        return canonical(result[0]), result[1]
    if f == "delete":
        return _ANY, _PRESENT if result[0] else _MISSING
    if result[0]:
        return _ANY, operation.value[0]
    return canonical(result[1]), result[2]


@dataclass(frozen=True)
class _Reading:
    """A missing revision that was read: the key that it changed, the value, and the first operation that showed it."""

    key: str
    value: Hashable
    shown_by: HistoryOperation


class _ObservedRevisions:
    """What the answers of a store show, and the best contradiction among them."""

    def __init__(self, operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> None:
        self.model = model
        self.budget = budget
        self.contradiction: Contradiction | None = None
        self._end_of_contradiction: tuple[float, int] = (0, 0)
        self.unknown = [one for one in operations if one.type == "info" and one.f not in ("get", "range")]
        known = [(revision_of(one), not is_change(one), one.began, one) for one in operations if one.type == "ok"]
        known.sort(key=lambda entry: entry[:3])
        self.order = [entry[3] for entry in known]
        """The acknowledged operations."""
        self.revisions = [entry[0] for entry in known]
        self.changes: dict[int, HistoryOperation] = {}
        """The acknowledged changes, by revision."""
        for revision, only_read, _, one in known:
            if revision < model.first_revision + (not only_read):
                self.contradict("the store began at a later revision", one)
            elif not only_read and self.changes.setdefault(revision, one) is not one:
                self.contradict("two changes had one revision", self.changes[revision], one)
        self.first_returns: list[HistoryOperation] = list(self.order)
        """By place in `order`: the operation that returned first of this one and all later ones."""
        for place in range(len(self.order) - 2, -1, -1):
            self.first_returns[place] = min(self.order[place], self.first_returns[place + 1], key=end_of)
        self.readings: dict[int, _Reading] = {}
        """What was read of the missing revisions."""
        self.writers: dict[tuple[str, Hashable], list[HistoryOperation]] = defaultdict(list)
        """By key and value, and by key and `_ANY`: the unknown changes that may have put it."""
        for one in self.unknown:
            if written(one) is not None:
                self.writers[one.key, written(one)].append(one)
                self.writers[one.key, _ANY].append(one)
        self.calls: dict[tuple[str, bool], int] = {}
        """The first call of an unknown change, by key and whether the key was there afterwards."""
        for one in self.unknown:
            self.calls.setdefault((one.key, written(one) is not None), one.began)
        self._claims: dict[str, list[tuple[float, int]]] = defaultdict(list)
        """By key: when something is seen of it (by a change half a revision earlier), and the last change that is seen."""
        self._ranges: list[tuple[int, HistoryOperation]] = []
        keys = {one.key for one in operations if one.f != "range"}
        keys.update(key for one in self.order if one.f == "range" for key in one.result[0])
        self._keys = sorted(keys)

    def contradict(self, reason: str, *operations: HistoryOperation) -> None:
        """Keep the contradiction if it shows earlier than the one that is known, or at the same time by fewer operations."""
        end = (max(map(end_of, operations)), len(operations))
        if self.contradiction is None or end < self._end_of_contradiction:
            self.contradiction = Contradiction(reason, operations, is_minimal=True)
            self._end_of_contradiction = end

    def claims(self, one: HistoryOperation) -> Iterator[tuple[str, Hashable, int]]:
        """Yield what an acknowledged operation shows: key, value, and revision of the key's last change."""
        if one.f == "range":
            found = one.result[0]
            end = len(self._keys) if one.value is None else bisect_left(self._keys, one.value)
            for key in self._keys[bisect_left(self._keys, one.key) : end]:
                value, modified = found.get(key, (None, _MISSING))
                yield key, canonical(value), modified
        elif one.f != "put":
            yield one.key, *claim(one)

    def first_return(self, revision: int) -> HistoryOperation:
        """Return the operation that returned first of those that showed this revision or a higher one."""
        return self.first_returns[bisect_left(self.revisions, revision)]

    def compare_times(self) -> None:
        """Find operations that saw less than others that had returned before, and revisions that nobody can have made."""
        calls = sorted(one.began for one in self.unknown)
        missing, last = 0, self.model.first_revision
        for one, revision, first in zip(
            self.budget.checking(self.order), self.revisions, self.first_returns, strict=True
        ):
            if end_of(first) < one.began:
                self.contradict("it saw an older revision than an operation before it", first, one)
            if revision > last:
                missing += revision - last - (revision in self.changes)
                last = revision
            if not self.model.gaps and missing > bisect_left(calls, end_of(first)):
                self.contradict("nobody can have made a revision before this one", first)
                return

    def compare_contents(self) -> Mapping[str, Sequence[_Known]]:
        """Find operations that disagree on what a key held. Returns what is known of each key, in the order of revisions."""
        for one, revision in zip(self.budget.checking(self.order), self.revisions, strict=True):
            limit = revision - is_change(one)
            if one.f == "txn" and not one.result[0] and one.result[2] == one.value[0]:
                self.contradict("it was refused though the key had the expected revision", one)
            if one.f == "range" and not all(is_in_range(key, one) for key in one.result[0]):
                self.contradict("a key was found outside of the range", one)
            for key, value, modified in self.claims(one):
                if (modified == _MISSING and value not in (None, _ANY)) or (modified > 0 and value is None):
                    self.contradict("a key without a value has no revision", one)
                elif modified > 0:
                    self._add_reading(one, key, value, modified, limit)
        comparison = _Comparison(self)
        for one, revision in zip(self.budget.checking(self.order), self.revisions, strict=True):
            comparison.advance(revision - is_change(one))
            for key, _, modified in self.claims(one):
                comparison.compare(one, key, modified)
            if is_change(one):
                comparison.add(revision, one.key, written(one), one)
        return comparison.known

    def _add_reading(self, one: HistoryOperation, key: str, value: Hashable, modified: int, limit: int) -> None:
        if not self.model.first_revision < modified <= limit:
            self.contradict("a key was changed at an impossible revision", one)
            return
        change = self.changes.get(modified)
        if change is not None:
            if change.key != key or written(change) is None or value not in (_ANY, written(change)):
                self.contradict("another change had this revision", change, one)
            return
        reading = self.readings.setdefault(modified, _Reading(key, value, one))
        if reading.key != key or (_ANY not in (value, reading.value) and value != reading.value):
            self.contradict("two operations saw different changes at one revision", reading.shown_by, one)
        elif reading.value == _ANY != value or (reading.value == value and end_of(one) < end_of(reading.shown_by)):
            self.readings[modified] = _Reading(key, value, one)

    def find_writers(self) -> None:
        """Find values that were read and that nobody can have put."""
        readers: dict[tuple[str, Hashable], list[HistoryOperation]] = defaultdict(list)
        for revision, reading in sorted(self.readings.items()):
            what = reading.key, reading.value
            writers, reader = self.writers.get(what, []), reading.shown_by
            readers[what].append(reader)
            first = self.first_return(revision)
            if not writers or writers[0].began > end_of(reader):
                self.contradict("nobody can have put what was read", reader)
            elif writers[0].began > end_of(first):
                self.contradict("what was read was put too late for its revision", first, reader)
            elif len(readers[what]) == len(writers) + 1:
                self.contradict("what was put once had several revisions", *readers[what])

    def collect_claims(self) -> None:
        """Collect what `next_claim` returns."""
        for one, revision in zip(self.order, self.revisions, strict=True):
            if one.f == "range":
                self._ranges.append((revision, one))
            else:
                self._claims[one.key].append(
                    (revision - 0.5 * is_change(one), _NOTHING if one.f == "put" else claim(one)[1])
                )
        for revision, reading in self.readings.items():
            expected = {
                one.value[0] if one.f == "txn" else _NOTHING for one in self.writers[reading.key, reading.value]
            }
            insort(self._claims[reading.key], (revision - 0.5, expected.pop() if len(expected) == 1 else _NOTHING))

    def next_claim(self, key: str, revision: int) -> tuple[float, int]:
        """Return what the first operation after this revision shows of a key: when, and the revision of the last change."""
        claims = self._claims.get(key, [])
        place = bisect_left(claims, (revision, _NOTHING))
        found = claims[place] if place < len(claims) else (math.inf, _NOTHING)
        for place in range(bisect_left(self._ranges, revision, key=itemgetter(0)), len(self._ranges)):
            when, one = self._ranges[place]
            if when >= found[0]:
                break
            if is_in_range(key, one):
                return when, one.result[0].get(key, (None, _MISSING))[1]
        return found


class _Known(NamedTuple):
    """What is known of a key at one revision."""

    changed: int
    """The revision of its last change. If there is no such key, it wasn't there at this revision."""
    is_there: bool
    shown_by: HistoryOperation | None
    """Shows both. None: the key was never there."""
    seen_at: int
    """The last revision at which the key was seen like this, by `seen_by`."""
    seen_by: HistoryOperation | None


class _Comparison:
    """Compares what operations show of a key, revision by revision."""

    def __init__(self, history: _ObservedRevisions) -> None:
        self._history = history
        self._readings = sorted(history.readings, reverse=True)
        self._taken: list[tuple[int, HistoryOperation]] = []
        """The revisions so far whose changes are known, and the operations that show them."""
        first = history.model.first_revision
        self.known: dict[str, list[_Known]] = defaultdict(lambda: [_Known(first, False, None, first, None)])
        """What is known of each key, in the order of revisions."""

    def advance(self, revision: int) -> None:
        """Add the missing revisions that were read, up to this one."""
        while self._readings and self._readings[-1] <= revision:
            number = self._readings.pop()
            reading = self._history.readings[number]
            known = self.known[reading.key][-1]
            writers = self._history.writers[reading.key, reading.value]
            if writers and all(one.f == "txn" and one.value[0] and _is_past(one.value[0], known) for one in writers):
                self._contradict("what was read can't have been put any more", known.shown_by, reading.shown_by)
            self.add(number, reading.key, reading.value, reading.shown_by)

    def add(self, revision: int, key: str, value: Hashable | None, shown_by: HistoryOperation) -> None:
        """Add a change of the key."""
        self.known[key].append(_Known(revision, value is not None, shown_by, revision, shown_by))
        self._taken.append((revision, shown_by))

    def compare(self, one: HistoryOperation, key: str, modified: int) -> None:
        """Compare what an operation shows of a key with what is known."""
        known = self.known[key][-1]
        revision = revision_of(one) - is_change(one)
        if modified > 0:
            if _is_past(modified, known):
                self._contradict("a later change of the key was not seen", known.shown_by, one)
            elif modified == known.changed:
                self.known[key][-1] = known._replace(seen_at=revision, seen_by=one)
            return
        is_there = modified == _PRESENT
        if known.is_there is not is_there:
            self._look_for_change(one, known, self._history.calls.get((key, is_there), math.inf), revision)
        if not is_there:
            self.known[key].append(_Known(revision, False, one, revision, one))

    def _look_for_change(self, one: HistoryOperation, known: _Known, call: float, revision: int) -> None:
        """The key was put or deleted since it was last seen: by an unknown change, the first of which was called at `call`.

        The latest missing revision has the latest deadline.
        """
        if call > end_of(one):
            self._contradict("nobody can have put or deleted the key", known.seen_by, one)
            return
        place, missing = len(self._taken), revision
        while place and self._taken[place - 1][0] >= missing > known.seen_at:
            place -= 1
            missing = self._taken[place][0] - 1
        later = [other for _, other in self._taken[place:]]
        if missing <= known.seen_at:
            self._contradict("no revision is left for a change", known.seen_by, *later, one)
            return
        first = self._history.first_return(missing)
        if call > end_of(first):
            self._contradict("the key was put or deleted too late", known.seen_by, first, *later, one)

    def _contradict(self, reason: str, *operations: HistoryOperation | None) -> None:
        self._history.contradict(reason, *(one for one in operations if one is not None))


def _is_past(modified: int, known: _Known) -> bool:
    """Whether a key can't have been last changed at this revision any more."""
    return modified < known.changed or (modified == known.changed and not known.is_there)


class _Matching:
    """Matches missing revisions with unknown changes, to prove that there are too few that fit.

    What unknown changes need of each other is ignored. So a matching proves nothing, but where there is none, there is no order
    (Hall's theorem).
    """

    def __init__(self, history: _ObservedRevisions, known: Mapping[str, Sequence[_Known]]) -> None:
        self._history = history
        self._known = known
        self._left_out: set[HistoryOperation] = set()
        """Operations that are not used as obstacles."""

    def find_contradiction(self) -> None:
        """Raise `Contradiction` if some missing revisions can't all be made. Its proof needs all of its operations."""
        proof = self._find_proof()
        for one in proof:
            self._left_out.add(one)
            smaller = self._find_proof()
            if smaller and one not in smaller:
                proof = smaller
            else:
                self._left_out.remove(one)
        if proof:
            raise Contradiction("nobody can have made a revision", proof, is_minimal=True)

    def _find_proof(self) -> list[HistoryOperation]:
        history = self._history
        wanted = sorted(history.readings)
        if not history.model.gaps and history.revisions:
            numbers = range(history.model.first_revision + 1, history.revisions[-1] + 1)
            wanted = [number for number in numbers if number not in history.changes]
        made: dict[HistoryOperation, int] = {}
        for revision in history.budget.checking(wanted):
            proof = self._match(revision, made)
            if proof:
                return proof
        return []

    def _match(self, revision: int, made: dict[HistoryOperation, int]) -> list[HistoryOperation]:
        """Find a change for the revision; others may get another revision for it. If there is none, return the proof."""
        proof: dict[HistoryOperation, None] = {}
        came_from: dict[HistoryOperation, int] = {}
        revisions = [revision]
        for number in revisions:
            first = self._history.first_return(number)
            proof[first] = None
            for one in self._history.unknown:
                if one in came_from:
                    continue
                obstacle = (first,) if one.began > end_of(first) else self._obstacle(one, number)
                if obstacle is not None and self._left_out.isdisjoint(obstacle):
                    proof.update(dict.fromkeys(obstacle))
                    continue
                came_from[one] = number
                if one in made:
                    revisions.append(made[one])
                    continue
                change: HistoryOperation | None = one
                while change is not None:  # pass the revisions on along the path
                    number = came_from[change]
                    before = next((other for other, its in made.items() if its == number), None)
                    made[change] = number
                    change = before
                return []
        return list(proof)

    def _obstacle(self, one: HistoryOperation, revision: int) -> Sequence[HistoryOperation] | None:
        """Return None if an unknown change may have made the revision, else the operations that show that it didn't."""
        history, value = self._history, written(one)
        reading = history.readings.get(revision)
        if reading is not None and (reading.key != one.key or value is None or reading.value not in (_ANY, value)):
            return (reading.shown_by,)
        known = self._known[one.key]
        place = bisect_left(known, revision, key=itemgetter(0))
        before, after = known[place - 1], known[place] if place < len(known) else None
        seen_before = () if before.seen_by is None else (before.seen_by,)
        if before.is_there and revision <= before.seen_at:
            return seen_before
        if (
            reading is None
            and after is not None
            and after.shown_by is not None
            and value is not None
            and not after.is_there
        ):
            is_deletion = history.changes.get(after.changed) is after.shown_by
            if after.changed == revision or not (is_deletion or (one.key, False) in history.calls):
                return (after.shown_by,)
        expected = one.value[0] if one.f == "txn" else None
        if expected:
            if expected >= revision:
                return ()
            if _is_past(expected, before):
                return () if before.shown_by is None else (before.shown_by,)
            if before.changed < expected <= before.seen_at:
                return seen_before
            other = history.changes.get(expected)
            return (other,) if other is not None and other.key != one.key else None
        must_be_there = value is None
        if expected == 0 and must_be_there:
            return ()  # it deletes a key that isn't there
        if (expected == 0 or must_be_there) and before.is_there is not must_be_there:
            return None if (one.key, must_be_there) in history.calls else seen_before
        return None


class _Execution:
    """One attempt to execute all operations in the order of their revisions."""

    def __init__(self, history: _ObservedRevisions, spared: Mapping[HistoryOperation, int]) -> None:
        self.order: list[HistoryOperation] = []
        self.used_too_early: list[HistoryOperation] = []
        """If the attempt failed: unknown changes that would have been needed later."""
        self._history = history
        self._spared = spared
        """Of several unknown changes, the one with the lowest number is used first."""
        self._held: dict[str, int] = {}
        """The revision of the last change of each key that is there."""
        self._waiting = history.unknown[::-1]
        """The unknown changes that can't take effect yet."""
        self._called: dict[str, dict[tuple[bool, int], list[tuple[int, int, HistoryOperation]]]] = defaultdict(dict)
        """The others, by key, then by whether they put something and the revision that they expect: heaps with the one to use
        first on top."""
        self._used: dict[HistoryOperation, None] = {}
        self._readings = sorted(history.readings)

    def run(self) -> bool:
        """Execute all operations. Returns whether that was possible."""
        history = self._history
        last = history.model.first_revision
        for one, revision, first in zip(
            history.budget.checking(history.order), history.revisions, history.first_returns, strict=True
        ):
            while self._waiting and self._waiting[-1].began < end_of(first):
                self._call(self._waiting.pop())
            if not self._fill(last + 1, revision - is_change(one), end_of(first)):
                return False
            for key, _, modified in history.claims(one):
                if not _fits(self._held.get(key, _MISSING), modified):
                    self.used_too_early = [other for other in self._used if other.key == key]
                    return False
            if is_change(one):
                self._execute(one, revision)
            else:
                self.order.append(one)
            last = revision
        return True

    def _call(self, one: HistoryOperation) -> None:
        kind = written(one) is not None, one.value[0] if one.f == "txn" else _NOTHING
        heap = self._called[one.key].setdefault(kind, [])
        heappush(heap, (self._spared.get(one, 0), one.began, one))

    def _execute(self, one: HistoryOperation, revision: int) -> None:
        self.order.append(one)
        if written(one) is None:
            del self._held[one.key]
        else:
            self._held[one.key] = revision

    def _fill(self, revision: int, last: int, deadline: float) -> bool:
        """Let unknown changes make the revisions up to `last`; with gaps, only those that are needed."""
        history = self._history
        while revision <= last:
            reading = history.readings.get(revision)
            if reading is not None:
                writers = history.writers[reading.key, reading.value]
                usable = [
                    one for one in writers if one not in self._used and one.began < deadline and self._is_possible(one)
                ]
                chosen = min(usable, key=lambda one: (self._spared.get(one, 0), one.f != "txn"), default=None)
            else:
                chosen = self._best(revision)
            if chosen is not None:
                self._used[chosen] = None
                self._execute(chosen, revision)
                revision += 1
            elif reading is None and history.model.gaps:
                place = bisect_right(self._readings, revision)
                revision = self._readings[place] if place < len(self._readings) else last + 1
            else:
                self.used_too_early = [one for one in self._used if self._is_possible(one)]
                return False
        return True

    def _is_possible(self, one: HistoryOperation) -> bool:
        """Whether an unknown change would change the store now."""
        held = self._held.get(one.key, _MISSING)
        return (one.f != "txn" or one.value[0] == held) and (held != _MISSING or written(one) is not None)

    def _best(self, revision: int) -> HistoryOperation | None:
        """Return the unknown change that should make a revision that nobody read, if there is one."""
        best: tuple[tuple[float, ...], HistoryOperation] | None = None
        for key, heaps in self._called.items():
            claim_of_key = self._history.next_claim(key, revision)
            for kind in product((True, False), (_NOTHING, self._held.get(key, _MISSING))):
                heap = heaps.get(kind, [])
                while heap and heap[0][2] in self._used:
                    heappop(heap)
                if heap and self._is_possible(heap[0][2]):
                    rank = self._rank(heap[0][2], revision, *claim_of_key)
                    if rank is not None and (best is None or rank < best[0]):
                        best = rank, heap[0][2]
        return None if best is None else best[1]

    def _rank(self, one: HistoryOperation, revision: int, when: float, claimed: int) -> tuple[float, ...] | None:
        """Return a lower rank for an unknown change that is better used now; None if it contradicts the next read of its key.

        `when` and `claimed` are what `next_claim` returned.
        """
        held, after = self._held.get(one.key, _MISSING), _MISSING if written(one) is None else revision
        preference = self._spared.get(one, 0), one.f != "txn"
        if not _fits(held, claimed) and _fits(after, claimed):
            return 0, when, *preference  # the next read needs it
        if self._history.model.gaps:
            return None
        if _fits(after, claimed):
            return 1, 0, *preference
        if claimed not in (_MISSING, _PRESENT):
            return None
        can_be_undone = any(heap and puts == (claimed == _PRESENT) for (puts, _), heap in self._called[one.key].items())
        return (2, -when, *preference) if can_be_undone else None


def _fits(held: int, claimed: int) -> bool:
    return claimed in (held, _NOTHING) or (claimed == _PRESENT and held != _MISSING)
