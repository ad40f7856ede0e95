"""The evidence summary of a `valid` verdict says how much was tested, and states only what is certain."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

from inline_snapshot import snapshot

from rashomon.checking.history.events import Event
from rashomon.common.fault_catalog import FAULTS, fault_traits
from rashomon.harness.runs.results import (
    CRASH,
    LEADER,
    NETWORK,
    caveats,
    summarize_evidence,
)
from tests.support.snapshots import wording

SECOND = 1_000_000_000


def fault(number: int, name: str, roles: dict[str, str], effective: bool | None = True, **more: Any) -> list[Event]:
    """A fault that is in effect from 2 to 5 s."""
    injection = {"process": "nemesis", "number": number, "fault": name}
    hit = {"targets": list(roles), "roles": roles, "evidence": {"effective": effective}, "applied": 2 * SECOND, **more}
    return [
        {**injection, "type": "invoke", "f": "inject", "time": 1 * SECOND},
        {**injection, "type": "ok", "f": "inject", "time": 3 * SECOND, **hit},
        {**injection, "type": "invoke", "f": "heal", "time": 5 * SECOND},
    ]


def test_operations_and_faults_are_counted() -> None:
    successes = [SECOND, 2 * SECOND, 4 * SECOND, 6 * SECOND]
    events = [*fault(1, "kill", {"n1": "leader"}), *fault(2, "kill", {"n2": "follower"})]
    assert summarize_evidence(successes, events, "leader") == (
        snapshot("4 ok operations (2 during faults); 2 faults took effect (2 kill); not tested: network faults")
    )
    assert summarize_evidence(successes, [], "leader") == snapshot("4 ok operations; no fault was injected")


def test_a_leader_that_no_fault_hit_is_named() -> None:
    follower = fault(1, "pause", {"n2": "follower"})
    assert wording(summarize_evidence([], follower, "leader")).endswith(
        snapshot("not tested: network faults, crashes, leader faults")
    )
    assert "leader" not in summarize_evidence([], follower, None), "this system has none"
    assert "leader" not in summarize_evidence([], [*follower, *fault(2, "pause", {"n1": "leader"})], "leader")


def test_nothing_is_said_that_is_not_certain() -> None:
    cut = fault(1, "partition", {"n2": "follower"}, links=["n2->n1", "n1->n2"])
    assert "leader" not in summarize_evidence([], cut, "leader"), "n1 may have been the leader"
    silent = fault(1, "pause", {"n2": "follower"}, targets=["n2", "n3"])
    assert "leader" not in summarize_evidence([], silent, "leader"), "n3 didn't say what it was"
    unmeasured = fault(1, "kill", {"n1": "leader"}, effective=None)
    assert snapshot("not tested: network faults") in wording(summarize_evidence([], unmeasured, "leader")), (
        "perhaps it did crash"
    )
    assert snapshot("no fault had a measurable effect") in wording(summarize_evidence([], unmeasured, "leader"))
    assert "crashes" not in summarize_evidence([], fault(1, "my.faults:Meteor", {"n1": "leader"}), "leader")


def test_conditions_tested_without_an_injection_count() -> None:
    events = fault(1, "pause", {"n2": "follower"})
    assert wording(summarize_evidence([], events, "leader", {NETWORK})).endswith(
        snapshot("not tested: crashes, leader faults")
    )
    assert "not tested" not in summarize_evidence([], events, "leader", {NETWORK, CRASH, LEADER})


def operations(*times: float) -> list[Event]:
    """Return the events of one client that sends requests from 0 to 30 s and gets responses at these times."""
    request = {"process": 0, "f": "read", "key": "x"}
    events = []
    for begin, end in pairwise([0, *times, 30]):
        events += [{**request, "type": "invoke", "time": int(begin * SECOND)}]
        events += [{**request, "type": "ok" if end in times else "info", "time": int(end * SECOND)}]
    return events


def test_faults_during_which_nothing_succeeded_are_named_with_a_long_outage() -> None:
    faults = [*fault(1, "kill", {"n1": "leader"}), *fault(2, "pause", {"n2": "follower"}, effective=False)]
    steady = range(1, 30)
    assert caveats([*operations(*steady), *faults]) == []
    silent = snapshot("no operation succeeded during 1 of 1 fault, until healing began: kill #1 (2.0 to 5.0 s)")
    assert caveats([*operations(1.5, *range(6, 30)), *faults]) == [silent]
    assert caveats([*operations(1, 16.2, *range(18, 30)), *faults]) == [
        snapshot("no operation succeeded during 1 of 1 fault (kill #1), and once for 15.2 s (1.0 to 16.2 s)")
    ]
    assert caveats(operations(1, 16.2, *range(18, 30))) == [
        snapshot("no operation succeeded for 15.2 s (1.0 to 16.2 s)")
    ]
    assert caveats(operations(*steady)[:2] + faults) == [], "no client sent a request"


def test_of_many_silent_faults_the_first_are_named() -> None:
    faults = [event for number in range(1, 6) for event in fault(number, "kill", {"n1": "leader"})]
    (found,) = caveats([*operations(1.5, *range(6, 30)), *faults])
    assert wording(found).startswith(
        snapshot("no operation succeeded during 5 of 5 faults, until healing began: kill #1 (2.0 to 5.0 s), ")
    )
    assert wording(found).endswith(snapshot("kill #3 (2.0 to 5.0 s) and 2 more"))


def test_a_healing_that_failed_is_named() -> None:
    failed = {"process": "nemesis", "number": 1, "fault": "kill", "type": "fail", "f": "heal", "time": 6 * SECOND}
    events = [*operations(*range(1, 30)), *fault(1, "kill", {"n1": "leader"}), {**failed, "error": "n1 is silent"}]
    assert caveats(events) == [snapshot("healing kill #1 failed: n1 is silent")]


def test_every_builtin_fault_has_a_category() -> None:
    assert [name for name in FAULTS if fault_traits(name).category is None] == ["script"]  # it can do anything
