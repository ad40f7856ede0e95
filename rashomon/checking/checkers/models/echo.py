"""The `echo` model and its checker."""

from __future__ import annotations

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.rule_model import MAX_FINDINGS, RuleModel
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.rule_checker import RuleChecker
from rashomon.checking.checkers.text.describe import called, via, who
from rashomon.checking.history.operations import HistoryOperation, PairedOperations, successes_of
from rashomon.checking.history.values import canonical, show

_MAX_SHOWN_LENGTH = 200


class Echo(RuleModel):
    """A service that returns the value that it was sent. Two values are the same if they are equal as JSON."""

    name = "echo"
    functions = {"echo": "returns the value"}
    observations = ("echo",)

    def pure(self, operation: HistoryOperation) -> bool:
        return True

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        echoes = successes_of(record.operations)
        wrong = [echo for echo in budget.checking(echoes) if canonical(echo.result) != canonical(echo.value)]
        statistics = {"wrong_echoes": len(wrong)}
        if not wrong:
            sentence = f"{len(echoes):,} of {len(echoes):,} responses had the value that was sent"
            return CheckResult(self.name, "valid", sentence, statistics=statistics)
        sentence = f"{len(wrong):,} of {len(echoes):,} responses did not have the value that was sent"
        return CheckResult(self.name, "violation", sentence, list(map(self._explain, wrong[:MAX_FINDINGS])), statistics)

    def _explain(self, echo: HistoryOperation) -> Finding:
        lines = [
            "An echo returned a different value than was sent.",
            f"{who(echo)} sent {show(echo.value, _MAX_SHOWN_LENGTH)}{via(echo)} at {called(echo)}.",
            f"The response was {show(echo.result, _MAX_SHOWN_LENGTH)}.",
        ]
        return self.finding("wrong echo", lines, [echo])


class EchoChecker(RuleChecker):
    """Checks that every successful `echo` returned the value that it was sent."""

    name = Echo.name
    question = "Does every response have the value that was sent?"
    model = Echo
