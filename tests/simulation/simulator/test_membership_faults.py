"""The faults `join`, `leave` and `replace`, in simulated runs of a protocol whose members can change."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.diagnosis.fault_timeline import read_roles
from rashomon.simulation.simulator.run import SimulationResult, simulate
from tests.support.snapshots import message_contains

CAMPAIGN = """
systems: tests.support.changing_members:ChangingMembers
cluster: simulated
replicas: {{server: 3, spare: 2}}
duration_seconds: 12
clients: {{rate_per_second: 60, mode: {mode}}}
simulation: {{liveness_seconds: 0}}
faults:
  - {fault}
"""


def run(directory: Path, fault: str, mode: str = "leader") -> tuple[SimulationResult, list[RecordedInjection]]:
    (directory / "members.yaml").write_text(CAMPAIGN.format(fault=fault, mode=mode))
    (spec,) = load_campaign(directory / "members.yaml")
    result = simulate(spec)
    return result, find_injections(result.events)


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "targets"),
    [
        ("join", {"n4", "n5"}),
        ("join: {target: n5}", {"n5"}),
        ("leave: {target: follower}", {"n2", "n3"}),
        ("replace: {target: follower}", {"n2", "n3"}),
        ("replace: {target: n3, by: spare}", {"n3"}),
    ],
)
def test_members_change_and_change_back(tmp_path: Path, fault: str, targets: set[str]) -> None:
    result, injections = run(tmp_path, fault)
    assert len(injections) == 2
    for injection in injections:
        assert (injection.proof, injection.healing) == ("verified", "verified"), injection
        assert set(injection.targets) <= targets
        (change,), (change_back,) = injection.measurements, injection.healing_measurements
        assert change["before"] == change_back["now"] == ["n1", "n2", "n3"]
        assert change["now"] == change_back["before"] != change["before"]
    assert not result.invariant_violations


@pytest.mark.slow
def test_only_members_are_sent_operations(tmp_path: Path) -> None:
    result, injections = run(tmp_path, "join: {target: n4, at_seconds: [4], for_seconds: 5}", mode="pinned")
    used = [event for event in result.events if event["type"] == "invoke" and isinstance(event["process"], int)]
    began, ended = injections[0].began, injections[0].ended
    assert ended is not None

    def replicas(since: int, until: float) -> set[str]:
        return {event["replica"] for event in used if since < event["time"] < until}

    first = {"n1", "n2", "n3"}
    assert (replicas(-1, began), replicas(began, ended), replicas(ended, float("inf"))) == (
        first,
        first | {"n4"},
        first,
    )


@pytest.mark.parametrize(
    ("replicas", "fault", "sentence"),
    [
        ("5", "join", snapshot("join: all 5 replicas are members from the start: add spare replicas")),
        ("5", "replace: {by: spare}", snapshot("replace: there is no spare replica: use `by: itself`")),
        ("1", "leave", snapshot("leave: the only member can't leave, since no majority would be left")),
        (
            "5",
            "leave: {target: minority}",
            snapshot("leave: this fault changes one replica at a time, so target 'minority' is not allowed"),
        ),
        ("{server: 3, spare: 2}", "join: {target: n9}", "unknown target 'n9'"),
        (
            "{server: 2, spare: 2}",
            "kill: {target: minority}",
            snapshot("with 2 replicas, any failure leaves no majority"),
        ),
        ("{server: 3, cache: 2}", "kill", snapshot("has no part 'cache', only server and spare")),
    ],
)
def test_impossible_changes_are_rejected_before_the_run(
    tmp_path: Path, replicas: str, fault: str, sentence: str
) -> None:
    text = CAMPAIGN.format(fault=fault, mode="leader").replace("{server: 3, spare: 2}", replicas)
    (tmp_path / "members.yaml").write_text(text)
    with pytest.raises(BadInput, check=message_contains(sentence)):
        load_campaign(tmp_path / "members.yaml")


def test_a_protocol_with_fixed_members_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "members.yaml").write_text("{systems: paxos, workloads: write-once, faults: leave}")
    with pytest.raises(BadInput, check=message_contains(snapshot("leave: the members of paxos can't change"))):
        load_campaign(tmp_path / "members.yaml")


@pytest.mark.long
def test_the_timeline_shows_who_was_a_member(tmp_path: Path) -> None:
    result, (injection,) = run(tmp_path, "join: {target: n4, at_seconds: [4], for_seconds: 5}")
    intervals = [interval for interval in read_roles(result.statuses, 12 * 10**9) if interval.replica == "n4"]
    assert [interval.role for interval in intervals] == ["no member", "follower", "no member"]
    for interval, change_time in zip(intervals[1:], (injection.began, injection.ended), strict=True):
        assert change_time is not None and abs(interval.began - change_time) < 10**9, (
            "statuses are sampled twice a second"
        )
