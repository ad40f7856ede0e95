"""Counts what happened in the runs of an exploration. If a situation never occurred, bugs that require it went
untested.

Each count is identified by a section, a row and a column, such as `("messages", "accept", "lost")`. The sections are::

    sizes       runs by number of replicas:             {"3 replicas": {"runs": 812}}
    faults      injections by fault:                    {"kill": {"injected": 96, "verified": 90, "ineffective": 6}}
    roles       verified injections by role of target:  {"leader": {"kill": 31, "partition": 40}}
    messages    messages by type:                       {"accept": {"sent": 9120, "lost": 77, "duplicated": 3}}
    events      elections, exits of replicas and so on: {"elections seen": {"count": 410}}
    operations  operations by function:                 {"write": {"ok": 8011, "fail": 12, "info": 300}}
    network     runs by network or clock problem:       {"lost": {"runs": 400}}
"""

from __future__ import annotations

from collections import Counter

from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operations import count_operations
from rashomon.harness.spec.run import RunSpec, SimulationSpec
from rashomon.simulation.simulator.run import SimulationResult

_NETWORK_OPTIONS = (
    "lost",
    "duplicated",
    "late",
    "rare_late",
    "overtaking",
    "old_copies",
    "old_answers",
    "uneven_ms",
    "clock_offset_seconds",
    "clock_drift",
)

_Rows = dict[str, dict[str, int]]


class Coverage:
    """Counters of the events that occurred in explored runs, keyed by the section, row and column of the coverage tables."""

    def __init__(self) -> None:
        self.counts: Counter[tuple[str, str, str]] = Counter()

    def count(self, section: str, row: str, column: str, number: int = 1) -> None:
        if number:
            self.counts[section, row, column] += number

    def add(self, other: Coverage) -> None:
        self.counts.update(other.counts)

    def rows(self, section: str) -> _Rows:
        """Return the counts of one section as a nested mapping from row to column to count, sorted by name."""
        rows: _Rows = {}
        for name, row, column in sorted(self.counts):
            if name == section:
                rows.setdefault(row, {})[column] = self.counts[name, row, column]
        return rows

    def as_json(self) -> dict[str, _Rows]:
        return {section: self.rows(section) for section in sorted({section for section, _, _ in self.counts})}


def count_configuration(coverage: Coverage, spec: RunSpec) -> None:
    """Add a run's cluster size, and each network or clock problem that it enables, to the coverage counts."""
    coverage.count("sizes", f"{spec.replicas} replicas", "runs")
    defaults = SimulationSpec()
    for name in _NETWORK_OPTIONS:
        if getattr(spec.simulation, name) != getattr(defaults, name):
            coverage.count("network", name, "runs")


def count_events(coverage: Coverage, simulated: SimulationResult) -> None:
    """Add a simulated run's faults, operations, messages and elections to the coverage counts."""
    for injection in find_injections(simulated.events):
        coverage.count("faults", injection.fault, "injected")
        coverage.count("faults", injection.fault, injection.proof)
        if injection.proof == "verified":
            for role in injection.roles.values():
                coverage.count("roles", role, injection.fault)
    for function, outcomes in count_operations(simulated.events).by_function.items():
        for outcome, number in outcomes.by_outcome().items():
            coverage.count("operations", function, outcome, number)
    for delivery in ("sent", "lost", "late", "duplicated"):
        for message, number in simulated.coverage[delivery].items():
            coverage.count("messages", message, delivery, number)
    for event in ("replicas", "elections"):
        for name, number in simulated.coverage[event].items():
            coverage.count("events", f"{event} {name}", "count", number)
    terms = {sample["term"] for sample in simulated.statuses if sample["term"] is not None}
    coverage.count("events", "terms", "count", len(terms))
