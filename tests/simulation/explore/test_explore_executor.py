"""Worker processes: a death or an endless call stops no other call, Ctrl-C doesn't reach them, and none is left behind."""

from __future__ import annotations

import multiprocessing
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import wait

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import RunFailed
from rashomon.harness.clusters.process_ids import identify, is_alive
from rashomon.search.budget import ExplorationBudget
from rashomon.search.executor import LocalExecutor, describe_error
from rashomon.simulation.explore.exploration import Exploration
from tests.support import fake_runs, tasks
from tests.support.snapshots import message_contains, wording
from tests.support.specs import spec_of
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long


def carry_out(
    function: Callable[[int], int], numbers: range, max_workers: int, timeout_seconds: float = 60.0
) -> dict[int, int | str]:
    """The result of each call, or why it has none."""
    with LocalExecutor(max_workers, timeout_seconds, function) as executor:
        futures = {number: executor.submit(function, number) for number in numbers}
        wait(futures.values())
    errors = {number: future.exception() for number, future in futures.items()}
    return {
        number: future.result() if (error := errors[number]) is None else describe_error(error)
        for number, future in futures.items()
    }


def test_every_call_has_its_result() -> None:
    assert carry_out(tasks.double, range(200), max_workers=2) == {number: 2 * number for number in range(200)}


def test_a_process_that_dies_takes_one_call_with_it() -> None:
    results = carry_out(tasks.sevens_die, range(20), max_workers=1)
    died = "its process died (exit code 9)"
    assert results == {number: died if number in (7, 17) else 2 * number for number in range(20)}


def test_an_endless_call_is_ended() -> None:
    results = carry_out(tasks.sevens_never_end, range(6, 9), max_workers=1, timeout_seconds=1.0)
    assert results == {6: 12, 7: snapshot("it did not end within 1 s"), 8: 16}


def test_an_exception_is_described_by_its_traceback() -> None:
    text = carry_out(tasks.timeout_error, range(1), max_workers=1)[0]
    assert isinstance(text, str)
    assert "in timeout_error" in text and wording(text).endswith(snapshot("TimeoutError: of the function itself\n"))


def test_leaving_the_block_ends_processes_that_are_busy() -> None:
    with LocalExecutor(1, 60.0, tasks.own_pid) as executor:
        pid = executor.submit(tasks.own_pid).result(60)
        worker = identify(pid)
        assert worker is not None
        executor.submit(tasks.sevens_never_end, 7)
    assert not is_alive(worker)


def test_ctrl_c_does_not_reach_a_process_that_is_starting() -> None:
    with LocalExecutor(1, 60.0, tasks.own_pid) as executor:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        future = executor.submit(tasks.own_pid)
        (pid,) = (process.pid for process in multiprocessing.active_children())
        assert pid is not None
        os.kill(pid, signal.SIGINT)  # during its imports, or before
        assert future.result(60) == pid
        assert signal.SIGINT not in before, "this process still receives it"


def test_an_exploration_whose_processes_all_die_is_ended() -> None:
    exploration = Exploration([spec_of()], ExplorationBudget(runs=20), jobs=1, run_function=fake_runs.process_dies)
    with pytest.raises(
        RunFailed, check=message_contains(snapshot("worker processes keep dying: is there enough memory"))
    ):
        exploration.run(fake_runs.NEVER, lambda case, seed, new: None, lambda: None)
    assert exploration.total_runs < 3


_PARENT = """
import time
from rashomon.search.executor import LocalExecutor
from tests.support import tasks
if __name__ == "__main__":
    with LocalExecutor(1, 60.0, tasks.own_pid) as executor:
        pid = executor.submit(tasks.own_pid).result(60)
        executor.submit(tasks.sevens_never_end, 7)
        print(pid, flush=True)
        time.sleep(60)
"""


def test_processes_end_with_their_parent_even_if_it_is_killed() -> None:
    parent = subprocess.Popen([sys.executable, "-c", _PARENT], stdout=subprocess.PIPE, text=True)
    try:
        assert parent.stdout is not None
        worker = identify(int(parent.stdout.readline()))
        assert worker is not None
        assert is_alive(worker)
        time.sleep(0.2)  # so that it is busy
        os.kill(parent.pid, signal.SIGKILL)
        parent.wait(10)
        wait_for(lambda: not is_alive(worker), 10)
    finally:
        parent.kill()
        parent.wait(10)
        if parent.stdout is not None:
            parent.stdout.close()
