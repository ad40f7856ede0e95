"""The names of anomalies: all in one place, all used, all in the manual."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

import pytest

from rashomon.checking import checkers
from rashomon.checking.checkers.anomalies import ANOMALIES
from rashomon.checking.checkers.isolation.models import Contradiction
from rashomon.checking.checkers.isolation.sentences import proof_name
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.harness.campaign.expectation import KNOWN_ANOMALIES
from tests.support import ROOT

CHECKERS = Path(checkers.__file__).parent
MANUAL = ROOT / "docs" / "concepts" / "anomalies.md"
NAMED_BY = {"Explanation": 0, "accuse": 0}
"""Maps each callable that takes an anomaly name to the index of that argument."""


def strings(node: ast.AST) -> Iterator[str]:
    """Yield the strings that an expression can evaluate to. Strings in the test of a conditional expression are skipped."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.IfExp):
        yield from (*strings(node.body), *strings(node.orelse))


def names_given() -> Iterator[tuple[str, str]]:
    """Yield (file, anomaly name) for every violation whose name is a string literal at the place where it is reported."""
    for source in sorted(CHECKERS.rglob("*.py")):
        for node in ast.walk(ast.parse(source.read_text())):
            if isinstance(node, ast.Call):
                name = node.func.attr if isinstance(node.func, ast.Attribute) else getattr(node.func, "id", "")
                for argument in node.args[NAMED_BY.get(name, 99) :][:1]:
                    yield from ((source.name, given) for given in strings(argument))


@pytest.mark.long
def test_every_reported_anomaly_name_is_listed() -> None:
    given = list(names_given())
    assert len(given) > 40
    assert [entry for entry in given if entry[1] not in ANOMALIES] == []


@pytest.mark.slow
def test_no_anomaly_name_is_duplicated_or_unused() -> None:
    assert len(set(ANOMALIES)) == len(ANOMALIES)
    sources = "".join(file.read_text() for file in CHECKERS.rglob("*.py") if file.name != "anomalies.py")
    assert [name for name in ANOMALIES if f'"{name}"' not in sources] == []


@pytest.mark.parametrize("name", ANOMALIES)
def test_the_manual_explains_each_anomaly(name: str) -> None:
    names = re.findall(r"^- \*\*([^*]+)\*\*:", MANUAL.read_text(), re.MULTILINE)
    assert name in [listed.strip() for line in names for listed in line.split(",")]


@pytest.mark.slow
def test_the_manual_explains_all_findings_in_transactions() -> None:
    returns = [node for node in ast.walk(ast.parse(inspect.getsource(proof_name))) if isinstance(node, ast.Return)]
    names = {*get_args(Contradiction), *(name for node in returns if node.value for name in strings(node.value))}
    assert {"write skew", "lost update", "aborted read"} < names
    rows = re.findall(r"^\| ([^|]+) \|", MANUAL.read_text(), re.MULTILINE)
    assert names - {name.strip() for row in rows for name in row.split(",")} == set()


def test_a_campaign_can_expect_every_finding_of_the_manual() -> None:
    section = MANUAL.read_text().partition("## Anomalies in transactions")[2].partition("\n#")[0]
    rows = re.findall(r"^\| ([^|]+) \|", section, re.MULTILINE)[1:]
    names = {name.strip() for row in rows for name in row.split(",")}
    assert "write skew" in names
    assert {*names, "wrong total", CRASHED, NO_PROGRESS} - KNOWN_ANOMALIES == set()
