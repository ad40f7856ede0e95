"""Measures from the histories of a system's runs how long writes and reads failed after faults, and their latency."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.availability import Availability
from rashomon.checking.checkers.run.calls import read_calls
from rashomon.checking.checkers.run.downtime import CallIndex
from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.harness.diagnosis.fault_kinds import in_order, kind_of_injection
from rashomon.harness.earlier_formats import current_failovers
from rashomon.harness.report.run_directory import read_results
from rashomon.harness.run_result import RunResult
from rashomon.harness.workloads import WORKLOADS
from rashomon.search.real.saved_runs import find_run
from rashomon.search.real.state import Run

WRITES = "writes"
READS = "reads"
_MAX_HISTORY_BYTES = 40_000_000
"""How much history is read for all systems together. A search tries each kind of fault in its first runs."""
_MIN_CALLS_FOR_LATENCY = 20
_SHORTEST_SECONDS = 0.01
_LONGEST_SECONDS = 100


def position_of(seconds: float) -> float:
    """Return the place of a time on the plot's logarithmic axis, in percent."""
    clamped = min(max(seconds, _SHORTEST_SECONDS), _LONGEST_SECONDS)
    return round(100 * math.log(clamped / _SHORTEST_SECONDS, _LONGEST_SECONDS / _SHORTEST_SECONDS), 1)


class ServiceGap(NamedTuple):
    """The time from a fault to the next success."""

    seconds: float
    lasted_until_healed: bool
    """Whether the service returned only after the fault, or never, so that the time mostly shows the fault's length."""
    fault: str
    ended_at_target: bool = False
    """Whether a replica that the fault had hit ended the wait during the fault, such as a leader that was cut off."""


class LatencyFigures(NamedTuple):
    median: float
    slowest_percent: float
    """The 99th percentile."""


@dataclass
class ServiceTimes:
    """The measurements of one system, in seconds."""

    runs: int = 0
    waits: dict[tuple[str, str], list[ServiceGap]] = field(default_factory=dict)
    """By the kind of fault, and `WRITES` or `READS`."""
    durations: dict[str, list[float]] = field(default_factory=dict)
    """Of the successful `WRITES` and `READS` before the first fault of a run."""

    @property
    def kinds(self) -> list[str]:
        return in_order(kind for kind, _ in self.waits)

    def latency(self, operations: str) -> LatencyFigures | None:
        durations = sorted(self.durations.get(operations, ()))
        if len(durations) < _MIN_CALLS_FOR_LATENCY:
            return None
        return LatencyFigures(statistics.median(durations), durations[int(len(durations) * 0.99)])

    def add(self, history: SavedHistory, result: RunResult) -> None:
        injections = find_injections(history)
        is_known = result.workload.name in WORKLOADS  # a stored name must not import a user's class
        options = CheckOptions(is_read=WORKLOADS[result.workload.name].is_read) if is_known else CheckOptions()
        calls = list(read_calls(history, options))
        first_fault = min((fault.begun_at for fault in injections), default=math.inf)
        if not any(fault.is_power_loss for fault in injections):  # tracing slows the replicas down
            for call in (call for call in calls if call.succeeded and call.ended < first_fault):
                self.durations.setdefault(WRITES if call.is_write else READS, []).append(call.duration / 1e9)
        reads = CallIndex(calls, writes=False)
        failover_by_number = _failovers(history, result, options)
        for fault in (fault for fault in injections if fault.proof == "verified"):
            if failover := failover_by_number.get(fault.number):
                self._add_wait(fault, WRITES, failover["at"], failover["seconds"], failover["replica"])
            if wait := reads.failover(fault):
                replica = wait.success.replica if wait.success else None
                self._add_wait(fault, READS, wait.begin / 1e9, wait.length / 1e9, replica)
        self.runs += 1

    def _add_wait(
        self, fault: RecordedInjection, operations: str, begin: float, seconds: float, replica: str | None
    ) -> None:
        """`replica` has ended the wait. It is None if nothing succeeded."""
        is_late = not replica or (begin + seconds) * 1e9 >= fault.healing_or_never
        is_at_target = not is_late and replica in fault.targets
        wait = ServiceGap(seconds, is_late, f"{fault.fault}: {fault.description}", is_at_target)
        self.waits.setdefault((kind_of_injection(fault), operations), []).append(wait)


def _failovers(history: SavedHistory, result: RunResult, options: CheckOptions) -> dict[int, dict[str, Any]]:
    """Return the `failovers` of the availability checker, by the number of their fault."""
    stored = current_failovers(result.statistics(Availability.name))
    if not stored:  # the run may not have used that checker
        stored = Availability().check(history, options).statistics.get("failovers", ())
    return {failover["number"]: failover for failover in stored}


def measure_availability(runs: Sequence[Run], directory: Path, systems: int) -> ServiceTimes:
    """Measure the runs of fault patterns. Other runs repeat one fault many times, or have fewer replicas."""
    availability = ServiceTimes()
    remaining_bytes = _MAX_HISTORY_BYTES // systems
    for run in runs:
        is_measured = run.purpose == "shape" and run.verdict != "failed"
        with suppress(Exception):  # the files of a run may contain anything
            if is_measured and (path := find_run(directory, run.folder)):
                size = (path / "history.jsonl").stat().st_size
                if size <= remaining_bytes:
                    remaining_bytes -= size
                    availability.add(SavedHistory(path / "history.jsonl"), read_results(path, []))
    return availability
