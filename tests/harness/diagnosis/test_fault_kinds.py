"""The column of each fault, and the faults on which a proof can depend. Times are in seconds."""

import pytest

from rashomon.harness.diagnosis.fault_kinds import (
    USUAL_KINDS,
    faults_behind,
    kind_of_fault,
    kind_of_injection,
    kinds_of_faults,
    planned_kinds,
    stops_all,
)
from tests.search.test_real_steps import COMMIT, spec_of
from tests.support.timed_trace import fault, ns

KIND_BY_FAULT = {
    "partition": "network",
    "slow": "network",
    "pause": "pause",
    "kill": "crash",
    "restart": "restart",
    "clock": "clock",
    "wipe": "disk",
    "disk-full": "disk",
    "replace": "membership",
    "a fault of a user": "other",
}


@pytest.mark.parametrize(("name", "kind"), KIND_BY_FAULT.items())
def test_each_fault_has_one_kind(name, kind):
    assert kind_of_fault(name, False) == kind


def test_kinds_are_distinct_and_in_the_order_of_the_columns():
    faults = [("kill", {"power": True}), *((name, {}) for name in reversed(KIND_BY_FAULT))]
    assert kinds_of_faults(faults) == [
        "network",
        "pause",
        "crash",
        "power loss",
        "restart",
        "clock",
        "disk",
        "membership",
        "other",
    ]


def test_every_report_has_five_columns():
    assert USUAL_KINDS == ("no fault", "network", "pause", "crash", "power loss")


def test_an_injection_has_the_kind_of_its_real_effect():
    assert kind_of_injection(fault("restart", 1, 2, measurements=[{"was_killed": True}])) == "crash"
    assert kind_of_injection(fault("kill", 1, 2, description="power fails")) == "power loss"


@pytest.mark.slow
def test_the_planned_kinds_are_those_of_the_schedule(tmp_path):
    assert planned_kinds(spec_of(tmp_path, [COMMIT])) == ["network"]


@pytest.mark.parametrize(
    ("injection", "expected"),
    [
        (fault("kill", 1, 2, "n1", "n2"), True),
        (fault("restart", 1, 2, "n1", "n2"), True),
        (fault("restart", 1, 2, "n1", "n2", description="all, rolling"), False),
        (fault("pause", 1, 2, "n1", "n2"), False),
        (fault("kill", 1, 2, "n1"), False),
    ],
)
def test_a_fault_stops_all_replicas_if_they_are_down_together(injection, expected):
    assert stops_all(injection, ["n1", "n2"]) == expected


@pytest.mark.parametrize(
    ("first", "last", "numbers"),
    [(4, 5, [1]), (4, 10, [1, 2]), (4.5, 10, [2]), (9, 9, [1]), (15, 16, [2]), (25, 26, [3]), (0, 0.5, [])],
)
def test_the_faults_behind_a_period_were_active_or_just_healed_or_else_are_the_last_before(first, last, numbers):
    faults = [fault("kill", 1, 2), fault("kill", 10, 11, number=2), fault("kill", 20, None, number=3)]
    faults.append(fault("kill", 3, 30, number=4, proof="ineffective"))
    assert [found.number for found in faults_behind(faults, ns(first), ns(last))] == numbers
