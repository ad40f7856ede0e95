"""The checker `faults`."""

from __future__ import annotations

from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.fault_evidence import FaultsChecker, bypassed_faults, describe_failed_healings
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection
from tests.support.snapshots import wording


def check(*events: Event, has_faults: bool = True) -> CheckResult:
    return FaultsChecker().check(list(events), CheckOptions(faults_expected=has_faults))


def injected(
    number: int, effective: bool | None = True, fault: str = "kill", role: str = "follower", healed: bool | None = True
) -> list[Event]:
    def event(kind: str, f: str, **more: Any) -> Event:
        return {"time": number, "type": kind, "process": "nemesis", "f": f, "fault": fault, "number": number, **more}

    return [
        event("invoke", "inject"),
        event(
            "ok" if effective else "info",
            "inject",
            targets=["n1"],
            roles={"n1": role},
            evidence={"effective": effective, "detail": f"detail {number}", "measurements": []},
        ),
        event("invoke", "heal"),
        event("ok", "heal", evidence={"effective": healed, "detail": "still down", "measurements": []}),
    ]


def test_no_fault_requested_is_valid() -> None:
    assert check(has_faults=False).verdict == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(("outcome", "verdict"), [("reached", "valid"), ("no data", "valid"), ("untracked", "unknown")])
def test_a_power_loss_has_to_roll_back_the_files_with_the_data(outcome: str, verdict: str) -> None:
    events = injected(1)
    events[1]["power_reach"] = {"outcome": outcome, "files": ["n1/table"]}
    result = check(*events, *injected(2))
    assert (result.verdict, "n1/table" in result.sentence) == (verdict, verdict == "unknown")


def test_faults_requested_and_none_injected_is_unknown() -> None:
    result = check()
    assert result.verdict == "unknown"
    assert wording(result.sentence).startswith(snapshot("no fault took effect"))


def test_one_verified_fault_is_enough() -> None:
    result = check(*injected(1, effective=False), *injected(2), *injected(3, effective=None))
    assert result.verdict == "valid"
    assert result.sentence == snapshot("1 of 3 faults are verified (1 ineffective, 1 unverified)")
    assert [result.statistics[proof] for proof in ("verified", "ineffective", "unverified")] == [1, 1, 1]


@pytest.mark.parametrize(
    ("others", "verdict"),
    [
        (injected(1), "unknown"),
        (injected(1) + injected(3, False, "pause"), "unknown"),
        (injected(1)[:2], "valid"),  # still in effect
        (injected(1) + injected(3, fault="disk-full"), "valid"),
    ],
)
def test_each_kind_of_fault_has_to_take_effect_unless_it_was_masked(others: list[Event], verdict: str) -> None:
    result = check(*injected(2, False, "disk-full"), *others)
    assert (result.verdict, "disk-full #2: detail 2" in result.sentence) == (verdict, verdict == "unknown")


@pytest.mark.parametrize(("began", "ended", "verdict"), [(5, 11, "unknown"), (19, 30, "unknown"), (5, 30, "valid")])
def test_only_a_fault_throughout_its_duration_excuses_one_without_effect(began: int, ended: int, verdict: str) -> None:
    partition, kill = injected(1, False, "partition"), injected(2)
    for event, time in zip([*partition, *kill], (10, 10, 20, 20, began, began, ended, ended), strict=True):
        event["time"] = time
    assert check(*partition, *kill).verdict == verdict


@pytest.mark.slow
@pytest.mark.parametrize("effective", [True, False])
def test_traffic_that_bypassed_the_faults_is_the_reason_for_unknown(effective: bool) -> None:
    result = check(*injected(1, effective, "partition"), bypassed_faults("the links go through gateway"))
    assert (result.verdict, result.sentence) == ("unknown", "the links go through gateway")


@pytest.mark.parametrize(
    ("succeeded_by_time", "verdict"),
    [({3: False}, "unknown"), ({1: False, 3: False}, "unknown"), ({1: False}, "valid"), ({3: False, 4: True}, "valid")],
)
def test_a_maintenance_task_has_to_succeed_unless_a_fault_prevented_it(
    succeeded_by_time: dict[int, bool], verdict: str
) -> None:
    attempt = {"type": "info", "process": "harness", "f": "maintenance", "task": "compact", "value": "compact on n1"}
    attempts = [attempt | {"began": time, "time": time, "succeeded": ok} for time, ok in succeeded_by_time.items()]
    assert check(*injected(1), *attempts).verdict == verdict


def test_a_fault_explains_the_maintenance_task_that_it_cut_short():
    attempt = {"type": "info", "process": "harness", "f": "maintenance", "task": "compact", "value": "compact on n1"}
    assert check(*injected(1), attempt | {"began": 0, "time": 1, "succeeded": False}).verdict == "valid"


def test_none_verified_is_unknown_and_says_why() -> None:
    result = check(*injected(1, effective=False), *injected(2, effective=None))
    assert result.verdict == "unknown"
    assert result.sentence == snapshot(
        "no fault took effect: none of the 2 injections could be verified (kill #1: detail 1)"
    )


def test_roles_and_kinds_are_counted() -> None:
    result = check(*injected(1, role="leader"), *injected(2), *injected(3, fault="pause"), *injected(4, False))
    assert result.statistics["roles_hit"] == {"leader": 1, "follower": 2}
    assert result.statistics["by_fault"] == {
        "kill": {"injected": 3, "verified": 2},
        "pause": {"injected": 1, "verified": 1},
    }
    assert [entry["proof"] for entry in result.statistics["injections"]] == [
        "verified",
        "verified",
        "verified",
        "ineffective",
    ]


def test_an_injection_that_failed_proves_nothing() -> None:
    events = injected(1)[:1]
    events.append(events[0] | {"type": "fail", "error": "the engine is gone"})
    result = check(*events)
    assert result.verdict == "unknown"
    assert snapshot("the engine is gone") in wording(result.sentence)
    assert result.statistics["failed"] == 1


def test_an_injection_that_never_returned_is_unfinished() -> None:
    result = check(*injected(1)[:1])
    assert result.verdict == "unknown"
    assert result.statistics["unfinished"] == 1


def test_a_healing_that_failed_is_named() -> None:
    result = check(*injected(1), *injected(2, healed=False))
    assert result.verdict == "valid"
    assert result.sentence == snapshot("all 2 faults are verified; healing kill #2 failed: still down")
    assert result.statistics["healing_failed"] == 1


def test_packets_that_only_one_fault_can_have_hit_prove_it_without_pings() -> None:
    def slow(number: int, link: str, begins: int, heals: int) -> list[Event]:
        begin, injection, healing, healed = injected(number, effective=None, fault="slow")
        begin["time"], injection["time"], healing["time"], healed["time"] = begins, begins, heals, heals
        return [begin, {**injection, "links": [link]}, healing, {**healed, "packets": {link: {"delayed": 1}}}]

    alone = check(*slow(1, "n1->n2", 0, 5), *slow(2, "n1->n2", 6, 9), *slow(3, "n2->n3", 0, 9))
    assert alone.statistics["verified"] == 3
    assert alone.statistics["injections"][0]["detail"] == snapshot("1 packet delayed (n1->n2 1); detail 1")
    assert check(*slow(1, "n1->n2", 0, 5), *slow(2, "n1->n2", 4, 9)).statistics["unverified"] == 2


def test_packets_that_an_overlapping_fault_did_not_count_prove_a_fault() -> None:
    def counted(number: int, packets: dict[str, int] | None) -> list[Event]:
        begin, injection, healing, healed = injected(number, effective=None, fault="latency")
        counts = {} if packets is None else {"packets": {"client->n1": packets}}
        return [begin, {**injection, "links": ["client->n1"]}, healing, {**healed, "time": 9, **counts}]

    def proofs(other: dict[str, int] | None) -> list[str]:
        result = check(*counted(1, {"delayed": 40, "reset": 3}), *counted(2, other))
        return [injection["proof"] for injection in result.statistics["injections"]]

    assert proofs({"delayed": 2, "reset": 3}) == ["verified", "unverified"]
    assert proofs({"delayed": 40, "reset": 9}) == ["unverified", "verified"]
    assert proofs(None) == ["unverified", "unverified"]


def test_a_failed_injection_is_not_said_to_have_had_no_effect() -> None:
    begin, injection, *_ = injected(1, fault="corrupt")
    result = check(begin, {**injection, "type": "fail", "error": "n1 was killed"})
    assert result.verdict == "unknown"
    assert result.sentence == snapshot("no fault was fully injected (corrupt #1: n1 was killed)")


def test_a_clean_stop_that_had_to_kill_is_not_said_to_have_had_no_effect() -> None:
    history = [*injected(1, effective=False, fault="pause"), *injected(2, effective=False, fault="restart")]
    history[5]["evidence"]["measurements"] = [{"was_killed": True}]
    result = check(*history)
    assert result.verdict == "unknown"
    assert result.sentence == snapshot("no fault had its intended effect (pause #1: detail 1)")


def test_a_replica_that_does_not_return_is_named_with_the_faults_of_that_time() -> None:
    def described(state: str, other_healed_at: int) -> str:
        row = {"replica": "n3", "state": state, "answers": False, "as_expected": False}
        kill = RecordedInjection(1, "kill", 0, 0, healed_at=5, healing="ineffective", healing_measurements=[row])
        return describe_failed_healings([kill, RecordedInjection(2, "pause", 1, 1, healed_at=other_healed_at)])

    assert described("up", 9) == snapshot(
        "healing kill #1 was not confirmed: n3 was running but did not respond, during pause #2"
    )
    assert described("up", 2) == snapshot("healing kill #1 failed: n3 was running but did not respond; see the logs")
    assert described("down", 9) == snapshot("healing kill #1 failed: n3 was down; see the logs")
