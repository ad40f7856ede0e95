"""The `availability` checker, which measures how many operations succeeded and how long clients waited for a success.

The statistics look like this::

    {"operations": 1200, "succeeded": 1130, "success_fraction": 0.942,
     "longest_unavailable_seconds": 2.31, "longest_unavailable_window": [12.02, 14.33],
     "recoveries": [{"number": 3, "fault": "kill", "healed_at": 14.1, "seconds": 0.23}],
     "progress": [{"number": 3, "fault": "kill", "from": 11.1, "to": 14.1, "busy_seconds": 3.0, "succeeded": 12,
                   "per_second": 4.0}],
     "failover_seconds": 1.14, "failover": "1.140 s after kill #3 of n1 (leader)",
     "failovers": [{"number": 3, "fault": "kill", "at": 11.1, "seconds": 1.14, "ended": true}]}

Times are seconds since the start of the run. `recoveries` gives the time from the healing of each fault to the next
success, or null if there was none. `progress` gives the number of successes while each fault was active, and how long
clients had pending operations during that time.

`failovers` gives the time from each verified fault to the return of the first successful write that was called after it.
If no write succeeded, `ended` is false and the time is a lower bound. `failover_seconds` is the longest of these times.
A scenario has no failover time, because its script decides when the next write is sent.

The service counts as unavailable between two successes while operations are pending. If no operation is pending for a
second or more, that time is not counted. The time spent on the final reads is not counted either, because a final read
may wait for one particular replica while the service is available::

    operations    |===ok  |====info  |====ok
    unavailable   |----|-------------------|
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.downtime import PAUSE_NS, CallIndex, calls_around_faults, describe_fault
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.history.events import FINAL_READS, HARNESS, NEMESIS, RESOURCE, Event
from rashomon.harness.history.faults import RecordedInjection, find_injections


class Availability(Checker):
    """Measures availability: the fraction of operations that succeeded, the longest outage, the failover time, and the
    recovery time after faults.

    An outage is a period in which operations are pending and none succeeds, for example during a failover. This checker
    never reports a violation. Its verdict is `unknown` if no client sent an operation, and `valid` otherwise. To
    fail a run that is too slow, set limits under `require`.
    """

    name = "availability"
    question = "How many operations succeeded, how long was the longest outage, and how long did recovery take?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        statistics = measure(history)
        if statistics is None:
            return CheckResult(self.name, "unknown", "there is nothing to measure: no client sent an operation")
        statistics |= _measure_failovers(history, options)
        return CheckResult(self.name, "valid", _sentence(statistics), statistics=statistics)


def measure(history: Sequence[Event]) -> dict[str, Any] | None:
    """Return the availability statistics of a history (see the module docstring), or None if no client sent an operation."""
    operations, successes, busy = _scan_history(history)
    return _measure(operations, successes, busy, find_injections(history)) if busy else None


def _measure_failovers(history: Sequence[Event], options: CheckOptions) -> dict[str, Any]:
    """Return the statistics about failovers. They are empty unless a workload wrote after a verified fault."""
    faults = [injection for injection in find_injections(history) if injection.proof == "verified"]
    if not faults or options.scenario is not None:
        return {}
    index = CallIndex(calls_around_faults(history, options, faults), writes=True)
    failovers = [(fault, failover) for fault in faults if (failover := index.failover(fault))]
    if not failovers:
        return {}
    fault, longest = max(failovers, key=lambda pair: pair[1].length)
    relation = " after" if fault.completed_at is None else ", the longest outage during"
    text = f"{_seconds(longest.length):.3f} s{relation} {describe_fault(fault)}"
    if overlapping := [other for other in faults if other is not fault and longest.begin <= other.began < longest.end]:
        more = f" and {len(overlapping) - 1} more" if len(overlapping) > 1 else ""
        text += f", followed by {describe_fault(overlapping[0])}{more}"
    if longest.success is None:
        text = f"at least {text}, because no later write succeeded"
    elif longest.length - index.proved(longest) >= PAUSE_NS:
        text = f"at most {text}, with too few writes for a precise time"
    return {
        "failover_seconds": _seconds(longest.length),
        "failover": text,
        "failovers": [
            {
                "number": fault.number,
                "fault": fault.fault,
                "at": _seconds(failover.begin),
                "seconds": _seconds(failover.length),
                "ended": failover.success is not None,
            }
            for fault, failover in failovers
        ],
    }


class _Window(NamedTuple):
    """An interval, in nanoseconds since the run began."""

    begin: int
    end: int

    @property
    def length(self) -> int:
        return self.end - self.begin


def _scan_history(history: Iterable[Event]) -> tuple[int, list[int], list[_Window]]:
    """Return the number of operations sent, the times of the successes, and the windows in which an operation was
    pending.

    Windows that are less than a second apart are merged. The windows exclude the final reads.
    """
    operations, successes, windows = 0, list[int](), list[_Window]()
    waiting, begin, time = set[Any](), 0, 0
    is_final = False
    for event in history:
        process = event.get("process")
        if process in (NEMESIS, HARNESS):
            is_final = is_final or (event.get("value") == FINAL_READS and bool(windows))
            continue
        if event.get("replica") == RESOURCE:
            continue
        time = int(event["time"])
        if event["type"] == "invoke":
            operations += 1
            if not waiting:
                begin = time
            waiting.add(process)
            continue
        if event["type"] == "ok":
            successes.append(time)
        waiting.discard(process)
        if not waiting and not is_final:
            _add_window(windows, begin, time)
    if waiting and not is_final:
        _add_window(windows, begin, time)
    return operations, successes, windows


def _add_window(windows: list[_Window], begin: int, end: int) -> None:
    if windows and begin - windows[-1].end < PAUSE_NS:
        windows[-1] = _Window(windows[-1].begin, end)
    else:
        windows.append(_Window(begin, end))


def _measure(
    operations: int, successes: Sequence[int], busy: Sequence[_Window], injections: Sequence[RecordedInjection]
) -> dict[str, Any]:
    longest = max(_unavailable(busy, successes), key=lambda window: window.length, default=None)
    return {
        "operations": operations,
        "succeeded": len(successes),
        "success_fraction": round(len(successes) / operations, 4) if operations else None,
        "longest_unavailable_seconds": None if longest is None else _seconds(longest.length),
        "longest_unavailable_window": None if longest is None else [_seconds(longest.begin), _seconds(longest.end)],
        "recoveries": [
            _recovery(injection, injection.healed_at, successes)
            for injection in injections
            if injection.healed_at is not None
        ],
        "progress": [
            _progress(injection, injection.applied_at, successes, busy)
            for injection in injections
            if injection.applied_at is not None
        ],
    }


def _unavailable(busy: Iterable[_Window], successes: Sequence[int]) -> Iterator[_Window]:
    """Yield the intervals in which clients had pending operations and no operation succeeded."""
    for window in busy:
        first, last = bisect_left(successes, window.begin), bisect_right(successes, window.end)
        begin = window.begin
        for index in range(first, last):
            yield _Window(begin, successes[index])
            begin = successes[index]
        yield _Window(begin, window.end)


def _recovery(injection: RecordedInjection, healed_at: int, successes: Sequence[int]) -> dict[str, Any]:
    index = bisect_left(successes, healed_at)
    return {
        "number": injection.number,
        "fault": injection.fault,
        "healed_at": _seconds(healed_at),
        "seconds": None if index == len(successes) else _seconds(successes[index] - healed_at),
    }


def _progress(
    injection: RecordedInjection, applied_at: int, successes: Sequence[int], busy: Sequence[_Window]
) -> dict[str, Any]:
    until = max(applied_at, busy[-1].end if injection.healing_at is None else injection.healing_at)
    succeeded = bisect_left(successes, until) - bisect_left(successes, applied_at)
    length = until - applied_at
    return {
        "number": injection.number,
        "fault": injection.fault,
        "from": _seconds(applied_at),
        "to": _seconds(until),
        "busy_seconds": _seconds(
            sum(max(0, min(until, window.end) - max(applied_at, window.begin)) for window in busy)
        ),
        "succeeded": succeeded,
        "per_second": round(succeeded / (length / 1e9), 1) if length else None,
    }


def _seconds(nanoseconds: int) -> float:
    return round(nanoseconds / 1e9, 3)


def _sentence(statistics: dict[str, Any]) -> str:
    sentence = f"{statistics['succeeded']} of {statistics['operations']} operations succeeded"
    window = statistics["longest_unavailable_window"]
    if window is not None:
        sentence += f"; the longest time without a success was {statistics['longest_unavailable_seconds']:.3f} s"
        sentence += f" (from {window[0]:.3f} s to {window[1]:.3f} s)"
    if "failover" in statistics:
        sentence += f"; the longest failover took {statistics['failover']}"
    waits = [recovery["seconds"] for recovery in statistics["recoveries"]]
    known = [wait for wait in waits if wait is not None]
    if known:
        sentence += f"; recovery after healing a fault took at most {max(known):.3f} s"
    if len(known) < len(waits):
        sentence += f"; for {len(waits) - len(known)} of {len(waits)} healed faults, no operation succeeded afterward"
    return sentence
