"""The checker `bank`, on small histories."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.bank import Bank
from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.events import Event
from tests.support.snapshots import wording

Steps = list[list[Any]]

TRANSFER: Steps = [["append", "a", -5], ["append", "b", 5]]


def audit(a: Any, b: Any) -> Steps:
    return [["r", "a", a], ["r", "b", b]]


def check(*transactions: Steps) -> CheckResult:
    """Check transactions that committed one after the other, each in another process."""
    events: list[Event] = []
    for process, steps in enumerate(transactions):
        request = [[f, key, None if f == "r" else value] for f, key, value in steps]
        common: Event = {"process": process, "f": "transaction", "key": None, "value": request}
        events += [{**common, "type": "invoke"}, {**common, "type": "ok", "result": steps}]
    return Bank().check(
        [{**event, "index": index, "time": index} for index, event in enumerate(events)], CheckOptions()
    )


@pytest.mark.slow
@pytest.mark.parametrize("accounts", [(None, None), ([-5], [5]), (-5, 5)])
def test_a_total_of_zero_is_valid(accounts: tuple[Any, Any]) -> None:
    assert check(TRANSFER, audit(*accounts)).verdict == "valid"


def test_half_a_transfer_is_shown_with_that_transfer() -> None:
    result = check([["append", "a", -1], ["append", "b", 1]], TRANSFER, audit([-1], [1, 5]))
    assert result.verdict == "violation"
    (finding,) = result.findings
    assert [operation["process"] for operation in finding.operations] == [1, 2]
    assert finding.sentence == snapshot(
        "A transaction saw only one half of a transfer.\n"
        "p2 saw a total of 5 in a, b, but the total must be 0.\n"
        "It saw that p1's transfer added 5 to b, but not -5 to a."
    )


@pytest.mark.slow
def test_a_wrong_total_that_no_transfer_explains_is_a_violation() -> None:
    result = check(TRANSFER, audit([-5], [5, 7]))
    assert result.verdict == "violation"
    (finding,) = result.findings
    assert [operation["process"] for operation in finding.operations] == [1]
    assert not finding.minimal


@pytest.mark.slow
def test_transfers_without_an_audit_prove_nothing() -> None:
    result = check(TRANSFER)
    assert (result.verdict, result.sentence) == ("unknown", snapshot("no transaction read all accounts"))


def test_an_account_that_is_not_a_number_gives_no_verdict() -> None:
    result = check(audit("five", None))
    assert result.verdict == "unknown"
    assert wording(result.sentence).startswith(snapshot("an account must be a number or a list of numbers:"))
