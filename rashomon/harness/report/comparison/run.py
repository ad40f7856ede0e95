"""Reads a run for a comparison, names two runs so that a reader can tell them apart, and compares their outcomes."""

from __future__ import annotations

import math
import re
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice, zip_longest
from operator import attrgetter
from pathlib import Path
from typing import Literal, NamedTuple

from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import WORK_OVER, Event
from rashomon.checking.history.operations import TRANSACTION, grouped
from rashomon.checking.history.values import canonical, show_steps
from rashomon.harness.diagnosis.fault_timeline import read_notes
from rashomon.harness.report.headline import headline, read_shown_findings, why_lost
from rashomon.harness.report.narration.narrator import Fields, Line
from rashomon.harness.report.narration.overview import narrate_overview
from rashomon.harness.report.operations import DisplayedOperation, display_operation, pair_leniently
from rashomon.harness.report.page_data import performance_figures
from rashomon.harness.report.run_directory import DAMAGED_DATA, RunDirectory, read_run_directory
from rashomon.harness.report.summary import failover_time, for_display, longest_outage, reason_lines, system_name
from rashomon.harness.report.text import format_date, format_seconds, format_time, plain_text, shorten_with_length
from rashomon.harness.report.trace_file import find_protocol, stream_steps
from rashomon.harness.run_result import RunResult
from rashomon.node.describe import describe_operation

_MAX_STEPS = 100_000
_MAX_TRACED_OPERATIONS = 200
"""A run with more operations is shown without its messages, which could not be attributed to operations by eye."""
_MAX_NAMED_OPTIONS = 3


_MAX_TEXT = 120


# Finds the first operation at which the clients of two runs observed something different.
#
# Operations are paired by their process and their position in that process. Only the final outcome of an operation counts:
# `ok` with its result, `fail`, or unknown. Error messages, retries, timing and the replica that responded are ignored,
# because two protocols differ in all of these even if they give clients the same results.


class ComparedOperation(NamedTuple):
    """A completed operation. Its request and result are kept in full, because the displayed values may be shortened."""

    displayed: DisplayedOperation
    invocation: Event
    completion: Event

    @property
    def request(self) -> Hashable:
        return canonical([self.invocation.get(field) for field in ("f", "key", "value")])

    @property
    def outcome(self) -> Hashable:
        result = self.completion.get("result") if self.displayed.outcome == "ok" else None
        return self.displayed.outcome, canonical(result)

    def describe_request(self) -> str:
        operation = {field: self.invocation.get(field) for field in ("f", "key", "value")}
        if operation["f"] == TRANSACTION:
            return f"the transaction ({plain_text(show_steps(operation['value']), _MAX_TEXT)})"
        return plain_text(describe_operation(operation), _MAX_TEXT)

    def describe_outcome(self) -> str:
        """Return a phrase such as `returns 1` or `fails`."""
        displayed = self.displayed
        if displayed.outcome != "ok":
            return "fails" if displayed.outcome == "fail" else "has an unknown outcome"
        result = f"({displayed.value})" if displayed.f == TRANSACTION else displayed.result
        return "succeeds" if result is None else f"returns {shorten_with_length(result, _MAX_TEXT)}"


Pair = tuple[ComparedOperation, ComparedOperation]


@dataclass(frozen=True)
class OutcomeComparison:
    """The result of comparing the operations of two runs."""

    kind: Literal["same", "different outcomes", "different requests", "unrelated"]
    """`same` also applies if a run has additional operations. `unrelated` runs have no operation in common."""
    sentence: str
    difference: Pair | None = None
    """The first pair of operations with different outcomes or requests."""


def read_completed_operations(events: Sequence[Event]) -> list[ComparedOperation]:
    """Return the operations that have a recorded outcome. An operation that was pending when the history ended has none."""
    operations = [
        ComparedOperation(display_operation(invocation, completion), invocation, completion)
        for invocation, completion in pair_leniently(events)
        if completion
    ]
    return sorted(operations, key=lambda operation: operation.displayed.call)


def compare_outcomes(first: Sequence[ComparedOperation], second: Sequence[ComparedOperation]) -> OutcomeComparison:
    """Compare the outcomes of two runs, up to the first operation that only one of the runs has."""
    if not first or not second:
        empty = "Neither run has a" if not first and not second else f"The {'right' if first else 'left'} run has no"
        return OutcomeComparison("unrelated", f"{empty} completed operation, so there are no outcomes to compare.")
    shared, mismatch = _pair_operations(first, second)
    if differing := next((pair for pair in shared if pair[0].outcome != pair[1].outcome), None):
        left, right = (operation.describe_outcome() for operation in differing)
        contrast = f"{left} on the left, but {right} on the right" if left != right else "returns different values"
        sentence = f"First difference: {differing[0].describe_request()} {contrast}."
        return OutcomeComparison("different outcomes", sentence, differing)
    if not shared:
        sentence = "The clients sent different operations from the start, so the outcomes cannot be compared."
        return OutcomeComparison("unrelated", sentence)
    same = _describe_same(len(shared), is_complete=len(shared) == len(first) == len(second))
    if mismatch is not None:
        left, right = (operation.describe_request() for operation in mismatch)
        sentence = (
            f"{same} Then a client sends {left} on the left, but {right} on the right, "
            "so later outcomes are not compared."
        )
        return OutcomeComparison("different requests", sentence, mismatch)
    if len(shared) < max(len(first), len(second)):
        same += (
            " The rest are not compared, because the runs completed different operations: "
            f"{len(first):,} in all on the left, and {len(second):,} on the right."
        )
    return OutcomeComparison("same", same)


def _describe_same(count: int, is_complete: bool) -> str:
    if count == 1:
        return f"The {'only' if is_complete else 'first'} operation has the same outcome in both runs."
    return f"{'All' if is_complete else 'The first'} {count:,} operations have the same outcomes in both runs."


def _pair_operations(
    first: Sequence[ComparedOperation], second: Sequence[ComparedOperation]
) -> tuple[list[Pair], Pair | None]:
    """Return the pairs of equal requests that precede every unmatched operation, and the first pair of different requests.

    An unmatched operation can change the results of all later operations, so these say nothing about the systems.
    """
    left_by_process, right_by_process = (grouped(run, attrgetter("displayed.process")) for run in (first, second))
    equal: list[Pair] = []
    different: list[Pair] = []
    left_end = right_end = math.inf
    for process in left_by_process | right_by_process:
        for left, right in zip_longest(left_by_process[process], right_by_process[process]):
            if left and right and left.request == right.request:
                equal.append((left, right))
                continue
            left_end = min(left_end, left.displayed.call) if left else left_end
            right_end = min(right_end, right.displayed.call) if right else right_end
            if left and right:
                different.append((left, right))
            break
    shared = [
        (left, right) for left, right in equal if left.displayed.call < left_end and right.displayed.call < right_end
    ]
    mismatches = (
        (left, right)
        for left, right in different
        if left.displayed.call == left_end or right.displayed.call == right_end
    )
    return sorted(shared, key=lambda pair: min(operation.displayed.returned or 0 for operation in pair)), next(
        mismatches, None
    )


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
    operations: Sequence[ComparedOperation]
    options: Mapping[str, str]
    """All options of the system, formatted for display."""
    settings: Mapping[str, str]
    """The other settings that can distinguish two runs, such as the workload and the seed. Unknown settings are left out."""
    is_randomized: bool
    """Whether the operations were generated from the seed, and not listed in a scenario."""
    is_real: bool
    """Whether the run had real replicas, whose timing does not repeat."""
    figures: Mapping[str, str]
    """The rates, latencies and outages of the workload, formatted for display."""
    violation: Line | None
    """The worst finding, at the time at which its proof ends."""
    started: str
    warnings: Sequence[str]
    """One sentence for each reason why the events are incomplete."""


def read_compared_run(directory: Path) -> ComparedRun:
    """Read a run directory for a comparison. Raises `BadInput` if the directory contains symbolic links."""
    run = read_run_directory(directory)
    result = for_display(run.results)
    shown = read_shown_findings(run)
    system = run.results.system
    warnings = list(run.problems)
    if result.interrupted:
        warnings.append("The run was interrupted.")
    operations = read_completed_operations(run.events)
    shows_messages = len(operations) <= _MAX_TRACED_OPERATIONS and not run.has_servers
    steps = list(islice(stream_steps(directory), _MAX_STEPS)) if shows_messages else []
    if steps and steps[0]["time"] > 0:
        warnings.append("Messages between replicas are not shown, because the start of the trace was not kept.")
        steps = []
    worst = next(iter(shown.findings), None)
    try:
        events = _narrate(run, steps, warnings)
        why = why_lost(worst, steps) if worst else ""
    except DAMAGED_DATA:
        warnings.append("The events cannot be shown, because the history or the trace is damaged.")
        events = []
        why = ""
    title = result.headline or headline(result, shown).text
    work_ended = next((note.time for note in read_notes(run.events) if note.text == WORK_OVER), shown.end)
    figures = performance_figures((operation.displayed for operation in operations), 0, work_ended)
    figures["Longest outage"] = format_seconds(longest_outage(result))
    figures["Failover"] = failover_time(result) or "–"
    return ComparedRun(
        directory=directory,
        case=result.case,
        name=_without_numeric_options(system_name(result)),
        verdict=result.verdict,
        headline=title,
        reason=(result.kept and plain_text(result.kept.sentence, 2000))
        or why
        or first_line("\n".join(reason_lines(result, title))),
        events=events,
        operations=operations,
        options={plain_text(option): plain_text(value) for option, value in system.options.items()},
        settings=_settings(run.results),
        is_randomized=bool(run.spec) and not run.spec.get("scenario"),
        is_real=bool(run.spec) and not system.cluster_kind(result.cluster).is_simulated,
        figures=figures,
        violation=Line(worst.ended, "violation", f"{worst.lines.label}: {worst.lines.headline}") if worst else None,
        started=format_date(result.started),
        warnings=warnings,
    )


def _settings(result: RunResult) -> dict[str, str]:
    settings = {
        "workload": result.workload.name,
        "faults": result.nemesis,
        "cluster": result.cluster,
        "replicas": result.replicas,
        "seed": result.seed,
        "campaign": result.campaign,
    }
    return {name: plain_text(value, 200) for name, value in settings.items() if value not in (None, "")}


def _narrate(run: RunDirectory, steps: Sequence[Fields], warnings: list[str]) -> list[Line]:
    """Describe the whole run: from its trace as far as that reaches, and from its history after that."""
    protocol = find_protocol(run.results.system.name)
    lines = narrate_overview((), run.events, run.statuses, protocol)
    if steps:
        end_ns = steps[-1]["time"]
        later = [line for line in lines if line.time_ns > end_ns]
        if any(line.kind == "request" for line in later):
            warnings.append(f"The trace ends at {format_time(end_ns)}, so later messages and retries are not shown.")
        traced = narrate_overview(steps, run.events, run.statuses, protocol)
        lines = [*(line for line in traced if line.time_ns <= end_ns), *later]
    return [line._replace(text=plain_text(line.text)) for line in lines]


def _without_numeric_options(system: str) -> str:
    return re.sub(r", \w+=[\d.]+(?=[,)])|(?<=\()\w+=[\d.]+(, |(?=\)))", "", system).removesuffix("()")


def different_settings(runs: tuple[ComparedRun, ComparedRun]) -> list[str]:
    """Return the names of the settings in which two runs differ, apart from their systems."""
    return [setting for setting, value in runs[0].settings.items() if value != runs[1].settings.get(setting, value)]


def column_titles(runs: tuple[ComparedRun, ComparedRun]) -> tuple[str, str]:
    """Return a short title for each run. Runs with the same name are distinguished by the first thing that differs."""
    first, second = runs
    if first.name != second.name:
        return first.name, second.name
    options = [option for option, value in first.options.items() if value != second.options.get(option, value)]
    settings = different_settings(runs)

    def title(run: ComparedRun) -> str:
        if options:
            values = ", ".join(f"{option}={run.options[option]}" for option in options[:_MAX_NAMED_OPTIONS])
            return f"{run.name[:-1]}, {values})" if run.name.endswith(")") else f"{run.name}({values})"
        if settings:
            return f"{run.name}, {settings[0]}: {run.settings[settings[0]]}"
        return f"{run.name}, {run.started if first.started != second.started else plain_text(run.directory.name)}"

    return title(first), title(second)
