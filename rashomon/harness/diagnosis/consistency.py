"""The consistency report of one system: the answer, and a table of the guarantees under each kind of fault.

    Not linearizable: a write was lost during a partition.

                        no fault     network      crash
    writes are kept     110 writes   lost write   327 writes
    reads are current   96 reads     stale read

A cell is a finding, a count of what passed, or empty. The report only adds up the `RunGuarantees` of runs, and never
changes a verdict. `answer.py` writes the first line. `held_rules.py` says what keeps a cell empty, and `cell_evidence.py`
what a cell counts.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, asdict, dataclass, field, replace
from typing import Any, Literal, NamedTuple

from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.guarantees import (
    DELIVERED_ONCE,
    INVARIANTS_HOLD,
    ORDER_KEPT,
    RESULTS_CORRECT,
    WRITES_KEPT,
    severity_rank,
)
from rashomon.checking.checkers.result import Verdict
from rashomon.checking.history.counts import TAKEOVERS, Counts
from rashomon.common.text import join_names
from rashomon.faults.targets import LEADER
from rashomon.harness.diagnosis.acceptance.entries import add_up, count_accepted
from rashomon.harness.diagnosis.answer import ValidRuns, write_answer
from rashomon.harness.diagnosis.cell_evidence import KEPT, count_passed, gaps_of
from rashomon.harness.diagnosis.explanation import path_cause
from rashomon.harness.diagnosis.fault_kinds import CRASH, NO_FAULT, POWER_LOSS, in_order
from rashomon.harness.diagnosis.held_rules import NOT_HIDDEN, RULE_BY_NAME, RULES
from rashomon.harness.outcome import ExecutedRun, Tally
from rashomon.harness.run_result import Damage, GuaranteeTest, MissedTest, RunGuarantees

CellState = Literal["violated", "missing", "accepted", "silent", "measured", "held", "unknown", "not tested"]
MAX_ADVICE = 3
_MISSING = "missing"
_PARTICIPLE_BY_GUARANTEE = {DELIVERED_ONCE: "repeated", ORDER_KEPT: "reordered"}
_ONLY_WITH_OTHERS = "A violation has occurred only next to other clusters so far. Search again with --jobs 1 --seed N."


@dataclass(frozen=True)
class CellEntry:
    """A statement in a cell, and the name of the run directory that shows it. The name is empty if the run was not saved."""

    text: str
    run: str = ""


@dataclass(frozen=True)
class Cell:
    faults: str
    state: CellState
    evidence: tuple[CellEntry, ...] = ()
    _: KW_ONLY
    reason: str = ""
    """Why an empty cell has no result, and what to change."""
    met: Counts | None = None
    """With a count, what the faults of its runs have met."""

    @property
    def is_empty(self) -> bool:
        return self.state in ("unknown", "not tested")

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
    """All rows, with all columns."""
    answer: str = ""
    verdict: str = ""
    advice: tuple[str, ...] = ()
    """Sentences that say what to change so that the runs test more, the most useful first."""
    notes: tuple[str, ...] = ()
    """Such sentences that can wait until the findings are fixed."""

    @property
    def cells(self) -> list[Cell]:
        return [cell for row in self.rows for cell in row.cells]

    @property
    def columns(self) -> list[str]:
        """The kinds of fault that have a result."""
        return in_order(cell.faults for cell in self.cells if not cell.is_empty)

    @property
    def shown_rows(self) -> list[GuaranteeRow]:
        """The rows that have a result, with their cells in `columns`."""
        columns = self.columns
        return [
            GuaranteeRow(row.guarantee, tuple(cell for cell in row.cells if cell.faults in columns))
            for row in self.rows
            if not all(cell.is_empty for cell in row.cells)
        ]

    @property
    def omitted(self) -> str:
        """A sentence that names the rows and columns without any result. Empty if there are none, or no others."""
        guarantees = [f'"{row.guarantee}"' for row in self.rows if all(cell.is_empty for cell in row.cells)]
        kinds = [f'"{kind}"' for kind in in_order({cell.faults for cell in self.cells} - {*self.columns})]
        parts = [f"{word} {join_names(names)}" for word, names in (("for", guarantees), ("under", kinds)) if names]
        return f"No results {', or '.join(parts)}." if parts and self.columns else ""


def open_advice(tables: Sequence[ConsistencyTable]) -> list[tuple[ConsistencyTable, str]]:
    """Return the few sentences that a whole report shows outside its folds, each with its table. The systems take turns."""
    table_by_sentence: dict[str, ConsistencyTable] = {}
    for rank in range(MAX_ADVICE):
        for table in tables:
            for sentence in table.advice[rank : rank + 1]:
                table_by_sentence.setdefault(sentence, table)
    return [(table, sentence) for sentence, table in table_by_sentence.items()][:MAX_ADVICE]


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
    reason_by_excluded_kind: Mapping[str, str] = field(default_factory=dict)
    """Why no run will have such a fault, and what to change."""
    weakened: Collection[str] = ()
    """The guarantees of which later runs have required only the part that held without a fault."""
    accepted: dict[tuple[str, ...], tuple[AcceptedDamage, str]] = field(default_factory=dict)
    """By entry, guarantee and kinds of fault, the total that was accepted, and the run with the worst of it."""
    can_fail_over: bool = False
    """Whether a replica has taken over from the leader, in a run or in a measurement."""
    _valid: ValidRuns = field(default_factory=ValidRuns)
    _guarantees: set[str] = field(default_factory=set)
    _best_by_cell: dict[tuple[str, str], tuple[GuaranteeTest | MissedTest, str]] = field(default_factory=dict)
    _met_by_cell: dict[tuple[str, str], Counts] = field(default_factory=dict)
    _has_leader: bool = False
    _doubts: set[str] = field(default_factory=set)
    _doubted_cells: set[tuple[str, str]] = field(default_factory=set)
    _forgetful_kinds: set[str] = field(default_factory=set)
    """The kinds of fault after which a restarted replica has lacked an update, although no finding says that it is lost."""
    _run_by_sighting: dict[_Sighting, str] = field(default_factory=dict)
    _damage_by_sighting: dict[_Sighting, Damage] = field(default_factory=dict)

    def add_run(self, verdict: str, guarantees: RunGuarantees | None, run: str) -> None:
        """Add a run, and label its damage with the names of its anomalies."""
        self.add_tests(verdict, guarantees, run)
        for damage in guarantees.damage if guarantees else ():
            if damage.is_confirmed:
                self.add_finding(damage.anomaly, damage, run)

    def add_tests(self, verdict: str, guarantees: RunGuarantees | None, run: str, count: int = 1) -> None:
        """Add everything about `count` runs except their confirmed damage. A run without a verdict adds to no count."""
        guarantees = guarantees or RunGuarantees()
        if verdict == "valid":
            self._valid.add(guarantees, count)
        self._guarantees.update(guarantees.names)
        self._doubts.update(guarantees.doubts)
        self._has_leader |= guarantees.leaders == [LEADER]
        tests: list[GuaranteeTest | MissedTest] = [*guarantees.tests, *guarantees.missed]
        for test in tests:
            cell = (test.guarantee, test.faults)
            self.columns.add(test.faults)
            self.can_fail_over |= isinstance(test, GuaranteeTest) and bool(test.met and test.met[TAKEOVERS])
            if isinstance(test, GuaranteeTest) and test.outcome in ("held", "measured"):
                if verdict not in ("valid", "violation"):
                    continue
                if test.met:
                    parts = [self._met_by_cell[cell], test.met] if cell in self._met_by_cell else [test.met]
                    self._met_by_cell[cell] = Counts.total(parts, of_one_run=False)
            if cell not in self._best_by_cell or _weight(test) > _weight(self._best_by_cell[cell][0]):
                self._best_by_cell[cell] = test, run
        for damage in guarantees.damage:
            if not damage.is_confirmed:
                self.add_finding(_MISSING, damage, run)
        for accepted in guarantees.accepted:
            key = accepted.entry, accepted.guarantee, *accepted.faults
            known, worst_run = self.accepted.get(key, (replace(accepted, count=0), run))
            total = add_up([known, accepted])
            self.accepted[key] = total, worst_run if total.behavior == known.behavior else run
            self._guarantees.add(accepted.guarantee)

    def add_finding(self, label: str, damage: Damage, run: str) -> None:
        faults = frozenset(damage.faults or [NO_FAULT])
        self._guarantees.add(damage.guarantee)
        self.columns |= faults
        sighting = _Sighting(damage.guarantee, label, faults)
        self._run_by_sighting[sighting] = self._run_by_sighting.get(sighting) or run
        self._damage_by_sighting.setdefault(sighting, damage)
        if damage.cause == path_cause.RESTART and damage.guarantee not in KEPT:
            self._forgetful_kinds |= faults

    def add_doubt(self, damage: Damage) -> None:
        """Add damage that has occurred only next to other clusters."""
        self._doubted_cells.update((damage.guarantee, kind) for kind in damage.faults or [NO_FAULT])

    def build(self, tally: Tally, run_by_label: Mapping[str, str] | None = None) -> ConsistencyTable | None:
        """Return the report on the runs of `tally`, or None if they are only scenarios or flows.

        `run_by_label` names the runs that were saved after they were added.
        """
        if not self._guarantees and (tally.verdict != "unknown" or not tally.runs):
            return None
        if run_by_label:
            for sighting in self._run_by_sighting:
                self._run_by_sighting[sighting] = run_by_label.get(sighting.label, "")
        sightings = list(self._smallest_sightings())
        violated = {sighting.guarantee for sighting in sightings}
        # These rows say little while they hold, next to the rows about lost data.
        minor = {RESULTS_CORRECT, INVARIANTS_HOLD} - violated if WRITES_KEPT in self._guarantees else set()
        rows = tuple(
            GuaranteeRow(guarantee, tuple(self._cell(guarantee, kind, sightings) for kind in in_order(self.columns)))
            for guarantee in sorted(self._guarantees - minor, key=lambda name: (severity_rank(name), name))
        )
        findings = [self._damage_by_sighting[sighting] for sighting in sightings]
        answer = write_answer(tally, self._valid, findings, [damage for damage, _ in self.accepted.values()])
        table = ConsistencyTable(self.system, rows, answer, tally.verdict)
        remarks = self._remarks(rows)
        return replace(table, notes=remarks) if tally.verdict == "violation" else replace(table, advice=remarks)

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
        accepted = self._accepted_entries(guarantee, kind)
        if run_by_label:
            return Cell(kind, "violated", (*(CellEntry(label, run) for label, run in run_by_label.items()), *accepted))
        if missing is not None:
            return Cell(kind, "missing", (CellEntry(_MISSING, missing),))
        if (guarantee, kind) in self._doubted_cells:
            return Cell(kind, "unknown", reason=_ONLY_WITH_OTHERS)
        if accepted:
            return Cell(kind, "accepted", accepted)
        if (guarantee, kind) not in self._best_by_cell:
            return Cell(kind, "not tested", reason=self.reason_by_excluded_kind.get(kind, ""))
        cell = self._cell_of_test(*self._best_by_cell[guarantee, kind])
        if cell.state == "held" and self._may_be_hidden(guarantee, kind, sightings):
            return Cell(kind, "unknown", reason=NOT_HIDDEN.explain())
        return cell

    def _may_be_hidden(self, guarantee: str, kind: str, sightings: Sequence[_Sighting]) -> bool:
        if guarantee in KEPT and kind in self._forgetful_kinds:
            # write 1   write 2   (all restart)   read -> 1   write 3      a stale read, because 3 covers the loss of 2
            return True
        # A power loss includes a crash, and every fault includes the time without one.
        included = {CRASH} if kind == POWER_LOSS else set()
        included |= set() if guarantee in self.weakened else {NO_FAULT}
        return any(
            other.guarantee == guarantee and other.label != _MISSING and other.faults & included for other in sightings
        )

    def _accepted_entries(self, guarantee: str, kind: str) -> tuple[CellEntry, ...]:
        records = [
            (damage, run)
            for damage, run in self.accepted.values()
            if damage.guarantee == guarantee and kind in (damage.faults or [NO_FAULT])
        ]
        if not records:
            return ()
        _, run = max(records, key=lambda record: record[0].behavior.seconds)
        return (CellEntry(f"accepted: {count_accepted(add_up([damage for damage, _ in records]))}", run),)

    def _cell_of_test(self, test: GuaranteeTest | MissedTest, run: str) -> Cell:
        guarantee, kind = test.guarantee, test.faults
        if isinstance(test, MissedTest):
            return Cell(kind, "not tested", reason=self.reason_by_excluded_kind.get(kind) or _explain(test.reason))
        if test.outcome == "unknown":
            return Cell(kind, "unknown", reason=_explain(test.reason, test.detail))
        for rule in RULES if test.outcome == "held" else ():
            if rule.name in self._doubts and rule.applies_to(guarantee, kind):
                return Cell(kind, "unknown", reason=rule.explain())
        met = self._met_by_cell.get((guarantee, kind)) if test.met or test.outcome == "held" else None
        return Cell(kind, test.outcome, (CellEntry(_describe(test, met), run),), met=met)

    def _remarks(self, rows: Sequence[GuaranteeRow]) -> tuple[str, ...]:
        """Return a sentence for each reason why cells are empty, and then for each situation that their runs have lacked."""
        cells = [(row.guarantee, cell) for row in rows for cell in row.cells]
        kinds_by_remark: dict[str, dict[str, list[str]]] = {}
        for guarantee, cell in sorted(cells, key=lambda item: (not item[1].is_empty, item[1].state != "unknown")):
            gaps = gaps_of(guarantee, cell.faults, cell.met, self._has_leader, self.can_fail_over) if cell.met else []
            for remark in filter(None, [cell.reason, *gaps]):
                kinds_by_remark.setdefault(remark, {}).setdefault(guarantee, []).append(cell.faults)
        return tuple(f"{self._name(kinds, len(rows))}: {remark}" for remark, kinds in kinds_by_remark.items())

    def _name(self, kinds_by_guarantee: Mapping[str, Sequence[str]], rows: int) -> str:
        """Name a set of cells, as in `"replicas recover" under pause and crash`."""
        guarantees_by_kinds: dict[tuple[str, ...], list[str]] = {}
        for guarantee, kinds in kinds_by_guarantee.items():
            guarantees_by_kinds.setdefault(tuple(in_order(kinds)), []).append(f'"{guarantee}"')
        parts = []
        for kinds, guarantees in guarantees_by_kinds.items():
            names = "All guarantees" if len(guarantees) == rows else join_names(guarantees)
            parts.append(names if len(kinds) == len(self.columns) else f"{names} under {join_names(kinds)}")
        return "; ".join(parts)


def _explain(rule: str, detail: str = "") -> str:
    """Return the problem and the advice of a rule. Earlier versions have stored rules that no longer exist."""
    return RULE_BY_NAME[rule].explain(detail) if rule in RULE_BY_NAME else ""


def _weight(test: GuaranteeTest | MissedTest) -> tuple[int, float]:
    """Return a sort key under which the result that decides a cell comes last.

    A `held` without `detail` has no evidence, and yields to anything that another run says about its cell.
    """
    if isinstance(test, MissedTest) or test.outcome == "unknown":
        return (
            (2, RULES.index(RULE_BY_NAME[test.reason]))
            if test.reason in RULE_BY_NAME
            else (2 if test.reason else 0, -1)
        )
    if test.outcome == "held":
        return (3 if test.detail else 1), 0
    return (4 if test.outcome == "measured" else 5), test.stale_ms or test.elements


def _describe(test: GuaranteeTest, met: Counts | None) -> str:
    if test.outcome == "held":
        return count_passed(test.guarantee, test.faults, met) if met else "passed"
    if test.outcome == "silent":
        return f"{join_names(test.replicas)} never served again"
    if participle := _PARTICIPLE_BY_GUARANTEE.get(test.guarantee):
        return f"{test.elements or 'none'} {participle}"
    if test.stale_ms:  # a lower bound for the worst read, with the precision of the checker's sentence
        return f"at least {test.stale_ms:,.1f} ms stale"
    return count_passed(test.guarantee, test.faults, met) if met else "none stale"


def tables_of_runs(runs: Iterable[tuple[str, str, RunGuarantees | None, str]]) -> list[ConsistencyTable]:
    """Return a report for each system. A run is given as its system, its status, its guarantees and its directory's name."""
    builder_by_system: dict[str, TableBuilder] = {}
    tally_by_system: dict[str, Tally] = {}
    for system, status, guarantees, directory in runs:
        builder_by_system.setdefault(system, TableBuilder(system)).add_run(status, guarantees, directory)
        verdict: Verdict = "valid" if status == "valid" else "violation" if status == "violation" else "unknown"
        tally_by_system.setdefault(system, Tally(system)).add(ExecutedRun(directory, verdict, ""))
    return [table for system, builder in builder_by_system.items() if (table := builder.build(tally_by_system[system]))]


def consistency_as_json(tables: Sequence[ConsistencyTable]) -> list[dict[str, Any]]:
    return [asdict(table) for table in tables]
