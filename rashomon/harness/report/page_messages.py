"""Prepares the section of a report that tells what happened inside the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from rashomon.harness.checkers.result import Finding
from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.narration.narrator import VIOLATION_PREFIX
from rashomon.harness.report.narration.story import Story, story_of_finding
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.sequence_diagram import Diagram, lay_out

_TIME_COLUMN_WIDTH = 8
"""The width of the time at the beginning of a line of `story.txt`."""


def finding_diagrams(findings: Sequence[Finding], faults: Sequence[RecordedInjection]) -> list[Diagram | None]:
    """Return the diagram of the messages behind each finding, or None for a finding without such messages."""
    stories = (story_of_finding(finding, faults) for finding in findings)
    return [lay_out(story) if story else None for story in stories]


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
