"""Prepares the section of a report that tells what happened inside the cluster."""

from __future__ import annotations

from itertools import groupby

from rashomon.harness.report.narration.narrator import VIOLATION_PREFIX
from rashomon.harness.report.narration.story import Story
from rashomon.harness.report.run_directory import RunDirectory

_TIME_COLUMN_WIDTH = 8
"""The width of the time at the beginning of a line of `story.txt`."""


def narrative(run: RunDirectory, story: Story | None) -> list[str]:
    """Return the run's events as text: the steps that `rashomon shrink` saved, or else the story of a scenario.

    Among saved steps with the same time, a violated invariant is moved to the end, because one of the other steps caused
    it.
    """
    try:
        lines = (run.path / "story.txt").read_text("utf-8", errors="replace").splitlines()
    except OSError:
        rows = story.text_rows() if story is not None and story.is_whole_run else []
        return [f"{row.first.time_ns / 1e9:8.3f}  {story.text(row)}" for row in rows if story is not None]
    simultaneous = groupby(lines, key=lambda line: line[:_TIME_COLUMN_WIDTH])
    return [
        line for _, steps in simultaneous for line in sorted(steps, key=lambda line: f"  {VIOLATION_PREFIX}" in line)
    ]
