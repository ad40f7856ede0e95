"""The steps that the fast algorithms for queues and stacks share. A *put* inserts a value, and a *take* removes one."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Generic, TypeVar

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.checkers.models.shared.emptiness import suffix_minima
from rashomon.checking.history.operations import HistoryOperation, end_of, precedes
from rashomon.checking.history.values import canonical, show


@dataclass(slots=True, eq=False)
class InsertedValue:
    """A value, with the operations that inserted and removed it."""

    put: HistoryOperation
    take: HistoryOperation | None = None

    def operations(self) -> set[HistoryOperation]:
        return {self.put} if self.take is None else {self.put, self.take}


_Value = TypeVar("_Value", bound=InsertedValue)


class ContainerHistory(Generic[_Value]):
    """The history of one queue or stack, grouped by value."""

    def __init__(
        self,
        operations: Sequence[HistoryOperation],
        put: str,
        make_value: Callable[[HistoryOperation], _Value],
        budget: Budget,
    ) -> None:
        """Raises `Undecided` if a value was inserted twice, and `Contradiction` if one was removed without being there."""
        self.budget = budget
        self.empty_takes: list[HistoryOperation] = []
        self.indeterminate_takes: list[HistoryOperation] = []
        values: dict[Hashable, _Value] = {}
        takes = []
        for operation in budget.checking(operations):
            if operation.f == put:
                name = canonical(operation.value)
                if name in values:
                    raise Undecided(f"the value {show(operation.value)} was inserted more than once")
                values[name] = make_value(operation)
            elif operation.type == "info":
                self.indeterminate_takes.append(operation)
            elif operation.result is None:
                self.empty_takes.append(operation)
            else:
                takes.append(operation)
        for take in takes:
            value = values.get(canonical(take.result))
            if value is None or value.take is not None or precedes(take, value.put):
                proof = [take] if value is None else [*value.operations(), take]
                raise Contradiction("a value was removed that was not there", proof)
            value.take = take
        self.values = [value for value in values.values() if value.put.ended is not None or value.take is not None]
        """The values whose put has taken effect."""
        self.remaining = [value for value in self.values if value.take is None]
        """The values that no acknowledged take returned."""

    def assign_indeterminate_takes(
        self, blocked_by: Callable[[_Value], _Value | None]
    ) -> dict[_Value, HistoryOperation]:
        """Return an indeterminate take for each remaining value that must have been removed, the earliest deadline first.

        `blocked_by` returns the first value to be taken among those that cannot be removed before the given one.
        Raises `Contradiction` if too few indeterminate takes were invoked in time.
        """
        first_empty = suffix_minima([(end_of(empty), empty) for empty in self.empty_takes])
        empty_calls = [empty.began for empty in self.empty_takes]
        due = []
        for value in self.remaining:
            reasons = []
            if blocked := blocked_by(value):
                reasons.append((end_of(blocked.take), blocked.operations()))
            if (index := bisect_right(empty_calls, end_of(value.put))) < len(first_empty):
                reasons.append((first_empty[index][0], {first_empty[index][1]}))
            if reasons:
                deadline, evidence = min(reasons, key=itemgetter(0))
                due.append((deadline, value.put.began, value, evidence))
        due.sort(key=itemgetter(0, 1))
        takes = self.indeterminate_takes
        assigned = {}
        proof: set[HistoryOperation] = set()
        for ordinal, (deadline, _, value, evidence) in enumerate(due):
            proof.update(evidence, [value.put])
            if ordinal >= len(takes) or takes[ordinal].began > deadline:
                proof.update(take for take in takes if take.began < deadline)
                raise Contradiction("a value should have been removed, but no take can have done so", proof)
            assigned[value] = takes[ordinal]
        return assigned
