"""The order in which the findings of a run are shown."""

from pathlib import Path

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.invariants import ReportedViolations
from rashomon.harness.diagnosis.finding_order import worst_first
from rashomon.harness.run_result import Damage, RunGuarantees, RunResult
from tests.support.staged_runs import READS, WRITES


def order(*anomalies, damage=()):
    findings = [
        Finding(ReportedViolations.name if anomaly == "invariant" else "c", anomaly, "") for anomaly in anomalies
    ]
    guarantees = RunGuarantees(damage=[*damage]) if damage else None
    return worst_first(RunResult(Path(), checks=[CheckResult("c", "violation", "", findings)], guarantees=guarantees))


def test_the_worst_guarantee_comes_first_and_within_it_a_loss():
    assert order("stale read", "no progress", "cas on a stale value", "lost write") == [3, 2, 1, 0]


def test_a_violated_invariant_keeps_its_place():
    assert order("invariant", "stale read", "lost write") == [0, 2, 1]


def test_one_finding_for_each_kind_of_damage_precedes_the_others():
    damage = (
        Damage(guarantee=WRITES, anomaly="lost write", finding=0),
        Damage(guarantee=READS, anomaly="stale read", finding=2),
    )
    assert order("lost write", "lost write", "stale read", damage=damage) == [0, 2, 1]


def test_a_finding_ranks_by_the_damage_that_it_stands_for():
    damage = [
        Damage(guarantee=READS, anomaly="stale read", finding=0),
        Damage(guarantee=WRITES, anomaly="stale read", finding=1),
        Damage(guarantee=WRITES, anomaly="lost write", finding=2),
    ]
    assert order(*["stale read"] * 3, damage=damage) == [2, 1, 0]
