"""Which violations a search on real replicas treats as one finding, and how long its runs wait. No replicas are started."""

from __future__ import annotations

import io
import json
from dataclasses import asdict, replace

import pytest
from inline_snapshot import snapshot
from rich.console import Console

from rashomon.checking.checkers.guarantees import guarantee_of
from rashomon.cli.output.real_progress import print_outcome
from rashomon.harness.engine.phase_inputs import KnownDamage
from rashomon.harness.run_result import Damage, RunGuarantees
from rashomon.search.analysis.consistency import table_of_search
from rashomon.search.real.findings import known_damage
from rashomon.search.real.trials import RunOutcome, Trial
from tests.search.test_real_search import can_lose_power, describe, search_of  # noqa: F401

pytestmark = pytest.mark.long


def damage(anomaly, *faults, cause="", all_down=False, is_confirmed=True):
    return Damage(
        guarantee=guarantee_of(anomaly),
        anomaly=anomaly,
        faults=list(faults),
        cause=cause,
        were_all_down=all_down,
        is_confirmed=is_confirmed,
    )


def violation(*damages):
    anomalies = list(dict.fromkeys(item.anomaly for item in damages))
    return RunOutcome("violation", "reason", "run", anomalies, guarantees=RunGuarantees(damage=list(damages)))


STALE = damage("stale read", "network")
LOST = damage("lost write", "network")
FEW_COPIES = replace(LOST, cause="too few copies")
FORGOTTEN = damage("lost write", "crash", all_down=True)
RETURNED = damage("resurrected key", "network")


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return describe(tmp_path_factory.mktemp("store"))


@pytest.fixture
def search(directory):
    return search_of(directory)


def trial_of(search, pattern):
    return next(
        trial
        for trial in search_of(search.plans[0].subject.system.path).patterns.first_pass()
        if trial.words == pattern
    )


def record(search, *runs):
    trial = trial_of(search, "the leader is isolated")
    for damages in runs:
        search.record(trial, violation(*damages))
    return [search.state.findings[number].anomalies for number in search.state.worst_first()]


@pytest.mark.parametrize(
    ("runs", "findings"),
    [
        pytest.param([[STALE], [LOST, STALE]], [["lost write"], ["stale read"]], id="a loss after a stale read"),
        pytest.param([[LOST, STALE]], [["lost write"], ["stale read"]], id="both in one run"),
        pytest.param(
            [[STALE], [damage("no progress", "network")], [damage("value from nowhere")]],
            [["value from nowhere"], ["no progress"], ["stale read"]],
            id="the worst first",
        ),
        pytest.param(
            [[LOST], [damage("lost write", "pause")], [damage("lost write", "crash")]], [["lost write"]], id="failovers"
        ),
        pytest.param([[LOST], [FORGOTTEN]], [["lost write"]] * 2, id="a failover and a stop of all"),
        pytest.param([[FEW_COPIES], [replace(LOST, cause="election")]], [["lost write"]] * 2, id="two causes"),
        pytest.param([[FEW_COPIES], [replace(FORGOTTEN, cause="too few copies")]], [["lost write"]], id="one cause"),
        pytest.param([[LOST], [FEW_COPIES], [LOST]], [["lost write"]], id="a cause that shows only sometimes"),
        pytest.param([[damage("lost write")], [LOST], [FORGOTTEN]], [["lost write"]], id="no fault is needed"),
        pytest.param([[damage("lost write")], [FEW_COPIES]], [["lost write"]] * 2, id="no fault, and then a cause"),
        pytest.param([[LOST, RETURNED]], [["lost write", "resurrected key"]], id="a loss takes deletes with it"),
        pytest.param(
            [[LOST], [LOST, replace(RETURNED, cause="sent back")]],
            [["lost write"], ["resurrected key"]],
            id="a key returns for another reason",
        ),
        pytest.param(
            [[LOST, damage("value from nowhere")]],
            [["lost write"], ["value from nowhere"]],
            id="a wrong value that needs no fault",
        ),
        pytest.param([[LOST], [RETURNED]], [["lost write"], ["resurrected key"]], id="a key returns by itself"),
        pytest.param(
            [[damage("cas on a stale value", "network")], [LOST]],
            [["lost write", "cas on a stale value"]],
            id="a plain loss becomes the example",
        ),
        pytest.param(
            [[damage("replica crashed", "crash")], [damage("replica behind", "crash")]],
            [["replica crashed"], ["replica behind"]],
            id="two ways not to recover",
        ),
    ],
)
def test_violations_are_one_finding_only_without_other_damage_or_another_cause(search, runs, findings):
    assert record(search, *runs) == findings


def test_a_repetition_can_reveal_a_worse_finding(search):
    record(search, [STALE])
    search.record(Trial("repetition", 0, search.state.findings[0].best.next_choice), violation(LOST, STALE))
    stale, lost = search.state.findings
    assert (len(stale.best.showed), lost.anomalies) == (1, ["lost write"])


def test_a_stale_read_ends_neither_its_pattern_nor_its_workload(search):
    record(search, [STALE])
    search.record(Trial("first try", 0, search.plans[0].without_faults("register"), "set"), violation(STALE))
    assert (search.state.shapes_with_findings, search.state.first_tries) == ([], {"0 set": ""})


def test_only_a_confirmed_loss_shortens_the_wait_and_only_under_similar_faults(search):
    pause, power = trial_of(search, "the leader is paused"), trial_of(search, "all lose power")
    assert known_damage(search.state, pause) == KnownDamage()
    search.record(pause, replace(violation(LOST), was_interrupted=True))
    assert known_damage(search.state, pause) == KnownDamage(has_violation=True)
    record(search, [LOST])
    assert known_damage(search.state, pause) == KnownDamage(has_violation=True, has_loss=True)
    assert known_damage(search.state, power) == KnownDamage(has_violation=True)


def test_missing_data_is_no_finding_and_gets_the_full_wait_if_its_cause_is_new(search):
    missing = damage("missing write", "pause", is_confirmed=False)
    assert record(search, [FEW_COPIES], [missing]) == [["lost write"]]
    assert (search.confirmations.pending, search.outcome().tallies[0].anomalies) == ([], ["lost write"])
    (row,) = table_of_search(search.state, 0, "mine").rows
    assert [cell.text for cell in row.cells] == ["", "finding 1", "missing", "", "", ""]

    assert record(search, [replace(missing, cause="election")]) == [["lost write"]]
    again = search.next_trial()
    assert again.purpose == "confirmation"
    assert not known_damage(search.state, again).has_loss
    search.record(again, violation(replace(LOST, cause="election")))
    assert (len(search.state.findings), search.confirmations.pending) == (2, [])


def test_a_finding_leaves_the_column_of_a_fault_that_it_does_not_need(search):
    def cells():
        return [
            cell.faults for cell in table_of_search(search.state, 0, "mine").rows[0].cells if cell.state == "violated"
        ]

    record(search, [replace(FORGOTTEN, faults=["network", "crash"])])
    assert cells() == ["network", "crash"]
    record(search, [FORGOTTEN])
    assert cells() == ["crash"]


def test_a_run_that_changes_the_cause_of_a_finding_says_so(search, tmp_path):
    trial = trial_of(search, "the leader is isolated")
    diagnoses = {}

    def printed_after(run, loss, detail):
        directory = tmp_path / run
        directory.mkdir()
        proof = {"anomaly": "lost write", "diagnosis": {"anomaly": "lost write", "cause": {"phrase": detail}}}
        results = {"checks": [{"findings": [proof]}], "guarantees": {"damage": [asdict(loss)]}}
        (directory / "results.json").write_text(json.dumps(results))
        outcome = replace(violation(loss), folder=str(directory))
        search.record(trial, outcome)
        search.state.findings[0].folder = outcome.folder  # as after a repeat
        out = Console(file=io.StringIO(), width=200)
        print_outcome(out, search.state, trial, outcome, diagnoses)
        return [line.strip() for line in out.file.getvalue().splitlines() if "finding 1" in line]

    assert printed_after("first", LOST, "") == snapshot(["finding 1: lost write"])
    assert printed_after("cause", FEW_COPIES, "only n1 had it") == snapshot(
        ["finding 1 is now: lost write: only n1 had it"]
    )
    assert printed_after("same cause", FEW_COPIES, "only n2 had it") == snapshot(["same as finding 1: lost write"])


def test_a_loss_is_printed_although_an_earlier_violation_of_its_run_was_announced(search):
    trial = trial_of(search, "the leader is isolated")
    outcome = replace(violation(LOST), reason="A write was lost.", was_announced=True)
    search.record(trial, outcome)
    out = Console(file=io.StringIO(), width=200)
    print_outcome(out, search.state, trial, outcome, {})
    assert out.file.getvalue().startswith("  violation: A write was lost.\n")
