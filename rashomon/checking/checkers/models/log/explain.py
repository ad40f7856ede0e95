"""Explains violations of a log. In addition to the rules of any collection, each entry has a position."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import combinations, permutations, product
from typing import NamedTuple

from msgspec.structs import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.linearizable.explain.explainer import MAX_SMALL_PROOF
from rashomon.checking.checkers.linearizable.explain.sentences import any_model
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import (
    Disagreement,
    has_newer_value,
)
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.shared.collection import CollectionExplainer, latest_first, read_at
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    action,
    fact,
    how_often,
    in_order,
    invoked,
    timeline,
)
from rashomon.checking.checkers.result import Omission
from rashomon.checking.history.operations import HistoryOperation, calls_of, end_of, precedes, successes_of
from rashomon.checking.history.values import canonical, show

_MAX_LISTED = 4


class LogExplainer(CollectionExplainer):
    write_function = "append"
    lost_anomaly = "lost entry"
    an_element = "an entry"

    def explain(self, violation: Violation) -> Explanation:
        """Explain a violation of a log."""
        reads = calls_of(latest_first(violation), "read")
        entries = list(_entries(violation, reads))
        return (
            self.unwritten(violation)
            or _read_twice(violation, reads)
            or _conflicting_positions(entries, reads)
            or self.two_orders(violation, "logs differ")
            or self.missing(violation)
            or _out_of_order(entries)
            or _impossible_position(violation, entries)
            or _no_room(violation, entries)
            or _no_order_of_appends(violation)
            or any_model.explain(violation)
        )

    def without_other_values(self, operation: HistoryOperation) -> HistoryOperation:
        return replace(operation, result=None)  # an append's position depends on all other values

    def is_small_proof(self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]) -> bool:
        # Keep the operations that the algorithm named, even if fewer would suffice, because they include the append of
        # the missing value.
        return len(named) <= MAX_SMALL_PROOF

    def saw_too_many(self, operation: HistoryOperation, operations: Sequence[HistoryOperation]) -> bool:
        if operation.result is None:
            return False
        count = operation.result if operation.f == "append" else len(operation.result)
        appends = [other for other in calls_of(operations, "append") if other is not operation]
        return bool(count > sum(append.began < end_of(operation) for append in appends))

    def parts_to_project(
        self, named: Sequence[HistoryOperation], operations: Sequence[HistoryOperation]
    ) -> list[Sequence[HistoryOperation]]:
        return [operations]


class _LogPosition(NamedTuple):
    """The position of an appended value in the log, according to `read`, or to the append's own result if `read` is None."""

    append: HistoryOperation
    position: int
    read: HistoryOperation | None

    @property
    def witness(self) -> HistoryOperation:
        """The operation whose result shows the position."""
        return self.read or self.append

    def __str__(self) -> str:
        verb = "appended" if self.read is None else "read"
        return action(self.witness, f"{verb} {show(self.append.value)} at position {self.position}")


def _describe(*entries: _LogPosition) -> list[str]:
    return in_order(*((entry.witness, str(entry)) for entry in entries))


def _entries(violation: Violation, reads: Sequence[HistoryOperation]) -> Iterator[_LogPosition]:
    """Yield the known positions of the appends. Reads reveal a position only for values that were appended exactly once."""
    times = Counter(canonical(operation.value) for operation in calls_of(violation.history, "append"))
    for operation in calls_of(violation.shown, "append"):
        if operation.type == "ok" and operation.result is not None:
            yield _LogPosition(operation, operation.result, None)
        for read in reads:
            values = [canonical(value) for value in read.result] if times[canonical(operation.value)] == 1 else []
            if canonical(operation.value) in values:
                yield _LogPosition(operation, values.index(canonical(operation.value)), read)


def _read_twice(violation: Violation, reads: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a value that occurs in a read more often than it was appended."""
    appended = Counter(canonical(operation.value) for operation in calls_of(violation.history, "append"))
    for read in reads:
        values = list(map(canonical, read.result))
        value = next((value for value, times in Counter(values).items() if times > appended[value] > 0), None)
        if value is not None:
            positions = " and ".join(str(position) for position, other in enumerate(values) if other == value)
            return Explanation(
                "appended twice",
                "A value occurs in the log more often than it was appended.",
                action(read, f"read {show(read.result[values.index(value)])} at positions {positions}"),
                f"The value was appended only {how_often(appended[value])}.",
            )
    return None


def _conflicting_positions(entries: Sequence[_LogPosition], reads: Sequence[HistoryOperation]) -> Explanation | None:
    """Explain a value that has two positions, or a position that has two values."""
    reported = [entry for entry in entries if entry.read is None]
    for entry, other in product(reported, entries):
        if entry.append is other.append and entry.position != other.position:
            headline = "A read found a value at a different position than its append had returned."
            return Explanation("logs differ", headline, *_describe(entry, other))
    for entry, other in combinations(reported, 2):
        if entry.position == other.position:
            headline = "Two appends returned the same position in the log."
            return Explanation("log position taken twice", headline, *_describe(entry, other))
    for entry, read in product(reported, reads):
        if 0 <= entry.position < len(read.result) and canonical(read.result[entry.position]) != canonical(
            entry.append.value
        ):
            headline = "A read found a different value at the position that an append had returned."
            facts = in_order((entry.append, str(entry)), read_at(read, entry.position))
            return Explanation("log position taken twice", headline, *facts)
    return None


def _lost_or_stale(
    violation: Violation, early: HistoryOperation, late: HistoryOperation, values: Sequence[object]
) -> Anomaly:
    """Classify missing values as a lost entry or a stale read.

    `early` shows that the values were in the log. `late`, a read or an append that returned its position, shows that at
    least one of them was missing afterward.
    """
    wanted = Counter(map(canonical, values))

    def finds(operation: HistoryOperation) -> bool | None:
        return (
            wanted <= Counter(map(canonical, operation.result))
            if operation.f == "read" and operation.type == "ok"
            else None
        )

    found_newer = late.f == "append" or has_newer_value(violation.history, early, late, "append")
    return Disagreement(early, late).lost_or_stale(
        violation.history, finds, "lost entry", found_newer, violation.final_reads
    )


def _out_of_order(entries: Sequence[_LogPosition]) -> Explanation | None:
    """Explain an append that is positioned before another append, although that other append had returned before it began."""
    for late, early in permutations(entries, 2):
        if precedes(early.append, late.append) and early.position > late.position:
            return Explanation(
                "out of order",
                "An append is in the log ahead of an append that had finished before it began.",
                acknowledged(early.append) if early.read else str(early),
                invoked(late.append) if late.read else str(late),
                *_describe(*(entry for entry in (early, late) if entry.read)),
            )
    return None


def _impossible_position(violation: Violation, entries: Sequence[_LogPosition]) -> Explanation | None:
    """Explain an append whose position is negative, or greater than the number of appends that can precede it."""
    for entry in entries:
        operation = entry.append
        if entry.read is not None:
            continue

        def impossible(reason: str, entry: _LogPosition = entry) -> Explanation:
            headline = "An append returned an impossible position in the log."
            return Explanation("no such place", headline, str(entry), reason)

        if entry.position < 0:
            return impossible("Positions start at 0.")
        others = [other for other in calls_of(violation.history, "append") if other.began < end_of(operation)]
        others.remove(operation)
        later = [other for other in others if other.result is not None and other.result > entry.position]
        later += [other.append for other in entries if other.append in others and other.position > entry.position]
        possible = len(others) - len(set(later))
        if len(others) < entry.position:
            count = "No other append" if not others else "Only 1 other append"
            if len(others) > 1:
                count = f"Only {len(others)} other appends"
            return impossible(f"{count} had begun by then.")
        if possible < entry.position:
            few = f"only {possible}" if possible else "none"
            return impossible(
                f"Of the {len(others)} other appends that had begun by then, {few} can precede it. "
                "The rest have later positions."
            )
        if len(violation.core) == 1:
            return impossible("Too few of the other appends that had begun by then can precede it.")
    return None


def _no_room(violation: Violation, entries: Sequence[_LogPosition]) -> Explanation | None:
    """Explain a log that was too short to hold all appends that had been acknowledged earlier.

    The length of the log is shown either by the result of a read, or by the position of a later append.
    """
    lengths = [(entry.append, entry.position, str(entry)) for entry in entries]
    reads = successes_of(violation.core, "read")
    lengths += [(read, len(read.result), fact(read)) for read in reads]
    for appends in (violation.core, violation.known):
        for late, length, line in lengths:
            earlier = [append for append in calls_of(appends, "append") if precedes(append, late)]
            if len(earlier) > length:
                named = earlier[:_MAX_LISTED]
                more = len(earlier) - len(named)
                anomaly = _lost_or_stale(
                    violation, max(earlier, key=end_of), late, [operation.value for operation in earlier]
                )
                if late.f == "append" and anomaly == "stale read":
                    anomaly = "out of order"
                omission = Omission.of(earlier[0] if len(earlier) == 1 else None, late)
                return Explanation(
                    anomaly,
                    "The log was too short to contain all previously acknowledged appends.",
                    *map(acknowledged, named),
                    f"Earlier appends that are not listed: {more}." if more else "",
                    invoked(late) if any(entry.append is late and entry.read for entry in entries) else "",
                    line,
                    also_named=named,
                    omission=omission,
                )
    return None


def _no_order_of_appends(violation: Violation) -> Explanation | None:
    """Explain a read that no order of the appends produces, and list the appends of the values that it returned."""
    (read, *more) = violation.core
    if more or read.f != "read":
        return None
    values = set(map(canonical, read.result))
    appends = [operation for operation in calls_of(violation.known, "append") if canonical(operation.value) in values]
    if not 0 < len(appends) <= _MAX_LISTED:
        return None
    return Explanation(
        "no order",
        "A read returned a log that no order of the appends produces.",
        *timeline([*appends, read]),
        also_named=appends,
    )
