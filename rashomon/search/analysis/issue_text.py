"""Builds the `summary.md` of a search, which can be pasted into an issue tracker."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rashomon.common.text import capitalize
from rashomon.harness.report.job_summary import JobSummary, SectionPart, SummaryRow, SummarySection
from rashomon.search.analysis.analysis import Analysis
from rashomon.search.analysis.findings import AnalyzedFinding
from rashomon.search.analysis.sentences import opening_paragraphs


def issue_text(analysis: Analysis, summary: JobSummary, commands: dict[int, str]) -> JobSummary:
    """Return a summary with the analysis's opening and findings, and without secrets.

    `commands` has the command that repeats each finding, by its index. Other sections of `summary` are kept.
    """
    hide = analysis.secrets.hide
    sections = [
        SummarySection(
            f"{capitalize(finding.summary.label)}: {finding.headline}",
            [],
            analysis.system_of(finding).tally.as_expected,
            parts=list(
                _parts(analysis, finding, "" if finding.summary.index is None else commands[finding.summary.index])
            ),
        )
        for finding in analysis.findings
    ]
    sections += [section for section in summary.sections if not section.case]
    return replace(
        summary,
        title=hide(summary.title),
        lead=[hide(str(paragraph)) for paragraph in opening_paragraphs(analysis)],
        rows=[SummaryRow(list(map(hide, row.cells)), row.as_expected) for row in summary.rows],
        consistency=[
            replace(
                table,
                system=hide(table.system),
                answer=hide(table.answer),
                advice=tuple(map(hide, table.advice)),
                notes=tuple(map(hide, table.notes)),
            )
            for table in summary.consistency
        ],
        notes=list(map(hide, [*summary.notes, *(f"Limit of the method: {limit}" for limit in analysis.limits)])),
        sections=[
            section._replace(
                title=hide(section.title),
                lines=list(map(hide, section.lines)),
                parts=[SectionPart(label, hide(text), list(map(hide, code))) for label, text, code in section.parts],
            )
            for section in sections
        ],
    )


def _parts(analysis: Analysis, finding: AnalyzedFinding, command: str) -> Iterator[SectionPart]:
    setup = analysis.system_of(finding).setup
    stored = finding.stored
    yield SectionPart("Version", f"`{stored.name or setup.name}`, {stored.version or 'version not stored'}")
    if stored.description and not setup.is_builtin:
        yield SectionPart("Set-up", f"`{setup.file_name}`, as stored with the run", stored.description.splitlines())
        if stored.start_lines:
            yield SectionPart("Start commands", "the same `start`, for a shell", stored.start_lines.splitlines())
    for file in setup.files if finding.summary.index is not None else ():
        if file.text:
            yield SectionPart("Configuration", f"`{file.name}`", file.text.splitlines())
    steps = [f"{number}. {step}" for number, step in enumerate(finding.steps, 1)]
    yield SectionPart("Steps", " ".join(finding.summary.crash_points), [step.replace("`", "") for step in steps])
    if finding.summary.expected:
        yield SectionPart("Expected", finding.summary.expected)
    facts = finding.proof.view.facts if finding.proof else ()
    observed = (
        [*facts, *finding.observed, *finding.trace.splitlines()] if finding.trace else [*finding.observed, *facts]
    )
    yield SectionPart("Observed", finding.damage, observed)
    yield SectionPart("Recurrence", finding.summary.recurrence, [command] if command else [])
    if finding.design:
        yield SectionPart("By design?", finding.design)
