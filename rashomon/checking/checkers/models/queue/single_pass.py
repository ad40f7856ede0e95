"""The `queue` checker."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Sequence

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.models.shared.emptiness import suffix_minima
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    action,
    fact,
    format_finding,
    how_often,
    timeline,
)
from rashomon.checking.checkers.result import CheckResult, Omission
from rashomon.checking.checkers.single_pass import KeyHistory, SinglePassChecker
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, begin_of, end_of, grouped, precedes
from rashomon.checking.history.values import canonical, show

_Enqueues = dict[Hashable, list[HistoryOperation]]
"""The enqueues that may have taken effect, grouped by value."""


class QueueChecker(SinglePassChecker):
    """Checks that every enqueued value is dequeued once and in order, and that no other value is dequeued.

    Each key is checked separately. The anomalies are:

    - **dequeued twice**: a value was dequeued more often than it was enqueued, counting enqueues with an unknown
      outcome.
    - **value from nowhere**: a dequeued value was never enqueued.
    - **failed write seen**: a value was dequeued although its enqueue had failed.
    - **lost element**: an acknowledged value was never dequeued, although a later dequeue found the queue empty. Each
      dequeue with an unknown outcome may have removed one such value, so only the excess counts as lost.
    - **out of order**: a value was dequeued before a value that had been enqueued earlier, as in this example:

        enqueue a   |===|
        enqueue b         |===|
        dequeue b                |===|
        dequeue a                      |===|

    The statistics are `enqueued`, `dequeued`, `lost`, `repeated`, `from_nowhere`, `reordered` and `unaccounted`.
    `unaccounted` counts values that were enqueued successfully and never dequeued, but are not provably lost. Such a
    value may still be in the queue, or a dequeue with an unknown outcome may have removed it.
    """

    name = "queue"
    question = "Was every enqueued value dequeued once and in order, and no other value?"
    counters = ("enqueued", "dequeued", "lost", "unaccounted", "repeated", "from_nowhere", "reordered")

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        # A run with a response of a new form is checked twice.
        self.findings = []
        self.statistics = dict.fromkeys(self.statistics, 0)
        return super().check(history, options)

    def summary(self) -> str:
        problems = self.describe_counts(
            ", ", lost="lost", repeated="dequeued twice", from_nowhere="from nowhere", reordered="out of order"
        )
        outcome = problems or "none lost, repeated or out of order"
        return (
            f"{self.statistics['enqueued']} values were enqueued and {self.statistics['dequeued']} dequeued: {outcome}"
        )

    def check_key(self, history: KeyHistory) -> None:
        dequeues = [dequeue for dequeue in history.ok("dequeue") if dequeue.result is not None]
        enqueues = grouped(history.possible("enqueue"), lambda enqueue: canonical(enqueue.value))
        self.count("enqueued", len(history.ok("enqueue")))
        self.count("dequeued", len(dequeues))
        self._find_repeated(history, dequeues, enqueues)
        self._find_lost(history, dequeues)
        self._find_reordered(dequeues, enqueues)

    def _find_repeated(self, history: KeyHistory, dequeues: list[HistoryOperation], enqueues: _Enqueues) -> None:
        """Find values that were dequeued too often, or never enqueued."""
        earlier: defaultdict[Hashable, list[HistoryOperation]] = defaultdict(list)
        """The dequeues of each value so far, up to the number of times that the value was enqueued."""
        for dequeue in dequeues:
            value = canonical(dequeue.result)
            possible = enqueues.get(value, [])
            if not possible:
                self.add_unwritten(
                    history,
                    dequeue,
                    "enqueue",
                    value,
                    "A value was dequeued although its enqueue had failed.",
                    "A dequeue returned a value that was never enqueued.",
                )
            elif len(earlier[value]) < len(possible):
                earlier[value].append(dequeue)
            else:
                self.count("repeated")
                sentence = format_finding(
                    "A value was dequeued more often than it was enqueued.",
                    fact(earlier[value][0])
                    if len(possible) == 1
                    else f"The value {show(dequeue.result)} had already been dequeued {how_often(len(possible))}.",
                    fact(dequeue),
                    f"The value was enqueued only {how_often(len(possible))}.",
                )
                self.add_finding("dequeued twice", sentence, [dequeue, *earlier[value], *possible])

    def _find_lost(self, history: KeyHistory, dequeues: list[HistoryOperation]) -> None:
        """Find acknowledged values that were never dequeued, although the queue was later found empty."""
        unmatched_dequeues = Counter(canonical(dequeue.result) for dequeue in dequeues)
        missing = []
        # Among equal values, the earliest enqueues count as dequeued, so the missing enqueues are the latest possible.
        for enqueue in sorted(history.ok("enqueue"), key=end_of):
            value = canonical(enqueue.value)
            if unmatched_dequeues[value]:
                unmatched_dequeues[value] -= 1
            else:
                missing.append(enqueue)
        found_empty = [dequeue for dequeue in history.ok("dequeue") if dequeue.result is None]
        last = max(found_empty, key=begin_of, default=None)
        if last is None:
            self.count("unaccounted", len(missing))
            return
        missed = [enqueue for enqueue in missing if precedes(enqueue, last)]
        indeterminate = [
            dequeue
            for dequeue in history.possible("dequeue")
            if dequeue.type == "info" and dequeue.began < end_of(last)
        ]
        lost = max(0, len(missed) - len(indeterminate))
        self.count("lost", lost)
        self.count("unaccounted", len(missing) - lost)
        if not lost:
            return
        sentence = describe_loss(missed, last, len(indeterminate))
        # Earlier enqueues of equal values are part of the proof, because a dequeue of that value may belong to one of
        # them.
        shown = missed[: len(indeterminate) + 1]
        values = {canonical(enqueue.value) for enqueue in shown}
        equal = [
            operation
            for operation in history.ok("enqueue")
            if operation not in shown and canonical(operation.value) in values
        ]
        earlier = [operation for operation in equal if precedes(operation, last)]
        self.add_finding(
            "lost element", sentence, [*shown, last, *earlier, *indeterminate], Omission.of(missed[0], last)
        )

    def _find_reordered(self, dequeues: list[HistoryOperation], enqueues: _Enqueues) -> None:
        """Find values that were dequeued out of order. Considers only values that were enqueued once and dequeued once."""
        times = Counter(canonical(dequeue.result) for dequeue in dequeues)
        pairs = []
        for dequeue in dequeues:
            value = canonical(dequeue.result)
            if times[value] == 1 and len(enqueues.get(value, [])) == 1:
                pairs.append((enqueues[value][0], dequeue))
        pairs.sort(key=lambda pair: pair[0].began)
        # `earliest[i]` has the pair in `pairs[i:]` whose dequeue returned first.
        earliest = suffix_minima([(end_of(pair[1]), pair) for pair in pairs])
        calls = [enqueue.began for enqueue, _ in pairs]
        for enqueue, dequeue in pairs:
            index = bisect_right(calls, end_of(enqueue))
            if index == len(calls):
                continue
            _, (later_enqueue, earlier_dequeue) = earliest[index]
            if precedes(earlier_dequeue, dequeue):
                self.count("reordered")
                proof = [enqueue, later_enqueue, earlier_dequeue, dequeue]
                sentence = format_finding("A dequeue skipped a value that was enqueued earlier.", *timeline(proof))
                self.add_finding("out of order", sentence, proof)


def describe_loss(missing: Sequence[HistoryOperation], empty: HistoryOperation, takers: int, remark: str = "") -> str:
    """Describe missing enqueues. `empty` found the queue empty, and `takers` dequeues have an unknown outcome."""
    return format_finding(
        "An acknowledged value was lost from the queue.",
        acknowledged(missing[0]),
        action(empty, "found the queue empty"),
        f"No client dequeued {show(missing[0].value)}{remark}.",
        f"In total, {len(missing)} values are missing from this queue." if len(missing) > 1 else "",
        f"Dequeues with an unknown outcome may have removed {takers} of them." if takers else "",
    )
