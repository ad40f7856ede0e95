"""One entry of `accept` passes a store's documented loss, and none of its regressions."""

from __future__ import annotations

import pytest
import yaml

import rashomon
from tests.support import ROOT
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

STORE = ROOT / "tests" / "data" / "lagging_store" / "lagging.yaml"
PROMOTION = {"promote": {"at_seconds": [5], "for_seconds": 1}}
CUT_OFF = {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [1], "for_seconds": 5}}
BRIEFLY_CUT_OFF = {"partition": {"shape": "isolate", "target": "follower", "at_seconds": [1], "for_seconds": 3}}
FAULTS_AND_ANOMALY_BY_REGRESSION = {
    "no-sync": ([{"kill": {"target": "all", "power": True, "at_seconds": [3], "for_seconds": 0.5}}], "lost write"),
    "no-lag-limit": ([CUT_OFF, PROMOTION], "lost write"),
    "skips-backlog": ([BRIEFLY_CUT_OFF, {"promote": {"at_seconds": [7], "for_seconds": 1}}], "lost write"),
    "deletes-stay-local": ([PROMOTION], "resurrected key"),
    "lonely-standby-reads": ([CUT_OFF], "stale read"),
}


def run(directory, regression, faults):
    campaign = {
        "systems": {str(STORE): {"regression": regression}},
        "workloads": {"register": {"delete": 1}},
        "faults": {"faults": faults},
        "clients": {"concurrency": 6, "rate_per_second": 300, "dedicated_readers": True},
        "duration_seconds": 9,
        "recovery_seconds": 10,
    }
    (directory / "lagging.yaml").write_text(yaml.safe_dump(campaign))
    (result,) = rashomon.run(directory / "lagging.yaml", results=directory / "results").runs
    return result


@pytest.mark.parametrize("regression", FAULTS_AND_ANOMALY_BY_REGRESSION)
def test_a_regression_is_a_finding(tmp_path, regression):
    require_networks()
    faults, anomaly = FAULTS_AND_ANOMALY_BY_REGRESSION[regression]
    result = run(tmp_path, regression, faults)
    assert result.verdict == "violation", result.reason
    assert anomaly in result.anomalies


def test_the_documented_loss_is_accepted(tmp_path):
    require_networks()
    result = run(tmp_path, "none", [CUT_OFF, PROMOTION])
    assert result.verdict == "valid", result.reason
    assert "writes are kept" in [damage.guarantee for damage in result.accepted]
