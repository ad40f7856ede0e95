"""Each case of the campaigns that demonstrate the protocols' guarantees has its expected verdict when simulated.

The same files run on local replicas and in containers. Scenarios are short, and randomized cases are slow.
"""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from tests.support import ROOT

pytestmark = pytest.mark.long

CAMPAIGNS = (
    "causal",
    "consensus",
    "consistency",
    "leased-primary",
    "log-shipping",
    "members",
    "multi-paxos",
    "naive-two-phase",
    "nearest-copy",
    "one-value",
    "paxos",
    "quorum",
    "raft",
    "read-only-replicas",
    "replicated-transactions",
    "two-phase-commit",
)
CAMPAIGN_DIRECTORY = ROOT / "campaigns"


def cases(name: str) -> list[RunSpec]:
    return load_campaign(CAMPAIGN_DIRECTORY / f"{name}.yaml", Overrides(cluster="simulated"))


LONG_ENOUGH_SECONDS = 8.0
"""The duration of cases that have to be valid. Cases with an expected violation keep that of the campaign."""


def shortened(spec: RunSpec) -> RunSpec:
    if spec.expect != "valid" or spec.duration_seconds <= LONG_ENOUGH_SECONDS:
        return spec
    return spec.model_copy(update={"duration_seconds": LONG_ENOUGH_SECONDS, "minimum_operations": 10})


SPECS = [spec for name in CAMPAIGNS for spec in cases(name)]
SCENARIOS = [spec for spec in SPECS if spec.scenario is not None]
RANDOMIZED = [shortened(spec) for spec in SPECS if spec.scenario is None]


def check_verdict(spec: RunSpec, directory: Path) -> None:
    results = run(spec, directory, NoProgress(), threading.Event()).as_json()
    check_summaries = [f"{check['checker']}: {check['verdict']}: {check['sentence']}" for check in results["checks"]]
    assert results["verdict"] == spec.expect, "\n".join([str(results["error"]), *check_summaries])


@pytest.mark.parametrize("spec", SCENARIOS, ids=lambda spec: spec.case)
def test_scenarios_have_their_expected_verdicts(spec: RunSpec, tmp_path: Path) -> None:
    check_verdict(spec, tmp_path)


@pytest.mark.parametrize("spec", RANDOMIZED, ids=lambda spec: f"{spec.campaign}: {spec.case}")
def test_randomized_cases_have_their_expected_verdicts(spec: RunSpec, tmp_path: Path) -> None:
    check_verdict(spec, tmp_path)
