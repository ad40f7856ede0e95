"""Numbers the events of a history and validates their times.

Jepsen reads the clock before it records an event, so its times can run backward slightly. This is tolerated in EDN, and
for transactions in any format. Such a file is still rejected if the time runs backward by more than a second, or if the
times contradict the order of the lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, count
from typing import Any, Literal

from rashomon.checking.history.events import NON_CLIENTS, BadHistory, Event
from rashomon.checking.history.formats.never import is_never
from rashomon.checking.history.formats.text import MAX_TIME_NS, SECOND, in_seconds
from rashomon.checking.history.formats.times import NUMBER, TimeParser, origin_of_times, unit_divisor
from rashomon.checking.history.operations import describe_decreasing_time
from rashomon.checking.history.values import show

TimeOrder = Literal["sorted", "jepsen", "any"]
"""How the times of events must be ordered.

sorted    They never decrease.
jepsen    Jepsen reads the clock before it records an event, so events of different processes may be slightly swapped.
any       The order of the events is known to be right, as in a run. Times are only displayed.
"""

MAX_SWAP_NS = SECOND
_NO_TIME = object()
_SAMPLE_SIZE = 100
"""The number of client events that are sampled to determine the format and unit of a history's times."""
_QUOTED_NUMBER = re.compile(r"-?\d{1,30}(\.\d{1,30})?", re.ASCII)


def first_events(events: Iterator[Event]) -> Iterator[Event]:
    """Yield the initial events that `Timestamps` needs as its sample, leaving the rest in the iterator."""
    client_events = 0
    for event in events:
        yield event
        client_events += event.get("process") not in NON_CLIENTS
        if client_events == _SAMPLE_SIZE:
            return


def with_timestamps(
    events: Iterable[Event], order: TimeOrder, are_transactions: bool = False
) -> tuple[Iterator[Event], bool]:
    """Return the events with `index` and `time` filled in, and whether the history had its own timestamps."""
    rest = iter(events)
    sample = list(first_events(rest))
    timestamps = Timestamps(order, sample, are_transactions)
    return map(timestamps.complete, chain(sample, rest), count()), timestamps.has_times


class Timestamps:
    """Assigns each event its index and its time in nanoseconds. If the history has no times, events are one second
    apart.

    Integer times are nanoseconds. If any time in `sample` is a float or a date, all times are interpreted as they would
    be in a table, where numbers default to seconds.
    """

    def __init__(self, order: TimeOrder, sample: Sequence[Event] = (), are_transactions: bool = False) -> None:
        clients = [event for event in sample if event.get("process") not in NON_CLIENTS] or sample
        self._first_time = next((event["time"] for event in clients if "time" in event), 0)
        times = [_unquoted(event["time"]) for event in clients if "time" in event and not self._never_completed(event)]
        self._must_be_sorted = order == "sorted"
        """Whether the format requires sorted times. Transactions still get some tolerance, as they may come from Jepsen."""
        self._latest_completion = 0
        self._order = "jepsen" if are_transactions and order == "sorted" else order
        self.has_times = not clients or ("time" in clients[0] if self._order == "sorted" else bool(times))
        """Whether the events have their own timestamps, rather than synthetic ones."""
        self._has_only_completions = are_transactions and all(event.get("type") != "invoke" for event in clients)
        self._parser = TimeParser()
        """The parser for times that are written as floats or dates."""
        self._are_nanoseconds = order == "any" or all(type(time) is int for time in times)
        self._divisor = 1
        self._origin = 0
        """The time that is subtracted from each event's time. The other times in this object are stored before that
        subtraction.
        """
        if order != "any":
            self._choose_scale(times, may_be_negative=are_transactions)
        self._latest = self._origin
        self._latest_as_written: Any = 0
        self._latest_finished_call = self._origin - MAX_SWAP_NS
        """The latest time of an invocation whose operation has completed."""
        self._pending_by_process: dict[int | str, tuple[int, int]] = {}
        """For each process, the time of its pending invocation, and the value of `_latest_finished_call` at that point."""
        self._last_by_process: dict[int | str, tuple[int, Any]] = {}
        """The last time of each process, in nanoseconds and as written. Used only for histories that have no invocations."""

    def _never_completed(self, event: Event) -> bool:
        """Whether the event is a completion whose time means that there was no response."""
        return event.get("type") in ("ok", "info", "fail") and is_never(event.get("time"), self._first_time)

    def _choose_scale(self, times: list[Any], may_be_negative: bool) -> None:
        parsed = []
        for time in times:
            with suppress(BadHistory):  # the error is raised again when the event is processed
                parsed.append(self._nanoseconds(time))
        start = min(parsed, default=0)
        if parsed and not self._are_nanoseconds:
            self._divisor = unit_divisor(start, max(parsed)) if self._parser.form == NUMBER else 1
            self._origin = origin_of_times(start, self._divisor) // self._divisor
        if start < 0 and may_be_negative:  # Java's `System.nanoTime()` can be negative
            self._origin = start // self._divisor

    def complete(self, event: Event, position: int) -> Event:
        """Set an event's `index` and `time`, and return the event. Raises `BadHistory` if its process or time is
        invalid.

        If the history's `TimeOrder` is `jepsen` or `any`, an event's time may be missing or slightly earlier than the
        latest time so far. The event then gets that latest time.
        """
        process = event.get("process")
        if type(process) is not int and not isinstance(process, str):
            raise BadHistory(f"process {show(process)} is neither a number nor a name")
        event["index"] = position
        written = event.get("time", _NO_TIME)
        is_client = process not in NON_CLIENTS
        if self.has_times is (written is _NO_TIME) and self._order == "sorted" and is_client:
            raise BadHistory(f"event {position} has {'no' if self.has_times else 'a'} time, unlike those before it")
        if not self.has_times:
            event["time"] = position * SECOND
            return event
        if is_client and self._order != "any" and self._never_completed(event):
            time = self._latest
            event["type"] = "fail" if event.get("type") == "fail" else "info"
            event.pop("result", None)
        elif written is _NO_TIME or self._order == "any":
            time = self._latest = max(self._latest, written) if type(written) is int else self._latest
        elif is_client:
            try:
                time = self._time_of_client(process, event.get("type") == "invoke", written)
            except BadHistory as error:
                raise BadHistory(f"event {position}: {error}") from error
        else:
            time = self._time_of_nemesis(written)
        event["time"] = time - self._origin if time > self._origin else 0
        return event

    def _time_of_client(self, process: int | str, is_invocation: bool, written: Any) -> int:
        time = written if type(written) is int and self._are_nanoseconds else self._nanoseconds(written)
        if time < 0 and self._origin >= 0:
            raise BadHistory(f"time {show(written)} is negative")
        if time > MAX_TIME_NS:
            raise BadHistory(f"the time {in_seconds(time)} is too large")
        if self._has_only_completions:
            previous, previous_as_written = self._last_by_process.get(process, (time, written))
            if time < previous:
                raise BadHistory(describe_decreasing_time(written, previous_as_written))
            self._last_by_process[process] = time, written
            self._latest = time
            return time
        earliest = self._latest if self._order == "sorted" else self._earliest_after_swap(process, is_invocation, time)
        if time < earliest:
            raise BadHistory(describe_decreasing_time(written, self._latest_as_written))
        if time >= self._latest:
            self._latest = time
            self._latest_as_written = written
        return self._latest

    def _time_of_nemesis(self, written: Any) -> int:
        """Return the time of an event of the nemesis or the harness. No verdict depends on it, so it is never rejected."""
        with suppress(BadHistory):
            time = self._nanoseconds(written)
            if self._latest < time <= MAX_TIME_NS:
                return time
        return self._latest

    def _nanoseconds(self, written: Any) -> int:
        time = _unquoted(written)
        if self._are_nanoseconds:
            self._parser.expect_form(NUMBER, 0, time)
        return self._parser.nanoseconds(time, 1 if self._are_nanoseconds else SECOND, "time", 0) // self._divisor

    def _earliest_after_swap(self, process: int | str, is_invocation: bool, time: int) -> int:
        """Record an event, and return the earliest timestamp that the event could have if it was merely logged late.

        An event may be logged at most one second late. In addition, if the invocation of operation B was logged after
        the completion of operation A, then B cannot have completed before A was invoked.
        """
        earliest = self._latest - MAX_SWAP_NS
        if is_invocation:
            self._pending_by_process[process] = time, self._latest_finished_call
            if self._must_be_sorted and self._latest_completion:
                # This operation would be ordered after another that it overlaps, so the delay must also be small
                # relative to the history's length.
                return max(earliest, self._latest_completion - (self._latest_completion - self._origin) // 10)
            return earliest
        self._latest_completion = max(self._latest_completion, time)
        call, preceding_call = self._pending_by_process.pop(process, (earliest, earliest))
        self._latest_finished_call = max(self._latest_finished_call, call)
        return max(earliest, preceding_call)


def _unquoted(time: Any) -> Any:
    """Convert a time from a quoted number to a number, since some JSON encoders quote 64-bit integers."""
    if type(time) is str and (number := _QUOTED_NUMBER.fullmatch(time)):
        return float(time) if number[1] else int(time)
    return time
