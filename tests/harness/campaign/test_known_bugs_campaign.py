"""The expectations of the built-in campaign `known-bugs`."""

from __future__ import annotations

import random

import pytest

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.linearizable import Linearizable
from rashomon.checking.checkers.models.register import Register
from rashomon.checking.history.operations import PairedOperations, set_positions_by_time
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import BUILTIN_CAMPAIGNS
from tests.support.brute import operation

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def bug_cases():
    return [case for case in load_campaign(BUILTIN_CAMPAIGNS / "known-bugs.yaml") if case.expect == "violation"]


def history_with_stale_reads(seed):
    """Return the history of a register whose updates are atomic, and whose reads may miss the latest ones."""
    rng = random.Random(seed)
    values = [None]
    history = []
    for process in range(1, 13):
        recent = rng.choice(values[-3:])
        f = rng.choice(["read", "write", "cas"])
        if f == "read":
            value, result = None, recent
        elif f == "write":
            value, result = process, None
        else:
            value, result = [recent, process], recent == values[-1]
        if f == "write" or (f == "cas" and result):
            values.append(process)
        call = 100 * process - rng.randrange(1, 150)
        returned = 100 * process + rng.randrange(1, 150)
        history.append(operation(process, f, value, result, call, returned))
    history.append(operation(0, "read", None, values[-1], 2000, 2001))  # after the replicas have caught up
    return set_positions_by_time(history)


def test_every_known_bug_names_its_anomaly(bug_cases) -> None:
    assert [case.case for case in bug_cases if not case.expected_anomalies] == []


def test_a_case_with_stale_reads_tolerates_all_their_effects(bug_cases) -> None:
    seed_by_anomaly = {}
    for seed in range(500):
        history = PairedOperations(history_with_stale_reads(seed), [])
        for finding in Linearizable().check_record(history, Register(), Limits()).findings:
            seed_by_anomaly.setdefault(finding.anomaly, seed)
    assert "cas refused wrongly" in seed_by_anomaly
    for case in bug_cases:
        accepted = {*case.expected_anomalies, *case.tolerated_anomalies}
        if "stale read" in accepted and "bits flip" not in case.case:  # that case writes each key only once
            assert accepted >= seed_by_anomaly.keys(), (case.case, seed_by_anomaly)
