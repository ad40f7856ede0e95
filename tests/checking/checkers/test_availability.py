"""The checker `availability`, and how injections are put together from their events."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.availability import Availability
from rashomon.checking.checkers.run.client_observations import POSSIBLE_LEADERS
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.events import Event
from tests.support.snapshots import wording
from tests.support.staged_runs import Run


def history(*events: tuple[float, str, Any]) -> list[Event]:
    """Events by (seconds, type, process) for clients, (seconds, type, (f, number)) for the nemesis."""
    made: list[Event] = []
    for at, kind, who in sorted(events, key=lambda event: event[0]):
        event: Event = {"index": len(made), "time": round(at * 1e9), "type": kind}
        if isinstance(who, tuple):
            event |= {"process": "nemesis", "f": who[0], "number": who[1], "fault": "kill"}
        else:
            event |= {"process": who, "f": "read", "key": "x", "value": None, "replica": "n1"}
        made.append(event)
    return made


def busy(begin: float, end: float, process: int = 0, kind: str = "ok") -> list[tuple[float, str, Any]]:
    """One operation after the other, a tenth of a second each."""
    steps = round((end - begin) * 10)
    return [
        instant
        for step in range(steps)
        for instant in ((begin + step / 10, "invoke", process), (begin + step / 10 + 0.09, kind, process))
    ]


def statistics(*events: tuple[float, str, Any]) -> dict[str, Any]:
    result = Availability().check(history(*events), CheckOptions())
    assert result.verdict == "valid"
    return result.statistics


def test_successful_operations_are_counted() -> None:
    found = statistics(*busy(0, 1), *busy(1, 2, kind="fail"), (2.0, "invoke", 0))
    assert found["operations"] == 21
    assert found["succeeded"] == 10
    assert found["success_fraction"] == round(10 / 21, 4)


def test_nothing_to_measure_is_unknown() -> None:
    result = Availability().check(history((0.0, "invoke", ("inject", 1))), CheckOptions())
    assert result.verdict == "unknown"
    assert snapshot("nothing to measure") in wording(result.sentence)


def test_the_longest_window_reaches_from_the_first_wait_to_the_next_success() -> None:
    found = statistics(*busy(0, 1), *busy(1, 3, kind="info"), *busy(3, 4))
    assert found["longest_unavailable_window"] == [1.0, 3.09]
    assert found["longest_unavailable_seconds"] == 2.09


def test_a_window_may_last_from_the_first_request_or_to_the_end() -> None:
    assert statistics(*busy(1, 3, kind="fail"), *busy(3, 4))["longest_unavailable_window"] == [1.0, 3.09]
    assert statistics(*busy(0, 1), *busy(1, 3, kind="fail"))["longest_unavailable_window"] == [1.0, 2.99]
    nothing = statistics(*busy(1, 3, kind="fail"))
    assert nothing["success_fraction"] == 0
    assert nothing["longest_unavailable_window"] == [1.0, 2.99]


def test_time_without_requests_is_not_unavailability() -> None:
    found = statistics(*busy(0, 1), *busy(10, 11))
    assert found["longest_unavailable_seconds"] < 0.2
    one_waits = statistics(*busy(0, 1), (0.5, "invoke", 7), (10.0, "info", 7), *busy(10, 11))
    assert one_waits["longest_unavailable_window"] == [0.99, 10.09]


def test_recovery_is_measured_from_the_healing_to_the_next_success() -> None:
    found = statistics(
        *busy(0, 1),
        *busy(1, 3, kind="fail"),
        *busy(3, 4),
        (1.0, "invoke", ("inject", 1)),
        (1.05, "ok", ("inject", 1)),
        (2.0, "invoke", ("heal", 1)),
        (2.5, "ok", ("heal", 1)),
        (3.95, "invoke", ("heal", 2)),  # heals an injection that never began, so it is not counted
    )
    (recovery,) = found["recoveries"]
    assert recovery == {"number": 1, "fault": "kill", "healed_at": 2.5, "seconds": 0.59}
    (progress,) = found["progress"]
    assert progress["from"] == 1.05
    assert progress["to"] == 2.0
    assert progress["succeeded"] == 0


def test_a_service_that_never_recovers_is_reported() -> None:
    events = history(
        *busy(0, 1),
        *busy(1, 3, kind="fail"),
        (1.0, "invoke", ("inject", 1)),
        (1.05, "ok", ("inject", 1)),
        (2.0, "invoke", ("heal", 1)),
        (2.5, "ok", ("heal", 1)),
    )
    result = Availability().check(events, CheckOptions())
    assert result.statistics["recoveries"][0]["seconds"] is None
    assert snapshot("for 1 of 1 healed faults, no operation succeeded afterward") in wording(result.sentence)


def test_progress_during_a_fault_counts_successes_until_healing_begins() -> None:
    found = statistics(
        *busy(0, 4),
        (1.0, "invoke", ("inject", 1)),
        (1.0, "ok", ("inject", 1)),
        (3.0, "invoke", ("heal", 1)),
        (3.0, "ok", ("heal", 1)),
    )
    (progress,) = found["progress"]
    assert progress["succeeded"] == 20
    assert progress["per_second"] == 10.0


@pytest.mark.parametrize(("takes_over", "seconds"), [(True, 6.0), (False, 3.0)])
def test_a_failover_ends_with_the_first_write_of_another_replica(takes_over: bool, seconds: float) -> None:
    run = Run()
    run.inject("partition", ["n1"], links=["n1->n2", "n1->n3"])
    run.send("write", "a", 1, replica="n1")
    run.send("write", "a", 2, replica="n2", outcome="ok" if takes_over else "fail")
    run.heal()
    run.add(observation(POSSIBLE_LEADERS, "", ["n1"]))
    assert Availability().check(run.events, CheckOptions()).statistics["failover_seconds"] == seconds
