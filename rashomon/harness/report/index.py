"""`index.html`: a table of all runs of a campaign, newest first, with verdicts and links to the reports."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from rashomon.harness.report.parse_results import VERDICTS
from rashomon.harness.report.render import policy, render, style
from rashomon.harness.report.run_directory import is_run_directory
from rashomon.harness.report.summary import read_summary

COMPARISON = "compare.html"
"""The name of the page that `rashomon compare` writes into the directory of the campaign."""


def run_directories(campaign_directory: Path) -> list[Path]:
    """Return the run directories of a campaign, newest first. Their names start with a timestamp."""
    return sorted(
        (path for path in campaign_directory.iterdir() if not path.is_symlink() and is_run_directory(path)),
        key=lambda path: path.name,
        reverse=True,
    )


def index_page(campaign_directory: Path, directories: Sequence[Path]) -> str:
    """Return the HTML page that lists the given runs of a campaign."""
    runs = [(read_summary(directory), _link(campaign_directory, directory)) for directory in directories]
    return render(
        "index.html",
        policy=policy(),
        style=style("base.css", "index.css"),
        campaign=campaign_directory.name,
        has_comparison=(campaign_directory / COMPARISON).is_file(),
        runs=runs,
        verdicts={verdict: sum(run.verdict == verdict for run, _ in runs) for verdict in VERDICTS},
        unexpected=[run for run, _ in runs if not run.as_expected],
    )


def _link(campaign_directory: Path, directory: Path) -> str | None:
    """Return the relative URL of a run's report, or None if the run has no report."""
    report = directory / "report.html"
    return quote(report.relative_to(campaign_directory).as_posix()) if report.is_file() else None
