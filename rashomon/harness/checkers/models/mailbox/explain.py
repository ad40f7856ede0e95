"""Explains violations of a mailbox: lost messages, stale listings, and messages that are listed in two different orders."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from itertools import pairwise

from rashomon.harness.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.missing_value import has_newer_value, lost_or_stale
from rashomon.harness.checkers.linearizable.explain.sentences.unwritten_value import (
    explain_unwritten_element,
    explain_unwritten_value,
)
from rashomon.harness.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.harness.checkers.linearizable.explain.values import project, values_read
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.shared.wording import acknowledged, action, format_finding, in_order, invoked
from rashomon.harness.checkers.text.describe import returned, via, who
from rashomon.harness.history.operations import HistoryOperation, begin_of, calls_of, grouped, precedes, successes_of
from rashomon.harness.history.values import canonical, first_difference, show


class MailboxExplainer(ModelExplainer[Model]):
    is_container = True

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation that a `list` or a `mark` exposes. Other violations get the generic explanation."""
        late = violation.last
        explanation = None
        if late.f == "mark" and late.result is True:
            explanation = explain_unwritten_value(violation, late, late.value, "send", _seen(late, late.value))
        elif late.f in ("list", "mark"):
            explanation = (
                (explain_unwritten_element(violation, [late], "send") if late.f == "list" else None)
                or _missing(violation, late, violation.others)
                or _missing(violation, late, _sent_before(violation, late))
                or _skipped(violation, late)
                or _two_orders(violation, late)
            )
        return explanation or any_model.explain(violation)

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        return (canonical(operation.value),) if operation.f == "send" else ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        was_marked = operation.type == "ok" and operation.f == "mark" and operation.result
        return (canonical(operation.value),) if was_marked else ()

    def parts_to_project(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> list[Sequence[HistoryOperation]]:
        messages = {canonical(operation.value) for operation in calls_of(named, "send", "mark")}
        for first, second in pairwise(map(values_read, calls_of(named, "list"))):
            if (position := first_difference(first, second)) is not None:
                messages |= {canonical(first[position]), canonical(second[position])}
        return [project(operations, self.model, messages), operations]


def _seen(operation: HistoryOperation, message: object) -> str:
    verb = "marked" if operation.f == "mark" else "listed"
    return f"{who(operation)} {verb} {show(message)}{via(operation)} by {returned(operation)}"


def _sent_before(violation: Violation, late: HistoryOperation) -> list[HistoryOperation]:
    """Return the acknowledged sends that returned before `late` was invoked, and whose message appears in the result of
    another `list` operation in the proof.
    """
    listed = {
        canonical(message)
        for operation in violation.others
        if operation.f == "list"
        for message in values_read(operation)
    }
    sends = successes_of(violation.history, "send")
    return [send for send in sends if precedes(send, late) and canonical(send.value) in listed]


def _missing(violation: Violation, late: HistoryOperation, others: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a message that `late` did not find, although an operation in `others` had sent or seen it earlier."""
    listed = set(map(canonical, values_read(late))) if late.f == "list" else set()
    for operation in others:
        messages = (
            [operation.value]
            if operation.f == "send" or operation.result is True
            else values_read(operation)
            if operation.f == "list"
            else []
        )
        for message in messages:
            if canonical(message) in listed or not precedes(operation, late) or _finds(late, message) is not False:
                continue
            sentence = format_finding(
                "A message was missing from the mailbox.",
                acknowledged(operation) if operation.f == "send" else f"{_seen(operation, message)}.",
                action(late, f"did not find {show(message)}"),
            )
            return _explain_missing(violation, operation, late, message, sentence)
    return None


def _skipped(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain a listing that contains a message but lacks another message that was sent earlier."""
    sends_by_message = grouped(calls_of(violation.history, "send"), lambda send: canonical(send.value))
    for operation in violation.others:
        if late.f != "list" or operation.f != "send" or _finds(late, operation.value) is not False:
            continue
        for message in values_read(late):
            sends = sends_by_message[canonical(message)]
            if sends and all(precedes(operation, other) for other in sends):
                later = min(sends, key=begin_of)
                sentence = format_finding(
                    "A listing lacked a message, but contained one that was sent later.",
                    acknowledged(operation),
                    invoked(later),
                    action(late, f"listed {show(message)} but not {show(operation.value)}"),
                )
                return _explain_missing(violation, operation, late, operation.value, sentence)
    return None


def _explain_missing(
    violation: Violation, early: HistoryOperation, late: HistoryOperation, message: object, sentence: str
) -> Explanation:
    """Classify a message that `late` did not find as lost mail or a stale read. `early` shows that the message existed."""
    found_newer = late.f == "list" and has_newer_value(violation.history, early, late, "send")

    def finds(operation: HistoryOperation) -> bool | None:
        return _finds(operation, message)

    anomaly = lost_or_stale(violation.history, early, late, finds, "lost mail", found_newer, violation.final_reads)
    return Explanation(anomaly, sentence, omission=violation.omission(message, late))


def _finds(operation: HistoryOperation, message: object) -> bool | None:
    """Return whether the operation found the message, or None if its result does not say."""
    if operation.type != "ok":
        return None
    if operation.f == "list":
        return canonical(message) in map(canonical, values_read(operation))
    return operation.result if operation.f == "mark" and canonical(operation.value) == canonical(message) else None


def _two_orders(violation: Violation, late: HistoryOperation) -> Explanation | None:
    """Explain two listings that have different messages at the same position."""
    messages = values_read(late)
    for operation in violation.others:
        others = values_read(operation) if operation.f == "list" else []
        index = first_difference(others, messages)
        if index is not None:
            facts = in_order(
                (operation, action(operation, f"listed {show(others[index])} as message {index + 1}")),
                (late, action(late, f"listed {show(messages[index])} as message {index + 1}")),
            )
            sentence = format_finding(
                "Two listings of the mailbox had different messages at the same position.", *facts
            )
            return Explanation("order reversed", sentence)
    return None
