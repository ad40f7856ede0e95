"""Explains violations of a write-once register: a second successful write, a changed value, or a lost write."""

from __future__ import annotations

from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import Disagreement
from rashomon.checking.checkers.linearizable.explain.sentences.unwritten_value import explain_unwritten_value
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_by
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.one_value import OneValueExplainer
from rashomon.checking.checkers.models.shared.wording import acknowledged, action, fact
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import called, returned, what
from rashomon.checking.history.operations import HistoryOperation, begin_of, end_of, precedes, successes_of, unrejected
from rashomon.checking.history.values import canonical


class WriteOnceExplainer(OneValueExplainer[Model]):
    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a write-once register."""
        return (
            _written_twice(violation)
            or _never_written(violation)
            or _found_too_early(violation)
            or _changed(violation)
            or _forgotten(violation)
            or any_model.explain(violation)
        )


def _written_twice(violation: Violation) -> Explanation | None:
    """Explain two writes that both succeeded."""
    writes = successes_of(unrejected(violation.core, "write"))
    if len(writes) < 2:
        return None
    return Explanation(
        "written twice", "Two writes to a write-once register both succeeded.", *map(acknowledged, writes[:2])
    )


def _never_written(violation: Violation) -> Explanation | None:
    """Explain a read that returned a value, or a write that was rejected, before any write had been invoked."""
    for operation in violation.core:
        if operation.f == "read" and operation.type == "ok" and operation.result is not None:
            explanation = explain_unwritten_value(violation, operation, operation.result, "write", did_by(operation))
            if explanation is not None:
                return explanation
        if operation.f == "write" and operation.result is False:
            first = min(unrejected(violation.history, "write"), key=begin_of, default=None)
            if first is None:
                return _wrongly_rejected(operation, "No other write can have succeeded.")
            if precedes(operation, first):
                began = f"The earliest of the other writes, {what(first)}, did not begin until {called(first)}."
                return _wrongly_rejected(operation, began, first)
    return None


def _found_too_early(violation: Violation) -> Explanation | None:
    """Explain a read that returned a value, or a write that was rejected, before the only successful write was invoked."""
    for write in unrejected(violation.core, "write"):
        began = f"The successful write, {what(write)}, did not begin until {called(write)}."
        for operation in violation.core:
            if not precedes(operation, write):
                continue
            if operation.result is False:
                return _rejected_before_success(violation, operation, write) or _wrongly_rejected(operation, began)
            if canonical(operation.result) == canonical(write.value):
                return Explanation(
                    "value from the future", "A read returned a value before it was written.", fact(operation), began
                )
    return None


def _wrongly_rejected(write: HistoryOperation, reason: str, *also_named: HistoryOperation) -> Explanation:
    headline = "A write was rejected although the register was still empty."
    return Explanation("write refused wrongly", headline, _rejected(write), reason, also_named=also_named)


def _rejected_before_success(
    violation: Violation, rejected: HistoryOperation, write: HistoryOperation
) -> Explanation | None:
    """Explain a rejection that may have been right, because a write with an unknown outcome had begun."""
    for other in violation.history:
        if other.f == "write" and other.type == "info" and write.type == "ok" and not precedes(rejected, other):
            doubt = f"The outcome of {what(other)}, which began at {called(other)}, is unknown: it may have happened."
            headline = "A write succeeded after another had found the register written."
            return Explanation(
                "written twice", headline, doubt, _rejected(rejected), acknowledged(write), also_named=[other]
            )
    return None


def _changed(violation: Violation) -> Explanation | None:
    """Explain a write-once register that held two different values, as shown by reads or by a successful write."""
    seen: dict[object, str] = {}
    for operation in sorted(violation.core, key=end_of):
        if operation.f == "read" and operation.result is not None:
            seen.setdefault(canonical(operation.result), fact(operation))
        elif operation.f == "write" and operation.result is not False:
            seen.setdefault(canonical(operation.value), acknowledged(operation))
    if len(seen) < 2:
        return None
    return Explanation("value changed", "A write-once register held two different values.", *seen.values())


def _forgotten(violation: Violation) -> Explanation | None:
    """Explain a read that found the register empty, although an earlier operation shows that it had been written."""
    for late in successes_of(violation.core, "read"):
        if late.result is not None:
            continue
        earlier = [operation for operation in violation.core if precedes(operation, late)]
        if earlier:
            first = min(earlier, key=end_of)
            miss = Disagreement(first, late)
            anomaly = miss.lost_or_stale(violation.history, _finds, "lost write", False, violation.final_reads)
            write = next(iter(unrejected(violation.shown, "write")), None)
            return Explanation(
                anomaly,
                "A read found the register empty after it had been written.",
                _evidence_of_write(first),
                action(late, "found the register empty"),
                omission=Omission.of(write, late),
            )
    return None


def _finds(operation: HistoryOperation) -> bool | None:
    """Return whether the operation found the register already written, or None if its result does not say."""
    if operation.f == "read" and operation.type == "ok":
        return operation.result is not None
    return None if operation.result is None else not operation.result


def _evidence_of_write(first: HistoryOperation) -> str:
    if first.f == "read":
        return fact(first)
    if first.result is False:
        return f"{what(first)} was rejected at {returned(first)}, so another write had succeeded by then."
    return acknowledged(first)


def _rejected(write: HistoryOperation) -> str:
    return f"{what(write)} was rejected at {returned(write)}."
