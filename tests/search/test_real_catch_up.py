"""The patterns of a search fill the consistency report, also for a system that takes no writes without its leader."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.history.counts import LEADER_HITS, MISSED_WRITES, WRITES, Counts
from rashomon.harness.diagnosis.fault_kinds import RESTART, planned_kinds
from rashomon.harness.run_result import GuaranteeTest, RunGuarantees
from rashomon.search.analysis.consistency import table_of_search
from rashomon.search.real.playbook import PATTERNS
from tests.search.test_real_search import (  # noqa: F401
    VALID,
    can_lose_power,
    describe,
    faults_of,
    play,
    search_of,
    single_episodes,
)
from tests.support.staged_runs import RECOVERY

pytestmark = pytest.mark.long


def targets_of(case):
    return [choice.options.get("target") for _, choice in faults_of(case)]


def held_under(kind, by_name, leaders=()):
    met = Counts(by_name={WRITES: 50, **by_name})
    test = GuaranteeTest(guarantee=RECOVERY, faults=kind, outcome="held", detail="runs", met=met)
    return replace(VALID, guarantees=RunGuarantees(names=[RECOVERY], tests=[test], leaders=[*leaders], met={kind: met}))


def recovering_only_from(*targets):
    """Return a system that takes writes only while one of these targets is hit."""

    def system(case):
        kinds = planned_kinds(case)
        return held_under(
            RESTART if RESTART in kinds else kinds[0], {MISSED_WRITES: int(targets_of(case)[-1] in targets)}
        )

    return system


def recovery_cells(search):
    (row,) = table_of_search(search.state, 0, "mine").rows
    return {cell.faults: cell for cell in row.cells if cell.faults != "no fault"}


def test_a_column_that_the_search_cannot_fill_says_why(tmp_path):
    search = search_of(describe(tmp_path), faults=["pause", {"kill": {"power": True}}, {"kill": {"target": "all"}}])
    play(search, recovering_only_from("leader"), 1)
    cells = recovery_cells(search)
    assert "may not use such a fault" in cells["network"].reason
    assert cells["crash"].state == "not tested"


def test_a_skipped_kind_of_fault_gives_its_reason(tmp_path, monkeypatch):
    monkeypatch.setattr("rashomon.harness.clusters.capabilities.why_no_disk_errors", lambda: "the kernel is too old")
    search = search_of(describe(tmp_path))
    play(search, recovering_only_from("leader"), 1)
    assert "the kernel is too old" in recovery_cells(search)["power loss"].reason


def always_held(*leaders):
    """Return a system whose cells hold in every run. A fault hits one of its `leaders` only if it names that one."""

    def system(case):
        kind = planned_kinds(case)[0]
        hits = [leader for leader in leaders if leader in targets_of(case) or targets_of(case)[0] == "all"]
        return held_under(kind, {LEADER_HITS: int(hits == list(leaders))}, leaders)

    return system


def hit_in_turn(search):
    """Return the targets of the patterns that make a replica catch up."""
    patterns = (trial for trial in search.patterns.first_pass() if PATTERNS[trial.words].hits_each_replica)
    return {planned_kinds(case)[0]: targets_of(case) for case in map(search.case_of, patterns)}


KINDS = ("network", "pause", "crash", "power loss")


def test_a_follower_is_hit_by_each_kind_of_fault(tmp_path):
    assert hit_in_turn(search_of(describe(tmp_path))) == {kind: ["follower"] for kind in KINDS}


def test_the_search_aims_at_the_only_replica_that_takes_writes(tmp_path):
    search = search_of(describe(tmp_path, "read write", leader=""))
    ((_, case),) = play(search, always_held("leader"), 1)
    assert targets_of(case) == ["leader"]
    assert hit_in_turn(search) == {kind: ["follower"] for kind in KINDS}
    assert "one follower does not hear the leader" in search.plans[0].pattern_names


def test_if_all_replicas_take_writes_the_search_hits_each_of_them(tmp_path):
    search = search_of(describe(tmp_path, "read write", leader=""))
    play(search, always_held("n1", "n2", "n3"), 1)
    assert recovery_cells(search)["network"].met.is_zero(LEADER_HITS)
    assert hit_in_turn(search) == {kind: ["n1", "n2", "n3"] for kind in KINDS}
