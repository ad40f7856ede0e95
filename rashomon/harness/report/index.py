"""`index.html`: the state of a campaign, and a table of its runs with verdicts and links to the reports."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import compress
from pathlib import Path
from typing import Protocol, TypeVar
from urllib.parse import quote

from rashomon.harness.campaign.case_names import SHRUNK, without_seed
from rashomon.harness.diagnosis.consistency import tables_of_runs
from rashomon.harness.files import is_locked
from rashomon.harness.report.render import policy, render, style
from rashomon.harness.report.run_directory import is_run_directory
from rashomon.harness.report.summary import (
    ListedRun,
    Status,
    longest_outage,
    outcome_line,
    read_listed_run,
    silent_sentence,
    system_name,
    verified_faults,
)
from rashomon.harness.run_result import describe_unexpected

COMPARISON = "compare.html"
"""The name of the page that `rashomon compare` writes into the directory of the campaign."""


def run_directories(campaign_directory: Path) -> list[Path]:
    """Return the run directories of a campaign, newest first. Their names start with a timestamp."""
    return sorted(
        (path for path in campaign_directory.iterdir() if not path.is_symlink() and is_run_directory(path)),
        key=lambda path: path.name,
        reverse=True,
    )


class CaseRun(Protocol):
    """The facts about a run that decide whether it is the latest run of its case."""

    @property
    def case(self) -> str: ...
    @property
    def cluster(self) -> str: ...
    @property
    def status(self) -> Status: ...
    @property
    def tries_next_seed(self) -> bool: ...


_Run = TypeVar("_Run", bound=CaseRun)


def latest_runs(newest_first: Iterable[_Run]) -> list[_Run]:
    """Return the latest finished run of each case on each kind of cluster. These runs decide a campaign's state.

    Shrunk runs are left out, because they are not cases of the campaign. So is a run after which `until_violation`
    tried another seed.
    """
    latest: dict[tuple[str, str], _Run] = {}
    seedless_cases: set[tuple[str, str]] = set()
    replaced: set[tuple[str, str]] = set()
    for run in newest_first:
        case, seedless = (run.case, run.cluster), (without_seed(run.case), run.cluster)
        if run.status == "running" or run.case.endswith(SHRUNK) or case in latest:
            continue
        if run.tries_next_seed and seedless in seedless_cases:
            replaced.add(case)
        latest[case] = run
        seedless_cases.add(seedless)
    return [run for case, run in latest.items() if case not in replaced]


def describe_campaign(cases: int, unexpected: int) -> str:
    """Return a sentence about a campaign's state, given its number of cases and how many of them are not as expected."""
    if not cases:
        return "This campaign has no runs yet."
    if cases == 1:
        return f"The latest run of the only case is {'not ' if unexpected else ''}as expected."
    if unexpected:
        return f"The latest run of {unexpected} of {cases} cases is not as expected."
    return f"The latest run of each of the {cases} cases is as expected."


def index_page(campaign_directory: Path, directories: Sequence[Path]) -> str:
    """Return the HTML page that lists the given runs of a campaign, which must be ordered newest first."""
    runs = [(_listed_run(directory), report_link(campaign_directory, directory)) for directory in directories]
    latest = latest_runs(run for run, _ in runs)
    unexpected = sum(not run.result.as_expected for run in latest)
    latest_directories = {run.result.directory for run in latest}
    is_current = [run.result.directory in latest_directories or run.status == "running" for run, _ in runs]
    return render(
        "index.html",
        policy=policy(),
        style=style("base.css", "index.css"),
        describe_unexpected=describe_unexpected,
        outcome_line=outcome_line,
        silent_sentence=silent_sentence,
        longest_outage=longest_outage,
        verified_faults=verified_faults,
        campaign=campaign_directory.name,
        has_comparison=(campaign_directory / COMPARISON).is_file(),
        state="unknown" if not latest else "violation" if unexpected else "valid",
        sentence=describe_campaign(len(latest), unexpected),
        statuses=Counter(run.status for run in latest),
        consistency=tables_of_runs(
            (system_name(run.result), run.result.guarantees, run.result.directory.name) for run in reversed(latest)
        ),
        link_by_name={run.result.directory.name: link for run, link in runs},
        current=list(compress(runs, is_current)),
        earlier=list(compress(runs, (not current for current in is_current))),
    )


def _listed_run(directory: Path) -> ListedRun:
    run = read_listed_run(directory)
    if not is_locked(directory):
        return run
    return replace(run, status="running", result=replace(run.result, reason="In progress", headline="", error=None))


def report_link(origin: Path, run_directory: Path) -> str:
    """Return the URL of a run's report relative to the directory `origin`. Empty if the run has no report."""
    report = run_directory / "report.html"
    return quote(os.path.relpath(report.resolve(), origin.resolve())) if report.is_file() else ""
