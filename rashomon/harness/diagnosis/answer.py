"""Writes the first line of a consistency report, which answers whether a system has kept its promise.

    Not linearizable: a write was lost during a partition.
    Linearizable in all 3 runs: 5,212 operations, 1,082 of them during 14 faults.
    Unknown in 1 run and linearizable in 2 runs: 3,570 operations, 744 of them during 9 faults.

It names a consistency model only for the runs in which a checker has decided that model.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY
from rashomon.checking.checkers.diagnosis import AcceptedDamage
from rashomon.checking.checkers.guarantees import severity_rank
from rashomon.checking.history.counts import FAULTS
from rashomon.common.text import capitalize, counted, join_names
from rashomon.harness.diagnosis.acceptance.entries import count_accepted, totals_by_guarantee
from rashomon.harness.diagnosis.cell_evidence import name_of_fault
from rashomon.harness.diagnosis.fault_kinds import NETWORK, NO_FAULT, PAUSE
from rashomon.harness.outcome import Tally
from rashomon.harness.run_result import Damage, RunGuarantees

_SYMPTOM_BY_ANOMALY = {
    "lost write": "a write was lost",
    "lost element": "an element was lost",
    "lost entry": "an entry was lost",
    "lost mail": "a message was lost",
    RESURRECTED_KEY: "a deleted key came back",
}


@dataclass
class ValidRuns:
    """What the valid runs of a system add up to."""

    runs_by_model: Counter[str] = field(default_factory=Counter)
    operations: int = 0
    operations_during_faults: int = 0
    faults: int = 0

    def add(self, run: RunGuarantees, count: int) -> None:
        self.runs_by_model[run.model or "no violation"] += count
        if run.operations:  # earlier versions did not store them
            self.operations += run.operations
            self.operations_during_faults += run.operations_during_faults
            self.faults += sum(met[FAULTS] for met in run.met.values())

    def describe_work(self) -> str:
        during = f"{self.operations_during_faults:,} of them during {counted(self.faults, 'fault')}"
        return f"{counted(self.operations, 'operation')}, {during if self.faults else 'none of them during a fault'}"


def write_answer(
    tally: Tally, valid: ValidRuns, findings: Collection[Damage], accepted: Sequence[AcceptedDamage]
) -> str:
    unknown = tally.counts["unknown"] + tally.counts["failed"] + tally.set_aside.total()
    if tally.verdict == "violation":
        opening = _describe_findings(findings) if findings else "A violation was found"
        return f"{opening}. Unknown in {unknown:,} of {tally.runs:,} runs." if unknown else f"{opening}."
    if tally.verdict == "unknown" and not unknown:
        return f"Unknown: {tally.reason.rstrip('.')}."
    results = valid.runs_by_model.most_common()
    if unknown:
        results.insert(0 if tally.verdict == "unknown" else len(results), ("unknown", unknown))
    parts = [
        f"{result} in {'all ' if runs == tally.runs > 2 else ''}{counted(runs, 'run')}" for result, runs in results
    ]
    sentence = capitalize(join_names(parts))
    if accepted:
        sentence += f", apart from accepted findings ({', '.join(map(count_accepted, totals_by_guarantee(accepted)))})"
    return f"{sentence}: {valid.describe_work()}." if valid.operations else f"{sentence}."


def describe_symptom(anomaly: str) -> str:
    return _SYMPTOM_BY_ANOMALY.get(anomaly, anomaly)


def _describe_findings(findings: Collection[Damage]) -> str:
    """Describe the worst finding that contradicts a model, and the worst of all if that is another one."""
    ordered = sorted(findings, key=lambda damage: (not damage.is_confirmed, severity_rank(damage.guarantee)))
    first = next((damage for damage in ordered if damage.model), ordered[0])
    opening = f"Not {first.model}" if first.model else "Violation"
    return f"{opening}: {'; also '.join(dict.fromkeys(map(_describe_damage, (first, ordered[0]))))}"


def _describe_damage(damage: Damage) -> str:
    has_only_partitions = damage.met is not None and damage.met.fault_names == ["partition"]
    circumstances = [
        f"{'during' if kind in (NETWORK, PAUSE) else 'after'} a {'partition' if has_only_partitions else name_of_fault(kind)}"
        for kind in damage.faults
        if kind != NO_FAULT
    ]
    symptom = describe_symptom(damage.anomaly) if damage.is_confirmed else "data was missing"
    return f"{symptom} {' or '.join(circumstances) or 'without any fault'}"
