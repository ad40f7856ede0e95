"""Checks a history file whose last line has no line break, and may therefore have been truncated."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from rashomon.harness.checkers.result import NEEDS_WHOLE_HISTORY, CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats import HistoryReader

_EXPLAINED_BY_MISSING_ROWS = ("value from nowhere", "aborted read", "lost write")
"""The transaction anomalies that could be caused by a write or read that is missing from the file.

Dependency cycles are not listed, because adding transactions never removes a cycle.
"""
_LEVEL_STATISTICS = ("strongest", "broken", "undecided")


def check_truncated_file(reader: HistoryReader, check: Callable[[bool], CheckResult]) -> CheckResult:
    """Check a file that may be truncated. `check(True)` checks the whole file, and `check(False)` omits its last line.

    Unless the last line is recognizably complete, a violation counts only if it also occurs without that line.

    A file with one row per operation, such as a CSV file, can list its rows in any order, so truncation may have
    removed any operation. A violation in such a file counts only if no missing operation could explain it.
    """
    whole = None
    with suppress(BadInput):  # raised again below, unless the last line caused it
        whole = check(True)
    if whole is not None and (whole.verdict != "violation" or reader.is_complete):
        return whole
    rest = check(False)
    notice = f"the last line of {reader.path} has no line break, so the file may be truncated"
    is_proved = reader.has_all_rows or not reader.has_intervals or _survives_more_rows(rest)
    if rest.verdict == "violation" and is_proved and not rest.statistics.get(NEEDS_WHOLE_HISTORY):
        return rest
    if whole is None and rest.verdict != "violation":
        rest.statistics.setdefault("warning", f"{notice}: that line was ignored")
        return rest
    sentence = f"{notice}, and missing operations could explain the violation: add a line break if the file is complete"
    statistics = {name: value for name, value in rest.statistics.items() if name not in _LEVEL_STATISTICS}
    return CheckResult(rest.checker, "unknown", sentence, statistics=statistics)


def _survives_more_rows(result: CheckResult) -> bool:
    return result.checker == "isolation" and any(
        finding.anomaly not in _EXPLAINED_BY_MISSING_ROWS for finding in result.findings
    )
