"""Finds the runs and explorations in a results directory, and keeps their entries up to date.

A scan reads only the directories that have changed since the previous scan. It runs in a background thread, so a page
can show the newest runs while older runs are still being read. The entries are cached in a file in the results
directory.
"""

from __future__ import annotations

import threading
import time
from pathlib import Path

from rashomon.harness.errors import BadInput
from rashomon.harness.files import reject_links
from rashomon.harness.history.values import visible
from rashomon.harness.report.directory_cache import CachedEntry, DirectoryCache, find_directories
from rashomon.harness.report.run_directory import FILES_OF_A_RUN
from rashomon.home.entry import ResultEntry, start_time
from rashomon.home.explorations import EXPLORATION_FILES, read_exploration
from rashomon.home.overview import Overview
from rashomon.home.runs import read_run

CACHE_FILE = ".home-cache.json"
_MAIN_FILES = (*reversed(FILES_OF_A_RUN), *EXPLORATION_FILES)
_MAX_DEPTH = 5
_PUBLISH_SECONDS = 0.25
_SAVE_SECONDS = 10.0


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
