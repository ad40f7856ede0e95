"""Clocks, timers and busy waiting."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from rashomon.harness.call_server import machine_code
from rashomon.harness.clusters.interception import launcher
from rashomon.harness.linux import MILLISECOND, SECOND, x86_64
from rashomon.simulation.virtual_time.server import go_shortcuts
from tests.simulation.virtual_time.support import Start, python, shell
from tests.support.programs import program

EXPECTED_BY_PROBE = {
    "robust_mutex": ["10 ms: the owner had ended 1", "30 ms: the owner ended meanwhile 1"],
    "timer_file": ["1000 ms: read 1", "1350 ms: read 3", "1400 ms: epoll 1", "2000 ms: epoll 0", "2000 ms: read -11"],
    "timer_signal": ["100 ms: value 7", "450 ms: overruns 2"],
    "timer_thread": ["400 ms: callback 0", "800 ms: callback 0"],
    "interruptions": ["1000 ms: read -4", "2000 ms: poll -1", "5000 ms: read 1", "7000 ms: poll 0"],
    "main_exits": ["1000 ms: joined 0"],
    "counter": ["1000 ms: megacycles 1000"],
    "naps_like_go": ["100 ms: slept 100"],
    "two_timer_threads": ["600 ms: callback 0", "600 ms: callback 0"],
    "wide_select": ["1000 ms: select 0", "1000 ms: neighbor 7"],
    "long_select": ["1500 ms: select 0"],
    "socket_timeout": ["1000 ms: recv -4"],
}


@pytest.mark.parametrize("probe", EXPECTED_BY_PROBE)
def test_timers_and_waits_behave_as_on_linux(start: Start, probe: str) -> None:
    node = start(program("c/probe", probe))
    assert node.run() == EXPECTED_BY_PROBE[probe]
    assert node.process.exit_code == 0


@pytest.mark.slow
def test_an_interval_timer_interrupts_a_read(start: Start) -> None:
    source = """
        import signal
        signal.signal(signal.SIGALRM, lambda *_: show("alarm"))
        signal.setitimer(signal.ITIMER_REAL, 1, 2)
        input()
    """
    assert start(python(source)).run(6) == ["1.0 s: alarm", "3.0 s: alarm", "5.0 s: alarm"]


@pytest.mark.slow
@pytest.mark.parametrize(("seconds", "expected"), [(0.001, "2.0 s:"), (0.0001, "0.2 s:")])
def test_a_program_can_count_time_in_short_sleeps(start: Start, seconds: float, expected: str) -> None:
    assert start(python(f"for _ in range(2000): time.sleep({seconds})\nshow()")).run() == [expected]


@pytest.mark.long
@pytest.mark.parametrize("step", ["time.time()", "select.select([0], [], [], 0)", "os.sched_yield()", "os.getpid()"])
def test_a_busy_thread_does_not_starve_a_timer(start: Start, step: str) -> None:
    source = f"""
        import _thread, select
        _thread.start_new_thread(lambda: (time.sleep(0.06), show("timer"), os._exit(0)), ())
        while True: {step}
    """
    assert start(python(source)).run(0.3) == ["0.1 s: timer"]


@pytest.mark.slow
def test_a_busy_thread_does_not_keep_a_lock_forever(start: Start) -> None:
    source = """
        import _thread
        lock = _thread.allocate_lock()
        _thread.start_new_thread(lambda: (time.sleep(0.06), lock.acquire(), show("acquired")), ())
        while True:
            with lock: time.time()
    """
    assert start(python(source)).run(0.3) == ["0.1 s: acquired"]


@pytest.mark.slow
def test_a_polling_program_sees_input_at_once(start: Start) -> None:
    node = start(python("import select\nwhile not select.select([0], [], [], 0)[0]: pass\nprint(input())"))
    assert node.run(0.1) == []
    node.process.send(b"hello\n")
    assert node.run(0) == ["hello"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("activity", "limit_ms"),
    [("idle", 1), ("one-processor", 1), ("garbage", 1), ("children", 2), ("yield", 25), ("clock-loops", 75)],
)
def test_go_stays_responsive_and_repeatable(start: Start, activity: str, limit_ms: int) -> None:
    """Go preempts a busy goroutine after 10 to 20 ms, also in real time."""
    first, second = (start(program("go/runtime-probe", activity)) for _ in range(2))
    for node in (first, second):
        for _ in range(7):
            node.run(0.0773)
            node.process.send(b"%d\n" % node.now_ns)
        node.run(0.1)
    latencies = [time_ns - int(data) for time_ns, data in first.writes if data != b"tick\n"]
    assert (len(latencies), len(first.writes)) == (7, 12)
    assert max(latencies) < limit_ms * MILLISECOND
    assert first.writes == second.writes


@pytest.mark.slow
def test_clocks_run_during_a_pause(start: Start) -> None:
    node = start(python("time.sleep(2); show(input())"))
    node.run(1.01)
    node.process.pause()
    node.process.send(b"kept\n")
    assert node.run(9) == []
    node.process.resume()
    assert node.run() == ["10.0 s: kept"]


@pytest.mark.slow
def test_a_shifted_wall_clock_leaves_the_monotonic_clock_alone(start: Start) -> None:
    node = start(python("for _ in 'ab': time.sleep(2); show(time.strftime('%F %T', time.gmtime()))"))
    assert node.run(3) == ["2.0 s: 2030-01-01 00:00:02"]
    node.process.set_clock(node.now_ns, -60, 1)
    assert node.process.wall_clock_ns(node.now_ns) == -57 * SECOND
    assert node.run() == ["4.0 s: 2029-12-31 23:59:04"]


@pytest.mark.slow
def test_a_fast_clock_ends_a_sleep_sooner(start: Start) -> None:
    node = start(python("time.sleep(11); show()"))
    node.run(1)
    node.process.set_clock(node.now_ns, 0, 2)
    assert node.run(4.9) == []
    assert node.run(0.2) == ["11.0 s:"]


@pytest.mark.slow
def test_nodes_read_different_times_at_their_start_and_at_the_same_event(start: Start) -> None:
    nodes = [start(shell("date +%4N; read line; date +%N"), seed) for seed in range(3)]
    assert len({node.run(1)[0] for node in nodes}) == 3
    for node in nodes:
        node.process.send(b"\n")
    assert len({node.run()[0] for node in nodes}) == 3


@pytest.mark.slow
@pytest.mark.parametrize(
    "listing",
    [x86_64.VDSO_LISTING, machine_code.LISTING, launcher.LISTING, go_shortcuts.LISTING],
    ids=["virtual", "shifted", "launcher", "go"],
)
def test_machine_code_matches_its_source(tmp_path: Path, listing: str) -> None:
    program("c/probe")  # skips the test without a C toolchain
    lines = [line.partition("|")[2] for line in listing.splitlines()]
    (tmp_path / "code.s").write_text("\n".join([".intel_syntax noprefix", *lines, ""]))
    subprocess.run(["as", "-o", "code.o", "code.s"], cwd=tmp_path, check=True)
    subprocess.run(["objcopy", "-O", "binary", "-j", ".text", "code.o", "code"], cwd=tmp_path, check=True)
    assert (tmp_path / "code").read_bytes() == x86_64.parse_listing(listing)[0]
