"""Fault patterns that share a cluster, and fault durations that follow the failover time. No replicas are started."""

from __future__ import annotations

from dataclasses import replace

import pytest
import yaml

from rashomon.harness.checkers.checker import CheckOptions
from rashomon.harness.checkers.run.calls import read_calls
from rashomon.harness.checkers.run.downtime import leader_outages
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.harness.engine.scenario import planned_injections
from rashomon.harness.explore.real.resume import fit_choice
from rashomon.harness.explore.real.stages import single_stages
from rashomon.harness.history.faults import find_injections
from tests.harness.explore.test_real_search import (  # noqa: F401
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
        trials += [trial] if trial.purpose == "shape" else []
    return trials


def until_shared(search, stages):
    while len((trial := search.next_trial()).choice.stages) < stages:
        search.record(trial, replace(SLOW, acceptance={"unicode": "refused"}))
    return trial


def test_a_slow_cluster_serves_several_patterns_and_a_fast_one_does_not(tmp_path):
    search = search_of(describe(tmp_path))
    slow = first_pass(search)
    fast = first_pass(search_of(describe(tmp_path)), lambda trial: replace(SLOW, cluster_seconds=4.0))
    assert not any(trial.later for trial in fast)
    assert len(slow) < 0.65 * len(fast)
    assert {name for run in search.state.runs for name in run.patterns} == POSSIBLE_PATTERNS
    followers = {later.words for trial in slow for later in trial.later}
    assert followers.isdisjoint({"clean stops and crashes", "all are restarted", "all lose power"})
    for trial in slow:
        kinds = {*planned_kinds(search.case_of(trial))} - {"network"}
        assert all({*later.choice.fault_kinds} - {"network"} == kinds for later in trial.later)


def test_each_stage_keeps_the_faults_and_times_of_its_pattern(tmp_path):
    search = search_of(describe(tmp_path))
    trial = until_shared(search, 3)
    stages = list(single_stages(trial.choice))
    assert [(stage.faults, stage.seconds) for stage in stages[1:]] == [
        (later.choice.faults, later.choice.seconds) for later in trial.later
    ]
    injections = planned_injections(search.case_of(trial))
    for stage in trial.choice.stages[1:]:
        assert all(not planned.at_seconds < stage.at_seconds < planned.until_seconds + 3 for planned in injections)
    assert fit_choice(trial.choice, search.subjects[0]) == trial.choice


def test_patterns_that_a_run_has_not_reached_get_another_cluster(tmp_path):
    search = search_of(describe(tmp_path))
    trial = until_shared(search, 3)
    first, second, *_ = single_stages(trial.choice)
    search.record(trial, replace(SLOW, injections=len(first.faults) + len(second.faults)))
    assert search.state.runs[-1].patterns == [trial.words, trial.later[0].words]
    assert {(0, later.words) for later in trial.later[1:]} <= {*search.patterns.untried_patterns()}


def test_a_running_stage_is_not_started_again_and_stages_end_within_the_budget(tmp_path):
    search = search_of(describe(tmp_path))
    trial = until_shared(search, 3)
    assert {*search.next_trial([trial]).pattern_keys}.isdisjoint(trial.pattern_keys)
    assert not search.next_trial(seconds_left=31).later


@pytest.mark.parametrize("needs_earlier_stages", [False, True])
def test_a_finding_is_tried_on_a_fresh_cluster_with_each_suspected_stage(tmp_path, needs_earlier_stages):
    search = search_of(describe(tmp_path))
    trial = until_shared(search, 3)
    stages = list(single_stages(trial.choice))
    in_second = len(stages[0].faults) + 1
    lost = violation(damage("lost write", "network"), faults_took_effect=True, injections=100)
    search.record(trial, replace(lost, suspected_injections={0: [in_second, in_second + len(stages[1].faults)]}))
    tried = []
    while (alone := search.next_trial()).purpose == "isolation":
        tried.append(alone.choice.faults_name)
        is_cause = alone.choice.faults == stages[2].faults and not needs_earlier_stages
        search.record(alone, lost if is_cause else SLOW)
    (finding,) = search.state.findings
    assert tried == [stages[1].faults_name, stages[2].faults_name]
    assert finding.best.choice.faults == (trial.choice if needs_earlier_stages else stages[2]).faults


def test_a_finding_of_the_first_stage_is_tried_alone_only_after_the_opening(tmp_path):
    search = search_of(describe(tmp_path))
    trial = until_shared(search, 2)
    lost = violation(damage("lost write", "crash"), faults_took_effect=True, injections=100)
    search.record(trial, replace(lost, suspected_injections={0: [1]}))
    phases = []
    while (following := search.next_trial()).purpose != "isolation":
        phases.append(following.phase)
        search.record(following, SLOW)
    assert set(phases) == {"opening"}


def test_a_run_with_many_slow_failovers_does_not_begin_at_the_end_of_the_budget(tmp_path):
    search = search_of(describe(tmp_path))
    slow = replace(SLOW, failover_seconds=20.0, acceptance={"unicode": "refused"})
    while (trial := search.next_trial()).words != "several pauses":
        search.record(trial, slow)
    assert search.next_trial(is_budget_ending=True, seconds_left=300).words == "several pauses"
    assert search.next_trial(is_budget_ending=True, seconds_left=110).words != "several pauses"


def durations(search):
    trials = search.patterns.first_pass()
    return {trial.words: [options["for_seconds"] for _, options in trial.choice.named_faults] for trial in trials}


def test_a_fault_that_is_meant_to_cause_a_failover_lasts_long_enough(tmp_path):
    search = search_of(describe(tmp_path))
    usual = durations(search)
    search.plans[0].learned.failover_seconds = 1.2
    assert durations(search) == usual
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
    isolations = [trial.choice.named_faults[0][1] for trial in trials if trial.words == "the leader is isolated"]
    return [(options["for_seconds"], len(options["at_seconds"])) for options in isolations]


def test_the_first_run_already_outlasts_the_measured_failover(tmp_path):
    search = measured_search(tmp_path, restart_seconds=5, failover_seconds=30)
    trials = first_pass(search, lambda trial: replace(VALID, failover_seconds=0.1))
    assert isolations_in(trials) == [(62, 1)]
    assert (62, 5) in isolations_in(search.patterns.first_pass())
    assert search.case_of(trials[0]).recovery_seconds == 105
    assert not any(run.contradiction for run in search.state.runs)


def test_a_failover_that_was_measured_not_to_come_is_not_repeated(tmp_path):
    search = measured_search(tmp_path, no_failover_within_seconds=45)
    assert isolations_in(first_pass(search, lambda trial: replace(VALID, seconds_without_failover=26))) == [(26, 1)]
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
    assert isolations_in(trials) == [(26, 1)]
    assert (42, 5) in isolations_in(search.patterns.first_pass())


def test_after_a_missing_failover_faults_of_the_leader_begin_later_and_last_longer(tmp_path):
    search = measured_search(tmp_path, failover_seconds=0.1)
    search.record(search.next_trial(), replace(VALID, seconds_without_failover=26))
    options_by_pattern = {trial.words: trial.choice.named_faults[0][1] for trial in search.patterns.first_pass()}
    assert options_by_pattern["the leader is paused"] == {"target": "leader", "at_seconds": [15], "for_seconds": 54}
    assert options_by_pattern["a follower is isolated silently"]["at_seconds"] == [4]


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


def test_a_slow_recovery_makes_later_runs_wait_longer(tmp_path):
    search = measured_search(tmp_path, restart_seconds=2)
    trials = first_pass(search, lambda trial: replace(VALID, recovery_seconds=40.0))
    assert contradictions_in(search) == ["The recovery took 40 s, so later runs wait 120 s for it."]
    assert [search.case_of(trial).recovery_seconds for trial in trials[:2]] == [60, 120]
