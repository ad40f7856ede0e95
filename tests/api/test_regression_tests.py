"""`rashomon.run` and the pytest plugin repeat a saved finding that expects `valid`."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

import rashomon
from rashomon.harness.runs import campaign

pytest_plugins = ["pytester"]

FINDING = {
    "name": "finding",
    "systems": "raft",
    "cluster": "simulated",
    "replicas": 3,
    "duration_seconds": 2,
    "clients": {"rate_per_second": 20},
    "faults": {"kill": {"at_seconds": [0.5], "for_seconds": 0.5}},
    "seeds": [5, 8],
    "expect": "valid",
    "recurrence": {"shown": 2, "runs": 4},
    "symptoms": [{"faults": ["crash"]}],
}
TEST = """
import pytest

@pytest.mark.campaign("finding.yaml")
def test_finding(rashomon_case):
    rashomon_case.run().assert_as_expected()
"""


@pytest.fixture(autouse=True)
def finding(pytester):
    file = pytester.path / "finding.yaml"
    file.write_text(yaml.safe_dump(FINDING))
    return file


def count_runs():
    return len(list(Path("results/finding").glob("*/run.yaml")))


@pytest.mark.long
@pytest.mark.parametrize(("seed", "runs"), [(None, 6), (3, 1)])
def test_the_function_returns_one_result_for_all_repeats(finding, seed, runs):
    results = rashomon.run(finding, seed=seed)
    results.assert_as_expected()
    assert (len(results.runs), count_runs()) == (1, runs)


@pytest.mark.long
@pytest.mark.parametrize(("options", "runs"), [([], 6), (["--rashomon-seed=3"], 1)])
def test_the_plugin_makes_one_test_of_all_repeats(pytester, options, runs):
    pytester.makepyfile(TEST)
    pytester.runpytest_subprocess(*options).assert_outcomes(passed=1)
    assert count_runs() == runs


@pytest.mark.long
def test_a_run_without_the_fault_of_the_finding_does_not_pass(finding):
    pause = {"pause": {"at_seconds": [0.5], "for_seconds": 0.5}}
    faults = {"both": [pause, {"kill": {"trigger": {"event": "send", "share": 1e-9}}}]}
    finding.write_text(yaml.safe_dump({**FINDING, "faults": faults}))
    results = rashomon.run(finding, seed=3)
    assert (results.as_expected, results.runs[0].verdict) == (False, "unknown")
    assert "no fault of the kind `crash`" in results.runs[0].reason


@pytest.mark.slow
def test_a_repeat_that_fails_raises_its_error(finding, monkeypatch):
    def fail(case, results, *arguments, **options):
        return rashomon.RunFailed("n1 did not start"), results / "finding" / "run"

    monkeypatch.setattr(campaign, "run_quietly", fail)
    with pytest.raises(rashomon.RunFailed, match="n1 did not start"):
        rashomon.run(finding)
    assert "n1 did not start" in Path("results/finding/junit.xml").read_text()
