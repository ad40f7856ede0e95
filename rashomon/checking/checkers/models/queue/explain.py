"""Explains violations of queues and stacks: lost, reordered or duplicated values, and wrong reports of emptiness.

The code serves both models. A *put* is an enqueue or a push, and a *take* is a dequeue or a pop.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence

from msgspec.structs import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.explainer import ModelExplainer
from rashomon.checking.checkers.linearizable.explain.prefixes import interval_of
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import are_enough
from rashomon.checking.checkers.linearizable.explain.sentences.unwritten_value import explain_unwritten_value
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation, did_by
from rashomon.checking.checkers.linearizable.explain.values import project, values_of
from rashomon.checking.checkers.models.shared.queue_or_stack import QueueOrStack
from rashomon.checking.checkers.models.shared.wording import action, fact, how_often, timeline
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import called, did
from rashomon.checking.history.operations import (
    HistoryOperation,
    calls_of,
    end_of,
    grouped,
    in_call_order,
    precedes,
    successes_of,
    with_value,
)
from rashomon.checking.history.values import canonical, show

# The verbs that findings use for inserting and for removing a value. The key is the function that inserts a value.
_PUT = {"enqueue": "enqueued", "push": "pushed"}
_TAKEN = {"enqueue": "dequeued", "push": "popped"}


class QueueExplainer(ModelExplainer[QueueOrStack]):
    """Explains the violations of a queue. `StackExplainer` inherits most of this class."""

    write_function = "enqueue"
    is_container = True
    names_all_operations = True

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a queue or a stack."""
        put, take = self.model.put, self.model.take
        takes = successes_of(violation.core, take)
        takes.sort(key=end_of, reverse=True)
        successful_takes = [take for take in takes if take.result is not None]
        return (
            _from_nowhere(violation, successful_takes, put)
            or _taken_twice(violation, successful_takes, put)
            or _found_empty(violation, [take for take in takes if take.result is None], put)
            or _skipped_value(violation, successful_takes, put)
            or _wrong_order(violation, "first-in, first-out" if self.model.is_fifo else "last-in, first-out")
        )

    def values_seen(self, operation: HistoryOperation) -> Iterable[Hashable]:
        return self.values_touched(operation) if operation.type == "ok" and operation.f != self.model.put else ()

    def values_touched(self, operation: HistoryOperation) -> list[Hashable]:
        if operation.f == self.model.put:
            return [canonical(operation.value)]
        return [] if operation.result is None else [canonical(operation.result)]

    def operations_around(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> Sequence[HistoryOperation] | None:
        since, until = interval_of(named)
        near = [operation for operation in operations if operation.began < until and end_of(operation) > since]
        return project(operations, self.model, set(values_of(near, self.model)))


def _from_nowhere(violation: Violation, takes: Sequence[HistoryOperation], put: str) -> Explanation | None:
    explanations = (explain_unwritten_value(violation, take, take.result, put, did_by(take)) for take in takes)
    return next(filter(None, explanations), None)


def _taken_twice(violation: Violation, takes: Sequence[HistoryOperation], put: str) -> Explanation | None:
    """Explain a value that was removed more often than it was inserted."""
    for equal in grouped(takes, lambda take: canonical(take.result)).values():
        takers = in_call_order(equal)
        puts = with_value(calls_of(violation.history, put), takers[0].result)
        in_time = [put for put in puts if any(not precedes(taker, put) for taker in takers)]
        if len(takers) > len(in_time):
            by_then = " by then" if len(in_time) < len(puts) else ""
            return Explanation(
                "dequeued twice" if put == "enqueue" else "popped twice",
                f"A value was {_TAKEN[put]} more often than it was {_PUT[put]}.",
                *timeline(takers[:4]),
                f"The value was {_PUT[put]} only {how_often(len(in_time))}{by_then}.",
            )
    return None


def _found_empty(violation: Violation, empties: Sequence[HistoryOperation], put: str) -> Explanation | None:
    """Explain a dequeue or pop that returned nothing although the container held a value."""
    puts = calls_of(violation.shown, put)
    container = violation.model.name
    headline = f"A client found the {container} empty although it held a value."
    for empty in empties:
        lost = [put for put in puts if precedes(put, empty) and not _takers(violation, put)]
        if len(lost) > _count_indeterminate_takes(violation, empty) or (lost and len(violation.core) == 2):
            anomaly = _lost_or(violation, lost, put, "empty although it was not")
            return Explanation(
                anomaly,
                headline,
                fact(lost[0]),
                action(empty, f"found the {container} empty"),
                _never_removed(violation, lost[0]),
                _too_few_indeterminate(violation, lost, empty),
                omission=Omission.of(lost[0], empty),
            )
    for empty in empties[:1]:
        inside = [put for put in puts if not precedes(empty, put)]
        inside = [
            operation
            for operation in inside
            if not any(precedes(taker, empty) for taker in _takers(violation, operation))
        ] or puts
        omission = Omission.of(inside[0] if len(inside) == 1 else None, empty)
        return Explanation(
            "empty although it was not",
            headline,
            *timeline(inside[:3]),
            action(empty, f"found the {container} empty"),
            f"The {container} held at least one value throughout that interval.",
            omission=omission,
        )
    return None


def _takers(violation: Violation, put: HistoryOperation) -> list[HistoryOperation]:
    """Return the operations that removed the value inserted by `put`, or an equal value."""
    name = canonical(put.value)
    takes = successes_of(violation.history, "dequeue", "pop")
    return [take for take in takes if take.result is not None and canonical(take.result) == name]


def _indeterminate_takes(violation: Violation) -> list[HistoryOperation]:
    return [take for take in calls_of(violation.history, "dequeue", "pop") if take.type == "info"]


def _count_indeterminate_takes(violation: Violation, until: HistoryOperation) -> int:
    """Return how many indeterminate operations may have removed a value before the operation `until` returned."""
    return sum(take.began < end_of(until) for take in _indeterminate_takes(violation))


def _too_few_indeterminate(violation: Violation, lost: Sequence[HistoryOperation], until: HistoryOperation) -> str:
    if len(lost) < 2 or not _count_indeterminate_takes(violation, until):
        return ""
    return f"{len(lost)} values are missing, and operations with an unknown outcome cannot have removed them all."


def _never_removed(violation: Violation, put: HistoryOperation) -> str:
    return f"No client {'is known to have removed' if _indeterminate_takes(violation) else 'ever removed'} {show(put.value)}."


def _skipped_value(violation: Violation, takes: Sequence[HistoryOperation], put: str) -> Explanation | None:
    """Explain a value that was removed while another value was ahead of it in the queue, or above it on the stack."""
    puts, sources = calls_of(violation.core, put), _puts(violation.known, put)
    for take in takes:
        for first in puts:
            if not _should_come_first(first, take, sources[canonical(take.result)], put):
                continue
            takers = _takers(violation, first)
            skipped, taken = show(first.value), show(take.result)
            if put == "enqueue":
                headline = "A dequeue skipped a value that was enqueued earlier."
                position = f"The value {skipped} was ahead of {taken} in the queue."
            else:
                headline = "A pop skipped a value that was pushed later."
                position = f"The value {skipped} was above {taken} on the stack."
            facts = [*timeline([first, take]), position]
            if not takers:
                lost = [first, *(put for put in puts if put is not first and not _takers(violation, put))]
                facts += [_never_removed(violation, first), _too_few_indeterminate(violation, lost, take)]
                anomaly = _lost_or(violation, lost, put, "out of order")
                return Explanation(anomaly, headline, *facts, omission=Omission.of(first, take))
            if all(precedes(take, taker) for taker in takers):
                (next_taker, *_) = in_call_order(takers)
                if next_taker in violation.core:
                    facts.append(f"{did(next_taker)} only after {called(next_taker)}.")
                else:
                    facts.append(f"No client can have removed {skipped} by then.")
                return Explanation("out of order", headline, *facts)
    return None


def _puts(history: Sequence[HistoryOperation], put: str) -> defaultdict[Hashable, list[HistoryOperation]]:
    """Group the operations that insert a value by that value."""
    return grouped(calls_of(history, put), lambda operation: canonical(operation.value))


def _lost_or(violation: Violation, missed: Sequence[HistoryOperation], put: str, otherwise: Anomaly) -> Anomaly:
    """Return the anomaly `lost element` if one of the missed values is certainly lost, and `otherwise` if not.

    `missed` are the insertions of values that an operation skipped and that no client is known to have removed. A value
    is lost if a second operation skipped it too, and if there are too few indeterminate operations to have removed all
    missed values. If the run has final reads, they must have found the container empty after the last successful
    removal.
    """
    takes = successes_of(violation.history, "dequeue", "pop")
    taken = [end_of(take) for take in takes if take.result is not None]
    final_reads = None if violation.final_reads is None else max([violation.final_reads, *taken])
    puts = _puts(violation.history, put)

    def misses(operation: HistoryOperation) -> bool:
        if operation.result is None:
            return precedes(missed[0], operation)
        sources = puts[canonical(operation.result)]
        return bool(sources) and _should_come_first(missed[0], operation, sources, put)

    is_lost = len(missed) > len(_indeterminate_takes(violation)) and are_enough(
        list(filter(misses, takes)), final_reads
    )
    return "lost element" if is_lost else otherwise


def _should_come_first(
    first: HistoryOperation, take: HistoryOperation, puts: Sequence[HistoryOperation], put: str
) -> bool:
    """Return whether the value inserted by `first` had to be removed before the value that `take` returned.

    `puts` are the operations that inserted the value that `take` returned.
    """
    if canonical(first.value) == canonical(take.result):
        return False
    sources = [put for put in puts if not precedes(take, put)]
    if put == "enqueue":
        return all(precedes(first, source) for source in sources)
    return precedes(first, take) and all(precedes(source, first) for source in sources)


def _wrong_order(violation: Violation, order: str) -> Explanation:
    """List the operations of the proof. This is the fallback when no more specific explanation applies."""
    headline = f"The {violation.model.name} did not return its values in {order} order."
    return Explanation("out of order", headline, *timeline(violation.shown[:6]))


class StackExplainer(QueueExplainer):
    write_function = "push"

    def weaken(self, failing: HistoryOperation, after_end: int) -> HistoryOperation:
        if failing.result is None:
            return super().weaken(failing, after_end)
        # Keep the result and move the return to the end of the history. A stack is faster to check if the popped value
        # is known.
        return replace(failing, ended=after_end)
