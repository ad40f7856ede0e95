"""The runs of random episodes. No replicas are started."""

from __future__ import annotations

from itertools import combinations, pairwise

import pytest

from rashomon.harness.engine.scenario import planned_injections
from rashomon.search.real.episodes import single_episodes
from rashomon.search.real.playbook import RANDOM_RUN
from rashomon.search.real.resume import fit_choice
from tests.search.test_real_search import (  # noqa: F401
    VALID,
    after_first_pass,
    can_lose_power,
    describe,
    play,
    random_choices,
    search_of,
)

pytestmark = pytest.mark.long

SURVIVES = "leader_role: leader\nsurvives: [clock, corrupt, upgrade: {to: {size: 2}}]\n"


def random_runs(search, count):
    search.plans[0].learned.failover_seconds = 1.0
    return [choice for choice in random_choices(search.plans[0], count) if choice.faults_name == RANDOM_RUN]


def episodes_of(search, choices):
    runs = (run for choice in choices for run in single_episodes(choice) or [choice])
    return [planned_injections(search.subjects[0].case(run)) for run in runs]


def overlaps_in(episodes):
    pairs = (pair for episode in episodes for pair in combinations(episode, 2))
    return {(first.fault, later.fault) for first, later in pairs if later.at_seconds < first.until_seconds}


def test_a_seed_repeats_its_runs_and_a_resumed_search_has_new_ones(tmp_path):
    path = describe(tmp_path)
    done = [trial.choice for trial, _ in play(after_first_pass(path, untried=""), lambda case: VALID, 3)]
    assert [choice.faults for choice in done] == [
        choice.faults for choice in random_choices(search_of(path).plans[0], 3)
    ]
    assert done[0].faults not in (done[1].faults, random_choices(search_of(path, seed=2).plans[0], 1)[0].faults)


def test_the_generator_reaches_each_situation(tmp_path):
    search = search_of(describe(tmp_path, leader=SURVIVES))
    choices = random_runs(search, 32)
    episodes = episodes_of(search, choices)
    assert overlaps_in(episodes) >= {("partition", "clock"), ("partition", "kill"), ("kill", "kill")}
    assert any(
        first.fault == later.fault == "kill"
        and first.options["target"] == later.options["target"] in ("n1", "n2", "n3")
        for episode in episodes
        for first, later in pairwise(episode)
        if 0 < later.at_seconds - first.until_seconds < 0.5
    )
    assert {choice.load.rate_per_second for choice in choices} == {40, 200, 300, 600}
    assert any(choice.workload_options.get("processes_per_key") == choice.load.concurrency for choice in choices)
    assert any(choice.loses_power for choice in choices)
    assert any({*choice.fault_kinds}.isdisjoint({"crash", "power loss", "restart"}) for choice in choices)
    faults = [[fault for fault, _ in choice.named_faults] for choice in choices]
    assert max(names.count("upgrade") for names in faults) == 1
    assert not any("corrupt" in names for names in faults)
    assert [fit_choice(choice, search.subjects[0]) for choice in choices] == choices


def test_some_episodes_have_slow_links_from_before_their_first_fault_until_their_end(tmp_path):
    search = search_of(describe(tmp_path, leader=SURVIVES))
    episodes = [episode for episode in episodes_of(search, random_runs(search, 8)) if len(episode) > 1]
    slow = [
        episode
        for episode in episodes
        if episode[0].options.get("latency_ms") == 25
        and episode[0].at_seconds < episode[1].at_seconds
        and episode[0].until_seconds == pytest.approx(max(fault.until_seconds for fault in episode[1:]), abs=0.02)
    ]
    assert 0.2 < len(slow) / len(episodes) < 0.6


def test_faults_overlap_only_if_one_case_of_the_campaign_has_them(tmp_path):
    faults = [{"both": ["partition", "pause"]}, "kill"]
    search = search_of(describe(tmp_path), faults=faults)
    overlaps = overlaps_in(episodes_of(search, random_runs(search, 16)))
    assert {frozenset(pair) for pair in overlaps} == {frozenset({"partition", "pause"})}


def test_a_system_that_needs_a_survivor_has_one_crash_in_an_episode(tmp_path):
    search = search_of(describe(tmp_path, leader="leader_role: leader\nsurvives: [kill: {target: leader}]\n"))
    episodes = episodes_of(search, random_runs(search, 8))
    assert max(sum(planned.fault == "kill" for planned in episode) for episode in episodes) == 1


def test_outages_of_the_leader_outlast_a_slow_failover(tmp_path):
    search = search_of(describe(tmp_path))
    search.plans[0].learned.failover_seconds = 30
    choices = [choice for choice in random_choices(search.plans[0], 8) if choice.faults_name == RANDOM_RUN]
    assert any(options["for_seconds"] == 62 for choice in choices for _, options in choice.named_faults)
