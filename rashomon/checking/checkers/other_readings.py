"""Makes the verdict of a history `unknown` if a second way to read the history gives another verdict.

    recorded                                        second reading               decided by
    a read or a dequeue fails with `not found`      it returned null             --means
    a read returns `NOT_FOUND` or false             it returned null             --means
    a change returns `READONLY`                     it failed                    --means
    a read in a Jepsen history returns `nil`        its result is unknown        --nil-is-unknown
    a value is read before any write to its key     it is the initial value      --initial
    most operations share one instant with others   the times were rounded
    the last reads have no mark                     they are not final

The wording of a result only selects the readings that are tried. The check of each reading decides. `--literal` chooses the
recorded reading.
"""

from __future__ import annotations

import json
import math
import shlex
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import filterfalse
from typing import Any

from msgspec import structs

from rashomon.checking.checkers.models.shared.convergence import PRESUMES_FINAL_READS
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.text.reading_notes import ROUNDED_TIMES
from rashomon.checking.checkers.unrecorded import undecided
from rashomon.checking.checkers.written_values import NO_VALUE, written_value
from rashomon.checking.history.formats.jepsen import is_read_of_nil
from rashomon.checking.history.formats.results import (
    may_be_refusal,
    may_stand_for_null,
    says_not_found,
    says_unavailable,
    with_null_results,
)
from rashomon.checking.history.functions import READS, RETURNS_VALUE, TAKES_ELEMENT, UPDATES
from rashomon.checking.history.operations import FINAL, HistoryOperation, PairedOperations, calls_of, end_of, grouped
from rashomon.checking.history.values import canonical, show
from rashomon.common.errors import BadInput
from rashomon.common.text import counted

Meanings = Mapping[str, str]
"""What results and errors stand for, `null` or `fail`, by their text."""
_Check = Callable[[PairedOperations], CheckResult]
_MAX_MEANINGS = 4
_ROUNDED_TIMES = (
    "most operations begin and end at the same instant as others, so their order is unknown: if a spreadsheet has rounded the "
    "times, format these cells as numbers with all digits and save the table again, or add --literal if the times are exact"
)


def with_meanings(record: PairedOperations, meanings: Meanings) -> PairedOperations:
    """Return the history in which results and errors have the given meanings. Raises `BadInput` if one has no effect."""
    for pattern, meaning in meanings.items():
        if meaning not in ("null", "fail"):
            raise BadInput(f"--means: {meaning!r} is not a meaning: write TEXT=null or TEXT=fail")
        matching = {
            operation
            for operation in record.with_failed()
            if (meaning == "fail" or operation.f in RETURNS_VALUE) and _matches(operation, pattern)
        }
        if not matching:
            subject = "operation" if meaning == "fail" else "read, dequeue or pop"
            raise BadInput(f"--means: no {subject} has the result or error {pattern!r}: correct it, or remove it")
        record = with_null_results(record, matching) if meaning == "null" else _with_failures(record, matching)
    return record


def _with_failures(record: PairedOperations, failures: set[HistoryOperation]) -> PairedOperations:
    failed = [structs.replace(other, type="fail", result=None) for other in record.operations if other in failures]
    operations = [other for other in record.operations if other not in failures]
    return replace(record, operations=operations, failed=[*record.failed, *failed])


def _text(operation: HistoryOperation) -> str:
    """Return the result or the error of an operation, as `--means` names it."""
    if operation.type != "ok":
        return operation.error or ""
    return operation.result if isinstance(operation.result, str) else show(operation.result)


def _matches(operation: HistoryOperation, pattern: str) -> bool:
    if operation.type == "info" and not operation.error:  # there was no response
        return False
    text = _text(operation)
    return text == pattern or ("*" in pattern and fnmatchcase(text, pattern))


def _option(text: str, meaning: str) -> str:
    return f"--means {shlex.quote(f'{text}={meaning}')}"


def _nothing_found(f: str) -> str:
    return "a missing key" if f in READS else "an empty queue or stack"


def _in_proofs(result: CheckResult, operations: Iterable[HistoryOperation]) -> list[HistoryOperation]:
    indexes = {shown["index"] for finding in result.findings for shown in finding.operations}
    return [operation for operation in operations if operation.index in indexes]


def doubt_failures(result: CheckResult, record: PairedOperations, check: _Check, meanings: Meanings) -> CheckResult:
    """Reconsider `valid`, since reads or dequeues that ended with an error may have found nothing."""
    failures = [
        failure for failure in _may_have_found_nothing(record) if not any(_matches(failure, text) for text in meanings)
    ]
    if not failures or (other := check(with_null_results(record, set(failures)))).verdict != "violation":
        return result
    first = (_in_proofs(other, failures) or failures)[0]
    error = f"with the error {show(first.error)}" if _error_of(first) else "without an error"
    return undecided(
        result,
        f"the history has a violation if a {first.f} that failed {error} stands for {_nothing_found(first.f)}: add "
        f"{_option(_text(first), 'null')} if it does, or --literal if not",
    )


def _may_have_found_nothing(record: PairedOperations) -> list[HistoryOperation]:
    failures = [failure for failure in record.failed if failure.ended is not None]
    failures += [other for other in record.operations if other.type == "info" and _error_of(other)]
    failures = calls_of(failures, *RETURNS_VALUE)
    # A client that has returned null for a missing key needs no error to say the same.
    returns_null = bool(failures) and any(
        read.f in READS and read.type == "ok" and read.result is None for read in record.operations
    )

    def is_doubtful(failure: HistoryOperation) -> bool:
        error = _error_of(failure)
        may_be_other_word = failure.f in TAKES_ELEMENT or bool(error and not returns_null)
        return says_not_found(error) or (may_be_other_word and not says_unavailable(error))

    return list(filter(is_doubtful, failures))


def _error_of(failure: HistoryOperation) -> str:
    """Return the error of an operation. A line of Jepsen's log has the value `nil` in its place if there is none."""
    return "" if failure.error in (None, "nil") else str(failure.error)


def doubt_results(result: CheckResult, record: PairedOperations, check: _Check) -> CheckResult:
    """Reconsider a violation, since unusual results may stand for null or for a rejection."""
    unusual = _unusual_results(record)
    if not unusual:
        return result
    other = result if result.findings else check(record)
    questions: list[str] = []
    options: list[str] = []
    while other.verdict == "violation" and len(options) < _MAX_MEANINGS and (suspects := _in_proofs(other, unusual)):
        suspect = max(suspects, key=lambda operation: (operation.f in RETURNS_VALUE, operation.began))
        is_read = suspect.f in RETURNS_VALUE
        alike = {other for other in unusual if other.result == suspect.result and (other.f in RETURNS_VALUE) == is_read}
        record = with_null_results(record, alike) if is_read else _with_failures(record, alike)
        unusual = [operation for operation in unusual if operation not in alike]
        meaning = f"stands for {_nothing_found(suspect.f)}" if is_read else f"means that the {suspect.f} was rejected"
        questions.append(f"the result {show(suspect.result)} {meaning}")
        options.append(_option(_text(suspect), "null" if is_read else "fail"))
        other = check(record)
    if other.verdict == "violation":
        return result
    return undecided(
        result,
        f"the history has no violation if {' and '.join(questions)}: add {' '.join(options)} if so, or --literal if not",
    )


def _unusual_results(record: PairedOperations) -> list[HistoryOperation]:
    """Return the reads whose result may stand for null, and the changes whose result may be a rejection."""
    unusual = [
        operation
        for operation in record.operations
        if operation.result is not None
        and (
            may_stand_for_null(operation.result)
            or operation.result is False
            or (operation.f in TAKES_ELEMENT and not operation.result)
            if operation.f in RETURNS_VALUE
            else operation.f in UPDATES and operation.result != operation.value and may_be_refusal(operation.result)
        )
    ]
    changes = [other for other in record.with_failed() if other.f not in RETURNS_VALUE] if unusual else []
    written = {canonical(change.value) for change in changes}
    appended = {change.value for change in calls_of(changes, "append") if type(change.value) is str} - {""}

    def is_data(result: Any) -> bool:
        return canonical(result) in written or any(part in str(result) for part in appended)

    return [operation for operation in unusual if operation.f in UPDATES or not is_data(operation.result)]


def without_nil_reads(record: PairedOperations) -> PairedOperations:
    return replace(record, operations=list(filterfalse(is_read_of_nil, record.operations)))


def doubt_nil_reads(result: CheckResult, record: PairedOperations, check: _Check) -> CheckResult:
    """Reconsider a violation of a register in a Jepsen history, since Knossos lets a read of `nil` match any value."""
    count = sum(map(is_read_of_nil, record.operations))
    if not count or check(without_nil_reads(record)).verdict == "violation":
        return result
    return undecided(
        result,
        f"the history has a violation only if nil in {counted(count, 'read')} means that the register was empty: add "
        "--literal if it does, or --nil-is-unknown if the result is unknown, as in Knossos",
    )


def doubt_initial_value(
    result: CheckResult, record: PairedOperations, check_from: Callable[[PairedOperations, Any], CheckResult]
) -> CheckResult:
    """Reconsider a violation, since the keys may not have started empty. `check_from` takes an initial value."""
    value_by_key = _values_before_writes(record)
    if not value_by_key:
        return result
    value = next(iter(value_by_key.values()))
    if check_from(record, value).verdict != "violation":
        return undecided(result, describe_initial_value(value))
    operations_by_value = grouped(record.operations, lambda operation: canonical(value_by_key.get(operation.key)))
    for operations in operations_by_value.values():
        if (
            check_from(replace(record, operations=operations), value_by_key.get(operations[0].key)).verdict
            == "violation"
        ):
            return result
    return undecided(result, describe_initial_values(value_by_key))


def describe_initial_value(value: Any) -> str:
    return (
        f"the history has no violation if every key starts with the value {show(value)}: add --initial "
        f"{shlex.quote(json.dumps(value))} if it does, or --literal if the keys start empty"
    )


def describe_initial_values(value_by_key: Mapping[str, Any]) -> str:
    return (
        f"the history has no violation if the keys start with the values {show(value_by_key)}: begin the history with "
        "writes of these values if they do, or add --literal if the keys start empty"
    )


def _values_before_writes(record: PairedOperations) -> dict[str, Any]:
    """Return for each key a value that was seen before the key was changed, and before any client tried to write it.

    A failed write explains its value better than an initial value does, unless that is a usual default such as 0.
    """
    changed_at_by_key: dict[str, float] = {}
    called_at_by_write: dict[tuple[str, Hashable], float] = {}
    for operation in (*record.operations, *(failure for failure in record.failed if failure.value)):
        if (value := operation.value if operation.f == "append" else written_value(operation)) is not NO_VALUE:
            write = operation.key, canonical(value)
            called_at_by_write[write] = min(operation.began, called_at_by_write.get(write, math.inf))
        if operation.type == "ok" and operation.f not in READS and operation.result is not False:
            changed_at = changed_at_by_key.get(operation.key, math.inf)
            changed_at_by_key[operation.key] = min(end_of(operation), changed_at)
    value_by_key: dict[str, Any] = {}
    for operation in sorted(record.operations, key=end_of):
        if operation.type != "ok" or operation.began > changed_at_by_key.get(operation.key, math.inf):
            continue
        is_swap = operation.f == "cas" and operation.result is not False
        value = operation.value[0] if is_swap else operation.result if operation.f in READS else None
        called_at = called_at_by_write.get((operation.key, canonical(value)), math.inf)
        if value is not None and called_at > end_of(operation):
            value_by_key.setdefault(operation.key, value)
    return value_by_key


def doubt_final_reads(result: CheckResult) -> CheckResult:
    """Reconsider a violation that needs the last reads to be final, although the history does not mark them."""
    if not result.statistics.get(PRESUMES_FINAL_READS):
        return result
    return undecided(
        result,
        "the last reads miss updates, but the history does not say that the nodes had time to converge: mark the final "
        f"reads with `{FINAL}`, or add --literal if the last reads are final",
    )


def doubt_rounded_times(result: CheckResult) -> CheckResult:
    """Reconsider `valid` for a history whose times look rounded. Rounding can hide a violation, but never causes one."""
    is_doubtful = result.verdict == "valid" and result.statistics.get(ROUNDED_TIMES)
    return undecided(result, _ROUNDED_TIMES) if is_doubtful else result
