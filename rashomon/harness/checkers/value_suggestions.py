"""Adds a warning to a violation that disappears if a value is the initial value, or stands for a missing key."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from msgspec import structs

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.user_model import model_from_class
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.functions import READS
from rashomon.harness.history.operations import PairedOperations
from rashomon.harness.history.values import show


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


def suggest_null(
    result: CheckResult, record: PairedOperations, check: Callable[[PairedOperations], CheckResult]
) -> None:
    """Add a warning if reads returned a value that was never written, and the history is valid with null in its place."""
    unwritten = [finding for finding in result.findings if finding.anomaly == "value from nowhere"]
    if all(finding.suggests_initial_value for finding in unwritten):
        return
    reads = [shown for shown in unwritten[0].operations if shown["f"] in READS and shown["type"] == "ok"]
    value = reads[-1]["result"] if reads else None
    if value is None or any(operation.value == value for operation in record.operations if operation.f not in READS):
        return
    operations = [
        structs.replace(operation, result=None) if operation.f in READS and operation.result == value else operation
        for operation in record.operations
    ]
    with suppress(BadInput):  # the model's reads may be unable to return null
        if check(replace(record, operations=operations)).verdict == "valid":
            warning = f"the history is valid if {show(value)} stands for a missing key: if so, record null instead"
            result.statistics.setdefault("warning", warning)
