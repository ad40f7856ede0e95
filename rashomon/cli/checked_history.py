"""Prepares the report of `rashomon check --html`. A history and its check are presented to `report_page` as a run."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rashomon.checking.checkers.result import CheckResult, worst
from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.formats.reader import HistoryReader
from rashomon.checking.history.operations import OperationCounts, count_operations
from rashomon.common.errors import BadInput
from rashomon.harness.report.page import MAX_OPERATIONS
from rashomon.harness.report.run_directory import CheckedFile, RunDirectory, read_run_directory
from rashomon.harness.report.text import plain_text
from rashomon.harness.run_result import RunResult

_READING_SHARE = 0.4
"""The part of a report's time that is spent on reading events. Drawing them takes the rest."""
_MIN_EVENTS = 5000
"""This many events are shown even if no time is left."""


def checked_run(directory: Path, checks: Sequence[CheckResult], command: str) -> RunDirectory:
    """Read a run directory, and replace its verdict and findings with those of `checks`. No file is changed."""
    run = read_run_directory(directory)
    results = _with_checks(run.results, checks)
    problems = [*run.problems, *_reading_notes(checks)]
    if results.verdict != run.results.verdict:
        problems.append(f"This check differs from the run's own verdict, which was {run.results.verdict}.")
        results = replace(results, kept=None, rests_on=None)
    checked = CheckedFile("history.jsonl", command, is_run=True)
    return replace(run, results=results, problems=problems, checked=checked)


def checked_file(
    reader: HistoryReader,
    name: str,
    checks: Sequence[CheckResult],
    command: str,
    max_operations: int = MAX_OPERATIONS,
    seconds: float = math.inf,
) -> RunDirectory:
    """Read the history of `reader` once more, for display together with the results of `checks`.

    Of a history with more than `max_operations`, only the events around the first finding are kept in memory.
    """
    results = _with_checks(RunResult(reader.file, case=name), checks)
    calls = [operation["call"] for finding in results.findings[:1] for operation in finding.operations]
    problems = _reading_notes(checks)
    middle_ns = min(calls, default=0)
    deadline = time.monotonic() + seconds * _READING_SHARE

    def timely_events(whole: bool) -> Iterator[Event]:
        for number, event in enumerate(reader.events_to_show(whole)):
            if number >= _MIN_EVENTS and time.monotonic() > deadline:
                problems.append("The timeline and the counts omit the end of the history: raise the time limit.")
                return
            yield event

    try:
        events, counts = _read_window(timely_events(whole=True), middle_ns, max_operations)
    except BadInput as error:  # the check tolerates a truncated last line, so the report must too
        problems.append(f"The timeline and the counts omit a part of the history: {plain_text(str(error))}")
        events = []
        counts = OperationCounts()
        with suppress(BadInput):
            events, counts = _read_window(timely_events(whole=False), middle_ns, max_operations)
    results = replace(results, operations=counts)
    checked = CheckedFile(
        name, command, reader.format, has_times=reader.has_times, lines=() if reader.has_times else reader.lines
    )
    return RunDirectory(reader.file, results, events=events, problems=problems, checked=checked)


def _with_checks(results: RunResult, checks: Sequence[CheckResult]) -> RunResult:
    # A valid check of transactions repeats the allowed anomalies as findings, but a report must not show them as violations.
    checks = [
        replace(check, findings=[finding for finding in check.findings if finding not in check.allowed])
        for check in checks
    ]
    verdict = worst(check.verdict for check in checks)
    decisive = next(check for check in checks if check.verdict == verdict)
    return replace(
        results,
        verdict=verdict,
        reason=decisive.sentence,
        gone=next((check.gone for check in checks if check.gone), None),
        checks=checks,
        findings_total=sum(len(check.findings) for check in checks),
    )


def _reading_notes(checks: Sequence[CheckResult]) -> list[str]:
    """Return the warnings of the checks, and their notes on how they interpreted the file."""
    return [
        f"{title}: {plain_text(check.statistics[name], 2000)}"
        for check in checks
        for name, title in (("warning", "Warning"), ("read_as", "How the file was read"))
        if check.statistics.get(name)
    ]


def _as_note(event: Event) -> Event:
    """Convert an event of Jepsen's nemesis to a note. It is not shown as a fault, because it has no measured effect."""
    words = [plain_text(event[field], 200) for field in ("f", "value") if event.get(field) is not None]
    return {"process": HARNESS, "time": event.get("time"), "value": f"nemesis: {' '.join(words)}"}


def _read_window(events: Iterable[Event], middle_ns: int, max_operations: int) -> tuple[list[Event], OperationCounts]:
    """Return the events around a time, and the counts of all operations.

    If events are omitted, the result starts and ends with a bare time, so that the timeline spans the whole history.
    """
    size = 2 * max_operations
    window: deque[Event] = deque(maxlen=size)
    total = first_ns = last_ns = 0

    def collected() -> Iterator[Event]:
        nonlocal total, first_ns, last_ns
        after_middle = 0
        for total, event in enumerate(events, 1):
            last_ns = event["time"]
            first_ns = last_ns if total == 1 else first_ns
            if len(window) < size or after_middle < max_operations:
                window.append(_as_note(event) if event["process"] == NEMESIS and "number" not in event else event)
                after_middle += last_ns >= middle_ns
            yield event

    counts = count_operations(collected())
    return (list(window) if total <= size else [{"time": first_ns}, *window, {"time": last_ns}]), counts
