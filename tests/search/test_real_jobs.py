"""A search with several clusters at once never blames the system for its own load. No replicas are started."""

from __future__ import annotations

import json
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from rashomon.checking.checkers.result import CheckResult
from rashomon.cli import explore_real
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.runs.archive import pack_run
from rashomon.search.capacity import Capacity
from rashomon.search.executor import RemoteCallFailed, WorkersLost
from rashomon.search.real import runner
from rashomon.search.real.execution import RunReport
from rashomon.search.real.machines import RemoteSystem
from rashomon.search.real.search import Search
from rashomon.search.real.trials import RunOutcome
from tests.search.test_real_search import LOST, VALID, after_first_pass, can_lose_power, describe, search_of  # noqa: F401
from tests.support.search_runs import no_required_kinds  # noqa: F401

pytestmark = pytest.mark.slow

STALL = RunOutcome("violation", "stalled", "folder", ["no progress"])
PROVED = replace(LOST, order_anomalies=["lost write"])


@pytest.mark.long
@pytest.mark.parametrize(
    ("together", "alone", "runs", "anomalies"),
    [
        (VALID, None, 3, set()),
        (PROVED, None, 3, {"lost write"}),
        (STALL, VALID, 5, set()),
        (STALL, STALL, 4, {"no progress"}),
        (RunOutcome("failed", "no leader", "folder"), VALID, 4, set()),
        (replace(PROVED, anomalies=["lost write", "no progress"]), VALID, 5, {"lost write"}),
    ],
)
@pytest.mark.usefixtures("no_required_kinds")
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
    monkeypatch.setattr(runner, "can_be_measured", lambda plan: False)
    monkeypatch.setattr(Capacity, "has_room", lambda self: True)
    monkeypatch.setattr(runner, "observe_files", lambda *arguments: None)
    monkeypatch.setattr(runner.SearchRunner, "_execute", execute)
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


@pytest.mark.long
def test_runs_that_end_in_any_order_are_not_handed_out_twice(tmp_path):
    search = search_of(describe(tmp_path))
    started = []
    rounds = len(search.patterns.first_pass()) // 2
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


@pytest.mark.long
@pytest.mark.usefixtures("no_required_kinds")
def test_a_stall_that_was_not_repeated_leaves_the_verdict_unknown_and_is_resumed(tmp_path):
    search = after_first_pass(describe(tmp_path))
    stalled = search.next_trial()
    search.record(search.next_trial([stalled]), VALID)
    search.record(stalled, search.confirmations.discount(stalled, STALL))
    assert search.outcome().verdict == "unknown"
    assert Search([search.plans[0].subject], search.state).next_trial() == stalled


@pytest.mark.long
def test_a_repetition_that_fails_to_start_does_not_clear_a_stall(tmp_path):
    search = after_first_pass(describe(tmp_path))
    trial = search.next_trial()
    search.record(trial, search.confirmations.discount(trial, STALL))
    search.record(search.next_trial(), RunOutcome("failed", "n1 did not start", "run"))
    assert search.outcome().verdict == "unknown"


OVERLOADED = RunOutcome("unknown", "overloaded", "folder", is_overloaded=True)


@pytest.mark.long
@pytest.mark.parametrize(("last", "verdict"), [(VALID, "valid"), (OVERLOADED, "unknown")])
@pytest.mark.usefixtures("no_required_kinds")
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


@pytest.mark.long
def test_a_stated_number_of_clients_is_kept(tmp_path):
    search = search_of(describe(tmp_path), clients={"concurrency": 30})
    search.record(search.next_trial(), OVERLOADED)
    assert not search.confirmations.pending


@pytest.mark.long
def test_a_workload_keeps_its_own_readers_if_too_few_clients_are_stated(tmp_path):
    def mixes_keys(concurrency):
        search = search_of(describe(tmp_path), clients={"concurrency": concurrency})
        return "mixed_keys" in search.next_trial().choice.workload_options

    assert mixes_keys(6)
    assert not mixes_keys(3)


def explore_with_workers(tmp_path, monkeypatch, execute_in_worker, runs):
    """Return the JSON document of a search in which each run without other clusters is valid."""
    monkeypatch.setattr(explore_real, "check_new_clients", lambda *arguments: (0, {}))
    monkeypatch.setattr(runner, "can_be_measured", lambda plan: False)
    monkeypatch.setattr(runner.LocalMachine, "has_room", lambda self, running: running < 2)
    monkeypatch.setattr(runner, "observe_files", lambda *arguments: None)
    monkeypatch.setattr(runner, "execute", lambda *arguments: VALID)
    monkeypatch.setattr(runner.LocalMachine, "execute", lambda self, *arguments: execute_in_worker(*arguments))
    arguments = [str(describe(tmp_path)), "--jobs=2", f"--runs={runs}", "--json", f"--results={tmp_path / 'results'}"]
    return json.loads(CliRunner().invoke(main, ["explore", *arguments]).stdout)


ANNOUNCEMENT = RunReport("violation", (CheckResult("linearizable", "violation", "gone"),))


@pytest.mark.long
@pytest.mark.parametrize("is_interrupted", [False, True])
@pytest.mark.parametrize("error", [WorkersLost("no workers"), BadInput("another version"), RemoteCallFailed("died")])
def test_a_violation_is_not_forgotten_if_its_worker_is_lost(tmp_path, monkeypatch, error, is_interrupted):
    def execute(request, caller):
        caller.report(ANNOUNCEMENT)
        if is_interrupted:
            caller.interrupt.set()
        raise error

    document = explore_with_workers(tmp_path, monkeypatch, execute, runs=3)
    assert document["verdict"] == "unknown"
    assert "failed after its violation" in document["runs"][1]["reason"]


@pytest.mark.long
def test_an_error_in_one_run_does_not_discard_the_violation_of_another(tmp_path, monkeypatch):
    both_running = threading.Barrier(2, timeout=60)
    has_ended = threading.Event()

    def execute(request, caller):
        if both_running.wait():
            raise OSError("cannot start a process")
        assert has_ended.wait(60)
        return PROVED

    monkeypatch.setattr(Capacity, "add_cluster", lambda self: has_ended.clear())
    monkeypatch.setattr(Capacity, "remove_cluster", lambda self: has_ended.set())
    document = explore_with_workers(tmp_path, monkeypatch, execute, runs=3)
    assert document["verdict"] == "violation"
    assert "cannot start a process" in document["error"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("reports", "returned", "is_damaged"),
    [
        ([], LOST, True),
        ([ANNOUNCEMENT], VALID, False),
        ([ANNOUNCEMENT], RunOutcome("unknown", "no fault took effect", "folder", set_aside="faults"), False),
        ([ANNOUNCEMENT], RunOutcome("unknown", "too few operations", "folder"), False),
    ],
)
def test_a_violation_whose_files_do_not_arrive_keeps_the_search_from_passing(
    tmp_path, monkeypatch, reports, returned, is_damaged
):
    (tmp_path / "empty").mkdir()

    def call(function, caller):
        for report in reports:
            caller.report(report)
        return returned, b"" if is_damaged else pack_run(tmp_path / "empty", tmp_path)

    system = RemoteSystem(SimpleNamespace(call=call), search_of(describe(tmp_path)).subjects[0], None)
    assert explore_with_workers(tmp_path, monkeypatch, system.execute, runs=3)["verdict"] == "unknown"
