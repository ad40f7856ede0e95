"""Explains violations of a counter: a sum that is too low, too high, or that no combination of the adds produces.

Every sum that was returned bounds the later sums:

    p1  add 1 -> 5  |===|
    p2  add 2             |===|
    p3  add 4               |=======|
    p4  read                      |===|      at least 5 + 2, at most 5 + 2 + 4
"""

from __future__ import annotations

import math
from collections.abc import Collection, Hashable, Sequence
from functools import partial
from itertools import combinations

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.explain.core import Core, find_smallest
from rashomon.checking.checkers.linearizable.explain.explainer import MAX_REPORTED_OPERATIONS, ModelExplainer
from rashomon.checking.checkers.linearizable.explain.sentences.failed_operation import find_explaining
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.counter.model import have_one_sign, nonzero_adds
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.wording import fact, timeline
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import called, did, via, what, who
from rashomon.checking.history.operations import (
    HistoryOperation,
    calls_of,
    end_of,
    in_call_order,
    precedes,
    successes_of,
)
from rashomon.checking.history.values import show

_MAX_LISTED = 4
_MAX_ADDS_NAMED = 2
_MAX_SHORT_HISTORY = 200
_MAX_EARLIER_SUMS = 10
"""In a long history, a wrong sum is compared with this many of the latest earlier sums."""
_NO_SUCH_SUM = "The counter returned a sum that no combination of the adds produces."


class CounterExplainer(ModelExplainer[Model]):
    write_function = "add"

    def explain(self, violation: Violation) -> Explanation:
        """Explain why a sum is wrong. Tries the simplest explanations first, and returns the first that applies."""
        observers = [operation for operation in successes_of(violation.core) if operation.result is not None]
        observers.sort(key=end_of, reverse=True)
        adds = nonzero_adds(violation.known)
        explanation = (
            _not_a_multiple(observers, adds)
            or _out_of_bounds(observers, violation.core, adds)  # yields the shortest explanation
            or _same_sum_twice(observers, adds)
            or _out_of_bounds(observers, set(adds), adds)
        )
        if explanation is None and have_one_sign(adds):
            explanation = _out_of_bounds(observers, set(adds), adds, by_sums=True)
        explanation = explanation or _no_adds_fit(violation)
        return _with_repeated_adds(violation, explanation) if explanation.anomaly == "counter too high" else explanation

    def find_core(
        self, operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], end: int, budget: Budget
    ) -> Core | None:
        """In a long history, try the bounds first, because the general search visits every reachable sum."""
        if len(certain) > _MAX_SHORT_HISTORY and (core := _core_from_bounds(operations, certain, budget)):
            return Core(in_call_order(core), is_minimal=True, possible_states=[])
        return super().find_core(operations, certain, end, budget)

    def failed_writes_to_suspect(
        self, failed: Sequence[HistoryOperation], values: Collection[Hashable] | None
    ) -> list[HistoryOperation]:
        return [add for add in failed if add.value]

    def saw_too_many(self, operation: HistoryOperation, operations: Sequence[HistoryOperation]) -> bool:
        if operation.result is None:
            return False
        adds = nonzero_adds(operations)
        count = operation.result // (adds[0].value if adds else 1) - (operation in adds)
        return bool(count > sum(add.began < end_of(operation) for add in adds if add is not operation))


def _core_from_bounds(
    operations: Sequence[HistoryOperation], certain: Sequence[HistoryOperation], budget: Budget
) -> list[HistoryOperation]:
    """Return a few operations whose bounds exclude the sum of the first one in `certain`, or an empty list."""
    late = certain[0]
    if late.result is None:
        return []
    adds = nonzero_adds(operations)
    if _not_a_multiple([late], adds):
        return [late]
    earlier = [operation for operation in certain if operation.result is not None and precedes(operation, late)]

    def excludes_sum(early: HistoryOperation | None, counted: Collection[HistoryOperation]) -> bool:
        budget.check()
        bounds = _SumBounds(early, late, set(counted), adds, by_sums=False)
        return not bounds.lowest <= late.result <= bounds.highest

    starts = [None, *earlier[:_MAX_EARLIER_SUMS]]
    for early in starts:
        if excludes_sum(early, ()):
            return [late] if early is None else [early, late]
    for early in [*starts[1:], None]:
        applied = _SumBounds(early, late, set(certain), adds, by_sums=False).applied
        applied.sort(key=lambda add: -abs(add.value))
        if len(applied) <= MAX_REPORTED_OPERATIONS and excludes_sum(early, applied):
            return [*filter(None, [early]), *find_smallest(applied, partial(excludes_sum, early)), late]
    return []


def _with_repeated_adds(violation: Violation, explanation: Explanation) -> Explanation:
    """Extend the explanation with indeterminate adds that would explain the sum if they had been applied twice, as by a
    retry.
    """
    unknown = [
        operation for operation in calls_of(violation.known, "add") if operation.type == "info" and operation.value > 0
    ]
    repeated = find_explaining(violation, unknown) if unknown else []
    hints = [f"{what(add)} began at {called(add)} and may have been applied twice." for add in repeated]
    explanation.extend(*hints, also_named=repeated)
    return explanation


def _not_a_multiple(observers: Sequence[HistoryOperation], adds: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a sum that is not a multiple of the common divisor of the amounts, such as 7 when only even amounts were
    added.
    """
    for observer in observers:
        invoked_adds = [add for add in adds if not precedes(observer, add)]
        amounts = {add.value for add in invoked_adds}
        divisor = math.gcd(*amounts)
        if divisor and observer.result % divisor:
            added = f"Only multiples of {divisor} had been added by then."
            if len(amounts) == 1:
                added = f"Every add until then had the amount {show(invoked_adds[0].value)}."
            return Explanation("no such sum", _NO_SUCH_SUM, fact(observer, _did), added)
    return None


def _out_of_bounds(
    observers: Sequence[HistoryOperation],
    counted: Collection[HistoryOperation],
    adds: Sequence[HistoryOperation],
    by_sums: bool = False,
) -> Explanation | None:
    """Explain a sum outside the bounds that follow from an earlier sum, or from the initial value 0.

    See `_SumBounds` for the meaning of `counted` and `by_sums`.
    """
    for late in observers:
        for early in (None, *(observer for observer in observers if precedes(observer, late))):
            bounds = _SumBounds(early, late, counted, adds, by_sums)
            before = [] if early is None else [fact(early, _did)]
            if late.result < bounds.lowest:
                applied = bounds.applied
                omission = Omission.of(applied[0] if len(applied) == 1 else None, late)
                return Explanation(
                    "counter too low",
                    "The counter returned a sum that was too low.",
                    *([*before, *_listed(applied)] or ["No negative amount can have been added."]),
                    fact(late, _did),
                    f"The sum must have been at least {bounds.lowest} by then.",
                    also_named=applied[:_MAX_LISTED],
                    omission=omission,
                )
            if late.result > bounds.highest:
                return Explanation(
                    "counter too high",
                    "The counter returned a sum that was too high.",
                    *before,
                    fact(late, _did),
                    _count_of_adds(bounds.possible_increases, late, early is not None, by_sums),
                    f"The sum can have been at most {bounds.highest} by then.",
                )
    return None


class _SumBounds:
    """The lowest and the highest sum that the operation `late` can return, given a single earlier sum."""

    def __init__(
        self,
        early: HistoryOperation | None,
        late: HistoryOperation,
        counted: Collection[HistoryOperation],
        adds: Sequence[HistoryOperation],
        by_sums: bool,
    ) -> None:
        """Compute the bounds.

        - `early` is the operation that returned the earlier sum. None stands for the initial value 0.
        - `counted` limits which adds are treated as certain. An add that must have been applied between the two
          operations, but is not in `counted`, is treated as only possibly applied.
        - If `by_sums` is true, an add that returned a sum between the two sums is assumed to have been applied between
          the two operations. This is correct only if all amounts have the same sign.
        """
        first = 0 if early is None else early.result
        own_amount = late.value if late.f == "add" else 0
        last = late.result - own_amount
        self.lowest = self.highest = first + own_amount
        self.applied: list[HistoryOperation] = []
        """The adds that are treated as certainly applied between the two sums."""
        self.possible_increases = 0
        """The number of adds with a positive amount that may have been applied between the two sums."""
        for add in adds:
            if add in (early, late) or precedes(late, add) or (early is not None and precedes(add, early)):
                continue
            is_placed = by_sums and add.result is not None
            if is_placed and not abs(first) < abs(add.result) <= abs(last):
                continue
            is_applied = is_placed or (precedes(add, late) and (early is None or precedes(early, add)))
            if is_applied and add in counted:
                self.applied.append(add)
                self.lowest += add.value
                self.highest += add.value
            else:
                self.lowest += min(0, add.value)
                self.highest += max(0, add.value)
            self.possible_increases += add.value > 0


def _count_of_adds(count: int, observer: HistoryOperation, is_after: bool, by_sums: bool) -> str:
    """Say how many adds can have increased the sum: `Only 2 adds can have increased the sum in between.`"""
    when = "in between" if is_after else "by then"
    add = "other add" if observer.f == "add" else "add"
    adds = f"No {add}" if not count else f"Only 1 {add}" if count == 1 else f"Only {count} {add}s"
    reason = ", as the sums returned by the other adds show" if by_sums else ""
    return f"{adds} can have increased the sum {when}{reason}."


def _same_sum_twice(observers: Sequence[HistoryOperation], adds: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain two adds that returned the same sum, which is impossible if all amounts have the same sign."""
    for first, second in combinations(observers if have_one_sign(adds) else [], 2):
        if first.f == second.f == "add" and first.value and second.value and first.result == second.result:
            return Explanation(
                "counter too low", "Two different adds returned the same sum.", *timeline([first, second], _did)
            )
    return None


def _no_adds_fit(violation: Violation) -> Explanation:
    """Explain a sum that no subset of the adds produces.

    If the proof consists of a single operation, the text also lists up to two concurrent adds that returned a sum.
    """
    late = violation.last
    adds = [
        operation
        for operation in calls_of(violation.known, "add")
        if operation.result is not None and operation not in violation.core
    ]
    concurrent_adds = [add for add in adds if not precedes(add, late)][:_MAX_ADDS_NAMED] if not violation.others else []
    others = [*violation.others, *concurrent_adds]
    return Explanation("no such sum", _NO_SUCH_SUM, *_listed(others), fact(late, _did), also_named=concurrent_adds)


def _did(operation: HistoryOperation) -> str:
    """Describe an operation on a counter: `p2 read 7 (n1)`, or `p3 added 2 and got the sum 9 (n1)`."""
    if operation.f == "add" and operation.type == "ok" and operation.result is not None:
        return (
            f"{who(operation)} added {show(operation.value)} and got the sum {show(operation.result)}{via(operation)}"
        )
    return did(operation)


def _listed(operations: Sequence[HistoryOperation]) -> list[str]:
    """Describe the first few operations in one line each, and say how many are not listed."""
    listed = timeline(operations[:_MAX_LISTED], _did)
    more = len(operations) - _MAX_LISTED
    return [*listed, f"Similar operations that are not listed: {more}."] if more > 0 else listed
