"""The `availability` checker, which measures how many operations succeeded and how long clients waited for a success.

The statistics look like this::

    {"operations": 1200, "succeeded": 1130, "success_fraction": 0.942,
     "longest_unavailable_seconds": 2.31, "longest_unavailable_window": [12.02, 14.33],
     "recoveries": [{"number": 3, "fault": "kill", "healed_at": 14.1, "seconds": 0.23}],
     "progress": [{"number": 3, "fault": "kill", "from": 11.1, "to": 14.1, "busy_seconds": 3.0, "succeeded": 12,
                   "per_second": 4.0}],
     "failover_seconds": 1.14, "failover": "1.140 s after kill #3 of n1 (leader)",
     "failovers": [{"number": 3, "fault": "kill", "at": 11.1, "seconds": 1.14, "ended": true, "replica": "n2"}]}

Times are seconds since the start of the run. `recoveries` gives the time from the healing of each fault to the next
success, or null if there was none. `progress` gives the number of successes while each fault was active, and how long
clients had pending operations during that time.

`failovers` gives the time from each verified fault to the return of the first successful write that was called after it,
and the replica that got this write. In an external system, a replica that was cut off cannot end that time if another
replica takes over during the fault.
If no write succeeded, `ended` is false and the time is a lower bound. `failover_seconds` is the longest of these times.
A scenario has no failover time, because its script decides when the next write is sent. These times do not show that another
replica took over, so the checker's sentence calls them waits.

The longest outage is the figure that `require.outage_seconds` limits. An outage begins when a client starts to wait, and
ends with the next success. The final reads are not counted, because a final read may wait for one particular replica while
the service is available::

    operations    |===ok  |====info  |====ok
    outages       |----|  |----------------|
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Any

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.calls import read_calls
from rashomon.checking.checkers.run.downtime import (
    PAUSE_NS,
    CallIndex,
    Span,
    covered,
    describe_fault,
    end_of_measurement,
    measure_failovers,
    merge,
)
from rashomon.checking.history.events import HARNESS, NEMESIS, RESOURCE, Event, non_client_events
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.common.text import list_first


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
        statistics = measure(history, options)
        if statistics is None:
            return self._unknown("there is nothing to measure: no client sent an operation")
        statistics |= _failover_statistics(history, options)
        return CheckResult(self.name, "valid", _sentence(statistics), statistics=statistics)


def measure(history: Sequence[Event], options: CheckOptions | None = None) -> dict[str, Any] | None:
    """Return the availability statistics of a history (see the module docstring), or None if no client sent an operation."""
    operations = 0
    successes: list[int] = []
    for event in history:
        if event.get("process") not in (NEMESIS, HARNESS) and event.get("replica") != RESOURCE:
            operations += event["type"] == "invoke"
            if event["type"] == "ok":
                successes.append(int(event["time"]))
    if not operations:
        return None
    other_events = non_client_events(history)
    injections = find_injections(other_events)
    until = end_of_measurement(other_events, options or CheckOptions())
    calls = list(read_calls(history, CheckOptions()))  # without the model, which is slow and only tells writes apart
    outages = CallIndex(calls, writes=None).outages(injections, until)
    longest = max(outages, key=lambda outage: outage.length, default=None)
    busy = merge(((call.called, call.ended) for call in calls), PAUSE_NS) if injections else []
    return {
        "operations": operations,
        "succeeded": len(successes),
        "success_fraction": round(len(successes) / operations, 4),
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


def _failover_statistics(history: Sequence[Event], options: CheckOptions) -> dict[str, Any]:
    """Return the statistics about failovers. They are empty unless a workload wrote after a verified fault."""
    faults = [injection for injection in find_injections(history) if injection.proof == "verified"]
    failovers = measure_failovers(history, options, faults) if faults and options.scenario is None else []
    if not failovers:
        return {}
    fault, longest, index = max(failovers, key=lambda failover: failover[1].length)
    relation = " after" if fault.completed_at is None else ", the longest outage during"
    text = f"{_seconds(longest.length):.3f} s{relation} {describe_fault(fault)}"
    if overlapping := [other for other in faults if other is not fault and longest.begin <= other.began < longest.end]:
        text += f", followed by {list_first(list(map(describe_fault, overlapping)), 1)}"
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
                "replica": failover.success.replica if failover.success else None,
            }
            for fault, failover, _ in failovers
        ],
    }


def _recovery(injection: RecordedInjection, healed_at: int, successes: Sequence[int]) -> dict[str, Any]:
    index = bisect_left(successes, healed_at)
    return {
        "number": injection.number,
        "fault": injection.fault,
        "healed_at": _seconds(healed_at),
        "seconds": None if index == len(successes) else _seconds(successes[index] - healed_at),
    }


def _progress(
    injection: RecordedInjection, applied_at: int, successes: Sequence[int], busy: Sequence[Span]
) -> dict[str, Any]:
    last_busy = busy[-1][1] if busy else applied_at
    until = max(applied_at, last_busy if injection.healing_at is None else injection.healing_at)
    succeeded = bisect_left(successes, until) - bisect_left(successes, applied_at)
    length = until - applied_at
    return {
        "number": injection.number,
        "fault": injection.fault,
        "from": _seconds(applied_at),
        "to": _seconds(until),
        "busy_seconds": _seconds(covered(busy, applied_at, until)),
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
        sentence += f"; the longest wait for a write after a fault was {statistics['failover']}"
    waits = [recovery["seconds"] for recovery in statistics["recoveries"]]
    known = [wait for wait in waits if wait is not None]
    if known:
        sentence += f"; recovery after healing a fault took at most {max(known):.3f} s"
    if len(known) < len(waits):
        sentence += f"; for {len(waits) - len(known)} of {len(waits)} healed faults, no operation succeeded afterward"
    return sentence
