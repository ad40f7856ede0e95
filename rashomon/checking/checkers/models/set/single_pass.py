"""The `set` checker."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field

from rashomon.checking.checkers.checker import CheckerTraits
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import Disagreement
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    action,
    format_finding,
)
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.single_pass import KeyHistory, SinglePassChecker
from rashomon.checking.history.operations import HistoryOperation, begin_of, end_of, precedes
from rashomon.checking.history.values import canonical, show


@dataclass
class _ElementHistory:
    """The operations on one element."""

    adds: list[HistoryOperation] = field(default_factory=list)
    removes: list[HistoryOperation] = field(default_factory=list)
    found_by: list[HistoryOperation] = field(default_factory=list)
    """The reads that found the element, in the order of invocation."""
    missed_by: list[HistoryOperation] = field(default_factory=list)
    """The reads that did not find the element."""


class SetChecker(SinglePassChecker):
    """Checks that every element added to a set is still present, and that every removed element is absent.

    A read (`read` or `contains`) must find every element that was added before the read was invoked and was never
    removed. If a read misses such an element, the last read decides whether the element was lost:

        add a      |==|
        read            |==| without a
        read                            |==| with a            the first read was stale
                                    or: |==| without a         a is lost

    The anomalies are:

    - **lost element**: an acknowledged element is missing, and is never seen again.
    - **resurrected element**: an element was added once and then removed, but a later read still finds it.
    - **value from nowhere**: a read finds an element that was never added.

    An element is not checked if it was added more than once, or if its `add` has an unknown outcome.

    Stale reads are measured but are not violations here, because some services allow them. The `linearizable` checker
    reports them.

    The statistics are `added`, `seen`, `never_looked_for`, `lost`, `resurrected`, `from_nowhere`, `stale` (reads that
    missed an element that was found later) and `stale_seconds`. `stale_seconds` gives the median and the maximum delay
    before an added element became visible. A delay starts when the `add` returns. It ends at the start of the last read
    that missed the element.
    """

    name = "set"
    question = "Is every added element still in the set, and is every removed element absent?"
    traits = CheckerTraits(unreadable_workloads=("register", "causal", "lin-kv", "write-once", "counter"))
    counters = ("added", "seen", "never_looked_for", "lost", "resurrected", "from_nowhere", "stale")

    def summary(self) -> str:
        problems = self.describe_counts(", ", lost="lost", resurrected="resurrected", from_nowhere="from nowhere")
        summary = f"{self.statistics['added']} elements were added: {problems or 'none was lost or resurrected'}"
        if not self.delays:
            return summary
        reads = "1 read was" if self.statistics["stale"] == 1 else f"{self.statistics['stale']} reads were"
        return f"{summary}; {reads} stale, the worst by at least {self.summarize_delays('stale_seconds')}"

    def check_key(self, history: KeyHistory) -> None:
        for value, element in _elements(history).items():
            self.count("added", sum(add.type == "ok" for add in element.adds))
            self.count("seen", bool(element.found_by))
            if element.found_by and not element.adds:
                self.add_unwritten(
                    history,
                    element.found_by[0],
                    "add",
                    value,
                    "A read found an element although adding it had failed.",
                    "A read found an element that was never added.",
                )
            elif len(element.adds) == 1 and element.adds[0].type == "ok":
                if element.removes:
                    self._check_removed(element, element.adds[0])
                else:
                    self._check_present(element, element.adds[0])

    def _check_present(self, element: _ElementHistory, add: HistoryOperation) -> None:
        """Check an element that was added once, successfully, and never removed."""
        missed_by = [read for read in element.missed_by if precedes(add, read)]
        if not missed_by:
            self.count("never_looked_for", not any(precedes(add, read) for read in element.found_by))
            return
        last = max(missed_by, key=begin_of)
        if any(end_of(read) > last.began for read in element.found_by):
            self.count("stale", len(missed_by))
            self.delays.append((last.call_ns - (add.return_ns or 0)) / 1e9)
            return
        self.count("lost")
        seen_before = [read for read in element.found_by if precedes(read, last)][-1:]
        self.add_miss(
            "lost element",
            "An acknowledged element was lost from the set.",
            Disagreement(add, last, add.value),
            *seen_before,
            conclusion="The element was never removed, and no later read found it.",
        )

    def _check_removed(self, element: _ElementHistory, add: HistoryOperation) -> None:
        """Check that no read finds an element after its removal. The element must have been added only once."""
        for remove in element.removes:
            if remove.type != "ok" or remove.result is False or not precedes(add, remove):
                continue
            read = next((read for read in element.found_by if precedes(remove, read)), None)
            if read is not None:
                self.count("resurrected")
                sentence = format_finding(
                    "An element reappeared in the set after it was removed.",
                    acknowledged(remove),
                    action(read, f"found {show(remove.value)}"),
                    "The element was not added again.",
                )
                self.add_finding("resurrected element", sentence, [add, remove, read], Omission.of(remove, read))
                return


def _elements(history: KeyHistory) -> dict[Hashable, _ElementHistory]:
    """Return the history of each element, by value. Elements that were read and never added are included."""
    elements: dict[Hashable, _ElementHistory] = {}
    reads: list[tuple[HistoryOperation, frozenset[Hashable]]] = []
    for operation in history.operations:
        if operation.f == "read":
            if operation.type == "ok":
                reads.append((operation, frozenset(map(canonical, operation.result))))
            continue
        element = elements.setdefault(canonical(operation.value), _ElementHistory())
        if operation.f == "add":
            element.adds.append(operation)
        elif operation.f == "remove":
            element.removes.append(operation)
        elif operation.type == "ok":
            (element.found_by if operation.result else element.missed_by).append(operation)
    for read, values in reads:
        for value in sorted(values.difference(elements), key=repr):
            elements[value] = _ElementHistory()
        for value, element in elements.items():
            (element.found_by if value in values else element.missed_by).append(read)
    for element in elements.values():
        element.found_by.sort(key=begin_of)
    return elements
