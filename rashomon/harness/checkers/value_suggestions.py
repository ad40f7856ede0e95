"""Adds a warning to a verdict that depends on the initial value, or on the meaning of a result or an error."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from msgspec import structs

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.user_model import AT_LEAST_ONCE_LIMIT, model_from_class
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats.results import is_error_result, with_null_results
from rashomon.harness.history.functions import READS, RETURNS_VALUE, TAKES_ELEMENT, UPDATES
from rashomon.harness.history.operations import HistoryOperation, PairedOperations
from rashomon.harness.history.values import show
from rashomon.harness.text import counted

_Check = Callable[[PairedOperations], CheckResult]
_ERROR_PREFIX = re.compile(r"^\W*error\W+(?=\w)", re.IGNORECASE)
_NOT_FOUND = re.compile(r"not.?found|not.?exist|no.?such|missing|empty(?!.?(reply|response))|\b404\b", re.IGNORECASE)


def suggest_initial_value(result: CheckResult, record: PairedOperations, model: type[Model], limits: Limits) -> None:
    """Add a warning if a value was read before it was written, but the history is valid with that value as the initial
    value.
    """
    early = [
        finding for finding in result.findings if finding.anomaly in ("value from the future", "failed write seen")
    ]
    if not early or early[0].suggests_initial_value:
        return
    observers = [shown for shown in early[0].operations if shown["f"] in (*READS, "cas") and shown["type"] == "ok"]
    for observer in observers[:1]:
        value = observer["value"][0] if observer["f"] == "cas" else observer["result"]
        model_with_initial_value = model_from_class(model, model.name, value)
        if Linearizable(verdict_only=True).check_record(record, model_with_initial_value, limits):
            option = f"--initial {shlex.quote(json.dumps(value))}"
            result.statistics.setdefault(
                "warning", f"the history is valid if the initial value of every key is {show(value)}: {option}"
            )


def suggest_other_readings(result: CheckResult, record: PairedOperations, check: _Check) -> None:
    """Add a warning if the verdict is the opposite one when a result or an error has another meaning."""
    if result.verdict == "unknown" or (result.verdict == "violation" and "warning" in result.statistics):
        return
    with suppress(BadInput):  # the model's reads may be unable to return null
        if result.verdict == "valid":
            warning = _failures_as_null(record, check)
        else:
            warning = _result_as_null(result, record, check) or _result_as_refusal(result, record, check)
        if not warning and any(finding.anomaly == "dequeued twice" for finding in result.findings):
            warning = f"the model `queue` allows no redelivery. {AT_LEAST_ONCE_LIMIT}"
        if warning:
            result.statistics["warning"] = "; ".join(filter(None, [warning, result.statistics.get("warning")]))


def _nothing_found(f: str) -> str:
    return "a missing key" if f in READS else "an empty queue or stack"


def _result_as_null(result: CheckResult, record: PairedOperations, check: _Check) -> str | None:
    """Return a warning if reads returned a value that was never written, and null in its place is valid."""
    unwritten = [finding for finding in result.findings if finding.anomaly == "value from nowhere"]
    if all(finding.suggests_initial_value for finding in unwritten):
        return None
    reads = [shown for shown in unwritten[0].operations if shown["f"] in RETURNS_VALUE and shown["type"] == "ok"]
    value = reads[-1]["result"] if reads else None
    if value is None or any(other.value == value for other in record.operations if other.f not in RETURNS_VALUE):
        return None
    operations = [
        structs.replace(other, result=None) if other.f in RETURNS_VALUE and other.result == value else other
        for other in record.operations
    ]
    if check(replace(record, operations=operations)).verdict != "valid":
        return None
    meaning = _nothing_found(reads[-1]["f"])
    return f"the history is valid if {show(value)} stands for {meaning}: if so, record null instead"


def _result_as_refusal(result: CheckResult, record: PairedOperations, check: _Check) -> str | None:
    """Return a warning if a change in a proof has an unusual result, and the history is valid without such changes."""
    shown = (shown for finding in result.findings for shown in finding.operations if shown["f"] in UPDATES)
    change = next((change for change in shown if _may_be_refusal(change["result"], change["value"])), None)
    if change is None:
        return None
    f = change["f"]
    others = [other for other in record.operations if (other.f, other.result) != (f, change["result"])]
    has_other_result = any(other.f == f and other.type == "ok" for other in others)
    if not has_other_result or check(replace(record, operations=others)).verdict != "valid":
        return None
    return (
        f"the history is valid if the result {show(change['result'])} means that the {f} was rejected: if so, record the "
        "type `fail` instead"
    )


def _may_be_refusal(result: object, value: object) -> bool:
    """Return whether a result is a word or an error code, rather than an ID, a size or the written value."""
    if type(result) is int:
        return result < 0 and result != value
    return type(result) is str and result != value and not any(map(str.isdigit, result))


def _failures_as_null(record: PairedOperations, check: _Check) -> str | None:
    """Return a warning if failed reads or dequeues may have found nothing, which would be a violation."""
    failures = [failure for failure in record.failed if failure.ended is not None and _may_have_found_nothing(failure)]
    if not failures or check(with_null_results(record, failures)).verdict != "violation":
        return None
    first = failures[0]
    error = f" (with the error {show(first.error)})" if first.error else ""
    return (
        f"{counted(len(failures), f'failed {first.f}')}{error} did not count, but the history has a violation if such a "
        f"failure stands for {_nothing_found(first.f)}: if so, record the type `ok` with null instead"
    )


def _may_have_found_nothing(failure: HistoryOperation) -> bool:
    if failure.f in RETURNS_VALUE and _NOT_FOUND.search(failure.error or ""):
        return True
    return failure.f in TAKES_ELEMENT and not is_error_result(_ERROR_PREFIX.sub("", failure.error or ""))
