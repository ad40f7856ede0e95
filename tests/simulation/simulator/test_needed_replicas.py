"""The liveness test excuses a stall only if the protocol, by design, needs a replica that the test has removed."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import load_campaign
from rashomon.node.protocols.partitioned.views import MapCommands
from rashomon.simulation.simulator.run import simulate

pytestmark = pytest.mark.slow

COMMON = """
cluster: simulated
duration_seconds: 2
clients: {concurrency: 3, rate_per_second: 20, timeout_seconds: 0.5}
simulation: {liveness_seconds: 5}
"""
SEED = 44  # of three named groups, the liveness test then removes n2, n4 and n9
NAMED_PRIMARIES = """
systems: {partitioned: {groups: primary-backup, ranges: {group 1: [0, 59]}}}
replicas: {map: 3, group 1: 3, group 2: 3}
workloads: list-append
"""
BACKUPS_DOWN = """
faults:
  backups down:
    - kill: {target: n5, at_seconds: [0.5], for_seconds: 5}
    - kill: {target: n6, at_seconds: [0.5], for_seconds: 5}
"""


def liveness_result(directory: Path, campaign: str) -> str:
    """Run a campaign, and return the result of its liveness test."""
    file = directory / "campaign.yaml"
    file.write_text(COMMON + campaign)
    (spec,) = load_campaign(file)
    events = simulate(spec.model_copy(update={"seed": SEED}), statuses=False).events
    (result,) = [event for event in events if event["f"] in ("progress", "stalled")]
    assert all(event["is_met"] for event in events if event["f"] == "condition"), "the whole cluster recovers"
    return f"{result['f']}: {result['value']}"


@pytest.mark.long
def test_a_group_may_wait_for_the_only_member_of_its_view(tmp_path: Path) -> None:
    assert liveness_result(tmp_path, NAMED_PRIMARIES + BACKUPS_DOWN) == snapshot(
        "progress: progress was not required of n1, n3, n5, n6, n7, n8 on their own: the latest view of group 1 has only n4"
    )


@pytest.mark.long
def test_a_group_must_fail_over_to_a_member_of_its_view(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "made progress on their own" in liveness_result(tmp_path, NAMED_PRIMARIES)
    monkeypatch.setattr(MapCommands, "name_primaries", lambda self: None)
    assert liveness_result(tmp_path, NAMED_PRIMARIES) == snapshot(
        "stalled: no progress for 5 s with n1, n3, n5, n6, n7, n8 connected"
    )


@pytest.mark.long
def test_a_majority_of_the_cluster_may_lack_a_majority_of_a_group(tmp_path: Path) -> None:
    campaign = "systems: {partitioned: {ranges: {group 1: [0, 59]}}}\nreplicas: 9\nworkloads: list-append"
    assert liveness_result(tmp_path, campaign) == snapshot(
        "progress: progress was not required of n1, n2, n3, n4, n8 on their own: group 1 needs a majority of n4, n5, n6"
    )


@pytest.mark.parametrize("option", ["read_quorum", "write_quorum"])
def test_a_quorum_may_be_larger_than_a_majority(tmp_path: Path, option: str) -> None:
    campaign = f"systems: {{quorum: {{{option}: 3}}}}\nreplicas: 3\nworkloads: {{register: {{cas: 0}}}}"
    assert liveness_result(tmp_path, campaign) == snapshot(
        "progress: progress was not required of n1, n3 on their own: a quorum needs 3 replicas"
    )
