"""Counterexamples: the violations of one key, the first one first.

    p1  write 1  |==|
    p2  write 2        |==|
    p3  read 1               |==|           the first violation shows when this read returns
    p4  read 1                     |==|     the second one

The algorithm that found the violation names a few operations that contradict each other, or the one whose result doesn't fit.
Around them the first violation is looked for, in a part of the history that isn't linearizable by itself. `proof` finds the few
operations that prove it.
"""

from __future__ import annotations

import dataclasses
from bisect import bisect_left
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.linearizable.decide import decide
from rashomon.harness.checkers.linearizable.decision import PartitionResult
from rashomon.harness.checkers.linearizable.explain.explainer import explainer_of
from rashomon.harness.checkers.linearizable.explain.prefixes import prefix_until, return_of, unfinished
from rashomon.harness.checkers.linearizable.explain.proof import Proof, prove
from rashomon.harness.checkers.linearizable.explain.values import project, values_of
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.history.operations import HistoryOperation

_MAX_SHORT = 200
"""Only longer histories are searched in parts."""
_MAX_PART = 200
"""So many operations, or a tenth of a long history, are searched for the first sign of a violation."""


@dataclass
class Counterexample:
    """One violation of one partition."""

    failing_operation: HistoryOperation
    """The operation whose return shows the violation: of the proof, the one that returned last."""
    proof: Proof


def find_counterexamples(
    operations: Sequence[HistoryOperation], model: Model, result: PartitionResult, budget: Budget
) -> Iterator[Counterexample]:
    """Yield the violations of a partition that is not linearizable.

    After each violation, its failing operation is weakened: a pure one is left out, and any other one may take effect later, or
    never. If the history still can't be explained, that is another violation. Ends early when the budget is spent, but not
    before the first violation.
    """
    search = _ViolationSearch(operations, model, budget)
    found = False
    try:
        for counterexample in search.find(result):
            yield counterexample
            found = True
    except Stopped:
        if not found:
            yield _unproved_counterexample(operations, result)


class _ViolationSearch:
    """The search for the violations of one partition."""

    def __init__(self, operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> None:
        self.operations = operations
        self.model = model
        self.budget = budget
        self.end = max(max(one.began, return_of(one)) for one in operations)
        self.weakened: dict[int, HistoryOperation | None] = {}
        """By index: what is left of the failing operations of the violations that were found. None if nothing is."""
        self.recorded: dict[int, HistoryOperation] = {}
        """By index: the same operations as they were recorded."""
        self.unwritten: set[Hashable] = set()
        """Elements of a set that were read though nobody ever tried to add them. After the first finding they are left out."""

    def find(self, result: PartitionResult) -> Iterator[Counterexample]:
        """Yield the violations, of which `result` has one."""
        while not result.linearizable:
            part, result = self._part(result)
            is_whole = len(part) == len(self._rest(self.operations))
            yield from self._find_in(part, result)  # one wrong result often contradicts several others
            if is_whole:
                return
            result = self._decide(self._rest(self.operations))

    def _find_in(self, part: Sequence[HistoryOperation], result: PartitionResult) -> Iterator[Counterexample]:
        explained = -1
        while not result.linearizable:
            counterexample = self._counterexample(part, result, explained)
            if counterexample is not None:
                yield counterexample
                explained = return_of(counterexample.failing_operation)
            self.model = explainer_of(self.model).model_after_violation()
            part = self._rest(part)
            result = self._decide(part)

    def _decide(self, operations: Sequence[HistoryOperation]) -> PartitionResult:
        return decide(operations, self.model, self.budget)

    def _rest(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Return the operations with those that were weakened."""
        rest = [self.weakened.get(one.index, one) for one in operations]
        kept = [one for one in rest if one is not None]
        return _without_values(kept, self.unwritten, self.model) if self.unwritten else kept

    def _part(self, result: PartitionResult) -> tuple[Sequence[HistoryOperation], PartitionResult]:
        """Return the operations around the contradiction that was found, and the result for them.

        If these are too many, or don't contradict each other without the rest: the whole history.
        """
        operations = self._rest(self.operations)
        if not result.proof or len(operations) <= _MAX_SHORT:
            return operations, result
        part = explainer_of(self.model).operations_around(result.proof, operations)
        if part is None or len(part) > max(_MAX_PART, len(operations) // 10):
            return operations, result
        found = self._decide(part)
        return (operations, result) if found.linearizable else (part, found)

    def _counterexample(
        self, part: Sequence[HistoryOperation], result: PartitionResult, explained: int
    ) -> Counterexample | None:
        """Return the first violation of this part, of which everything before the event `explained` can be explained.

        Returns None if it was found already, and its failing operation had to be weakened more.
        """
        failing = result.failing_operation
        if failing is None and (not result.proof or len(part) <= max(_MAX_PART, len(self.operations) // 10)):
            part, result, failing = self._first_violation(part, result, explained)
        failing = failing or max(result.proof, key=return_of)
        proof = None
        if failing.index not in self.recorded:
            proof = prove(part, result, failing, self.recorded, self.model, self.budget)
            if not proof.is_minimal and result.failing_operation is not None:
                # The search can fail earlier than anybody could know, since it sees the results that were returned later.
                with suppress(Stopped):  # then what was found so far has to do
                    part, result, failing = self._first_violation(part, result, explained)
                    proof = None
        if failing.index in self.recorded:
            self.weakened[failing.index] = None if failing.ended is None else unfinished(failing)
            return None
        proof = proof or prove(part, result, failing, self.recorded, self.model, self.budget)
        shown, core, writers = map(self._originals, (proof.shown, proof.core, proof.all_writers))
        (original,) = self._originals([failing])
        self._weaken(original)
        return Counterexample(original, dataclasses.replace(proof, shown=shown, core=core, all_writers=writers))

    def _first_violation(
        self, part: Sequence[HistoryOperation], result: PartitionResult, explained: int
    ) -> tuple[Sequence[HistoryOperation], PartitionResult, HistoryOperation]:
        """Return the shortest beginning of the part that isn't linearizable, the result for it, and the operation that ends it.

        One wrong result often contradicts many others. The first one that shows it says best what happened.
        """
        ends = sorted(one.ended for one in part if one.ended is not None)
        good, bad = bisect_left(ends, explained + 1) - 1, len(ends) - 1
        whole, look_right_before, attempt = part, True, result
        while True:
            if attempt.failing_operation is not None:  # everything that returned before it can be explained
                good = max(good, bisect_left(ends, return_of(attempt.failing_operation)) - 1)
            elif attempt.proof and (attempt.is_minimal or explainer_of(self.model).named_operations_suffice):
                bad = min(bad, bisect_left(ends, max(map(return_of, attempt.proof))))
            if bad - good <= 1:
                break
            if attempt.failing_operation is not None:
                probe = good + 1  # mostly it is the first that can't be
            else:
                probe = bad - 1 if look_right_before else (good + bad) // 2
                look_right_before = not look_right_before
            beginning = prefix_until(whole, ends[probe] + 1, self.model)
            attempt = self._decide(beginning)
            if attempt.linearizable:
                good = probe
            else:
                part, result, bad = beginning, attempt, probe
        failing = next(one for one in whole if one.ended == ends[bad])
        if part is not whole and len(result.proof) > 2:
            # Results that were returned later often make the proof smaller.
            known = [one for one in whole if one.began < ends[bad]]
            later = self._decide(known)
            if len(later.proof) < len(result.proof) and failing in later.proof:
                return known, later, failing
        return part, result, failing

    def _originals(self, changed: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        indexes = {one.index for one in changed}
        return [one for one in self.operations if one.index in indexes]

    def _weaken(self, failing: HistoryOperation) -> None:
        model, explainer = self.model, explainer_of(self.model)
        unwritten = explainer.unwritten_values(failing, self.operations)
        if unwritten:  # the same read may be wrong in other elements too
            self.unwritten |= unwritten
            self.operations = _without_values(self.operations, unwritten, model)
            return
        rest = None if model.pure(failing) else explainer.weaken(failing, 1 + self.end + len(self.recorded))
        self.recorded[failing.index], self.weakened[failing.index] = failing, rest


def _without_values(
    operations: Sequence[HistoryOperation], values: set[Hashable], model: Model
) -> list[HistoryOperation]:
    return project(operations, model, set(values_of(operations, model) or []) - values)


def _unproved_counterexample(operations: Sequence[HistoryOperation], result: PartitionResult) -> Counterexample:
    """Return what is known without another search."""
    failing = result.failing_operation
    shown = result.proof or ([failing] if failing is not None else list(operations[-1:]))
    proof = Proof(shown, is_minimal=False, core=shown if result.is_minimal else [])
    return Counterexample(failing or max(shown, key=return_of), proof)
