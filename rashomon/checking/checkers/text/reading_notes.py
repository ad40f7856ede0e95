"""Adds information from the history reader to a result: notes, and line numbers in place of missing times."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.describe import replace_whole_seconds
from rashomon.checking.history.formats.text import SECOND

ROUNDED_TIMES = "has_rounded_times"
"""The name of a statistic that is true if the times of the history look rounded."""


def add_reading_notes(result: CheckResult, notes: str, has_rounded_times: bool) -> None:
    """Add what the reader has noticed to the statistics of a result."""
    if has_rounded_times:
        result.statistics[ROUNDED_TIMES] = True
    if notes:
        result.statistics["read_as"] = notes


def name_positions(result: CheckResult, lines: Sequence[int] = ()) -> CheckResult:
    """Replace the times in a result with line or event numbers, for a history that has no timestamps.

    The reader assigns one artificial second to each event of such a history, and the checkers treat these as ordinary
    times. `lines` gives the line number of each event. Without it, events are identified by their index.
    """

    def number(position: int) -> int:
        return lines[position] if position < len(lines) else position

    def location(position: int) -> str:
        return f"{'line' if position < len(lines) else 'event'} {number(position)}"

    def rewrite(sentence: str) -> str:
        return replace_whole_seconds(sentence, location)

    def span(operation: dict[str, Any]) -> str:
        if "place" in operation:
            return str(operation["place"])
        end = "never" if operation["return"] is None else number(operation["return"] // SECOND)
        return f"{location(operation['call'] // SECOND)} - {end}"

    def rewrite_finding(finding: Finding) -> Finding:
        operations = [{**operation, "span": span(operation)} for operation in finding.operations]
        return replace(finding, sentence=rewrite(finding.sentence), operations=operations)

    return replace(
        result,
        sentence=rewrite(result.sentence),
        gone=rewrite(result.gone),
        findings=list(map(rewrite_finding, result.findings)),
        allowed=list(map(rewrite_finding, result.allowed)),
        statistics={**result.statistics, "has_times": False},
    )
