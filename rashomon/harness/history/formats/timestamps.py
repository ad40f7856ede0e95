"""Numbers the events of a history and validates their times."""

from __future__ import annotations

from typing import Literal

from rashomon.harness.history.events import HARNESS, NEMESIS, BadHistory, Event
from rashomon.harness.history.formats.text import MAX_TIME_NS, SECOND, in_seconds
from rashomon.harness.history.operations import describe_decreasing_time
from rashomon.harness.history.values import show

TimeOrder = Literal["sorted", "jepsen", "any"]
"""How the times of events must be ordered.

sorted    They never decrease. `pair_events` enforces that.
jepsen    Jepsen reads the clock before it records an event, so events of different processes may be slightly swapped.
any       The order of the events is known to be right, as in a run. Times are only displayed.
"""

_MAX_SWAP_NS = SECOND
_NO_TIME = object()


class Timestamps:
    """Gives events their index, and a time if the history has none: one second for each event."""

    def __init__(self, order: TimeOrder) -> None:
        self._order = order
        self.has_times = True
        """Whether the events have times of their own."""
        self._latest = 0
        self._latest_finished_call = 0
        """The latest time of an invocation whose operation has completed."""
        self._open_by_process: dict[int | str, tuple[int, int]] = {}
        """The time of each open invocation, and `_latest_finished_call` when it was recorded."""

    def complete(self, event: Event, position: int) -> Event:
        """Return the event with `index` and `time`. Raises `BadHistory` if its process or time can't be right.

        Unless the order is `sorted`, an event whose time is missing or decreases gets the time of the previous event.
        """
        process = event.get("process")
        if type(process) is not int and type(process) is not str:
            raise BadHistory(f"process {show(process)} is neither a number nor a name")
        event["index"] = position
        time = event.get("time", _NO_TIME)
        if position == 0:
            self.has_times = time is not _NO_TIME
        if self.has_times is (time is _NO_TIME) and self._order == "sorted":
            raise BadHistory(f"event {position} has {'no' if self.has_times else 'a'} time, unlike those before it")
        if not self.has_times:
            event["time"] = position * SECOND
        elif time is _NO_TIME or self._order == "any":
            event["time"] = self._latest = max(self._latest, time if type(time) is int else 0)
        elif type(time) is not int or time < 0:
            raise BadHistory(f"event {position}: time {show(time)} is not a whole number of nanoseconds, 0 or more")
        elif time > MAX_TIME_NS:
            raise BadHistory(f"event {position}: the time {in_seconds(time)} is too late to be one")
        elif self._order == "jepsen":
            if process not in (NEMESIS, HARNESS):
                self._require_mere_swap(process, event.get("type") == "invoke", time, position)
            event["time"] = self._latest = max(self._latest, time)
        return event

    def _require_mere_swap(self, process: int | str, is_invocation: bool, time: int, position: int) -> None:
        """Raise `BadHistory` if a time decreases by more than a delay in recording the event can explain.

        That is the case after more than a second. Whatever the unit of the times, it is also the case if an operation completes
        before another one was invoked, although it was recorded after that one had completed.
        """
        earliest = self._latest - _MAX_SWAP_NS
        if is_invocation:
            self._open_by_process[process] = time, self._latest_finished_call
        else:
            call, preceding_call = self._open_by_process.pop(process, (0, 0))
            earliest = max(earliest, preceding_call)
            self._latest_finished_call = max(self._latest_finished_call, call)
        if time < earliest:
            raise BadHistory(f"event {position}: {describe_decreasing_time(time, self._latest)}")
