"""Writes the reports of runs: HTML pages for people, and JUnit files for CI servers.

    write_report(run_directory)         # report.html and junit.xml of one run
    write_index(campaign_directory)     # index.html, a table of all runs of a campaign
    write_junit(campaign_directory)     # junit.xml, with one test case for each run

A report is a single HTML file that opens from disk and loads nothing else. It can be written for every run, including a
run that failed, was interrupted or never started.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rashomon.harness.files import locked, write_atomically
from rashomon.harness.report.index import index_page, run_directories
from rashomon.harness.report.junit import read_directory_names, write_junit_file
from rashomon.harness.report.navigation import with_campaign_link
from rashomon.harness.report.page import report_page
from rashomon.harness.report.run_directory import is_run_directory, read_run_directory
from rashomon.harness.report.summary import Summary, read_summary

__all__ = ["write_index", "write_junit", "write_report"]

_LOCK_SECONDS = 10.0


def write_report(directory: Path) -> Path:
    """Write the report of a run; return its path. See `make_report`."""
    return make_report(directory)[0]


def make_report(directory: Path) -> tuple[Path, Summary]:
    """Write `report.html` and `junit.xml` into a run directory. Return the path of the report, and the run's summary.

    The inputs are `run.yaml`, `history.jsonl`, `statuses.jsonl`, `results.json` and the logs. If one of them is missing
    or damaged, the report says so. Raises `OSError` if the report cannot be written.
    """
    run = read_run_directory(directory)
    page, summary = report_page(run)
    write_junit_file(directory / "junit.xml", summary.campaign, [summary])
    return write_atomically(directory / "report.html", with_campaign_link(page, directory)), summary


def write_index(campaign_directory: Path) -> Path:
    """Write `index.html`, a table of all runs of a campaign, into the campaign's directory. Return the path of the page."""
    return write_atomically(
        campaign_directory / "index.html", index_page(campaign_directory, run_directories(campaign_directory))
    )


def ensure_index(campaign_directory: Path) -> None:
    """Write a campaign's `index.html` before its first run, so that the report of that run can link to the page."""
    with suppress(OSError):  # the run reports a directory that is not writable
        if not (campaign_directory / "index.html").exists():
            campaign_directory.mkdir(exist_ok=True)
            write_index(campaign_directory)


def write_junit(campaign_directory: Path, runs: Sequence[Path] | None = None) -> Path:
    """Write `junit.xml` into a campaign's directory, and return its path.

    `runs` are the directories of runs that have just finished. Each of these runs replaces the file's entry for the
    same case on the same kind of cluster. Other entries are kept, because several commands may each run a part of the
    campaign. If `runs` is None, the file lists all runs of the campaign.
    """
    path = campaign_directory / "junit.xml"
    if runs is None:
        return write_junit_file(path, campaign_directory.name, map(read_summary, run_directories(campaign_directory)))
    with locked(campaign_directory, _LOCK_SECONDS):
        earlier = [campaign_directory / name for name in read_directory_names(path)]
        summaries = [read_summary(directory) for directory in (*filter(is_run_directory, earlier), *runs)]
        newest = {(summary.case, summary.cluster): summary for summary in summaries}
        return write_junit_file(path, campaign_directory.name, newest.values())
