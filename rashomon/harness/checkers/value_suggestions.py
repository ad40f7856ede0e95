"""Adds a warning to a verdict that depends on the initial value, or on whether a queue may deliver an element twice."""

from __future__ import annotations

import json
import shlex

from rashomon.harness.checkers.checker import Limits
from rashomon.harness.checkers.linearizable import Linearizable
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.models.user_model import AT_LEAST_ONCE_LIMIT, model_from_class
from rashomon.harness.checkers.result import CheckResult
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


def suggest_redelivery(result: CheckResult) -> None:
    """Add a warning if a queue has delivered an element twice, which the service may allow."""
    if any(finding.anomaly == "dequeued twice" for finding in result.findings):
        result.statistics.setdefault("warning", f"the model `queue` allows no redelivery. {AT_LEAST_ONCE_LIMIT}")
