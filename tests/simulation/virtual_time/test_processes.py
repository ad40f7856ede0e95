"""Child processes, signals, crashes, and the end of the harness."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from rashomon.faults.timing import wait_until
from tests.simulation.virtual_time.support import Start, processes_in, python, shell
from tests.support import ROOT

pytestmark = pytest.mark.slow

STUBBORN = "trap '' INT TERM HUP; setsid sleep 9999 & (sleep 9999 &); sleep 1; echo ready; read line"
"""Three processes that ignore signals: a shell, a child in its own session, and an orphan."""


def test_a_forked_child_shares_the_clock_and_is_waited_for(start: Start) -> None:
    source = """
        parent = os.getpid()
        if not (child := os.fork()):
            time.sleep(2); show(os.getppid() == parent); os._exit(3)
        show(os.waitpid(child, os.WNOHANG))
        show(os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT).si_pid == child, os.wait() == (child, 3 << 8))
    """
    assert start(python(source)).run() == ["0.0 s: (0, 0)", "2.0 s: True", "2.0 s: True True"]


def test_subprocesses_time_out_and_receive_signals(start: Start) -> None:
    source = """
        import subprocess
        show(subprocess.check_output("sleep 1; echo done", shell=True))
        try: subprocess.run(["sleep", "50"], timeout=1)
        except subprocess.TimeoutExpired: show("timeout")
        child = subprocess.Popen(["sleep", "50"]); time.sleep(1); child.terminate(); show(child.wait())
        try: subprocess.run(["/missing"])
        except FileNotFoundError: show("missing")
    """
    assert start(python(source)).run() == ["1.0 s: b'done\\n'", "2.0 s: timeout", "3.0 s: -15", "3.0 s: missing"]


def test_processes_share_locks(start: Start) -> None:
    source = """
        import multiprocessing
        with multiprocessing.get_context("fork").Pool(2) as pool: show(pool.map(time.sleep, [1, 2]))
    """
    assert start(python(source)).run() == ["2.0 s: [None, None]"]


def test_a_second_thread_can_exec(start: Start) -> None:
    source = "import _thread; _thread.start_new_thread(os.execv, ('/bin/echo', ['echo', 'replaced'])); input()"
    assert start(python(source)).run() == ["replaced"]


@pytest.mark.parametrize("line", ["exec cat", "cat; exit", "tee log | cat", "cat <&0 & wait", "cat 2> >(cat >&2)"])
def test_a_wrapper_script_passes_input_and_output(start: Start, tmp_path: Path, line: str) -> None:
    script = tmp_path / "wrapper"
    script.write_text(f'#!/usr/bin/env bash\ncd "$(dirname "$0")"\n{line}\n')
    script.chmod(0o755)
    node = start([str(script)])
    node.process.send(b"hello\n")
    assert node.run() == ["hello"]
    assert node.process.exit_code is None


@pytest.mark.parametrize(
    ("crash", "exit_code"),
    [("os._exit(3)", 3), ("os.abort()", -6), ("os.kill(0, 9)", -9), ("__import__('ctypes').string_at(8)", -11)],
)
def test_a_crash_in_a_thread_ends_the_program(start: Start, crash: str, exit_code: int) -> None:
    node = start(python(f"import _thread; _thread.start_new_thread(lambda: (print('last'), {crash}), ()); input()"))
    assert node.run() == ["last"]
    assert node.process.exit_code == exit_code


def test_a_kill_from_outside_is_noticed(start: Start, tmp_path: Path) -> None:
    node = start(["sleep", "2"], directory=tmp_path)
    node.run(1)
    (pid,) = processes_in(tmp_path)
    os.kill(pid, signal.SIGKILL)
    node.run()
    assert node.process.exit_code == -signal.SIGKILL


def test_a_missing_program_leaves_no_process(start: Start, tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        start(["./missing"], directory=tmp_path)
    assert processes_in(tmp_path) == []


def test_a_kill_ends_all_processes_of_a_paused_program(start: Start, tmp_path: Path) -> None:
    node = start(shell(STUBBORN), directory=tmp_path)
    assert node.run() == ["ready"]
    assert len(processes_in(tmp_path)) == 3
    node.process.pause()
    node.process.kill()
    assert processes_in(tmp_path) == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_no_running_or_stopped_process_outlives_the_harness(tmp_path: Path, number: signal.Signals) -> None:
    """This harness cleans nothing up. tests/simulation/simulator/programs/test_processes.py interrupts the real command."""
    command = shell(STUBBORN.replace("read line", ": > spinning; while :; do :; done"))
    source = f"""if True:
        import math, pathlib, signal
        from rashomon.simulation.virtual_time import watchdog
        from tests.simulation.virtual_time.support import DrivenProgram
        signal.signal(signal.SIGINT, signal.default_int_handler)
        watchdog.SPIN_LIMIT_SECONDS = watchdog.SLOWDOWN_LIMIT_SECONDS = math.inf
        DrivenProgram({command!r}, pathlib.Path({str(tmp_path)!r})).run()
    """
    with subprocess.Popen([sys.executable, "-c", source], cwd=ROOT) as harness:
        try:
            assert wait_until((tmp_path / "spinning").exists, 60)
            assert len(processes_in(tmp_path)) == 3
            harness.send_signal(number)
            assert harness.wait(60) == -number
        finally:
            harness.kill()
    assert wait_until(lambda: not processes_in(tmp_path), 60)
