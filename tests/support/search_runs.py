"""Runs and outcomes for unit tests of the search in real systems. They need no `Search` and no cluster."""

from __future__ import annotations

from functools import cache

import pytest

from rashomon.checking.checkers.guarantees import guarantee_of
from rashomon.common.crash_points import ANY
from rashomon.harness.campaign.load import campaign_entries
from rashomon.harness.clusters import capabilities
from rashomon.harness.run_result import Damage, RunGuarantees
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.subject import Subject, load_entry, make_subjects
from rashomon.search.real.trials import RunOutcome
from tests.support import ROOT

STORE = ROOT / "tests" / "data" / "search" / "store.yaml"

PARTITION = {"partition": {}}
KILL_ONE = {"kill": {"target": "one"}}
KILL_ALL = {"kill": {"target": "all"}}
POWER_LOSS = {"kill": {"target": "all", "power": True}}
KILL_AT_STEP = {"kill": {"target": "n1", "trigger": {"step": "acknowledgment"}}}
LOST_RESPONSE = {"lose-response": {"from": "n1", "to": "n2", "trigger": {"step": "response", "message": 1}}}


@pytest.fixture(autouse=True)
def capable_machine(monkeypatch):
    """Validate runs as on a machine that supports every fault. Import this fixture to use it."""
    monkeypatch.setattr(capabilities, "why_no_disk_errors", lambda: None)
    monkeypatch.setattr(capabilities, "why_no_clock_shifts", lambda: None)
    with capabilities.assuming_namespaces():
        yield


@pytest.fixture
def no_required_kinds(monkeypatch):
    """Let a search pass before it has tried each kind of fault, for the tests of its other conditions."""
    monkeypatch.setattr("rashomon.search.real.search.required_kinds", lambda plan: [])


def kill_at(*points, power=False):
    """Return a fault that kills all replicas at these crash points, or at any point."""
    return {"kill": {"target": "all", "power": power, "for_seconds": 0.05, "trigger": {"call": list(points or [ANY])}}}


def subjects_of(campaign):
    return make_subjects(campaign_entries(campaign))


@cache
def subject_of(**keys):
    """Return the store, in a campaign with these keys."""
    entry = {"name": "store", "systems": str(STORE), **keys}
    return Subject(entry, load_entry(entry))


def choice_of(*faults, **fields):
    """Return a run of the store with these faults."""
    plain = {"workload": "register", "replicas": 3, "seed": 1, "seconds": 10}
    return RunChoice(**{**plain, **fields}).with_faults("faults", faults)


def damage(anomaly, *faults, **fields):
    return Damage(guarantee=guarantee_of(anomaly), anomaly=anomaly, faults=list(faults), **fields)


def violation(*items, folder="run", **fields):
    """Return the outcome of a run with this damage."""
    anomalies = list(dict.fromkeys(item.anomaly for item in items))
    return RunOutcome("violation", "reason", folder, anomalies, guarantees=RunGuarantees(damage=list(items)), **fields)
