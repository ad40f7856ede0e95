"""The consistency report: a table that says for one system which guarantees held under which kinds of fault.

                        no fault   network     pause   crash   power loss
    writes are kept     held       finding 1   held    held    finding 2
    reads are current   held       finding 3   held    held    not tested

The table only adds up the `RunGuarantees` of runs, and never changes a verdict. `held` means that no violation occurred in
the counts on which the cell rests. `held_rules.py` says what withholds a cell, and `cell_evidence.py` which zeros are shown.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal, NamedTuple

from rashomon.harness.checkers.diagnosis import AcceptedDamage
from rashomon.harness.checkers.guarantees import (
    DELETES_KEPT,
    DELIVERED_ONCE,
    INVARIANTS_HOLD,
    ORDER_KEPT,
    READS_CURRENT,
    RESULTS_CORRECT,
    WRITES_KEPT,
    severity_rank,
)
from rashomon.harness.checkers.run.liveness import NO_PROGRESS
from rashomon.harness.diagnosis.acceptance.entries import add_up, count_accepted, describe_accepted
from rashomon.harness.diagnosis.cell_evidence import NO_DEQUEUE, PHRASE_BY_ZERO, describe_evidence, why_thin, zeros_of
from rashomon.harness.diagnosis.explanation.path_cause import FAILED_START
from rashomon.harness.diagnosis.fault_kinds import CRASH, NO_FAULT, POWER_LOSS, PROMOTION, RESTART, in_order
from rashomon.harness.diagnosis.held_rules import ALL_DELIVERED, RULE_BY_NAME, RULES
from rashomon.harness.earlier_formats import HELD_WITHOUT_EVIDENCE, explain_former_rule
from rashomon.harness.history.counts import LEADER_HITS, TAKEOVERS, Counts
from rashomon.harness.run_result import Damage, GuaranteeTest, MissedTest, RunGuarantees
from rashomon.harness.text import counted, join_names

CellState = Literal["violated", "missing", "accepted", "silent", "measured", "held", "unknown", "not tested"]
_MISSING = "missing"
_PARTICIPLE_BY_GUARANTEE = {DELIVERED_ONCE: "repeated", ORDER_KEPT: "reordered"}
_NO_SUCH_FAULT = "No run has had such a fault. Add one to `faults`, or let a search run longer."
_NO_PROMOTION = (
    "No run has promoted a standby. If a run has tried it, its report says why that failed. Otherwise add `promote` to "
    "`faults`, or let a search run longer."
)
_NO_CLEAN_STOP = (
    "No run has stopped a replica cleanly; a restart after a kill counts as a crash. Add `restart` to `faults`, or let a "
    "search run longer."
)
_ONLY_WITH_OTHERS = "A violation has occurred only next to other clusters so far. Search again with --jobs 1 --seed N."
_NEVER_RESTARTED = "The replicas did not return after all had been down, so their data was not checked."
_HIDDEN_BY_OUTAGE = (WRITES_KEPT, DELETES_KEPT, READS_CURRENT)
_FAILS_IN_CRASH = (
    "A power loss includes a crash, under which the guarantee was violated. That finding hides other causes."
)
_FAILS_WITHOUT_FAULT = "The guarantee was violated even without a fault. That finding hides other causes."
_NO_FAILOVER = (
    "No failover was tested, because no replica took over from the leader. If an operator promotes a standby, add that "
    "command to the system description as `promote`."
)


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
    reason: str = field(default="", kw_only=True)
    """With `unknown` and `not tested`, why the cell has that state, and what to change."""
    rests_on: str = field(default="", kw_only=True)
    """With `held`, or a measurement of nothing, the counts of its runs and their zeros. Also what was accepted."""
    met: Counts | None = field(default=None, kw_only=True)
    """With `held`, what the faults of all those runs have met, if the runs have recorded it."""
    thin: str = field(default="", kw_only=True)
    """With `held`, why the evidence is thin, if it is."""

    @property
    def text(self) -> str:
        return ", ".join(evidence.text for evidence in self.evidence)

    @property
    def marked_text(self) -> str:
        return f"{self.text} (thin)" if self.thin else self.text


@dataclass(frozen=True)
class GuaranteeRow:
    guarantee: str
    cells: tuple[Cell, ...]


class CellReason(NamedTuple):
    state: CellState
    cells: str
    text: str

    def __str__(self) -> str:
        return f"{self.state}: {self.cells}. {self.text}"


@dataclass(frozen=True)
class ConsistencyTable:
    system: str
    rows: tuple[GuaranteeRow, ...]
    never_met: tuple[str, ...] = ()
    """A sentence for each zero that limits some cells, but does not make them thin."""
    allowed: tuple[str, ...] = field(default=(), kw_only=True)
    """A sentence for each behavior that the later runs of a search have allowed, because a finding had shown it."""

    @property
    def columns(self) -> list[str]:
        return [cell.faults for row in self.rows[:1] for cell in row.cells]

    @property
    def reasons(self) -> list[CellReason]:
        """An entry for each reason why cells are `unknown` or `not tested`."""
        kinds_by_reason: dict[tuple[CellState, str], dict[str, list[str]]] = {}
        for row in self.rows:
            for cell in filter(lambda cell: cell.reason, row.cells):
                kinds_by_guarantee = kinds_by_reason.setdefault((cell.state, cell.reason), {})
                kinds_by_guarantee.setdefault(row.guarantee, []).append(cell.faults)
        reasons = [CellReason(state, self._name(cells), text) for (state, text), cells in kinds_by_reason.items()]
        return sorted(reasons, key=lambda reason: reason.state != "unknown")

    @property
    def thin_cells(self) -> list[str]:
        """A sentence for each reason why the evidence of a `held` is thin."""
        return self.name_cells(lambda _, cell: [cell.thin] if cell.thin else [])

    @property
    def remarks(self) -> list[tuple[str, str]]:
        """The label and the text of each line below the table."""
        remarks = [("later runs", sentence) for sentence in self.allowed]
        remarks += [("thin", sentence) for sentence in self.thin_cells]
        remarks += [(state, f"{cells}. {text}") for state, cells, text in self.reasons]
        return [*remarks, ("not covered", " ".join(self.never_met))] if self.never_met else remarks

    def name_cells(self, remarks_on: Callable[[str, Cell], Iterable[str]]) -> list[str]:
        """Return a sentence for each remark, with the cells to which it applies."""
        cells_by_remark: dict[str, dict[str, list[str]]] = {}
        for row in self.rows:
            for cell in row.cells:
                for remark in remarks_on(row.guarantee, cell):
                    cells_by_remark.setdefault(remark, {}).setdefault(row.guarantee, []).append(cell.faults)
        return [f"{self._name(cells)}: {remark}." for remark, cells in cells_by_remark.items()]

    def _name(self, kinds_by_guarantee: Mapping[str, Sequence[str]]) -> str:
        """Name a set of cells, as in `"replicas recover" under pause and crash`."""
        guarantees_by_kinds: dict[tuple[str, ...], list[str]] = {}
        for guarantee, kinds in kinds_by_guarantee.items():
            guarantees_by_kinds.setdefault(tuple(kinds), []).append(f'"{guarantee}"')
        parts = []
        for kinds, guarantees in guarantees_by_kinds.items():
            rows = "all guarantees" if len(guarantees) == len(self.rows) else join_names(guarantees)
            parts.append(rows if len(kinds) == len(self.columns) else f"{rows} under {join_names(kinds)}")
        return "; ".join(parts)


class _Sighting(NamedTuple):
    guarantee: str
    label: str
    faults: frozenset[str]


def kept_cluster_down(damage: Damage) -> bool:
    """Return whether a replica could not start, or nothing succeeded, after all replicas had been down."""
    return damage.were_all_down and (damage.cause.startswith(FAILED_START) or damage.anomaly == NO_PROGRESS)


@dataclass
class TableBuilder:
    """Collects the runs of one system. Its size does not grow with their number."""

    system: str
    columns: set[str] = field(default_factory=set)
    """The kinds of fault that get a column even if no run has tested them."""
    reason_by_excluded_kind: Mapping[str, str] = field(default_factory=dict)
    """Why no run will have such a fault, and what to change."""
    unknown_kinds: Sequence[str] = ()
    """The excluded kinds for which that reason replaces `not tested` with `unknown`."""
    weakened: Collection[str] = ()
    """The guarantees of which later runs have required only the part that held without a fault."""
    has_avoided_failed_start: bool = False
    """Whether later runs have spared the files whose loss kept the replicas down."""
    accepted: dict[tuple[str, ...], tuple[AcceptedDamage, str]] = field(default_factory=dict)
    """By entry, guarantee and kinds of fault, the total that was accepted, and the run with the worst of it."""
    _guarantees: set[str] = field(default_factory=set)
    _best_by_cell: dict[tuple[str, str], tuple[GuaranteeTest | MissedTest, str]] = field(default_factory=dict)
    _held_runs_by_cell: Counter[tuple[str, str]] = field(default_factory=Counter)
    _earlier_runs_by_cell: Counter[tuple[str, str]] = field(default_factory=Counter)
    """The runs with `held` that have not recorded their counts."""
    _met_by_cell: dict[tuple[str, str], Counts] = field(default_factory=dict)
    _runs_with_missing_elements: dict[tuple[str, str], tuple[int, str]] = field(default_factory=dict)
    """By cell, the number of runs that only `ALL_DELIVERED` has kept from `held`, and the latest of them."""
    _has_takeover: bool = False
    _has_outage_without_takeover: bool = False
    _doubts: set[str] = field(default_factory=set)
    _doubted_run_by_cell: dict[tuple[str, str], str] = field(default_factory=dict)
    _injected_kinds: set[str] = field(default_factory=set)
    _fatal_kinds: set[str] = field(default_factory=set)
    """The kinds of fault that have stopped all replicas, and kept one from starting again."""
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
        self._doubts.update(guarantees.doubts)
        for met in guarantees.met.values():
            self._has_takeover |= met[TAKEOVERS] > 0
            self._has_outage_without_takeover |= met[LEADER_HITS] > 0 and met.is_zero(TAKEOVERS)
        tests: list[GuaranteeTest | MissedTest] = [*guarantees.tests, *guarantees.missed]
        for test in tests:
            cell = (test.guarantee, test.faults)
            self.columns.add(test.faults)
            self._injected_kinds.add(test.faults)
            if isinstance(test, GuaranteeTest) and test.outcome in ("held", "measured") and test.detail:
                self._add_evidence(cell, test.met)
            if test.reason == ALL_DELIVERED.name:
                count, _ = self._runs_with_missing_elements.get(cell, (0, ""))
                self._runs_with_missing_elements[cell] = count + 1, run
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

    def _add_evidence(self, cell: tuple[str, str], met: Counts | None) -> None:
        if met is None:
            self._earlier_runs_by_cell[cell] += 1
        else:
            self._held_runs_by_cell[cell] += 1
            known = self._met_by_cell.get(cell)
            self._met_by_cell[cell] = Counts.total([known, met], of_one_run=False) if known else met

    def add_finding(self, label: str, damage: Damage, run: str) -> None:
        faults = frozenset(damage.faults or [NO_FAULT])
        self._guarantees.add(damage.guarantee)
        self.columns |= faults
        if kept_cluster_down(damage) and not self.has_avoided_failed_start:
            self._fatal_kinds |= faults
        sighting = _Sighting(damage.guarantee, label, faults)
        self._run_by_sighting[sighting] = self._run_by_sighting.get(sighting) or run

    def add_doubt(self, damage: Damage, run: str) -> None:
        """Add damage that has occurred only next to other clusters."""
        for kind in damage.faults or [NO_FAULT]:
            self._doubted_run_by_cell.setdefault((damage.guarantee, kind), run)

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
        table = ConsistencyTable(self.system, tuple(rows))
        lacks_failover = self._has_outage_without_takeover and not (self._has_takeover or PROMOTION in columns)
        never_met = [*([_NO_FAILOVER] if lacks_failover else []), *table.name_cells(_other_zeros)]
        return replace(table, never_met=tuple(never_met)) if rows and columns else None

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
        accepted = self._accepted_cell(guarantee, kind)
        if run_by_label:
            entries = (CellEntry(label, run) for label, run in run_by_label.items())
            return replace(accepted, state="violated", evidence=(*entries, *accepted.evidence))
        if missing is not None:
            return Cell(kind, "missing", (CellEntry(_MISSING, missing),))
        if (guarantee, kind) in self._doubted_run_by_cell:
            return _open_cell(kind, "unknown", _ONLY_WITH_OTHERS, self._doubted_run_by_cell[guarantee, kind])
        if accepted.evidence:
            return accepted
        best = self._best_by_cell.get((guarantee, kind))
        if kind in self.unknown_kinds and (best is None or isinstance(best[0], MissedTest)):
            return _open_cell(kind, "unknown", self.reason_by_excluded_kind[kind])
        if best is None:
            return _open_cell(kind, "not tested", self._why_no_test(kind))
        if isinstance(best[0], MissedTest) and guarantee in _HIDDEN_BY_OUTAGE and kind in self._fatal_kinds:
            return _open_cell(kind, "not tested", _NEVER_RESTARTED)
        cell = self._cell_of_test(*best)
        reason_by_included_kind = {NO_FAULT: _FAILS_WITHOUT_FAULT} | (
            {CRASH: _FAILS_IN_CRASH} if kind == POWER_LOSS else {}
        )
        if guarantee in self.weakened:
            del reason_by_included_kind[NO_FAULT]
        for included, reason in reason_by_included_kind.items() if cell.state == "held" and kind != NO_FAULT else ():
            if (other := self._cell(guarantee, included, sightings)).state == "violated":
                return _open_cell(kind, "unknown", reason, other.evidence[0].run)
        return cell

    def _accepted_cell(self, guarantee: str, kind: str) -> Cell:
        """Return a cell with what was accepted under a kind of fault. It has no evidence if nothing was."""
        records = [
            (damage, run)
            for damage, run in self.accepted.values()
            if damage.guarantee == guarantee and kind in (damage.faults or [NO_FAULT])
        ]
        if not records:
            return Cell(kind, "accepted", ())
        _, run = max(records, key=lambda record: record[0].behavior.seconds)
        entries = dict.fromkeys(item.entry for item, _ in records)
        totals = [add_up([item for item, _ in records if item.entry == entry]) for entry in entries]
        text = f"accepted: {count_accepted(add_up(totals))}"
        return Cell(kind, "accepted", (CellEntry(text, run),), rests_on="; ".join(map(describe_accepted, totals)))

    def _why_no_test(self, kind: str) -> str:
        if kind in self._injected_kinds:
            return "No run with such a fault has checked this guarantee. Add a case, or let a search run longer."
        reasons = {RESTART: _NO_CLEAN_STOP, PROMOTION: _NO_PROMOTION, **self.reason_by_excluded_kind}
        return reasons.get(kind, _NO_SUCH_FAULT)

    def _cell_of_test(self, test: GuaranteeTest | MissedTest, run: str) -> Cell:
        kind = test.faults
        if isinstance(test, MissedTest):
            return _open_cell(kind, "not tested", _explain(test.reason))
        if test.outcome == "unknown":
            return _open_cell(kind, "unknown", _explain(test.reason, test.detail), run)
        if test.outcome != "held":
            cell = Cell(kind, test.outcome, (CellEntry(_describe(test), run),))
            return replace(self._held_cell(test, run), state=cell.state, evidence=cell.evidence) if test.met else cell
        for rule in RULES:
            if rule.name in self._doubts and rule.applies_to(test.guarantee, kind):
                return _open_cell(kind, "unknown", rule.explain(), run)
        return self._held_cell(test, run)

    def _held_cell(self, test: GuaranteeTest, run: str) -> Cell:
        guarantee, kind = test.guarantee, test.faults
        met = self._met_by_cell.get((guarantee, kind))
        others = self._earlier_runs_by_cell[guarantee, kind]
        if met is None:
            evidence, thin = test.detail or HELD_WITHOUT_EVIDENCE, ""
            others -= 1
        else:
            evidence = describe_evidence(guarantee, kind, met, self._held_runs_by_cell[guarantee, kind])
            thin = why_thin(guarantee, kind, met)
        more = f"; {counted(others, 'more run')}" if others > 0 else ""
        count, doubtful_run = self._runs_with_missing_elements.get((guarantee, kind), (0, ""))
        if count and met and NO_DEQUEUE.limits(guarantee, kind, met):  # only the doubtful runs could have lost one
            return _open_cell(kind, "unknown", ALL_DELIVERED.explain(), doubtful_run)
        if count:
            more += f"; {counted(count, 'other run')} lacked elements that interrupted dequeues may have taken"
        return Cell(kind, "held", (CellEntry("held", run),), rests_on=evidence + more, met=met, thin=thin)


def _other_zeros(guarantee: str, cell: Cell) -> list[str]:
    return zeros_of(guarantee, cell.faults, cell.met, is_thin=False) if cell.met else []


def _open_cell(kind: str, state: CellState, reason: str, run: str = "") -> Cell:
    return Cell(kind, state, (CellEntry(state, run),), reason=reason)


def _explain(rule: str, detail: str = "") -> str:
    if rule in RULE_BY_NAME:
        return RULE_BY_NAME[rule].explain(detail)
    return explain_former_rule(PHRASE_BY_ZERO.get(rule))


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


def _describe(test: GuaranteeTest) -> str:
    if test.outcome == "silent":
        return f"{join_names(test.replicas)} never served again"
    if participle := _PARTICIPLE_BY_GUARANTEE.get(test.guarantee):
        return f"{test.elements or 'none'} {participle}"
    # A lower bound for the worst read, with the precision of the checker's sentence.
    return f"at least {test.stale_ms:,.1f} ms stale" if test.stale_ms else "none stale"


def tables_of_runs(runs: Iterable[tuple[str, RunGuarantees | None, str]]) -> list[ConsistencyTable]:
    """Return a table for each system. Each run is given as its system, its guarantees and the name of its directory."""
    builder_by_system: dict[str, TableBuilder] = {}
    for system, guarantees, directory in runs:
        if guarantees is not None:
            builder_by_system.setdefault(system, TableBuilder(system)).add_run(guarantees, directory)
    return [table for builder in builder_by_system.values() if (table := builder.build())]


def consistency_as_json(tables: Sequence[ConsistencyTable]) -> list[dict[str, Any]]:
    return [asdict(table) for table in tables]
