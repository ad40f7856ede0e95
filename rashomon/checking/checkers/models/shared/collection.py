"""Explains the violations that sets, logs and mailboxes have in common.

A model says only what an operation shows about one element (`finds` and `leaves`), and in which order the rules apply.

    add 5     |==|
    read            |==| without 5                 missing: 5 was there before the read began

    add 5     |==|
    add 6           |==|
    read    |=============| with 6, without 5      skipped: 5 was there before 6
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice, permutations, product
from typing import Any, ClassVar

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.core import is_contradiction
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import (
    Disagreement,
    has_newer_value,
)
from rashomon.checking.checkers.linearizable.explain.sentences.unwritten_value import explain_unwritten_value
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.linearizable.explain.values import READ_ALL, project, values_read
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    action,
    during,
    in_order,
    invoked,
)
from rashomon.checking.checkers.text.describe import returned, via, who
from rashomon.checking.history.operations import (
    HistoryOperation,
    begin_of,
    calls_of,
    end_of,
    grouped,
    precedes,
    successes_of,
    unrejected,
)
from rashomon.checking.history.values import canonical, first_difference, show

_MAX_TRIED = 50
"""The number of elements of one read that are tried as an explanation."""


class CollectionExplainer(ModelExplainer[Model]):
    """Each rule returns None if the violation is of another kind."""

    is_container = True
    write_function: ClassVar[str]
    lost_anomaly: ClassVar[Anomaly]
    an_element: ClassVar[str]
    """What findings call an element, such as `a message`."""

    def finds(self, operation: HistoryOperation, element: Hashable) -> bool | None:
        """Return whether an operation found the element, or None if its result does not say."""
        if operation.type == "ok" and operation.f in READ_ALL:
            return element in map(canonical, values_read(operation))
        return None

    def leaves(self, operation: HistoryOperation, element: Hashable) -> bool | None:
        """Return whether the element is present directly after an operation, or None if that is unknown."""
        if operation.f == self.write_function and canonical(operation.value) == element:
            return True
        return self.finds(operation, element)

    def unwritten(self, violation: Violation) -> Explanation | None:
        """Explain an element that was found before it was written. Prefers one that a client has tried to write."""
        for observer in latest_first(violation):
            if explanations := list(islice(self._unwritten_elements(violation, observer), _MAX_TRIED)):
                return max(explanations, key=lambda explanation: bool(explanation.also_named))
        return None

    def _unwritten_elements(self, violation: Violation, observer: HistoryOperation) -> Iterator[Explanation]:
        writes = unrejected(violation.history, self.write_function)
        written = elements_of(write for write in writes if not precedes(observer, write))
        for element, value in elements_of([observer]).items():
            if element not in written and self.finds(observer, element):
                seen = f"{who(observer)} found {show(value)}{via(observer)} by {returned(observer)}"
                if explanation := explain_unwritten_value(violation, observer, value, self.write_function, seen):
                    yield explanation

    def disagreements(self, violation: Violation) -> Iterator[Disagreement]:
        """Yield the pairs in the core that contradict each other about one element, the latest first."""
        for late, early in permutations(latest_first(violation), 2):
            for element, value in _differences(early, late) if precedes(early, late) else ():
                answers = {self.leaves(early, element), self.finds(late, element)}
                if answers == {True, False} and is_contradiction_about(violation, [early, late], element):
                    yield Disagreement(early, late, value)

    def missing(self, violation: Violation) -> Explanation | None:
        """Explain an element that an operation did not find, although an earlier one had written or found it."""
        for early, late, value in self.disagreements(violation):
            if self.leaves(early, canonical(value)):
                is_write = early.f == self.write_function and early.result is not False
                evidence = acknowledged(early) if is_write else sighting(early, value, True)
                return self.explain_miss(violation, Disagreement(early, late, value), evidence)
        return None

    def skipped(self, violation: Violation) -> Explanation | None:
        """Explain a read that lacks an element, but has one that was written later."""
        writes = grouped(calls_of(violation.history, self.write_function), lambda write: canonical(write.value))
        shown = calls_of(violation.shown, self.write_function)
        for read, early in product(calls_of(latest_first(violation), *READ_ALL), shown):
            if self.finds(read, canonical(early.value)):
                continue
            for element, value in elements_of([*shown, read]).items():
                # A write that did not find its element is the origin of that element, whichever other writes there are.
                origins = [write for write in shown if self.finds(write, element) is False] or writes[element]
                is_later = origins and all(precedes(early, write) for write in origins)
                if is_later and self.finds(read, element):
                    later = min(origins, key=begin_of)
                    anomaly = self.name_miss(violation, Disagreement(early, read, early.value))
                    return Explanation(
                        anomaly,
                        f"A read of the {self.model.name} lacked {self.an_element}, but had one that was written later.",
                        acknowledged(early),
                        invoked(later),
                        action(read, f"found {show(value)} but not {show(early.value)}"),
                        also_named=[later],
                        omission=violation.omission(early.value, read),
                    )
        return None

    def two_orders(self, violation: Violation, anomaly: Anomaly) -> Explanation | None:
        """Explain two reads of an ordered collection that have different elements at the same position."""
        for reads in permutations(calls_of(latest_first(violation), *READ_ALL), 2):
            if (position := first_difference(*map(values_read, reads))) is not None:
                headline = f"Two reads found different values at the same position in the {self.model.name}."
                facts = in_order(*(read_at(read, position) for read in reads))
                return Explanation(anomaly, headline, *facts)
        return None

    def explain_miss(self, violation: Violation, miss: Disagreement, *evidence: str) -> Explanation:
        """`evidence` has the lines that show that the element was present."""
        headline = f"{self.an_element.capitalize()} was missing from the {self.model.name}."
        omission = violation.omission(miss.value, miss.late)
        return Explanation(
            self.name_miss(violation, miss),
            headline,
            *evidence,
            sighting(miss.late, miss.value, False),
            omission=omission,
        )

    def name_miss(self, violation: Violation, miss: Disagreement) -> Anomaly:
        """Return whether a missing element is lost, or the read was only stale."""
        found_newer = miss.late.f in READ_ALL and has_newer_value(
            violation.history, miss.early, miss.late, self.write_function
        )
        finds = partial(self.finds, element=canonical(miss.value))
        return miss.lost_or_stale(violation.history, finds, self.lost_anomaly, found_newer, violation.final_reads)


def latest_first(violation: Violation) -> list[HistoryOperation]:
    return sorted(successes_of(violation.core), key=end_of, reverse=True)


def elements_of(operations: Iterable[HistoryOperation]) -> dict[Hashable, Any]:
    """Map each element that the operations name or return to its JSON form."""
    return {
        canonical(value): value
        for operation in operations
        for value in (values_read(operation) if operation.f in READ_ALL else [operation.value])
    }


def _differences(early: HistoryOperation, late: HistoryOperation) -> list[tuple[Hashable, Any]]:
    """Return the elements on which two operations can disagree, each with its JSON form."""
    if about_one := [operation for operation in (early, late) if operation.f not in READ_ALL]:
        return list(elements_of(about_one).items())
    first, second = elements_of([early]), elements_of([late])
    in_both = first.keys() & second.keys()
    return [(element, value) for element, value in (first | second).items() if element not in in_both][:_MAX_TRIED]


def is_contradiction_about(violation: Violation, operations: Sequence[HistoryOperation], element: Hashable) -> bool:
    """Return whether the operations contradict each other about one element, whatever else happened."""
    history = project(violation.known, violation.model, {element})
    indexes = {operation.index for operation in operations}
    certain = [operation for operation in history if operation.index in indexes]
    return is_contradiction(certain, history, violation.model, violation.budget) is True


def sighting(operation: HistoryOperation, value: object, is_found: bool | None) -> str:
    """Describe what an operation saw: `p2 did not find 7 (n1) between 1.000 s and 2.000 s.`"""
    subject = who(operation) if operation.f in (*READ_ALL, "contains") else f"{who(operation)}'s {operation.f}"
    return f"{subject} {'found' if is_found else 'did not find'} {show(value)}{via(operation)} {during(operation)}."


def read_at(read: HistoryOperation, position: int) -> tuple[HistoryOperation, str]:
    return read, action(read, f"read {show(values_read(read)[position])} at position {position}")
