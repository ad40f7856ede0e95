"""Caches what a list shows about each directory, so that only the directories that have changed are read again.

The home page and the index page of a campaign each keep their entries in such a file. The file is optional: if it is missing,
damaged or not writable, the directories are read again.
"""

from __future__ import annotations

import os
import stat
import time
import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, Generic, NamedTuple, TypeVar

from pydantic import TypeAdapter

from rashomon.common.files import PACKAGE_DIRECTORY, write_atomically

_READERS = ("common/*.py", "harness/*.py", "harness/report/*.py", "harness/diagnosis/consistency.py", "home/*.py")
_SETTLE_SECONDS = 2.0
"""A directory that changed this recently is read again by the next scan, because file times can be this coarse."""

_Entry = TypeVar("_Entry")


class FoundDirectory(NamedTuple):
    path: str
    main_file: str
    signature: str
    """Identifies the state of the directory. Empty if an entry must not be reused."""


@dataclass(frozen=True)
class CachedEntry(Generic[_Entry]):
    path: str
    signature: str
    entry: _Entry

    def is_current(self, directory: FoundDirectory) -> bool:
        return bool(self.signature) and self.signature == directory.signature


@dataclass(frozen=True)
class _CacheFile(Generic[_Entry]):
    format: int
    entries: list[CachedEntry[_Entry]]


@dataclass(frozen=True)
class DirectoryCache(Generic[_Entry]):
    """A file with an entry for each directory."""

    file: Path
    entry_type: type[_Entry]

    def load(self) -> dict[str, CachedEntry[_Entry]]:
        """Return the saved entries by path. They may be outdated, or come from someone else, unless they are current."""
        with suppress(OSError, ValueError):
            if stat.S_ISREG(self.file.lstat().st_mode):
                content = self._adapter.validate_json(self.file.read_bytes())
                if content.format == self._format:
                    return {cached.path: cached for cached in content.entries}
        return {}

    def save(self, entries: Iterable[CachedEntry[_Entry]]) -> None:
        # JSON cannot hold every file name.
        reusable = [cached for cached in entries if cached.signature and cached.path.isprintable()]
        with suppress(OSError, ValueError):
            write_atomically(self.file, self._adapter.dump_json(_CacheFile(self._format, reusable)).decode())

    @cached_property
    def _adapter(self) -> TypeAdapter[_CacheFile[_Entry]]:
        content: Any = _CacheFile
        return TypeAdapter(content[self.entry_type])

    @cached_property
    def _format(self) -> int:
        """A checksum of the code that produces entries, so that an upgrade discards the cache of the old version."""
        files = [file for pattern in _READERS for file in sorted(PACKAGE_DIRECTORY.glob(pattern))]
        return zlib.crc32(b"".join(file.read_bytes() for file in files))


def find_directories(parent: str, main_files: Sequence[str], depth: int, prefix: str = "") -> Iterator[FoundDirectory]:
    """Yield the directories below `parent` that contain one of the `main_files`, without following links."""
    try:
        with os.scandir(parent) as children:
            directories = [child for child in children if child.name[0] != "." and child.is_dir(follow_symlinks=False)]
    except OSError:
        return
    for directory in directories:
        if found := _identify(directory, prefix + directory.name, main_files):
            yield found
        elif depth > 1:
            yield from find_directories(directory.path, main_files, depth - 1, f"{prefix}{directory.name}/")


def _identify(directory: os.DirEntry[str], path: str, main_files: Sequence[str]) -> FoundDirectory | None:
    for name in main_files:
        try:
            states = os.lstat(f"{directory.path}/{name}"), directory.stat()
        except FileNotFoundError:
            continue
        except OSError:  # list the directory, so that a page can say why it is unreadable
            return FoundDirectory(path, name, "")
        # Copying changes the inode and the ctime, so the cache of somebody else's results never matches.
        signature = " ".join(
            f"{state.st_ino}:{state.st_size}:{state.st_mtime_ns}:{state.st_ctime_ns}" for state in states
        )
        is_settled = all(abs(time.time() - state.st_mtime) > _SETTLE_SECONDS for state in states)
        return FoundDirectory(path, name, signature if is_settled else "")
    return None
