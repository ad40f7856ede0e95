"""Finds the run directories of a saved search."""

from __future__ import annotations

import re
from pathlib import Path

from rashomon.harness.report.run_directory import is_run_directory

KEPT_RUNS = "runs"
"""The subdirectory of a search with the copies of its findings' runs (see `search/analysis/kept_runs.py`)."""


def find_run(search_directory: Path, folder: str) -> Path | None:
    """Return the directory of a run, or else its copy in this search or in the search that `folder` names, or None.

    Only the last parts of `folder` count, because the results may have moved.
    """
    *_, search, _, name = re.split(r"[/\\]", f"//{folder}".replace("\0", ""))
    campaign = search_directory.parent
    for parent in (campaign, search_directory / KEPT_RUNS, campaign / search / KEPT_RUNS):
        if is_run_directory(path := parent / name) and path.resolve().is_relative_to(campaign.resolve()):
            return path
    return None
