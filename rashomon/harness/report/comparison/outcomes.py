"""Finds the first operation at which the clients of two runs observed something different.

Operations are paired by their process and their position in that process. Only the final outcome of an operation counts:
`ok` with its result, `fail`, or unknown. Error messages, retries, timing and the replica that responded are ignored,
because two protocols differ in all of these even if they give clients the same results.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from operator import attrgetter
from typing import Literal, NamedTuple

from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import TRANSACTION, grouped
from rashomon.harness.history.values import canonical, show_steps
from rashomon.harness.report.operations import DisplayedOperation, display_operation, pair_leniently
from rashomon.harness.report.text import plain_text, shorten_with_length
from rashomon.node.describe import describe_operation

_MAX_TEXT = 120


class ComparedOperation(NamedTuple):
    """A completed operation. Its request and result are kept in full, because the displayed values may be shortened."""

    displayed: DisplayedOperation
    invocation: Event
    completion: Event

    @property
    def request(self) -> Hashable:
        return canonical([self.invocation.get(field) for field in ("f", "key", "value")])

    @property
    def outcome(self) -> Hashable:
        result = self.completion.get("result") if self.displayed.outcome == "ok" else None
        return self.displayed.outcome, canonical(result)

    def describe_request(self) -> str:
        operation = {field: self.invocation.get(field) for field in ("f", "key", "value")}
        if operation["f"] == TRANSACTION:
            return f"the transaction ({plain_text(show_steps(operation['value']), _MAX_TEXT)})"
        return plain_text(describe_operation(operation), _MAX_TEXT)

    def describe_outcome(self) -> str:
        """Return a phrase such as `returns 1` or `fails`."""
        displayed = self.displayed
        if displayed.outcome != "ok":
            return "fails" if displayed.outcome == "fail" else "has an unknown outcome"
        result = f"({displayed.value})" if displayed.f == TRANSACTION else displayed.result
        return "succeeds" if result is None else f"returns {shorten_with_length(result, _MAX_TEXT)}"


Pair = tuple[ComparedOperation, ComparedOperation]


@dataclass(frozen=True)
class OutcomeComparison:
    """The result of comparing the operations of two runs."""

    kind: Literal["same", "different outcomes", "different requests", "unrelated"]
    """`same` also applies if a run has additional operations. `unrelated` runs have no operation in common."""
    sentence: str
    difference: Pair | None = None
    """The first pair of operations with different outcomes or requests."""


def read_completed_operations(events: Sequence[Event]) -> list[ComparedOperation]:
    """Return the operations that have a recorded outcome. An operation that was pending when the history ended has none."""
    operations = [
        ComparedOperation(display_operation(invocation, completion), invocation, completion)
        for invocation, completion in pair_leniently(events)
        if completion
    ]
    return sorted(operations, key=lambda operation: operation.displayed.call)


def compare_outcomes(first: Sequence[ComparedOperation], second: Sequence[ComparedOperation]) -> OutcomeComparison:
    """Compare the outcomes of two runs, up to the first operation that only one of the runs has."""
    if not first or not second:
        empty = "Neither run has a" if not first and not second else f"The {'right' if first else 'left'} run has no"
        return OutcomeComparison("unrelated", f"{empty} completed operation, so there are no outcomes to compare.")
    shared, mismatch = _pair_operations(first, second)
    if differing := next((pair for pair in shared if pair[0].outcome != pair[1].outcome), None):
        left, right = (operation.describe_outcome() for operation in differing)
        contrast = f"{left} on the left, but {right} on the right" if left != right else "returns different values"
        sentence = f"First difference: {differing[0].describe_request()} {contrast}."
        return OutcomeComparison("different outcomes", sentence, differing)
    if not shared:
        sentence = "The clients sent different operations from the start, so the outcomes cannot be compared."
        return OutcomeComparison("unrelated", sentence)
    same = _describe_same(len(shared), is_complete=len(shared) == len(first) == len(second))
    if mismatch is not None:
        left, right = (operation.describe_request() for operation in mismatch)
        sentence = (
            f"{same} Then a client sends {left} on the left, but {right} on the right, "
            "so later outcomes are not compared."
        )
        return OutcomeComparison("different requests", sentence, mismatch)
    if len(shared) < max(len(first), len(second)):
        same += (
            " The rest are not compared, because the runs completed different operations: "
            f"{len(first):,} in all on the left, and {len(second):,} on the right."
        )
    return OutcomeComparison("same", same)


def _describe_same(count: int, is_complete: bool) -> str:
    if count == 1:
        return f"The {'only' if is_complete else 'first'} operation has the same outcome in both runs."
    return f"{'All' if is_complete else 'The first'} {count:,} operations have the same outcomes in both runs."


def _pair_operations(
    first: Sequence[ComparedOperation], second: Sequence[ComparedOperation]
) -> tuple[list[Pair], Pair | None]:
    """Return the pairs of equal requests that precede every unmatched operation, and the first pair of different requests.

    An unmatched operation can change the results of all later operations, so these say nothing about the systems.
    """
    left_by_process, right_by_process = (grouped(run, attrgetter("displayed.process")) for run in (first, second))
    equal: list[Pair] = []
    different: list[Pair] = []
    left_end = right_end = math.inf
    for process in left_by_process | right_by_process:
        for left, right in zip_longest(left_by_process[process], right_by_process[process]):
            if left and right and left.request == right.request:
                equal.append((left, right))
                continue
            left_end = min(left_end, left.displayed.call) if left else left_end
            right_end = min(right_end, right.displayed.call) if right else right_end
            if left and right:
                different.append((left, right))
            break
    shared = [
        (left, right) for left, right in equal if left.displayed.call < left_end and right.displayed.call < right_end
    ]
    mismatches = (
        (left, right)
        for left, right in different
        if left.displayed.call == left_end or right.displayed.call == right_end
    )
    return sorted(shared, key=lambda pair: min(operation.displayed.returned or 0 for operation in pair)), next(
        mismatches, None
    )
