"""Each store in `bench/` shows one of its seeded bugs, and is valid without it."""

from __future__ import annotations

import json

import pytest

from tests.support import ROOT
from tests.support.external_systems import results_of, skip_client_check
from tests.support.trial import RECOVERY_SECONDS, Trial
from tests.support.wired import require_disk_errors, require_networks, require_strace

pytestmark = pytest.mark.long

BENCH = ROOT / "bench"
FAILOVER = {
    "duration_seconds": 10,
    "clients": {"concurrency": 12, "rate_per_second": 100, "dedicated_readers": True},
    "faults": {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [1, 6], "for_seconds": 3.5}},
}
CRASH_IN_A_SEGMENT = {
    "replicas": 1,
    "duration_seconds": 8,
    "faults": [{"kill": {"trigger": {"call": "write data/log-* after create"}, "for_seconds": 0.05}}],
}
TAIL_OF_ZEROS = {
    "replicas": 1,
    "duration_seconds": 8,
    "faults": [
        {
            "kill": {
                "power": True,
                "partial_writes": "zeros",
                "trigger": {"call": "sync log-* after write"},
                "for_seconds": 0.05,
            }
        }
    ],
}


@pytest.mark.parametrize("has_bug", [True, False])
@pytest.mark.parametrize(
    ("description", "bug", "no_bug", "campaign"),
    [
        ("viewstore/store.yaml", "unconfirmed-reads", "none", FAILOVER),
        ("synodstore/synodstore.yaml", "leader-local-reads", "none", FAILOVER),
        ("crashstore/store.yaml", "segment-without-header", "", CRASH_IN_A_SEGMENT),
        ("logstore/store.yaml", "zero-record", "", TAIL_OF_ZEROS),
    ],
    ids=["viewstore", "synodstore", "crashstore", "logstore"],
)
def test_a_seeded_bug_decides_the_verdict(tmp_path, description, bug, no_bug, campaign, has_bug):
    require_networks()
    require_disk_errors()
    if campaign is TAIL_OF_ZEROS:
        require_strace()
    trial = Trial(tmp_path)
    system = str(BENCH / description)
    skip_client_check(trial, system)
    systems = {system: {"bug": bug if has_bug else no_bug}}
    campaign = {"systems": systems, "replicas": 3, "recovery_seconds": RECOVERY_SECONDS, **campaign}
    assert results_of(trial, json.dumps(campaign))["verdict"] == ("violation" if has_bug else "valid")
