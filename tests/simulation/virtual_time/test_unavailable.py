"""A program that virtual time cannot run faithfully gets a reason, and neither a crash nor a hang."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.simulation.node_processes.process import VirtualTimeUnavailable
from rashomon.simulation.simulator.programs.clock_choice import NeedsRealTime
from rashomon.simulation.simulator.run import simulate
from rashomon.simulation.virtual_time import dispatcher, support, watchdog
from tests.simulation.simulator.programs.support import PYTHON, SOURCE, spec_of, write_program
from tests.simulation.virtual_time.support import Start, python, shell
from tests.support.programs import program

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _sample_often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog, "SAMPLE_INTERVAL_SECONDS", 0.1)


def reason_for(start: Start, command: list[str]) -> str:
    with pytest.raises(VirtualTimeUnavailable) as raised:
        start(command).run()
    return str(raised.value)


@pytest.mark.long
def test_a_spinning_thread(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog, "SPIN_LIMIT_SECONDS", 0.1)
    assert reason_for(start, shell("while :; do :; done")) == snapshot(
        "a thread of the program computed for 0.1 seconds without waiting"
    )


@pytest.mark.long
def test_a_thread_that_computes_between_rare_calls(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog, "SLOWDOWN_LIMIT_SECONDS", 0.1)
    assert reason_for(start, python("while True: sum(range(100_000)); os.getpid()")) == snapshot(
        "the program needed more than 0.1 CPU-seconds for one second of virtual time"
    )


def test_endless_faults(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatcher, "_MAX_SIGNALS_IN_A_ROW", 100)
    assert reason_for(start, program("c/probe", "endless_faults")) == snapshot(
        "a thread of the program keeps handling signal 4 without waiting"
    )


@pytest.mark.long
def test_blocking_on_a_file_lock(start: Start) -> None:
    source = "import fcntl\nfor file in [open('lock', 'w'), open('lock')]: fcntl.flock(file, fcntl.LOCK_EX)"
    assert reason_for(start, python(source)) == snapshot(
        "a thread of the program blocked in system call 73, which virtual time does not support"
    )


def test_a_network_connection(start: Start) -> None:
    source = (
        "import socket; server = socket.create_server(('127.0.0.1', 0)); socket.socket().connect(server.getsockname())"
    )
    assert reason_for(start, python(source)) == snapshot(
        "the program uses a network socket, or a socket to something outside itself"
    )


@pytest.mark.parametrize("use", ["read line <&3", "echo hello >&3"])
def test_a_named_pipe_that_other_nodes_could_share(start: Start, tmp_path: Path, use: str) -> None:
    reason = reason_for(start, shell(f"cd '{tmp_path}'; mkfifo p; exec 3<>p; {use}"))
    assert reason == "the program uses a named pipe outside its working directory"


def test_timers_that_share_a_standard_signal(start: Start) -> None:
    assert reason_for(start, program("c/probe", "two_alarms")) == snapshot(
        "several timers of the program send signal 14 at the same time"
    )


def test_a_build_tool(start: Start) -> None:
    assert reason_for(start, shell("cp /bin/true go; exec ./go run .")) == snapshot(
        "the program starts the build tool `go` (build first, and test the executable)"
    )


def test_a_node_may_have_the_name_of_a_build_tool(start: Start) -> None:
    assert start(shell("cp /bin/echo go; exec ./go hello")).run() == ["hello"]


def test_a_timer_on_cpu_time(start: Start) -> None:
    assert reason_for(start, python("import signal; signal.setitimer(signal.ITIMER_VIRTUAL, 1)")) == snapshot(
        "the program sets a timer that measures CPU time"
    )


def test_stopping_a_process(start: Start) -> None:
    assert reason_for(start, shell("kill -STOP $$")) == snapshot("the program stops one of its processes with a signal")


PIDFD_OPEN = "ctypes.CDLL(None).syscall(434, os.getpid(), 0)"  # some builds of Python lack `os.pidfd_open`


def test_a_crash_for_lack_of_a_system_call(start: Start) -> None:
    assert reason_for(start, python(f"import ctypes\nif {PIDFD_OPEN} < 0: sys.exit(1)")) == snapshot(
        "the program uses the system call pidfd_open, which virtual time does not support"
    )


def test_a_crash_after_a_successful_fallback_is_the_programs_own(start: Start) -> None:
    node = start(python(f"import ctypes\nif {PIDFD_OPEN} < 0: time.sleep(1)\nsys.exit(3)"))
    node.run()
    assert node.process.exit_code == 3


@pytest.mark.long
def test_a_long_chain_of_callbacks_causes_no_timeout(tmp_path: Path) -> None:
    chain = "import select\nfor _ in range(20_000): select.select([], [], [], 0)"
    write_program(tmp_path / "node.py", f"#!{PYTHON} -IS\n{chain}\nexec({SOURCE!r})")
    with pytest.raises(NeedsRealTime) as raised:
        simulate(spec_of(tmp_path, options={"clock": "virtual"}, replicas=1))
    assert raised.value.reason == snapshot("n0 polled without sleeping for a second while a request was waiting")


_PRINTING_NODE = """
import json, select, sys
def send(dest, **body): print(json.dumps({"src": "n0", "dest": dest, "body": body}), flush=True)
for message in map(json.loads, sys.stdin):
    body = message["body"]
    for step in range(STEPS.pop(body["type"], 0)):
        select.select([], [], [], 0)
        if step % 200 == 0: send("n0", type="heartbeat")
    if "msg_id" in body:
        send(message["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], echo=body.get("echo"))
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ({"init": 20_000}, "n0 polled without sleeping for a second while a request was waiting"),
        ({"echo": 20_000}, "a request timed out while n0 polled without sleeping"),
        ({"echo": 1_500}, None),
    ],
)
def test_a_chain_of_callbacks_that_keeps_printing(tmp_path: Path, steps: dict[str, int], expected: str | None) -> None:
    write_program(tmp_path / "node.py", f"#!{PYTHON} -IS\nSTEPS = {steps}{_PRINTING_NODE}")
    reason = None
    try:
        simulate(spec_of(tmp_path, options={"clock": "virtual"}, replicas=1, clients={"timeout_seconds": 1}))
    except NeedsRealTime as error:
        reason = error.reason
    assert reason == expected


def test_ptrace_is_forbidden() -> None:
    """The harness runs under a seccomp filter that rejects ptrace, as in some containers."""
    source = """if True:
        import ctypes, struct
        from rashomon.harness.linux import seccomp, x86_64
        from rashomon.simulation.virtual_time import support
        code = seccomp.build_filter([], [x86_64.Syscall.PTRACE], {})
        buffer, prctl = ctypes.create_string_buffer(code), ctypes.CDLL(None).prctl
        NO_NEW_PRIVS, SET_SECCOMP, FILTER = 38, 22, 2
        assert prctl(NO_NEW_PRIVS, 1, 0, 0, 0) == 0
        assert prctl(SET_SECCOMP, FILTER, struct.pack("HQ", len(code) // 8, ctypes.addressof(buffer))) == 0
        print(support.unavailable_reason(), end="")
    """
    assert subprocess.check_output([sys.executable, "-c", source], text=True) == snapshot(
        "ptrace is not permitted here (Function not implemented)"
    )


def test_a_python_without_pidfd_open_has_virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("os.pidfd_open", raising=False)
    assert support.unavailable_reason.__wrapped__() is None
