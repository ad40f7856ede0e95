"""Explains violations of a mailbox, which is a log in which `mark` also shows whether a message exists."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from itertools import pairwise

from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.explain.values import project, values_read
from rashomon.checking.checkers.models.shared.collection import CollectionExplainer
from rashomon.checking.history.operations import HistoryOperation, calls_of
from rashomon.checking.history.values import canonical, first_difference


class MailboxExplainer(CollectionExplainer):
    write_function = "send"
    lost_anomaly = "lost mail"
    an_element = "a message"

    def explain(self, violation: Violation) -> Explanation:
        return (
            self.unwritten(violation)
            or self.missing(violation)
            or self.skipped(violation)
            or self.two_orders(violation, "order reversed")
            or any_model.explain(violation)
        )

    def finds(self, operation: HistoryOperation, element: Hashable) -> bool | None:
        if operation.type == "ok" and operation.f == "mark" and canonical(operation.value) == element:
            return bool(operation.result)
        return super().finds(operation, element)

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
