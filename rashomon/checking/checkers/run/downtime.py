"""Measures failovers and outages: the periods in which clients waited for an operation to succeed.

Each period has two lengths. `length` runs from its beginning to the success that ended it. It is an upper bound, because
the service may have come back while no client was sending. `proved` counts only the time in which clients
demonstrably got no service::

    fault     |
    writes       |=fail|  |==timeout==|            |=ok|
    length    |----------------------------------------|
    proved       |--------------------|            |---|

A limit is met if `length` is within it, and broken if `proved` exceeds it. In between, clients sent too little to tell.

Every failover time comes from this module. `CallIndex.failover` is the wait for a success at any replica, which the limits
under `require` bound. `takeover` is the same wait without the replicas that the fault has hit. `measure_failovers` chooses
between the two for the statistics of a run and for the analysis of a search. Whether another replica became the
leader is decided only by the run's table of counts (`diagnosis/count_table.py`).
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, islice, pairwise
from typing import TypeVar

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.calls import ClientCall, read_calls
from rashomon.checking.checkers.run.client_observations import possible_leaders
from rashomon.checking.history.counts import FaultRow
from rashomon.checking.history.events import NEMESIS, Event
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.fault_catalog import recorded_fault_traits

PAUSE_NS = 1_000_000_000
"""Clients count as idle if no operation is pending for this long. They never back off for longer after a failure."""
_MAX_TARGETS_LISTED = 3

Span = tuple[int, int]
_Time = TypeVar("_Time", bound=float)


@dataclass(slots=True)  # there is one for each success, and a frozen dataclass is slow to create
class Downtime:
    """A period without a successful operation. Times are nanoseconds since the start of the run."""

    begin: int
    end: int
    success: ClientCall | None
    """The operation that ended the period. None if the period lasted until the clients stopped."""
    fault: RecordedInjection | None = None
    """The fault with which a failover began. None for an outage."""

    @property
    def length(self) -> int:
        return self.end - self.begin


class CallIndex:
    """The reads, the writes or all operations of a workload, with the measurements that can be taken from them."""

    def __init__(self, calls: Sequence[ClientCall], writes: bool | None) -> None:
        """`calls` are ordered by their end. `writes` selects writes (True), reads (False) or all operations (None)."""
        self._all_calls = calls
        self._writes = writes
        self._ends = [call.ended for call in calls]
        self._longest = max((call.duration for call in calls), default=0)
        self.selected = [call for call in calls if self._is_selected(call)]

    def _is_selected(self, call: ClientCall) -> bool:
        return self._writes in (None, call.is_write)

    def _is_neutral(self, call: ClientCall) -> bool:
        """Return whether a call neither ends nor prolongs a wait. A read-only replica can reject a `cas` too."""
        return bool(self._writes) and call.changed_nothing

    def _ends_wait(self, call: ClientCall) -> bool:
        return call.succeeded and self._is_selected(call) and not self._is_neutral(call)

    def _ending_after(self, time: int) -> Iterator[ClientCall]:
        return map(self._all_calls.__getitem__, range(bisect_right(self._ends, time), len(self._ends)))

    def _overlapping(self, period: Downtime) -> Iterator[ClientCall]:
        count = bisect_right(self._ends, period.end + self._longest) - bisect_right(self._ends, period.begin)
        return (call for call in islice(self._ending_after(period.begin), count) if call.called < period.end)

    def waiting_calls(self, period: Downtime) -> list[ClientCall]:
        """Return the selected operations that were pending during the period, in the order in which they ended."""
        return [call for call in self._overlapping(period) if self._is_selected(call) and not self._is_neutral(call)]

    def failover(self, fault: RecordedInjection) -> Downtime | None:
        """Return the time from a fault to the first success that was called after it. None if no client tried.

        A gradual fault can interrupt the service at any time until it is complete, so its longest such wait counts.
        """
        waits = []
        wait = self._wait_from(fault.began, fault)
        while wait is not None:
            waits.append(wait)
            may_follow = wait.success is not None and wait.success.called < (fault.completed_at or 0)
            wait = self._wait_from(wait.end, fault) if may_follow else None
        return max(waits, key=lambda wait: wait.length, default=None)

    def _wait_from(self, begin: int, fault: RecordedInjection) -> Downtime | None:
        last = None
        for call in self._ending_after(begin):
            if call.called > begin and self._ends_wait(call):
                return Downtime(begin, call.ended, call, fault)
            if self._is_selected(call) and not call.succeeded:
                last = call
        return None if last is None else Downtime(begin, last.ended, None, fault)

    def wait_during_injection(self, failover: Downtime) -> int:
        """Return the longest time without a success from the start of the injection to the end of the failover.

        If injecting a fault takes long, its effect may begin well before the time that the history records.
        """
        assert failover.fault is not None
        period = replace(failover, begin=failover.fault.begun_at)
        successes = [call.ended for call in self._overlapping(period) if self._ends_wait(call)]
        times = [period.begin, *(time for time in successes if time < period.end), period.end]
        return max(later - earlier for earlier, later in pairwise(times))

    def outages(self, injections: Sequence[RecordedInjection], until: float) -> Iterator[Downtime]:
        """Yield the outages. `until` is the result of `end_of_measurement`.

        The few operations that fail while the clients stop are not an unfinished outage. Likewise, an operation that
        happens to be pending when the simulator's liveness test begins counts only up to that time.
        """
        last_effect = max((fault.began for fault in injections), default=0)
        has_recovered = False
        for outage in self._between_successes():
            if outage.begin >= until:
                return
            if outage.success is not None:
                if has_recovered and until - PAUSE_NS < outage.begin and until < outage.end:
                    yield replace(outage, end=int(until))
                    return
                has_recovered = outage.success.called >= last_effect
            elif has_recovered and max(call.called for call in self._all_calls) - outage.begin < PAUSE_NS:
                healed = [fault.ended for fault in injections]
                if all(time is not None and time < outage.begin for time in healed) or outage.length < PAUSE_NS:
                    return
            yield outage

    def _between_successes(self) -> Iterator[Downtime]:
        """Yield the periods between successes. Each begins when a client first waits, so idle time before is left out."""
        calls = [call for call in self.selected if not self._is_neutral(call)]
        earliest_calls = list(accumulate((call.called for call in reversed(calls)), min))[::-1]
        begin = None
        previous_success = 0
        for call, earliest_call in zip(calls, earliest_calls, strict=True):
            begin = max(previous_success, earliest_call) if begin is None else begin
            if call.succeeded:
                yield Downtime(begin, call.ended, call)
                begin = None
                previous_success = call.ended
        if begin is not None:
            yield Downtime(begin, calls[-1].ended, None)

    def proved(self, period: Downtime, are_pinned: bool = False, until: float = math.inf) -> int:
        """Return for how long the clients demonstrably got no service during the period, up to the time `until`.

        This is the time in which an operation was pending, plus the backoff between unsuccessful operations.
        `are_pinned` says that clients never switch replicas.
        """
        calls = self.waiting_calls(period)
        end = int(min(period.end, until, self._first_possible_success(period, calls)))
        if are_pinned and period.success is not None:
            at_responder = [call for call in calls if call.replica == period.success.replica]
            if all(call.succeeded for call in at_responder):  # that replica may have been available all the time
                calls = at_responder
        spans = [(call.called, call.ended) for call in calls]
        if failures := [call for call in calls if not call.succeeded]:
            attempts = [(call.called, call.ended) for call in self._overlapping(period) if not call.succeeded]
            spans += clip(merge(attempts, PAUSE_NS), min(call.called for call in failures), failures[-1].ended)
        return covered(merge(spans), period.begin, end)

    def _first_possible_success(self, period: Downtime, calls: Sequence[ClientCall]) -> float:
        """Return the time of the first response that may have been a success, although it does not end the period."""
        last_failures = {call.replica: call.ended for call in calls if not call.succeeded}
        times = [call.ended for call in calls if call.hit_client_bug]
        times += [
            call.ended
            for call in self._overlapping(period)
            if self._is_neutral(call) and call.called > max(period.begin, last_failures.get(call.replica, 0))
        ]
        return min(times, default=math.inf)


def takeover(fault: RecordedInjection, calls: Sequence[ClientCall]) -> Downtime | None:
    """Return the wait until a replica that a fault has spared acknowledged a write. None unless one did during the fault."""
    wait = _without_targets(fault, calls).failover(fault)
    return wait if wait and wait.success and wait.end < fault.healing_or_never else None


def leader_outages(
    faults: Sequence[RecordedInjection],
    calls: Sequence[ClientCall],
    members: Sequence[str],
    rows: Sequence[FaultRow],
    role: str,
) -> list[tuple[RecordedInjection, Downtime | None]]:
    """Return each outage of the leader that spared other members, with the wait until the takeover if there was one.

    If the fault's row in the table of counts has no takeover, the other replicas have merely redirected their clients:

        n1 (leader) is cut off;  n2 acknowledges a write;  n1 is still the only replica that reports `leader`
    """
    return [
        (fault, None if row.takeovers == 0 else takeover(fault, calls))
        for fault, row in zip(faults, rows, strict=False)
        if fault.had_effect and recorded_fault_traits(fault.fault).outage_phrase
        if set(fault.targets) < set(members) and role in map(fault.roles.get, fault.targets)
    ]


def measure_failovers(
    history: Sequence[Event], options: CheckOptions, faults: Sequence[RecordedInjection]
) -> list[tuple[RecordedInjection, Downtime, CallIndex]]:
    """Return each fault after which a client tried to write, its failover, and the calls that have measured it.

    The leader of an external system may acknowledge writes although it is cut off. Its failover is the takeover, if
    there was one.
    """
    index = CallIndex(_calls_around_faults(history, options, faults), writes=True)
    partitions = [fault for fault in faults if fault.links and recorded_fault_traits(fault.fault).outage_phrase]
    calls = list(read_calls(history, options)) if partitions and possible_leaders(history) else []
    failovers = []
    for fault in faults:
        if fault in partitions and (wait := takeover(fault, calls)):
            failovers.append((fault, wait, _without_targets(fault, calls)))
        elif wait := index.failover(fault):
            failovers.append((fault, wait, index))
    return failovers


def _without_targets(fault: RecordedInjection, calls: Sequence[ClientCall]) -> CallIndex:
    return CallIndex([call for call in calls if call.replica not in fault.targets], writes=True)


def end_of_measurement(events: Iterable[Event], options: CheckOptions) -> float:
    """Return the time at which the simulator's liveness test began to kill replicas, or infinity if there was none."""
    if options.liveness_test_at_seconds is None:
        return math.inf
    nemesis_times: list[int] = [event["time"] for event in events if event.get("process") == NEMESIS]
    return max([round(options.liveness_test_at_seconds * 1e9), *nemesis_times])


def _calls_around_faults(
    history: Sequence[Event], options: CheckOptions, faults: Sequence[RecordedInjection]
) -> list[ClientCall]:
    """Read only the calls between each fault and the next effective write, so that a long history is measured quickly."""
    upcoming = sorted(faults, key=lambda fault: fault.begun_at, reverse=True)
    calls: list[ClientCall] = []
    latest_effect = 0
    horizon = -math.inf

    def is_wanted(called: int, ended: int) -> bool:
        nonlocal latest_effect, horizon
        while upcoming and upcoming[-1].begun_at <= ended:
            fault = upcoming.pop()
            latest_effect, horizon = max(latest_effect, fault.completed_at or fault.began), math.inf
        return called <= horizon

    for call in read_calls(history, options, is_wanted=is_wanted):
        calls.append(call)
        if call.is_write and call.succeeded and not call.changed_nothing and call.called > latest_effect:
            horizon = min(horizon, call.ended)
    return calls


def merge(spans: Iterable[tuple[_Time, _Time]], max_gap: float = 0) -> list[tuple[_Time, _Time]]:
    """Return the union of time spans in ascending order. Gaps of up to `max_gap` are filled."""
    merged: list[tuple[_Time, _Time]] = []
    for begin, end in sorted(spans):
        if merged and begin - merged[-1][1] <= max_gap:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        else:
            merged.append((begin, end))
    return merged


def clip(spans: Sequence[Span], begin: int, end: int) -> Iterator[Span]:
    """Yield the parts of disjoint, ascending time spans that lie between `begin` and `end`."""
    for index in range(bisect_right(spans, begin, key=lambda span: span[1]), len(spans)):
        if max(spans[index][0], begin) >= end:
            return
        yield max(spans[index][0], begin), min(spans[index][1], end)


def covered(spans: Sequence[Span], begin: int, end: int) -> int:
    """Return how much of the time from `begin` to `end` lies within disjoint, ascending time spans."""
    return sum(stop - start for start, stop in clip(spans, begin, end))


def describe_fault(fault: RecordedInjection) -> str:
    """Name a fault with its targets, as in `kill #2 of n1 (leader)`."""
    targets = (
        fault.targets_with_roles if len(fault.targets) <= _MAX_TARGETS_LISTED else f"{len(fault.targets)} replicas"
    )
    return fault.title + (f" of {targets}" if targets else "")
