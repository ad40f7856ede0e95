"""Findings do not depend on the order of the runs, and keep their numbers and their progress when groups change."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import permutations

import pytest

from rashomon.search.real.earlier_formats import add_missing_damage
from rashomon.search.real.grouping import group
from rashomon.search.real.state import SearchState
from tests.search.test_finding_rules import (
    CRASHES,
    CRASHES_ALONE,
    LOSS,
    LOSS_AFTER_RESTART,
    LOST_DELETE,
    MISSING,
    PARTITIONED,
    POWER_LOSSES,
    STALE,
    WITH_STEP,
    record,
    state_after,
    trial_of,
    with_cause,
)
from tests.support.search_runs import KILL_ALL, capable_machine, choice_of, damage, violation  # noqa: F401

LOSS_WITHOUT_FAULT = damage("lost write")
ANOMALIES = [*["lost write"] * 5, "unreadable key", "resurrected key", "stale read", "replica crashed", "missing write"]
ENTRIES = [*[PARTITIONED] * 6, WITH_STEP, CRASHES, CRASHES_ALONE, POWER_LOSSES]


def random_damage(rng):
    anomaly = rng.choice(ANOMALIES)
    faults = rng.sample(["network", "crash", "clock"], rng.choice([0, 1, 1, 1, 2, 2]))
    item = damage(anomaly, *faults, were_all_down="crash" in faults, is_confirmed=anomaly != "missing write")
    return with_cause(item, rng.choice(["", "", "", "election", "restart"]))


def random_run(rng, folder):
    items = [random_damage(rng) for _ in range(rng.randint(1, 2))]
    return violation(*items, folder=folder), trial_of(rng.choice(ENTRIES))


def state_of(runs):
    state = SearchState(fingerprint="", seed=1)
    for outcome, trial in runs:
        record(state, outcome, trial)
    return state


def findings_of(state):
    return sorted(
        (sorted(map(repr, finding.sightings)), sorted(finding.anomalies), finding.cause, finding.runs)
        for finding in state.distinct_findings().values()
    )


def groups_of(sightings):
    return [sorted((member.folder, repr(member.damage)) for member in members) for members in group(sightings)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_every_order_of_the_runs_gives_the_same_findings(seed):
    rng = random.Random(seed)
    first, *others = map(state_of, permutations([random_run(rng, folder) for folder in "abcd"]))
    kept = [item for finding in first.distinct_findings().values() for item in finding.sightings]
    assert all(sighting.damage in kept for sighting in first.sightings if sighting.damage.is_confirmed)
    for state in others:
        assert findings_of(state) == findings_of(first)
        assert groups_of(rng.sample(state.sightings, len(state.sightings))) == groups_of(first.sightings)


@pytest.mark.parametrize(
    ("items", "count"),
    [
        ([LOSS_WITHOUT_FAULT, LOSS, LOSS_AFTER_RESTART], 1),
        ([LOSS, with_cause(LOSS), with_cause(LOSS, "election")], 2),
        ([LOSS, with_cause(LOSS), with_cause(LOSS_AFTER_RESTART)], 1),
        ([LOSS, damage("lost write", "clock"), damage("lost write", "network", "clock")], 2),
    ],
)
def test_three_losses_in_every_order(items, count):
    for order in permutations(items):
        state = state_of((violation(item), trial_of()) for item in order)
        assert len(state.worst_first()) == len(group(state.sightings)) == count


def test_after_a_merge_the_finding_with_progress_continues_and_no_number_moves():
    state = state_of((violation(item), trial_of()) for item in (LOSS, LOSS_AFTER_RESTART, STALE))
    best = state.findings[1].best
    best.tried, best.showed = 2, [7]
    assert record(state, violation(LOSS_WITHOUT_FAULT)) == [1]
    assert (state.worst_first(), state.findings[0].merged_into) == ([1, 2], 1)
    assert (state.findings[1].best.showed, state.findings[1].runs) == ([7], 3)
    in_progress = trial_of(purpose="repetition", number=0)
    assert record(state, violation(LOSS), in_progress) == [1]


def test_after_a_split_the_new_finding_has_its_own_run_and_proof():
    both = violation(LOSS, replace(LOSS_AFTER_RESTART, finding=3), folder="both", sentences={3: "Forgotten."})
    state = state_of([(both, trial_of(choice_of(KILL_ALL)))])
    state.findings[0].best.tried = 2
    state = SearchState.model_validate_json(state.model_dump_json())
    assert record(state, violation(LOSS)) == [0]
    old, new = state.findings
    assert (old.sightings, old.best.tried, new.sightings) == ([LOSS], 2, [LOSS_AFTER_RESTART])
    assert (new.folder, new.proof, new.sentence, new.best.choice) == ("both", 3, "Forgotten.", choice_of(KILL_ALL))


@pytest.mark.parametrize("causes", list(permutations(["election", "restart"])))
def test_a_number_stays_with_the_cause_that_it_was_given_first(causes):
    state = state_after(LOSS)
    for cause in causes:
        record(state, violation(with_cause(LOSS, cause)), trial_of(purpose="repetition"))
    assert tuple(finding.cause for finding in state.findings) == causes


def test_a_reduction_to_no_fault_explains_other_losses():
    state = state_after(LOSS)
    record(state, violation(LOSS_WITHOUT_FAULT), trial_of(choice_of(), "reduction"))
    assert record(state, violation(LOSS_AFTER_RESTART)) == [0]


def test_a_missing_delete_next_to_a_known_missing_write_is_explained():
    state = state_after(LOSS)
    record(state, violation(MISSING, damage("missing delete", "network", is_confirmed=False)))
    assert group(state.sightings) == [state.sightings]


def test_the_findings_of_an_earlier_version_stay_as_they_were_saved():
    outcomes = [violation(LOSS, LOST_DELETE), violation(LOSS), violation(LOSS_AFTER_RESTART)]
    saved = state_of((outcome, trial_of()) for outcome in outcomes)
    new_fields = {"sightings": True, "findings": {"__all__": {"anchor", "merged_into"}}}
    state = SearchState.model_validate_json(saved.model_dump_json(exclude=new_fields))
    add_missing_damage(state)
    assert record(state, violation(STALE)) == [2]
    assert state.model_dump(exclude=new_fields)["findings"][:2] == saved.model_dump(exclude=new_fields)["findings"]
    assert record(state, violation(with_cause(LOSS_AFTER_RESTART), LOST_DELETE)) == [1, 0]
    assert [finding.runs for finding in state.findings] == [3, 2, 1]
