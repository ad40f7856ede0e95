"""The `staleness` checker, which measures how stale the reads were, in milliseconds.

A read is stale if its value had been overwritten before the read was called. An operation takes effect at some point
between its call and its return, so the history gives only a lower and an upper bound on staleness::

    write 1   |====|
    write 2             |====|
    read 1                          |====|
                             |------|            lower bound
                        |----------------|       upper bound

The bounds follow from these rules:

- A value has certainly been written once its write returns, or once a read returns it.
- A value has certainly been overwritten once a later value has certainly been written. A value is later if its write
  was called after the first value was certainly written. A compare-and-set that replaced the value also counts, once it
  returns.
- A value has certainly not been overwritten before the call of the first write that could be ordered after it.
- The lower bound is the time from when the value was certainly overwritten to the call of the read.

A read goes **back in time** if its process had already read a newer value. It **misses its own write** if its process
had written a newer value.

Caches and asynchronous replicas are allowed to return stale values, so by default staleness is only measured. If the
campaign sets `checks.staleness_limit_ms`, a read whose lower bound exceeds the limit is a violation. A read is always a
violation if its value was never written, if the write failed, or if the write was called after the read returned.

A delete counts as a write of null. A read of null is attributed to the delete, or the initial state, that makes it least stale.

A key is skipped if a value was written to it twice, or if it has operations other than reads, writes, deletes and
compare-and-sets. In these cases, the checker could not tell which write produced the value that a read returned.

Statistics: `reads`, `stale`, `back_in_time` and `missed_own` count reads. `median_ms`, `p95_ms` and `most_ms` summarize
the lower bounds of the stale reads. `at_most_ms` is the highest upper bound. `skipped` counts keys.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any, NamedTuple

from rashomon.checking.checkers.checker import CheckerTraits, CheckOptions
from rashomon.checking.checkers.guarantees import READS_CURRENT
from rashomon.checking.checkers.result import CheckResult, Irregularity, Omission
from rashomon.checking.checkers.single_pass import KeyHistory, SinglePassChecker
from rashomon.checking.checkers.text.describe import called, returned, seconds, who
from rashomon.checking.checkers.written_values import (
    NO_VALUE,
    ambiguous_keys,
    canonical_seen,
    canonical_written,
    problem_of_origin,
    rejected_writes,
    written_value,
)
from rashomon.checking.history.events import Event
from rashomon.checking.history.functions import DELETE, READS
from rashomon.checking.history.operations import HistoryOperation, precedes, successes_of
from rashomon.checking.history.values import canonical, show


class _Instant(NamedTuple):
    """A point in time during the run. Instants are ordered by their position in the history."""

    position: float
    ns: float


_NEVER = _Instant(float("inf"), float("inf"))


@dataclass
class _WrittenValue:
    """A value that was written once, with its write and the known bounds on when it was written and replaced."""

    write: HistoryOperation
    written_by: _Instant = _NEVER
    """The earliest instant by which the value had certainly been written."""
    replaced_by: _Instant = _NEVER
    """The earliest instant by which a compare-and-set had certainly replaced the value."""


class _Values:
    """The values of one key, each written once. The value of a delete is the delete itself, and None is the initial value."""

    def __init__(self, by_value: dict[Hashable, _WrittenValue]) -> None:
        self.by_value = by_value
        ordered = sorted(by_value.values(), key=lambda value: value.write.began)
        self._deletes = [value.write for value in ordered if value.write.f == DELETE]
        self._calls = [*(_Instant(value.write.began, value.write.call_ns) for value in ordered), _NEVER]
        self._positions = [value.write.began for value in ordered]
        backward = accumulate((value.written_by for value in reversed(ordered)), min, initial=_NEVER)
        self._first_written_from = list(backward)[::-1]
        """For each write in call order, the earliest instant by which that write or a later one had certainly taken
        effect. Like `_calls`, the list ends with `_NEVER`.
        """
        self._all_written_up_to = list(accumulate((value.written_by.position for value in ordered), max))
        """For each write in call order, the position by which it and all earlier writes had certainly taken effect."""

    def source_of(self, read: HistoryOperation) -> Hashable:
        """Return the value that a read returned. For null, that is the newest delete that the read can have seen, if any."""
        if read.result is not None:
            return canonical(read.result)
        deletes = (delete for delete in self._deletes if not precedes(read, delete))
        return max(deletes, key=lambda delete: self.by_value[delete].written_by, default=None)

    def overwritten_by(self, value: Hashable) -> _Instant:
        """Return the earliest instant by which the value had certainly been overwritten."""
        if value is None:
            return self._first_written_from[0]
        written = self.by_value[value]
        index = bisect_right(self._positions, written.written_by.position)
        return min(self._first_written_from[index], written.replaced_by)

    def not_overwritten_before(self, value: Hashable) -> _Instant:
        """Return the instant until which the value had certainly not been overwritten."""
        if value is None:
            return self._calls[0]
        own = self.by_value[value].write
        index = bisect_left(self._positions, own.began)
        if index and self._all_written_up_to[index - 1] > own.began:  # an earlier write was still pending
            return self._calls[index]
        return self._calls[index + 1]

    def is_older(self, value: Hashable, other: Hashable) -> bool:
        """Return whether `value` was certainly written before `other`."""
        if value is None or other is None:
            return value is None and other is not None
        return self.by_value[value].written_by.position < self.by_value[other].write.began


class _Seen(NamedTuple):
    """A value that a process has read or written."""

    value: Hashable
    own: bool
    """Whether the process wrote the value, as opposed to reading it."""


class Staleness(SinglePassChecker):
    """Measures how stale reads were, in milliseconds, and counts violations of monotonic reads and read-your-writes.

    Staleness (replication lag) is a violation only if the campaign sets `checks.staleness_limit_ms` and a read
    certainly exceeded that limit. A read is always a violation if its value was never written, if the write failed, or
    if the write was called after the read returned.

    A key is skipped if the same value is written to it twice, if null is written to it, or if it has operations other
    than reads, writes, deletes and compare-and-sets.

    Without a limit, this checker verifies eventual consistency: the run is still a violation if its final reads show a
    lost write, a resurrected key, or a replica that has not caught up.
    """

    name = "staleness"
    question = "How stale were the reads, in milliseconds, and did they stay within the limit if one is set?"
    traits = CheckerTraits(needs_distinct_values=True, checks_deletes=True, needs_one_of=tuple(READS))
    counters = ("reads", "stale", "back_in_time", "missed_own", "skipped")

    def __init__(self) -> None:
        super().__init__()
        self._limit_ms: float | None = None
        self._stale_ms: list[float] = []
        self._at_most_ms = 0.0

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        self._limit_ms = options.staleness_limit_ms
        result = super().check(history, options)
        if result.verdict == "valid" and not self.statistics["reads"]:
            sentence = "there is nothing to measure: the history has no read of a key whose written values are unique"
            return self._unknown(sentence, result.statistics)
        ordered = sorted(self._stale_ms)
        for name, share in (("median_ms", 0.5), ("p95_ms", 0.95), ("most_ms", 1.0)):
            index = min(int(share * len(ordered)), len(ordered) - 1)
            result.statistics[name] = _round(ordered[index]) if ordered else 0
        result.statistics["at_most_ms"] = _round(self._at_most_ms)
        return result

    def summary(self) -> str:
        statistics = self.statistics
        parts = [f"{statistics['stale']} of {statistics['reads']} reads were stale"]
        if self._stale_ms:
            parts.append(f"the worst by at least {_round(max(self._stale_ms))} ms")
        parts.append(
            self.describe_counts(", ", back_in_time="went back in time", missed_own="missed the reader's own write")
        )
        return ", ".join(filter(None, parts))

    def check_key(self, history: KeyHistory) -> None:
        values = _find_values(history)
        if values is None:
            self.count("skipped")
            return
        seen_by_process: dict[Any, list[_Seen]] = {}
        for operation in successes_of(history.operations):
            known = seen_by_process.setdefault(operation.process, [])
            if operation.f in READS:
                self.count("reads")
                if self._has_origin(history, values, operation):
                    self._measure(history, values, operation, known)
            elif operation.result is not False:
                known.append(_Seen(operation if operation.f == DELETE else canonical_written(operation), True))

    def _has_origin(self, history: KeyHistory, values: _Values, read: HistoryOperation) -> bool:
        """Return whether a write explains the value that was read. If not, add a finding."""
        value = canonical(read.result)
        if value is None:
            return True
        write = values.by_value[value].write if value in values.by_value else None
        failed = None if write else rejected_writes([*history.failed, *history.operations]).get((read.key, value))
        problem = problem_of_origin(read, write, failed, f"{who(read)} read {show(read.result)} by {returned(read)}")
        if problem is not None:
            self.add_finding(*problem, list(filter(None, (read, write or failed))))
        return problem is None

    def _measure(self, history: KeyHistory, values: _Values, read: HistoryOperation, known: list[_Seen]) -> None:
        """Measure the staleness of a read. `known` lists the values that its process has seen so far, and is updated."""
        value = values.source_of(read)
        overwritten = values.overwritten_by(value)
        at_most_ms = ((read.return_ns or 0) - values.not_overwritten_before(value).ns) / 1e6
        self._at_most_ms = max(self._at_most_ms, at_most_ms)
        if overwritten.position < read.began:
            stale_ms = (read.call_ns - overwritten.ns) / 1e6
            self.count("stale")
            self._stale_ms.append(stale_ms)
            self.irregularities.append(Irregularity(READS_CURRENT, overwritten.ns, read.call_ns))
            if self._limit_ms is not None and stale_ms > self._limit_ms:
                self._add_too_stale(history, values, read, overwritten, stale_ms)
        newer = [entry for entry in known if values.is_older(value, entry.value)]
        self.count("back_in_time", any(not entry.own for entry in newer))
        self.count("missed_own", any(seen.own for seen in newer))
        if read.result is None and value is not None:
            return  # the read may have seen the initial state instead of the delete
        # Drop older values. Any value that is older than them is also older than this value.
        known[:] = [seen for seen in known if not values.is_older(seen.value, value)]
        if _Seen(value, False) not in known:
            known.append(_Seen(value, False))

    def _add_too_stale(
        self, history: KeyHistory, values: _Values, read: HistoryOperation, overwritten: _Instant, stale_ms: float
    ) -> None:
        value = values.source_of(read)
        write = [] if value is None else [values.by_value[value].write]
        newer = [operation for operation in history.operations if operation.ended == overwritten.position][:1]
        when = "".join(f", when {who(operation)} had {_past_action(operation)}" for operation in newer)
        sentence = (
            f"A read was more stale than the limit of {self._limit_ms:g} ms.\n"
            f"{show(read.result)} had been overwritten by {seconds(round(overwritten.ns))}{when}.\n"
            f"{who(read)} called a read at {called(read)}, which returned {show(read.result)}.\n"
            f"The value had been out of date for at least {_round(stale_ms)} ms."
        )
        update = next((operation for operation in newer if operation.f not in READS), None)
        self.add_finding("stale read", sentence, [*write, *newer, read], Omission.of(update, read))


def _find_values(history: KeyHistory) -> _Values | None:
    """Return the values written to a key, or None if the writer of a value may be ambiguous."""
    if ambiguous_keys(operation for operation in history.operations if operation.f != DELETE):
        return None
    by_value: dict[Hashable, _WrittenValue] = {
        value: _WrittenValue(operation, _return_of(operation))
        for operation in history.operations
        if (value := canonical_written(operation)) is not NO_VALUE
    }
    for delete in history.possible(DELETE):  # one that returned false may have changed nothing
        by_value[delete] = _WrittenValue(delete, _NEVER if delete.result is False else _return_of(delete))
    for operation in history.operations:
        if seen := by_value.get(canonical_seen(operation)):
            seen.written_by = min(seen.written_by, _return_of(operation))
            if operation.f == "cas":
                seen.replaced_by = min(seen.replaced_by, _return_of(operation))
    return _Values(by_value)


def _past_action(operation: HistoryOperation) -> str:
    """Format an operation as a past participle phrase: `read 5` or `written 5`."""
    if operation.f == DELETE:
        return "deleted the key"
    return f"read {show(operation.result)}" if operation.f in READS else f"written {show(written_value(operation))}"


def _return_of(operation: HistoryOperation) -> _Instant:
    if operation.ended is None or operation.return_ns is None:
        return _NEVER
    return _Instant(operation.ended, operation.return_ns)


def _round(ms: float) -> float:
    return round(ms, 1)
