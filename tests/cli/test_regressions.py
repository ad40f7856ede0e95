"""`rashomon run` with several campaigns, `--expect valid` or `--minutes`."""

from __future__ import annotations

import json
import threading
import time
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml
from click.testing import CliRunner

from rashomon.checking.checkers.guarantees import WRITES_KEPT
from rashomon.checking.history.counts import Counts
from rashomon.cli import campaign as campaign_command
from rashomon.cli.hand_over import _system_names
from rashomon.cli.main import main
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.campaign.expectation import Expectation
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.run_result import RunGuarantees, RunResult
from rashomon.harness.runs.directories import make_run_directory
from tests.support.external_systems import HTTP

FINDING = {
    "name": "ours",
    "systems": "raft",
    "faults": {"kill": {"at_seconds": [1]}},
    "seeds": [5, 8],
    "expect": {"violation": "lost write"},
    "until_violation": True,
    "recurrence": {"shown": 2, "runs": 4},
}
PASSED = RunGuarantees(names=[WRITES_KEPT], passed={WRITES_KEPT: ["crash"]}, met={"crash": Counts()})
CHANGES_BY_OUTCOME = {
    "valid": {},
    "violation": {"verdict": "violation", "anomalies": ["lost write"]},
    "unknown": {"verdict": "unknown"},
    "no fault": {"guarantees": replace(PASSED, met={})},
    "not exposed": {"guarantees": replace(PASSED, passed={})},
    "endless": {"verdict": "unknown", "interrupted": True},
    "Ctrl-C": {"verdict": "unknown", "interrupted": True},
}


class StagedRuns:
    """Replaces the clusters. The last outcome of a file stands for all further runs."""

    def __init__(self):
        self.outcomes_by_file = {}
        self.cases = []

    def add(self, name, *outcomes, **keys):
        campaign = {key: value for key, value in {**FINDING, **keys}.items() if value is not None}
        Path(f"findings/{name}.yaml").write_text(yaml.safe_dump(campaign))
        self.outcomes_by_file[name] = list(outcomes)

    @property
    def order(self):
        return "".join(Path(case.case.partition(":")[0]).stem for case in self.cases)

    def __call__(self, out, title, case, results, interrupt: threading.Event, *arguments, **options):
        self.cases.append(case)
        outcomes = self.outcomes_by_file[self.order[-1]]
        outcome = outcomes.pop(0) if len(outcomes) > 1 else outcomes[0]
        directory = make_run_directory(results, case)
        if outcome == "failed":
            return RunFailed("n1 did not start"), directory
        if outcome == "Ctrl-C":
            interrupt.set()
        if outcome == "endless":
            assert interrupt.wait(60)
        stored = {key: getattr(case, key) for key in ("campaign", "case", "seed", "cluster", "expect")}
        run = RunResult(directory, verdict="valid", reason=outcome, guarantees=PASSED, **stored)
        run = replace(run, **CHANGES_BY_OUTCOME[outcome])
        return replace(run, as_expected=Expectation.from_spec(case).is_met(run.verdict, run.anomalies)), directory


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("findings").mkdir()


@pytest.fixture
def staged(monkeypatch):
    monkeypatch.setattr(campaign_command, "run_case", runs := StagedRuns())
    return runs


def run(*arguments):
    return CliRunner().invoke(main, ["run", *arguments], catch_exceptions=False)


def check(*options):
    return run("findings/", "--expect", "valid", *options)


def junit_outcomes():
    cases = ElementTree.parse("results/regressions/junit.xml").iter("testcase")
    return {case.get("name").partition(":")[0]: case[-1].tag for case in cases}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outcomes", "runs", "code", "tag"),
    [
        (["valid"], 6, 0, "system-out"),
        (["valid", "valid", "violation"], 3, 1, "failure"),
        (["unknown", "no fault", "valid"], 8, 0, "system-out"),
        (["valid", "unknown"], 12, 2, "error"),
        ([*["unknown"] * 6, "valid"], 12, 0, "system-out"),
        ([*["no fault"] * 7, "valid"], 12, 2, "error"),
        (["unknown"], 12, 2, "error"),
        (["no fault"], 12, 2, "error"),
        (["not exposed"], 12, 2, "error"),
        (["valid", "failed"], 2, 4, "error"),
    ],
)
def test_a_finding_is_repeated_until_it_recurs_or_has_enough_conclusive_repeats(staged, outcomes, runs, code, tag):
    staged.add("a", *outcomes)
    assert (check().exit_code, len(staged.cases), junit_outcomes()) == (code, runs, {"findings/a.yaml": tag})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "runs"),
    [
        ({"recurrence": {"shown": 0, "runs": 4}}, 11),
        ({"recurrence": None, "description": "lost write: reproduced in 1 of 4 runs"}, 8),
        ({"recurrence": None}, 6),
        ({"seeds": list(range(9))}, 9),
        ({"expect": "valid", "until_violation": None}, 6),
        ({"expect": "valid", "until_violation": None, "recurrence": None}, 2),
    ],
)
def test_the_number_of_repeats_follows_from_the_file(staged, keys, runs):
    staged.add("a", "valid", **keys)
    assert (check().exit_code, len({case.seed for case in staged.cases})) == (0, runs)


@pytest.mark.slow
@pytest.mark.parametrize(("needed", "code"), [(["crash"], 0), (["pause"], 2), ([], 2)])
def test_a_repeat_needs_only_the_faults_on_which_the_finding_depends(staged, needed, code):
    staged.add("a", "valid", faults={"both": ["kill", "pause"]}, symptoms=[{"faults": needed}])
    assert check().exit_code == code


@pytest.mark.slow
def test_findings_take_turns_and_begin_with_their_stored_seeds(staged):
    staged.add("a", "valid", "violation")
    staged.add("b", "valid")
    staged.add("c", "unknown", "violation")
    assert (check().exit_code, staged.order) == (1, "abcabcbbbb")
    assert [case.seed for case in staged.cases[:6]] == [5, 5, 5, 8, 8, 8]
    assert [*junit_outcomes().values()] == ["failure", "system-out", "failure"]


@pytest.mark.slow
def test_a_repeat_waits_for_the_same_anomalies_as_its_search(staged):
    staged.add("a", "violation")
    check()
    (case,) = staged.cases
    assert (case.expected_anomalies, Expectation.from_spec(case)) == (("lost write",), Expectation("valid"))


@pytest.mark.slow
def test_a_crash_point_that_a_fix_has_renamed_is_tried_after_any_call(staged):
    Path("store.yaml").write_text(f"run: exec true\n{HTTP}")
    faults = {"kill": {"trigger": {"call": ["rename a to b after write a"]}}}
    staged.add("a", "no fault", "violation", systems="../store.yaml", faults=faults)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("rashomon.cli.run.check_requirements", lambda cases: None)
        patch.setattr("rashomon.harness.runs.client_check._needs_check", lambda case: False)
        check()
    points = [case.nemesis.streams[0].trigger.call for case in staged.cases]
    assert points == [["rename a to b after write a"], ["rename a to b"]]


@pytest.mark.slow
def test_the_output_names_the_tested_description(staged, monkeypatch):
    Path("store.yaml").write_text(f"run: exec true\n{HTTP}")
    staged.add("a", "valid", systems="../../../store.yaml")
    monkeypatch.setattr("rashomon.cli.run.check_requirements", lambda cases: None)
    monkeypatch.setattr("rashomon.harness.runs.client_check._needs_check", lambda case: False)
    assert f"Tested description: {Path.cwd() / 'store.yaml'}" in check("--repeats", "1").stdout


@pytest.mark.long
def test_the_time_limit_ends_a_first_run_without_counting_as_an_interrupt(staged, monkeypatch):
    staged.add("a", "endless")
    monkeypatch.setattr(time, "monotonic", lambda: 1e6 if staged.cases else 0)
    document = json.loads(check("--minutes", "0.005", "--json").stdout)
    assert (document["exit_code"], document["interrupted"], staged.order) == (2, False, "a")


@pytest.mark.slow
@pytest.mark.parametrize(("last", "code"), [("valid", 2), ("violation", 1)])
def test_the_repeat_that_exceeds_the_time_is_the_last(staged, monkeypatch, last, code):
    staged.add("a", "valid", "valid", last)
    monkeypatch.setattr(time, "monotonic", lambda: 25 * len(staged.cases))
    assert (check("--minutes", "1").exit_code, staged.order) == (code, "aaa")


@pytest.mark.parametrize(
    ("options", "outcome", "runs", "code"),
    [
        (["--repeats", "1"], "valid", 1, 0),
        (["--repeats", "8"], "valid", 8, 0),
        (["--repeats", "2"], "no fault", 4, 2),
        (["--repeats", "2", "--seed", "3"], "valid", 2, 0),
        (["--seed", "3"], "valid", 1, 0),
        (["--seed", "3"], "no fault", 1, 2),
    ],
)
@pytest.mark.slow
def test_the_user_can_ask_for_another_number_of_conclusive_repeats(staged, options, outcome, runs, code):
    staged.add("a", outcome)
    assert (check(*options).exit_code, len(staged.cases)) == (code, runs)


def test_repeats_without_a_finding_are_rejected(staged):
    staged.add("a", "valid", expect="valid", until_violation=None, recurrence=None)
    assert check("--repeats", "3").exit_code == 3


def test_a_finding_with_too_few_repeats_is_unknown_in_every_output(staged, monkeypatch):
    staged.add("a", "valid")
    monkeypatch.setattr(time, "monotonic", lambda: 100 * len(staged.cases))
    done = check("--minutes", "1", "--json")
    assert (done.exit_code, json.loads(done.stdout)["verdict"], staged.order) == (2, "unknown", "a")
    for name in ("junit.xml", "summary.md"):
        assert "only 1 of 6 conclusive repeats" in Path("results/regressions", name).read_text()


@pytest.mark.parametrize("expect", ["valid", None])
@pytest.mark.slow
def test_a_finding_that_expects_valid_gets_its_repeats_without_the_flag(staged, expect):
    staged.add("a", "valid", expect=expect, until_violation=None, symptoms=[{"faults": ["crash"]}])
    assert (run("findings/a.yaml").exit_code, len(staged.cases)) == (0, 6)


@pytest.mark.slow
def test_a_finding_without_a_turn_is_unknown(staged):
    staged.add("a", "valid")
    done = check("--minutes", "1e-9", "--json")
    assert (done.exit_code, json.loads(done.stdout)["verdict"]) == (2, "unknown")
    assert junit_outcomes() == {"findings/a.yaml": "error"}


def test_ctrl_c_does_not_pass(staged):
    staged.add("a", "valid", "Ctrl-C")
    assert (check().exit_code, staged.order) == (130, "aa")


@pytest.mark.slow
def test_a_removed_finding_leaves_the_junit_file(staged):
    staged.add("a", "violation")
    staged.add("b", "valid")
    check()
    Path("findings/a.yaml").unlink()
    assert (check().exit_code, junit_outcomes()) == (0, {"findings/b.yaml": "system-out"})


@pytest.mark.slow
def test_findings_that_are_checked_one_by_one_keep_their_entries(staged):
    staged.add("a", "violation")
    staged.add("b", "valid")
    for name in "ab":
        run(f"findings/{name}.yaml", "--expect", "valid", "--repeats", "1")
    assert junit_outcomes() == {"findings/a.yaml": "failure", "findings/b.yaml": "system-out"}


@pytest.mark.slow
def test_several_paths_keep_their_expectations_without_the_flag(staged):
    staged.add("a", "valid", "valid", "violation")
    staged.add("b", "valid", expect="valid", until_violation=None, recurrence=None, seeds=1)
    assert (run("findings/a.yaml", "findings/b.yaml").exit_code, staged.order) == (0, "abaa")


@pytest.mark.slow
def test_only_selects_by_file(staged):
    staged.add("a", "violation")
    staged.add("b", "valid")
    assert (check("--only", "b.yaml", "--seed", "3").exit_code, staged.order) == (0, "b")


@pytest.mark.parametrize("text", [None, "systems: [", "services: {}"])
def test_a_directory_without_valid_campaigns_is_rejected(text):
    if text:
        Path("findings/a.yaml").write_text(text)
    done = check()
    assert (done.exit_code, "rashomon: findings" in done.stderr) == (3, True)


def test_a_directory_may_have_the_name_of_a_built_in_campaign():
    Path("bugs").mkdir()
    assert "bugs: the directory has no campaign" in run("bugs/", "--expect", "valid").stderr


@pytest.mark.slow
@pytest.mark.parametrize("mark", ["recurrence: {shown: 1, runs: 4}", "description: 'lost write: not repeated yet'"])
def test_a_copied_finding_loads_as_in_its_search(mark):
    Path("store.yaml").write_text(f"run: exec true\n{HTTP}")
    Path("findings/other-store.yaml").write_text(f"run: exec true\n{HTTP}")
    file = Path("findings/lost-write.yaml")
    file.write_text("systems: ../../../store.yaml\nfaults: {kill: {weight: 2}}\n")
    with pytest.raises(BadInput, match="`weight` has no effect"):
        load_campaign(file)
    file.write_text(f"{file.read_text()}{mark}\n")
    (planned,) = json.loads(check("--dry-run", "--json").stdout)["planned"]
    assert (
        [planned["system"]["name"]]
        == _system_names({"campaigns": [Path("findings")], "results": Path("results")})
        == [str(Path.cwd() / "store.yaml")]
    )


@pytest.mark.long
@pytest.mark.parametrize(("system", "code"), [({"primary-backup": {"replication": "async"}}, 1), ("raft", 0)])
def test_a_simulated_finding_fails_until_its_system_is_replaced(system, code):
    faults = {"partition": {"shape": "isolate", "target": "leader", "at_seconds": [1], "for_seconds": 2}}
    keys = {"cluster": "simulated", "replicas": 3, "duration_seconds": 4, "clients": {"rate_per_second": 50}}
    Path("findings/a.yaml").write_text(yaml.safe_dump({**FINDING, **keys, "systems": system, "faults": faults}))
    done = check()
    assert done.exit_code == code, done.output
