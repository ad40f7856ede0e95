"""A search with several clusters at once never blames the system for its own load. No replicas are started."""

from __future__ import annotations

import json
import threading
from dataclasses import replace

import pytest
from click.testing import CliRunner

from rashomon.harness.cli import explore_real, real_runs
from rashomon.harness.cli.main import main
from rashomon.harness.clusters.tracing.used_files import UsedFiles
from rashomon.harness.explore.capacity import Capacity
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.trials import RunOutcome
from tests.explore.test_real_search import LOST, VALID, after_first_pass, describe, has_strace, search_of  # noqa: F401

pytestmark = pytest.mark.slow

STALL = RunOutcome("violation", "stalled", "folder", ["no progress"])
PROVED = replace(LOST, order_anomalies=["lost write"])


@pytest.mark.parametrize(
    ("together", "alone", "runs", "anomalies"),
    [
        (VALID, None, 3, set()),
        (PROVED, None, 3, {"lost write"}),
        (STALL, VALID, 5, set()),
        (STALL, STALL, 5, {"no progress"}),
        (RunOutcome("failed", "no leader", "folder"), VALID, 5, set()),
        (replace(PROVED, anomalies=["lost write", "no progress"]), VALID, 5, {"lost write"}),
    ],
)
def test_what_load_could_explain_counts_only_if_it_recurs_alone(
    tmp_path, monkeypatch, together, alone, runs, anomalies
):
    both_running = threading.Barrier(2, timeout=60)
    running = []

    def execute(self, trial, is_alone):
        if is_alone:
            assert not running
            return alone if self.search.state.runs else VALID
        running.append(trial)
        both_running.wait()
        running.remove(trial)
        return together

    monkeypatch.setattr(explore_real, "check_new_clients", lambda *arguments: (0, {}))
    monkeypatch.setattr(Capacity, "has_room", lambda self: True)
    monkeypatch.setattr(real_runs.SystemFileUse, "_watch", lambda *arguments: None)
    monkeypatch.setattr(real_runs.SearchRunner, "_execute", execute)
    arguments = [
        str(describe(tmp_path)),
        "--jobs",
        "2",
        "--runs",
        "3",
        "--json",
        "--results",
        str(tmp_path / "results"),
    ]
    result = CliRunner().invoke(main, ["explore", *arguments])
    state = json.loads(result.stdout)
    assert len(state["runs"]) == runs
    assert {name for run in state["runs"] for name in run["anomalies"]} == anomalies
    assert {name for finding in state["findings"] for name in finding["anomalies"]} == anomalies
    assert result.exit_code == (1 if anomalies else 0)


@pytest.mark.parametrize(
    ("written", "is_shared"),
    [("removed/n1/log", False), ("/tmp/no-such-store.pid", False), ("/dev/null", False), ("store.db", True)],
)
def test_a_replica_that_writes_outside_its_directory_gets_one_cluster_at_a_time(
    tmp_path, monkeypatch, written, is_shared
):
    alone = []
    monkeypatch.setattr(explore_real, "check_new_clients", lambda *arguments: (0, {}))
    monkeypatch.setattr(
        real_runs.SystemFileUse, "_used_files", lambda *arguments: UsedFiles(written={tmp_path / written})
    )
    monkeypatch.setattr(real_runs.SearchRunner, "_execute", lambda _, trial, is_alone: alone.append(is_alone) or VALID)
    arguments = [str(describe(tmp_path)), "--runs", "3", "--results", str(tmp_path / "results")]
    result = CliRunner().invoke(main, ["explore", *arguments])
    assert alone == [True, is_shared, is_shared]
    assert ("One cluster runs at a time" in result.output) == is_shared


def test_runs_that_end_in_any_order_are_not_handed_out_twice(tmp_path):
    search = search_of(describe(tmp_path))
    started = []
    rounds = len(search.patterns.first_pass()) // 3 + 4
    for _ in range(rounds):
        running = []
        while len(running) < 3 and (trial := search.next_trial(running)):
            running.append(trial)
        for trial in reversed(running):
            search.record(trial, VALID)
        started += running
    assert len({repr(trial.choice) for trial in started}) == len(started)
    assert not search.patterns.untried_patterns()


def test_runs_with_limits_have_the_machine_for_themselves(tmp_path):
    trials = search_of(describe(tmp_path), faults="kill", require={"failover_seconds": 3}).patterns.first_pass()
    assert {(trial.choice.has_limits, trial.may_share_machine) for trial in trials} == {(True, False), (False, True)}


def test_a_stall_that_was_not_repeated_leaves_the_verdict_unknown_and_is_resumed(tmp_path):
    search = after_first_pass(describe(tmp_path))
    stalled = search.next_trial()
    search.record(search.next_trial([stalled]), VALID)
    search.record(stalled, search.confirmations.discount(stalled, STALL))
    assert search.outcome().verdict == "unknown"
    search.patterns.give_back(search.confirmations.pending)
    assert Search([search.plans[0].subject], search.state).next_trial() == stalled


def test_a_repetition_that_fails_to_start_does_not_clear_a_stall(tmp_path):
    search = after_first_pass(describe(tmp_path))
    trial = search.next_trial()
    search.record(trial, search.confirmations.discount(trial, STALL))
    search.record(search.next_trial(), RunOutcome("failed", "n1 did not start", "run"))
    assert search.outcome().verdict == "unknown"


OVERLOADED = RunOutcome("unknown", "overloaded", "folder", is_overloaded=True)


@pytest.mark.parametrize(("last", "verdict"), [(VALID, "valid"), (OVERLOADED, "unknown")])
def test_a_run_whose_clients_were_overloaded_is_repeated_with_fewer(tmp_path, last, verdict):
    search = search_of(describe(tmp_path), replicas=3)
    counts = []
    for outcome in (OVERLOADED, OVERLOADED, last):
        trial = search.next_trial()
        counts.append(trial.choice.load.concurrency)
        search.record(trial, outcome)
    assert counts == [30, 10, 6]
    assert not search.confirmations.pending
    search.record(search.next_trial(), VALID)
    assert search.outcome().verdict == verdict


def test_a_stated_number_of_clients_is_kept(tmp_path):
    search = search_of(describe(tmp_path), clients={"concurrency": 30})
    search.record(search.next_trial(), OVERLOADED)
    assert not search.confirmations.pending


def test_a_workload_keeps_its_own_readers_if_too_few_clients_are_stated(tmp_path):
    def mixes_keys(concurrency):
        search = search_of(describe(tmp_path), clients={"concurrency": concurrency})
        return "mixed_keys" in search.next_trial().choice.workload_options

    assert mixes_keys(6)
    assert not mixes_keys(3)
