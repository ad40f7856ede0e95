"""Checks a history file whose last line has no line break, and may therefore have been truncated."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats import HistoryReader

NEEDS_WHOLE_HISTORY = "needs_whole_history"
"""The name of a statistic that is true if more operations could refute the violation, such as a read that finds the write."""
_EXPLAINED_BY_MISSING_ROWS = ("value from nowhere", "aborted read", "lost write")
"""The transaction anomalies that a missing write or read could explain. In contrast, more rows never remove a cycle."""
_LEVEL_STATISTICS = ("strongest", "broken", "undecided")


def check_truncated_file(reader: HistoryReader, check: Callable[[bool], CheckResult]) -> CheckResult:
    """Check a file that may be truncated. `check(True)` checks the whole file, and `check(False)` omits its last line.

    A violation counts only if it also occurs without the last line. A truncated table may lack any operation, because
    its rows can be in any order. So a violation in a table counts only if no missing operation could explain it.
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
