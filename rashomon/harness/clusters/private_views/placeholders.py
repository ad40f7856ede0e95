"""Finds the directories that a project provides for data, and that contain only placeholders such as `.gitkeep`."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from itertools import islice
from pathlib import Path

_MAX_DIRECTORIES = 500
"""The number of directories to examine, nearest to the project first."""


def empty_directories(project: Path, hidden: Collection[Path], spared: Path) -> Iterator[Path]:
    """Yield the outermost directories of a project that have only placeholders and `hidden` paths, except for `spared`."""
    pending = [project]
    for parent in islice(pending, _MAX_DIRECTORIES):  # the list grows
        for directory in _entries(parent):
            if directory.name.startswith(".git") or directory in hidden or directory == spared:
                continue
            if not _is_own_directory(directory):
                continue
            if not spared.is_relative_to(directory) and _is_empty(directory, hidden):
                yield directory
            else:
                pending.append(directory)


def is_untouched_placeholder(copy: Path, real: Path) -> bool:
    """Return whether an entry of a view is the unchanged copy of a placeholder."""
    return _is_placeholder(real) and copy.is_file() and copy.lstat().st_mtime_ns == real.lstat().st_mtime_ns


def _is_empty(directory: Path, hidden: Collection[Path]) -> bool:
    return all(
        entry in hidden or _is_placeholder(entry) or (_is_own_directory(entry) and _is_empty(entry, hidden))
        for entry in _entries(directory)
    )


def _is_placeholder(path: Path) -> bool:
    if path.is_symlink() or not path.is_file() or not os.access(path, os.R_OK):
        return False
    return path.name == ".gitignore" or not path.stat().st_size


def _is_own_directory(path: Path) -> bool:
    if path.is_symlink() or not path.is_dir():
        return False
    return os.access(path, os.R_OK | os.W_OK | os.X_OK) and not path.is_mount()


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir())
    except OSError:
        return []
