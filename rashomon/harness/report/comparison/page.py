"""Aligns two runs on one time axis, and finds the event at which they diverge.

    0.100  client sends to n1: write x 1          0.100  client sends to n1: write x 1
                                                  0.102  n1 -> n2 n3: accept
    0.102  n1 replies: ok                         0.103  n1 replies: ok
    0.200  n1 is killed                           0.200  n1 is killed
    1.040  n2 becomes primary                     1.190  n2 becomes leader              <- the runs diverge here
    2.000  n2 replies: null                       2.003  n2 replies: 1

Two protocols exchange different messages from the start, so only the outcomes of client operations are compared (see
`run.py`). The runs diverge at the first outcome that differs. If the replica that served this operation had
just taken over as leader, they diverge at that failover, because one run lost data there and the other did not.

The concurrent clients of real runs get different outcomes from timing alone, so their operations are not compared. Such runs
are compared by their verdicts and figures, followed by their faults, new leaders and violations.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.report.comparison.run import (
    ComparedOperation,
    ComparedRun,
    OutcomeComparison,
    column_titles,
    compare_outcomes,
    different_settings,
)
from rashomon.harness.report.index import report_link
from rashomon.harness.report.narration.narrator import Line, Narrator
from rashomon.harness.report.render import policy, render, style
from rashomon.harness.report.text import plain_text

_MAX_EVENTS = 300
"""A run with at most this many events is shown in full."""
_CONTEXT_EVENTS = 20
"""The number of events that a longer run shows before and after its first difference."""
_MAX_LANDMARKS = 200
"""The maximum number of faults and leader changes that a longer run shows in addition."""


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


@dataclass(frozen=True)
class RunComparison:
    """Everything that the terminal and the page show about two runs, apart from their verdicts."""

    titles: tuple[str, str]
    rows: list[ComparedStep]
    outcomes: OutcomeComparison
    differing_events: tuple[Line | None, Line | None]
    """For each run, the event that shows the first difference."""
    divergence: int | None
    """The index of the row at which the runs diverge, or None if no difference was found."""
    notes: list[str]
    """Sentences that a reader needs in order not to misread the comparison."""
    has_figures: bool
    """Whether the comparison begins with verdicts and figures. A simulated script has too few operations for a rate."""


def compare_runs(runs: tuple[ComparedRun, ComparedRun]) -> RunComparison:
    """Compare the outcomes of two runs, and align their events."""
    marks: list[Line | None] = [None, None]
    if any(run.is_real and run.is_randomized for run in runs):
        outcomes = OutcomeComparison("unrelated", "Single operations are not compared, because they depend on timing.")
        events = [_landmarks(run) for run in runs]
        marks = [run.violation for run in runs]
    else:
        outcomes = _compare_outcomes(runs)
        events = [list(run.events) for run in runs]
    if outcomes.difference is not None:
        at_reply = outcomes.kind == "different outcomes"
        marks = [
            _find_event(run, operation, at_reply) for run, operation in zip(runs, outcomes.difference, strict=True)
        ]
    first, second = map(_excerpt, events, marks)
    rows = _interleave(first, second) if outcomes.kind == "unrelated" else align(first, second)
    return RunComparison(
        titles=column_titles(runs),
        rows=rows,
        outcomes=outcomes,
        differing_events=(marks[0], marks[1]),
        divergence=outcomes.difference and _find_divergence(rows, marks, outcomes),
        notes=_notes(runs, outcomes),
        has_figures=any(run.is_real or run.is_randomized for run in runs),
    )


def _landmarks(run: ComparedRun) -> list[Line]:
    lines = [line for line in run.events if line.kind in ("fault", "role")]
    return sorted(filter(None, [*lines, run.violation]), key=lambda line: line.time_ns)


def _compare_outcomes(runs: tuple[ComparedRun, ComparedRun]) -> OutcomeComparison:
    """Compare the outcomes, unless the runs could have operations in common only by coincidence."""
    causes = [f"{setting}s" for setting in different_settings(runs) if setting in ("workload", "seed")]
    if causes and all(run.is_randomized for run in runs):
        sentence = f"The operations come from different {' and '.join(causes)}, so their outcomes cannot be compared."
        return OutcomeComparison("unrelated", sentence)
    return compare_outcomes(runs[0].operations, runs[1].operations)


def _find_event(run: ComparedRun, operation: ComparedOperation, at_reply: bool) -> Line | None:
    """Return the event that shows the outcome of an operation, or its request if there was no reply or `at_reply` is false."""
    (displayed, invocation, completion), narrator = operation, Narrator(detailed=False)
    during = [line for line in run.events if displayed.call <= line.time_ns <= (displayed.returned or 0)]
    if not during:  # the operation never reached a replica
        return None
    reply = narrator.reply(0, str(completion.get("replica")), displayed.process, invocation, completion)
    replies = [line for line in during if at_reply and line.text == plain_text(reply.text)]
    request = narrator.request(0, str(invocation.get("replica")), displayed.process, invocation)
    requests = [line for line in during if line.text == plain_text(request.text)]
    # If a replica was down, the trace contains no request to it.
    return replies[-1] if replies else (requests or during)[0]


def _excerpt(events: Sequence[Line], mark: Line | None) -> Sequence[Line]:
    """Reduce a long run to its faults, its leader changes, and the events around `mark` or at the start."""
    if len(events) <= _MAX_EVENTS:
        return events
    center = 0 if mark is None else events.index(mark)
    landmarks = [index for index, line in enumerate(events) if line.kind in ("fault", "role")]
    kept = {
        *sorted(landmarks, key=lambda index: abs(index - center))[:_MAX_LANDMARKS],
        *range(center - _CONTEXT_EVENTS, center + _CONTEXT_EVENTS + 1),
    }
    excerpt: list[Line] = []
    for is_kept, indexes in groupby(range(len(events)), kept.__contains__):
        lines = [events[index] for index in indexes]
        omission = Line(lines[0].time_ns, "note", f"({len(lines):,} events are omitted)")
        excerpt += lines if is_kept or len(lines) == 1 else [omission]
    return excerpt


def align(first: Sequence[Line], second: Sequence[Line]) -> list[ComparedStep]:
    """Align the events of two runs in rows. Matching events share a row, and every other event gets a separate row."""
    rows: list[ComparedStep] = []
    matcher = SequenceMatcher(None, list(map(_matching_key, first)), list(map(_matching_key, second)), False)
    for operation, from_first, to_first, from_second, to_second in matcher.get_opcodes():
        left, right = first[from_first:to_first], second[from_second:to_second]
        rows += map(ComparedStep, left, right) if operation == "equal" else _interleave(left, right)
    return rows


def _interleave(first: Sequence[Line], second: Sequence[Line]) -> list[ComparedStep]:
    """Give each event a separate row, in the order of time."""
    rows = [*(ComparedStep(line, None) for line in first), *(ComparedStep(None, line) for line in second)]
    return sorted(rows, key=lambda row: row.time_ns)


def _matching_key(line: Line) -> tuple[str, str]:
    """Return the key by which events of two runs are matched. It ignores a reply's content and a new leader's name."""
    if line.kind == "reply":
        return line.kind, line.replica
    return line.kind, "" if line.kind in ("role", "note") else line.text


def _find_divergence(
    rows: Sequence[ComparedStep], marks: Sequence[Line | None], outcomes: OutcomeComparison
) -> int | None:
    """Return the index of the first row that contains one of `marks`, or of the failover that led to it.

    A failover counts only if both runs returned a result, and the new leader had not replied to any client before.
    """
    marked = (
        (index, side)
        for index, row in enumerate(rows)
        for side, event in enumerate(row)
        if event and event is marks[side]
    )
    index, side = next(marked, (None, 0))
    if index is None or outcomes.difference is None or outcomes.kind != "different outcomes":
        return index
    if any(operation.displayed.outcome != "ok" for operation in outcomes.difference):
        return index
    replica = outcomes.difference[side].displayed.replica
    for earlier in reversed(range(index)):
        event = rows[earlier][side]
        if event is None:
            continue
        if event.kind == "role" and event.replica == replica:
            return earlier
        if event.kind in ("role", "note") or (event.kind == "reply" and event.replica == replica):
            break
    return index


def _notes(runs: tuple[ComparedRun, ComparedRun], outcomes: OutcomeComparison) -> list[str]:
    notes = []
    if settings := different_settings(runs):
        differences = (f"{name} ({runs[0].settings[name]} versus {runs[1].settings[name]})" for name in settings)
        notes.append(f"The runs have different settings: {', '.join(differences)}.")
    if outcomes.kind == "different outcomes":
        if all(run.verdict == "valid" for run in runs):
            notes.append("Both runs are valid, so this difference is not a violation.")
        if any(run.is_randomized for run in runs):
            notes.append("Operations of concurrent clients can have different outcomes because of timing alone.")
    return notes


def comparison_page(title: str, runs: tuple[ComparedRun, ComparedRun], directory: Path) -> str:
    """Return the HTML page that shows two runs side by side. Its links to their reports are relative to `directory`.

    An empty `title` stands for the names of the runs.
    """
    return render(
        "compare.html",
        title=title or " and ".join(dict.fromkeys(run.name for run in runs)),
        runs=runs,
        links=[report_link(directory, compared.directory) for compared in runs],
        comparison=compare_runs(runs),
        style=style("base.css", "compare.css"),
        policy=policy(),
    )
