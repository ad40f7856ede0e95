"""The call server, with a real Python process as the replica. Offsets are whole hours, so that no test depends on speed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.clusters.call_connection import CallConnection
from rashomon.harness.clusters.shifted_clocks import ShiftedClocks, why_no_clock_shifts
from tests.support.clock_shifts import require_clock_shifts
from tests.support.programs import program

pytestmark = pytest.mark.slow

HOUR = 3600
PROGRAM = """
import ctypes, os, subprocess, sys, threading, time
libc = ctypes.CDLL(None)
libc.time.restype = libc.syscall.restype = ctypes.c_long

def words(*values):
    return (ctypes.c_long * 8)(*values)

def stored(call):
    call(buffer := words())
    return buffer[0]

def in_child(function):
    reader, writer = os.pipe()
    if not os.fork():
        os.write(writer, str(function()).encode())
        os._exit(0)
    os.wait()
    return float(os.read(reader, 99))

def lateness(clock, wait):
    deadline = time.clock_gettime_ns(clock) + 30_000_000
    wait(clock, timespec := words(*divmod(deadline, 10**9)))
    assert tuple(timespec[:2]) == divmod(deadline, 10**9)
    return (time.clock_gettime_ns(clock) - deadline) / 1e9

def sleep(clock, deadline):
    libc.clock_nanosleep(clock, 1, deadline, None)

def futex(clock, deadline):
    libc.sem_clockwait(words(), clock, deadline)

def timerfd(clock, deadline):
    libc.timerfd_settime(timer := libc.timerfd_create(clock, 0), 1, words(0, 0, *deadline[:2]), None)
    os.read(timer, 8)

def is_woken():
    threading.Timer(0.03, (event := threading.Event()).set).start()
    return event.wait(3000)

def backward_steps(seconds):
    first = last = time.monotonic()
    print(0, flush=True)
    steps = 0
    while last < first + seconds:
        previous, last = last, time.monotonic()
        steps += last < previous
    return steps

for line in sys.stdin:
    print(float(eval(line)), flush=True)
"""
WALL_READINGS = (
    "time.time()",
    "time.clock_gettime(5)",
    "libc.time(None)",
    "stored(libc.time)",
    "stored(lambda buffer: libc.gettimeofday(buffer, None))",
    "libc.syscall(201, None)",
    "stored(lambda buffer: libc.syscall(96, buffer, None))",
    "stored(lambda buffer: libc.syscall(228, 0, buffer))",
    "in_child(time.time)",
    "subprocess.check_output(['date', '+%s'])",
)


@dataclass
class Replica:
    clocks: ShiftedClocks
    process: subprocess.Popen[str]

    def evaluate(self, expression: str) -> float:
        print(expression, file=self.process.stdin, flush=True)
        return self.next_number()

    def next_number(self) -> float:
        assert self.process.stdout
        return float(self.process.stdout.readline())

    def hours_ahead(self, expression: str, true_time: Any = time.time) -> int:
        return round((self.evaluate(expression) - true_time()) / HOUR)


@pytest.fixture
def replica() -> Iterator[Replica]:
    require_clock_shifts()
    with ExitStack() as stack:

        def start(command: Sequence[str], variables: Mapping[str, str], descriptor: int, **streams: Any) -> Any:
            environment = {**os.environ, **variables}
            process = subprocess.Popen(command, env=environment, pass_fds=[descriptor], process_group=0, **streams)
            stack.enter_context(process)
            stack.callback(os.killpg, process.pid, signal.SIGKILL)
            return process

        server = stack.enter_context(closing(CallConnection(start, clocks=True)))
        clocks = ShiftedClocks(server)
        # The shell and its subshell stand for the two processes of `inside.py`.
        supervisor = [*(["unshare", "--map-root-user"] if os.getuid() else []), "sh", "-c", '("$@"; :); :', "sh"]
        command = server.wrap("n1", [*supervisor, sys.executable, "-ISc", PROGRAM])
        process = start(command, {}, server.descriptor, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        started = Replica(clocks, process)
        assert started.hours_ahead("time.time()") == 0
        yield started


def test_every_way_to_read_the_wall_clock_follows_each_jump(replica: Replica) -> None:
    replica.clocks.set_wall_offset("n2", 5 * HOUR)
    for hours in (1, -1, 0):
        replica.clocks.set_wall_offset("n1", hours * HOUR)
        assert {way: replica.hours_ahead(way) for way in WALL_READINGS} == dict.fromkeys(WALL_READINGS, hours)
        assert replica.hours_ahead("time.monotonic()", time.monotonic) == 0
        seen = replica.clocks.observe("n1", "wall")
        assert (seen.readings["date"], seen.processes, seen.unreached) == (hours * HOUR, 1, ())


@pytest.mark.long
def test_monotonic_jumps_add_up_while_a_thread_reads_the_clock(replica: Replica) -> None:
    replica.evaluate(f"backward_steps({10 * HOUR})")
    for _ in range(10):
        replica.clocks.advance_monotonic("n1", HOUR)
        replica.clocks.set_wall_offset("n1", 0)
    assert replica.next_number() == 0
    assert replica.hours_ahead("time.monotonic()", time.monotonic) == 10
    assert replica.hours_ahead("time.time()") == replica.hours_ahead("time.process_time()", float) == 0


@pytest.mark.parametrize("hours", [1, -1])
def test_absolute_deadlines_refer_to_the_shifted_clock(replica: Replica, hours: int) -> None:
    replica.clocks.set_wall_offset("n1", hours * HOUR)
    replica.clocks.advance_monotonic("n1", 2 * HOUR)
    for wait in ("sleep", "futex", "timerfd"):
        for clock in (time.CLOCK_REALTIME, time.CLOCK_MONOTONIC):
            assert replica.evaluate(f"lateness({clock}, {wait})") >= 0, (wait, clock)
    assert replica.evaluate("is_woken()")


def test_the_clock_of_a_paused_replica_can_be_set(replica: Replica) -> None:
    os.killpg(replica.process.pid, signal.SIGSTOP)
    replica.clocks.set_wall_offset("n1", -HOUR)
    seen = replica.clocks.observe("n1", "wall")
    assert (seen.readings, seen.processes, seen.unreached) == ({}, 1, ())
    os.killpg(replica.process.pid, signal.SIGCONT)
    assert replica.hours_ahead("time.time()") == -1


def test_a_program_that_cannot_be_reached_is_named(replica: Replica, tmp_path: Path) -> None:
    program("c/probe")  # skips the test without a C toolchain
    source = (
        'void _start(void) { for (;;) __asm__ volatile("mov $34, %eax; syscall"); }'  # pause(2), without a C library
    )
    subprocess.run(
        ["gcc", "-nostdlib", "-static", "-xc", "-o", tmp_path / "bare", "-"], input=source, text=True, check=True
    )
    replica.evaluate(f"subprocess.Popen({str(tmp_path / 'bare')!r}).pid")
    replica.clocks.set_wall_offset("n1", HOUR)
    assert replica.clocks.observe("n1", "wall").unreached == ("bare",)


def test_a_python_without_pidfd_open_can_shift_clocks(monkeypatch: pytest.MonkeyPatch) -> None:
    require_clock_shifts()
    monkeypatch.delattr("os.pidfd_open", raising=False)
    assert why_no_clock_shifts.__wrapped__() is None


def test_an_inherited_seccomp_listener_is_named() -> None:
    """The harness runs under a filter that allows every call and has a listener, as on WSL2 with mirrored networking."""
    require_clock_shifts()
    source = """if True:
        import struct
        from rashomon.harness.clusters.call_connection import NEW_LISTENER
        from rashomon.harness.clusters.disks.support import why_no_disk_errors
        from rashomon.harness.clusters.executables.call_filter import install
        from rashomon.harness.clusters.shifted_clocks import why_no_clock_shifts
        RETURN, ALLOW = 0x06, 0x7FFF0000
        install(struct.pack("HBBI", RETURN, 0, 0, ALLOW), NEW_LISTENER)
        print(why_no_clock_shifts(), why_no_disk_errors(), sep="\\n")
    """
    of_clocks, of_disks = subprocess.check_output([sys.executable, "-c", source], text=True).splitlines()
    assert of_clocks == of_disks
    assert "networkingMode=mirrored" in of_clocks
