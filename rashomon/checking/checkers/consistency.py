"""The `consistency` checker, which finds the strongest consistency model that a history of single operations satisfies.

The models are, from the strongest to the weakest:

    linearizable    a single order of all operations that respects real-time order
    sequential      a single order of all operations that respects the order of each process
    causal          each read is consistent with its causal past; processes may disagree on the order of other writes

This checker runs the checkers `linearizable`, `sequential` and `causal` in that order, and stops at the first `valid`
verdict.

The statistic `strongest` is a list that contains the strongest model proved to hold, and is empty if there is none.
`models` gives the verdict for each model that was checked.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Literal, get_args

from pydantic import Field

from rashomon.checking.checkers.causal import Causal
from rashomon.checking.checkers.checker import CheckerTraits, Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models import traits_by_name
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.options import CheckerOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.sequential import OperationsChecker, Sequential
from rashomon.checking.history.operations import NEVER, PairedOperations
from rashomon.common.errors import BadInput
from rashomon.node.registry import unknown_name

Level = Literal["linearizable", "sequential", "causal"]
LEVELS: tuple[Level, ...] = get_args(Level)

_PHRASE_BY_VERDICT = {"valid": "{}", "violation": "not {}", "unknown": "not proved {} ({})"}


class ConsistencyOptions(CheckerOptions):
    at_least: Level = Field(
        default="causal",
        description="The weakest consistency model that is acceptable: `linearizable`, `sequential` or `causal`.",
    )


class Consistency(OperationsChecker):
    """Finds the strongest consistency model that a history satisfies: linearizable, sequential or causal.

    The verdict refers to the model in the option `at_least`. The statistic `strongest` names the strongest model that
    holds.
    """

    name = "consistency"
    question = "What is the strongest consistency model that holds: linearizable, sequential or causal?"
    traits = CheckerTraits(needs_sequential_model=True)
    Options = ConsistencyOptions

    def __init__(self, at_least: str = "causal") -> None:
        if at_least not in LEVELS:
            raise BadInput(f"--consistency: {unknown_name('model', at_least, LEVELS)}")
        self.options = ConsistencyOptions(at_least=at_least)

    def check_validated_record(
        self, record: PairedOperations, model: Model, limits: Limits, final_from: float = NEVER
    ) -> CheckResult:
        results = self._check_strongest_first(record, model, limits, final_from)
        strongest = [level for level, result in results.items() if result.verdict == "valid"]
        phrases = [
            _PHRASE_BY_VERDICT[result.verdict].format(level, result.sentence) for level, result in results.items()
        ]
        if strongest and len(phrases) > 1:
            phrases[-1] = f"but {phrases[-1]}"
        required = results.get(self.options.at_least)  # None if a stronger model holds
        statistics = {
            "ok": record.counts()["ok"],
            "strongest": strongest,
            "models": {level: result.verdict for level, result in results.items()},
        }
        verdict, findings = ("valid", []) if required is None else (required.verdict, required.findings)
        return CheckResult(self.name, verdict, f"the history is {', '.join(phrases)}", findings, statistics)

    def _check_strongest_first(
        self, record: PairedOperations, model: Model, limits: Limits, final_from: float
    ) -> dict[Level, CheckResult]:
        budget = Budget(limits)

        def share(parts: int) -> Limits:
            """Return limits with a fraction of the remaining time, so that a hard model leaves time for the weaker models."""
            return replace(limits, time_seconds=max(0.001, round(budget.seconds_left / parts, 3)))

        linearizable = Linearizable(verdict_only=self.options.at_least != "linearizable")
        results: dict[Level, CheckResult] = {
            "linearizable": linearizable.check_validated_record(record, model, share(2))
        }
        can_skip_weaker = self.options.at_least == "linearizable" and not record.has_processes
        if results["linearizable"].verdict == "valid" or can_skip_weaker:
            return results
        results["sequential"] = Sequential().check_validated_record(record, model, share(2), final_from)
        if results["sequential"].verdict == "valid":
            return results
        causal = results["causal"] = _check_causal(record, model, share(1), final_from)
        # Sequential consistency ignores real time across processes, so it allows reading a value from the future.
        proofs = [finding for finding in causal.findings if finding.anomaly != "value from the future"]
        if proofs and results["sequential"].verdict == "unknown":
            results["sequential"] = replace(causal, findings=proofs)
        return results


def _check_causal(record: PairedOperations, model: Model, limits: Limits, final_from: float) -> CheckResult:
    if not traits_by_name(model.name).supports_causal_check or model.initial() is not None:
        return CheckResult(Causal.name, "unknown", "this can be checked only for registers whose initial value is null")
    result = Causal().check_record(record, limits, final_from)
    if result.verdict == "valid" and result.statistics["skipped"]:
        return replace(result, verdict="unknown", sentence="this can be checked only if each value is written once")
    return result
