"""Names the consistency model that a checker has decided, in words that can follow "the history is" or "not"."""

from __future__ import annotations

from collections.abc import Iterable

from rashomon.checking.checkers.isolation.models import NAME as ISOLATION
from rashomon.checking.checkers.isolation.sql_runs import PARTS
from rashomon.checking.checkers.result import CheckResult

EVENTUALLY_CONSISTENT = "eventually consistent"
_MODEL_BY_CHECKER = {
    "linearizable": "linearizable",
    "sequential": "sequentially consistent",
    "causal": "causally consistent",
    "eventual-set": EVENTUALLY_CONSISTENT,
    "eventual-counter": EVENTUALLY_CONSISTENT,
}


def decided_model(check: CheckResult) -> str:
    """Return the model to which the verdict of a check refers, or an empty string if it checks something else."""
    if check.checker == ISOLATION:
        required = {part["required"] for part in check.statistics.get(PARTS, ())} or {check.statistics.get("demanded")}
        if len(required) > 1 or not (level := required.pop()):
            return "isolated at the required levels"
        name = level.replace("-", " ")
        return name if name.endswith("serializable") else f"consistent with {name}"
    verdict_by_checker = (
        check.statistics["models"] if check.checker == "consistency" else {check.checker: check.verdict}
    )
    checker = next((name for name, verdict in verdict_by_checker.items() if verdict == check.verdict), "")
    return _MODEL_BY_CHECKER.get(checker, "")


def satisfied_model(checks: Iterable[CheckResult]) -> str:
    """Return the first model that a run's history satisfies, or an empty string."""
    return next(filter(None, (decided_model(check) for check in checks if check.verdict == "valid")), "")
