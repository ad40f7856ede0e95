"""Finds the run directories of a saved search."""

from __future__ import annotations

import re
from pathlib import Path

from rashomon.harness.report.run_directory import is_run_directory


def find_run(search_directory: Path, folder: str) -> Path | None:
    """Return the directory of a run, or None if it is gone. Only its name counts, because the results may have moved."""
    name = re.split(r"[/\\]", folder)[-1]
    path = search_directory.parent / name
    is_plain_name = name.strip(".") and "\0" not in name
    return path if is_plain_name and not path.is_symlink() and is_run_directory(path) else None
