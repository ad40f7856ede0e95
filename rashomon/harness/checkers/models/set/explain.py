"""Explains violations of a set: lost, phantom and resurrected elements, and stale reads."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.linearizable.explain.core import is_contradiction
from rashomon.harness.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.harness.checkers.linearizable.explain.sentences import any_model
from rashomon.harness.checkers.linearizable.explain.sentences.missing_value import has_newer_value, lost_or_stale
from rashomon.harness.checkers.linearizable.explain.sentences.unwritten_value import (
    explain_unwritten_element,
    explain_unwritten_value,
)
from rashomon.harness.checkers.linearizable.explain.sentences.violation import (
    Explanation,
    Violation,
)
from rashomon.harness.checkers.linearizable.explain.values import project
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.shared.wording import (
    acknowledged,
    action,
    during,
    fact,
    format_finding,
    in_order,
    invoked,
    timeline,
)
from rashomon.harness.checkers.result import Omission
from rashomon.harness.checkers.text.describe import returned, via, who
from rashomon.harness.history.operations import (
    NEVER,
    HistoryOperation,
    calls_of,
    end_of,
    precedes,
    successes_of,
    unrejected,
)
from rashomon.harness.history.values import canonical, show

_ELEMENT_MISSING = "An element that had been added was missing from the set."
_PHANTOM_ELEMENT = "An element was found in the set when it should have been absent."
_MAX_TRIED = 20
"""The maximum number of elements that are tried as an explanation when two reads differ."""


class SetExplainer(ModelExplainer[Model]):
    write_function = "add"
    is_container = True

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a set."""
        latest_first = sorted(successes_of(violation.core), key=end_of, reverse=True)
        return (
            _from_nowhere(violation, latest_first)
            or _two_that_differ(violation, latest_first)
            or _one_element(violation, latest_first)
            or _skipped(violation, latest_first)
            or _two_reads(latest_first)
            or any_model.explain(violation)
        )

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        return (canonical(operation.value),) if operation.f == "add" else ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        if operation.type != "ok":
            return ()
        if operation.f == "read":
            return map(canonical, operation.result)
        was_present = operation.result is False if operation.f == "add" else operation.result
        return (canonical(operation.value),) if was_present else ()

    def unwritten_values(self, failing: HistoryOperation, operations: Sequence[HistoryOperation]) -> set[Hashable]:
        if failing.f != "read":
            return set()
        return set(map(canonical, failing.result)) - {
            canonical(other.value) for other in operations if other.f != "read"
        }


def _from_nowhere(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain an element that was found although it had not been added."""
    for operation in latest_first:
        if operation.f == "read":
            explanation = explain_unwritten_element(violation, [operation], "add")
        elif _found(operation, canonical(operation.value)):
            found = f"{_describe_present(operation, operation.value)} by {returned(operation)}"
            explanation = explain_unwritten_value(violation, operation, operation.value, "add", found)
        else:
            continue
        if explanation is not None:
            return explanation
    return None


def _found(operation: HistoryOperation, element: object) -> bool | None:
    """Return whether the operation found the element in the set, or None if its result does not say."""
    if operation.f == "read":
        return element in map(canonical, operation.result)
    if canonical(operation.value) != element or operation.result is None:
        return None
    return not operation.result if operation.f == "add" else bool(operation.result)


def _is_present_after(operation: HistoryOperation, element: object) -> bool | None:
    """Return whether the element is in the set directly after the operation, or None if the operation concerns another
    element.
    """
    if operation.f in ("read", "contains"):
        return _found(operation, element)
    return operation.f == "add" if canonical(operation.value) == element else None


def _two_that_differ(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain an element that was present after one operation and absent in a later operation, or vice versa."""
    for late in latest_first:
        for early in latest_first:
            if not precedes(early, late):
                continue
            for element in _differences(early, late):
                if _is_contradiction_about(violation, [early, late], element):
                    return _explain_two(violation, early, late, element)
    return None


def _differences(early: HistoryOperation, late: HistoryOperation) -> list[object]:
    if early.f == late.f == "read":
        in_both = _elements([early]).keys() & _elements([late]).keys()
        return [element for element in _elements([early, late]) if element not in in_both][:_MAX_TRIED]
    elements = _elements(operation for operation in (early, late) if operation.f != "read")
    return [
        element for element in elements if {_is_present_after(early, element), _found(late, element)} == {True, False}
    ]


def _elements(operations: Iterable[HistoryOperation]) -> dict[object, object]:
    """Map each canonical element of these operations to its original JSON form."""
    elements: dict[object, object] = {}
    for operation in operations:
        for value in operation.result if operation.f == "read" else [operation.value]:
            elements.setdefault(canonical(value), value)
    return elements


def _is_contradiction_about(violation: Violation, operations: Sequence[HistoryOperation], element: object) -> bool:
    """Return whether these operations contradict each other about this element, regardless of the other operations'
    outcomes.
    """
    history = project(violation.known, violation.model, {element})
    indexes = {operation.index for operation in operations}
    certain = [operation for operation in history if operation.index in indexes]
    return is_contradiction(certain, history, violation.model, violation.budget) is True


def _explain_two(violation: Violation, early: HistoryOperation, late: HistoryOperation, element: object) -> Explanation:
    value = _elements([early, late])[element]
    if not _found(late, element):
        was_added = early.f == "add" and early.result is not False
        sentence = format_finding(
            _ELEMENT_MISSING,
            fact(early) if was_added else f"{_describe_present(early, value)} {during(early)}.",
            f"{_describe_absent(late, value)} {during(late)}.",
            "No operation can have removed it in between.",
        )
        return Explanation(_stale_or_lost(violation, late, element), sentence, omission=violation.omission(value, late))
    after = f"{_describe_present(late, value)} {during(late)}.", "No operation can have added it in between."
    if early.f == "remove" and early.result is not False:
        sentence = format_finding("An element reappeared in the set after it was removed.", fact(early), *after)
        return Explanation("resurrected element", sentence, omission=Omission.of(early, late))
    absent = f"{_describe_absent(early, value)} {during(early)}."
    return Explanation("phantom element", format_finding(_PHANTOM_ELEMENT, absent, *after))


def _one_element(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain three or more operations that contradict each other about a single element."""
    for element in _elements(latest_first):
        if not _is_contradiction_about(violation, latest_first, element):
            continue
        late = next((operation for operation in latest_first if _found(operation, element) is not None), None)
        concerned = [
            operation
            for operation in violation.shown
            if operation is not late and _is_present_after(operation, element) is not None
        ]
        if late is None or not concerned:
            return None
        value, others = _elements(violation.core)[element], timeline(concerned)
        if _found(late, element):
            sentence = format_finding(_PHANTOM_ELEMENT, *others, f"{_describe_present(late, value)} {during(late)}.")
            return Explanation("phantom element", sentence)
        sentence = format_finding(_ELEMENT_MISSING, *others, f"{_describe_absent(late, value)} {during(late)}.")
        return Explanation(_stale_or_lost(violation, late, element), sentence, omission=violation.omission(value, late))
    return None


def _skipped(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a read that contains an element but lacks another element that was added earlier."""
    if calls_of(violation.known, "remove"):
        return None
    adds = calls_of(violation.shown, "add")
    for read in calls_of(latest_first, "read"):
        for early in adds:
            for late in adds:
                if (
                    precedes(early, late)
                    and _found(read, canonical(late.value))
                    and not _found(read, canonical(early.value))
                ):
                    sentence = format_finding(
                        "A read of the set lacked an element, but contained one that was added later.",
                        acknowledged(early),
                        invoked(late),
                        action(read, f"found {show(late.value)} but not {show(early.value)}"),
                    )
                    anomaly = _stale_or_lost(violation, read, canonical(early.value))
                    return Explanation(anomaly, sentence, omission=Omission.of(early, read))
    return None


def _two_reads(latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain two reads that each contain an element that the other read lacks."""
    reads = calls_of(latest_first, "read")
    if len(reads) != 2:
        return None
    late, early = reads
    in_early = _elements([early])
    in_late = _elements([late])
    only_in_late = next((value for element, value in in_late.items() if element not in in_early), None)
    only_in_early = next((value for element, value in in_early.items() if element not in in_late), None)
    if only_in_late is None or only_in_early is None:
        return None
    facts = in_order(
        (early, action(early, f"found {show(only_in_early)} but not {show(only_in_late)}")),
        (late, action(late, f"found {show(only_in_late)} but not {show(only_in_early)}")),
    )
    sentence = format_finding("Two reads of the set each contained an element that the other lacked.", *facts)
    return Explanation("order reversed", sentence)


def _stale_or_lost(violation: Violation, late: HistoryOperation, element: object) -> Anomaly:
    """Classify an element that `late` did not find as a lost element or a stale read.

    Operations that began after the element was added again are ignored, because they say nothing about the first add.
    """
    concerned = [
        operation for operation in violation.history if operation.f == "read" or canonical(operation.value) == element
    ]
    adds = unrejected(concerned, "add")
    added_again = min((add.began for add in adds[1:] if end_of(add) > late.began), default=NEVER)
    present = [
        operation
        for operation in concerned
        if operation.type == "ok" and operation is not late and _is_present_after(operation, element)
    ]
    early = min(present, key=end_of, default=late)

    def finds(operation: HistoryOperation) -> bool | None:
        if operation.f == "remove" and operation.result is not False:
            return True
        return _found(operation, element) if operation.type == "ok" else None

    until = [operation for operation in concerned if operation.began <= added_again]
    found_newer = late.f == "read" and has_newer_value(violation.history, early, late, "add")
    return lost_or_stale(until, early, late, finds, "lost element", found_newer, violation.final_reads)


def _describe_present(operation: HistoryOperation, value: object) -> str:
    if operation.f == "add":
        return f"{who(operation)}'s add found {show(value)} already in the set{via(operation)}"
    if operation.f == "remove":
        return f"{who(operation)}'s remove found {show(value)} in the set{via(operation)}"
    return f"{who(operation)} found {show(value)} in the set{via(operation)}"


def _describe_absent(operation: HistoryOperation, value: object) -> str:
    if operation.f in ("add", "remove"):
        return f"{who(operation)}'s {operation.f} did not find {show(value)} in the set{via(operation)}"
    return f"{who(operation)} did not find {show(value)} in the set{via(operation)}"
