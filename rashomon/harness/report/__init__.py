"""Writes the reports of runs: HTML pages for people, and JUnit files for CI servers.

    write_report(run_directory)         # report.html and junit.xml of one run
    write_index(campaign_directory)     # index.html, a table of all runs of a campaign

A report is a single HTML file that opens from disk and loads nothing else. It can be written for every run, including a
run that failed, was interrupted or never started.

Design decisions:

**A report works out no cause.** Headlines, groups and JUnit files print the `Diagnosis` that is stored with each
finding (see `diagnosis/`). `RunDirectory` supplies it for older runs.

**The consistency report is no second verdict.** Each run stores its counts for each guarantee and kind of
fault, and which guarantee each finding violates. Every table adds up these records, so a page needs no history,
and cannot contradict the exit code. One list of rules (`diagnosis/held_rules.py`) decides what earns a cell, and provides
both the cell's explanation and the manual's table. A doubt that matters must be a recorded field, because the rules
read no notes.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from rashomon.common.files import write_atomically
from rashomon.harness.report.index import index_page
from rashomon.harness.report.junit import case_of_run, write_junit_file
from rashomon.harness.report.page import report_page
from rashomon.harness.report.render import with_campaign_link
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.run_result import RunResult

__all__ = ["write_index", "write_report"]


def write_report(directory: Path) -> Path:
    """Write the report of a run; return its path. See `make_report`."""
    return make_report(directory)[0]


def make_report(directory: Path) -> tuple[Path, RunResult]:
    """Write `report.html` and `junit.xml` into a run directory. Return the path of the report, and the result that it shows.

    The inputs are `run.yaml`, `history.jsonl`, `statuses.jsonl`, `results.json` and the logs. If one of them is missing
    or damaged, the report says so. Raises `OSError` if the report cannot be written.
    """
    run = read_run_directory(directory)
    page, result = report_page(run)
    write_junit_file(directory, result.campaign, [case_of_run(result)])
    return write_atomically(directory / "report.html", with_campaign_link(page, directory)), result


def write_index(campaign_directory: Path) -> Path:
    """Write `index.html`, a table of all runs of a campaign, into the campaign's directory. Return the path of the page."""
    return write_atomically(campaign_directory / "index.html", index_page(campaign_directory))


def ensure_index(campaign_directory: Path) -> None:
    """Write a campaign's `index.html` before its first run, so that the report of that run can link to the page."""
    with suppress(OSError):  # the run reports a directory that is not writable
        if not (campaign_directory / "index.html").exists():
            campaign_directory.mkdir(exist_ok=True)
            write_index(campaign_directory)
