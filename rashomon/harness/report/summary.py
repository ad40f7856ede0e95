"""The summary of a run, which is used by its report, the campaign's page, the home page and the JUnit file."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

from rashomon.harness.campaign.expectation import Expectation, anomalies_of
from rashomon.harness.checkers.finding_lines import is_same_sentence
from rashomon.harness.checkers.finding_text import first_line
from rashomon.harness.checkers.requirements.assessment import REQUIREMENTS
from rashomon.harness.checkers.result import Finding, Verdict
from rashomon.harness.report.operations import OUTCOMES, DisplayedOperation
from rashomon.harness.report.run_directory import read_results, read_spec
from rashomon.harness.report.text import as_dictionaries, as_number, as_sentences, name_with_options, plain_text
from rashomon.harness.run_result import Durations, RunResult

Status = Literal["valid", "violation", "unknown", "failed", "running", "incomplete", "damaged"]
"""The verdict of a run, or the reason why it has none: it could not be executed (`failed`), it is still `running`, its
process ended without results (`incomplete`), or its results cannot be read (`damaged`).
"""


@dataclass(frozen=True)
class Summary:
    """The main facts about one run. Unknown values are None, empty or "–". All strings are safe to display."""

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
    """A sentence about the operations and faults that a valid run tested. Empty for other verdicts."""
    headline: str
    """A few words on what happened and why. Empty if the report is not written yet, or was written by an earlier version."""
    kept: str
    """A sentence that explains why a write survived a fault of the replica that acknowledged it. Empty unless this was
    proved.
    """
    kept_by: list[str]
    """The replicas that preserved a write after a fault hit the replica that acknowledged it."""
    gone: str
    """A sentence that says how many acknowledged operations were lost. Empty if no loss is certain."""
    error: str
    interrupted: bool
    started: str
    seconds: Durations
    operations: dict[str, int]
    """The number of operations with each outcome: `ok`, `fail` and `info`."""
    success_fraction: float | None
    longest_unavailable_seconds: float | None
    faults_injected: int | None
    faults_verified: int | None
    findings: list[Finding]
    findings_total: int
    """The total number of findings in the run, which can exceed the number that are stored in `findings`."""
    replay: str
    question: str = ""
    """Advice on what to check in the user's client before blaming the system. Empty if the report is not written yet."""
    expected_anomalies: Sequence[str] = ()
    mismatch: str = ""
    """A sentence about how the run's anomalies differ from the expected anomalies. Empty if they match."""
    silent: str = ""
    """A sentence about the replicas that served no operation after healing; empty if there are none."""
    has_allowed: bool = False
    """Whether the run had anomalies that the required isolation level allows."""
    anomalies: Sequence[str] = ()
    """The names of the anomalies that were found, as used in `expect`."""
    interactive: bool = False
    """Whether a Python program controlled the run, so that `replay` repeats only the check."""
    workload_name: str = ""
    system_name: str = ""
    """The system with its seeded bugs, but without its options."""
    status: Status = "unknown"
    problem: str = ""
    """A sentence that says why `results.json` could not be read. Empty if it was read."""
    tries_next_seed: bool = False
    """Whether the run only missed a violation that its campaign goes on to seek with the next seed (`until_violation`)."""
    failover_seconds: float | None = None
    failover: str = ""
    """The longest failover time with its fault. Empty if no write was sent after a fault."""
    is_failover_unfinished: bool = False
    """Whether `failover_seconds` is a lower bound, because no write succeeded after the fault."""
    limits: str = ""
    """A sentence about the limits of `require`. Empty if there are none, or if the verdict's reason covers them."""
    divergence: str = ""
    """A sentence about how a second run of the programs differed from the first. Empty unless they differed."""

    @property
    def outcome(self) -> str:
        """One line that says what happened: the headline, or else why the run has no verdict."""
        headline = "" if self.verdict == "unknown" else self.headline
        return first_line(self.problem or self.error or headline or self.reason)

    @property
    def expected(self) -> str:
        """The names of the expected anomalies, or the expected verdict if the case names no anomalies."""
        return str(Expectation(self.expect, tuple(self.expected_anomalies)))

    @property
    def sentences(self) -> list[str]:
        """The full text of each finding, made safe to display."""
        return [plain_text(finding.sentence, 2000) for finding in self.findings]

    def reason_lines(self, headline: str) -> list[str]:
        """Return the lines of the verdict's reason, except a line that only repeats `headline`."""
        return [line for line in self.reason.split("\n") if not is_same_sentence(line, headline)]


def read_summary(directory: Path) -> Summary:
    """Summarize a stored run, even if it is incomplete."""
    problems: list[str] = []
    result, spec = read_results(directory, problems), {}
    missed_violation = result.expect == "violation" and not result.as_expected
    # Parsing YAML takes most of the time, and complete results repeat nearly all settings that a summary needs.
    if missed_violation or not (result.campaign and result.case and result.system.name):
        spec = read_spec(directory, [])[0]
        result = read_results(directory, [], spec)
    summary = summarize(result)
    if problems:
        status: Status = "damaged" if (directory / "results.json").exists() else "incomplete"
        return replace(summary, status=status, problem=_text(problems[0]))
    is_decided = result.verdict == "violation" and result.expectation.is_decided_by(summary.anomalies)
    return replace(summary, tries_next_seed=spec.get("until_violation") is True and not (is_decided or result.error))


def summarize(result: RunResult, operations: Iterable[DisplayedOperation] = ()) -> Summary:
    """Summarize the result of a run. If the result has no operation counts, count `operations` instead."""
    directory, kept, faults = result.directory, result.kept, result.faults
    availability = result.statistics("availability")
    outcomes = result.operations.by_outcome() if result.operations.total else _count_outcomes(operations)
    return Summary(
        folder=directory.name,
        campaign=_text(result.campaign, directory.parent.name),
        case=_text(result.case, directory.name),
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
        longest_unavailable_seconds=_longest_outage(result),
        faults_injected=faults.injected if faults else None,
        faults_verified=faults.verified if faults else None,
        findings=result.findings,
        findings_total=result.findings_total,
        replay=_text(result.replay, f"rashomon replay {directory}"),
        interactive=result.interactive,
        expected_anomalies=as_sentences(result.expected_anomalies),
        mismatch=_text(result.mismatch),
        silent=silent_sentence(result),
        has_allowed=bool(result.allowed),
        anomalies=as_sentences(_anomalies(result)),
        workload_name=_text(result.workload.name),
        system_name=name_with_options(result.system.name, bugs=result.system.bugs),
        status="failed" if result.error else result.verdict,
        failover_seconds=result.failover_seconds,
        failover=_text(result.failover),
        is_failover_unfinished=any(
            failover.get("ended") is False for failover in as_dictionaries(availability.get("failovers"))
        ),
        divergence=_text(result.divergence),
        limits=_text(limits_sentence(result)),
    )


def _anomalies(result: RunResult) -> list[str]:
    """Return the anomalies of a violation. Earlier versions stored only the findings."""
    return (result.anomalies or anomalies_of(result.checks)) if result.verdict == "violation" else []


def limits_sentence(result: RunResult) -> str:
    """Return the summary of the `requirements` checker, unless a finding or the verdict's reason already gives it."""
    checks = (check for check in result.checks if check.checker == REQUIREMENTS and not check.findings)
    return next((check.sentence for check in checks if check.sentence != result.reason), "")


def _longest_outage(result: RunResult) -> float | None:
    """Return the longest outage. If the case limits it, this is the figure that was compared with the limit."""
    for limit in as_dictionaries(result.statistics(REQUIREMENTS).get("limits")):
        if (limit.get("key"), limit.get("applies_to")) == ("outage_seconds", "all"):
            return as_number(limit.get("measured"))
    return as_number(result.statistics("availability").get("longest_unavailable_seconds"))


def silent_sentence(result: RunResult) -> str:
    """Return a sentence such as `n3 served no operation after healing`. Empty if no such replica was recorded."""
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
