"""Episodes that share a run, and fault durations that follow the failover time. No replicas are started."""

from __future__ import annotations

from dataclasses import replace

import pytest
import yaml

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.run.calls import read_calls
from rashomon.checking.checkers.run.downtime import leader_outages
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.harness.engine.idle_time import EPISODE_PAUSE_SECONDS
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.workloads.replica_activity import AcknowledgedChange, ReplicaActivity
from rashomon.search.real.episodes import expected_seconds, single_episodes
from rashomon.search.real.resume import fit_choice
from tests.search.test_real_search import (  # noqa: F401
    POSSIBLE_PATTERNS,
    VALID,
    can_lose_power,
    describe,
    search_of,
)
from tests.support.search_runs import damage, violation
from tests.support.staged_runs import ALL, Run

pytestmark = pytest.mark.slow

SLOW = replace(VALID, cluster_seconds=30.0, failover_seconds=1.0, injections=100)


def first_pass(search, outcome_of=lambda trial: SLOW):
    trials = []
    while search.patterns.untried_patterns():
        trial = search.next_trial()
        search.record(trial, replace(outcome_of(trial), acceptance={"unicode": "refused"}))
        trials += [trial] if trial.is_first_pass else []
    return trials


def after_opening(search):
    while (trial := search.next_trial()).is_opening:
        search.record(trial, SLOW)
    return trial


@pytest.mark.long
def test_three_short_runs_have_each_kind_of_fault_and_only_the_second_is_traced(tmp_path):
    search = search_of(describe(tmp_path, leader="leader_role: leader\nsurvives: [clock]\n"))
    cases = list(map(search.case_of, first_pass(search)[:3]))
    assert [(planned_kinds(case), len(case.nemesis.streams), case.needs_sync_tracing) for case in cases] == [
        (["network", "crash"], 2, False),
        (["power loss"], 1, True),
        (["network", "pause", "restart", "clock"], 5, False),
    ]


@pytest.mark.long
def test_a_slow_cluster_plays_more_patterns_than_a_fast_one(tmp_path):
    search = search_of(describe(tmp_path))
    slow = first_pass(search)
    fast = first_pass(search_of(describe(tmp_path)), lambda trial: replace(SLOW, cluster_seconds=4.0))
    assert len(slow) < len(fast) < len(POSSIBLE_PATTERNS) / 2
    assert {run.words for trial in slow for run in (trial, *trial.later)} == POSSIBLE_PATTERNS
    assert "clean stops and crashes" not in {later.words for trial in slow for later in trial.later}


@pytest.mark.long
def test_each_episode_keeps_the_faults_of_its_pattern_and_follows_a_pause(tmp_path):
    search = search_of(describe(tmp_path))
    trial = after_opening(search)
    assert [run.faults for run in single_episodes(trial.choice)[1:]] == [later.choice.faults for later in trial.later]
    injections = planned_injections(search.case_of(trial))
    for episode in trial.choice.episodes[1:]:
        healed = max(planned.until_seconds for planned in injections if planned.at_seconds < episode.at_seconds)
        assert episode.at_seconds - healed == pytest.approx(EPISODE_PAUSE_SECONDS)
    assert fit_choice(trial.choice, search.subjects[0]) == trial.choice


@pytest.mark.long
def test_a_saved_run_whose_episodes_do_not_fit_its_faults_keeps_only_the_faults(tmp_path):
    search = search_of(describe(tmp_path))
    choice = search.next_trial().choice
    edited = replace(choice, faults=choice.faults[:1])
    assert fit_choice(edited, search.subjects[0]) == replace(edited, episodes=[])


@pytest.mark.long
def test_patterns_that_a_run_has_not_reached_get_another_cluster(tmp_path):
    search = search_of(describe(tmp_path))
    trial = after_opening(search)
    first, second, *_ = single_episodes(trial.choice)
    search.record(trial, replace(SLOW, injections=len(first.faults) + len(second.faults)))
    assert {trial.pattern_key, trial.later[0].pattern_key} <= search.state.runs_by_shape.keys()
    assert {(0, later.words) for later in trial.later[1:]} <= {*search.patterns.untried_patterns()}


@pytest.mark.long
def test_a_running_episode_is_not_started_again_and_episodes_end_within_the_budget(tmp_path):
    search = search_of(describe(tmp_path))
    trial = after_opening(search)
    other = search.next_trial([trial])
    assert {run.words for run in (other, *other.later)}.isdisjoint(run.words for run in (trial, *trial.later))
    assert 0 < len(search.next_trial(seconds_left=40).later) < len(trial.later)


@pytest.mark.long
def test_no_episode_is_added_whose_slow_failover_would_outlast_the_time(tmp_path):
    search = search_of(describe(tmp_path))
    search.plans[0].learned.failover_seconds = 30
    search.plans[0].learned.cluster_seconds = 30
    trial = search.patterns.with_later_patterns(search.patterns.openings()[0], (), 60)
    assert trial.later
    assert expected_seconds(trial.choice, 30) <= 60


@pytest.mark.long
@pytest.mark.parametrize("needs_past", [False, True])
def test_a_finding_is_tried_on_a_fresh_cluster_with_each_suspected_episode(tmp_path, needs_past):
    search = search_of(describe(tmp_path))
    trial = after_opening(search)
    first, second, third, *_ = single_episodes(trial.choice)
    in_second = len(first.faults) + 1
    lost = violation(damage("lost write", "network"), faults_took_effect=True, injections=100)
    search.record(trial, replace(lost, suspected_injections={0: [in_second, in_second + len(second.faults)]}))
    tried = []
    while (alone := search.next_trial()).purpose == "isolation":
        tried.append([run.faults for run in single_episodes(alone.choice) or [alone.choice]])
        is_cause = bool(alone.choice.episodes) if needs_past else alone.choice.faults == second.faults
        search.record(alone, lost if is_cause else SLOW)
    repeated = [[second.faults, *[third.faults] * 3]] if needs_past else []
    assert tried == [[third.faults], [second.faults], *repeated]
    (finding,) = search.state.findings
    best = finding.best.choice
    assert [run.faults for run in single_episodes(best) or [best]] == tried[-1]


@pytest.mark.long
def test_a_finding_is_tried_alone_only_after_the_opening(tmp_path):
    search = search_of(describe(tmp_path))
    lost = violation(damage("lost write", "crash"), faults_took_effect=True, injections=100)
    search.record(search.next_trial(), replace(lost, suspected_injections={0: [1]}))
    assert after_opening(search).purpose == "isolation"
    assert not search.patterns.openings()


def test_the_keys_to_read_back_were_last_changed_shortly_before_a_fault_or_a_healing():
    activity = ReplicaActivity()
    for time, key in enumerate(["old", "a", "busy", "b", "c", "d", "busy"]):
        activity.record_change("n1", AcknowledgedChange(time, time, key))
    assert activity.keys_changed_before([0, 4, 7], 2) == ["a", "b", "d", "busy"]


def durations(search):
    trials = search.patterns.first_pass()
    return {trial.words: [options["for_seconds"] for _, options in trial.choice.named_faults] for trial in trials}


@pytest.mark.long
def test_a_fault_that_is_meant_to_cause_a_failover_lasts_long_enough(tmp_path):
    search = search_of(describe(tmp_path))
    usual = durations(search)
    search.plans[0].learned.failover_seconds = 1.2
    assert (usual["the leader is paused"], durations(search)["the leader is paused"]) == ([8], [5])
    search.plans[0].learned.failover_seconds = 12
    longer = durations(search)
    assert longer["the leader is paused"] == [26]
    assert longer["several pauses"] == [26] * 5
    assert longer["several restarts"] == [26, 26, 0.5]
    assert longer["a follower rejoins while the leader is down"] == [3, 26]
    for name in ("a follower is isolated silently", "the leader is killed while packets are lost", "several bridges"):
        assert longer[name] == usual[name]


def measured_search(directory, **times):
    keys = yaml.safe_dump({"leader_role": "leader", "measured": {"start_seconds": 1, **times}})
    return search_of(describe(directory, leader=keys))


def isolations_in(trials):
    """Return how long the leader is isolated in the first pattern, and in the repeated failovers."""
    runs = {run.words: run.choice for trial in trials for run in (trial, *trial.later)}
    return [runs[name].named_faults[0][1]["for_seconds"] for name in ("the leader is isolated", "several failovers")]


@pytest.mark.long
def test_the_first_run_already_outlasts_the_measured_failover(tmp_path):
    search = measured_search(tmp_path, restart_seconds=5, failover_seconds=30)
    trials = first_pass(search, lambda trial: replace(VALID, failover_seconds=0.1))
    assert isolations_in(trials) == [62, 62]
    assert search.case_of(trials[0]).recovery_seconds == 105
    assert not any(run.contradiction for run in search.state.runs)


@pytest.mark.long
def test_a_failover_that_was_measured_not_to_come_is_not_awaited_again(tmp_path):
    search = measured_search(tmp_path, no_failover_within_seconds=45)
    assert isolations_in(first_pass(search, lambda trial: replace(VALID, seconds_without_failover=26))) == [26, 4]
    assert not any(run.contradiction for run in search.state.runs)


def takeovers_in(run):
    calls = list(read_calls(run.events, CheckOptions()))
    injections = [replace(fault, roles={"n1": "leader"}) for fault in find_injections(run.events)]
    return [wait for _, wait in leader_outages(injections, calls, ALL, run.evidence().counts.faults, "leader")]


@pytest.mark.parametrize(
    ("targets", "writer", "are_seen"),
    [(["n1"], "n1", [False]), (["n1"], "n2", [True]), (ALL, "n1", []), (["n3"], "n2", [])],
)
def test_only_a_write_to_another_replica_during_an_outage_of_the_leader_is_a_failover(targets, writer, are_seen):
    run = Run()
    run.inject("partition", targets)
    run.send("write", "a", 1, replica=writer)
    run.send("write", "a", 2, replica="n3", outcome="info")
    run.heal()
    run.send("write", "a", 3, replica="n2")
    assert [wait is not None for wait in takeovers_in(run)] == are_seen


@pytest.mark.parametrize(("leaders", "is_lacking"), [(["n1"], True), (["n1", "n2"], False), ([], False)])
def test_a_write_that_was_redirected_to_the_isolated_leader_is_no_failover(leaders, is_lacking):
    run = Run()
    for leader in leaders[:1]:
        run.lead(leader)
    run.inject("partition", ["n1"])
    for leader in leaders:
        run.lead(leader)
    run.send("write", "a", 1, replica="n2")
    run.heal()
    (wait,) = takeovers_in(run)
    assert (wait is None) == is_lacking


def contradictions_in(search):
    return [run.contradiction for run in search.state.runs if run.contradiction]


@pytest.mark.long
@pytest.mark.parametrize(
    ("times", "instead"),
    [({"failover_seconds": 2}, "instead of 2 s"), ({"no_failover_within_seconds": 3}, "although none was measured")],
)
def test_a_slower_failover_is_reported_once_and_makes_later_faults_longer(tmp_path, times, instead):
    search = measured_search(tmp_path, **times)
    trials = first_pass(search, lambda trial: replace(VALID, failover_seconds=20.0))
    assert contradictions_in(search) == [
        f"A failover took 20.0 s {instead}, so later faults of the leader last longer."
    ]
    assert isolations_in(trials) == [26, 42]


@pytest.mark.long
def test_after_a_missing_failover_faults_of_the_leader_begin_later_and_last_longer(tmp_path):
    search = measured_search(tmp_path, failover_seconds=0.1)
    search.record(search.next_trial(), replace(VALID, seconds_without_failover=26))
    options_by_pattern = {trial.words: trial.choice.named_faults[0][1] for trial in search.patterns.first_pass()}
    assert options_by_pattern["the leader is paused"] == {"target": "leader", "at_seconds": [15], "for_seconds": 54}
    assert options_by_pattern["a follower is isolated silently"]["at_seconds"] == [4]


@pytest.mark.long
def test_a_failover_that_is_missing_twice_is_no_longer_awaited(tmp_path):
    def outcome_of(trial):
        _, options = trial.choice.named_faults[0] if trial.choice.faults else ("", {})
        return replace(VALID, seconds_without_failover=options["for_seconds"] if "leader" in options.values() else 0)

    search = measured_search(tmp_path, failover_seconds=2)
    first_pass(search, outcome_of)
    assert contradictions_in(search) == [
        "No replica took over within 26 s, although 2 s were measured, so later faults of the leader begin later and "
        "last longer.",
        "No replica took over within 54 s either, so later runs do not wait for a failover.",
    ]


@pytest.mark.long
def test_a_slow_recovery_makes_later_runs_wait_longer(tmp_path):
    search = measured_search(tmp_path, restart_seconds=2)
    trials = first_pass(search, lambda trial: replace(VALID, recovery_seconds=40.0))
    assert contradictions_in(search) == ["The recovery took 40 s, so later runs wait 120 s for it."]
    assert [search.case_of(trial).recovery_seconds for trial in trials[:2]] == [60, 120]
