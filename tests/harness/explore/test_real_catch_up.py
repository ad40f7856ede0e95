"""The opening runs of a search fill the consistency report, also for a system that takes no writes without its leader."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.harness.diagnosis.cell_evidence import gaps_of
from rashomon.harness.diagnosis.fault_kinds import RESTART, planned_kinds
from rashomon.harness.explore.real.consistency import table_of_search
from rashomon.harness.history.counts import LEADER_HITS, MISSED_WRITES, WRITES, Counts
from rashomon.harness.run_result import GuaranteeTest, MissedTest, RunGuarantees
from tests.harness.explore.test_real_search import OPENING, VALID, can_lose_power, describe, faults_of, play, search_of  # noqa: F401
from tests.support.staged_runs import RECOVERY

pytestmark = pytest.mark.slow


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


def openings(search, system):
    return [case for trial, case in play(search, system, OPENING + 5) if trial.is_opening]


def is_complete(cell):
    return cell.state == "held" and not gaps_of(RECOVERY, cell.faults, cell.met, has_leader=True)


def recovery_cells(search):
    (row,) = table_of_search(search.state, 0, "mine").rows
    return {cell.faults: cell for cell in row.cells if cell.faults != "no fault"}


def test_a_system_with_failover_needs_no_further_run(tmp_path):
    search = search_of(describe(tmp_path))
    assert len(openings(search, recovering_only_from("leader"))) == OPENING
    assert {is_complete(cell) for cell in recovery_cells(search).values()} == {True}


def test_without_failover_a_follower_is_hit_by_each_kind_of_fault(tmp_path):
    search = search_of(describe(tmp_path))
    added = openings(search, recovering_only_from("follower"))[OPENING:]
    assert list(map(targets_of, added)) == [["follower"]] * 2 + [["leader", "follower"]]
    assert {is_complete(cell) for cell in recovery_cells(search).values()} == {True}


def test_a_resumed_search_hits_a_follower_if_an_earlier_version_had_withheld_the_cell(tmp_path):
    def system(case):
        missed = MissedTest(guarantee=RECOVERY, faults=planned_kinds(case)[0], reason="missed writes")
        return replace(VALID, guarantees=RunGuarantees(names=[RECOVERY], missed=[missed]))

    search = search_of(describe(tmp_path))
    assert ["follower"] in map(targets_of, openings(search, system)[OPENING:])
    assert recovery_cells(search)["pause"].is_empty


def test_without_roles_each_replica_is_hit_in_turn_but_only_once(tmp_path):
    search = search_of(describe(tmp_path, "read write", leader=""))
    added = [case for case in openings(search, recovering_only_from()) if "in turn" in case.case]
    assert list(map(targets_of, added)) == [["n1", "n2", "n3"]] * 4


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


def test_the_search_aims_at_the_only_replica_that_takes_writes(tmp_path):
    search = search_of(describe(tmp_path, "read write", leader=""))
    cases = openings(search, always_held("leader"))
    assert targets_of(cases[0]) == ["leader"]
    assert not any("in turn" in case.case for case in cases)
    assert "one follower does not hear the leader" in search.plans[0].pattern_names
    assert is_complete(recovery_cells(search)["network"])


def test_if_all_replicas_take_writes_the_search_hits_each_of_them(tmp_path):
    search = search_of(describe(tmp_path, "read write", leader=""))
    play(search, always_held("n1", "n2", "n3"), 1)
    assert recovery_cells(search)["network"].met.is_zero(LEADER_HITS)
    added = [case for case in openings(search, always_held("n1", "n2", "n3")) if "in turn" in case.case]
    assert [planned_kinds(case) for case in added] == [["network"], ["pause"]]
    assert all(is_complete(recovery_cells(search)[kind]) for kind in ("network", "pause", "crash"))
