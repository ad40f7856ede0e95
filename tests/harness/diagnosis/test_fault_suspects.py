"""A run with several kinds of fault blames a loss only on those that its history and its traffic support."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.faults import find_injections
from rashomon.harness.diagnosis.guarantees import find_damage
from tests.support.recorded_traffic import MILLISECOND, ScriptedCluster
from tests.support.specs import spec_of

OLD = 1_000_020
NEW = 1_000_025
ALL = ("n1", "n2", "n3")
SPEC = spec_of()
CUT_OFF = "n1 acknowledged the write while it was cut off from the majority"


@pytest.fixture
def run():
    run = ScriptedCluster()
    run.leaders = []
    run.replicated_write(700, OLD)
    return run


def kinds_in(run, checks):
    history = run.history()
    return [damage.faults for damage in find_damage(SPEC, checks, find_injections(history), False, history)]


def kinds_of_loss(run, has_traffic):
    checks = run.checks()
    if not has_traffic:
        checks = [
            replace(check, findings=[replace(item, explanation=None) for item in check.findings]) for check in checks
        ]
    return kinds_in(run, checks)


def write_while_cut_off(run):
    run.fault("partition", 1000, 3000, "n1")
    run.write(2000, "n1", NEW)


def restart_and_miss(run):
    run.fault("kill", 7000, 7500, *ALL)
    run.final_reads(8000, "n1", OLD)


@pytest.mark.slow
@pytest.mark.parametrize("has_traffic", [True, False])
def test_a_later_restart_is_not_blamed_for_a_write_that_may_have_been_rolled_back(run, has_traffic):
    write_while_cut_off(run)
    run.read(3100, "n1", NEW)
    restart_and_miss(run)
    assert run.lines()[0] == CUT_OFF
    assert kinds_of_loss(run, has_traffic) == [["network"]]


@pytest.mark.slow
def test_a_deposed_leader_gives_up_a_write_that_reached_the_others_too_late(run):
    run.leaders = [(0, "n1"), (2500, "n2")]
    write_while_cut_off(run)
    for peer in ("n2", "n3"):
        run.append(3010, "n1", peer, NEW)
    restart_and_miss(run)
    assert (run.explanation().cause_kind, kinds_of_loss(run, True)) == ("too few copies", [["network"]])


@pytest.mark.slow
@pytest.mark.parametrize("evidence", ["read", "copies"])
def test_a_restart_is_blamed_if_the_write_has_survived_the_partition(run, evidence):
    write_while_cut_off(run)
    if evidence == "read":
        run.read(6500, "n1", NEW)
    else:
        run.append(3010, "n1", "n2", NEW)
    restart_and_miss(run)
    assert (run.explanation().cause_kind, kinds_of_loss(run, True)) == ("restart", [["crash"]])


@pytest.mark.slow
def test_a_restart_during_the_partition_leaves_the_cause_open(run):
    write_while_cut_off(run)
    run.fault("kill", 2200, 2500, *ALL)
    run.final_reads(8000, "n1", OLD)
    assert (run.explanation().cause_kind, kinds_of_loss(run, True)) == ("", [["network", "crash"]])


@pytest.mark.slow
def test_a_restart_that_loses_other_writes_remains_suspect(run):
    write_while_cut_off(run)
    run.write(6000, "n1", NEW + 1, "k1.0")
    restart_and_miss(run)
    for number in range(6):
        run.read(8100 + 300 * number, "n1", None, "k1.0")
    assert sorted(kinds_of_loss(run, False)) == [["crash"], ["network", "crash"]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "targets", "is_read", "kinds"),
    [
        ("pause", ["n1"], True, ["crash"]),
        ("pause", ["n1"], False, ["pause", "crash"]),
        ("restart", ALL, True, ["crash"]),
        ("restart", ["n2"], True, ["crash", "restart"]),
    ],
)
def test_a_fault_that_a_write_has_survived_is_not_blamed(run, fault, targets, is_read, kinds):
    run.replicated_write(1000, NEW)
    run.fault(fault, 3500, 4000, *targets)
    if is_read:
        run.read(6500, "n1", NEW)
    restart_and_miss(run)
    assert kinds_of_loss(run, False) == [kinds]


def test_a_stall_is_not_blamed_on_a_fault_after_which_the_cluster_worked(run):
    run.fault("partition", 1000, 3000, "n1")
    run.write(6000, "n1", NEW)
    run.read(6500, "n1", NEW)
    run.fault("kill", 7000, 7500, *ALL)
    stall = Finding("liveness", "no progress", "", prefix_end=60_000 * MILLISECOND)
    assert kinds_in(run, [CheckResult("liveness", "violation", "", [stall])]) == [["crash"]]
