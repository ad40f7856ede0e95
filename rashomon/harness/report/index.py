"""`index.html`: the state of a campaign, and a table of its runs with verdicts and links to the reports."""

from __future__ import annotations

import json
import os
import zlib
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol, TypeVar
from urllib.parse import quote

import msgspec
from pydantic import Base64Bytes

from rashomon.common.files import is_locked
from rashomon.harness.campaign.case_names import SHRUNK, without_seed
from rashomon.harness.diagnosis.consistency import ConsistencyTable, tables_of_runs
from rashomon.harness.report.directory_cache import CachedEntry, DirectoryCache, find_directories
from rashomon.harness.report.render import policy, render, style
from rashomon.harness.report.run_directory import FILES_OF_A_RUN, is_run_directory
from rashomon.harness.report.summary import (
    Status,
    for_display,
    longest_outage,
    outcome_line,
    read_listed_run,
    silent_sentence,
    system_name,
    verified_faults,
)
from rashomon.harness.run_result import RunGuarantees, RunResult, describe_unexpected

COMPARISON = "compare.html"
"""The name of the page that `rashomon compare` writes into the directory of the campaign."""
CACHE_FILE = ".index-cache.json"
_MIN_CACHED_RUNS = 20
"""Fewer runs are read so quickly that their campaign gets no cache file."""


@dataclass(frozen=True)
class _IndexRow:
    """What the page shows about a run. All strings are plain text."""

    name: str
    """The name of the run's directory."""
    link: str
    case: str
    system: str
    cluster: str
    replicas: int | None
    status: Status
    tries_next_seed: bool
    as_expected: bool
    expectation: str
    outcome: str
    mismatch: str | None
    silent: str
    started: str
    operations: dict[str, int]
    longest_outage: float | None
    verified_faults: str
    seconds: float | None
    packed_guarantees: Base64Bytes
    """The `RunGuarantees` as compressed JSON. As objects, they would take most of the time and memory of a long list."""

    def guarantees(self, campaign_directory: Path) -> RunGuarantees | None:
        try:
            return _GUARANTEES.decode(zlib.decompress(self.packed_guarantees))
        except (msgspec.DecodeError, ValueError, zlib.error):  # damaged results may have values of other types
            return read_listed_run(campaign_directory / self.name).result.guarantees


_GUARANTEES: msgspec.json.Decoder[RunGuarantees | None] = msgspec.json.Decoder(RunGuarantees | None)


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


def consistency_of(runs: Iterable[RunResult]) -> list[ConsistencyTable]:
    """Return the consistency report of each system in these runs."""
    return tables_of_runs(
        (system_name(for_display(run)), run.verdict, run.guarantees, run.directory.name) for run in runs
    )


def index_page(campaign_directory: Path) -> str:
    """Return the HTML page that lists the runs of a campaign."""
    rows = [
        replace(row, status="running", outcome="In progress") if is_locked(campaign_directory / row.name) else row
        for row in _read_rows(campaign_directory)
    ]
    latest = latest_runs(rows)
    unexpected = sum(not row.as_expected for row in latest)
    current_names = {row.name for row in latest} | {row.name for row in rows if row.status == "running"}
    return render(
        "index.html",
        policy=policy(),
        style=style("base.css", "index.css"),
        campaign=campaign_directory.name,
        has_comparison=(campaign_directory / COMPARISON).is_file(),
        state="unknown" if not latest else "violation" if unexpected else "valid",
        sentence=describe_campaign(len(latest), unexpected),
        statuses=Counter(row.status for row in latest),
        consistency=tables_of_runs(
            (row.system, row.status, row.guarantees(campaign_directory), row.name) for row in reversed(latest)
        ),
        link_by_name={row.name: row.link for row in rows},
        current=[row for row in rows if row.name in current_names],
        earlier=[row for row in rows if row.name not in current_names],
    )


def _read_rows(campaign_directory: Path) -> list[_IndexRow]:
    """Return a row for each run, newest first, because the names of their directories start with a timestamp."""
    cache = DirectoryCache(campaign_directory / CACHE_FILE, _IndexRow)
    saved = cache.load()
    entries = []
    for found in sorted(find_directories(str(campaign_directory), FILES_OF_A_RUN[::-1], depth=1), reverse=True):
        if found.path in saved and saved[found.path].is_current(found):
            entries.append(saved[found.path])
        elif is_run_directory(directory := campaign_directory / found.path):
            entries.append(CachedEntry(found.path, found.signature, _read_row(directory)))
    if saved or len(entries) >= _MIN_CACHED_RUNS:
        cache.save(entries)
    return [cached.entry for cached in entries]


def _read_row(directory: Path) -> _IndexRow:
    listed = read_listed_run(directory)
    run = listed.result
    return _IndexRow(
        name=directory.name,
        link=report_link(directory.parent, directory),
        case=run.case,
        system=system_name(run),
        cluster=run.cluster,
        replicas=run.replicas,
        status=listed.status,
        tries_next_seed=listed.tries_next_seed,
        as_expected=run.as_expected,
        expectation="as expected" if run.as_expected else describe_unexpected(run),
        outcome=outcome_line(run),
        mismatch=run.mismatch,
        silent=silent_sentence(run),
        started=run.started,
        operations=run.operations.by_outcome(),
        longest_outage=longest_outage(run),
        verified_faults=verified_faults(run),
        seconds=run.seconds.total,
        packed_guarantees=zlib.compress(json.dumps(run.guarantees, default=vars).encode()),
    )


def report_link(origin: Path, run_directory: Path) -> str:
    """Return the URL of a run's report relative to the directory `origin`. Empty if the run has no report."""
    report = run_directory / "report.html"
    return quote(os.path.relpath(report.resolve(), origin.resolve())) if report.is_file() else ""
