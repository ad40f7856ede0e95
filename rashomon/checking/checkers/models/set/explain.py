"""Explains violations of a set. Unlike in a log, an element can be removed and added again."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import (
    Disagreement,
    has_newer_value,
)
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.shared.collection import (
    CollectionExplainer,
    elements_of,
    is_contradiction_about,
    latest_first,
    sighting,
)
from rashomon.checking.checkers.models.shared.wording import action, fact, in_order, timeline
from rashomon.checking.checkers.result import Omission
from rashomon.checking.history.operations import NEVER, HistoryOperation, calls_of, end_of, successes_of, unrejected
from rashomon.checking.history.values import canonical, show

_PHANTOM_ELEMENT = "An element was found in the set when it should have been absent."


class SetExplainer(CollectionExplainer):
    write_function = "add"
    lost_anomaly = "lost element"
    an_element = "an element"

    def explain(self, violation: Violation) -> Explanation:
        has_removes = bool(calls_of(violation.known, "remove"))
        return (
            self.unwritten(violation)
            or self.missing(violation)
            or self._appeared(violation)
            or self._one_element(violation)
            or (None if has_removes else self.skipped(violation))
            or _two_reads(violation)
            or any_model.explain(violation)
        )

    def finds(self, operation: HistoryOperation, element: Hashable) -> bool | None:
        if operation.f == "read" or operation.result is None or canonical(operation.value) != element:
            return super().finds(operation, element)
        return not operation.result if operation.f == "add" else bool(operation.result)

    def leaves(self, operation: HistoryOperation, element: Hashable) -> bool | None:
        if operation.f == "remove" and canonical(operation.value) == element:
            return False
        return super().leaves(operation, element)

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        elements = elements_of([operation])
        return elements if operation.f == "read" or self.finds(operation, canonical(operation.value)) else ()

    def unwritten_values(self, failing: HistoryOperation, operations: Sequence[HistoryOperation]) -> set[Hashable]:
        named = elements_of(other for other in operations if other.f != "read")
        return elements_of(calls_of([failing], "read")).keys() - named.keys()

    def _appeared(self, violation: Violation) -> Explanation | None:
        """Explain an element that an operation found, although an earlier one had removed or missed it."""
        for early, late, value in self.disagreements(violation):
            after = sighting(late, value, True), "No operation can have added it in between."
            if early.f == "remove" and early.result is not False:
                return Explanation(
                    "resurrected element",
                    "An element reappeared in the set after it was removed.",
                    fact(early),
                    *after,
                    omission=Omission.of(early, late),
                )
            return Explanation("phantom element", _PHANTOM_ELEMENT, sighting(early, value, False), *after)
        return None

    def _one_element(self, violation: Violation) -> Explanation | None:
        """Explain three or more operations that contradict each other about a single element."""
        core = latest_first(violation)
        for element, value in elements_of(core).items():
            if not is_contradiction_about(violation, core, element):
                continue
            late = next((operation for operation in core if self.finds(operation, element) is not None), None)
            others = [
                other for other in violation.shown if other is not late and self.leaves(other, element) is not None
            ]
            if late is None or not others:
                return None
            if not self.finds(late, element):
                return self.explain_miss(violation, Disagreement(others[0], late, value), *timeline(others))
            return Explanation("phantom element", _PHANTOM_ELEMENT, *timeline(others), sighting(late, value, True))
        return None

    def name_miss(self, violation: Violation, miss: Disagreement) -> Anomaly:
        """A later remove may explain the absence, and what follows another add says nothing about the first."""
        late = miss.late
        element = canonical(miss.value)
        concerned = [other for other in violation.history if other.f == "read" or canonical(other.value) == element]
        adds = unrejected(concerned, "add")
        added_again = min((add.began for add in adds[1:] if end_of(add) > late.began), default=NEVER)
        present = [other for other in successes_of(concerned) if other is not late and self.leaves(other, element)]
        early = min(present, key=end_of, default=late)

        def finds(operation: HistoryOperation) -> bool | None:
            return (operation.f == "remove" and operation.result is not False) or self.finds(operation, element)

        until = [operation for operation in concerned if operation.began <= added_again]
        found_newer = late.f == "read" and has_newer_value(violation.history, early, late, "add")
        return Disagreement(early, late).lost_or_stale(
            until, finds, self.lost_anomaly, found_newer, violation.final_reads
        )


def _two_reads(violation: Violation) -> Explanation | None:
    """Explain two reads that each contain an element that the other read lacks."""
    reads = calls_of(latest_first(violation), "read")
    if len(reads) != 2:
        return None
    late, early = reads
    in_late, in_early = elements_of([late]), elements_of([early])
    only_in_late = [show(value) for element, value in in_late.items() if element not in in_early]
    only_in_early = [show(value) for element, value in in_early.items() if element not in in_late]
    if not (only_in_late and only_in_early):
        return None
    facts = in_order(
        (early, action(early, f"found {only_in_early[0]} but not {only_in_late[0]}")),
        (late, action(late, f"found {only_in_late[0]} but not {only_in_early[0]}")),
    )
    return Explanation(
        "order reversed", "Two reads of the set each contained an element that the other lacked.", *facts
    )
