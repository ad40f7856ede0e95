"""Aligns two runs on one time axis, and finds the event at which they diverge.

    0.100  client sends to n1: write x 1          0.100  client sends to n1: write x 1
                                                  0.102  n1 -> n2 n3: accept
    0.102  n1 replies: ok                         0.103  n1 replies: ok
    0.200  n1 is killed                           0.200  n1 is killed
    1.040  n2 becomes primary                     1.190  n2 becomes leader              <- the runs diverge here
    2.000  n2 replies: null                       2.003  n2 replies: 1

Two protocols exchange different messages from the start, so only replies to clients are compared. The runs diverge at
the first reply that differs. If the replica that sent this reply had earlier taken over as leader, they diverge at that
failover, because one run lost data there and the other did not.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from rashomon.harness.checkers.finding_text import first_line
from rashomon.harness.report.headline import headline, read_causes, why_lost
from rashomon.harness.report.narration.narrator import Line
from rashomon.harness.report.narration.overview import narrate_overview
from rashomon.harness.report.render import policy, render, style
from rashomon.harness.report.run_directory import read_run_directory
from rashomon.harness.report.sequence_diagram import find_protocol, read_steps
from rashomon.harness.report.summary import Summary, summarize
from rashomon.harness.report.text import as_dictionary

_MAX_EVENTS = 500


@dataclass(frozen=True)
class ComparedRun:
    """One of two runs that are shown side by side, with its verdict and its narrated events."""

    directory: Path
    case: str
    name: str
    """The name of the system, with its non-numeric options: `primary-backup(replication=async)`."""
    verdict: str
    headline: str
    reason: str
    events: Sequence[Line]
    """The first 500 narrated events of the run."""


class ComparedStep(NamedTuple):
    """One row of a comparison: the matching events of two runs. A side is None if that run has no matching event."""

    first: Line | None
    second: Line | None

    @property
    def events(self) -> tuple[Line, ...]:
        return tuple(event for event in self if event is not None)

    @property
    def time_ns(self) -> int:
        return min(event.time_ns for event in self.events)

    @property
    def has_different_replies(self) -> bool:
        """Whether both events are replies to a client, and the replies differ."""
        first, second = self
        return first is not None and second is not None and first.kind == "reply" and first.text != second.text


def read_compared_run(directory: Path) -> ComparedRun:
    """Read a run directory for a comparison. Raises `BadInput` if the directory contains symbolic links."""
    run = read_run_directory(directory)
    summary = summarize(run.results)
    causes = read_causes(run)
    protocol = find_protocol(str(as_dictionary(run.spec.get("system")).get("name")))
    steps = read_steps(directory) or ()
    events = narrate_overview(steps, run.events, run.statuses, protocol)
    title = headline(summary, causes)
    return ComparedRun(
        directory=directory,
        case=summary.case,
        name=_system(summary.case, str(as_dictionary(run.spec.get("workload")).get("name"))),
        verdict=summary.verdict,
        headline=title,
        reason=summary.kept
        or (why_lost(causes.findings[0], steps) if causes.findings else "")
        or _reason(summary, title),
        events=events[:_MAX_EVENTS],
    )


def _reason(summary: Summary, title: str) -> str:
    """Return the first line of a run's reason, or its second line if the first is already shown as the title."""
    return first_line("\n".join(summary.reason_lines(title)))


def _system(case: str, workload: str) -> str:
    """Extract the system from the name of a case, and drop its numeric options: `primary-backup(replication=async)`."""
    return re.sub(r", \w+=[\d.]+|(?<=\()\w+=[\d.]+(, |(?=\)))", "", case.partition(f", {workload}")[0]).removesuffix(
        "()"
    )


def align(first: Sequence[Line], second: Sequence[Line]) -> list[ComparedStep]:
    """Align the events of two runs in rows. Matching events share a row, and every other event gets a separate row."""
    rows: list[ComparedStep] = []
    matcher = SequenceMatcher(
        None, [_matching_key(line) for line in first], [_matching_key(line) for line in second], False
    )
    for operation, from_first, to_first, from_second, to_second in matcher.get_opcodes():
        left, right = first[from_first:to_first], second[from_second:to_second]
        if operation == "equal":
            rows += map(ComparedStep, left, right)
        else:
            alone = [
                *(ComparedStep(line, None) for line in left),
                *(ComparedStep(None, line) for line in right),
            ]
            rows += sorted(alone, key=lambda row: row.time_ns)
    return rows


def _matching_key(line: Line) -> tuple[str, str]:
    """Return the key by which events of two runs are matched. It ignores a reply's content and a new leader's name."""
    if line.kind == "reply":
        return line.kind, line.replica
    return line.kind, "" if line.kind == "role" else line.text


def find_divergence(rows: Sequence[ComparedStep]) -> int | None:
    """Return the index of the row at which two runs diverge, or None if they do not.

    The runs diverge at the first pair of replies that differ. If the replying replica became the leader before that
    reply, they diverge at this leader change instead. If no replies differ, they diverge at the first request, reply,
    fault or leader change that only one run has.
    """
    differing = next((index for index, row in enumerate(rows) if row.has_different_replies), None)
    if differing is None:
        kinds = ("request", "reply", "fault", "role")
        return next((index for index, row in enumerate(rows) if None in row and row.events[0].kind in kinds), None)
    replier = rows[differing].events[0].replica
    takeovers = [
        index
        for index, row in enumerate(rows[:differing])
        if any(event.kind == "role" and event.replica == replier for event in row.events)
    ]
    return takeovers[-1] if takeovers else differing


def comparison_page(title: str, runs: tuple[ComparedRun, ComparedRun], directory: Path) -> str:
    """Return the HTML page that shows two runs side by side. Its links to their reports are relative to `directory`."""
    rows = align(runs[0].events, runs[1].events)
    return render(
        "compare.html",
        title=title,
        runs=runs,
        links=[_link(directory, compared.directory / "report.html") for compared in runs],
        rows=rows,
        divergence=find_divergence(rows),
        replies_differ=any(row.has_different_replies for row in rows),
        style=style("base.css", "compare.css"),
        policy=policy(),
    )


def _link(directory: Path, report: Path) -> str:
    """Return the relative URL of a report; empty if there is none."""
    return quote(Path(os.path.relpath(report.resolve(), directory.resolve())).as_posix()) if report.is_file() else ""
