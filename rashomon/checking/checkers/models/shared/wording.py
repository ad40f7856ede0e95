"""Builds the text of a finding: a headline that says what happened, followed by one fact per line."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from rashomon.checking.checkers.text.describe import called, did, doubt_failures, returned, via, what, who
from rashomon.checking.history.operations import HistoryOperation, in_call_order


def format_finding(headline: str, *facts: str) -> str:
    """Join the headline and the facts into the text of a finding. Empty facts are skipped."""
    return "\n".join([headline, *filter(None, facts)])


def during(operation: HistoryOperation) -> str:
    """Format the interval of an operation: `between 1.000 s and 2.000 s`, or `at 1.000 s, with unknown outcome`."""
    if operation.return_ns is None:
        return f"at {called(operation)}, with unknown outcome"
    return f"between {called(operation)} and {returned(operation)}"


def fact(operation: HistoryOperation, describe: Callable[[HistoryOperation], str] = did) -> str:
    """Describe an operation in one line: `p2 read 7 (n1) between 1.000 s and 2.000 s.`"""
    return f"{describe(operation)} {during(operation)}."


def timeline(operations: Iterable[HistoryOperation], describe: Callable[[HistoryOperation], str] = did) -> list[str]:
    """Describe each operation in one line, in the order of invocation. Duplicates are listed once."""
    return [fact(operation, describe) for operation in in_call_order(set(operations))]


def in_order(*facts: tuple[HistoryOperation, str]) -> list[str]:
    """Sort lines by the invocation of the operation that each line describes."""
    return [line for _, line in sorted(facts, key=lambda entry: entry[0].began)]


def action(operation: HistoryOperation, verb_phrase: str) -> str:
    """Describe an operation in one line with the given words: `p2 did not find 7 (n1) between 1.000 s and 2.000 s.`"""
    return f"{who(operation)} {verb_phrase}{via(operation)} {during(operation)}."


def acknowledged(operation: HistoryOperation) -> str:
    """Say when an operation returned: `p1's write of 2 (n1) was acknowledged at 3.000 s.`"""
    return f"{what(operation)} was acknowledged at {returned(operation)}."


def invoked(operation: HistoryOperation) -> str:
    """Say when an operation was invoked: `p1's write of 2 (n1) began at 3.000 s.`"""
    return f"{what(operation)} began at {called(operation)}."


def how_often(count: int) -> str:
    return "once" if count == 1 else f"{count} times"


def failed_or_rejected(write: HistoryOperation) -> str:
    """Return the words after `had` for a write that failed, or whose result says that the system rejected it."""
    return "failed" if write.type == "fail" else "been rejected"


def failed_write_seen(headline: str, failed: HistoryOperation, *observations: str) -> str:
    """Return the text of a finding about a write that failed or was rejected, but whose value `observations` show."""
    if failed.type != "fail":
        rejection = f"{what(failed)} was rejected {during(failed)}, so it must not take effect."
        return format_finding(headline, rejection, *observations)
    failure = f"{what(failed)} began at {called(failed)} and failed, so it must not take effect."
    return format_finding(headline, failure, *observations, doubt_failures([failed]))
