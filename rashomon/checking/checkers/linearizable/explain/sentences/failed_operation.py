"""Adds failed operations to an explanation if they appear to have taken effect.

An operation that was reported as failed must never take effect. If the violation disappears when we assume that the
operation did take effect, then it probably did.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.linearizable.explain.core import is_contradiction
from rashomon.checking.checkers.linearizable.explain.explainer import explainer_of
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.explain.values import values_of
from rashomon.checking.checkers.text.describe import doubt_failures, what
from rashomon.checking.history.operations import HistoryOperation, in_call_order, with_unknown_outcome

_EXPLAINED_ALREADY = ("value from nowhere", "value from the future", "failed write seen")
_COUNTING_ANOMALIES = ("no such place", "no such sum", "counter too high")
"""The anomalies whose explanations count operations.

These explanations mention failed operations even if the failed operations would not explain the violation.
"""
_MAX_TRIED = 8
_MAX_LISTED = 3


def add_failed_operations(violation: Violation, explanation: Explanation) -> Explanation:
    """Extend an explanation with the failed operations that would explain the violation if they had taken effect."""
    failed = _related_failed_writes(violation, explanation.anomaly in _COUNTING_ANOMALIES)
    if not failed or explanation.anomaly in _EXPLAINED_ALREADY:
        return explanation
    needed = find_explaining(violation, failed)
    if needed:
        conclusion = f"If {'it' if len(needed) == 1 else 'they'} took effect anyway, that would explain this violation."
        explanation.anomaly = "failed write seen"
        explanation.extend(_describe_failed(needed), conclusion, doubt_failures(needed), also_named=needed)
    elif explanation.anomaly in _COUNTING_ANOMALIES:
        conclusion = f"{'It is' if len(failed) == 1 else 'They are'} therefore not counted above."
        explanation.extend(
            _describe_failed(failed), conclusion, doubt_failures(failed), also_named=failed[:_MAX_LISTED]
        )
    return explanation


def _related_failed_writes(violation: Violation, are_counted: bool) -> list[HistoryOperation]:
    """Return the failed writes that were called before the last operation of the core returned.

    Unless `are_counted` is true, only writes of values that occur in the core are considered.
    """
    explainer = explainer_of(violation.model)
    end = violation.last.ended or 0
    failed = [
        operation for operation in violation.failed if operation.f == explainer.write_function and operation.began < end
    ]
    values = None if are_counted else set(values_of(violation.core, violation.model))
    return explainer.failed_writes_to_suspect(failed, values)


def find_explaining(violation: Violation, operations: Sequence[HistoryOperation]) -> list[HistoryOperation]:
    """Return a few of the given operations that would explain the violation if each took effect one extra time.

    Each single operation is tried, and then all of them together if there are at most `_MAX_LISTED`. Returns an empty
    list if no attempt works, if the test is inconclusive, or if more than `_MAX_TRIED` operations are given.
    """
    if len(operations) > _MAX_TRIED or _is_violation_with(violation, []) is not True:
        return []
    choices = [[operation] for operation in operations]
    if 1 < len(operations) <= _MAX_LISTED:
        choices.append(list(operations))
    return next((choice for choice in choices if _is_violation_with(violation, choice) is False), [])


def _is_violation_with(violation: Violation, failed: Sequence[HistoryOperation]) -> bool | None:
    """Return whether the core stays contradictory if the `failed` operations may have taken effect, or None if undecided."""
    possible = [with_unknown_outcome(operation) for operation in failed]
    history = in_call_order([*violation.known, *possible])
    return is_contradiction(violation.core, history, violation.model, violation.budget)


def _describe_failed(failed: Sequence[HistoryOperation]) -> str:
    names = " and ".join(map(what, failed[:_MAX_LISTED]))
    if len(failed) > _MAX_LISTED:
        names += f" and {len(failed) - _MAX_LISTED} more"
    if len(failed) == 1:
        return f"{names} was reported as failed, so it must not take effect."
    return f"{names} were reported as failed, so they must not take effect."
