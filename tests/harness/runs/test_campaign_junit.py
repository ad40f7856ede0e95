"""A campaign's JUnit file after commands that do not run all their cases."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner

import rashomon
from rashomon.cli.main import main
from rashomon.cli.output.ci import forget_removed_explorations
from rashomon.harness.report.junit import entries_of
from rashomon.harness.runs.client_check import CheckedClients, ClientCheck, ClientVerdict
from rashomon.harness.runs.run import _Run

pytestmark = pytest.mark.long

CAMPAIGN = """
name: nightly
cluster: simulated
systems: raft
replicas: 1
duration_seconds: 1
seeds: [1, 2, 3]
clients: {rate_per_second: 50, concurrency: 2}
"""
SUMMARY = Path("results/nightly/summary.md")


@pytest.fixture(autouse=True)
def earlier_success(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_STEP_SUMMARY", raising=False)
    Path("ours.yaml").write_text(CAMPAIGN)
    assert command() == 0 and problems() == ["", "", ""]


def command(*arguments):
    return CliRunner().invoke(main, ["run", "ours.yaml", *arguments]).exit_code


def function():
    with pytest.raises((rashomon.BadInput, rashomon.RunFailed)) as raised:
        rashomon.run("ours.yaml")
    return raised.value.exit_code


def problems():
    """Return the message of each test case, which is empty if it passed."""
    cases = ElementTree.parse("results/nightly/junit.xml").iter("testcase")
    return ["".join(child.get("message", "") for child in case) for case in cases]


def during_second_case(monkeypatch, action):
    workload = _Run._workload
    monkeypatch.setattr(_Run, "_workload", lambda run: (run.spec.seed == 2 and action(run), workload(run))[1])


@pytest.mark.parametrize("start", [command, function])
@pytest.mark.parametrize("mistake", ["replikas: 3", "faults: ["], ids=["unknown key", "not YAML"])
def test_a_bad_campaign_replaces_the_file_until_it_is_fixed(start, mistake):
    Path("ours.yaml").write_text(CAMPAIGN + mistake)
    assert command("--dry-run") == 3 and problems() == ["", "", ""]
    assert start() == 3 and not SUMMARY.exists()
    (problem,) = problems()
    assert "ours.yaml:" in problem
    Path("ours.yaml").write_text(CAMPAIGN)
    assert command("--seed", "1") == 0 and problems() == [""]


@pytest.mark.parametrize("system", ["raft", "etcd"])
def test_a_search_with_a_bad_campaign_replaces_the_file_too(system):
    Path("ours.yaml").write_text(f"name: nightly\nsystems: {system}\nreplikas: 3\n")
    assert CliRunner().invoke(main, ["explore", "ours.yaml"]).exit_code == 3
    (problem,) = problems()
    assert "replikas" in problem


@pytest.mark.parametrize("start", [command, function])
def test_a_missing_ability_makes_every_case_an_error(start, monkeypatch):
    def reject(cases):
        raise rashomon.MissingAbility("strace is missing")

    for module in ("cli.run", "api.machine"):
        monkeypatch.setattr(f"rashomon.{module}.check_requirements", reject)
    assert start() == 4 and not SUMMARY.exists()
    assert ["strace is missing" in problem for problem in problems()] == [True] * 3


@pytest.mark.parametrize("start", [command, function])
def test_a_blocked_client_check_makes_every_case_an_error(start, monkeypatch):
    monkeypatch.setattr(ClientCheck, "check_new", lambda *_: CheckedClients(blocking=ClientVerdict(3, "no read works")))
    assert start() == 3
    assert ["check of the client" in problem for problem in problems()] == [True] * 3


def test_a_kill_at_any_time_leaves_only_the_results_of_this_command(monkeypatch):
    seen = []
    during_second_case(monkeypatch, lambda run: seen.extend([*map(bool, problems()), SUMMARY.exists()]))
    assert command() == 0
    assert seen == [False, True, True, False] and problems() == ["", "", ""]


def test_cases_after_an_interruption_are_errors_until_they_have_run(monkeypatch):
    during_second_case(monkeypatch, lambda run: run.interrupt.set())
    assert command() == 130 and "1 of 3 cases were not started" in SUMMARY.read_text("utf-8")
    assert [*map(bool, problems())] == [False, True, True]
    assert command("--seed", "1") == 0 and [*map(bool, problems())] == [False, True, True]
    assert command("--seed", "3") == 0 and [*map(bool, problems())] == [False, True, False]


def test_a_case_that_the_campaign_no_longer_has_is_removed():
    checks = 'checks: {checkers: ["tests.support.made_up_checkers:AlwaysViolation"]}'
    Path("ours.yaml").write_text(CAMPAIGN.replace("[1, 2, 3]", "[1, 4]") + checks)
    assert command() == 1 and [*map(bool, problems())] == [True, True]
    Path("ours.yaml").write_text(CAMPAIGN)
    assert command("--only", "seed 2") == 0 and [*map(bool, problems())] == [True, False]
    assert command("--seed", "9") == 0 and [*map(bool, problems())] == [True, False, False]
    assert command() == 0 and problems() == ["", "", ""]


@pytest.mark.parametrize("spared", ["explore.json", "explore-real.json"])
def test_a_search_removes_only_the_entries_of_its_own_kind(spared):
    Path("ours.yaml").write_text(CAMPAIGN.replace("replicas: 1", "replicas: 3"))
    CliRunner().invoke(main, ["explore", "ours.yaml", "--runs", "1", "--jobs", "1"])
    searched = len(problems()) - 3
    assert searched > 0
    with entries_of(Path("ours.yaml")):
        forget_removed_explorations("nightly", ["another case"], None, Path("results"), spared)
    assert len(problems()) == 3 + (searched if spared == "explore.json" else 0)


def test_a_search_removes_the_entries_of_a_renamed_case_unless_it_selects_cases():
    def searched(system, *options):
        Path("ours.yaml").write_text(CAMPAIGN.replace("raft", system).replace("replicas: 1", "replicas: 3"))
        CliRunner().invoke(main, ["explore", "ours.yaml", "--runs", "1", "--jobs", "1", *options])
        names = (case.get("name") for case in ElementTree.parse("results/nightly/junit.xml").iter("testcase"))
        return {name.partition(",")[0] for name in names if name.startswith("explore")}

    assert searched("raft") == {"explore: raft"}
    assert searched("multi-paxos", "--only", "paxos") == {"explore: raft", "explore: multi-paxos"}
    assert searched("multi-paxos") == {"explore: multi-paxos"}


def test_a_search_for_a_violation_is_one_test_case():
    checks = 'checks: {checkers: ["tests.support.made_up_checkers:AlwaysViolation"]}'
    Path("ours.yaml").write_text(f"{CAMPAIGN}expect: violation\nuntil_violation: true\n{checks}")
    assert command() == 0 and problems() == [""]
    Path("ours.yaml").write_text(f"{CAMPAIGN}expect: violation\nuntil_violation: true")
    assert command() == 1 and [*map(bool, problems())] == [True]


@pytest.mark.long
@pytest.mark.parametrize("mistake", ["expect: violation", "replikas: 3"], ids=["fails", "is invalid"])
def test_files_with_the_same_campaign_name_keep_their_entries(mistake):
    Path("other").mkdir()
    other = Path("other/ours.yaml")
    other.write_text(CAMPAIGN.replace("[1, 2, 3]", "1") + mistake)
    assert CliRunner().invoke(main, ["run", str(other)]).exit_code != 0
    assert sorted(map(bool, problems())) == [False, False, False, True]
    assert command("--seed", "1") == 0 and rashomon.run("ours.yaml", seed=1)
    assert sorted(map(bool, problems())) == [False, False, False, True]
    cases = ElementTree.parse("results/nightly/junit.xml").iter("testcase")
    assert {case.get("classname") for case in cases} == {"ours.yaml", "other/ours.yaml"}
    other.unlink()
    assert command("--seed", "1") == 0 and problems() == ["", "", ""]


def test_a_renamed_file_replaces_its_entries():
    Path("ours.yaml").rename("renamed.yaml")
    assert rashomon.run("renamed.yaml", seed=1) and problems() == ["", "", ""]
