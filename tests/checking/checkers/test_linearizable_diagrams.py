"""Tests that each timeline diagram in the source is labeled with the verdict that the checker gives."""

from __future__ import annotations

import re
from typing import Any

import pytest

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import decide
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.history.operations import HistoryOperation, set_positions_by_time
from tests.support import ROOT
from tests.support.brute import operation

CHECKERS = ROOT / "rashomon" / "checking" / "checkers"
FILES = [
    *sorted((CHECKERS / "linearizable").rglob("*.py")),
    *sorted((CHECKERS / "models").rglob("*.py")),
]
BAR = re.compile(r" +(?:(\w+): )?(\w+)(?: (?!->)([^|]+?))?(?: -> ([^|]+?))?(: false)? +(\|(?:=+\||\.{3,})).*")
"""Owner, function, value, result, whether it failed, and the bar; for example `dequeue -> 1    |===|   a remark`."""
MODEL_OF = {
    "enqueue": "queue",
    "push": "stack",
    "acquire": "lock",
    "append": "log",
    "write": "register",
    "add": "counter",
}


def drawings() -> list[Any]:
    """Find the paragraphs with bars and a verdict."""
    found = []
    for file in FILES:
        for paragraph in re.split(r"\n\s*\n", file.read_text()):
            bars = [match for line in paragraph.splitlines() if (match := BAR.fullmatch(line))]
            if bars and "linearizable" in paragraph:
                found.append(
                    pytest.param(
                        bars, "not linearizable" not in paragraph, id=f"{file.parent.name}/{file.name}, {bars[0][2]}"
                    )
                )
    return found


def parsed(text: str | None) -> Any:
    if text is None or text in ("nothing", "unknown"):
        return None
    if text[0] in "{[":
        return [parsed(item) for item in text[1:-1].split(", ")]
    if text in ("true", "false"):
        return text == "true"
    text = text.removeprefix("place ")
    return int(text) if text.isdecimal() else text


def operation_of(number: int, bar: re.Match[str]) -> HistoryOperation:
    owner, f, value, result, failed, bar_text = bar.groups()
    if f == "cas":  # `cas 1 -> 2` has no result but its failure
        arguments, given = [parsed(value), parsed(result)], not failed
    else:
        arguments, given = (owner, True) if owner else (parsed(value), parsed(result))
    returned = bar.end(6) - 1 if bar_text.endswith("|") else None
    return operation(number, f, arguments, given if returned else None, bar.start(6), returned)


@pytest.mark.parametrize(("bars", "is_linearizable"), drawings())
def test_diagrams_are_labeled_with_the_correct_verdict(bars: list[re.Match[str]], is_linearizable: bool) -> None:
    history = set_positions_by_time([operation_of(number, bar) for number, bar in enumerate(bars)])
    name = next(MODEL_OF[operation.f] for operation in history if operation.f in MODEL_OF)
    if name == "counter" and any(
        operation.f == "contains" or isinstance(operation.result, list) for operation in history
    ):
        name = "set"
    for op in history:
        if name == "counter" and op.f == "add":
            op.value = 1  # the diagram uses a name instead of an amount: add A
    model = MODELS[name]()
    assert [model.problem(operation) for operation in history] == [None] * len(history)
    assert decide(history, model, Budget(Limits())).linearizable is is_linearizable


@pytest.mark.slow
def test_the_diagrams_are_found() -> None:
    assert len(drawings()) > 12
