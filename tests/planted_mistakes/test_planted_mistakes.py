"""Bugs that language models planted. In each bug's scenario, clients get wrong data or no response, but only with the bug."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.checker import run_checker
from rashomon.harness.campaign.checks import check_options, make_checkers
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.simulator.run import simulate

pytestmark = pytest.mark.long

DIRECTORY = Path(__file__).parent
SCENARIOS = {file.stem: file for file in sorted(DIRECTORY.glob("[0-9]*.yaml"))}
STALLING_BUGS = {"43_leaders_need_no_timeout"}
"""Bugs that stall the cluster. Clients see no wrong data, but a response that the scenario expects never arrives."""


def corrected(spec: RunSpec) -> RunSpec:
    """Return the same run with the built-in class in place of the buggy class."""
    if ":" in spec.machine:
        return spec.model_copy(update={"machine": MACHINES[spec.machine].name})
    system = spec.system.model_copy(update={"name": PROTOCOLS[spec.system.name].name})
    return spec.model_copy(update={"system": system})


def verdicts(spec: RunSpec) -> dict[str, str]:
    """Return the verdicts of all checkers that examine what clients observed, by checker name."""
    events, options = simulate(spec, statuses=False).events, check_options(spec)
    checkers = {*WORKLOADS[spec.workload.name].checkers, "scenario"} - {"availability", "faults"}
    configured = {checker.name: checker for checker in make_checkers(spec)}
    return {name: run_checker(configured.get(name) or CHECKERS[name](), events, options).verdict for name in checkers}


@pytest.mark.parametrize("name", SCENARIOS)
def test_clients_see_wrong_data_or_no_response_only_with_the_bug(name: str) -> None:
    (spec,) = load_campaign(SCENARIOS[name])
    found = verdicts(spec)
    if name in STALLING_BUGS:
        assert found["scenario"] == "unknown"
    else:
        assert "violation" in found.values()
    assert set(verdicts(corrected(spec)).values()) == {"valid"}


def test_the_files_to_be_explored_name_the_same_classes() -> None:
    for name, scenario in SCENARIOS.items():
        specs = [*load_campaign(scenario), *load_campaign(DIRECTORY / "explore" / f"{name}.yaml")]
        shown, explored = ([part for part in (spec.system.name, spec.machine) if ":" in part] for spec in specs)
        assert len(shown) == 1 and explored == shown
