"""Finds the runs and explorations in a results directory, and keeps their entries up to date.

A scan reads only the directories that have changed since the previous scan. It runs in a background thread, so a page
can show the newest runs while older runs are still being read. The entries are cached in a file in the results
directory. That file is optional: if it is missing, damaged or not writable, the directories are read again.
"""

from __future__ import annotations

import functools
import os
import stat
import threading
import time
import zlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from pydantic import TypeAdapter

from rashomon.harness.errors import BadInput
from rashomon.harness.files import PACKAGE_DIRECTORY, reject_links, write_atomically
from rashomon.harness.history.values import visible
from rashomon.harness.report.run_directory import FILES_OF_A_RUN
from rashomon.home.entry import EntryKind, ResultEntry, start_time
from rashomon.home.explorations import EXPLORATION_FILES, read_exploration
from rashomon.home.overview import Overview
from rashomon.home.runs import read_run

CACHE_FILE = ".home-cache.json"
_READERS = (
    "home/*.py",
    "harness/diagnosis/consistency.py",
    "harness/report/summary.py",
    "harness/report/parse_results.py",
    "harness/report/run_directory.py",
)
_MAIN_FILES = (*reversed(FILES_OF_A_RUN), *EXPLORATION_FILES)
_MAX_DEPTH = 5
_SETTLE_SECONDS = 2.0
"""A directory that changed this recently is read again by the next scan, because file times can be this coarse."""
_PUBLISH_SECONDS = 0.25
_SAVE_SECONDS = 10.0


@dataclass(frozen=True)
class _CachedEntry:
    signature: str
    """Identifies the state of the directory. Empty if the entry must not be reused."""
    entry: ResultEntry


@dataclass(frozen=True)
class _CacheFile:
    format: int
    entries: list[_CachedEntry]


@dataclass(frozen=True)
class _FoundDirectory:
    path: str
    main_file: str
    signature: str


_CACHE = TypeAdapter(_CacheFile)


class Catalog:
    """The runs and explorations below a directory. All methods are thread-safe."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.overview = Overview([], unread=None)
        """The result of the latest scan, or the partial result of the first scan."""
        self._cached_by_path: dict[str, _CachedEntry] | None = None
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
        previous = self._load() if self._cached_by_path is None else self._cached_by_path
        found = list(_find_directories(str(self.root), "", _MAX_DEPTH))
        current = {directory.path: previous[directory.path] for directory in found if directory.path in previous}
        changed = [
            directory
            for directory in found
            if not directory.signature
            or directory.path not in current
            or current[directory.path].signature != directory.signature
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
            current[directory.path] = _CachedEntry("" if entry.status == "running" else directory.signature, entry)
            self._is_saved = self._is_saved and not current[directory.path].signature
        if changed or len(current) != len(previous) or not self.overview.is_complete:
            self.overview = Overview([cached.entry for cached in current.values()], unread=0)
        self._cached_by_path = current
        if not self._is_saved and time.monotonic() - self._saved_at > _SAVE_SECONDS:
            self._save([cached for cached in current.values() if cached.signature])

    def _load(self) -> dict[str, _CachedEntry]:
        file = self.root / CACHE_FILE
        with suppress(OSError, ValueError):
            if stat.S_ISREG(file.lstat().st_mode):
                cache = _CACHE.validate_json(file.read_bytes())
                if cache.format == _cache_format():
                    return {cached.entry.path: cached for cached in cache.entries}
        return {}

    def _save(self, entries: list[_CachedEntry]) -> None:
        self._is_saved, self._saved_at = True, time.monotonic()
        entries = [cached for cached in entries if cached.entry.path.isprintable()]  # JSON cannot hold every file name
        with suppress(OSError, ValueError):
            write_atomically(self.root / CACHE_FILE, _CACHE.dump_json(_CacheFile(_cache_format(), entries)).decode())


@functools.cache
def _cache_format() -> int:
    """Return a checksum of the code that produces entries, so that an upgrade discards the cache of the old version."""
    files = [file for pattern in _READERS for file in sorted(PACKAGE_DIRECTORY.glob(pattern))]
    return zlib.crc32(b"".join(file.read_bytes() for file in files))


def _find_directories(parent: str, prefix: str, depth: int) -> Iterator[_FoundDirectory]:
    """Yield the directories of runs and explorations below `parent`, without following links."""
    try:
        with os.scandir(parent) as children:
            directories = [child for child in children if child.name[0] != "." and child.is_dir(follow_symlinks=False)]
    except OSError:
        return
    for directory in directories:
        if found := _identify(directory, prefix + directory.name):
            yield found
        elif depth > 1:
            yield from _find_directories(directory.path, f"{prefix}{directory.name}/", depth - 1)


def _identify(directory: os.DirEntry[str], path: str) -> _FoundDirectory | None:
    for name in _MAIN_FILES:
        try:
            states = os.lstat(f"{directory.path}/{name}"), directory.stat()
        except FileNotFoundError:
            continue
        except OSError:  # list the directory, so that the page can say why it is unreadable
            return _FoundDirectory(path, name, "")
        # Copying changes the inode and the ctime, so the cache of somebody else's results never matches.
        signature = " ".join(
            f"{state.st_ino}:{state.st_size}:{state.st_mtime_ns}:{state.st_ctime_ns}" for state in states
        )
        is_settled = all(abs(time.time() - state.st_mtime) > _SETTLE_SECONDS for state in states)
        return _FoundDirectory(path, name, signature if is_settled else "")
    return None


def read_entry(root: Path, path: str, main_file: str) -> ResultEntry:
    """Return the entry of a directory. If it cannot be read, the entry is `damaged`, and its headline says why."""
    directory = root / path
    is_exploration = main_file in EXPLORATION_FILES
    problem = f"{main_file} is damaged, or was written by a newer version."
    try:
        if _has_links(directory):
            problem = (
                "The directory contains a link, a device or a pipe, which a run never creates, so it was not read."
            )
        else:
            return read_exploration(directory / main_file, path) if is_exploration else read_run(directory, path)
    except OSError as error:
        problem = f"The directory cannot be read: {error.strerror}."
    except Exception:  # no content of a single directory may take down the whole page
        pass
    try:
        started = start_time(directory)
    except OSError:
        started = 0.0
    kind: EntryKind = "exploration" if is_exploration else "run"
    return ResultEntry(path, started, "damaged", problem, kind, case=visible(directory.name))


def _has_links(directory: Path) -> bool:
    try:
        reject_links(directory)
    except BadInput:
        try:  # a run in progress may have renamed a temporary file during the first attempt
            reject_links(directory)
        except BadInput:
            return True
    return False
