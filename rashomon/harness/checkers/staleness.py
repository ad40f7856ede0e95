"""The checker `staleness`: how old were the values that were read, in milliseconds?

A read is stale if its value had been overwritten before the read was called. An operation takes effect at some moment
between its call and its return, so the history tells only how stale a read was at least, and at most::

    write 1   |====|
    write 2             |====|
    read 1                          |====|
                             |------|            certainly stale for this long
                        |----------------|       but no longer than this

- A value is certainly written when its write returns, or when the first read returns it.
- It is certainly overwritten when a later value is certainly written: one whose write was called after that moment. A
  compare-and-set that replaced the value also counts, when it returns.
- It is certainly not overwritten before the call of the first write that can have come after its own.
- A read of the value is certainly stale from the moment when the value is certainly overwritten to the call of the read.

A read goes **back in time** if its process had already seen a newer value; it **misses its own write** if the process
itself had written the newer value.

A cache or an asynchronous copy may return stale values: they are only measured, unless the campaign sets
`checks.staleness_limit_ms`; then a read that is certainly staler is a violation. A read is always a violation if nobody wrote
its value, if the write failed, or if the write was called after the read had returned.

Keys are skipped, and counted, if a value was written twice, or if there are operations besides reads, writes and
compare-and-sets: the origin of a value is unknown then.

Statistics: `reads`, `stale`, `back_in_time`, `missed_own`; `median_ms`, `p95_ms` and `most_ms`: how stale the stale reads
certainly were; `at_most_ms`: no read was staler; `skipped`: keys.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Any, NamedTuple

from rashomon.harness.checkers.checker import CheckerTraits, CheckOptions
from rashomon.harness.checkers.describe import called, returned, seconds, who
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.checkers.single_pass.base import KeyHistory, SinglePassChecker
from rashomon.harness.checkers.written_values import NO_VALUE, READS, ambiguous_keys, problem_of_origin, written_value
from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import HistoryOperation
from rashomon.harness.history.values import canonical, show


class _Moment(NamedTuple):
    """A moment of the run. Moments are compared by their positions in the history."""

    position: float
    ns: float


_NEVER = _Moment(float("inf"), float("inf"))


@dataclass
class _WrittenValue:
    """A value that was written once: by which operation, and the moments that are known for certain."""

    write: HistoryOperation
    written_by: _Moment = _NEVER
    """The value had certainly been written by then."""
    replaced_by: _Moment = _NEVER
    """A compare-and-set had certainly replaced the value by then."""


class _Values:
    """The values of one key, each written once."""

    def __init__(self, by_value: dict[Hashable, _WrittenValue]) -> None:
        self.by_value = by_value
        ordered = sorted(by_value.values(), key=lambda value: value.write.began)
        self._calls = [_Moment(value.write.began, value.write.call_ns) for value in ordered]
        self._positions = [value.write.began for value in ordered]
        self._first_written_from = list(accumulate((value.written_by for value in reversed(ordered)), min))[::-1]
        """For each write: by when it, or one that was called later, had certainly been written."""
        self._all_written_up_to = list(accumulate((value.written_by.position for value in ordered), max))
        """For each write: by when it, and all that were called earlier, had certainly been written."""

    def overwritten_by(self, value: Hashable) -> _Moment:
        """Return the first moment by which the value had certainly been overwritten."""
        if value is None:
            return self._first_written_from[0] if self._first_written_from else _NEVER
        written = self.by_value[value]
        place = bisect_right(self._positions, written.written_by.position)
        later = self._first_written_from[place] if place < len(self._positions) else _NEVER
        return min(later, written.replaced_by)

    def not_overwritten_before(self, value: Hashable) -> _Moment:
        """Return the moment until which the value had certainly not been overwritten."""
        if value is None:
            return self._calls[0] if self._calls else _NEVER
        own = self.by_value[value].write
        place = bisect_left(self._positions, own.began)
        if place and self._all_written_up_to[place - 1] > own.began:  # another write was open when this one was called
            return self._calls[place]
        return self._calls[place + 1] if place + 1 < len(self._calls) else _NEVER

    def is_older(self, value: Hashable, other: Hashable) -> bool:
        """Whether the value had certainly been written before the other one."""
        if value is None or other is None:
            return value is None and other is not None
        return self.by_value[value].written_by.position < self.by_value[other].write.began


class _Seen(NamedTuple):
    """A value that a process has read or written."""

    value: Hashable
    own: bool
    """Whether the process wrote it."""


class Staleness(SinglePassChecker):
    name = "staleness"
    question = "How many milliseconds old were the values that were read, and did they keep the limit, if there is one?"
    traits = CheckerTraits(needs_distinct_values=True)

    def __init__(self) -> None:
        super().__init__()
        self.statistics = {"reads": 0, "stale": 0, "back_in_time": 0, "missed_own": 0, "skipped": 0}
        self._limit_ms: float | None = None
        self._stale_ms: list[float] = []
        self._at_most_ms = 0.0

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        self._limit_ms = options.staleness_limit_ms
        result = super().check(history, options)
        if result.verdict == "valid" and not self.statistics["reads"]:
            sentence = "there is nothing to measure: no read of a key whose values are each written once"
            return CheckResult(self.name, "unknown", sentence, statistics=result.statistics)
        ordered = sorted(self._stale_ms)
        for name, share in (("median_ms", 0.5), ("p95_ms", 0.95), ("most_ms", 1.0)):
            place = min(int(share * len(ordered)), len(ordered) - 1)
            result.statistics[name] = _round(ordered[place]) if ordered else 0
        result.statistics["at_most_ms"] = _round(self._at_most_ms)
        return result

    def summary(self) -> str:
        statistics = self.statistics
        parts = [f"{statistics['stale']} of {statistics['reads']} reads were stale"]
        if self._stale_ms:
            parts.append(f"by {_round(max(self._stale_ms))} ms at least in the worst case")
        if statistics["back_in_time"]:
            parts.append(f"{statistics['back_in_time']} went back in time")
        if statistics["missed_own"]:
            parts.append(f"{statistics['missed_own']} missed the reader's own write")
        return ", ".join(parts)

    def check_key(self, history: KeyHistory) -> None:
        values = _find_values(history)
        if values is None:
            self.count("skipped")
            return
        seen: dict[Any, list[_Seen]] = {}
        """By process."""
        for operation in history.operations:
            if operation.type != "ok":
                continue
            known = seen.setdefault(operation.process, [])
            if operation.f in READS:
                self.count("reads")
                if self._has_origin(history, values, operation):
                    self._measure(history, values, operation, known)
            elif operation.result is not False:
                known.append(_Seen(canonical(written_value(operation)), True))

    def _has_origin(self, history: KeyHistory, values: _Values, read: HistoryOperation) -> bool:
        """Return whether the value that was read can come from a write; if not, add a finding."""
        value = canonical(read.result)
        if value is None:
            return True
        write = values.by_value[value].write if value in values.by_value else None
        failed = next(
            (one for one in history.failed if one.f not in READS and canonical(written_value(one)) == value), None
        )
        problem = problem_of_origin(read, write, failed)
        if problem is not None:
            anomaly, reason = problem
            proof = [one for one in (read, write or failed) if one is not None]
            sentence = f"{who(read)} read {show(read.result)} by {returned(read)}, {reason}"
            self.add_finding(anomaly, sentence, history, proof)
        return problem is None

    def _measure(self, history: KeyHistory, values: _Values, read: HistoryOperation, known: list[_Seen]) -> None:
        """Measure how stale a read is. `known` has the values that its process knew before; the read is added."""
        value = canonical(read.result)
        overwritten = values.overwritten_by(value)
        at_most_ms = ((read.return_ns or 0) - values.not_overwritten_before(value).ns) / 1e6
        self._at_most_ms = max(self._at_most_ms, at_most_ms)
        if overwritten.position < read.began:
            stale_ms = (read.call_ns - overwritten.ns) / 1e6
            self.count("stale")
            self._stale_ms.append(stale_ms)
            if self._limit_ms is not None and stale_ms > self._limit_ms:
                self._add_too_stale(history, values, read, overwritten, stale_ms)
        newer = [seen for seen in known if values.is_older(value, seen.value)]
        self.count("back_in_time", any(not seen.own for seen in newer))
        self.count("missed_own", any(seen.own for seen in newer))
        # Older values are dropped: whatever is older than one of them is also older than this one.
        known[:] = [seen for seen in known if not values.is_older(seen.value, value)]
        if _Seen(value, False) not in known:
            known.append(_Seen(value, False))

    def _add_too_stale(
        self, history: KeyHistory, values: _Values, read: HistoryOperation, overwritten: _Moment, stale_ms: float
    ) -> None:
        value = canonical(read.result)
        write = [] if value is None else [values.by_value[value].write]
        newer = [operation for operation in history.operations if operation.ended == overwritten.position][:1]
        when = "".join(f", when {who(operation)} had {_past_action(operation)}" for operation in newer)
        sentence = (
            f"{who(read)} read {show(read.result)} from {called(read)} on, which had been overwritten by "
            f"{seconds(round(overwritten.ns))}{when}: that is {_round(stale_ms)} ms, and the limit is {self._limit_ms:g} ms"
        )
        self.add_finding("stale read", sentence, history, [*write, *newer, read])


def _find_values(history: KeyHistory) -> _Values | None:
    """Return the values that were written; None if the origin of a value may be unclear."""
    if ambiguous_keys(history.operations):
        return None
    by_value = {
        canonical(value): _WrittenValue(operation, _return_of(operation))
        for operation in history.operations
        if (value := written_value(operation)) is not NO_VALUE
    }
    for operation in history.operations:
        if operation.type != "ok":
            continue
        if operation.f in READS and (written := by_value.get(canonical(operation.result))) is not None:
            written.written_by = min(written.written_by, _return_of(operation))
        elif operation.f == "cas" and operation.result is True:
            replaced = by_value.get(canonical(operation.value[0]))
            if replaced is not None:
                replaced.written_by = min(replaced.written_by, _return_of(operation))
                replaced.replaced_by = min(replaced.replaced_by, _return_of(operation))
    return _Values(by_value)


def _past_action(operation: HistoryOperation) -> str:
    """`read 5` or `written 5`, to follow `had`."""
    return f"read {show(operation.result)}" if operation.f in READS else f"written {show(written_value(operation))}"


def _return_of(operation: HistoryOperation) -> _Moment:
    if operation.ended is None or operation.return_ns is None:
        return _NEVER
    return _Moment(operation.ended, operation.return_ns)


def _round(ms: float) -> float:
    return round(ms, 1)
