"""Explains violations of a set: lost, phantom and resurrected elements, and stale reads."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import islice

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.describe import returned, via, who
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
    finding_lines,
    in_order,
    invoked,
    timeline,
)
from rashomon.harness.history.operations import NEVER, HistoryOperation, end_of, precedes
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
        latest_first = sorted((one for one in violation.core if one.type == "ok"), key=end_of, reverse=True)
        return (
            _from_nowhere(violation, latest_first)
            or _two_that_differ(violation, latest_first)
            or _one_element(violation, latest_first)
            or _skipped(violation, latest_first)
            or _two_reads(violation, latest_first)
            or any_model.explain(violation)
        )

    def values_written(self, operation: HistoryOperation) -> Iterable[Hashable]:
        return (canonical(operation.value),) if operation.f == "add" else ()

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        if operation.type != "ok":
            return ()
        if operation.f == "read":
            return map(canonical, operation.result)
        was_there = operation.result is False if operation.f == "add" else operation.result
        return (canonical(operation.value),) if was_there else ()

    def unwritten_values(self, failing: HistoryOperation, operations: Sequence[HistoryOperation]) -> set[Hashable]:
        if failing.f != "read":
            return set()
        return set(map(canonical, failing.result)) - {
            canonical(other.value) for other in operations if other.f != "read"
        }


def _from_nowhere(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain an element that was found although it had not been added."""
    for one in latest_first:
        if one.f == "read":
            explanation = explain_unwritten_element(violation, [one], "add")
        elif _found(one, canonical(one.value)):
            found = f"{_finding(one, one.value)} by {returned(one)}"
            explanation = explain_unwritten_value(violation, one, one.value, "add", found)
        else:
            continue
        if explanation is not None:
            return explanation
    return None


def _found(one: HistoryOperation, element: object) -> bool | None:
    """Return whether the operation found the element in the set, or None if its result does not say."""
    if one.f == "read":
        return element in map(canonical, one.result)
    if canonical(one.value) != element or one.result is None:
        return None
    return not one.result if one.f == "add" else bool(one.result)


def _is_there_after(one: HistoryOperation, element: object) -> bool | None:
    """Return whether the element is in the set directly after the operation, or None if the operation concerns another
    element.
    """
    if one.f in ("read", "contains"):
        return _found(one, element)
    return one.f == "add" if canonical(one.value) == element else None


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
    elements = _elements([one for one in (early, late) if one.f != "read"] or [early, late])
    differing = (
        element for element in elements if {_is_there_after(early, element), _found(late, element)} == {True, False}
    )
    return list(islice(differing, _MAX_TRIED))


def _elements(operations: Iterable[HistoryOperation]) -> Iterator[object]:
    seen: set[object] = set()
    for one in operations:
        for value in one.result if one.f == "read" else [one.value]:
            if (element := canonical(value)) not in seen:
                seen.add(element)
                yield element


def _is_contradiction_about(violation: Violation, operations: Sequence[HistoryOperation], element: object) -> bool:
    """Return whether these operations contradict each other about this element, regardless of the other operations'
    outcomes.
    """
    history = project(violation.known, violation.model, {element})
    indexes = {one.index for one in operations}
    certain = [one for one in history if one.index in indexes]
    return is_contradiction(certain, history, violation.model, violation.budget) is True


def _explain_two(violation: Violation, early: HistoryOperation, late: HistoryOperation, element: object) -> Explanation:
    value = _value([early, late], element)
    if not _found(late, element):
        was_added = early.f == "add" and early.result is not False
        sentence = finding_lines(
            _ELEMENT_MISSING,
            fact(early) if was_added else f"{_finding(early, value)} {during(early)}.",
            f"{_missing(late, value)} {during(late)}.",
            "No operation can have removed it in between.",
        )
        return Explanation(_stale_or_lost(violation, late, element), sentence)
    after = f"{_finding(late, value)} {during(late)}.", "No operation can have added it in between."
    if early.f == "remove" and early.result is not False:
        sentence = finding_lines("An element reappeared in the set after it was removed.", fact(early), *after)
        return Explanation("resurrected element", sentence)
    absent = f"{_missing(early, value)} {during(early)}."
    return Explanation("phantom element", finding_lines(_PHANTOM_ELEMENT, absent, *after))


def _one_element(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain three or more operations that contradict each other about a single element."""
    for element in _elements(latest_first):
        if not _is_contradiction_about(violation, latest_first, element):
            continue
        late = next((one for one in latest_first if _found(one, element) is not None), None)
        concerned = [one for one in violation.shown if one is not late and _is_there_after(one, element) is not None]
        if late is None or not concerned:
            return None
        value, others = _value(violation.core, element), timeline(concerned)
        if _found(late, element):
            sentence = finding_lines(_PHANTOM_ELEMENT, *others, f"{_finding(late, value)} {during(late)}.")
            return Explanation("phantom element", sentence)
        sentence = finding_lines(_ELEMENT_MISSING, *others, f"{_missing(late, value)} {during(late)}.")
        return Explanation(_stale_or_lost(violation, late, element), sentence)
    return None


def _skipped(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a read that contains an element but lacks another element that was added earlier."""
    if any(one.f == "remove" for one in violation.known):
        return None
    adds = [one for one in violation.shown if one.f == "add"]
    for read in latest_first:
        if read.f != "read":
            continue
        for early in adds:
            for late in adds:
                if (
                    precedes(early, late)
                    and _found(read, canonical(late.value))
                    and not _found(read, canonical(early.value))
                ):
                    sentence = finding_lines(
                        "A read of the set lacked an element, but contained one that was added later.",
                        acknowledged(early),
                        invoked(late),
                        action(read, f"found {show(late.value)} but not {show(early.value)}"),
                    )
                    return Explanation(_stale_or_lost(violation, read, canonical(early.value)), sentence)
    return None


def _two_reads(violation: Violation, latest_first: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain two reads that each contain an element that the other read lacks."""
    reads = [one for one in latest_first if one.f == "read"]
    if len(reads) != 2:
        return None
    late, early = reads
    of_late = next((value for value in late.result if not _found(early, canonical(value))), None)
    of_early = next((value for value in early.result if not _found(late, canonical(value))), None)
    if of_late is None or of_early is None:
        return None
    facts = in_order(
        (early, action(early, f"found {show(of_early)} but not {show(of_late)}")),
        (late, action(late, f"found {show(of_late)} but not {show(of_early)}")),
    )
    sentence = finding_lines("Two reads of the set each contained an element that the other lacked.", *facts)
    return Explanation("order reversed", sentence)


def _value(operations: Iterable[HistoryOperation], element: object) -> object:
    """Return the original JSON form of a canonical element, as it occurs in these operations."""
    values = (value for one in operations for value in (one.result if one.f == "read" else [one.value]))
    return next(value for value in values if canonical(value) == element)


def _stale_or_lost(violation: Violation, late: HistoryOperation, element: object) -> Anomaly:
    """Classify an element that `late` did not find as a lost element or a stale read.

    Operations that began after the element was added again are ignored, because they say nothing about the first add.
    """
    concerned = [one for one in violation.history if one.f == "read" or canonical(one.value) == element]
    adds = [one for one in concerned if one.f == "add" and one.result is not False]
    added_again = min((one.began for one in adds[1:] if end_of(one) > late.began), default=NEVER)
    there = [one for one in concerned if one.type == "ok" and one is not late and _is_there_after(one, element)]
    early = min(there, key=end_of, default=late)

    def finds(one: HistoryOperation) -> bool | None:
        if one.f == "remove" and one.result is not False:
            return True
        return _found(one, element) if one.type == "ok" else None

    until = [one for one in concerned if one.began <= added_again]
    found_newer = late.f == "read" and has_newer_value(violation.history, early, late, "add")
    return lost_or_stale(until, early, late, finds, "lost element", found_newer, violation.final_reads)


def _finding(one: HistoryOperation, value: object) -> str:
    if one.f == "add":
        return f"{who(one)}'s add found {show(value)} already in the set{via(one)}"
    if one.f == "remove":
        return f"{who(one)}'s remove found {show(value)} in the set{via(one)}"
    return f"{who(one)} found {show(value)} in the set{via(one)}"


def _missing(one: HistoryOperation, value: object) -> str:
    if one.f in ("add", "remove"):
        return f"{who(one)}'s {one.f} did not find {show(value)} in the set{via(one)}"
    return f"{who(one)} did not find {show(value)} in the set{via(one)}"
