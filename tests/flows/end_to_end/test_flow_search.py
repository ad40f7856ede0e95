"""The order, the time and the output of a search of flows, with the application `tests/programs/flows/tickets.py`."""

from __future__ import annotations

import re
import shutil
import threading
from functools import partial

import pytest
import yaml
from msgspec.structs import replace

from rashomon.checking.history.events import SavedHistory
from rashomon.checking.history.flow_trials import find_flows
from rashomon.flows.phases import FlowPhases
from rashomon.flows.search_runs import unfinished_flow
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support import ROOT
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

PROGRAM = ROOT / "tests/programs/flows/tickets.py"


@pytest.fixture
def trial(tmp_path):
    require_networks()
    if not shutil.which("redis-server"):
        pytest.skip("needs Redis")
    return Trial(tmp_path)


def describe(trial, action, database_delay=0, ready_seconds=60, **campaign):
    flow = {
        "setup": [{"request": "POST /create/{unique}"}],
        "actions": {action: {"request": f"POST /{action}/{{unique}}"}},
        "observe": {"ticket": {"request": "GET /{unique}"}},
    }
    database = f"sleep {database_delay}; exec redis-server --protected-mode no --save ''"
    description = {
        "kinds": {"api": {"run": f"exec $PYTHON {PROGRAM}"}, "db": {"run": database, "clients": False}},
        "ready_seconds": ready_seconds,
        "http": {"port": 8000, "flows": {"tickets": flow}},
    }
    (trial.folder / "desk.yaml").write_text(yaml.safe_dump(description))
    path = trial.folder / "plan.yaml"
    path.write_text(yaml.safe_dump({"systems": "desk.yaml", "workloads": "flows", "faults": "none", **campaign}))
    return path


def execute(trial, command, action, **keys):
    return trial.run(command, str(describe(trial, action, **keys)), "--results", str(trial.results))


def test_a_finished_search_runs_again_and_follows_a_change_that_it_cannot_see(trial):
    assert execute(trial, "explore", "close")[0] == 0
    (trial.folder / "unlocked").touch()
    code, output = execute(trial, "explore", "close")
    assert (code, output.count("race between close and close")) == (1, 1), output
    assert output.index("finding 1: race") < output.index("violation:") < output.index("Repeat finding 1:")
    (trial.folder / "unlocked").unlink()
    assert execute(trial, "explore", "close")[0] == 0


def test_a_race_between_two_workers_is_found_and_printed_once(trial):
    code, output = execute(trial, "run", "vote")
    assert (code, output.count("were sent at once")) == (1, 1), output
    assert "ticket.reference" in output
    assert "ticket.reference" in (trial.results / "plan" / "junit.xml").read_text()


def test_noise_does_not_end_the_trials_at_once(trial):
    code, output = execute(trial, "run", "hurry")
    assert (code, "ticket.reminders" in output) == (1, True), output


def test_a_connection_that_fails_some_time_after_a_fault_does_not_end_the_search(trial):
    code, output = execute(trial, "run", "pooled", faults="reset")
    assert code == 0, output


def run_with_worker(trial, action, **keys):
    path = describe(trial, action, **keys)
    description = yaml.safe_load((trial.folder / "desk.yaml").read_text())
    kinds = description["kinds"]
    kinds["queue"] = dict(kinds["db"])
    kinds["worker"] = {"run": f"QUEUE=n3 exec $PYTHON {PROGRAM}", "clients": False}
    kinds["api"]["run"] = f"QUEUE=n3 WORKERS=0 exec $PYTHON {PROGRAM}"
    (trial.folder / "desk.yaml").write_text(yaml.safe_dump(description, sort_keys=False))
    return trial.run("run", str(path), "--results", str(trial.results))


def test_a_worker_that_usually_overtakes_its_request_is_no_noise(trial):
    code, output = run_with_worker(trial, "reopen")
    assert (code, "`LPUSH` and its `HSET`" in output) == (1, True), output


def test_a_wrong_count_that_the_next_request_repairs_is_found(trial):
    code, output = execute(trial, "run", "review")
    assert (code, "one at a time: +2" in output) == (1, True), output


def test_a_killed_queue_loses_the_job_of_an_idle_worker(trial):
    code, output = run_with_worker(trial, "vote", faults=[{"kill": {"target": "n3"}}], recovery_seconds=2)
    assert (code, "n3 was killed just after" in output, "ticket.votes" in output) == (1, True, True), output


def test_a_random_choice_is_no_race(trial):
    code, output = execute(trial, "run", "assign")
    assert code == 0, output


def test_a_value_that_changes_late_is_noise_and_each_run_names_its_report(trial):
    code, output = execute(trial, "explore", "schedule", faults=["reset", "lose-response"])
    assert (code, output.count("report: ")) == (0, 2), output
    assert "ticket.shift" in output
    assert "ticket.shift" in (trial.results / "plan" / "junit.xml").read_text()


def test_explore_prints_the_same_note_of_two_runs_once(trial):
    _, output = execute(trial, "explore", "assign", faults="reset", recovery_seconds=0.5)
    notes = re.findall(r"note: .*", output)
    assert "run 2" in output
    assert 0 < len(notes) == len(set(notes)), output


def test_a_database_that_is_still_initializing_is_awaited(trial):
    (trial.folder / "unlocked").touch()
    code, output = execute(trial, "run", "close", database_delay=8)
    assert (code, trial.outcome()["anomalies"]) == (1, ["wrong state"]), output


def test_a_database_that_never_listens_is_named(trial):
    code, output = execute(trial, "run", "close", database_delay=999, ready_seconds=8)
    assert code == 2, output
    assert re.search(r"status 500.*; n2 refused connections.*health check", trial.outcome()["reason"])


class Display(NoProgress):
    def __init__(self):
        self.texts = []

    def steps(self, text):
        self.texts.append(text)

    def finding(self, key, sentence):
        self.texts.append(sentence)


def test_a_continued_flow_leaves_out_the_settled_schedules(trial):
    (case,) = load_campaign(describe(trial, "close"))
    display = Display()

    def history_of(name, settled):
        (directory := trial.folder / name).mkdir()
        result = run(case, directory, display, threading.Event(), make_phases=partial(FlowPhases, settled=settled))
        assert result.verdict == "valid", result.reason
        return SavedHistory(directory / "history.jsonl")

    history = history_of("first", ())
    assert re.fullmatch(r"tickets: (\d+) of \1 steps", display.texts[-1])
    (first,) = find_flows(history)
    assert unfinished_flow(first) is None
    assert [(last.schedule.kind, last.schedule.actions) for last in first.trials[-2:]] == [
        ("serial", ("close",)),
        ("serial", ()),
    ]
    settled = unfinished_flow(first._replace(end=replace(first.end, is_cut_short=True))).settled
    (second,) = find_flows(history_of("second", settled))
    repeated = {again.schedule for again in second.trials} & settled
    assert len(repeated) == 3 < len(settled)  # the pair held and at once, and the action alone
