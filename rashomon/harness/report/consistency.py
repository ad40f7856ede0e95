"""The consistency report: a table that says for one system which guarantees held under which kinds of fault.

                        no fault   network     pause   crash   power loss
    writes are kept     held       finding 1   held    held    finding 2
    reads are current   held       finding 3   held    held    not tested

The table only adds up the `RunGuarantees` of runs, and never changes a verdict.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Literal, NamedTuple

from rashomon.harness.checkers.guarantees import (
    INVARIANTS_HOLD,
    RESULTS_CORRECT,
    WRITES_KEPT,
    severity_rank,
)
from rashomon.harness.report.fault_kinds import NO_FAULT, in_order
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from rashomon.harness.text import join_names

CellState = Literal["violated", "missing", "silent", "measured", "held", "unknown", "not tested"]
_MISSING = "missing"
_OUTCOMES_BY_WEIGHT = ("unknown", "held", "measured", "silent")


@dataclass(frozen=True)
class CellEntry:
    """A statement in a cell, and the name of the run directory that shows it. The name is empty if the run was not saved."""

    text: str
    run: str = ""


@dataclass(frozen=True)
class Cell:
    faults: str
    state: CellState
    evidence: tuple[CellEntry, ...]

    @property
    def text(self) -> str:
        return ", ".join(evidence.text for evidence in self.evidence)


@dataclass(frozen=True)
class GuaranteeRow:
    guarantee: str
    cells: tuple[Cell, ...]


@dataclass(frozen=True)
class ConsistencyTable:
    system: str
    rows: tuple[GuaranteeRow, ...]

    @property
    def columns(self) -> list[str]:
        return [cell.faults for row in self.rows[:1] for cell in row.cells]


class _Sighting(NamedTuple):
    guarantee: str
    label: str
    faults: frozenset[str]


@dataclass
class TableBuilder:
    """Collects the runs of one system. Its size does not grow with their number."""

    system: str
    columns: set[str] = field(default_factory=set)
    """The kinds of fault that get a column even if no run has tested them."""
    _guarantees: set[str] = field(default_factory=set)
    _best_by_cell: dict[tuple[str, str], tuple[GuaranteeTest, str]] = field(default_factory=dict)
    _run_by_sighting: dict[_Sighting, str] = field(default_factory=dict)

    def add_run(self, guarantees: RunGuarantees, run: str) -> None:
        """Add a run, and label its damage with the names of its anomalies."""
        self.add_tests(guarantees, run)
        for damage in guarantees.damage:
            if damage.is_confirmed:
                self.add_finding(damage.anomaly, damage, run)

    def add_tests(self, guarantees: RunGuarantees, run: str) -> None:
        """Add everything about a run except its confirmed damage."""
        self._guarantees.update(guarantees.names)
        for test in guarantees.tests:
            self.columns.add(test.faults)
            best = self._best_by_cell.get((test.guarantee, test.faults))
            if best is None or _weight(test) > _weight(best[0]):
                self._best_by_cell[test.guarantee, test.faults] = test, run
        for damage in guarantees.damage:
            if not damage.is_confirmed:
                self.add_finding(_MISSING, damage, run)

    def add_finding(self, label: str, damage: Damage, run: str) -> None:
        faults = frozenset(damage.faults or [NO_FAULT])
        self._guarantees.add(damage.guarantee)
        self.columns |= faults
        sighting = _Sighting(damage.guarantee, label, faults)
        self._run_by_sighting[sighting] = self._run_by_sighting.get(sighting) or run

    def build(self, run_by_label: Mapping[str, str] | None = None) -> ConsistencyTable | None:
        """Return the table, or None if it is empty. `run_by_label` names the runs that were saved after they were added."""
        if run_by_label:
            for sighting in self._run_by_sighting:
                self._run_by_sighting[sighting] = run_by_label.get(sighting.label, "")
        columns = in_order(self.columns)
        sightings = list(self._smallest_sightings())
        violated = {sighting.guarantee for sighting in sightings}
        # These rows say little while they hold, next to the rows about lost data.
        minor = {RESULTS_CORRECT, INVARIANTS_HOLD} - violated if WRITES_KEPT in self._guarantees else set()
        rows = [
            GuaranteeRow(guarantee, tuple(self._cell(guarantee, kind, sightings) for kind in columns))
            for guarantee in sorted(self._guarantees - minor, key=lambda name: (severity_rank(name), name))
        ]
        return ConsistencyTable(self.system, tuple(rows)) if rows and columns else None

    def _smallest_sightings(self) -> Iterable[_Sighting]:
        """Leave out a sighting under several kinds of fault if the same finding needs only some of them."""
        for sighting in self._run_by_sighting:
            related = (other for other in self._run_by_sighting if other.guarantee == sighting.guarantee)
            same = (other for other in related if sighting.label in (other.label, _MISSING))
            if not any(other.faults < sighting.faults for other in same):
                yield sighting

    def _cell(self, guarantee: str, kind: str, sightings: Sequence[_Sighting]) -> Cell:
        run_by_label: dict[str, str] = {}
        for sighting in sightings:
            if sighting.guarantee == guarantee and kind in sighting.faults:
                run_by_label.setdefault(sighting.label, self._run_by_sighting[sighting])
        missing = run_by_label.pop(_MISSING, None)
        if run_by_label:
            return Cell(kind, "violated", tuple(CellEntry(label, run) for label, run in run_by_label.items()))
        if missing is not None:
            return Cell(kind, "missing", (CellEntry(_MISSING, missing),))
        if (best := self._best_by_cell.get((guarantee, kind))) is None:
            return Cell(kind, "not tested", (CellEntry("not tested"),))
        test, run = best
        return Cell(kind, test.outcome, (CellEntry(_describe(test), run),))


def _weight(test: GuaranteeTest) -> tuple[int, float]:
    return _OUTCOMES_BY_WEIGHT.index(test.outcome), test.stale_ms


def _describe(test: GuaranteeTest) -> str:
    if test.outcome == "silent":
        return f"{join_names(test.replicas)} never served again"
    if test.outcome != "measured":
        return test.outcome
    if not test.stale_ms:
        return "none stale"
    amount = f"{test.stale_ms / 1000:.1f} s" if test.stale_ms >= 1000 else f"{max(1, round(test.stale_ms))} ms"
    return f"up to {amount} stale"


def tables_of_runs(runs: Iterable[tuple[str, RunGuarantees | None, str]]) -> list[ConsistencyTable]:
    """Return a table for each system. Each run is given as its system, its guarantees and the name of its directory."""
    builder_by_system: dict[str, TableBuilder] = {}
    for system, guarantees, directory in runs:
        if guarantees is not None:
            builder_by_system.setdefault(system, TableBuilder(system)).add_run(guarantees, directory)
    return [table for builder in builder_by_system.values() if (table := builder.build())]


def consistency_as_json(tables: Sequence[ConsistencyTable]) -> list[dict[str, Any]]:
    return [asdict(table) for table in tables]
