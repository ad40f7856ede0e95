"""Tests how the search on real clusters generates, learns from, repeats and reduces runs. No replicas are started."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.explore import explore_command
from rashomon.common.errors import BadInput, SearchUnavailable
from rashomon.harness.campaign.load import load_campaign, names_external_system
from rashomon.search.real import point_search
from rashomon.search.real.candidates import smaller_versions
from rashomon.search.real.episodes import joined
from rashomon.search.real.pattern_search import randomized_run
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.resume import campaign_path, find_resumption, new_state, save_state
from rashomon.search.real.search import Search
from rashomon.search.real.state import REPETITIONS
from rashomon.search.real.trials import RunOutcome
from tests.support.search_runs import (
    no_required_kinds,  # noqa: F401
    subjects_of,
)
from tests.support.snapshots import wording
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

ARGUMENTS = {"write": ", value", "append": ", value", "add": ", value", "enqueue": ", value", "remove": ", value"}
OPENING = 6
"""The patterns for a partition, a crash, a power loss, a pause, a clean stop and a failover on slow links."""
NEEDS_OTHER_SYSTEM = {"replace", "message-loss", "reorder", "duplicate"}
POSSIBLE_PATTERNS = {name for name, pattern in PATTERNS.items() if NEEDS_OTHER_SYSTEM.isdisjoint(pattern.faults)}
VALID = RunOutcome("valid", "fine", "folder", faults_took_effect=True)
LOST = RunOutcome("violation", "gone", "folder", ["lost write"])


@pytest.fixture(autouse=True)
def can_lose_power(monkeypatch):
    require_networks()
    monkeypatch.setattr("rashomon.harness.clusters.capabilities.why_no_disk_errors", lambda: None)
    monkeypatch.setattr(point_search, "point_run", lambda *arguments: None)  # see test_real_points.py


@pytest.fixture(autouse=True)
def single_episodes(monkeypatch):
    """Give each pattern its own run, so that a test can choose its outcome. Import this fixture to use it."""
    monkeypatch.setattr(Plan, "run_seconds", 0)


def describe(directory, methods="read write role", leader="leader_role: leader\n"):
    code = "".join(f"    def {name}(self, key{ARGUMENTS.get(name, '')}): ...\n" for name in methods.split())
    code = code.replace("role(self, key)", "role(self)")
    (directory / "client.py").write_text(f"class Client:\n    def connect(self, host, timeout): ...\n{code}")
    (directory / "mine.yaml").write_text(
        f"client: client.py:Client\nrun: exec sh $HERE/serve.sh\noptions: {{size: 1}}\n{leader}"
    )
    (directory / "serve.sh").write_text("sleep 60")
    return directory / "mine.yaml"


def search_of(path: Path, seed=1, **campaign):
    if campaign:
        path.with_name("plan.yaml").write_text(json.dumps({"systems": path.name, **campaign}))
        path = path.with_name("plan.yaml")
    subjects = subjects_of(path)
    return Search(subjects, new_state(subjects, seed))


def random_choices(plan, count):
    return [randomized_run(plan, list(plan.subject.workloads), number).choice for number in range(count)]


def after_first_pass(path: Path, untried="the leader is isolated"):
    """Return a search in which only one pattern is left."""
    search = search_of(path)
    trials = search.patterns.first_pass()
    search.state.runs_by_shape = Counter(trial.pattern_key for trial in trials if trial.words != untried)
    search.plans[0].learned.values = {
        workload: {"unicode": "refused"} for workload in search.plans[0].subject.workloads
    }
    return search


def play(search, system, runs, acceptance=None):
    """Run the search with `system` providing the outcome of each run. Return the trials with their cases."""
    done = []
    while len(done) < runs and (trial := search.next_trial()) is not None:
        if trial.purpose == "values":  # does not count as a run
            search.record(trial, replace(VALID, acceptance=acceptance or {"unicode": "refused"}))
            continue
        case = search.case_of(trial)
        search.record(trial, system(case))
        done.append((trial, case))
    return done


def faults_of(case):
    return [(stream, choice) for stream in case.nemesis.streams for choice in stream.choices]


@pytest.mark.long
def test_without_a_leader_any_replica_is_hit_and_without_interception_no_power_fails(tmp_path, monkeypatch):
    monkeypatch.setattr("rashomon.harness.clusters.capabilities.why_no_disk_errors", lambda: "the kernel is too old")
    search = search_of(describe(tmp_path, "read write", leader=""))
    assert "the kernel is too old" in search.plans[0].reason_by_skipped_pattern["all lose power"]
    assert search.case_of(search.next_trial()).nemesis.name == snapshot("a replica is isolated")


@pytest.mark.long
def test_settings_of_the_campaign_are_not_randomized(tmp_path):
    stated = {
        "faults": [
            {"kill": {"target": "follower"}},
            {"both": [{"partition": {"block": "refuse"}}, {"mix": ["pause"]}]},
        ],
        "workloads": {"register": {"processes_per_key": 2}},
        "clients": {"concurrency": 7},
        "replicas": 5,
        "duration_seconds": 12,
        "explore": {"options": {"size": [3, 4]}},
    }
    cases = [case for _, case in play(search_of(describe(tmp_path), **stated), lambda case: VALID, 24)]
    assert {
        (case.replicas, case.clients.concurrency, case.workload.options["processes_per_key"]) for case in cases
    } == {(5, 7, 2)}
    assert max(case.duration_seconds for case in cases) == 12
    assert {case.system.options["size"] for case in cases} == {3, 4}
    options = [(choice.fault, choice.options) for case in cases for _, choice in faults_of(case)]
    assert {fault for fault, _ in options} == {"kill", "partition", "pause"}
    assert all(
        fault_options == {"target": "follower", "power": False} for fault, fault_options in options if fault == "kill"
    )
    assert {fault_options["block"] for fault, fault_options in options if fault == "partition"} == {"refuse"}


def test_no_more_replicas_fail_and_none_for_longer_than_the_campaign_says(tmp_path):
    faults = [{"kill": {"target": "one", "for_seconds": 0.3}}, {"pause": {"for_seconds": 1}}]
    done = play(search_of(describe(tmp_path), faults=faults), lambda case: VALID, 20)
    assert "random fault sequences" in {trial.words for trial, _ in done}
    for _, case in done:
        ((fault, seconds),) = {(choice.fault, choice.for_seconds) for _, choice in faults_of(case)}
        assert (case.replicas, seconds) == (3, {"kill": 0.3, "pause": 1}[fault])


@pytest.mark.long
def test_own_faults_keep_their_times_and_replicas_and_each_variant_is_run(tmp_path):
    faults = [{"kill": {"target": "n5", "at_seconds": [seconds]}} for seconds in (30, 40)]
    workloads = [{"register": {"read": 1}}, {"register": {"read": 2}}]
    search = search_of(describe(tmp_path), faults=faults, workloads=workloads, duration_seconds=60)
    cases = [case for _, case in play(search, lambda case: VALID, 8)]
    assert {(case.replicas, case.duration_seconds) for case in cases} == {(5, 60)}
    assert {case.nemesis.streams[0].at_seconds[0] for case in cases} == {30, 40}
    assert {case.workload.options["read"] for case in cases} == {1, 2}


@pytest.mark.long
def test_a_run_that_failed_is_no_repetition_and_leaves_no_workload_out(tmp_path):
    search = after_first_pass(describe(tmp_path, "read write enqueue dequeue role"))
    failed = RunOutcome("failed", "no space", "folder")
    outcomes = iter([failed, VALID, LOST, failed, *[LOST] * REPETITIONS])
    play(search, lambda case: next(outcomes), 4 + REPETITIONS)
    assert len(search.patterns.workloads()) == 2
    assert len(search.state.findings[0].best.showed) == REPETITIONS
    reduction = search.next_trial()
    assert reduction.purpose == "reduction"
    search.record(reduction, failed)
    assert search.state.findings[0].reduction.rejected == []


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_each_system_needs_valid_runs(tmp_path):
    path = describe(tmp_path)
    search = search_of(path, systems=[path.name, {path.name: {"size": 2}}])
    play(
        search,
        lambda case: VALID if case.system.options["size"] == 1 else RunOutcome("unknown", "", "", set_aside="faults"),
        3,
    )
    assert search.outcome().exit_code == 2
    play(search, lambda case: VALID, 3)
    assert search.outcome().exit_code == 0


@pytest.mark.long
def test_only_selects_workloads_and_faults_of_a_campaign_of_any_name(tmp_path):
    describe(tmp_path, "read write append role")
    (tmp_path / "my plän.yaml").write_text(
        "{systems: mine.yaml, workloads: [register, log], faults: [partition, kill]}"
    )
    arguments = [str(tmp_path / "my plän.yaml"), "--dry-run", "--only", "log, kill"]
    printed = CliRunner().invoke(explore_command, arguments, catch_exceptions=False).output
    assert printed.startswith("# run 1: each kind of fault\n")
    assert ": patterns\n" in printed
    assert "kill" in printed
    assert "register" not in printed
    assert "partition" not in printed


@pytest.mark.long
@pytest.mark.parametrize(
    ("methods", "workloads"),
    [
        ("read write", ["register"]),
        ("read add", ["counter"]),
        ("read add remove", ["set"]),
        ("read write enqueue dequeue acquire release", ["register", "lock", "queue"]),
    ],
)
def test_each_method_gets_one_meaning(tmp_path, methods, workloads):
    path = describe(tmp_path, methods, leader="")
    client = tmp_path / "client.py"
    client.write_text(client.read_text().replace("acquire(self, key", "acquire(self, key, value"))
    client.write_text(client.read_text().replace("release(self, key", "release(self, key, value"))
    assert list(search_of(path).plans[0].subject.workloads) == workloads


@pytest.mark.long
def test_a_workload_that_fails_without_faults_is_a_finding_and_gets_no_further_runs(tmp_path):
    search = search_of(describe(tmp_path, "read write append enqueue dequeue role"))
    done = play(search, lambda case: LOST if case.workload.name == "log" else VALID, OPENING + 6)
    assert [trial.purpose for trial, _ in done] == ["shape"] * OPENING + ["first try"] * 2 + ["repetition"] + [
        "shape"
    ] * 3
    assert {case.workload.name for _, case in done[OPENING + 3 :]} == {"register", "queue"}
    assert (len(search.state.findings), search.outcome().exit_code) == (1, 1)


@pytest.mark.long
def test_a_workload_that_proves_nothing_makes_the_search_unknown_also_when_it_is_resumed(tmp_path):
    search = search_of(describe(tmp_path, "read write enqueue dequeue role"))
    idle = RunOutcome("unknown", "no enqueue succeeded", "folder", set_aside="operations")
    play(search, lambda case: idle if case.workload.name == "queue" else VALID, OPENING + 1)
    search.state.set_aside_earlier_doubts()
    assert search.outcome().exit_code == 2
    assert search.outcome().tallies[0].reason == snapshot(
        "the only run with the workload queue proved nothing; run 7: no enqueue succeeded"
    )


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_a_run_that_could_not_be_checked_decides_only_its_own_invocation(tmp_path):
    search, outcomes = search_of(describe(tmp_path)), iter([VALID, RunOutcome("unknown", "too slow", "folder"), VALID])
    play(search, lambda case: next(outcomes), 3)
    assert search.outcome().exit_code == 2
    search.state.set_aside_earlier_doubts()
    assert search.outcome().exit_code == 0
    assert [*search.outcome().describe_set_aside()] == snapshot(
        ["Excluded from the verdict: 1 run because an earlier invocation could not check the run."]
    )


@pytest.mark.long
def test_a_finding_is_repeated_and_reduced_to_a_campaign(tmp_path):
    def system(case):
        cuts = [choice.for_seconds for _, choice in faults_of(case) if choice.fault == "partition"]
        return LOST if cuts and max(cuts) >= 5 and case.clients.concurrency >= 10 else VALID

    search = after_first_pass(describe(tmp_path))
    done = play(search, system, 50)
    assert [trial.purpose for trial, _ in done[:6]] == ["shape", *["repetition"] * REPETITIONS, "reduction"]
    assert len({case.seed for _, case in done[:5]}) == 5
    (finding,) = search.state.findings
    assert finding.is_reduced
    assert finding.runs > 1
    assert finding.changes == [snapshot("half as long"), snapshot("half as long"), "10 clients"]
    save_state(tmp_path, search.state, search.subjects)
    cases = load_campaign(campaign_path(tmp_path, 0))
    assert len(cases) == REPETITIONS
    assert all(system(case) == LOST and case.expect == "violation" for case in cases)


@pytest.mark.long
def test_a_finding_that_does_not_come_again_is_kept_and_not_reduced(tmp_path):
    search, outcomes = after_first_pass(describe(tmp_path)), iter([LOST])
    done = play(search, lambda case: next(outcomes, VALID), 8)
    assert [trial.purpose for trial, _ in done[REPETITIONS + 1 :]] == ["shape"] * 3
    save_state(tmp_path, search.state, search.subjects)
    assert snapshot("reproduced in 0 of 4 runs") in wording(campaign_path(tmp_path, 0).read_text())
    assert "recurrence: {shown: 0, runs: 4}" in campaign_path(tmp_path, 0).read_text()
    assert load_campaign(campaign_path(tmp_path, 0))[0].seed == done[0][1].seed


@pytest.mark.long
def test_another_anomaly_does_not_count_as_the_same_finding(tmp_path):
    stale = RunOutcome("violation", "old", "folder", ["stale read"])
    search = after_first_pass(describe(tmp_path))
    play(search, lambda case: LOST if faults_of(case) else stale, 6)
    assert search.state.findings[0].reduction.rejected == ["without partition"]


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_the_next_call_goes_on_unless_a_file_has_changed(tmp_path):
    def system(case):
        return LOST if case.seed % 3 else VALID

    path, directory = describe(tmp_path), tmp_path / "results/mine/1-explore"
    whole = play(search_of(path), system, 16)
    search = search_of(path)
    play(search, system, 7)
    directory.mkdir(parents=True)
    save_state(directory, search.state, search.subjects)
    again = Search(subjects_of(path), find_resumption(subjects_of(path), tmp_path / "results").state)
    assert play(again, system, 9) == whole[7:]
    (tmp_path / "serve.sh").write_text("sleep 600")
    assert find_resumption(subjects_of(path), tmp_path / "results").directory is None
    (tmp_path / "serve.sh").write_text("sleep 60")
    (directory / "explore-real.json").write_text("{")
    with pytest.raises(SearchUnavailable):
        find_resumption(subjects_of(path), tmp_path / "results")


@pytest.mark.long
def test_all_smaller_versions_are_campaigns(tmp_path):
    search = search_of(describe(tmp_path))
    choices = random_choices(search.plans[0], 24)
    choices.append(joined(*choices[:2]))
    choices.append(choices[0].with_faults("twice", [{"pause": {"at_seconds": [1, 3], "for_seconds": 1}}]))
    changes = Counter()
    for choice in choices:
        for change, smaller in smaller_versions(choice):
            assert search.subjects[0].case(smaller) != search.subjects[0].case(choice)
            changes[change.split()[0]] += 1
    assert {"the", "without", "each", "half", "3", "4", "10", "33"} == set(changes)


@pytest.mark.long
def test_the_command_takes_a_description_a_built_in_system_or_a_campaign(tmp_path):
    path = describe(tmp_path)
    (tmp_path / "mixed.yaml").write_text("cases: [{systems: raft}, {systems: [{mine.yaml: {size: 2}}]}]")
    (tmp_path / "simulated.yaml").write_text("systems: raft")
    assert not names_external_system(tmp_path / "simulated.yaml")
    for name in (str(path), "etcd", str(tmp_path / "mixed.yaml")):
        done = CliRunner().invoke(explore_command, [name, "--dry-run", "--runs", "1"], catch_exceptions=False)
        (tmp_path / "first.yaml").write_text(done.output)
        assert load_campaign(tmp_path / "first.yaml")[0].nemesis.name == snapshot("the leader is isolated")
    assert CliRunner().invoke(explore_command, [str(path), "--jobs", "2", "--dry-run", "--runs", "1"]).exit_code == 0
    (tmp_path / "attached.yaml").write_text("systems: sqlite:///test.db")
    with pytest.raises(BadInput, match="remove --jobs"):
        CliRunner().invoke(explore_command, [str(tmp_path / "attached.yaml"), "--jobs", "2"], catch_exceptions=False)
    path.write_text(path.read_text() + "rnu: 1\n")
    with pytest.raises(BadInput, match=r"mine\.yaml:5: "):
        CliRunner().invoke(explore_command, [str(path)], catch_exceptions=False)
