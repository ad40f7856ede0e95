"""Prepares the section of a report that shows what happened inside a simulated cluster."""

from __future__ import annotations

from itertools import groupby

from rashomon.harness.history.faults import RecordedInjection
from rashomon.harness.report.narration.narrator import VIOLATION_PREFIX
from rashomon.harness.report.run_directory import RunDirectory
from rashomon.harness.report.sequence_diagram import Diagram, read_diagram
from rashomon.harness.report.text import (
    as_dictionary,
    as_integer,
)

_TIME_COLUMN_WIDTH = 8
"""The width of the time at the beginning of a line of `story.txt`."""


def sequence_diagram(run: RunDirectory, faults: list[RecordedInjection]) -> Diagram | None:
    """Build the sequence diagram of the messages that precede the run's first finding.

    For a scenario, the diagram extends to the last finding, or to the end of the trace if there is no finding. Returns
    None for any other run without a finding, and for a run without a trace. Only simulated runs have a trace.
    """
    known = [finding.prefix_end for finding in run.results.findings if finding.prefix_end is not None]
    count = as_integer(run.spec.get("replicas")) or 0
    names = [f"n{number}" for number in range(1, min(count, 25) + 1)]
    system = as_dictionary(run.spec.get("system")).get("name")
    has_scenario = bool(run.spec.get("scenario"))
    if not known and not has_scenario:
        return None
    until_ns = max(known, default=None) if has_scenario else min(known)
    diagram = read_diagram(run.path, str(system), names, until_ns, faults)
    if diagram is not None and has_scenario:
        diagram.up_to = "last" if known else ""
    return diagram


def narrative(run: RunDirectory) -> list[str]:
    """Return the step-by-step description that `rashomon shrink` saved for this run. It is empty for other runs.

    Among steps with the same time, a violated invariant is moved to the end, because one of the other steps caused it.
    """
    try:
        lines = (run.path / "story.txt").read_text("utf-8", errors="replace").splitlines()
    except OSError:
        return []
    simultaneous = groupby(lines, key=lambda line: line[:_TIME_COLUMN_WIDTH])
    return [
        line for _, steps in simultaneous for line in sorted(steps, key=lambda line: f"  {VIOLATION_PREFIX}" in line)
    ]
