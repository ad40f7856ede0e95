"""An error in the client's own code never produces a violation, and never hides one that is proved without it."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.client_errors import ClientErrors
from rashomon.checking.checkers.run.liveness import DIED, STALLED, observation
from rashomon.checking.history.events import Event
from rashomon.checking.history.operation_errors import ENDED
from rashomon.checking.history.operations import pair_events
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from tests.support.snapshots import wording
from tests.support.specs import spec_of

BUG = "IndexError (mistake in client.py:9): list index out of range"
TIMEOUT = "TimeoutError: timed out"
SECOND = 1_000_000_000
SPEC = spec_of(system={"name": "mine.yaml"}, checks={"checkers": ["linearizable"]}, recovery_seconds=5)


def stalled_history(errors: Sequence[str], first_read: int | None = None) -> list[Event]:
    """Return a successful read, a read a second for each error, and a stall after a wait of 5 s."""
    history: list[Event] = []
    outcomes = [{"type": "ok", "result": first_read}, *({"type": "info", "error": error} for error in errors)]
    for number, outcome in enumerate(outcomes):
        read = {"process": number, "f": "read", "key": "x", "value": None, "replica": "n1"}
        history.append({"type": "invoke", **read, "time": number * SECOND})
        history.append({**outcome, **read, "time": number * SECOND + 1})
    stall = observation(STALLED, "no operation succeeded within 5 s after everything was healed", ["n1"])
    return [*history, {**stall, "time": len(outcomes) * SECOND}]


def results_of(history: Sequence[Event]) -> dict[str, CheckResult]:
    return {result.checker: result for result in run_checkers(make_checkers(SPEC), history, check_options(SPEC))}


@pytest.mark.parametrize(
    "bug",
    [
        BUG,
        f"cannot connect: ConnectionError: {BUG}",
        "error (mistake in client.py:9): unpack requires a buffer of 4 bytes",
        "KeyError (mistake in client (copy).py:9): 'value'",
        "IndexError (client.py:9): raised on purpose",
        "AssertionError (client.py:9)",
        f"ConnectionError: {ENDED}",
    ],
)
@pytest.mark.parametrize("timeouts", [0, 9])
def test_a_stall_with_a_bug_of_the_client_is_unknown(bug: str, timeouts: int) -> None:
    liveness = results_of(stalled_history([*[TIMEOUT] * timeouts, bug]))["liveness"]
    assert (liveness.verdict, liveness.findings) == ("unknown", [])
    assert snapshot("error in the client's own code") in wording(liveness.sentence)


@pytest.mark.parametrize(
    "errors",
    [[TIMEOUT] * 9, ["RuntimeError (client.py:9): status 503"] * 9, [BUG, *[TIMEOUT] * 9]],
    ids=["timeouts", "error responses", "a bug before the wait began"],
)
def test_a_stall_that_is_proved_without_the_bug_remains_a_violation(errors: list[str]) -> None:
    assert [finding.anomaly for finding in results_of(stalled_history(errors))["liveness"].findings] == ["no progress"]


def test_other_violations_remain() -> None:
    crash = {**observation(DIED, "n1 crashed: exit code 5", ["n1"]), "time": 20 * SECOND}
    results = results_of([*stalled_history([BUG] * 9, first_read=5), crash])
    assert results["linearizable"].verdict == results["liveness"].verdict == "violation"
    assert [finding.anomaly for finding in results["liveness"].findings] == ["replica crashed"]
    assert "crashed" in results["liveness"].sentence


class AlwaysAnswers(Checker):
    name = "answers"
    question = "Was every operation answered?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        unanswered = [operation for operation in pair_events(history).operations if operation.type == "info"]
        findings = [Finding(self.name, "unanswered", "no answer", "x", [found.as_json()]) for found in unanswered]
        return CheckResult(self.name, "violation", "no answer", findings)


@pytest.mark.parametrize(("errors", "verdict", "findings"), [([BUG], "unknown", 0), ([BUG, TIMEOUT], "violation", 1)])
def test_a_user_s_checker_cannot_blame_the_system_for_the_bug(errors: list[str], verdict: str, findings: int) -> None:
    history = [{**event, "f": "write", "value": 1} for event in stalled_history(errors)[:-1]]
    result, _ = run_checkers([AlwaysAnswers(), ClientErrors()], history, CheckOptions())
    assert (result.verdict, len(result.findings)) == (verdict, findings)
