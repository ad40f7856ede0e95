"""Exploration finds seeded bugs within a number of runs, and has no finding in correct protocols.

RASHOMON_SOUNDNESS=1 tries all seeded bugs, and correct protocols with many more seeds.
"""

from __future__ import annotations

import os

import pytest

from rashomon.cli.explore_simulated import load_simulated_cases
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.explore.simulate_and_check import ExploredRun, explore_run
from tests.support import ROOT

CAMPAIGNS = ROOT / "campaigns"
THOROUGH = bool(os.environ.get("RASHOMON_SOUNDNESS"))

ALWAYS = (
    "majority-off-by-one",
    "retries-applied-twice",
    pytest.param("promise-not-persisted", marks=pytest.mark.slow),
    pytest.param("new-leader-ignores-accepted", marks=pytest.mark.slow),
    pytest.param("replies-before-sync", marks=pytest.mark.slow),
)
"""Seeded bugs that are always tried."""


def _cases_with_bugs() -> list[RunSpec]:
    return load_simulated_cases(CAMPAIGNS / "explore-bugs.yaml")


def _first_finding(case: RunSpec, runs: int) -> tuple[int, ExploredRun] | None:
    for seed in range(1, runs + 1):
        result = explore_run(case, seed)
        assert not result.undecided, f"seed {seed}"
        if result.findings:
            return seed, result
    return None


@pytest.mark.long
@pytest.mark.parametrize("bug", ALWAYS)
def test_a_seeded_bug_is_found_within_a_hundred_runs(bug: str) -> None:
    (case,) = (case for case in _cases_with_bugs() if case.system.bugs == [bug])
    found = _first_finding(case, 100)
    assert found is not None, f"{bug} was not found in 100 runs"
    seed, result = found
    again = explore_run(case, seed)
    assert again.findings == result.findings, f"seed {seed} of {bug}: the same run found something else"


@pytest.mark.slow
@pytest.mark.skipif(not THOROUGH, reason="RASHOMON_SOUNDNESS=1 tries all seeded bugs")
@pytest.mark.parametrize("case", _cases_with_bugs(), ids=lambda case: f"{case.system.name}-{case.system.bugs[0]}")
def test_every_seeded_bug_is_found_within_a_thousand_runs(case: RunSpec) -> None:
    assert _first_finding(case, 1000) is not None


@pytest.mark.long
@pytest.mark.parametrize(
    "case", load_simulated_cases(CAMPAIGNS / "explore.yaml"), ids=lambda case: str(case.system.name)
)
def test_a_correct_protocol_has_no_finding(case: RunSpec) -> None:
    runs = 1000 if THOROUGH else 2
    found = _first_finding(case, runs)
    assert found is None, f"seed {found[0]}: {found[1].findings[0].sentence}"
