"""Checks the `revisions` model, a store with one revision counter for all keys, in O(n log n). Here n includes the
total size of all reads.

Every response contains the store's revision, which fixes the operation's position in the linearization: first comes the
change that created the revision, and then the operations that saw it. Only indeterminate changes have no known
position. They are needed to fill *missing revisions*, which no acknowledged change created, and to explain reads of
keys that no other operation can have changed:

    put a 1 -> 2         |==|
    put a 5 (unknown)       |===========>     revision 3: the read shows that this put took effect
    put b 1 -> 4                |==|
    get a -> [5, 3, 4]               |==|

The algorithm has four steps:

1. Look for two operations that contradict each other. Either the operation with the higher revision returned before the
   other was invoked, or they disagree about a key. Each response says which value its key has held since a certain
   revision.
2. Give each missing revision a *deadline*, which is the first return of an operation with a higher revision. The
   history is not linearizable if more revisions are missing than indeterminate changes were invoked before the
   deadline. If the model allows gaps, missing revisions need not be filled.
3. Replay the operations in revision order. Fill each missing revision with an indeterminate change that was invoked
   before the deadline and agrees with the next read of its key. Prefer a change that the next read requires. If the
   replay reaches the end, it is a linearization.
4. If the replay gets stuck, compute a bipartite matching between missing revisions and indeterminate changes, which
   shows whether too few changes fit. If enough do, replay again, and defer the changes that were used too early. After
   a few attempts, raise `Undecided`.

The contradictions hold even if clients outside the history changed the store, except where a finding says that no
operation can have made a change.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right, insort
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from heapq import heappop, heappush
from itertools import accumulate, product
from operator import itemgetter
from typing import NamedTuple

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import ModelAlgorithms
from rashomon.checking.checkers.linearizable.decision import (
    Contradiction,
    Decision,
    PartitionResult,
    Undecided,
    as_result,
    to_decision,
)
from rashomon.checking.checkers.models.revisions.model import Revisions, is_change, is_in_range, revision_of
from rashomon.checking.history.operations import HistoryOperation, end_of
from rashomon.checking.history.values import canonical

_MAX_ATTEMPTS = 10
_MISSING = 0
"""A special value for a key's last-modified revision, meaning that the key does not exist."""
_PRESENT = -1
"""A special value for a key's last-modified revision, meaning that the key exists but the revision is unknown."""
_NOTHING = -2
"""A special value for a key's last-modified revision, meaning that nothing is known about the key."""
_ANY: Hashable = ("any value",)


def decide(operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> Decision:
    """Check a store. The result is undecided if no consistent outcome is found for the indeterminate changes. May raise
    `Stopped`.
    """
    return to_decision(lambda: linearize(operations, model, budget))


def linearize(operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> list[HistoryOperation]:
    """Return a linearization of the operations. May raise `Contradiction`, `Undecided` or `Stopped`."""
    history = _ObservedRevisions(operations, model, budget)
    history.compare_times()
    known = history.compare_contents()
    history.find_writers()
    if history.contradiction is not None:
        raise history.contradiction
    history.collect_claims()
    deferrals = {
        operation: 1
        for reading in history.readings.values()
        for operation in history.writers[reading.key, reading.value]
    }
    for attempt in range(_MAX_ATTEMPTS):
        execution = _Execution(history, deferrals)
        if execution.run():
            return execution.order
        if not attempt:
            _Matching(history, known).find_contradiction()
        if not execution.used_too_early:
            break
        for operation in execution.used_too_early:
            deferrals[operation] = deferrals.get(operation, 0) + 1
    raise Undecided("no indeterminate changes were found that can have created the missing revisions")


def written(operation: HistoryOperation) -> Hashable | None:
    """Return the value that the operation writes if it takes effect, or None if it deletes the key."""
    if operation.f == "txn":
        return canonical(operation.value[2]) if operation.value[1] == "put" else None
    return canonical(operation.value)


def claim(operation: HistoryOperation) -> tuple[Hashable, int]:
    """Return the value and the last-modified revision that the key had just before an acknowledged operation, according
    to its result.
    """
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
    """A change that was observed although no acknowledged operation made it: the key, the new value, and the operation
    whose result shows the change.
    """

    key: str
    value: Hashable
    shown_by: HistoryOperation


class _ObservedRevisions:
    """The facts that the store's responses reveal, and the earliest contradiction found among them."""

    def __init__(self, operations: Sequence[HistoryOperation], model: Revisions, budget: Budget) -> None:
        self.model = model
        self.budget = budget
        self.contradiction: Contradiction | None = None
        self._end_of_contradiction: tuple[float, int] = (0, 0)
        self.indeterminate = [
            operation for operation in operations if operation.type == "info" and operation.f not in ("get", "range")
        ]
        known = [
            (revision_of(operation), not is_change(operation), operation.began, operation)
            for operation in operations
            if operation.type == "ok"
        ]
        known.sort(key=lambda entry: entry[:3])
        self.order = [entry[3] for entry in known]
        """The acknowledged operations, sorted by revision. Each change comes before the reads at its revision."""
        self.revisions = [entry[0] for entry in known]
        self.changes: dict[int, HistoryOperation] = {}
        """The acknowledged changes, by revision."""
        for revision, only_read, _, operation in known:
            if revision < model.first_revision + (not only_read):
                self.contradict("the store began at a later revision", operation)
            elif not only_read and self.changes.setdefault(revision, operation) is not operation:
                self.contradict("two changes had one revision", self.changes[revision], operation)
        self.first_returns: list[HistoryOperation] = list(accumulate(reversed(self.order), partial(min, key=end_of)))[
            ::-1
        ]
        """`first_returns[i]` is the operation in `order[i:]` that returned first."""
        self.readings: dict[int, _Reading] = {}
        """The observed changes that no acknowledged operation made, by revision. A response reveals such a change by
        giving its revision as the last change of a key.
        """
        self.writers: dict[tuple[str, Hashable], list[HistoryOperation]] = defaultdict(list)
        """The indeterminate changes that may have written each `(key, value)`. The entry `(key, _ANY)` lists them for
        all values.
        """
        for operation in self.indeterminate:
            if written(operation) is not None:
                self.writers[operation.key, written(operation)].append(operation)
                self.writers[operation.key, _ANY].append(operation)
        self.first_indeterminate_call: dict[tuple[str, bool], int] = {}
        """The earliest invocation of an indeterminate change, by `(key, whether the key exists after the change)`."""
        for operation in self.indeterminate:
            self.first_indeterminate_call.setdefault((operation.key, written(operation) is not None), operation.began)
        self._claims: dict[str, list[tuple[float, int]]] = defaultdict(list)
        """The observations of each key, as (revision of the store, last-modified revision seen). A change observes the
        key half a revision before its own revision.
        """
        self._ranges: list[tuple[int, HistoryOperation]] = []
        keys = {operation.key for operation in operations if operation.f != "range"}
        keys.update(key for operation in self.order if operation.f == "range" for key in operation.result[0])
        self._keys = sorted(keys)

    def contradict(self, reason: str, *operations: HistoryOperation) -> None:
        """Record a contradiction if it is better than the current one: if it ends earlier, or ends at the same time
        with fewer operations.
        """
        end = (max(map(end_of, operations)), len(operations))
        if self.contradiction is None or end < self._end_of_contradiction:
            self.contradiction = Contradiction(reason, operations)
            self._end_of_contradiction = end

    def claims(self, operation: HistoryOperation) -> Iterator[tuple[str, Hashable, int]]:
        """Yield (key, value, last-modified revision) for each key that an acknowledged operation observed."""
        if operation.f == "range":
            found = operation.result[0]
            end = len(self._keys) if operation.value is None else bisect_left(self._keys, operation.value)
            for key in self._keys[bisect_left(self._keys, operation.key) : end]:
                value, modified = found.get(key, (None, _MISSING))
                yield key, canonical(value), modified
        elif operation.f != "put":
            yield operation.key, *claim(operation)

    def first_return(self, revision: int) -> HistoryOperation:
        """Return the first operation to return among all that showed this revision or a higher one."""
        return self.first_returns[bisect_left(self.revisions, revision)]

    def compare_times(self) -> None:
        """Find revisions that contradict real-time order, and missing revisions that no operation can have created."""
        calls = sorted(operation.began for operation in self.indeterminate)
        missing = 0
        last = self.model.first_revision
        for operation, revision, first in zip(
            self.budget.checking(self.order), self.revisions, self.first_returns, strict=True
        ):
            if end_of(first) < operation.began:
                self.contradict("an operation saw an older revision than an earlier operation did", first, operation)
            if revision > last:
                missing += revision - last - (revision in self.changes)
                last = revision
            if not self.model.gaps and missing > bisect_left(calls, end_of(first)):
                self.contradict("a revision was skipped, and no operation can have created it", first)
                return

    def compare_contents(self) -> Mapping[str, Sequence[_KeyState]]:
        """Find operations that disagree about the value of a key. Returns the known states of each key, in revision order."""
        for operation, revision in zip(self.budget.checking(self.order), self.revisions, strict=True):
            limit = revision - is_change(operation)
            if operation.f == "txn" and not operation.result[0] and operation.result[2] == operation.value[0]:
                self.contradict("a txn was rejected although the key had the expected revision", operation)
            if operation.f == "range" and not all(is_in_range(key, operation) for key in operation.result[0]):
                self.contradict("a range read returned a key outside the requested range", operation)
            for key, value, modified in self.claims(operation):
                if (modified == _MISSING and value not in (None, _ANY)) or (modified > 0 and value is None):
                    self.contradict("a key had a value but no revision, or a revision but no value", operation)
                elif modified > 0:
                    self._add_reading(operation, key, value, modified, limit)
        comparison = _Comparison(self)
        for operation, revision in zip(self.budget.checking(self.order), self.revisions, strict=True):
            comparison.advance(revision - is_change(operation))
            for key, _, modified in self.claims(operation):
                comparison.compare(operation, key, modified)
            if is_change(operation):
                comparison.add(revision, operation.key, written(operation), operation)
        return comparison.known

    def _add_reading(self, operation: HistoryOperation, key: str, value: Hashable, modified: int, limit: int) -> None:
        if not self.model.first_revision < modified <= limit:
            self.contradict("a key was changed at an impossible revision", operation)
            return
        change = self.changes.get(modified)
        if change is not None:
            if change.key != key or written(change) is None or value not in (_ANY, written(change)):
                self.contradict("another change had this revision", change, operation)
            return
        reading = self.readings.setdefault(modified, _Reading(key, value, operation))
        if reading.key != key or (_ANY not in (value, reading.value) and value != reading.value):
            self.contradict("two operations saw different changes at one revision", reading.shown_by, operation)
        elif reading.value == _ANY != value or (
            reading.value == value and end_of(operation) < end_of(reading.shown_by)
        ):
            self.readings[modified] = _Reading(key, value, operation)

    def find_writers(self) -> None:
        """Find values that were read although no operation can have written them."""
        readers: dict[tuple[str, Hashable], list[HistoryOperation]] = defaultdict(list)
        for revision, reading in sorted(self.readings.items()):
            key_and_value = reading.key, reading.value
            writers = self.writers.get(key_and_value, [])
            reader = reading.shown_by
            readers[key_and_value].append(reader)
            first = self.first_return(revision)
            if not writers or writers[0].began > end_of(reader):
                self.contradict("no operation can have written the value that was read", reader)
            elif writers[0].began > end_of(first):
                self.contradict("the value that was read was written too late to have its revision", first, reader)
            elif len(readers[key_and_value]) == len(writers) + 1:
                self.contradict("a value was read with more revisions than it had writes", *readers[key_and_value])

    def collect_claims(self) -> None:
        """Index the observations of each key, for use by `next_claim`."""
        for operation, revision in zip(self.order, self.revisions, strict=True):
            if operation.f == "range":
                self._ranges.append((revision, operation))
            else:
                self._claims[operation.key].append(
                    (revision - 0.5 * is_change(operation), _NOTHING if operation.f == "put" else claim(operation)[1])
                )
        for revision, reading in self.readings.items():
            expected = {
                writer.value[0] if writer.f == "txn" else _NOTHING
                for writer in self.writers[reading.key, reading.value]
            }
            insort(self._claims[reading.key], (revision - 0.5, expected.pop() if len(expected) == 1 else _NOTHING))

    def next_claim(self, key: str, revision: int) -> tuple[float, int]:
        """Return the next observation of a key from this revision on, as (revision of the store, last-modified revision
        seen).
        """
        claims = self._claims.get(key, [])
        index = bisect_left(claims, (revision, _NOTHING))
        found = claims[index] if index < len(claims) else (math.inf, _NOTHING)
        for index in range(bisect_left(self._ranges, revision, key=itemgetter(0)), len(self._ranges)):
            when, operation = self._ranges[index]
            if when >= found[0]:
                break
            if is_in_range(key, operation):
                return when, operation.result[0].get(key, (None, _MISSING))[1]
        return found


class _KeyState(NamedTuple):
    """The known state of a key over a range of revisions."""

    changed: int
    """The revision of the key's last change. If the key does not exist, a revision at which it is known to be absent."""
    exists: bool
    shown_by: HistoryOperation | None
    """The operation that revealed this state of the key. None for the initial state, in which the key does not exist."""
    seen_at: int
    """The latest revision at which an operation, `seen_by`, saw the key in this state."""
    seen_by: HistoryOperation | None


class _Comparison:
    """Walks through the revisions in order, and compares each observation of a key with the key's known state."""

    def __init__(self, history: _ObservedRevisions) -> None:
        self._history = history
        self._readings = sorted(history.readings, reverse=True)
        self._taken: list[tuple[int, HistoryOperation]] = []
        """The revisions so far whose change is known, each with the operation that revealed the change."""
        first = history.model.first_revision
        self.known: dict[str, list[_KeyState]] = defaultdict(lambda: [_KeyState(first, False, None, first, None)])
        """The known states of each key, in revision order."""

    def advance(self, revision: int) -> None:
        """Record the changes at all missing revisions up to `revision` that some operation observed."""
        while self._readings and self._readings[-1] <= revision:
            missing_revision = self._readings.pop()
            reading = self._history.readings[missing_revision]
            known = self.known[reading.key][-1]
            writers = self._history.writers[reading.key, reading.value]
            if writers and all(
                writer.f == "txn" and writer.value[0] and _is_outdated(writer.value[0], known) for writer in writers
            ):
                self._contradict(
                    "every txn that writes the value that was read expected an outdated revision",
                    known.shown_by,
                    reading.shown_by,
                )
            self.add(missing_revision, reading.key, reading.value, reading.shown_by)

    def add(self, revision: int, key: str, value: Hashable | None, shown_by: HistoryOperation) -> None:
        """Record that the key changed at this revision. A value of None means that it was deleted."""
        self.known[key].append(_KeyState(revision, value is not None, shown_by, revision, shown_by))
        self._taken.append((revision, shown_by))

    def compare(self, operation: HistoryOperation, key: str, modified: int) -> None:
        """Compare the last-modified revision that an operation saw for a key with the key's known state."""
        known = self.known[key][-1]
        revision = revision_of(operation) - is_change(operation)
        if modified > 0:
            if _is_outdated(modified, known):
                self._contradict("a later change of the key was not seen", known.shown_by, operation)
            elif modified == known.changed:
                self.known[key][-1] = known._replace(seen_at=revision, seen_by=operation)
            return
        exists = modified == _PRESENT
        if known.exists is not exists:
            self._look_for_change(
                operation, known, self._history.first_indeterminate_call.get((key, exists), math.inf), revision
            )
        if not exists:
            self.known[key].append(_KeyState(revision, False, operation, revision, operation))

    def _look_for_change(self, operation: HistoryOperation, known: _KeyState, call: float, revision: int) -> None:
        """Verify that an indeterminate change can have created or deleted the key since it was last seen.

        `call` is the earliest invocation of such a change. It suffices to try the latest missing revision, which has
        the latest deadline.
        """
        if call > end_of(operation):
            self._contradict("no operation can have put or deleted the key", known.seen_by, operation)
            return
        index = len(self._taken)
        missing = revision
        while index and self._taken[index - 1][0] >= missing > known.seen_at:
            index -= 1
            missing = self._taken[index][0] - 1
        later = [other for _, other in self._taken[index:]]
        if missing <= known.seen_at:
            self._contradict(
                "a key was created or deleted, but all possible revisions belong to other changes",
                known.seen_by,
                *later,
                operation,
            )
            return
        first = self._history.first_return(missing)
        if call > end_of(first):
            self._contradict(
                "the put or delete of the key began too late to explain the result",
                known.seen_by,
                first,
                *later,
                operation,
            )

    def _contradict(self, reason: str, *operations: HistoryOperation | None) -> None:
        self._history.contradict(reason, *filter(None, operations))


def _is_outdated(modified: int, known: _KeyState) -> bool:
    """Return whether `modified` is outdated as the key's last-modified revision, given the key's known state."""
    return modified < known.changed or (modified == known.changed and not known.exists)


class _Matching:
    """Matches missing revisions with indeterminate changes, to prove that too few changes fit.

    Dependencies between indeterminate changes are ignored. A complete matching therefore does not prove
    linearizability, but the absence of one disproves it. The proof is a set of revisions that violates the condition of
    Hall's theorem.
    """

    def __init__(self, history: _ObservedRevisions, known: Mapping[str, Sequence[_KeyState]]) -> None:
        self._history = history
        self._known = known
        self._left_out: set[HistoryOperation] = set()
        """Operations that are ignored as obstacles to a match, in order to minimize the proof."""

    def find_contradiction(self) -> None:
        """Raise `Contradiction`, with a minimal proof, if the indeterminate changes cannot fill all missing revisions."""
        proof = self._find_proof()
        for operation in proof:
            self._left_out.add(operation)
            smaller = self._find_proof()
            if smaller and operation not in smaller:
                proof = smaller
            else:
                self._left_out.remove(operation)
        if proof:
            raise Contradiction("there are too few indeterminate changes to explain the missing revisions", proof)

    def _find_proof(self) -> list[HistoryOperation]:
        history = self._history
        wanted = sorted(history.readings)
        if not history.model.gaps and history.revisions:
            numbers = range(history.model.first_revision + 1, history.revisions[-1] + 1)
            wanted = [missing_revision for missing_revision in numbers if missing_revision not in history.changes]
        revision_by_change: dict[HistoryOperation, int] = {}
        for revision in history.budget.checking(wanted):
            proof = self._match(revision, revision_by_change)
            if proof:
                return proof
        return []

    def _match(self, revision: int, revision_by_change: dict[HistoryOperation, int]) -> list[HistoryOperation]:
        """Find a change for the revision along an augmenting path, which may reassign other changes.

        Returns an empty list on success, and otherwise the operations that prove that no change is available.
        """
        proof: dict[HistoryOperation, None] = {}
        came_from: dict[HistoryOperation, int] = {}
        revisions = [revision]
        for missing_revision in revisions:
            first = self._history.first_return(missing_revision)
            proof[first] = None
            for operation in self._history.indeterminate:
                if operation in came_from:
                    continue
                obstacle = (first,) if operation.began > end_of(first) else self._obstacle(operation, missing_revision)
                if obstacle is not None and self._left_out.isdisjoint(obstacle):
                    proof.update(dict.fromkeys(obstacle))
                    continue
                came_from[operation] = missing_revision
                if operation in revision_by_change:
                    revisions.append(revision_by_change[operation])
                    continue
                change: HistoryOperation | None = operation
                while change is not None:  # reassign the revisions along the augmenting path
                    missing_revision = came_from[change]
                    before = next(
                        (other for other, assigned in revision_by_change.items() if assigned == missing_revision), None
                    )
                    revision_by_change[change] = missing_revision
                    change = before
                return []
        return list(proof)

    def _obstacle(self, operation: HistoryOperation, revision: int) -> Sequence[HistoryOperation] | None:
        """Return None if the indeterminate change may have created the revision, and otherwise the operations that rule
        that out.
        """
        history = self._history
        value = written(operation)
        reading = history.readings.get(revision)
        if reading is not None and (
            reading.key != operation.key or value is None or reading.value not in (_ANY, value)
        ):
            return (reading.shown_by,)
        known = self._known[operation.key]
        index = bisect_left(known, revision, key=itemgetter(0))
        before, after = known[index - 1], known[index] if index < len(known) else None
        seen_before = () if before.seen_by is None else (before.seen_by,)
        if before.exists and revision <= before.seen_at:
            return seen_before
        if (
            reading is None
            and after is not None
            and after.shown_by is not None
            and value is not None
            and not after.exists
        ):
            is_deletion = history.changes.get(after.changed) is after.shown_by
            if after.changed == revision or not (
                is_deletion or (operation.key, False) in history.first_indeterminate_call
            ):
                return (after.shown_by,)
        expected = operation.value[0] if operation.f == "txn" else None
        if expected:
            if expected >= revision:
                return ()
            if _is_outdated(expected, before):
                return () if before.shown_by is None else (before.shown_by,)
            if before.changed < expected <= before.seen_at:
                return seen_before
            other = history.changes.get(expected)
            return (other,) if other is not None and other.key != operation.key else None
        must_exist = value is None
        if expected == 0 and must_exist:
            return ()  # deleting a missing key changes nothing
        if (expected == 0 or must_exist) and before.exists is not must_exist:
            return None if (operation.key, must_exist) in history.first_indeterminate_call else seen_before
        return None


class _Execution:
    """One attempt to replay all operations in revision order, filling missing revisions with indeterminate changes."""

    def __init__(self, history: _ObservedRevisions, deferrals: Mapping[HistoryOperation, int]) -> None:
        self.order: list[HistoryOperation] = []
        self.used_too_early: list[HistoryOperation] = []
        """After a failed attempt, the indeterminate changes that were already used but may have been needed later."""
        self._history = history
        self._deferrals = deferrals
        """How often each indeterminate change was deferred. Among several candidates, the change with the lowest count
        is used first.
        """
        self._held: dict[str, int] = {}
        """The last-modified revision of each key that currently exists."""
        self._waiting = history.indeterminate[::-1]
        """The indeterminate changes that were invoked too late to take effect at the current revision."""
        self._available: dict[str, dict[tuple[bool, int], list[tuple[int, int, HistoryOperation]]]] = defaultdict(dict)
        """The indeterminate changes that can take effect now, grouped by key and then by (whether the change is a put,
        its expected revision). Each group is a heap with the preferred change on top.
        """
        self._used: dict[HistoryOperation, None] = {}
        self._readings = sorted(history.readings)

    def run(self) -> bool:
        """Replay all operations, and return whether that succeeded."""
        history = self._history
        last = history.model.first_revision
        for operation, revision, first in zip(
            history.budget.checking(history.order), history.revisions, history.first_returns, strict=True
        ):
            while self._waiting and self._waiting[-1].began < end_of(first):
                self._make_available(self._waiting.pop())
            if not self._fill(last + 1, revision - is_change(operation), end_of(first)):
                return False
            for key, _, modified in history.claims(operation):
                if not _fits(self._held.get(key, _MISSING), modified):
                    self.used_too_early = [other for other in self._used if other.key == key]
                    return False
            if is_change(operation):
                self._execute(operation, revision)
            else:
                self.order.append(operation)
            last = revision
        return True

    def _make_available(self, operation: HistoryOperation) -> None:
        kind = written(operation) is not None, operation.value[0] if operation.f == "txn" else _NOTHING
        heap = self._available[operation.key].setdefault(kind, [])
        heappush(heap, (self._deferrals.get(operation, 0), operation.began, operation))

    def _execute(self, operation: HistoryOperation, revision: int) -> None:
        self.order.append(operation)
        if written(operation) is None:
            del self._held[operation.key]
        else:
            self._held[operation.key] = revision

    def _fill(self, revision: int, last: int, deadline: float) -> bool:
        """Fill the revisions from `revision` to `last` with indeterminate changes, and return whether that succeeded.

        If the model allows gaps, only the revisions that reads require are filled.
        """
        history = self._history
        while revision <= last:
            reading = history.readings.get(revision)
            if reading is not None:
                writers = history.writers[reading.key, reading.value]
                usable = [
                    writer
                    for writer in writers
                    if writer not in self._used and writer.began < deadline and self._is_possible(writer)
                ]
                chosen = min(
                    usable,
                    key=lambda operation: (self._deferrals.get(operation, 0), operation.f != "txn"),
                    default=None,
                )
            else:
                chosen = self._best(revision)
            if chosen is not None:
                self._used[chosen] = None
                self._execute(chosen, revision)
                revision += 1
            elif reading is None and history.model.gaps:
                index = bisect_right(self._readings, revision)
                revision = self._readings[index] if index < len(self._readings) else last + 1
            else:
                self.used_too_early = [operation for operation in self._used if self._is_possible(operation)]
                return False
        return True

    def _is_possible(self, operation: HistoryOperation) -> bool:
        """Return whether an indeterminate change would modify the store in its current state."""
        held = self._held.get(operation.key, _MISSING)
        return (operation.f != "txn" or operation.value[0] == held) and (
            held != _MISSING or written(operation) is not None
        )

    def _best(self, revision: int) -> HistoryOperation | None:
        """Return the best indeterminate change to fill a revision that no read observed, or None if none fits."""
        best: tuple[tuple[float, ...], HistoryOperation] | None = None
        for key, heaps in self._available.items():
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

    def _rank(self, operation: HistoryOperation, revision: int, when: float, claimed: int) -> tuple[float, ...] | None:
        """Rank an indeterminate change as a candidate for this revision, where lower is better.

        Returns None if the change should not be used, for example because it contradicts the next read of its key.
        `when` and `claimed` are the result of `next_claim`.
        """
        held = self._held.get(operation.key, _MISSING)
        after = _MISSING if written(operation) is None else revision
        preference = self._deferrals.get(operation, 0), operation.f != "txn"
        if not _fits(held, claimed) and _fits(after, claimed):
            return 0, when, *preference  # the next read requires this change
        if self._history.model.gaps:
            return None
        if _fits(after, claimed):
            return 1, 0, *preference
        if claimed not in (_MISSING, _PRESENT):
            return None
        can_be_undone = any(
            heap and puts == (claimed == _PRESENT) for (puts, _), heap in self._available[operation.key].items()
        )
        return (2, -when, *preference) if can_be_undone else None


def _fits(held: int, claimed: int) -> bool:
    return claimed in (held, _NOTHING) or (claimed == _PRESENT and held != _MISSING)


class RevisionsAlgorithms(ModelAlgorithms[Revisions]):
    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        return as_result(decide(operations, self.model, budget))

    def linearize_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
        return linearize(operations, self.model, budget)
