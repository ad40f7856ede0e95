"""Finds the violations in the history of one key, starting with the earliest.

    p1  write 1  |==|
    p2  write 2        |==|
    p3  read 1               |==|           the first violation becomes evident when this read returns
    p4  read 1                     |==|     the second violation

The algorithm that produced the verdict reports either a few contradictory operations or one operation whose result is
impossible. This module looks for the first violation near these operations, in a part of the history that is not
linearizable on its own. The `proof` module then reduces the violation to a few operations.
"""

from __future__ import annotations

import dataclasses
from bisect import bisect_left
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.linearizable.decision import PartitionResult
from rashomon.checking.checkers.linearizable.explain.explainer import explainer_of
from rashomon.checking.checkers.linearizable.explain.prefixes import prefix_until, return_of
from rashomon.checking.checkers.linearizable.explain.proof import Proof, prove
from rashomon.checking.checkers.linearizable.explain.values import project, values_of
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.history.operations import HistoryOperation, last_position, with_unknown_outcome

_MAX_UNSPLIT_OPERATIONS = 200
"""A history with at most this many operations is searched as a whole. Longer histories are searched in parts."""
_MAX_PART_OPERATIONS = 200
"""The maximum number of operations in a part of the history that is searched for the first violation.

If a tenth of the history is larger than this, that is the limit instead.
"""


@dataclass
class Counterexample:
    """One violation of one partition."""

    failing_operation: HistoryOperation
    """The operation whose return makes the violation evident. It is the last operation of the proof to return."""
    proof: Proof


def find_counterexamples(
    operations: Sequence[HistoryOperation], model: Model, result: PartitionResult, budget: Budget
) -> Iterator[Counterexample]:
    """Yield the violations in a partition that is not linearizable.

    After each violation, the failing operation is weakened: a read-only operation is removed, and any other operation
    is allowed to take effect later or never. If the history is still not linearizable, it contains another violation.
    The search stops when the budget is exhausted, but always yields at least one counterexample.
    """
    search = _ViolationSearch(operations, model, budget)
    has_yielded = False
    try:
        for counterexample in search.find(result):
            yield counterexample
            has_yielded = True
    except Stopped:
        if not has_yielded:
            yield _unproved_counterexample(operations, result)


class _ViolationSearch:
    """The search for the violations of one partition."""

    def __init__(self, operations: Sequence[HistoryOperation], model: Model, budget: Budget) -> None:
        self.operations = operations
        self.model = model
        self.budget = budget
        self.end = last_position(operations)
        self.weakened: dict[int, HistoryOperation | None] = {}
        """The replacement for each operation that caused a violation found so far, by operation index.

        The replacement is less constrained, so that the violation is not found again. None means that the operation was
        removed.
        """
        self.recorded: dict[int, HistoryOperation] = {}
        """The original form of each operation that has been weakened, by operation index."""
        self.unwritten: set[Hashable] = set()
        """Set elements that were read although no client tried to add them. They are ignored after their first finding."""

    def find(self, result: PartitionResult) -> Iterator[Counterexample]:
        """Yield the violations. `result` is the failed check of the whole partition, and leads to the first violation."""
        while not result.linearizable:
            part, result = self._part(result)
            is_whole = len(part) == len(self._apply_weakening(self.operations))
            yield from self._find_in(part, result)  # one wrong result often contradicts several others
            if is_whole:
                return
            result = self._decide(self._apply_weakening(self.operations))

    def _find_in(self, part: Sequence[HistoryOperation], result: PartitionResult) -> Iterator[Counterexample]:
        explained = -1
        while not result.linearizable:
            counterexample = self._counterexample(part, result, explained)
            if counterexample is not None:
                yield counterexample
                explained = return_of(counterexample.failing_operation)
            self.model = explainer_of(self.model).model_after_violation()
            part = self._apply_weakening(part)
            result = self._decide(part)

    def _decide(self, operations: Sequence[HistoryOperation]) -> PartitionResult:
        return decide(operations, self.model, self.budget)

    def _apply_weakening(self, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        """Return the operations with each weakened operation replaced or removed, and without the values in `unwritten`."""
        rest = [self.weakened.get(operation.index, operation) for operation in operations]
        kept = list(filter(None, rest))
        return _without_values(kept, self.unwritten, self.model) if self.unwritten else kept

    def _part(self, result: PartitionResult) -> tuple[Sequence[HistoryOperation], PartitionResult]:
        """Return the operations near the contradiction in `result`, and the result of checking only these operations.

        Returns the whole history instead if that part is too large, or is linearizable on its own.
        """
        operations = self._apply_weakening(self.operations)
        if not result.proof or len(operations) <= _MAX_UNSPLIT_OPERATIONS:
            return operations, result
        part = explainer_of(self.model).operations_around(result.proof, operations)
        if part is None or len(part) > max(_MAX_PART_OPERATIONS, len(operations) // 10):
            return operations, result
        part_result = self._decide(part)
        return (operations, result) if part_result.linearizable else (part, part_result)

    def _counterexample(
        self, part: Sequence[HistoryOperation], result: PartitionResult, explained: int
    ) -> Counterexample | None:
        """Return the first violation in `part`. The history before the event position `explained` is known to be
        linearizable.

        Returns None if the violation has already been reported. In that case its failing operation is weakened further.
        """
        failing = result.failing_operation
        if failing is None and (not result.proof or len(part) <= max(_MAX_PART_OPERATIONS, len(self.operations) // 10)):
            part, result, failing = self._first_violation(part, result, explained)
        failing = failing or max(result.proof, key=return_of)
        proof = None
        if failing.index not in self.recorded:
            proof = prove(part, result, failing, self.recorded, self.model, self.budget)
            if not proof.is_minimal and result.failing_operation is not None:
                # The search can fail before the violation is evident, because it also uses results that were returned
                # later.
                with suppress(Stopped):  # on a limit, keep the proof found so far
                    part, result, failing = self._first_violation(part, result, explained)
                    proof = None
        if failing.index in self.recorded:
            self.weakened[failing.index] = None if failing.ended is None else with_unknown_outcome(failing)
            return None
        proof = proof or prove(part, result, failing, self.recorded, self.model, self.budget)
        shown, core, writers = map(self._originals, (proof.shown, proof.core, proof.all_writers))
        (original,) = self._originals([failing])
        self._weaken(original)
        return Counterexample(original, dataclasses.replace(proof, shown=shown, core=core, all_writers=writers))

    def _first_violation(
        self, part: Sequence[HistoryOperation], result: PartitionResult, explained: int
    ) -> tuple[Sequence[HistoryOperation], PartitionResult, HistoryOperation]:
        """Return the shortest prefix of `part` that is not linearizable, its check result, and the operation that ends
        it.

        One wrong result often contradicts many operations. The earliest contradiction usually gives the clearest
        explanation.
        """
        ends = sorted(operation.ended for operation in part if operation.ended is not None)
        good, bad = bisect_left(ends, explained + 1) - 1, len(ends) - 1
        whole = part
        look_right_before = True
        attempt = result
        while True:
            if attempt.failing_operation is not None:  # the operations that returned earlier are linearizable
                good = max(good, bisect_left(ends, return_of(attempt.failing_operation)) - 1)
            elif attempt.proof and (attempt.is_minimal or explainer_of(self.model).named_operations_suffice):
                bad = min(bad, bisect_left(ends, max(map(return_of, attempt.proof))))
            if bad - good <= 1:
                break
            if attempt.failing_operation is not None:
                probe = good + 1  # usually the failing operation itself is the first violation
            else:
                probe = bad - 1 if look_right_before else (good + bad) // 2
                look_right_before = not look_right_before
            prefix = prefix_until(whole, ends[probe] + 1, self.model)
            attempt = self._decide(prefix)
            if attempt.linearizable:
                good = probe
            else:
                part, result, bad = prefix, attempt, probe
        failing = next(operation for operation in whole if operation.ended == ends[bad])
        if part is not whole and len(result.proof) > 2:
            # Results that were returned later often make the proof smaller.
            known = [operation for operation in whole if operation.began < ends[bad]]
            later = self._decide(known)
            if len(later.proof) < len(result.proof) and failing in later.proof:
                return known, later, failing
        return part, result, failing

    def _originals(self, changed: Sequence[HistoryOperation]) -> list[HistoryOperation]:
        indexes = {operation.index for operation in changed}
        return [operation for operation in self.operations if operation.index in indexes]

    def _weaken(self, failing: HistoryOperation) -> None:
        model = self.model
        explainer = explainer_of(self.model)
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
    return project(operations, model, set(values_of(operations, model)) - values)


def _unproved_counterexample(operations: Sequence[HistoryOperation], result: PartitionResult) -> Counterexample:
    """Build a counterexample from the verdict alone, for use when the budget does not allow another search."""
    failing = result.failing_operation
    shown = result.proof or ([failing] if failing is not None else list(operations[-1:]))
    proof = Proof(shown, is_minimal=False, core=shown if result.is_minimal else [])
    return Counterexample(failing or max(shown, key=return_of), proof)
