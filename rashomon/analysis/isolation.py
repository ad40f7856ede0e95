"""The table of an SQL cluster's isolation levels: which level of the checker held under each kind of fault, and what did not.

It adds up the `parts` that the `isolation` checker has stored for each run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.analysis.saved_runs import find_run
from rashomon.harness.checkers.isolation.findings import LOST_WRITE
from rashomon.harness.checkers.isolation.models import MODEL_OF, MODELS, READ_ATOMIC, IsolationModel, strongest
from rashomon.harness.checkers.isolation.sql_runs import PARTS, AnomalySummary, PartSummary, indexes_of, title_of_part
from rashomon.harness.diagnosis.cell_evidence import faults_in_plural
from rashomon.harness.diagnosis.fault_kinds import NO_FAULT, faults_behind, in_order, kinds_of_injections
from rashomon.harness.explore.real.state import Run
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.history.sql_levels import SQL_LEVELS, level_on_standby
from rashomon.harness.report.pictures.finding import FindingView, read_findings
from rashomon.harness.report.run_directory import RunDirectory, read_results, read_run_directory
from rashomon.harness.text import join_names

_MIN_TRANSACTIONS = 50
"""With fewer transactions, the absence of an anomaly means too little."""
_SHOWN = [model for model in MODELS if model.level >= READ_ATOMIC or not model.order]
"""The `strong` variants of weaker levels would mislead, because they allow stale reads."""


class Setting(NamedTuple):
    """A column of the table."""

    level: str
    has_standby_reads: bool

    def __str__(self) -> str:
        return title_of_part(self.level, self.has_standby_reads)


@dataclass
class SeenAnomaly:
    name: str
    setting: Setting
    rules_out: list[IsolationModel]
    kinds: list[str]
    is_allowed: bool
    run: str
    view: FindingView

    @property
    def anchor(self) -> str:
        return f"{self.name} at {self.setting}".replace(" ", "-")


@dataclass
class LevelCell:
    satisfied: set[IsolationModel] = field(default_factory=set)
    """The models that some run with enough transactions has satisfied."""
    anomalies: list[SeenAnomaly] = field(default_factory=list)
    runs: set[str] = field(default_factory=set)

    @property
    def held(self) -> list[str]:
        broken = {model for anomaly in self.anomalies for model in anomaly.rules_out}
        remaining = (model for model in self.satisfied if not any(map(model.implies, broken)))
        return [model.name for model in sorted(strongest(remaining), reverse=True)]

    @property
    def distinct_anomalies(self) -> list[SeenAnomaly]:
        return list({anomaly.name: anomaly for anomaly in reversed(self.anomalies)}.values())[::-1]


@dataclass
class LevelTable:
    required_by_setting: dict[Setting, str] = field(default_factory=dict)
    anomalies: list[SeenAnomaly] = field(default_factory=list)
    _cells: dict[tuple[Setting, str], LevelCell] = field(default_factory=lambda: defaultdict(LevelCell))

    def settings(self, has_standby_reads: bool) -> list[Setting]:
        possible = (Setting(level, has_standby_reads) for level in SQL_LEVELS)
        return [setting for setting in possible if setting in self.required_by_setting]

    @property
    def kinds(self) -> list[str]:
        return in_order([*(kind for _, kind in self._cells), *(kind for seen in self.anomalies for kind in seen.kinds)])

    def cell(self, setting: Setting, kind: str) -> LevelCell:
        """An anomaly that needs no fault counts under every fault, and one on the primary also with standbys.

        One under another fault is listed last if it has kept this cell's runs from confirming a level.
        """
        own = self._cells.get((setting, kind), LevelCell())
        related = [seen for seen in self.anomalies if seen.setting in (setting, Setting(setting.level, False))]
        direct = [seen for seen in related if kind in seen.kinds or (NO_FAULT in seen.kinds and own.runs)]
        decided = own.satisfied.union(*(seen.rules_out for seen in direct))
        masking = [seen for seen in related if seen.run in own.runs and decided.isdisjoint(seen.rules_out)]
        return LevelCell(own.satisfied, direct + masking, own.runs)

    @property
    def allowed(self) -> list[SeenAnomaly]:
        """One proof of each allowed anomaly in each column: the shortest of those that need no fault, if there is one."""
        candidates = [anomaly for anomaly in self.anomalies if anomaly.is_allowed]
        candidates.sort(key=lambda anomaly: (NO_FAULT not in anomaly.kinds, len(anomaly.view.operations)))
        best = {anomaly.anchor: anomaly for anomaly in reversed(candidates)}.values()
        return sorted(best, key=lambda seen: (seen.setting.has_standby_reads, SQL_LEVELS.index(seen.setting.level)))

    def sentences(self) -> Iterator[str]:
        """Yield what each level comes to under all faults together, and then what `allowed` means."""
        for level in SQL_LEVELS:
            alone, with_standbys = (self._result(Setting(level, has_reads)) for has_reads in (False, True))
            actual = f", which run at {level_on_standby(level)}" if level_on_standby(level) != level else ""
            if alone and alone == with_standbys and not actual:
                yield f"At {level}, {alone}, also with reads on standbys."
            elif alone:
                standbys = f" With reads on standbys{actual}, {with_standbys}." if with_standbys else ""
                yield f"At {level}, {alone}.{standbys}"
        if self.allowed:
            yield "An allowed anomaly occurred, but is no violation, because the required level permits it."

    def _result(self, setting: Setting) -> str:
        if setting not in self.required_by_setting:
            return ""
        cells = [self.cell(setting, kind) for kind in self.kinds]
        whole = LevelCell({model for cell in cells for model in cell.satisfied})
        whole.anomalies = [anomaly for cell in cells for anomaly in cell.anomalies]
        kinds = in_order(kind for seen in whole.anomalies if not seen.is_allowed for kind in seen.kinds)
        faults = "" if NO_FAULT in kinds else f" under {join_names(list(map(faults_in_plural, kinds)))}"
        lists = [
            f"{label}: {join_names(names)}"
            for label, is_allowed in ((f"violation{faults}", False), ("allowed", True))
            if (names := sorted({seen.name for seen in whole.anomalies if seen.is_allowed == is_allowed}))
        ]
        result = f"{join_names(whole.held)} held" if whole.held else "no level was confirmed"
        return f"{result} ({'; '.join(lists)})" if lists else result

    def add(self, run: RunDirectory) -> None:
        injections = find_injections(run.events)
        for part in run.results.statistics("isolation")[PARTS]:
            setting = Setting(part["level"], part["has_standby_reads"])
            self.required_by_setting[setting] = part["required"]
            seen = [_seen_anomaly(run, injections, setting, summary) for summary in part["anomalies"]]
            on_primary = Setting(setting.level, False)
            known = [(other.view, other.rules_out) for other in self.anomalies if other.setting == on_primary]
            self.anomalies += [own for own in seen if own and (own.view, own.rules_out) not in known]
            if run.results.verdict != "unknown" and part["transactions"] >= _MIN_TRANSACTIONS:
                self._add_evidence(run.path.name, setting, part, injections)

    def _add_evidence(
        self, run: str, setting: Setting, part: PartSummary, injections: Sequence[RecordedInjection]
    ) -> None:
        """What a whole run satisfies, its time before the first fault satisfies too."""
        survived = [fault for fault in injections if fault.had_effect and fault.began < part["last_ns"]]
        has_quiet_start = all(fault.began > part["first_ns"] for fault in injections)
        for kind in (*([NO_FAULT] if has_quiet_start else []), *kinds_of_injections(survived)):
            cell = self._cells[setting, kind]
            cell.satisfied.update(
                model for model in _SHOWN for name in part["strongest"] if MODEL_OF[name].implies(model)
            )
            cell.runs.add(run)


def _seen_anomaly(
    run: RunDirectory, injections: Sequence[RecordedInjection], setting: Setting, summary: AnomalySummary
) -> SeenAnomaly | None:
    """A run does not keep the proof of an anomaly that a lost write explains, so that write takes its place."""
    proofs = [
        (is_allowed, number, finding)
        for is_allowed, findings in ((False, run.results.findings), (True, run.results.allowed))
        for number, finding in enumerate(findings)
    ]
    own = [proof for proof in proofs if indexes_of(proof[2]) == summary["operations"]]
    for is_allowed, number, finding in own or [proof for proof in proofs if proof[2].anomaly == LOST_WRITE]:
        view = read_findings(run.results.checks, [], injections, 0, is_allowed)[number]
        kinds = kinds_of_injections(faults_behind(injections, view.began, view.ended)) or [NO_FAULT]
        rules_out = [MODEL_OF[name] for name in summary["rules_out"]]
        return SeenAnomaly(finding.anomaly, setting, rules_out, kinds, is_allowed, run.path.name, view)
    return None


def table_of_levels(runs: Sequence[Run], directory: Path) -> LevelTable | None:
    """Return None unless the runs are those of a system with an `sql` section."""
    table = LevelTable()
    for path in filter(None, (find_run(directory, run.folder) for run in runs)):
        with suppress(Exception):  # the files of a run may contain anything
            statistics = read_results(path, []).statistics("isolation")
            if PARTS in statistics:
                table.add(read_run_directory(path))
    return table if table.required_by_setting else None
