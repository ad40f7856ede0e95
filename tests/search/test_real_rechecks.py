"""Which repeats of an earlier finding count towards the confirmation of a fix, and how many it takes."""

from __future__ import annotations

import json
import math
import re
from dataclasses import replace
from itertools import product

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.guarantees import READS_CURRENT, REPLICAS_RECOVER, WRITES_KEPT
from rashomon.checking.history import counts
from rashomon.checking.history.counts import MIB, Counts
from rashomon.checking.history.point_coverage import PointCoverage
from rashomon.common.crash_points import ANY, HeldCall
from rashomon.harness.diagnosis.held_rules import DECIDED
from rashomon.harness.run_result import Damage, GuaranteeTest, RunGuarantees
from rashomon.search.analysis.coverage import describe_recheck
from rashomon.search.real.earlier_formats import add_takeovers
from rashomon.search.real.findings import add_findings, count_attempt
from rashomon.search.real.rechecks import Rechecks
from rashomon.search.real.state import (
    REPETITIONS,
    EarlierFinding,
    RealFinding,
    Run,
    SearchState,
    SuspectedPoints,
    Version,
)
from rashomon.search.real.trials import RunOutcome, Trial
from tests.harness.diagnosis.test_cell_evidence import isolated_primary
from tests.support.search_runs import choice_of
from tests.support.staged_runs import with_data

CHOICE = choice_of({"partition": {}}, {"pause": {}}, seed=7)
VALID = RunOutcome("valid", "", "", faults_took_effect=True)


def lost_under(*kinds):
    return Damage(guarantee=WRITES_KEPT, anomaly="lost write", faults=list(kinds))


def earlier_loss(*sightings, choice=CHOICE, **fields):
    best = Version(choice=choice)
    finding = RealFinding(
        subject=2, anomalies=["lost write"], sentence="", folder="", best=best, sightings=list(sightings), **fields
    )
    return EarlierFinding(finding=finding, number=3)


def rechecks_of(*earlier):
    return Rechecks(SearchState(fingerprint="", seed=1, earlier_findings=list(earlier)))


def repeat(earlier, *outcomes):
    """Record the outcomes of the next repeats, and return their trials."""
    rechecks = rechecks_of(earlier)
    trials = []
    for outcome in outcomes:
        trials.append(next(rechecks.trials()))
        rechecks.record(trials[-1], outcome)
    return trials


def with_tests(outcome_by_kind, guarantee=WRITES_KEPT):
    tests = [GuaranteeTest(guarantee=guarantee, faults=kind, outcome=word) for kind, word in outcome_by_kind.items()]
    guarantees = RunGuarantees(names=[WRITES_KEPT, READS_CURRENT, REPLICAS_RECOVER], tests=tests)
    return replace(VALID, verdict="violation", anomalies=["stale read"], guarantees=guarantees)


def untested(kinds):
    return {f'"writes are kept" was not shown to hold under {kinds}': 1}


STALE = Damage(guarantee=READS_CURRENT, anomaly="stale read", faults=["pause"])
NETWORK_HELD = with_tests({"network": "held", "pause": "unknown"})
NO_EFFECT = {"a fault did not take effect": 1}


@pytest.mark.parametrize(
    ("sightings", "outcome", "reasons"),
    [
        ([lost_under("network", "pause")], with_tests({"network": "held", "pause": "measured"}), {}),
        ([lost_under("network", "pause")], NETWORK_HELD, untested("pause")),
        ([lost_under("network"), lost_under("pause")], NETWORK_HELD, untested("pause")),
        ([lost_under("network")], with_tests({"network": "held"}, READS_CURRENT), untested("network")),
        pytest.param([lost_under("network")], NETWORK_HELD, {}, id="another fault of the run"),
        pytest.param([lost_under("network"), STALE], NETWORK_HELD, {}, id="the fault of milder damage"),
        pytest.param([lost_under("network"), lost_under("crash")], NETWORK_HELD, {}, id="the fault of another run"),
        pytest.param([lost_under("crash")], with_tests({}), untested("network and pause"), id="only other faults"),
        pytest.param([lost_under()], NETWORK_HELD, untested("no fault"), id="needs no fault"),
        ([lost_under()], with_tests({"no fault": "held"}), {}),
        ([lost_under("network")], replace(NETWORK_HELD, faults_took_effect=False), NO_EFFECT),
        ([lost_under("network")], replace(NETWORK_HELD, faults_took_effect=False, ineffective_kinds=["pause"]), {}),
        (
            [lost_under("network")],
            replace(NETWORK_HELD, faults_took_effect=False, ineffective_kinds=["network", "pause"]),
            NO_EFFECT,
        ),
        ([], VALID, {}),
        ([], replace(VALID, guarantees=RunGuarantees(names=[READS_CURRENT])), {}),
        ([], replace(VALID, verdict="unknown"), {"the run was not valid": 1}),
        ([], replace(VALID, verdict="violation"), {"the run was not valid": 1}),
    ],
)
def test_a_repeat_is_conclusive_if_the_guarantee_held_under_the_findings_own_faults(sightings, outcome, reasons):
    earlier = earlier_loss(*sightings)
    repeat(earlier, outcome)
    assert (earlier.attempts, earlier.valid, earlier.inconclusive_by_reason) == (1, 0 if reasons else 1, reasons)


def test_a_finding_that_was_reduced_to_no_fault_needs_none():
    earlier = earlier_loss(lost_under("network"), choice=choice_of())
    repeat(earlier, with_tests({"no fault": "held"}), with_tests({}))
    assert (earlier.valid, earlier.inconclusive_by_reason) == (1, untested("no fault"))


def test_repeats_begin_with_the_seeds_that_showed_the_finding():
    assert [trial.choice.seed for trial in repeat(earlier_loss(), *[VALID] * 3)] == [7, 8, 9]
    earlier = earlier_loss()
    earlier.finding.best = Version(choice=CHOICE, tried=4, showed=[30, 20])
    assert [trial.choice.seed for trial in repeat(earlier, *[VALID] * 4)] == [30, 20, 32, 33]


def test_an_invocation_gives_up_on_a_finding_and_turns_to_the_next():
    recurred, stuck, fixed = earlier_loss(), earlier_loss(), earlier_loss()
    recurred.recurred_as = 0
    fixed.finding.anomalies.append("stale read")
    rechecks = rechecks_of(recurred, stuck, fixed)
    assert list(rechecks.trials())[1] == Trial("recheck", 2, CHOICE, "lost write, stale read", 2)
    numbers = []
    for _ in range(20):
        if trial := next(rechecks.trials(), None):
            numbers.append(trial.number)
            rechecks.record(trial, replace(VALID, faults_took_effect=trial.number == 2))
    assert numbers == [1] * 12 + [2] * 6
    assert (stuck.is_pending, fixed.is_pending) == (True, False)
    assert [trial.number for trial in rechecks_of(recurred, stuck, fixed).trials()] == [1]


# ---- the counts of the finding's runs


def lacking(needed, met, guarantee=WRITES_KEPT, control="absent"):
    """Return what a repeat with the counts `met` lacks, or an empty string if it is conclusive."""
    earlier = earlier_loss(Damage(guarantee=guarantee, anomaly="lost write", faults=["network"]))
    earlier.finding.met = needed and Counts(by_name=needed)
    earlier.finding.reduction.without_partial_writes = control
    outcome = with_tests({"network": "held"}, guarantee)
    outcome.guarantees.met.update(network=Counts(by_name=met), pause=Counts(by_name=needed or {}))
    repeat(earlier, outcome)
    (reason,) = earlier.inconclusive_by_reason or ["the faults met , unlike those of the finding"]
    assert earlier.valid != bool(earlier.inconclusive_by_reason)
    return re.fullmatch("the faults met (.*), unlike those of the finding", reason)[1]


def isolation_of_primary(writers, loses):
    run = isolated_primary(writers)
    run.finish({"a": 1} | {f"at {replica}": None if loses and replica == "n1" else 2 for replica in writers})
    return run.guarantees()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("writers", "reasons"),
    [
        pytest.param(["n1"], ["the faults met no takeover, unlike those of the finding"], id="a longer timeout"),
        pytest.param(["n2"], [], id="the isolated primary rejects writes"),
    ],
)
def test_the_repeat_of_a_loss_in_a_failover_needs_a_failover(writers, reasons):
    (damage,) = isolation_of_primary(["n1", "n2"], loses=True).damage
    earlier = earlier_loss(damage, met=damage.met)
    repeat(earlier, replace(VALID, guarantees=isolation_of_primary(writers, loses=False)))
    assert list(earlier.inconclusive_by_reason) == reasons


@pytest.mark.slow
@pytest.mark.parametrize(
    ("writers", "reasons"),
    [(["n1"], ["the faults met no write at another replica, unlike those of the finding"]), (["n2"], [])],
)
def test_a_new_leader_that_acknowledges_nothing_confirms_no_fix(writers, reasons):
    def takeover(writers, loses):
        run = with_data()
        run.lead("n1")
        run.inject("partition", ["n1"])
        run.lead("n2")
        for replica in writers:
            run.send("write", f"at {replica}", 2, replica=replica)
        run.heal()
        run.finish({"a": 1} | {f"at {replica}": None if loses and replica == "n1" else 2 for replica in writers})
        return run.guarantees()

    (damage,) = takeover(["n1", "n2"], loses=True).damage
    earlier = earlier_loss(damage, met=damage.met)
    repeat(earlier, replace(VALID, guarantees=takeover(writers, loses=False)))
    assert list(earlier.inconclusive_by_reason) == reasons


@pytest.mark.parametrize(
    ("stored_writers", "writers", "reason"),
    [
        pytest.param(["n1", "n2"], ["n1"], "the faults met no takeover", id="a longer timeout"),
        pytest.param(["n1", "n2"], ["n2"], "", id="a real fix"),
        pytest.param(["n1"], ["n1"], "", id="a store without failover"),
        pytest.param(None, ["n1"], "no other replica took over", id="a longer timeout, and the run is gone"),
        pytest.param(None, ["n2"], "", id="a real fix, and the run is gone"),
    ],
)
def test_a_finding_without_a_count_of_takeovers_gets_it_from_its_run(tmp_path, stored_writers, writers, reason):
    earlier = earlier_loss(lost_under("network"))
    earlier.finding.folder = str(tmp_path)
    if stored_writers:
        events = isolated_primary(stored_writers).events
        (tmp_path / "history.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    add_takeovers(earlier.finding, isolated_primary([]).spec)
    guarantees = isolation_of_primary(writers, loses=False)
    guarantees.met["network"].by_name[counts.LEADER_HITS] = 1
    repeat(earlier, replace(VALID, guarantees=guarantees))
    assert "".join(earlier.inconclusive_by_reason).partition(",")[0] == reason


HOLE = {"hole in a file": 1, counts.WRITTEN_BYTES: 20 * MIB}


@pytest.mark.parametrize(
    ("needed", "met", "expected"),
    [
        (HOLE, HOLE | {counts.WRITTEN_BYTES: 10 * MIB}, ""),
        (HOLE, {"torn append": 1, counts.WRITTEN_BYTES: 20 * MIB}, "no hole in a file"),
        (HOLE, HOLE | {counts.WRITTEN_BYTES: 2048}, "only 2 KiB of data instead of 20.0 MiB"),
        ({counts.WRITTEN_BYTES: MIB}, {counts.WRITTEN_BYTES: 5}, "only 5 bytes of data instead of 1.0 MiB"),
        ({counts.WRITTEN_BYTES: MIB - 1}, {}, ""),
        (None, {}, ""),
        ({counts.WRITES: 110}, {counts.WRITES: 33}, "fewer than half of 110 writes"),
        ({counts.WRITES: 110}, {counts.WRITES: 55}, ""),
        ({counts.WRITES: 20}, {counts.WRITES: 5}, ""),
        pytest.param({counts.WRITES: 5000}, {counts.WRITES: 100}, "", id="the fix adds a sync"),
        pytest.param({counts.TAKEOVERS: 1}, {counts.TAKEOVERS: 0}, "no takeover", id="a longer timeout"),
        ({counts.TAKEOVERS: 2}, {counts.TAKEOVERS: 1}, ""),
        ({counts.TAKEOVERS: 0}, {counts.TAKEOVERS: 0}, ""),
        ({counts.TOTAL_OUTAGES: 1, "delete": 4}, {counts.TOTAL_OUTAGES: 0}, "no outage of all replicas and no delete"),
    ],
)
def test_a_repeat_is_conclusive_only_without_a_zero_where_its_finding_had_none(needed, met, expected):
    assert lacking(needed, met) == expected


@pytest.mark.parametrize(
    ("count", "guarantees"),
    [
        (counts.TAKEOVERS, [WRITES_KEPT, REPLICAS_RECOVER, READS_CURRENT]),
        (counts.WRITES_ELSEWHERE, [WRITES_KEPT]),
        (counts.RECENT_WRITES, [WRITES_KEPT]),
        (counts.LASTING_OVERWRITES, [WRITES_KEPT]),
        (counts.CAUGHT_UP_READS, [REPLICAS_RECOVER]),
        *((count, []) for count in (counts.WRITES_DURING, counts.MISSED_WRITES, counts.RESTARTS_FROM_DISK)),
        *((count, []) for count in (counts.LEADER_HITS, counts.LASTING_WRITES, counts.LASTING_DELETES)),
        *((count, []) for count in (counts.LATER_READS, counts.FAULTS, counts.WRITES, counts.EARLIER_RUNS)),
    ],
)
def test_a_count_that_a_real_fix_may_turn_into_zero_is_not_compared(count, guarantees):
    candidates = (WRITES_KEPT, REPLICAS_RECOVER, READS_CURRENT)
    assert [name for name in candidates if lacking({count: 1}, {count: 0}, name)] == guarantees


@pytest.mark.parametrize(
    ("count", "guarantee"),
    [
        *((count, WRITES_KEPT) for count in (counts.TAKEOVERS, counts.WRITES_ELSEWHERE, counts.LASTING_OVERWRITES)),
        (counts.CAUGHT_UP_READS, REPLICAS_RECOVER),
    ],
)
def test_a_count_that_the_repeat_could_not_measure_is_no_zero(count, guarantee):
    assert lacking({count: 1}, {}, guarantee) == ""


@pytest.mark.parametrize(
    ("met", "expected"), [({counts.PARTIAL_FILES: 1, "tail of zeros in a file": 1}, ""), ({}, "no partly written file")]
)
def test_any_partly_written_file_suffices_until_a_control_has_shown_that_the_state_matters(met, expected):
    assert lacking({"hole in a file": 1, counts.PARTIAL_FILES: 1}, met, control="untried") == expected


# ---- the chance that an unfixed bug passes

LOST = replace(VALID, verdict="violation", anomalies=["lost write"])


def play(state, trial, outcome):
    state.runs.append(Run(subject=0, purpose=trial.purpose, case="", verdict=outcome.verdict, reason="", folder=""))
    add_findings(state, trial, outcome)


def repeats_until_confirmed(repetitions):
    """Discover a finding and repeat it with these outcomes. Return how many clean repeats then confirm a fix."""
    before = SearchState(fingerprint="", seed=1)
    play(before, Trial("shape", 0, CHOICE), LOST)
    (finding,) = before.findings
    for outcome in repetitions:
        count_attempt(finding.best, finding, Trial("repetition", 0, finding.best.next_choice), outcome)
    earlier = EarlierFinding(finding=finding, number=0)
    while earlier.is_pending:
        repeat(earlier, VALID)
    return earlier.attempts


@pytest.mark.slow
@pytest.mark.parametrize("repetitions", range(REPETITIONS + 1))
def test_an_unfixed_bug_that_shows_in_two_of_five_runs_passes_in_at_most_5_percent_of_the_attempts(repetitions):
    """The calculation is exact. A budget can end after any number of repetitions."""
    rate = 2 / 5
    chance = 0.0
    for outcomes in product([LOST, VALID], repeat=repetitions):
        chance_of_outcomes = math.prod(rate if outcome is LOST else 1 - rate for outcome in outcomes)
        chance_to_pass = (1 - rate) ** repeats_until_confirmed(outcomes)
        assert chance_to_pass <= 0.05  # so neither a lucky reduction nor a change of the rate can raise the sum
        chance += chance_of_outcomes * chance_to_pass
    assert chance == pytest.approx([0.0467, 0.0287, 0.0312, 0.0374, 0.0307][repetitions], abs=0.0001)


def test_one_repeat_that_shows_the_bug_ends_the_attempt():
    earlier = earlier_loss(lost_under("network", "pause"))
    repeat(earlier, *[VALID] * (earlier.needed - 1))
    state = SearchState(fingerprint="", seed=1, earlier_findings=[earlier])
    play(state, next(Rechecks(state).trials()), LOST)
    assert not list(Rechecks(state).trials())
    assert describe_recheck(earlier) == snapshot("Earlier finding 4 (lost write) occurred again, and is now finding 1.")


# ---- crash points

APPEND, SYNC = "write log after sync", "sync log after write"
EARLY = "rename new to snap after truncate log"
FIXED = ["rename new to snap after create new", "truncate log after rename new to snap"]
IN_PLACE = "write log after truncate log"


def crashes(*points):
    return [HeldCall("n1", point, "", "") for point in points]


def at_points(patterns, suspects, confirmed=()):
    choice = choice_of({"kill": {"trigger": {"call": patterns}}}, seconds=9)
    isolation = SuspectedPoints(suspects=[crashes(*points) for points in suspects], crashes=crashes(*confirmed))
    earlier = earlier_loss(lost_under("crash"), choice=choice, points=isolation)
    earlier.known_points = [APPEND, SYNC, EARLY, IN_PLACE]
    return earlier


def crashing_at(tried, seen=()):
    return replace(VALID, points=PointCoverage.of([], crashes(*tried), unselected=seen))


@pytest.mark.parametrize(
    ("point", "tried", "seen", "is_conclusive"),
    [
        (EARLY, [EARLY], [APPEND], True),
        pytest.param(EARLY, FIXED, [APPEND], True, id="the fix has changed the order"),
        pytest.param(EARLY, FIXED[:1], FIXED, False, id="a file is missing"),
        pytest.param(EARLY, [APPEND], FIXED, False, id="the new points were only seen"),
        pytest.param(EARLY, FIXED, [EARLY], False, id="the point itself was only seen"),
        pytest.param(EARLY, [APPEND, SYNC], [], False, id="no snapshot any more"),
        pytest.param(IN_PLACE, [APPEND, SYNC], [], False, id="no compaction of the same file any more"),
        pytest.param(IN_PLACE, ["rename tmp to log after create tmp"], [], True, id="the fix uses another file"),
        pytest.param(IN_PLACE, ["write other after sync"], [], False, id="an unrelated new point"),
    ],
)
def test_a_repeat_has_to_crash_at_the_point_or_at_its_replacements(point, tried, seen, is_conclusive):
    earlier = at_points([point], [[APPEND], ["delete old after start"]], [point])
    repeat(earlier, crashing_at(tried, seen))
    reasons = {} if is_conclusive else {f"no replica crashed at `{point}`, or at new points on the same files": 1}
    assert (earlier.valid, earlier.inconclusive_by_reason) == (is_conclusive, reasons)


def test_a_finding_with_two_points_needs_both():
    earlier = at_points([APPEND, EARLY], [[APPEND]], [APPEND, EARLY])
    repeat(earlier, crashing_at([APPEND]), crashing_at([EARLY]), crashing_at([APPEND, EARLY]))
    assert earlier.valid == 1


def test_the_replacements_are_added_only_while_the_point_is_absent():
    earlier = at_points([EARLY], [[EARLY]], [EARLY])
    changed = crashing_at([], [APPEND, *FIXED, "write other after sync"])
    trials = repeat(earlier, changed, crashing_at(FIXED, [EARLY]), changed)
    assert [trial.choice.points for trial in trials] == [[EARLY], [EARLY, *FIXED], [EARLY]]
    assert [trial.choice.seconds for trial in trials] == [9, 28, 9]


def test_a_finding_without_an_isolated_point_needs_the_likeliest_and_all_files():
    earlier = at_points([ANY], [[EARLY], [EARLY, "write a after sync", "write b after sync"]])
    others = ["sync a after write", "sync b after write"]
    trials = repeat(earlier, crashing_at(others, FIXED), crashing_at([EARLY]), crashing_at([EARLY, *others]))
    assert [trial.choice.points for trial in trials] == [[ANY]] * 3
    assert (earlier.valid, list(earlier.inconclusive_by_reason)) == snapshot(
        (
            1,
            [
                "no replica crashed at `rename new to snap after truncate log`, or at new points on the same files",
                "no replica crashed at a call on a and b",
            ],
        )
    )


def test_a_finding_that_a_timer_shows_needs_no_point():
    earlier = earlier_loss(points=SuspectedPoints(suspects=[crashes(EARLY)]))
    repeat(earlier, VALID)
    assert earlier.valid == 1


# ---- the output


def test_the_output_says_why_repeats_were_not_conclusive_and_what_to_do():
    earlier = earlier_loss(lost_under("pause"))
    earlier.finding.anomalies.append("stale read")
    repeat(earlier, VALID)
    assert describe_recheck(earlier) == snapshot(
        "Earlier finding 4 (lost write, stale read) still counts: it was absent from 1 conclusive repeat, and needs 5 more. Run the same command again to continue."
    )
    repeat(earlier, NETWORK_HELD, replace(VALID, faults_took_effect=False), NETWORK_HELD)
    assert describe_recheck(earlier) == snapshot(
        'Earlier finding 4 (lost write, stale read) still counts: it was absent from 1 conclusive repeat, and needs 5 more. In 2 repeats, "writes are kept" was not shown to hold under pause. In 1 repeat, a fault did not take effect. Run the same command again to continue. If its condition can no longer occur, dismiss the earlier findings with --seed N.'
    )
    repeat(earlier, *[VALID] * 5)
    assert describe_recheck(earlier) == snapshot(
        "Earlier finding 4 (lost write, stale read) no longer counts: it was absent from 6 conclusive repeats."
    )
    earlier.finding.best = Version(choice=CHOICE, tried=4, showed=[1, 2, 3])
    assert describe_recheck(earlier) == snapshot(
        "Earlier finding 4 (lost write, stale read) no longer counts: it was absent from 6 conclusive repeats. Before the change, it occurred in 3 of 4 repeats."
    )


def test_the_output_quotes_the_unmet_rule_and_only_the_most_frequent_reasons():
    earlier = earlier_loss(lost_under("network", "pause"))
    earlier.inconclusive_by_reason = {"rare": 1, "second": 3, "first": 4}
    guarantees = RunGuarantees(names=[WRITES_KEPT], obstacles={WRITES_KEPT: {"network": DECIDED.name}})
    repeat(earlier, *[replace(VALID, guarantees=guarantees)] * 2)
    assert (
        'In 4 repeats, first. In 3 repeats, second. In 2 repeats, "writes are kept" was not shown to hold under network '
        f"and pause. {DECIDED.explain()} Run the same command"
    ) in describe_recheck(earlier)


@pytest.mark.parametrize(
    ("doubt", "known", "valid"),
    [("no client state", [], 0), ("no client state", ["no client state"], 1), ("own replica", [], 1)],
)
def test_a_new_habit_of_the_client_confirms_no_fix_that_it_could_fake(doubt, known, valid):
    earlier = earlier_loss(lost_under("pause"))
    earlier.known_doubts = known
    guarantees = RunGuarantees(names=[WRITES_KEPT], passed={WRITES_KEPT: ["pause"]}, doubts=[doubt])
    repeat(earlier, replace(VALID, guarantees=guarantees))
    assert earlier.valid == valid
    assert ("The clients share keys or values" in describe_recheck(earlier)) == (not valid)
