"""The call server names the calls that change files, and holds a program at one of them."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from rashomon.common.crash_points import is_selected
from rashomon.harness.clusters.call_connection import NEW_LISTENER, temporary_call_server
from rashomon.harness.clusters.disks.points import WatchedPoints
from rashomon.harness.linux import thread_state
from tests.support.waiting import wait_for
from tests.support.wired import require_disk_errors

pytestmark = pytest.mark.slow

PRELUDE = """
import _thread, ctypes, mmap, signal, socket, time
from os import *
def new(name, flags=0): return open(name, O_RDWR | O_CREAT | flags)
"""


@pytest.fixture
def home(tmp_path):
    (tmp_path / "n1").mkdir()
    return tmp_path.resolve() / "n1"


@pytest.fixture
def server():
    require_disk_errors()
    with temporary_call_server(disks=True, points=True) as server:
        yield server


@pytest.fixture
def points(server, home):
    return WatchedPoints(server, {"n1": {"directory": str(home), "spared": ["evidence"]}})


@contextmanager
def running(server, home, code):
    command = server.wrap("n1", [sys.executable, "-ISc", PRELUDE + code])
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=home, pass_fds=[server.descriptor], **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.long
@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (
            "f = new('07.tmp'); write(f, b'x'); fsync(f); rename('07.tmp', getcwd() + '/wal12'); fsync(open('.', 0))",
            [
                "create N.tmp after start",
                "write N.tmp after create",
                "sync N.tmp after write",
                "rename N.tmp to walN after create N.tmp",
                "sync . after rename N.tmp to walN",
            ],
        ),
        (
            "mkdir('d'); d = open('d', 0); f = open('a [b]', O_CREAT | O_RDWR, dir_fd=d); fsync(f); new('d/a [b]', O_TRUNC); unlink('a [b]', dir_fd=d); rmdir('d/')",
            [
                "create d after start",
                "create d/a??b? after create d",
                "sync d/a??b? after create",
                "create d/a??b? after create d/a??b?",
                "delete d/a??b? after create d/a??b?",
                "delete d after delete d/a??b?",
            ],
        ),
        (
            "f = new('map'); ftruncate(f, 9); m = mmap.mmap(f, 9); m[0] = 1; m.flush(); new('map'); makedirs('.', exist_ok=True)",
            ["create map after start", "truncate map after create map", "sync map after truncate map"],
        ),
        (
            "new('a'); unlink('a')\nfor name in 'xyz': fsync(open(name, 0))",
            ["create a after start", "delete a after create a", "sync x after start", "sync * after start"],
        ),
        (
            "new('a'); rename('a', 'b'); fsync(open('.', 0)); f = open('x', O_RDWR); write(f, b'x'); fsync(f)",
            [
                "create a after start",
                "rename a to b after create a",
                "sync . after rename a to b",
                "write x after rename a to b",
                "sync x after write",
            ],
        ),
        (
            "new('a')\nif not fork(): new('child'); _exit(0)\nwait(); rename('a', 'b')",
            ["create a after start", "create child after start", "rename a to b after create a"],
        ),
        (
            "f = open('.', O_TMPFILE | O_RDWR); link(str(f), 'log', src_dir_fd=open('/proc/self/fd', 0)); write(f, b'x'); fsync(f)",
            ["create log after start", "write log after create", "sync log after write"],
        ),
        (
            "mknod('a'); f = open('a', O_RDWR); c = ctypes.CDLL(None); c.fallocate(f, 3, 0, 9); c.fsetxattr(f, b'user.a', b'', 0, 0); c.sync_file_range(f, 0, 0, 0)",
            ["create a after start", "truncate a after create a", "write a after truncate a", "sync a after write"],
        ),
        ("write(new('../log'), b'x'); write(new('evidence'), b'x'); write(pipe()[1], b'x')", []),
        (
            "mkdir('d')\nfor name in ('.touch', 'd/.touch', '.touch'): new(name); unlink(name)",
            [
                "create d after start",
                "create .touch after create d",
                "delete .touch after create .touch",
                "create *.touch",
                "delete *.touch",
            ],
        ),
    ],
)
def test_only_changes_of_the_replicas_files_are_points(server, home, points, code, expected):
    for name in "xyz":
        (home / name).touch()
    with running(server, home, code) as process:
        assert process.wait() == 0
    assert [passed.point for passed in points.take_passed()] == expected
    assert all(is_selected(point, [point]) for point in expected)


@pytest.mark.parametrize(("loses_power", "held"), [(False, "create c"), (True, "sync b")])
def test_only_a_power_loss_prefers_a_sync(server, home, loses_power, held):
    points = WatchedPoints(server, {"n1": {"directory": str(home), "spared": []}}, loses_power)
    points.select(["n1"], ["any"])
    with running(server, home, "f = new('a'); write(f, b'x'); rename('a', 'b'); fsync(f); new('c')"):
        wait_for(points.held)
        assert points.held()[0].call == held


@pytest.mark.long
def test_punching_a_hole_is_a_point_that_needs_no_space(server, home, points):
    server.request("disk", replica="n1", settings={"full": True})
    with running(server, home, "_exit(ctypes.CDLL(None).fallocate(new('a'), 3, 0, 9))") as process:
        assert process.wait() == 0
    assert points.take_passed()[-1].point == "truncate a after create a"


@pytest.mark.long
def test_random_names_do_not_make_endless_points(server, home, points):
    code = "for n in range(1000): close(new(str(n).translate(str.maketrans('0123456789', 'ghijklmnop'))))"
    with running(server, home, code) as process:
        assert process.wait() == 0
    passed = points.take_passed()
    assert sum(point.times for point in passed) == 1000
    assert len(passed) < 50


TWO_THREADS = """
def other():
    read(0, 1)
    write(1, b"!")
    new("later")
new("a1"); new("b1")
rename("a1", "a")
_thread.start_new_thread(other, ())
rename("b1", "b")
while not path.exists("later"): pass
"""


@pytest.mark.parametrize("ending", ["kill", "release", "the harness ends"])
def test_a_hold_freezes_the_files_but_not_the_other_threads(server, home, points, ending):
    points.select(["n1"], ["rename"], skipped=["rename N to a after create N"])
    with running(server, home, TWO_THREADS) as process:
        wait_for(points.held)
        assert points.held()[0].position == "between `rename a1 to a` and `rename b1 to b`"
        process.stdin.close()
        assert process.stdout.read(1) == b"!"
        if ending == "kill":
            process.kill()
        elif ending == "release":
            points.release(["n1"])
        else:
            server.close()
        assert process.wait() == (-signal.SIGKILL if ending == "kill" else 0)
    assert {path.name for path in home.iterdir()} == ({"a", "b1"} if ending == "kill" else {"a", "b", "later"})


@pytest.fixture
def deferred_signals(server):
    if server.filter_flags == NEW_LISTENER:
        pytest.skip("needs Linux 5.19")


@pytest.mark.usefixtures("deferred_signals")
def test_a_held_rename_survives_a_signal_and_a_pause(server, home, points):
    points.select(["n1"], ["rename"])
    code = "signal.signal(signal.SIGUSR1, lambda *_: 0); set_blocking(1, False); signal.set_wakeup_fd(1)"
    with running(server, home, f"{code}; new('a'); rename('a', 'b')") as process:
        wait_for(points.held)
        process.send_signal(signal.SIGSTOP)
        wait_for(lambda: thread_state(process.pid)[0] == "T")
        process.send_signal(signal.SIGUSR1)
        process.send_signal(signal.SIGCONT)
        assert process.stdout.read(1) == bytes([signal.SIGUSR1])
        assert [path.name for path in home.iterdir()] == ["a"]
        points.release(["n1"])
        assert process.wait() == 0
    assert [path.name for path in home.iterdir()] == ["b"]


@pytest.mark.long
def test_a_signal_still_ends_a_wait_on_a_shifted_clock():
    require_disk_errors()
    code = "signal.signal(signal.SIGALRM, lambda *_: _exit(0)); signal.setitimer(0, 0.1); time.sleep(3600)"
    with temporary_call_server(clocks=True, disks=True) as server:
        server.request("set", replica="n1", clock="monotonic", offset_ns=10**9)
        done = server.run("n1", ["sh", "-c", '"$@"; echo $?', "sh", sys.executable, "-ISc", PRELUDE + code])
    assert done.stdout == "0\n"


def test_an_absolute_link_is_followed_among_the_replicas_own_mounts(server, home):
    if subprocess.run(["unshare", "-rm", "true"], check=False).returncode:
        pytest.skip("needs user namespaces")
    points = WatchedPoints(server, {"n1": {"directory": str(home), "mounts": {"/": False, str(home): True}}})
    script = 'mount -t tmpfs none "$0"; cd "$0"; mkdir d; ln -s "$0/d" link; : > link/a; mv link/a link/b; rm link/b'
    assert server.run("n1", ["unshare", "-rm", "sh", "-ec", script, str(home)]).returncode == 0
    calls = [passed.point.partition(" after")[0] for passed in points.take_passed()]
    assert calls == ["create d", "create link", "create d/a", "rename d/a to d/b", "delete d/b"]
