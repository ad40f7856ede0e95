"""Finds the runs and explorations in a results directory, and keeps their entries up to date.

A scan reads only the directories that have changed since the previous scan. It runs in a background thread, so a page
can show the newest runs while older runs are still being read. The entries are cached in a file in the results
directory.
"""

from __future__ import annotations

import hashlib
import json
import threading
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.harness.errors import BadInput
from rashomon.harness.files import is_locked, read_end, reject_links
from rashomon.harness.history.values import visible
from rashomon.harness.report.directory_cache import CachedEntry, DirectoryCache, find_directories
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
    as_dictionary,
    as_integer,
    format_count,
    format_seconds,
    name_with_options,
    shorten_with_length,
)
from rashomon.harness.run_result import RunResult
from rashomon.harness.text import capitalize
from rashomon.home.entry import ResultEntry, start_time
from rashomon.home.explorations import EXPLORATION_FILES, read_exploration
from rashomon.home.overview import Overview

CACHE_FILE = ".home-cache.json"
_MAIN_FILES = (*reversed(FILES_OF_A_RUN), *EXPLORATION_FILES)
_MAX_DEPTH = 5
_PUBLISH_SECONDS = 0.25
_SAVE_SECONDS = 10.0

QUIET_SECONDS = 10.0
"""A run without results and without a lock counts as running until its files have not changed for this long.

The lock is not visible if an earlier version or another machine writes the run.
"""
_HISTORY_TAIL_BYTES = 16 * 1024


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
    run, status = listed.result, listed.status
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
