"""Scenarios in campaigns, their validation errors, and the checker that compares their outcomes."""

from __future__ import annotations

import textwrap
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions, run_checker
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.scenario import ScenarioChecker
from rashomon.checking.history.events import Event
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.checks import check_options
from rashomon.harness.campaign.load import Overrides, load_campaign
from rashomon.harness.campaign.validate import check_case
from rashomon.harness.runs.replay import read_spec
from rashomon.harness.spec.run import RunSpec
from tests.support.snapshots import message_matches, wording
from tests.support.specs import spec_of

SCENARIO = """
    systems: multi-paxos
    cluster: simulated
    replicas: 3
    duration_seconds: 5
    minimum_operations: 30
    cases:
      - faults: kill
      - scenario:
          name: a write and a read
          operations:
            - {at_seconds: 2, process: 2, replica: n2, f: read, key: x, outcome: ok, results: [1]}
            - {at_seconds: 1, process: 1, replica: n1, f: write, key: x, value: 1, outcome: ok}
          faults:
            - {fault: kill, options: {target: n3}, at_seconds: 1.5, until_seconds: 4}
"""


def load(tmp_path: Path, text: str, overrides: Overrides | None = None) -> list[RunSpec]:
    file = tmp_path / "trial.yaml"
    file.write_text(textwrap.dedent(text))
    return load_campaign(file, overrides)


@pytest.mark.slow
def test_a_case_with_a_scenario_has_its_own_name_faults_and_checkers(tmp_path: Path) -> None:
    randomized, spec = load(tmp_path, SCENARIO)
    assert randomized.scenario is None and randomized.nemesis.streams and randomized.minimum_operations == 30
    assert spec.scenario is not None and spec.case == snapshot("multi-paxos, register, a write and a read, seed 1")
    assert spec.nemesis.streams == [] and spec.minimum_operations == 0 and spec.simulation.liveness_seconds == 0
    assert spec.checks.checkers == ["linearizable", "availability", "faults", "invariants", "liveness", "scenario"]
    assert [operation.f for operation in spec.scenario.operations_by_time()] == ["write", "read"]
    spec.save(tmp_path / "run.yaml")
    assert read_spec(tmp_path) == spec


@pytest.mark.slow
def test_the_command_line_does_not_change_times_and_replicas_of_a_scenario(tmp_path: Path) -> None:
    randomized, spec = load(tmp_path, SCENARIO, Overrides(duration_seconds=1.0, replicas=5, seed=7))
    assert (randomized.duration_seconds, randomized.replicas, randomized.seed) == (1.0, 5, 7)
    assert (spec.duration_seconds, spec.replicas, spec.seed) == (5.0, 3, 7)


@pytest.mark.slow
def test_only_the_functions_that_a_scenario_calls_must_be_offered(tmp_path: Path) -> None:
    text = SCENARIO.replace("systems: multi-paxos", "systems: quorum").replace("- faults: kill", "")
    (spec,) = load(tmp_path, text)  # quorum has no compare-and-set, of which the default workload has some
    check_case(spec)
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"trial.yaml:12: quorum does not support 'cas' on 'kv'"))
    ):
        load(tmp_path, text.replace("f: read, key: x,", "f: cas, key: x, value: [1, 2],"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after", "sentence"),
    [
        ("fault: kill", "fault: kil", snapshot("unknown fault 'kil': did you mean 'kill'?")),
        (
            "{target: n3}",
            "{targets: n3}",
            snapshot("unknown option of fault 'kill': 'targets': did you mean 'target'?"),
        ),
        ("{target: n3}", "{target: n7}", "unknown target 'n7'"),
        (
            "until_seconds: 4",
            "until_seconds: 1",
            snapshot("it must end after it starts, and no later than the end of the run at 5 s"),
        ),
        (
            "until_seconds: 4",
            "until_seconds: 6",
            snapshot("it must end after it starts, and no later than the end of the run at 5 s"),
        ),
        ("replica: n2", "replica: n9", "unknown replica 'n9'"),
        ("f: read", "f: raed", snapshot("unknown function of machine 'kv': 'raed': did you mean 'read'?")),
        ("at_seconds: 2", "at_seconds: 7", snapshot("an operation starts at 7 s, but the run ends at 5 s")),
        (
            "outcome: ok, results",
            "outcome: fail, results",
            snapshot("only an operation with `outcome: ok` has `results`"),
        ),
        ("outcome: ok, results", "outcome: yes, results", "outcome True"),
        ("process: 2,", "process: 2, proces: 3,", snapshot("unknown key 'proces': did you mean 'process'?")),
        (
            "- scenario:",
            "- faults: kill\n        scenario:",
            snapshot("a scenario has its own faults: remove `faults`"),
        ),
    ],
)
def test_an_invalid_scenario_gives_a_short_error_with_its_line(
    tmp_path: Path, before: str, after: str, sentence: str
) -> None:
    assert before in SCENARIO
    with pytest.raises(BadInput) as caught:
        load(tmp_path, SCENARIO.replace(before, after))
    assert sentence in wording(str(caught.value)) and str(caught.value).startswith(f"{tmp_path / 'trial.yaml'}:")


def check(results: list[tuple[Any, ...]]) -> CheckResult:
    """Check these completions of processes 1 and 2 against a scenario of three operations."""
    operations = [
        {"at_seconds": 1, "process": 1, "replica": "n1", "f": "write", "key": "x", "value": "a", "outcome": "ok"},
        {"at_seconds": 2, "process": 2, "replica": "n1", "f": "read", "key": "x", "outcome": "ok", "results": ["a", 1]},
        {"at_seconds": 3, "process": 2, "replica": "n1", "f": "read", "key": "x"},
    ]
    events: list[Event] = []
    for process, f, type, result in results:
        common = {"process": process, "f": f, "key": "x", "value": "a" if f == "write" else None, "replica": "n1"}
        events.append({**common, "index": len(events), "time": len(events), "type": "invoke"})
        done = {"result": result} if type == "ok" else {"error": "it is not known"}
        events.append({**common, "index": len(events), "time": len(events), "type": type, **done})
    return run_checker(ScenarioChecker(), events, check_options(spec_of(scenario={"operations": operations})))


def test_a_run_with_the_outcomes_of_its_scenario_is_valid() -> None:
    result = check([(1, "write", "ok", None), (2, "read", "ok", "a"), (2, "read", "info", None)])
    assert (result.verdict, result.sentence) == ("valid", snapshot("all 2 outcomes match the scenario"))


@pytest.mark.parametrize(
    ("results", "sentence"),
    [
        ([(1, "write", "info", None), (2, "read", "ok", "a")], snapshot('operation 1, write x "a" by p1, had the outcome info')),
        ([(1, "write", "ok", None), (2, "read", "ok", None)], snapshot('deviated from the scenario: operation 2, read x by p2, returned null')),
        ([(1, "write", "ok", None), (2, "read", "ok", True)], snapshot('returned true instead of "a" or 1')),
        ([(1, "write", "ok", None)], snapshot("operation 2, read x by p2, was never started")),
    ],
)  # fmt: skip
def test_other_outcomes_are_unknown_and_no_violation(results: list[tuple[Any, ...]], sentence: str) -> None:
    result = check(results)
    assert result.verdict == "unknown" and sentence in wording(result.sentence)


def test_without_a_scenario_the_verdict_is_unknown() -> None:
    assert run_checker(ScenarioChecker(), [], CheckOptions()).verdict == "unknown"
