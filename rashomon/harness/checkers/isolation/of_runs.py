"""The checker `isolation`: judges the transactions of a run."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from pydantic import Field, field_validator
from pydantic_core import PydanticCustomError

from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.isolation.checker import STRONGEST, check_list
from rashomon.harness.checkers.isolation.models import MODEL_OF
from rashomon.harness.checkers.options import CheckerOptions
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.errors import BadInput
from rashomon.harness.history.events import Event
from rashomon.node.registry import unknown_name


class IsolationOptions(CheckerOptions):
    level: str = Field(
        default="",
        description="the isolation level that transactions have to fit (see `rashomon list models`); default: the level that "
        "the system's option `isolation` stands for, or else read-committed",
    )
    reason: str = Field(
        default="",
        max_length=400,
        description="why that level is demanded, for the output; filled in when the level comes from the system",
    )

    @field_validator("level")
    @classmethod
    def _is_known(cls, level: str) -> str:
        if level and level not in MODEL_OF:
            raise PydanticCustomError(
                "problem", "{sentence}", {"sentence": str(unknown_name("isolation level", level, MODEL_OF))}
            )
        return level


class Isolation(Checker):
    name = "isolation"
    question = "Which isolation level do the transactions fit?"
    Options = IsolationOptions

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        try:
            result = check_list(history, self.options.level or STRONGEST, options.limits, is_run=True)
        except BadInput as error:
            return CheckResult(self.name, "unknown", str(error))
        if result.verdict == "valid":  # in a run, findings are what went wrong
            return replace(result, findings=[])
        for finding in result.findings:
            for operation in finding.operations:
                operation.update(_as_recorded(history, operation["index"] - 1))
        return result


def _as_recorded(history: Sequence[Event], end: int) -> dict[str, Any]:
    """Return what the events of a transaction say of it. `end` is the position of its last one."""
    last = history[end]
    begin = next(
        place
        for place in range(end, -1, -1)
        if history[place]["type"] == "invoke" and history[place]["process"] == last["process"]
    )
    found = {"f": last["f"], "value": last["value"], "result": last.get("result"), "replica": last.get("replica")}
    return {**found, "index": begin, **({"error": last["error"]} if "error" in last else {})}
