"""The system calls that disk faults fail and delay, and those that they must leave alone."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rashomon.faults.cluster import HEALTHY_DISK, DiskState
from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.call_connection import temporary_call_server
from rashomon.harness.clusters.disks import local
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.systems.death import Death
from tests.support.traced_replica import CALLS_WITH_FLAGS
from tests.support.wired import require_disk_errors

PROGRAM = """
import ctypes, errno, mmap, socket, struct, sys
from os import *
chdir(sys.argv[1])
def new(name, flags=0): return open(name, O_RDWR | O_CREAT | flags)
f, sockets = new("file"), socket.socketpair()
ftruncate(f, 4096)
def syscall(*arguments):
    if ctypes.CDLL(None, use_errno=True).syscall(*arguments) < 0: raise OSError(ctypes.get_errno(), "")
def aio(opcode, file, flags=0):
    context, data, size = ctypes.c_ulong(), ctypes.create_string_buffer(1), int(opcode < 2)
    syscall(206, 1, ctypes.byref(context))  # io_setup
    iocb = struct.pack("12xIH2xIQQ24x", flags, opcode, file, ctypes.addressof(data) * size, size)
    syscall(209, context, 1, ctypes.byref(ctypes.c_char_p(iocb)))  # io_submit
    syscall(207, context)  # io_destroy
for call in sys.argv[2:]:
    try:
        exec(call)
        print("ok")
    except OSError as error:
        print(errno.errorcode[error.errno])
"""
WRITES = [
    "write(f, b'x')",
    "writev(f, [b'x'])",
    "pwrite(f, b'x', 1)",
    "posix_fallocate(f, 0, 9999)",
    "sendfile(new('copy'), f, 0, 1)",
    "syscall(326, f, None, new('copy'), None, 1, None)",  # copy_file_range
    "aio(1, f)",
    "g = new('first'); link('first', f'second{getpid()}'); unlink('first'); write(g, b'x')",
    "write(open('.', O_TMPFILE | O_RDWR), b'x')",
]
SYNCS = ["fsync(f)", "aio(2, f)", "fdatasync(f)", "fsync(open('.', 0))", "mmap.mmap(f, 4096).flush()"]
BOTH = ["write(new('file', O_DSYNC), b'x')", "pwritev2(f, b'x', 0, RWF_SYNC)", "aio(1, f, RWF_DSYNC)"]
NEITHER = [
    "aio(0, f)",
    "aio(1, new('../n1.log'))",
    "write(sockets[0].fileno(), b'x')",
    "sendfile(sockets[0].fileno(), f, 0, 1)",
    "mkfifo('fifo'); write(new('fifo'), b'x')",
    "write(new('../n1.log', O_SYNC), b'x')",
    "symlink('../n1.log', 'link'); write(new('link', O_SYNC), b'x')",
    "write(new('evidence', O_SYNC), b'x')",
]


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[LocalDisks]:
    require_disk_errors()
    (tmp_path / "n1").mkdir()
    disks = LocalDisks()
    disks.before_start("n1", tmp_path / "n1", spared=["evidence"])
    with temporary_call_server(disks=True) as disks.server:
        yield disks


def errors_of(disks: LocalDisks, tmp_path: Path, calls: list[str]) -> dict[str, str]:
    assert disks.server
    done = disks.server.run("n1", [sys.executable, "-ISc", CALLS_WITH_FLAGS + PROGRAM, str(tmp_path / "n1"), *calls])
    return {call: result for call, result in zip(calls, done.stdout.split(), strict=True) if result != "ok"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "errors", "delayed"),
    [
        (DiskState(full=True), dict.fromkeys(WRITES + BOTH, "ENOSPC"), []),
        (DiskState(sync_fails=True), dict.fromkeys(SYNCS + BOTH, "EIO"), []),
        (DiskState(slow_ms=1), {}, SYNCS + BOTH),
    ],
)
def test_a_fault_affects_only_its_calls_on_the_replicas_files(disks, tmp_path, state, errors, delayed) -> None:
    disks.set_state("n1", state)
    assert errors_of(disks, tmp_path, WRITES + SYNCS + BOTH + NEITHER) == errors
    disks.set_state("n1", HEALTHY_DISK)
    assert errors_of(disks, tmp_path, WRITES + SYNCS + BOTH) == {}
    assert (disks.calls("n1").errors, disks.calls("n1").delayed_syncs) == (len(errors), len(delayed))
    assert any("add a `kill`" in note for note in disks.notes()) == bool(errors)


@pytest.mark.slow
def test_a_slow_sync_blocks_only_its_caller_and_ends_with_the_fault(disks, tmp_path) -> None:
    disks.set_state("n1", DiskState(slow_ms=3_600_000))
    with ThreadPoolExecutor() as pool:
        syncing = pool.submit(errors_of, disks, tmp_path, ["fsync(f)"])
        assert wait_until(lambda: disks.calls("n1").delayed_syncs == 1, 30)
        assert errors_of(disks, tmp_path, WRITES) == {}
        assert not syncing.done()
        disks.set_state("n1", HEALTHY_DISK)
        assert syncing.result() == {}


@pytest.mark.slow
def test_a_disk_error_excuses_only_the_process_that_received_it(disks, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(local, "_EXIT_SECONDS", 0)
    crash = Death("n1", "exit code 1")
    assert disks.after_exit(crash) == crash
    disks.set_state("n1", DiskState(full=True))
    assert errors_of(disks, tmp_path, WRITES)
    assert disks.after_exit(crash).by_fault
    disks.set_state("n1", HEALTHY_DISK)
    assert disks.after_exit(crash).doubt
    disks.before_start("n1", tmp_path / "n1")
    assert disks.after_exit(crash) == crash
