"""Tests how the search chooses runs at crash points, and isolates the points of a finding. No replicas are started."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.common.crash_points import HeldCall, is_selected
from rashomon.harness.clusters import capabilities
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.estimate import estimate_first_pass
from rashomon.search.real.playbook import POINT_RUNS
from rashomon.search.real.point_suspects import suspects_of
from rashomon.search.real.resume import fit_choice
from rashomon.search.real.state import EarlierFinding, SearchState
from tests.search.test_real_search import (  # noqa: F401
    LOST,
    OPENING,
    VALID,
    describe,
    play,
    search_of,
    single_episodes,
)
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

POINTS = [f"write {letter} after sync" for letter in "abcdefghijklmnop"]


@pytest.fixture(autouse=True)
def has_points(monkeypatch):
    require_networks()
    monkeypatch.setattr(capabilities, "why_no_disk_errors", lambda: None)


def store(is_damaged=lambda case, points: False, points=POINTS):
    """Return a system that crashes once at each selected point. Its proofs give no hint of the guilty crash."""

    def outcome_of(case):
        patterns = [pattern for stream in case.nemesis.point_streams for pattern in stream.trigger.call]
        crashes = [HeldCall("n1", point, point, "start") for point in points if is_selected(point, patterns)]
        injections = [RecordedInjection(number, "kill", number, held=held) for number, held in enumerate(crashes)]
        return replace(
            LOST if is_damaged(case, {held.point for held in crashes}) else VALID,
            has_changed_files=True,
            injections=100,
            points=PointCoverage.of([], crashes),
            suspects={0: suspects_of([Finding("linearizable", "lost write", "gone")], injections)},
        )

    return outcome_of


def test_points_leave_most_of_the_time_to_the_patterns(tmp_path):
    search = search_of(describe(tmp_path))
    many = sorted(f"{verb} {letter}" for verb in ("write", "sync", "delete") for letter in "abcdefghijklmnop")
    done = play(search, store(points=many), 38)
    seconds = Counter()
    for trial, case in done:
        seconds[trial.purpose] += case.duration_seconds
    assert 0.1 < seconds["points"] / seconds.total() < 0.45
    runs = [(trial, case) for trial, case in done if trial.purpose == "points"]
    names = [name for name, run in POINT_RUNS.items() if not (run.has_ballast or run.state)]
    assert {trial.words: case.replicas for trial, case in runs} == dict(zip(names, [1, 1, 3, 3, 3, 1], strict=True))
    assert runs[2][1].nemesis.point_streams[0].trigger.postponed == many
    assert all(fit_choice(trial.choice, search.plans[0].subject) == trial.choice for trial, _ in runs)


def test_the_estimate_of_the_first_pass_includes_the_runs_at_points(tmp_path):
    search = search_of(describe(tmp_path))
    system = store()
    play(search, system, 1)
    budget = ExplorationBudget(minutes=10)
    without_points = search_of(tmp_path / "mine.yaml", explore={"triggers": {}})
    play(without_points, system, 1)
    assert estimate_first_pass(search, budget).minutes > estimate_first_pass(without_points, budget).minutes + 1


@pytest.mark.parametrize("needed", [[0], [6], [15], [4, 5], [7, 8], [2, 13]])
def test_a_finding_is_reduced_to_the_points_that_it_needs(tmp_path, needed):
    guilty = [POINTS[number] for number in needed]
    search = search_of(describe(tmp_path))
    play(search, store(lambda case, points: points.issuperset(guilty)), 45)
    (finding,) = SearchState.model_validate_json(search.state.model_dump_json()).findings
    assert finding.best.choice.points == guilty
    assert [held.point for held in finding.confirmed_crashes] == guilty


def test_after_a_finding_on_a_single_replica_the_clusters_come_next(tmp_path):
    search = search_of(describe(tmp_path))
    done = play(search, store(lambda case, points: case.replicas == 1), 14)
    assert [case.replicas for trial, case in done if trial.purpose == "points"][:2] == [1, 3]


def test_the_opening_ends_before_the_point_of_a_finding_is_isolated(tmp_path):
    done = play(search_of(describe(tmp_path)), store(lambda case, points: points), 14)
    assert [trial.purpose for trial, _ in done][OPENING : OPENING + 2] == ["points", "point isolation"]


def test_no_point_is_named_if_kills_on_a_timer_do_the_same_damage(tmp_path):
    search = search_of(describe(tmp_path))
    play(search, store(lambda case, points: case.replicas == 1), 12)
    (finding,) = search.state.findings
    assert finding.changes == snapshot(["kill on a timer"])
    assert not finding.confirmed_crashes
    assert "trigger" not in finding.best.choice.faults[0]["kill"]


def test_a_finding_that_never_recurs_names_no_point(tmp_path):
    search = search_of(describe(tmp_path))
    done = play(search, store(lambda case, points: points and not search.state.findings), 40)
    assert done[-1][0].purpose != "point isolation"
    assert search.state.findings[0].reproduction == snapshot(
        "reproduced in 0 of 4 runs; its crash point has not been isolated"
    )


def test_the_runs_at_points_end_if_no_point_is_seen(tmp_path):
    search = search_of(describe(tmp_path))
    purposes = Counter(trial.purpose for trial, _ in play(search, store(points=[]), 35))
    assert purposes["points"] == 2


def test_a_machine_without_points_gives_one_reason(tmp_path, monkeypatch):
    monkeypatch.setattr(capabilities, "why_no_disk_errors", lambda: "the kernel is too old")
    search = search_of(describe(tmp_path))
    assert search.points.why_unavailable(0).endswith("crash points are unavailable, because the kernel is too old")
    assert {trial.purpose for trial, _ in play(search, store(), 12)} == {"shape"}


@pytest.mark.parametrize("campaign", [{"faults": "partition"}, {"explore": {"triggers": {}}}])
def test_a_campaign_can_rule_out_crash_points(tmp_path, campaign):
    search = search_of(describe(tmp_path), **campaign)
    assert search.points.why_unavailable(0) is None
    assert "points" not in {trial.purpose for trial, _ in play(search, store(), 15)}


def test_no_point_is_named_if_the_run_with_a_timer_proves_nothing(tmp_path):
    search = search_of(describe(tmp_path))
    system = store(lambda case, points: points)
    undecided = replace(VALID, verdict="unknown")
    done = play(search, lambda case: undecided if "timer" in case.case else system(case), OPENING + 3)
    assert [case.nemesis.name for trial, case in done if trial.examines_finding] == ["kill on a timer"] * 2
    assert not search.state.findings[0].confirmed_crashes


@pytest.mark.parametrize(("new_points", "is_pending"), [(["write a after truncate a"], False), ([], True)])
def test_a_finding_whose_point_is_gone_is_repeated_with_the_new_points_of_its_file(tmp_path, new_points, is_pending):
    search = search_of(describe(tmp_path))
    play(search, store(lambda case, points: POINTS[0] in points), 12)
    fixed = search_of(tmp_path / "mine.yaml")
    earlier = EarlierFinding(finding=search.state.findings[0], number=0, known_points=search.state.reached_points)
    fixed.state.earlier_findings = [earlier]
    points = [*new_points, *POINTS[1:]]
    system = store(points=points)

    def seeing_all_points(case):
        outcome = system(case)
        return replace(outcome, points=outcome.points + PointCoverage(unselected=points))

    play(fixed, seeing_all_points, 1 + earlier.needed)
    assert earlier.is_pending == is_pending


def test_a_loss_is_not_attributed_to_the_point_of_a_failed_assertion(tmp_path):
    search = search_of(describe(tmp_path))
    system = store(lambda case, points: POINTS[case.replicas] in points)

    def with_two_bugs(case):
        outcome = system(case)
        return replace(outcome, anomalies=["failed assertion"]) if outcome.anomalies and case.replicas == 1 else outcome

    play(search, with_two_bugs, 30)
    found = [(finding.anomalies, finding.best.choice.points) for finding in search.state.findings]
    assert found[:2] == [(["failed assertion"], [POINTS[1]]), (["lost write"], [POINTS[3]])]


def has_partial_writes(case):
    return any("partial_writes" in choice.options for stream in case.nemesis.streams for choice in stream.choices)


@pytest.mark.parametrize(
    ("is_needed", "phrase"),
    [
        (True, snapshot("a run without partly written files did not show it")),
        (False, snapshot("it also occurs if each file returns to its last sync")),
    ],
)
def test_a_finding_keeps_partial_writes_only_if_it_needs_them(tmp_path, is_needed, phrase):
    def is_damaged(case, points):
        return POINTS[0] in points and (has_partial_writes(case) if is_needed else case.loses_power)

    search = search_of(describe(tmp_path))
    play(search, store(is_damaged), 25)
    (finding,) = search.state.findings
    choice = finding.best.choice
    assert (choice.points, choice.has_partial_writes) == (POINTS[:1], is_needed)
    assert finding.reproduction.rpartition("; ")[2] == phrase
    assert fit_choice(choice, search.plans[0].subject) == choice
    turned_off = search_of(tmp_path / "mine.yaml", explore={"partial_writes": False})
    assert (fit_choice(choice, turned_off.plans[0].subject) is None) == is_needed


@pytest.mark.parametrize("is_needed", [True, False])
def test_a_timer_replaces_the_points_only_if_it_needs_no_partly_written_file(tmp_path, is_needed):
    def is_damaged(case, _):
        return case.replicas == 1 and (has_partial_writes(case) if is_needed else case.loses_power)

    search = search_of(describe(tmp_path))
    play(search, store(is_damaged), 25)
    (finding,) = search.state.findings
    assert bool(finding.best.choice.points) == finding.best.choice.has_partial_writes == is_needed
    assert finding.reduction.without_partial_writes == ("absent" if is_needed else "shown")


@pytest.mark.parametrize(
    "campaign",
    [{"explore": {"partial_writes": False}}, {"faults": {"kill": {"power": True, "partial_writes": "none"}}}],
)
def test_a_campaign_can_rule_out_partial_writes(tmp_path, campaign):
    choices = [trial.choice for trial, _ in play(search_of(describe(tmp_path), **campaign), store(), 15)]
    assert any(choice.points and choice.loses_power for choice in choices)
    assert not any(choice.has_partial_writes for choice in choices)
