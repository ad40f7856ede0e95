"""The summary of a run: used by the top of its report, the index of a campaign and the JUnit file."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.checkers.result import Finding, Verdict
from rashomon.harness.report.operations import OUTCOMES, DisplayedOperation
from rashomon.harness.report.run_folder import read_results, read_spec
from rashomon.harness.report.text import as_number, as_sentences, name_with_options, plain_text
from rashomon.harness.run_result import Durations, RunResult


@dataclass(frozen=True)
class Summary:
    """The main facts about one run. Unknown values are None, empty or "–". All texts are safe to display."""

    folder: str
    campaign: str
    case: str
    seed: str
    cluster: str
    replicas: int | None
    system: str
    workload: str
    nemesis: str
    verdict: Verdict
    expect: Verdict
    as_expected: bool
    reason: str
    rests_on: str
    """What a `valid` rests on; empty for other verdicts."""
    headline: str
    """What happened and why; empty if the report wasn't written yet, or by an earlier version."""
    kept: str
    """Why a write that was in danger was kept; empty if that isn't proved."""
    kept_by: list[str]
    """The replicas that kept it."""
    gone: str
    """How many acknowledged operations are gone; empty if none certainly is."""
    error: str
    interrupted: bool
    started: str
    seconds: Durations
    operations: dict[str, int]
    """How many had each outcome: `ok`, `fail`, `info`."""
    success_fraction: float | None
    longest_unavailable_seconds: float | None
    faults_injected: int | None
    faults_verified: int | None
    findings: list[Finding]
    findings_total: int
    """Can be larger than the length of `findings`."""
    replay: str
    question: str = ""
    """What to ask about the client before the system is blamed; empty if the report wasn't written yet."""
    expected_anomalies: Sequence[str] = ()
    mismatch: str = ""
    """How the anomalies of a violation differ from the expected ones; empty if they don't."""
    silent: str = ""
    """A sentence about the replicas that served no operation after healing; empty if there are none."""
    has_allowed: bool = False
    """Whether anomalies occurred that the demanded isolation level allows."""

    @property
    def expected(self) -> str:
        """The expected anomalies, or else the expected verdict."""
        return str(Expectation(self.expect, tuple(self.expected_anomalies)))

    @property
    def sentences(self) -> list[str]:
        """The sentence of each finding."""
        return [plain_text(finding.sentence, 2000) for finding in self.findings]


def read_summary(folder: Path) -> Summary:
    """Summarize the run in `folder`. Works for incomplete runs too."""
    return summarize(read_results(folder, [], read_spec(folder, [])[0]))


def summarize(result: RunResult, operations: Iterable[DisplayedOperation] = ()) -> Summary:
    """Summarize a run. If the result has no counts of operations, `operations` are counted."""
    folder, kept, faults = result.directory, result.kept, result.faults
    availability = result.statistics("availability")
    outcomes = result.operations.by_outcome() if result.operations.total else _count_outcomes(operations)
    return Summary(
        folder=folder.name,
        campaign=_text(result.campaign, folder.parent.name),
        case=_text(result.case, folder.name),
        seed=_text(result.seed, "–"),
        cluster=_text(result.cluster, "–"),
        replicas=result.replicas,
        system=name_with_options(result.system.name, result.system.options, result.system.bugs),
        workload=name_with_options(result.workload.name, result.workload.options),
        nemesis=plain_text(result.nemesis or "–"),
        verdict=result.verdict,
        expect=result.expect,
        as_expected=result.as_expected,
        reason=_text(result.reason),
        rests_on=_text(result.rests_on),
        headline=_text(result.headline),
        kept=_text(kept.sentence) if kept else "",
        kept_by=as_sentences(kept.replicas) if kept else [],
        gone=_text(result.gone),
        error=_text(result.error),
        interrupted=result.interrupted,
        started=_text(result.started),
        seconds=result.seconds,
        operations=outcomes,
        success_fraction=_success(availability, outcomes),
        longest_unavailable_seconds=as_number(availability.get("longest_unavailable_seconds")),
        faults_injected=faults.injected if faults else None,
        faults_verified=faults.verified if faults else None,
        findings=result.findings,
        findings_total=result.findings_total,
        replay=_text(result.replay, f"rashomon replay {folder}"),
        expected_anomalies=as_sentences(result.expected_anomalies),
        mismatch=_text(result.mismatch),
        silent=silent_sentence(result),
        has_allowed=bool(result.allowed),
    )


def silent_sentence(result: RunResult) -> str:
    """Return `n3 served no operation after healing`; empty if every replica served one, or if that wasn't recorded."""
    replicas = as_sentences(result.silent_replicas)
    return f"{', '.join(replicas)} served no operation after healing" if replicas else ""


def _text(value: str | int | None, otherwise: str = "") -> str:
    return otherwise if value is None or value == "" else plain_text(value, 2000)


def _count_outcomes(operations: Iterable[DisplayedOperation]) -> dict[str, int]:
    counted = dict.fromkeys(OUTCOMES, 0)
    for operation in operations:
        counted[operation.outcome] += 1
    return counted


def _success(availability: dict[str, Any], outcomes: dict[str, int]) -> float | None:
    measured = as_number(availability.get("success_fraction"))
    total = sum(outcomes.values())
    return measured if measured is not None else outcomes["ok"] / total if total else None
