"""Writes the analysis of a search in real systems."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.cli.output.real_findings import repeat_command
from rashomon.cli.output.real_progress import headline_of
from rashomon.common.echo import warn
from rashomon.common.errors import BadInput
from rashomon.common.files import write_atomically
from rashomon.harness.report.job_summary import JobSummary
from rashomon.search.analysis.summary import SearchSummary, summarize_state
from rashomon.search.real.saved_runs import KEPT_RUNS
from rashomon.search.real.search import Search


class WrittenAnalysis(NamedTuple):
    page: Path | None
    """None if the page could not be written."""
    markdown: JobSummary
    levels: Sequence[str] = ()
    """A sentence for each isolation level of an SQL cluster."""


def keep_findings(search: Search, directory: Path) -> None:
    """Add what explains the findings to the search, which may be killed before its end. A failure causes only a warning."""
    from rashomon.search.analysis.analysis import analyze_search  # slow to import, and only needed for a finding
    from rashomon.search.analysis.kept_runs import copy_runs

    try:
        for finding in search.state.real_findings.values():
            finding.headline = headline_of(finding)
        summary = summarize_state(search.state, dict(enumerate(subject.name for subject in search.subjects)))
        best_runs = (run for item in summary.findings.values() for run in (item.saved.folder, item.examples[0][0]))
        if not all((directory / KEPT_RUNS / Path(run).name).exists() for run in best_runs):
            copy_runs(analyze_search(search, summary, directory))
    except Exception as error:  # the search's verdict must not depend on the copies
        warn(f"cannot copy the runs of the findings into {directory} ({error})")


def write_analysis(
    search: Search, summary: SearchSummary, directory: Path, campaign: Path, job: JobSummary
) -> WrittenAnalysis:
    """Write `report.html`, keep the findings' runs, and return the content of `summary.md`. A failure causes only a warning."""
    # These imports are slow, and only the end of a search needs them.
    from rashomon.search.analysis.analysis import analyze_search
    from rashomon.search.analysis.isolation import level_sentences
    from rashomon.search.analysis.issue_text import issue_text
    from rashomon.search.analysis.kept_runs import keep_runs
    from rashomon.search.analysis.page import ANALYSIS_FILE, analysis_page

    path = directory / ANALYSIS_FILE
    try:
        analysis = analyze_search(search, summary, directory)
        try:
            keep_runs(analysis)
        except (OSError, BadInput) as error:
            warn(f"cannot copy the runs of the findings into {directory} ({error})")
        commands = {index: repeat_command(search, index, directory, campaign) for index in summary.findings}
        job = issue_text(analysis, job, commands)
        levels = [
            f"{system.setup.name}: {sentence}" if analysis.systems[1:] else sentence
            for system in analysis.systems
            for sentence in level_sentences(system.levels)
        ]
        return WrittenAnalysis(write_atomically(path, analysis_page(analysis)), job, levels)
    except Exception as error:  # the search's verdict must not depend on its page
        with suppress(OSError):
            path.unlink()  # an earlier invocation's page would be mistaken for the current one
        warn(f"cannot write {path} ({type(error).__name__}: {error})")
        return WrittenAnalysis(None, job)
