"""Folding the runs of earlier invocations changes no result, and keeps a search small."""

from __future__ import annotations

import random

import pytest

from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.guarantees import READS_CURRENT, WRITES_KEPT
from rashomon.checking.history.counts import FAULTS, LASTING_WRITES, TAKEOVERS, Counts
from rashomon.harness.diagnosis.acceptance.entries import summarize_accepted
from rashomon.harness.run_result import GuaranteeTest, MissedTest, RunGuarantees
from rashomon.search.analysis.consistency import accepted_damage, table_of_search
from rashomon.search.real.earlier_formats import read_state
from rashomon.search.real.findings import add_findings
from rashomon.search.real.folding import RECENT_RUNS, fold_runs
from rashomon.search.real.state import Run, SearchState
from rashomon.search.real.time_limit import TimeLimit
from rashomon.search.real.trials import Trial
from tests.support.search_runs import KILL_ALL, choice_of, damage, violation

KINDS = ("network", "pause", "crash", "power loss")


def add_run(state, rng, has_finding=False):
    """Add a run whose faults have a name that no other run has."""
    name = f"episode {rng.getrandbits(64)}"
    kinds = rng.sample(KINDS, 2)
    met = Counts(by_name={FAULTS: rng.randint(1, 9), LASTING_WRITES: rng.randint(1, 99), TAKEOVERS: rng.randint(0, 40)})
    tests = [
        GuaranteeTest(guarantee=WRITES_KEPT, faults=kinds[0], outcome="held", detail="some", met=met),
        GuaranteeTest(guarantee=READS_CURRENT, faults=kinds[0], outcome="measured", stale_ms=rng.uniform(1, 900)),
    ]
    behavior = Behavior(kind="lost_writes", name="failover", seconds=rng.random())
    accepted = AcceptedDamage(
        entry="losses", reason="Known.", guarantee=WRITES_KEPT, faults=["promotion"], count=2, behavior=behavior
    )
    guarantees = RunGuarantees(
        names=[WRITES_KEPT, READS_CURRENT],
        tests=tests,
        missed=[MissedTest(guarantee=WRITES_KEPT, faults=kinds[1], reason="all replicas down")],
        met=dict.fromkeys(kinds, met),
        accepted=[accepted] if rng.random() < 0.2 else [],
        model="linearizable",
        operations=rng.randint(1, 5000),
        operations_during_faults=rng.randint(0, 100),
    )
    verdict = "violation" if has_finding else rng.choice(["valid"] * 9 + ["unknown"])
    run = Run(subject=0, purpose="shape", case=name, verdict=verdict, reason="", folder=name, guarantees=guarantees)
    state.runs.append(run)
    if has_finding:
        anomaly, kind = rng.choice([("lost write", "crash"), ("stale read", "pause")])
        shown = damage(anomaly, kind, met=met, behaviors=[behavior])
        run.anomalies = [anomaly]
        add_findings(state, Trial("shape", 0, choice_of(KILL_ALL)), violation(shown, folder=name))


def results_of(state):
    table, tally = table_of_search(state, 0, "store"), state.tally(0)
    return {
        "cells": [(cell.state, cell.text, cell.reason, cell.met) for cell in table.cells],
        "sentences": (table.answer, table.advice, table.notes, summarize_accepted(accepted_damage(state, 0))),
        "tally": (tally.runs, tally.counts, tally.set_aside, tally.reason),
        "findings": [
            (finding.runs, finding.met, finding.behaviors, finding.folder, state.sightings[finding.anchor].folder)
            for finding in state.findings
        ],
        "latest": [(number, run.folder) for number, run in state.numbered_runs()[-RECENT_RUNS:]],
    }


@pytest.mark.slow
@pytest.mark.parametrize("share_of_findings", [0, 0.3])
def test_a_search_has_the_same_results_whether_or_not_it_is_folded_each_night(share_of_findings):
    whole, folded = SearchState(fingerprint="", seed=1), SearchState(fingerprint="", seed=1)
    for night in range(6):
        fold_runs(folded)
        folded = read_state(folded.model_dump_json().encode())
        for state in (whole, folded):
            rng = random.Random(night)
            for _ in range(25):
                add_run(state, rng, rng.random() < share_of_findings)
        assert results_of(folded) == results_of(whole)
    assert len(folded.runs) < RECENT_RUNS + 25 + 10
    assert len(folded.sightings) <= 0.7 * len(whole.sightings)


@pytest.mark.long
def test_ten_thousand_runs_take_neither_space_nor_time_from_a_night():
    state, rng = SearchState(fingerprint="", seed=1), random.Random(1)
    for _ in range(10_000):
        add_run(state, rng)
    fold_runs(state)
    assert (state.run_count, len(state.runs)) == (10_000, RECENT_RUNS + 2)
    assert len(state.model_dump_json(indent=1)) < 200_000
    assert state.runs[0].guarantees.met.keys() == {*KINDS}
    clock = TimeLimit(minutes=1, began=0)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(TimeLimit, "used_seconds", 0)
        assert clock.seconds_for_runs(state, False) == clock.seconds_for_runs(
            SearchState(fingerprint="", seed=1), False
        )


@pytest.mark.parametrize("doubt", [{"doubted": [damage("lost write", "crash")]}, {"due_repeat": choice_of(KILL_ALL)}])
def test_a_run_with_an_open_doubt_keeps_its_record_and_its_number(doubt):
    state = SearchState(fingerprint="", seed=1)
    plain = Run(subject=0, purpose="shape", case="", verdict="unknown", reason="", folder="")
    state.runs = [plain.model_copy(update=doubt if number == 7 else {}) for number in range(1, 51)]
    fold_runs(state)
    assert [(number, run.count) for number, run in state.numbered_runs()[:3]] == [(1, 19), (7, 1), (21, 1)]
