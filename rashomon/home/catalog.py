"""Finds the runs and explorations in a results directory, and keeps their entries up to date.

A scan reads only the directories that have changed since the previous scan. It runs in a background thread, so a page
can show the newest runs while older runs are still being read. The entries are cached in a file in the results
directory.
"""

from __future__ import annotations

import hashlib
import json
import re
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from rashomon.checking.checkers.result import Verdict, worst
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.common.errors import EXIT_AS_EXPECTED, BadInput
from rashomon.common.files import is_locked, read_end, reject_links
from rashomon.common.text import capitalize, counted, list_first, visible
from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.campaign.expectation import anomaly_name
from rashomon.harness.diagnosis.consistency import ConsistencyTable
from rashomon.harness.report.directory_cache import CachedEntry, DirectoryCache, find_directories
from rashomon.harness.report.parse_results import VERDICTS
from rashomon.harness.report.run_directory import FILES_OF_A_RUN
from rashomon.harness.report.summary import (
    longest_outage,
    outcome_line,
    read_listed_run,
    seed_text,
    silent_sentence,
    system_name,
    verified_faults,
)
from rashomon.harness.report.text import (
    as_dictionaries,
    as_dictionary,
    as_integer,
    as_number,
    format_count,
    format_seconds,
    name_with_options,
    plain_text,
    shorten_with_length,
)
from rashomon.harness.run_result import RunResult
from rashomon.home.entry import ExploredCase, ResultEntry, start_time
from rashomon.home.overview import Overview
from rashomon.search.analysis.summary import SystemSummary, saved_names, summarize_state
from rashomon.search.real.earlier_formats import read_state
from rashomon.search.real.resume import STATE
from rashomon.simulation.selftest import table as selftest

CACHE_FILE = ".home-cache.json"
_MAX_DEPTH = 5
_PUBLISH_SECONDS = 0.25
_SAVE_SECONDS = 10.0

QUIET_SECONDS = 10.0
"""A run without results and without a lock counts as running until its files have not changed for this long.

The lock is not visible if an earlier version or another machine writes the run.
"""
_HISTORY_TAIL_BYTES = 16 * 1024


_INTERRUPTED = "it was stopped before its end"


class Catalog:
    """The runs and explorations below a directory. All methods are thread-safe."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.overview = Overview([], unread=None)
        """The result of the latest scan, or the partial result of the first scan."""
        self._cache = DirectoryCache(root / CACHE_FILE, ResultEntry)
        self._cached_by_path: dict[str, CachedEntry[ResultEntry]] | None = None
        self._is_saved = True
        self._saved_at = -_SAVE_SECONDS
        self._lock = threading.Lock()
        self._scanner: threading.Thread | None = None

    def refresh(self, wait_seconds: float | None) -> Overview:
        """Start a scan unless one is running, and wait at most `wait_seconds` for its end. Return the current overview."""
        with self._lock:
            if self._scanner is None or not self._scanner.is_alive():
                self._scanner = threading.Thread(target=self._scan, name="scan results", daemon=True)
                self._scanner.start()
            scanner = self._scanner
        scanner.join(wait_seconds)
        return self.overview

    def _scan(self) -> None:
        previous = self._cache.load() if self._cached_by_path is None else self._cached_by_path
        found = list(find_directories(str(self.root), _MAIN_FILES, _MAX_DEPTH))
        current = {directory.path: previous[directory.path] for directory in found if directory.path in previous}
        changed = [
            directory
            for directory in found
            if directory.path not in current or not current[directory.path].is_current(directory)
        ]
        if self._cached_by_path is None:  # never show an outdated or foreign entry of the cache file
            for directory in changed:
                current.pop(directory.path, None)
        changed.sort(key=lambda directory: directory.path.rpartition("/")[2], reverse=True)  # newest first
        published = time.monotonic()
        for number, directory in enumerate(changed):
            if time.monotonic() - published > _PUBLISH_SECONDS and len(current) < len(found):
                self.overview = Overview([cached.entry for cached in current.values()], len(changed) - number)
                published = time.monotonic()
            entry = read_entry(self.root, directory.path, directory.main_file)
            signature = "" if entry.status == "running" else directory.signature
            current[directory.path] = CachedEntry(directory.path, signature, entry)
            self._is_saved = self._is_saved and not signature
        if changed or len(current) != len(previous) or not self.overview.is_complete:
            self.overview = Overview([cached.entry for cached in current.values()], unread=0)
        self._cached_by_path = current
        if not self._is_saved and time.monotonic() - self._saved_at > _SAVE_SECONDS:
            self._is_saved = True
            self._saved_at = time.monotonic()
            self._cache.save(current.values())


def read_entry(root: Path, path: str, main_file: str) -> ResultEntry:
    """Return the entry of a directory. If it cannot be read, the entry is `damaged`, and its headline says why."""
    directory = root / path
    is_exploration = main_file in EXPLORATION_FILES
    problem = f"{main_file} is damaged, or was written by a newer version."
    try:
        if not _has_links(directory):
            return read_exploration(directory / main_file, path) if is_exploration else read_run(directory, path)
        problem = "The directory contains a link, a device or a pipe, which a run never creates, so it was not read."
    except OSError as error:
        problem = f"The directory cannot be read: {error.strerror}."
    except Exception:  # no content of a single directory may take down the whole page
        pass
    try:
        started = start_time(directory)
    except OSError:
        started = 0.0
    return ResultEntry(
        path, started, "damaged", problem, "exploration" if is_exploration else "run", case=visible(directory.name)
    )


def _has_links(directory: Path) -> bool:
    try:
        reject_links(directory)
    except BadInput:
        try:  # a run in progress may have renamed a temporary file during the first attempt
            reject_links(directory)
        except BadInput:
            return True
    return False


def read_run(directory: Path, path: str) -> ResultEntry:
    """Return the entry of a run. `path` is the directory relative to the results directory."""
    is_running = is_locked(directory)  # check this first: if the run ends meanwhile, its results are complete
    listed = read_listed_run(directory)
    run = listed.result
    status = listed.status
    settings = (
        run.replicas,
        name_with_options(run.system.name, run.system.options, run.system.bugs),
        name_with_options(run.workload.name, run.workload.options),
    )
    entry = ResultEntry(
        path=path,
        started=start_time(directory, run.started),
        status=status,
        headline=_headline(run),
        case=run.case,
        as_expected=run.as_expected,
        expected=str(run.expectation),
        note=_note(run),
        system=system_name(run),
        workload=name_with_options(run.workload.name),
        cluster=run.cluster,
        faults=run.nemesis,
        verified_faults=f"{verified} verified" if (verified := verified_faults(run)) else "",
        seed=seed_text(run),
        figures="" if status in ("damaged", "incomplete") else _figures(run),
        anomalies=tuple(dict.fromkeys(run.anomalies)),
        settings=hashlib.sha256(repr(settings).encode()).hexdigest()[:12],
        tries_next_seed=listed.tries_next_seed,
        guarantees=run.guarantees,
    )
    if is_running or (status == "incomplete" and _changed_recently(directory)):
        progress = _progress(directory, entry.started)
        return replace(entry, status="running", headline=progress, note="", anomalies=())
    return entry


def _headline(run: RunResult) -> str:
    """Return the run's outcome. For a violation of an earlier version, which has no headline, name the first anomaly."""
    text = run.anomalies[0] if run.anomalies and not run.headline else ""
    return shorten_with_length(capitalize(text) or outcome_line(run), 240)


def _note(run: RunResult) -> str:
    notes = (
        run.mismatch,
        "the run was interrupted" if run.interrupted else "",
        "no fault had a measured effect" if run.faults and run.faults.injected and not run.faults.verified else "",
        silent_sentence(run),
    )
    return "; ".join(filter(None, notes))


def _figures(run: RunResult) -> str:
    ok, fail, info = map(format_count, run.operations.by_outcome().values())
    outage = longest_outage(run)
    figures = (
        f"{ok} ok, {fail} fail, {info} unknown outcome",
        "" if outage is None else f"longest outage {format_seconds(outage)}",
        "" if run.seconds.total is None else f"took {format_seconds(run.seconds.total)}",
    )
    return " · ".join(filter(None, figures))


def _changed_recently(directory: Path) -> bool:
    for name in ("run.yaml", "history.jsonl", "harness.log"):
        with suppress(OSError):
            if abs(time.time() - (directory / name).stat().st_mtime) < QUIET_SECONDS:
                return True
    return False


def _progress(directory: Path, started: float) -> str:
    """Describe a run in progress, such as `Running for 12 s, 3,402 events so far`."""
    events = _count_events(directory / "history.jsonl")
    elapsed = format_seconds(max(1, round(time.time() - started)))
    return f"Running for {elapsed}" + (f", {events:,} events so far" if events else "")


def _count_events(history: Path) -> int:
    """Return the number of events in a growing history, from the index in its last complete line. 0 if it is unknown."""
    with suppress(OSError, ValueError, IndexError, RecursionError):
        last_line = read_end(history, _HISTORY_TAIL_BYTES).split("\n")[-2]
        index = as_integer(as_dictionary(json.loads(last_line)).get("index"))
        return 0 if index is None else index + 1
    return 0


# Reads the home page's entry for a simulated exploration, a search on real replicas, or a self-test.


def read_exploration(file: Path, path: str) -> ResultEntry:
    """Return the entry for one of the `EXPLORATION_FILES`. Raises `ValueError` or `BadInput` if the file is damaged."""
    is_running = is_locked(file.parent)
    entry = EXPLORATION_FILES[file.name](file, path)
    if not is_running:
        return entry
    return replace(entry, status="running", headline=f"{entry.headline} so far", note="")


def _read_simulated(file: Path, path: str) -> ResultEntry:
    stored = json.loads(file.read_text("utf-8", errors="replace"))
    if not isinstance(stored, dict) or not (stored_cases := as_dictionaries(stored.get("cases"))):
        raise ValueError("the exploration has no cases")
    return _search_entry(
        path,
        start_time(file.parent, stored.get("started")),
        _verdict(stored.get("verdict")),
        tuple(map(_simulated_case, stored_cases)),
        as_integer(stored.get("runs")) or 0,
        as_number(stored.get("seconds")),
        note=_INTERRUPTED if stored.get("interrupted") is True else "",
        cluster="simulated",
        seed=f"from {as_integer(stored_cases[0].get('first_seed')) or 0}",
        consistency=_stored_tables(stored.get("consistency")),
    )


def _stored_tables(stored: object) -> tuple[ConsistencyTable, ...]:
    with suppress(ValidationError):  # earlier versions stored none
        return TypeAdapter(tuple[ConsistencyTable, ...]).validate_python(stored)
    return ()


def _simulated_case(case: Mapping[str, Any]) -> ExploredCase:
    findings = as_dictionaries(case.get("findings"))
    verdict = _verdict(case.get("verdict"))
    has_failed = bool(case.get("failed_total"))
    first_seed = as_integer(case.get("first_seed")) or 0
    runs = as_integer(case.get("runs")) or 0
    all_valid = verdict == "valid" and not (has_failed or case.get("undecided_total")) and case.get("proving") == runs
    names = (anomaly_name(plain_text(found.get("checker")), plain_text(found.get("anomaly"))) for found in findings)
    retried = as_dictionaries(case.get("regression_seeds"))
    passed = (as_integer(run.get("seed")) for run in retried if run.get("verdict") == "valid")
    outdated = case.get("outdated_seeds")
    return ExploredCase(
        case=plain_text(case.get("case")),
        status="failed" if has_failed and verdict != "violation" else verdict,
        as_expected=case.get("as_expected") is True and not has_failed,
        sentence=first_line(plain_text(case.get("mismatch") or case.get("reason") or "")),
        saved_runs=_directory_names(finding.get("folder") for finding in findings),
        anomalies=tuple(dict.fromkeys(names)),
        valid_seeds=(first_seed, as_integer(case.get("next_seed")) or first_seed + runs) if all_valid else (0, 0),
        valid_regression_seeds=tuple(seed for seed in passed if seed is not None),
        outdated_seeds=tuple(seed for seed in outdated if type(seed) is int) if isinstance(outdated, list) else (),
    )


def _read_real(file: Path, path: str) -> ResultEntry:
    state = read_state(file.read_bytes())
    name_by_subject = {subject: plain_text(name) for subject, name in saved_names(state).items()}
    systems = [system for system in summarize_state(state, name_by_subject).systems.values() if system.runs]
    cases = tuple(map(_real_case, systems))
    verdict = worst(_verdict(case.status) for case in cases) if cases else "unknown"
    return _search_entry(
        path,
        start_time(file.parent),
        verdict,
        cases,
        state.run_count,
        state.seconds,
        cluster="real replicas",
        seed=str(state.seed),
        consistency=tuple(system.table for system in systems if system.table),
    )


def _real_case(system: SystemSummary) -> ExploredCase:
    return ExploredCase(
        case=system.name,
        status="failed" if system.has_failed else system.tally.verdict,
        as_expected=system.tally.as_expected,
        sentence=first_line(plain_text(system.reason)),
        saved_runs=_directory_names(run.folder for run in system.runs),
        anomalies=tuple(map(plain_text, system.tally.anomalies)),
    )


def _read_selftest(file: Path, path: str) -> ResultEntry:
    summary = selftest.read(file)
    protocols = _list(plain_text(row.protocol) for row in summary.rows)
    cases = tuple(
        ExploredCase(
            case=plain_text(row.title),
            status="failed" if row.outcome == selftest.FAILED else row.verdict,
            as_expected=row.outcome in (selftest.FOUND, selftest.NO_FALSE_ALARM),
            sentence=plain_text(": ".join(filter(None, (row.outcome, row.problem or selftest.describe_findings(row))))),
            saved_runs=_directory_names([row.folder]),
        )
        for row in summary.rows
    )
    return ResultEntry(
        path=path,
        started=start_time(file.parent, summary.started),
        status="failed" if any(row.problem for row in summary.rows) else worst(row.verdict for row in summary.rows),
        headline=selftest.summarize(summary.rows),
        kind="self-test",
        case=f"self-test of {protocols}",
        as_expected=selftest.exit_code(summary) == EXIT_AS_EXPECTED,
        note=_INTERRUPTED if summary.interrupted else "",
        system=protocols,
        cluster="simulated",
        faults="randomized",
        figures=f"took {format_seconds(as_number(summary.seconds))}",
        cases=cases,
    )


EXPLORATION_FILES: Mapping[str, Callable[[Path, str], ResultEntry]] = {
    "explore.json": _read_simulated,
    STATE: _read_real,
    "selftest.json": _read_selftest,
}
"""The reader for each file that marks a directory as an exploration."""


def _search_entry(
    path: str,
    started: float,
    verdict: Verdict,
    cases: tuple[ExploredCase, ...],
    runs: int,
    seconds: float | None,
    **others: Any,
) -> ResultEntry:
    """Return the entry of a search. `others` are the fields that cannot be derived from its cases."""
    anomalies = tuple(dict.fromkeys(name for case in cases for name in case.anomalies))
    return ResultEntry(
        path,
        started,
        headline=f"Explored {counted(runs, 'run')}: {f'found {_list(anomalies)}' if anomalies else 'no finding'}",
        kind="exploration",
        status="failed" if any(case.status == "failed" for case in cases) else verdict,
        as_expected=bool(cases) and all(case.as_expected for case in cases),
        figures=f"took {format_seconds(seconds)}",
        cases=cases,
        case=f"exploration of {'; '.join(case.case for case in cases)}" if cases else "exploration",
        system=_list(split_case(case.case).system for case in cases),
        faults="randomized",
        anomalies=anomalies,
        **others,
    )


def _list(names: Iterable[str]) -> str:
    return list_first(list(dict.fromkeys(names)), 3)


def _directory_names(folders: Iterable[object]) -> tuple[str, ...]:
    """Return the last component of each stored path. The rest is wrong as soon as the results are moved."""
    return tuple(dict.fromkeys(re.split(r"[/\\]", plain_text(folder, 4096))[-1] for folder in folders if folder))


def _verdict(value: object) -> Verdict:
    return next((verdict for verdict in VERDICTS if verdict == value), "unknown")


_MAIN_FILES = (*reversed(FILES_OF_A_RUN), *EXPLORATION_FILES)
