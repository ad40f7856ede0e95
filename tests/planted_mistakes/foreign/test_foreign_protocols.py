"""Protocols that language models wrote from papers, and bugs planted in them. Each bug causes a violation in its scenario."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import run_checker
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.simulator.run import simulate

DIRECTORY = Path(__file__).parent
CORRECT = {
    "abd": "abd:Abd",
    "chain_replication": "chain_replication:ChainReplication",
    "craq": "craq:Craq",
    "viewstamped": "viewstamped:Viewstamped",
    "zab": "zab:Zab",
}
BUGS = [file.name.removesuffix(".scenario.yaml") for file in sorted(DIRECTORY.glob("*.scenario.yaml"))]


@pytest.fixture(autouse=True)
def protocols_on_import_path(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let campaigns find the protocols, as the command line does."""
    monkeypatch.syspath_prepend(str(DIRECTORY))


def protocol_of(bug: str) -> str:
    return next(protocol for protocol in CORRECT if bug.startswith(f"{protocol}_"))


def corrected(spec: RunSpec, bug: str) -> RunSpec:
    """Return the same run with the correct protocol in place of the buggy variant."""
    system = spec.system.model_copy(update={"name": CORRECT[protocol_of(bug)]})
    return spec.model_copy(update={"system": system})


def verdicts(spec: RunSpec) -> set[str]:
    """Return the verdicts of the linearizability and liveness checkers."""
    events, options = simulate(spec, statuses=False).events, check_options(spec)
    return {run_checker(CHECKERS[name](), events, options).verdict for name in ("linearizable", "liveness")}


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_only_the_bug_breaks_the_promise(bug: str) -> None:
    (spec,) = load_campaign(DIRECTORY / f"{bug}.scenario.yaml")
    assert "violation" in verdicts(spec)
    assert verdicts(corrected(spec, bug)) == {"valid"}


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_the_campaign_to_be_explored_is_that_of_the_correct_protocol(bug: str) -> None:
    (explored,) = load_campaign(DIRECTORY / f"{bug}.yaml")
    (shown,) = load_campaign(DIRECTORY / f"{bug}.scenario.yaml")
    (correct,) = load_campaign(DIRECTORY / f"{protocol_of(bug)}.yaml")
    assert explored.system == shown.system
    names = {"campaign": correct.campaign, "case": correct.case}
    assert corrected(explored, bug).model_copy(update=names) == correct


@pytest.mark.long
@pytest.mark.parametrize("protocol", CORRECT)
def test_no_violation_of_the_correct_protocol(protocol: str) -> None:
    (spec,) = load_campaign(DIRECTORY / f"{protocol}.yaml")
    assert verdicts(spec) == {"valid"}
