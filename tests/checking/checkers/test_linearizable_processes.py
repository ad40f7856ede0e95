"""Tests checking keys in several processes: results stay the same, limits hold for any model, and no process is left
behind.
"""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon import check
from rashomon.checking.checkers.checker import CheckProgress, Limits
from rashomon.checking.checkers.linearizable import Linearizable, processes, scheduler
from rashomon.checking.checkers.models import MODELS
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.history.operations import HistoryOperation, PairedOperations
from tests.checking.checkers.test_linearizable_checker import hard_history
from tests.support import ROOT, models
from tests.support.long_histories import RegisterMachine, long_history, with_wrong_end
from tests.support.snapshots import wording

CHECK = [sys.executable, "-m", "rashomon.cli.main", "check"]


def bids(*values: int, key: str = "") -> list[dict[str, Any]]:
    return [
        {"f": "bid", "value": value, "result": True, "call": 2 * place, "return": 2 * place + 1, "key": key}
        for place, value in enumerate(values)
    ]


def several_keys(seed: int, keys: int = 6) -> PairedOperations:
    """Make keys with few values. Every other one is not linearizable."""
    history: list[HistoryOperation] = []
    for number in range(keys):
        part = long_history(RegisterMachine(4), 40, 4, 0.05, key=f"k{number}", seed=100 * seed + number)
        if (number + seed) % 2:
            part = with_wrong_end(part, RegisterMachine.wrong_end)
        for operation in part:
            operation.process = f"{operation.process} of {number}"
        history += part
    history.sort(key=lambda operation: operation.began)
    for place, operation in enumerate(history):
        operation.index = place
    return PairedOperations(history)


def run_check(record: PairedOperations, jobs: int) -> CheckResult:
    return Linearizable().check_record(record, MODELS["register"](), Limits(jobs=jobs))


@pytest.mark.long
def test_the_result_is_the_same_with_several_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "_FIRST_SEARCHES_SECONDS", 0.0)  # let everything go to processes
    for seed in range(2):
        alone, together = run_check(several_keys(seed), 1), run_check(several_keys(seed), 3)
        assert alone.verdict == together.verdict == "violation", f"seed {seed}"
        assert alone.findings == together.findings, f"seed {seed}"
        assert alone.statistics["violating_keys"] == together.statistics["violating_keys"], f"seed {seed}"
        assert alone.sentence == together.sentence, f"seed {seed}"


@pytest.mark.long
def test_a_hard_key_leaves_time_for_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "_FIRST_SEARCHES_SECONDS", 0.0)
    hard = hard_history()
    for operation in hard:
        operation.key = "hard"
    easy = long_history(RegisterMachine(3), 60, 3, key="easy")
    for place, operation in enumerate(easy):
        operation.process, operation.index = f"easy {operation.process}", 1_000_000 + place
    # The start of a process counts as well: on a busy machine it takes seconds until the search is where it gets stuck;
    # and more memory than it can fill in that time, lest a quick machine comes to that limit first.
    limits = Limits(10.0, memory_mb=65_536, jobs=2)
    result = Linearizable().check_record(PairedOperations([*hard, *easy]), MODELS["register"](), limits)
    assert result.verdict == "unknown"
    assert result.statistics["undecided_keys"] == ["hard"]
    (undecided,) = result.statistics["undecided"]
    assert undecided["limit"] == "time"
    assert undecided["open"] > 50  # out of 61 operations that cannot be ordered
    assert undecided["configurations"] > 0


@pytest.mark.long
def test_a_key_without_enough_memory_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "_FIRST_SEARCHES_SECONDS", 0.0)
    shares: list[int] = []
    run = processes.ProcessPool.run

    def cramped(self: processes.ProcessPool, jobs: Any, limits: Limits, deadline: float, look: Any) -> Any:
        shares.append(limits.memory_mb // self._size)
        for job in run(self, jobs, limits, deadline, look):
            if len(shares) == 1:
                job.value, job.stopped = None, scheduler.Stopped("memory", "the memory limit was reached", "more")
            yield job

    monkeypatch.setattr(processes.ProcessPool, "run", cramped)
    assert run_check(several_keys(1), 2).verdict == "violation"
    assert shares[1] == 2 * shares[0]


@pytest.mark.long
def test_a_key_whose_share_of_the_time_was_too_short_is_searched_again(monkeypatch: pytest.MonkeyPatch) -> None:
    run, rounds = processes.ProcessPool.run, []

    def hurried(self: processes.ProcessPool, jobs: Any, limits: Limits, deadline: float, look: Any) -> Any:
        rounds.append(len(jobs))
        for job in run(self, jobs, limits, deadline, look):
            if len(rounds) == 1:
                job.value, job.stopped = None, scheduler.Stopped("time", "the time limit was reached", "more")
            yield job

    monkeypatch.setattr(scheduler, "_FIRST_SEARCHES_SECONDS", 0.0)
    monkeypatch.setattr(processes.ProcessPool, "run", hurried)
    assert run_check(several_keys(1), 2).statistics.get("undecided_keys", []) == []
    assert len(rounds) == 2 and rounds[0] == rounds[1]


@pytest.mark.slow
def test_a_key_is_also_searched_again_without_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    decide, searched = scheduler.decide_by_search, Counter[str]()

    def hurried(operations: Any, *rest: Any) -> Any:
        searched[operations[0].key] += 1
        if searched[operations[0].key] == 1:
            raise scheduler.Stopped("time", "the time limit was reached", "more")
        return decide(operations, *rest)

    monkeypatch.setattr(scheduler, "decide_by_search", hurried)
    assert run_check(several_keys(1), 1).statistics.get("undecided_keys", []) == []
    assert set(searched.values()) == {2}


@pytest.mark.long
def test_a_step_that_never_returns_is_killed() -> None:
    history = [*bids(1, 13, key="a"), *bids(1, key="b")]
    began = time.monotonic()
    result = check(history, models.NeverReturns(), limits=Limits(time_seconds=4), jobs=1)
    assert result.verdict == "unknown"
    assert result.statistics["undecided_keys"] == ["a"]
    assert snapshot("the time limit of 4 s was reached") in wording(result.sentence)
    assert time.monotonic() - began < 30  # not for ever, that is


@pytest.mark.slow
def test_a_step_that_allocates_too_much_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    run, rounds = processes.ProcessPool.run, []

    def counted(self: processes.ProcessPool, jobs: Any, *rest: Any) -> Any:
        rounds.append(len(jobs))
        return run(self, jobs, *rest)

    monkeypatch.setattr(processes.ProcessPool, "run", counted)
    result = check(bids(1, 2), models.Greedy(), limits=Limits(memory_mb=100, jobs=2))
    assert result.verdict == "unknown"
    assert snapshot("the memory limit of 100 MB was reached") in wording(result.sentence)
    assert rounds == [1], "it had all the memory, so another search would end in the same way"


@pytest.mark.long
def test_a_process_that_is_killed_makes_its_key_unknown() -> None:
    result = check([*bids(1, 13, key="a"), *bids(1, 2, key="b"), *bids(5, 3, key="c")], models.Dies(), jobs=1)
    assert result.verdict == "violation"
    assert result.statistics["undecided_keys"] == ["a"]
    assert result.statistics["violating_keys"] == ["c"]
    assert snapshot("the operating system killed the worker process, most likely because memory ran out") in wording(
        result.sentence
    )


def test_a_model_defined_in_a_function_is_used_in_this_process() -> None:
    class Own(models.Auction):
        used_by: list[int] = []

        def step(self, state: Any, operation: HistoryOperation) -> Any:
            self.used_by.append(os.getpid())
            return super().step(state, operation)

    assert check(bids(1, 2), Own()).verdict == "valid"
    assert set(Own.used_by) == {os.getpid()}


class Unpicklable(models.Auction):
    def __init__(self) -> None:
        self.think = lambda: None


@pytest.mark.slow
def test_a_model_that_can_not_be_sent_is_used_in_this_process() -> None:
    assert check(bids(1, 2), Unpicklable()).verdict == "valid"
    assert check(bids(2, 1), Unpicklable()).verdict == "violation"


@pytest.mark.long
def test_findings_of_a_slow_model_that_cannot_be_sent_are_reported_in_time() -> None:
    class Slow(models.Auction):
        steps = 0

        def step(self, state: Any, operation: HistoryOperation) -> Any:
            Slow.steps += 1
            time.sleep(0.02)
            return super().step(state, operation)

    result = check(bids(*range(1, 12), 5), Slow(), limits=Limits(time_seconds=0.5))
    assert result.verdict == "violation"
    assert result.findings
    assert Slow.steps < 100  # at 0.02 s each: the limit, the extra time for findings, and a few more


@pytest.mark.long
@pytest.mark.parametrize("model", [models.Auction(), "register"])
def test_a_linearization_is_given_on_request(model: Model | str) -> None:
    history = [{**row, "call": 0} for row in bids(5, 3)]
    if model == "register":
        history = [
            {"f": "read", "result": 1, "call": 0, "return": 9},
            {"f": "write", "value": 1, "call": 1, "return": 8},
        ]
    else:
        history[1]["result"] = False
    assert check(history, model).linearization is None
    result = check(history[::-1], model, linearization=True)
    assert result.linearization is not None
    (order,) = result.linearization.values()
    expected = ["write", "read"] if model == "register" else ["bid", "bid"]
    assert [operation.f for operation in order] == expected
    assert [operation["f"] for operation in json.loads(json.dumps(result.as_json()))["linearization"][""]] == expected
    if model != "register":
        assert [operation.value for operation in order] == [5, 3]
    history[0]["result"] = 7
    assert check(history, model, linearization=True).linearization is None


@pytest.mark.long
def test_progress_is_reported_and_the_callback_may_cancel() -> None:
    updates: list[CheckProgress] = []

    def look_on(status: CheckProgress) -> bool:
        updates.append(status)
        return len(updates) < 3

    result = Linearizable().check_record(
        PairedOperations(hard_history()), MODELS["register"](), Limits(30, progress=look_on)
    )
    assert result.verdict == "unknown"
    assert "was canceled" in result.sentence
    assert [(progress.phase, progress.keys, progress.keys_done, progress.operations) for progress in updates] == [
        ("judging", 1, 0, 61)
    ] * 3
    assert 0 < updates[0].configurations < updates[2].configurations


@pytest.mark.slow
def test_progress_of_other_processes_is_reported() -> None:
    updates: list[CheckProgress] = []

    def look_on(status: CheckProgress) -> bool:
        updates.append(status)
        return status.configurations == 0

    history = [{**row, "call": 0} for row in bids(*range(40))]
    result = check(history, models.Slow(), progress=look_on)
    assert result.verdict == "unknown"
    assert "was canceled" in result.sentence
    assert updates[-1].configurations > 0


SCRIPT = """
import sys
from rashomon import check
history = [{"f": "bid", "value": 13, "result": True, "call": 0, "return": 1}]
print("begins", flush=True)
print(check(history, "tests.support.models:NeverReturns").verdict)
"""


def children(parent: int) -> list[int]:
    found = []
    for directory in Path("/proc").iterdir():
        if directory.name.isdecimal():
            try:
                if int((directory / "stat").read_text().rsplit(")", 1)[1].split()[1]) == parent:
                    found.append(int(directory.name))
            except (OSError, IndexError):
                continue
    return found


def is_alive(process: int) -> bool:
    try:
        return Path(f"/proc/{process}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


def until(condition: Any, description: str) -> Any:
    end = time.monotonic() + 30
    while not (found := condition()):
        assert time.monotonic() < end, description
        time.sleep(0.02)
    return found


@pytest.mark.long
@pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="needs /proc")
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_processes_end_with_their_parent(tmp_path: Path, number: signal.Signals) -> None:
    (tmp_path / "main.py").write_text(SCRIPT)
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    with subprocess.Popen(
        [sys.executable, str(tmp_path / "main.py")], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=environment
    ) as process:
        try:
            (worker,) = until(lambda: children(process.pid), "no process was started")
            process.send_signal(number)
            process.wait(30)
        finally:
            process.kill()
    until(lambda: not is_alive(worker), "the process lives on")


@pytest.mark.long
def test_model_output_is_not_interleaved_with_the_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    (tmp_path / "bids.csv").write_text("f,value,result,call,return\nbid,3,true,0,1\n")
    done = subprocess.run(
        [*CHECK, "bids.csv", "--model", "tests.support.models:Talks", "--json"],
        cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True, timeout=60, check=True,
    )  # fmt: skip
    assert json.loads(done.stdout)[0]["verdict"] == "valid"
    assert "bid 3" in done.stderr


@pytest.mark.long
def test_ctrl_c_reports_the_partial_result(tmp_path: Path) -> None:
    (tmp_path / "bids.csv").write_text(
        "f,value,key,result,call,return\nbid,13,b,true,0,1\nbid,2,a,true,0,1\nbid,1,a,true,2,3\n"
    )
    with subprocess.Popen(
        [*CHECK, "bids.csv", "--model", "tests.support.models:NeverReturns"],
        cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(ROOT)}, stdout=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip
        try:
            until(lambda: children(process.pid), "no process was started")
            time.sleep(1)
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=60)
        finally:
            process.kill()
    assert process.returncode in (1, 2), output  # key a may have had its turn, or not
    assert snapshot("the check was canceled") in wording(" ".join(output.split()))


@pytest.mark.long
def test_user_models_give_the_same_verdicts_in_both_places() -> None:
    for seed in range(2):
        rng = random.Random(seed)
        history = [{**row, "call": rng.random(), "return": 1 + rng.random()} for row in bids(*range(6))]
        for row in history:
            row["result"] = rng.random() < 0.6
        assert check(history, models.Auction()).verdict == check(history, Unpicklable()).verdict, f"seed {seed}"
