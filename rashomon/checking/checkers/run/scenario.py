"""The `scenario` checker, which verifies that the operations of a scenario had their expected outcomes.

If several operations differ from the scenario, the result describes the first difference.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from rashomon.checking.checkers.checker import Checker, CheckOptions, ExpectedOperation
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, grouped, in_call_order, pair_events
from rashomon.checking.history.values import canonical, show, single_line


class ScenarioChecker(Checker):
    """Checks that each operation of a scripted scenario had the `outcome` and one of the `results` that the scenario
    expects.

    If an operation does not end as the scenario expects, the verdict is `unknown` and not `violation`, because timing
    on real replicas can make a step happen too early or too late.
    """

    name = "scenario"
    question = "Did the operations of the scenario have their expected outcomes?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if options.scenario is None:
            return self._unknown("the run has no scenario: remove this checker from the campaign")
        by_process = grouped(in_call_order(pair_events(history).with_failed()), attrgetter("process"))
        checked = 0
        for number, expected in enumerate(options.scenario, 1):
            waiting = by_process[expected.process]
            actual = waiting.pop(0) if waiting else None
            if expected.outcome is None:
                continue
            checked += 1
            if difference := _difference(expected, actual):
                sentence = (
                    f"the run deviated from the scenario: operation {number}, {_describe(expected)}, {difference}"
                )
                return self._unknown(sentence, {"checked": checked})
        sentence = f"all {checked} outcomes match the scenario"
        return CheckResult(self.name, "valid", sentence, statistics={"checked": checked})


def _difference(expected: ExpectedOperation, operation: HistoryOperation | None) -> str | None:
    """Return a phrase that says how the operation differs from the scenario, or None if it matches."""
    if operation is None:
        return "was never started"
    if operation.type != expected.outcome:
        return f"had the outcome {operation.type} instead of {expected.outcome}"
    if expected.results is None or canonical(operation.result) in map(canonical, expected.results):
        return None
    return f"returned {show(operation.result)} instead of {' or '.join(map(show, expected.results))}"


def _describe(expected: ExpectedOperation) -> str:
    value = "" if expected.value is None else f" {show(expected.value)}"
    return f"{expected.f} {single_line(expected.key)}{value} by p{expected.process}"
