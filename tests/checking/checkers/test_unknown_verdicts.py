"""Checkers say `unknown`, with the reason, when they can neither prove nor refute a history."""

from __future__ import annotations

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import CheckOptions, Limits
from rashomon.checking.checkers.models.user_model import model_by_name
from rashomon.checking.checkers.run.fault_evidence import never_triggered
from rashomon.checking.history.events import Event
from tests.checking.checkers.test_causal_checker import events_of, parse


@pytest.mark.parametrize("checker", ["linearizable", "sequential", "causal", "convergent", "bank"])
def test_a_response_without_a_request(checker: str) -> None:
    history = events_of(parse("1wx1 2rx1"))[1:]
    result = CHECKERS[checker]().check(history, CheckOptions(model=model_by_name("register")))
    assert (result.verdict, result.findings) == ("unknown", [])


@pytest.mark.parametrize("checker", ["linearizable", "sequential"])
def test_operations_that_the_model_does_not_have(checker: str) -> None:
    result = CHECKERS[checker]().check(events_of(parse("1wx1 2rx1")), CheckOptions(model=model_by_name("queue")))
    assert (result.verdict, result.findings) == ("unknown", [])
    assert "write" in result.sentence


def test_a_cancelled_check_of_causality() -> None:
    history = events_of(parse("1wx1 2rx1"))
    assert CHECKERS["causal"]().check(history, CheckOptions()).verdict == "valid"
    assert CHECKERS["causal"]().check(history, CheckOptions(limits=Limits(cancelled=lambda: True))).verdict == "unknown"


def test_a_violation_of_causality_that_was_found_before_the_check_was_cancelled_counts() -> None:
    history = events_of(parse("1wx1 2rx1 2rx7"))
    result = CHECKERS["causal"]().check(history, CheckOptions(limits=Limits(cancelled=lambda: True)))
    assert result.verdict == "violation"


def test_a_fault_whose_trigger_never_came() -> None:
    history: list[Event] = [{**never_triggered("no log had the line"), "index": 0, "time": 0}]
    result = CHECKERS["faults"]().check(history, CheckOptions(faults_expected=True))
    assert (result.verdict, result.sentence) == ("unknown", snapshot("no fault took effect: no log had the line"))
