"""Follows the files of a run in progress, for the page that shows its current faults, roles, rates and latencies.

A refresh reads the lines that were added since the previous one, and plots a window of bounded size. Its cost therefore
does not grow with the run, which matters because the server shares the machine with the system under test.
"""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.history.events import Event, SavedHistory, last_time
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.harness.diagnosis.fault_timeline import RoleInterval, read_notes, read_roles
from rashomon.harness.report.operations import read_operations
from rashomon.harness.report.page_data import page_data, performance_figures

CURRENT_SECONDS = 5
"""The period over which the current rates and latencies are measured."""
_SECOND_NS = 10**9
_WINDOW_NS = 60 * _SECOND_NS
_MAX_EVENTS = 20_000
"""The most events in the window, which is shorter than a minute if a run is faster."""


class LiveView(NamedTuple):
    """The present state of a run."""

    faults: list[RecordedInjection]
    """The faults that have not been healed."""
    roles: list[RoleInterval]
    """The latest state of each replica."""
    figures: dict[str, str]
    plots: dict[str, Any]


class LiveRun:
    """The growing files of one run. It is thread-safe, and raises `OSError` until the run has created them."""

    def __init__(self, directory: Path) -> None:
        self._statuses = SavedHistory(directory / "statuses.jsonl")
        self._history = SavedHistory(directory / "history.jsonl")
        self._lock = threading.Lock()

    def view(self) -> LiveView:
        with self._lock:
            self._history.refresh()
            self._statuses.refresh()
            now = last_time([*self._history[-1:], *self._statuses[-1:]])
            oldest = last_time(self._history[-_MAX_EVENTS - 1 : -_MAX_EVENTS])
            began = max(now - _WINDOW_NS, oldest)
            operations = read_operations(_since(self._history, began))
            faults = [fault for fault in find_injections(self._history) if fault.ended_or_never >= began]
            roles = read_roles(_since(self._statuses, began), now, faults)
            notes = [note for note in read_notes(self._history) if note.time >= began]
        role_by_replica = {role.replica: role for role in roles}
        plots = page_data(operations, faults, roles, notes, (), list(role_by_replica), now, len(operations))
        return LiveView(
            faults=[fault for fault in faults if fault.ended is None and fault.proof != "failed"],
            roles=list(role_by_replica.values()),
            figures=performance_figures(operations, max(began, now - CURRENT_SECONDS * _SECOND_NS), now),
            plots=plots | {"from": began // 1000, "origin": 0, "hasTimes": True},
        )


def _since(lines: Sequence[Event], time_ns: int) -> Sequence[Event]:
    return lines[bisect_left(lines, time_ns, key=lambda line: line["time"]) :]
