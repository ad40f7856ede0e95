"""The first pass of a search on real replicas, its estimate, and the faults that need a declaration. No replicas are started."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import takewhile

import pytest
from rich.console import Console

from rashomon.cli.output.real_progress import print_estimate
from rashomon.harness.diagnosis.fault_kinds import planned_kinds
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.search.budget import ExplorationBudget
from rashomon.search.real.estimate import estimate_first_pass
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.resume import STATE, find_resumption, fit_choice
from tests.search.test_real_search import (  # noqa: F401
    LOST,
    OPENING,
    POSSIBLE_PATTERNS,
    VALID,
    after_first_pass,
    can_lose_power,
    describe,
    play,
    search_of,
    single_episodes,
)
from tests.support.search_runs import subjects_of

pytestmark = pytest.mark.long

PATTERN_COUNT = len(POSSIBLE_PATTERNS)
SURVIVES = """leader_role: leader
survives: [restart: {signal: INT}, upgrade: {to: {size: 2}}, script: {inject: touch x, verify: test -e x}]
"""


def test_after_the_opening_a_finding_gets_every_fourth_run_of_the_first_pass(tmp_path):
    search, outcomes = search_of(describe(tmp_path)), iter([LOST])
    purposes = [trial.purpose for trial, _ in play(search, lambda case: next(outcomes, VALID), 2 * PATTERN_COUNT)]
    repetitions = [number for number, purpose in enumerate(purposes) if purpose == "repetition"]
    assert repetitions == [OPENING + 4 * turn for turn in range(4)]
    assert not search.patterns.untried_patterns()


def test_the_only_fault_of_a_rare_finding_is_removed_once(tmp_path):
    search, outcomes = after_first_pass(describe(tmp_path)), iter([LOST, LOST])
    done = play(search, lambda case: next(outcomes, VALID), 10)
    changes = [trial.words for trial, _ in done if trial.purpose == "reduction"]
    assert changes == ["without partition", *["half as long"] * 4]


def test_the_estimate_uses_the_measured_overhead(tmp_path):
    search, budget = search_of(describe(tmp_path)), ExplorationBudget(minutes=10)
    assert estimate_first_pass(search, ExplorationBudget(minutes=2 * PATTERN_COUNT))[:2] == (
        PATTERN_COUNT,
        PATTERN_COUNT,
    )
    assert estimate_first_pass(search, ExplorationBudget(runs=3))[:2] == (PATTERN_COUNT, 3)
    play(search, lambda case: replace(VALID, overhead_seconds=110), 1)
    assert estimate_first_pass(search, budget)[:2] == (PATTERN_COUNT - 1, 5)


@pytest.mark.parametrize(("clusters", "fits"), [(1, False), (4, True)])
def test_the_estimate_says_if_the_patterns_do_not_fit(tmp_path, clusters, fits):
    out = Console(width=200)
    with out.capture() as printed:
        print_estimate(out, search_of(describe(tmp_path)), ExplorationBudget(minutes=5), clusters)
    assert f"for {PATTERN_COUNT} untried" in printed.get()
    assert ("the budget allows" not in printed.get()) == fits


def test_further_faults_need_a_declaration_and_the_campaign_overrides_it(tmp_path):
    def further_patterns(search):
        return [pattern for pattern in search.plans[0].pattern_names if pattern not in PATTERNS]

    assert further_patterns(search_of(describe(tmp_path))) == []
    path = describe(tmp_path, leader=SURVIVES)
    expected = ["the leader is restarted cleanly", "a rolling restart", "an upgrade", "script"]
    assert further_patterns(search_of(path)) == expected
    own = {"own": [{"restart": {"rolling": True}}]}
    assert further_patterns(search_of(path, faults=own)) == ["a rolling restart", "own"]


def test_an_upgrade_to_a_missing_version_is_skipped(tmp_path):
    path = describe(tmp_path, leader=SURVIVES)
    path.write_text(path.read_text().replace("sh $HERE/serve.sh", "$HERE/serve-$size"))
    (tmp_path / "serve-1").touch(mode=0o755)
    assert "not installed" in search_of(path).plans[0].reason_by_skipped_pattern["an upgrade"]


@pytest.mark.parametrize(
    ("pattern", "own", "foreign"),
    [
        ("script", "touch x", "echo"),
        ("script", '"inject"', '"heal": "echo", "inject"'),
        ("an upgrade", 'size": 2', 'size": 3'),
    ],
)
def test_a_saved_search_cannot_choose_a_script_or_a_version(tmp_path, pattern, own, foreign):
    search = search_of(describe(tmp_path, leader=SURVIVES))
    (choice,) = [trial.choice for trial in search.patterns.first_pass() if trial.words == pattern]
    subject = search.plans[0].subject
    assert fit_choice(choice, subject) == choice
    assert (
        fit_choice(replace(choice, faults=json.loads(json.dumps(choice.faults).replace(own, foreign))), subject) is None
    )


def test_a_search_that_an_earlier_version_saved_for_a_built_in_system_resumes(tmp_path):
    path, directory = BUILTIN_SYSTEMS_DIRECTORY / "etcd.yaml", tmp_path / "etcd/1-explore"
    state = search_of(path).state.model_dump(mode="json", exclude={"runs_by_shape"})
    state |= {"fingerprint": "earlier", "digests": {**state["digests"], "etcd.yaml": "earlier"}}
    directory.mkdir(parents=True)
    (directory / STATE).write_text(json.dumps(state))
    assert find_resumption(subjects_of(path), tmp_path).directory == directory


@pytest.mark.parametrize("replicas", [2, 3, 7])
def test_every_run_has_mixed_keys_and_a_reader_for_each_replica(tmp_path, replicas):
    done = play(search_of(describe(tmp_path), replicas=replicas), lambda case: VALID, PATTERN_COUNT + 1)
    for _, case in done:
        assert case.workload.options["mixed_keys"]
        assert {client % replicas for client in case.clients.readers(replicas)} == set(range(replicas))
    assert any(not case.skip_idle_time and case.nemesis.streams[0].choices[0].for_seconds >= 20 for _, case in done)


def test_stated_keys_and_times_keep_their_meaning(tmp_path):
    search = search_of(describe(tmp_path), workloads={"register": {"processes_per_key": 1}}, skip_idle_time=False)
    for _, case in play(search, lambda case: VALID, 3):
        assert not (case.skip_idle_time or case.clients.dedicated_readers or "mixed_keys" in case.workload.options)


@pytest.mark.parametrize(("reason", "runs"), [("faults", 2), ("untracked", 1)])
def test_a_pattern_is_not_repeated_because_of_an_untracked_file(tmp_path, reason, runs):
    pattern, doubt = "the leader is paused", replace(VALID, verdict="unknown", set_aside=reason)
    done = play(search_of(describe(tmp_path)), lambda case: doubt if case.nemesis.name == pattern else VALID, 8)
    assert sum(trial.words == pattern for trial, _ in done) == runs


def test_each_kind_of_fault_has_a_run_before_a_pattern_is_repeated(tmp_path):
    search = search_of(describe(tmp_path, leader="leader_role: leader\nsurvives: [clock, restart]\n"))
    cases = [search.case_of(trial) for trial in search.patterns.first_pass()]
    early = takewhile(lambda case: case.case != cases[0].case, cases[1:])
    assert {kind for case in early for kind in planned_kinds(case)} == {*search.state.fault_kinds[0]} - {"no fault"}
    assert search.state.fault_kinds[0] == ["no fault", "network", "pause", "crash", "power loss", "restart", "clock"]


@pytest.mark.parametrize(
    ("methods", "stated", "added"),
    [
        ("read write delete", {}, {"delete": 1}),
        ("read write", {}, {"single_write": 1}),
        ("read write delete", {"delete": 0}, {"single_write": 1}),
    ],
)
def test_a_search_deletes_keys_if_the_client_can(tmp_path, methods, stated, added):
    search = search_of(describe(tmp_path, methods, leader=""), workloads={"register": stated})
    choice = search.next_trial().choice
    assert (choice.workload, choice.workload_options) == ("register", {"mixed_keys": True, **added, **stated})
    assert fit_choice(choice, search.plans[0].subject) == choice
