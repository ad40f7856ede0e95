"""Every workload against every standard way in which a store is broken: the verdict is never `valid`.

A new workload with a state machine is tested here as soon as it is registered.
If it cannot observe a break, list that with the reason.
"""

from __future__ import annotations

import pytest

from rashomon.checking.checkers.result import worst
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.workloads import WORKLOADS, default_candidates
from rashomon.simulation.simulator.run import simulate
from tests.support.broken_stores import (
    BROKEN_STORES,
    STAND_INS,
    AppliesWritesAgainLater,
    AppliesWritesTwice,
    Correct,
    DropsWrites,
    ForgetsOnRestart,
    InventsValues,
)
from tests.support.rule_stores import AppliesHalfOfATransfer

TRANSFERS = "tests.support.rule_stores:TransfersOnMachine"
_KILL = "faults: {kill: {at_seconds: [4], for_seconds: 1}}\n"
_OVERWRITE = "writing the same value again at once changes nothing"
_REPEATING = (AppliesWritesTwice, AppliesWritesAgainLater)
UNOBSERVABLE = {
    **{("echo", store): "an echo stores nothing" for store in BROKEN_STORES},
    **{("unique-ids", store): "an ID may be skipped" for store in _REPEATING},
    ("unique-ids", InventsValues): "the client sends no value",
    **{(name, store): "a set holds each element once" for name in ("broadcast", "g-set") for store in _REPEATING},
    ("auction", AppliesWritesTwice): "the auction house rejects a repeated operation",
    ("auction", AppliesWritesAgainLater): "the auction house rejects a repeated operation",
    ("causal", AppliesWritesTwice): _OVERWRITE,
    ("causal", AppliesWritesAgainLater): "causal consistency lets the earlier of two concurrent writes win",
    ("lin-kv", AppliesWritesTwice): _OVERWRITE,
    ("lock", AppliesWritesTwice): "a held lock is not granted again, and a free one is not released",
    ("mailbox", AppliesWritesTwice): "a mailbox holds each message once",
    ("mailbox", AppliesWritesAgainLater): "a mailbox holds each message once, and none is ever deleted",
    ("register", AppliesWritesTwice): _OVERWRITE,
    ("rw-register", AppliesWritesTwice): _OVERWRITE,
    ("set", AppliesWritesTwice): "adding or removing an element again at once changes nothing",
    ("txn-rw-register", AppliesWritesTwice): _OVERWRITE,
    ("write-once", AppliesWritesTwice): "the register rejects every write after the first",
    ("write-once", AppliesWritesAgainLater): "the register rejects every write after the first",
}


def check_store(tmp_path, store, workload, rate=100, more="", kills=True):
    """Return the results of the workload's own checkers. The simulator's see inside the store, so they are left out."""
    (tmp_path / "campaign.yaml").write_text(
        f"systems: ['{store.__module__}:{store.__name__}']\nworkloads: {workload}\ncluster: simulated\nreplicas: 1\n"
        f"duration_seconds: 12\nclients: {{rate_per_second: {rate}}}\n"
        f"{_KILL if kills else ''}{more}"
    )
    (spec,) = load_campaign(tmp_path / "campaign.yaml")
    print("seed", spec.seed)
    return run_checkers(make_checkers(spec, without=SIMULATION_CHECKERS), simulate(spec).events, check_options(spec))


@pytest.mark.long
@pytest.mark.parametrize("store", [Correct, *BROKEN_STORES], ids=lambda store: store.__name__)
@pytest.mark.parametrize("workload", [*(name for name in WORKLOADS.paths if WORKLOADS[name].machine), *STAND_INS])
def test_a_broken_store_is_a_violation_and_a_correct_one_is_valid(tmp_path, workload, store):
    expected = "valid" if store is Correct or (workload, store) in UNOBSERVABLE else "violation"
    if workload in STAND_INS:  # adds of unknown outcome, which a kill causes, can account for a small error in a sum
        results = check_store(tmp_path, store, STAND_INS[workload], rate=30, kills=store in (Correct, ForgetsOnRestart))
    else:
        results = check_store(tmp_path, store, workload)
    sentences = [result.sentence for result in results]
    advice = "if the workload cannot observe this defect, list it in UNOBSERVABLE"
    assert worst(result.verdict for result in results) == expected, (advice, sentences)


@pytest.mark.long
@pytest.mark.parametrize("store", [Correct, *BROKEN_STORES, AppliesHalfOfATransfer], ids=lambda store: store.__name__)
def test_the_total_of_a_bank_shows_only_transfers_that_are_not_atomic(tmp_path, store):
    results = check_store(tmp_path, store, TRANSFERS, rate=30)
    assert worst(result.verdict for result in results) == ("violation" if store is AppliesHalfOfATransfer else "valid")


class ForgetsLastEnqueues(Correct):
    def recover(self, records):
        records = list(records)
        lost = [record for record in records if record["effect"][1][0] == "put"][-2:]
        super().recover([record for record in records if record not in lost])


@pytest.mark.long
@pytest.mark.parametrize("is_single", [True, False])
@pytest.mark.parametrize(("store", "expected"), [(Correct, "valid"), (ForgetsLastEnqueues, "violation")])
def test_interrupted_operations_do_not_hide_a_small_loss_from_a_queue(tmp_path, is_single, store, expected):
    workload = f"{{queue: {{at_least_once: true, odd_values: 0, single_queue: {is_single}}}}}"
    faults = "faults: {both: [{pause: {at_seconds: [4], for_seconds: 0.5}}, {kill: {at_seconds: [4.4]}}]}"
    results = check_store(tmp_path, store, workload, rate=40, more=faults, kills=False)
    assert worst(result.verdict for result in results) == expected


def test_every_workload_is_in_the_matrix():
    assert set(STAND_INS) == {
        name for name in WORKLOADS.paths if not (WORKLOADS[name].machine or WORKLOADS[name].runs_flows)
    }


def test_every_exception_names_a_workload_that_exists():
    assert {workload for workload, _ in UNOBSERVABLE} <= set(WORKLOADS.paths)


@pytest.mark.long
@pytest.mark.parametrize("level", ["read-uncommitted", "read-committed", "serializable"])
@pytest.mark.parametrize("store", [ForgetsOnRestart, DropsWrites], ids=lambda store: store.__name__)
@pytest.mark.parametrize("workload", [name for name in default_candidates() if WORKLOADS[name].has_transactions()])
def test_a_lost_write_is_a_violation_at_every_level(tmp_path, workload, store, level):
    results = check_store(tmp_path, store, workload, more=f"checks: {{options: {{isolation: {{level: {level}}}}}}}")
    (result,) = [result for result in results if result.checker == "isolation"]
    assert (result.verdict, result.findings[0].anomaly) == ("violation", "lost write")
    assert "were lost" in result.gone
    assert result.sentence.endswith(f"required: {level} and no lost write, because the campaign specifies that level")


@pytest.mark.long
def test_registers_that_are_all_overwritten_after_the_restart_do_not_hide_the_loss(tmp_path):
    results = check_store(tmp_path, ForgetsOnRestart, "{rw-register: {keys: 2, writes_per_key: 10000}}", rate=40)
    assert [result.findings[0].anomaly for result in results if result.findings] == ["lost write"]
