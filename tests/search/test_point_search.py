"""Each decision of `PointSearch`: which run at crash points comes next, and which points a finding is reduced to."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.common.crash_points import HeldCall
from rashomon.search.analysis.coverage import describe_points
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import POINT_RUNS
from rashomon.search.real.point_runs import RUN_SECONDS
from rashomon.search.real.point_search import PointSearch
from rashomon.search.real.sightings import DamageSighting, key_of
from rashomon.search.real.state import Learned, PointProgress, SearchState
from rashomon.search.real.trials import RunOutcome, Trial
from tests.support.search_runs import (
    capable_machine,  # noqa: F401
    choice_of,
    damage,
    subject_of,
    violation,
)

ALONE, ALONE_POWER, ONE, ALL, ALL_POWER, STOPS, TORN, HOLES, *_ = POINT_RUNS
VALID = RunOutcome("valid", "fine", "run", faults_took_effect=True)
FAILED = RunOutcome("failed", "n1 did not start\nits log is empty", "run")
LOSS = damage("lost write", "crash", were_all_down=True)
STALE = damage("stale read", "crash")
LOST = violation(LOSS, faults_took_effect=True)
A, B, C = (HeldCall("n1", f"write {name}", f"write {name}", "start") for name in "abc")


@cache
def plan_of(**keys):
    return Plan(subject_of(**keys), seed=1, learned=Learned(changes_files=True))


def search_of(systems=1, seed=1, **keys):
    """Return a search in systems that have been seen to write a file, and its state."""
    state = SearchState(fingerprint="", seed=seed)
    return PointSearch(systems * [plan_of(**keys)], state), state


def record(search, name, outcome=VALID, tried=(), seen=(), system=0):
    trial = Trial("points", system, choice_of(), name)
    search.record(trial, replace(outcome, points=PointCoverage.of(seen, tried)))


def only(state, name):
    """End all other kinds of run, and keep what they have seen."""
    for other in POINT_RUNS:
        state.point_runs.setdefault(f"0 {other}", PointProgress()).is_over = other != name


def ended(state):
    return [key.removeprefix("0 ") for key, progress in state.point_runs.items() if progress.is_over]


# ---- Looking for findings


@pytest.mark.slow
def test_a_system_has_no_points_until_it_has_written_a_file():
    search, _ = search_of()
    assert list(search.trials())
    search.plans[0] = Plan(search.plans[0].subject, 1)
    assert not list(search.trials())


@pytest.mark.slow
def test_the_reason_why_a_cluster_has_no_points():
    assert search_of(cluster="simulated")[0].why_unavailable(0) == snapshot(
        "a simulated cluster has no crash points: use `cluster: local`"
    )
    assert search_of(faults="partition")[0].why_unavailable(0) is None  # the campaign does not ask for them


@pytest.mark.slow
def test_the_first_run_is_short_and_its_seed_follows_from_that_of_the_search():
    search, _ = search_of()
    first = next(search.trials())
    assert (first.purpose, first.subject, first.words, first.choice.seconds) == ("points", 0, ALONE, 15)
    assert next(search_of()[0].trials()) == first
    assert next(search_of(seed=2)[0].trials()).choice.seed != first.choice.seed
    record(search, ALONE, tried=[A])
    second = next(search.trials())
    assert (second.words, second.choice.seconds) == (ALONE_POWER, RUN_SECONDS)
    assert second.choice.seed != first.choice.seed


@pytest.mark.long
def test_the_kinds_of_run_take_turns():
    search, _ = search_of()
    names = []
    for number in range(10):
        names.append(next(search.trials()).words)
        record(search, names[-1], tried=[A._replace(point=f"point {number}")])
    assert names == [ALONE, ALONE_POWER, ONE, ALONE, ALONE, STOPS, ALL, ONE, ALL_POWER, ALONE]


@pytest.mark.slow
def test_a_kind_of_run_that_finds_no_new_point_loses_its_turn_and_its_share():
    search, state = search_of()
    record(search, ALONE, seen=[A.point])
    assert next(search.trials()).words == ALONE_POWER
    only(state, ALONE)
    assert next(search.trials()).words == ALONE
    assert not list(search.promising_trials())


@pytest.mark.parametrize(
    ("name", "postponed"), [(ALL_POWER, [C.point]), (ONE, [A.point, B.point, C.point]), (ALL, [B.point, C.point])]
)
def test_points_that_were_tried_come_last(name, postponed):
    search, state = search_of()
    record(search, ALONE, tried=[A, B._replace(is_recovering=True)])
    record(search, name, tried=[C])
    only(state, name)
    assert next(search.trials()).choice.faults[0]["kill"]["trigger"]["postponed"] == postponed


def failed_start(held, kind="crash"):
    item = damage("replica crashed", kind, were_all_down=True, cause="failed start: empty log")
    return violation(item, suspects={0: [[held]]})


def avoided_by(search, state, name):
    only(state, name)
    return next(search.trials()).choice.faults[0]["kill"]["trigger"].get("avoided")


@pytest.mark.slow
def test_later_runs_avoid_a_point_that_breaks_the_start_and_try_the_others():
    search, state = search_of()
    record(search, ALONE, failed_start(A), tried=[A])
    record(search, ALL_POWER, failed_start(B, "power loss"), tried=[B])
    assert {ALONE, ALONE_POWER, ALL_POWER} <= {trial.words for trial in search.promising_trials()}
    assert avoided_by(search, state, ONE) == [A.point]
    assert avoided_by(search, state, ALONE_POWER) == [A.point, B.point]


def test_a_kind_of_run_loses_its_share_if_ever_more_points_break_the_start():
    search, state = search_of()
    shares = []
    for held in (A, B, C):
        record(search, ALL, failed_start(held), tried=[held])
        shares.append(state.point_runs[f"0 {ALL}"].is_promising)
    assert shares == [True, True, False]


def test_no_point_is_avoided_for_a_failed_start_that_needs_none():
    search, state = search_of()
    outcome = failed_start(A)
    (item,) = outcome.guarantees.damage
    state.sightings = [DamageSighting(key=key_of(0, choice_of(), item), damage=item, run=0, choice=choice_of())]
    record(search, ALL, outcome, tried=[A])
    assert not state.point_runs[f"0 {ALL}"].is_promising
    assert avoided_by(search, state, ONE) is None


def test_a_kind_of_run_ends_when_it_only_repeats_a_finding():
    search, state = search_of()
    record(search, ALL, LOST, tried=[A])
    assert (ended(state), state.point_runs[f"0 {ALL}"].is_promising) == ([], False)
    record(search, ALL, LOST, tried=[A])
    assert ended(state) == [ALL]


@pytest.mark.parametrize(
    ("items", "replicas", "is_promising"), [([STALE], 3, True), ([STALE, LOSS], 3, False), ([STALE], 1, False)]
)
def test_stale_reads_of_a_cluster_do_not_postpone_its_points(items, replicas, is_promising):
    search, state = search_of()
    trial = Trial("points", 0, choice_of(replicas=replicas), ALL)
    outcome = violation(*items, points=PointCoverage.of([], [A]))
    search.record(trial, outcome)
    assert state.point_runs[f"0 {ALL}"].is_promising == is_promising
    search.record(trial, outcome)
    assert ended(state) == ([] if is_promising else [ALL])


def test_stale_reads_of_a_cluster_are_not_blamed_on_partly_written_files():
    search, state = search_of()
    only(state, ALL_POWER)
    search.record(next(search.trials()), violation(STALE, points=PointCoverage.of([], [A])))
    assert next(search.promising_trials()).choice.has_partial_writes


@pytest.mark.parametrize(("name", "next_name"), [(ALONE, ONE), (ONE, ALONE)])
def test_after_a_finding_on_a_single_replica_the_clusters_come_next(name, next_name):
    search, _ = search_of()
    record(search, name, LOST, tried=[A])
    assert next(search.trials()).words == next_name


@pytest.mark.parametrize("outcome", [VALID, FAILED])
def test_a_single_replica_without_points_ends_only_the_runs_of_a_single_replica(outcome):
    search, state = search_of()
    record(search, ALL, tried=[A])
    record(search, ALONE, outcome)
    assert ended(state) == [ALONE, ALONE_POWER, STOPS, TORN, HOLES]


def test_a_cluster_without_points_ends_all_runs_unless_another_run_has_seen_some():
    search, state = search_of()
    record(search, ALL)
    assert sorted(ended(state)) == sorted(POINT_RUNS)
    search, state = search_of()
    record(search, ALONE, tried=[A])
    record(search, ALL)
    assert ended(state) == [ALL]


def test_a_cluster_that_failed_gets_a_second_try():
    search, state = search_of()
    record(search, ALL, FAILED)
    assert ended(state) == []
    record(search, ALL, FAILED)
    assert not list(search.trials())


def test_the_summary_says_what_was_tried_or_why_nothing_was():
    search, _ = search_of(systems=2)
    assert describe_points(search, 2 * [plan_of()], 0) == ""
    record(search, ALONE, tried=[A], seen=[B.point])
    record(search, ALONE, tried=[A])
    record(search, ALL, tried=[C])
    record(search, ALL, FAILED, system=1)
    assert describe_points(search, 2 * [plan_of()], 0) == snapshot(
        "Replicas in store were killed at 2 of the 3 crash points that were seen."
    )
    assert describe_points(search, 2 * [plan_of()], 1) == snapshot(
        "No crash point was tried in store: n1 did not start"
    )


def test_a_system_keeps_its_points_when_its_runs_have_ended():
    search, state = search_of()
    record(search, ALONE, tried=[A])
    only(state, None)
    assert describe_points(search, [plan_of()], 0) == snapshot(
        "Replicas were killed at the only crash point that was seen."
    )


@pytest.mark.slow
def test_missed_points_are_preferred_after_five_runs():
    search, _ = search_of()
    for _ in range(5):
        assert "preferred" not in next(search.trials()).choice.faults[0]["kill"]["trigger"]
        record(search, ALONE, tried=[A], seen=[A.point, B.point])
    assert next(search.trials()).choice.faults[0]["kill"]["trigger"]["preferred"] == [B.point]


@pytest.mark.slow
def test_power_losses_leave_partly_written_files_until_that_has_a_finding():
    _, state = search_of()
    learned = Learned(changes_files=True, values={"register": {"8-kib": "accepted", "1-kib": "accepted"}})
    search = PointSearch([Plan(subject_of(), seed=1, learned=learned)], state)
    only(state, ALONE_POWER)
    runs = []
    for outcome in (VALID, LOST, VALID):
        trial = next(search.promising_trials())
        runs.append((trial.choice.has_partial_writes, [*trial.choice.workload_options.get("value_kinds", ())]))
        search.record(trial, replace(outcome, points=PointCoverage.of([], [A if runs[1:] else B])))
    assert runs == [(True, []), (True, ["8-kib"]), (False, [])]
    assert search.coverage(0).tried == [A.point, B.point]
