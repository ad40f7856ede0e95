"""Checks a history against a `RuleModel`, both in runs and in files that `check` reads."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import ClassVar

from rashomon.checking.checkers.checker import Checker, CheckOptions, Limits, rejection
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.operations import PairedOperations, pair_events


class RuleChecker(Checker):
    """The base class of checkers that apply a rule model to a run. A subclass sets `name`, `question` and `model`."""

    model: ClassVar[type[RuleModel]]
    """The model to apply, regardless of the model that the workload names."""

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        return check_run_by_rules(history, self.model(), options.limits)


def check_run_by_rules(history: Sequence[Event], model: RuleModel, limits: Limits) -> CheckResult:
    """Check the events of a run. The verdict is `unknown` if they are malformed, or do not match the model."""
    try:
        record = pair_events(history)
    except BadHistory as error:
        return CheckResult(model.name, "unknown", f"the history is malformed: {error}")
    if (rejected := rejection(model.name, record, model)) is not None:
        return rejected
    record.is_from_run = True
    return check_by_rules(record, model, limits)


def check_by_rules(record: PairedOperations, model: RuleModel, limits: Limits) -> CheckResult:
    """Check operations that were validated with `model.problem`, and add the counts of their outcomes to the statistics."""
    counts = record.counts()
    if not counts["ok"]:
        return CheckResult(
            model.name, "unknown", "there is nothing to check: no operation succeeded", statistics=counts
        )
    try:
        result = model.check(record, Budget(limits))
    except Stopped as stopped:
        result = CheckResult(model.name, "unknown", stopped.explanation)
    return replace(result, statistics=counts | result.statistics)
