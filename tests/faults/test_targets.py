"""Resolving a target to replicas."""

from __future__ import annotations

import random
import threading
from dataclasses import replace
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.faults import RecordedInjection
from rashomon.faults.cluster import term_sort_key
from rashomon.faults.context import STOPPED_STATES
from rashomon.faults.fault import RunContext
from rashomon.faults.targets import (
    TARGETS,
    candidates_of,
    choose_targets,
    has_replaced_target,
    names_role,
    target_problem,
)
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.run import run_quietly
from tests.support.fake_cluster import FakeCluster
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast


def setting(count: int = 5, leader_role: str | None = "leader") -> RunContext:
    return RunContext("local", tuple(f"n{number}" for number in range(1, count + 1)), "some-protocol", leader_role)


def pick(target: str, cluster: FakeCluster, seed: int = 0) -> tuple[str, ...]:
    return choose_targets(target, cluster, random.Random(seed)).replicas


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "sizes"),
    [
        (1, {"one": 1, "majority": 1, "all": 1}),
        (2, {"one": 1, "majority": 2, "all": 2}),
        (3, {"one": 1, "minority": 1, "majority": 2, "all": 3}),
        (4, {"one": 1, "minority": 1, "majority": 3, "all": 4}),
        (5, {"one": 1, "minority": 2, "majority": 3, "all": 5}),
        (9, {"one": 1, "minority": 4, "majority": 5, "all": 9}),
    ],
)
def test_the_number_of_replicas_in_a_target(count: int, sizes: dict[str, int]) -> None:
    cluster = FakeCluster(count)
    for target, size in sizes.items():
        for seed in range(10):
            chosen = pick(target, cluster, seed)
            assert len(set(chosen)) == size
            assert list(chosen) == sorted(chosen)


def test_a_replica_name_selects_that_replica() -> None:
    assert pick("n3", FakeCluster(5)) == ("n3",)


@pytest.mark.parametrize("target", first_is_fast(["one", "minority", "majority"]))
def test_random_targets_cover_all_replicas_and_do_not_depend_on_the_cluster(target: str) -> None:
    healthy, ill = FakeCluster(5), FakeCluster(5)
    ill.states.update(n1="down", n2="paused")
    chosen = [pick(target, healthy, seed) for seed in range(60)]
    assert {name for names in chosen for name in names} == set(healthy.replicas)
    assert [pick(target, ill, seed) for seed in range(60)] == chosen


@pytest.mark.slow
def test_the_leader_and_its_followers() -> None:
    for role in ("leader", "primary"):
        cluster = FakeCluster(5, leader_role=role, leader="n4")
        hit = choose_targets(role, cluster, random.Random(1))
        assert (hit.replicas, hit.roles, hit.note) == (("n4",), {"n4": role}, "")
        followers = {pick("follower", cluster, seed) for seed in range(60)}
        assert followers == {("n1",), ("n2",), ("n3",), ("n5",)}


@pytest.mark.slow
def test_every_role_of_a_system_is_a_target(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, roles = (
        FakeCluster(4, leader_role="primary"),
        {"n1": "primary", "n2": "owner", "n3": "cache", "n4": "owner"},
    )
    monkeypatch.setattr(cluster, "status", lambda replica: {"role": roles[replica]})
    run = replace(setting(4, "primary"), roles=("primary", "owner", "cache"))
    assert target_problem("owner", run) is None
    assert snapshot("did you mean 'owner'?") in wording(str(target_problem("ownr", run)))
    assert {pick("owner", cluster, seed) for seed in range(20)} == {("n2",), ("n4",)}
    assert candidates_of("owner", cluster, cluster.replicas) == ["n2", "n4"]
    roles.update(n2="cache", n4="cache")
    assert choose_targets("owner", cluster, random.Random(1)).note == snapshot("no owner found, so any replica")


@pytest.mark.slow
def test_a_system_can_define_its_own_name_for_the_leader_role() -> None:
    cluster = FakeCluster(5, leader_role="head", leader="n4")
    cluster.parts = dict.fromkeys(cluster.replicas, "group 1") | dict.fromkeys(("n4", "n5"), "group 2")
    run = RunContext("local", cluster.replicas, "x", "head", parts=cluster.parts)
    for target in ("head", "leader", "primary", "head of group 2"):
        assert target_problem(target, run) is None
        assert pick(target, cluster) == ("n4",)
        assert names_role(target, cluster.replicas, cluster.parts.values())
    assert candidates_of("head", cluster, cluster.replicas) == ["n4"]
    assert snapshot("did you mean 'head'?") in wording(str(target_problem("haed", run)))
    assert snapshot("did you mean 'leader'?") in wording(
        str(target_problem("head", replace(run, leader_role="leader")))
    )
    for target in ("n4", "one", "minority of group 1", "group 2"):
        assert not names_role(target, cluster.replicas, cluster.parts.values())


@pytest.mark.slow
def test_of_several_leaders_the_highest_term_is_chosen() -> None:
    cluster = FakeCluster(5, leader="n1")
    cluster.roles["n3"] = "leader"
    cluster.terms.update(n1="9.n1", n3="10.n3")
    hit = choose_targets("leader", cluster, random.Random(1))
    assert hit.replicas == ("n3",)
    assert hit.note == snapshot("2 replicas said they were the leader: n1 (term 9.n1), n3 (term 10.n3)")


@pytest.mark.slow
def test_a_random_leader_is_chosen_among_several_without_terms() -> None:
    """A store with a leader for each shard has several leaders."""
    cluster = FakeCluster(5, leader="n1")
    cluster.roles.update(n3="leader", n4="leader")
    cluster.terms = dict.fromkeys(cluster.replicas)
    hits = [choose_targets("leader", cluster, random.Random(seed)) for seed in range(60)]
    assert {hit.replicas for hit in hits} == {("n1",), ("n3",), ("n4",)}
    assert {hit.note for hit in hits} == {"one of 3 replicas that claimed to be the leader: n1, n3, n4"}
    assert hits == [choose_targets("leader", cluster, random.Random(seed)) for seed in range(60)]


@pytest.mark.slow
def test_unresponsive_replicas_are_not_reported_as_non_leaders() -> None:
    cluster = FakeCluster(3)
    cluster.silent.update(cluster.replicas)
    hit = choose_targets("leader", cluster, random.Random(1))
    assert hit.note == snapshot("no replica reported its role, so any replica")


@pytest.mark.slow
def test_without_a_leader_any_replica_is_chosen_with_a_note() -> None:
    cluster = FakeCluster(5, leader="n2")
    cluster.states["n2"] = "down"
    hits = [choose_targets("leader", cluster, random.Random(seed)) for seed in range(60)]
    assert {hit.replicas[0] for hit in hits} == set(cluster.replicas)
    assert {hit.note for hit in hits} == {"no leader found, so any replica"}


@pytest.mark.slow
def test_a_replica_that_does_not_respond_is_not_chosen_as_follower() -> None:
    cluster = FakeCluster(3, leader="n1")
    cluster.silent.add("n2")
    assert {pick("follower", cluster, seed) for seed in range(20)} == {("n3",)}


@pytest.mark.slow
def test_the_leader_is_not_chosen_when_no_follower_responds() -> None:
    cluster = FakeCluster(3, leader="n1")
    cluster.states.update(n2="down", n3="down")
    hits = [choose_targets("follower", cluster, random.Random(seed)) for seed in range(20)]
    assert {hit.replicas for hit in hits} == {("n2",), ("n3",)}
    assert {hit.note for hit in hits} == {
        "no follower responded, so a replica that does not claim to be the leader was chosen"
    }


def test_terms_are_compared_as_numbers() -> None:
    assert term_sort_key("10.n1") > term_sort_key("9.n5")
    assert term_sort_key("(3, n2)") > term_sort_key("(3, n1)")
    assert term_sort_key(7) > term_sort_key(None)


def test_all_targets_are_accepted_if_the_run_has_them() -> None:
    for target in [*TARGETS, "n1", "n5"]:
        assert target_problem(target, setting()) is None
        assert target_problem(target, setting(leader_role="primary")) is None


@pytest.mark.parametrize(
    ("target", "where", "sentence"),
    [
        (
            "follower",
            setting(leader_role=None),
            snapshot("target 'follower': some-protocol has no leader: use 'one' or a replica's name"),
        ),
        ("laeder", setting(), snapshot("unknown target 'laeder' (the replicas are n1 to n5): did you mean 'leader'?")),
        ("n6", setting(), snapshot("unknown target 'n6' (the replicas are n1 to n5): did you mean 'n5'?")),
        (
            "minority",
            setting(2),
            snapshot(
                "target 'minority': with 2 replicas, any failure leaves no majority: use 'one', or 3 replicas or more"
            ),
        ),
        (
            "follower",
            setting(1),
            snapshot("target 'follower': a single replica has no followers: use 'one', or 2 replicas or more"),
        ),
    ],
)
def test_messages_about_targets(target: str, where: RunContext, sentence: str) -> None:
    assert target_problem(target, where) == sentence


@pytest.mark.long
def test_target_keywords_select_members_and_parts_can_be_targeted() -> None:
    cluster = FakeCluster(7)
    cluster.parts |= {"n6": "spare", "n7": "spare"}
    chosen_targets = {
        target: {pick(target, cluster, seed) for seed in range(200)} for target in ("one", "minority", "all", "spare")
    }
    members = set(cluster.replicas[:5])
    assert {name for names in chosen_targets["one"] for name in names} == members
    assert {len(names) for names in chosen_targets["minority"]} == {2} and set().union(
        *chosen_targets["minority"]
    ) == members
    assert chosen_targets["all"] == {cluster.replicas}
    assert chosen_targets["spare"] == {("n6",), ("n7",)}
    cluster.present_members = ["n1", "n2", "n6"]
    assert {name for seed in range(200) for name in pick("minority", cluster, seed)} == {"n1", "n2", "n6"}


@pytest.mark.slow
def test_targeting_a_minority_of_each_part_and_the_leader_of_a_part() -> None:
    cluster = FakeCluster(6)
    cluster.parts = {name: "group 1" if name < "n4" else "group 2" for name in cluster.replicas}
    cluster.roles |= {"n2": "leader", "n5": "leader", "n1": "follower"}
    run = RunContext("local", cluster.replicas, "x", "leader", parts=cluster.parts)
    for seed in range(50):
        first, second = pick("minority", cluster, seed)
        assert first < "n4" <= second
        assert pick("leader of group 2", cluster, seed) == ("n5",)
        assert set(pick("majority of group 1", cluster, seed)) < {"n1", "n2", "n3"}
        assert set(pick("group 2", cluster, seed)) < {"n4", "n5", "n6"}
    for target in ("minority", "group 2", "leader of group 2", "majority of group 1"):
        assert target_problem(target, run) is None
    assert snapshot("did you mean 'group 2'?") in wording(str(target_problem("grup 2", run)))
    assert snapshot("unknown target 'leader of group 3'") in wording(str(target_problem("leader of group 3", run)))


@pytest.mark.slow
@pytest.mark.parametrize("target", ["one", "minority", "majority", "leader"])
def test_a_random_choice_changes_only_if_it_hits_a_stopped_replica(target: str) -> None:
    cluster = FakeCluster(5)
    cluster.roles = dict.fromkeys(
        cluster.replicas, "follower"
    )  # without a leader, `leader` falls back to a random replica
    cluster.kill("n1")
    cluster.pause("n2")
    replaced = 0
    for seed in range(30):
        plain_rng, rng = random.Random(seed), random.Random(seed)
        plain, chosen = choose_targets(target, cluster, plain_rng), choose_targets(target, cluster, rng, STOPPED_STATES)
        assert set(plain.replicas) - {"n1", "n2"} <= set(chosen.replicas) <= {"n3", "n4", "n5"}
        assert len(chosen.replicas) == len(plain.replicas) and rng.random() == plain_rng.random()
        assert has_replaced_target(chosen.description) == (chosen.replicas != plain.replicas and target != "leader")
        replaced += chosen.replicas != plain.replicas
    assert replaced


def test_a_stopped_replica_is_chosen_if_it_is_named_or_no_other_is_left() -> None:
    cluster = FakeCluster(2)
    cluster.kill("n1")
    assert choose_targets("n1", cluster, random.Random(0), STOPPED_STATES).description == "n1"
    assert choose_targets("all", cluster, random.Random(0), STOPPED_STATES).description == "n1 n2"
    assert choose_targets("one", cluster, random.Random(1), STOPPED_STATES).description == snapshot(
        "n2 (instead of n1, which was down)"
    )
    cluster.kill("n2")
    assert choose_targets("one", cluster, random.Random(1), STOPPED_STATES).description == "n1"


def second_fault(tmp_path: Path, first: str, second: str, seed: int, is_randomized: bool = False) -> RecordedInjection:
    """Simulate a fault with a random target while another fault keeps n1 and n2 stopped."""
    faults = [{first: {"target": replica, "at_seconds": [0.1], "for_seconds": 0.8}} for replica in ("n1", "n2")]
    faults.append({second: {"target": "one", "at_seconds": [0.3], "for_seconds": 0.4}})
    campaign = {"cluster": "simulated", "systems": "raft", "replicas": 3, "duration_seconds": 1, "seeds": [seed]}
    (spec,) = parse_campaign(
        {**campaign, "clients": {"rate_per_second": 5}, "faults": {"all": faults}}, tmp_path / "campaign.yaml"
    )
    if is_randomized:
        spec = spec.model_copy(update={"nemesis": spec.nemesis.model_copy(update={"allowed": [first, second]})})
    result, _ = run_quietly(spec, tmp_path, threading.Event())
    assert isinstance(result, RunResult)
    return result.injections[2]


@pytest.mark.long
@pytest.mark.parametrize("fault", ["kill", "pause", "latency", "clock", "disk-slow", "message-loss"])
def test_a_fault_passes_over_dead_replicas_except_in_a_search(tmp_path: Path, fault: str) -> None:
    searched = (second_fault(tmp_path, "kill", fault, seed, is_randomized=True) for seed in range(10))
    seed = next(seed for seed, injection in enumerate(searched) if injection.targets != ["n3"])
    injection = second_fault(tmp_path, "kill", fault, seed)
    assert injection.targets == ["n3"] and has_replaced_target(injection.description)


@pytest.mark.slow
def test_a_paused_replica_can_still_be_killed(tmp_path: Path) -> None:
    assert second_fault(tmp_path, "pause", "kill", 1).targets != ["n3"]
    assert second_fault(tmp_path, "pause", "pause", 1).targets == ["n3"]


def test_the_candidates_of_a_role_stay_within_its_part() -> None:
    cluster = FakeCluster(5)
    cluster.parts |= {"n4": "spare", "n5": "spare"}
    assert candidates_of("follower of server", cluster, cluster.replicas) == ["n2", "n3"]
    assert candidates_of("one of spare", cluster, cluster.replicas) == ["n4", "n5"]
