"""The Markdown summary of a simulated exploration, and the sentences about its regression seeds."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from rashomon.checking.checkers.text.finding_lines import describe_kind
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.operations import grouped
from rashomon.cli.output.ci import campaign_name, stored_proof, verdict_text
from rashomon.common.errors import RunFailed
from rashomon.harness.diagnosis.acceptance.entries import describe_unmatched, summarize_accepted
from rashomon.harness.report.job_summary import JobSummary, SummaryRow, SummarySection
from rashomon.simulation.explore.exploration import CaseResult, Exploration
from rashomon.simulation.explore.save import shrink_command

CASE_COLUMNS = ("Case", "Verdict", "Runs", "With findings", "Reason")
_REGRESSION_PHRASES = {
    "violation": "still failing",
    "failed": "ended with an error",
    "valid": "now passing, and kept for later explorations",
    "outdated": "not retested, because this version generates other runs (use `rashomon replay` on the saved runs)",
    "unknown": "without a verdict",
    None: "not reached",
}


def describe_regression_seeds(cases: Sequence[CaseResult]) -> Iterator[str]:
    """Yield a sentence for each case with regression seeds, which says how their runs ended."""
    for case in cases:
        parts = []
        verdicts = {
            seed: "outdated" if verdict == "valid" and seed in case.outdated_seeds else verdict
            for seed, verdict in case.regression_verdicts.items()
        }
        for verdict, phrase in _REGRESSION_PHRASES.items():
            if seeds := [seed for seed in case.regression_seeds if verdicts.get(seed) == verdict]:
                parts.append(f"{', '.join(map(str, seeds))} {phrase}")
        if parts:
            yield f"Seeds that failed before in {case.spec.case}: {'; '.join(parts)}."


def describe_acceptance(cases: Sequence[CaseResult]) -> list[str]:
    accepted = [damage for case in cases for damage in case.accepted]
    entries = (entry for case in cases for entry in case.spec.accept)
    return [*summarize_accepted(accepted), *describe_unmatched(entries, accepted)]


def case_cells(case: CaseResult) -> tuple[str, ...]:
    """Return the row of a case, in the table of the terminal and in that of the summary."""
    tally = case.tally
    return tally.name, verdict_text(tally), f"{tally.runs:,}", f"{tally.counts['violation']:,}", first_line(case.reason)


def summarize_exploration(
    exploration: Exploration, source: Path, notes: Sequence[str], failure: RunFailed | None
) -> JobSummary:
    """Summarize the exploration of the campaign file `source`. `failure` is the error that ended it early, if any."""
    cases = exploration.cases
    summary = JobSummary(f"rashomon explore {cases[0].spec.campaign}", CASE_COLUMNS)
    summary.notes = [*notes, *describe_regression_seeds(cases), *describe_acceptance(cases)]
    summary.consistency = exploration.consistency_tables()
    if failure is not None:
        summary.sections.append(SummarySection("The exploration failed", str(failure).splitlines()))
    for case in cases:
        summary.rows.append(SummaryRow(case_cells(case), case.tally.as_expected))
        summary.sections += _sections(case, source)
    return summary


def _sections(case: CaseResult, source: Path) -> Iterator[SummarySection]:
    """Yield a section for each run with a new finding, and for the first run that failed or could not be checked."""
    command = shlex.join(["rashomon", "explore", campaign_name(source), "--only", case.spec.case, "--runs", "1"])
    for seed, findings in grouped(case.findings.values(), lambda finding: finding.seed).items():
        first = findings[0]
        lines = stored_proof(first.directory, first.sentence)
        lines += [f"shrink: {shrink_command(first.directory)}"] if first.directory and not first.divergence else []
        lines += [*filter(None, [first.problem]), f"run again: {command} --seed {seed}"]
        kinds = "; ".join(describe_kind(*finding.kind) for finding in findings)
        title = f"{case.spec.case}, seed {seed}: {kinds}"
        yield SummarySection(title, lines, case.tally.as_expected, case.spec.case, is_finding=True)
    for outcome, runs in (("failed", case.failed), ("unknown", case.undecided)):
        for seed, reason in runs[:1]:
            lines = [*reason.splitlines(), f"run again: {command} --seed {seed}"]
            yield SummarySection(f"{case.spec.case}, seed {seed}: {outcome}", lines, case=case.spec.case)
