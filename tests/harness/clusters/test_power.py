"""Power loss for arbitrary programs: small programs run under the call server, and their files revert to the last sync."""

from __future__ import annotations

import os
import random
import resource
import signal
import subprocess
import time

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.call_server.clocks import POLL_SECONDS
from rashomon.harness.clusters.call_connection import temporary_call_server
from rashomon.harness.clusters.disks.survey import Loss, ValueSearch
from rashomon.harness.linux import thread_state
from tests.support.traced_replica import Replica
from tests.support.waiting import wait_for
from tests.support.wired import require_disk_errors

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("program", "files", "lost"),
    [
        ("f = new('old', O_APPEND); write(f, b'a'); fsync(f); write(f, b'bc')", {"old": b"0123456789a"}, 2),
        ("f = new('old'); pwrite(f, b'a', 1); fdatasync(new('old')); pwrite(f, b'b', 2)", {"old": b"0a23456789"}, 1),
        ("truncate('old', 2); write(new('a'), b'x')", {"old": b"0123456789", "a": b""}, 1),
        ("f = new('a'); write(f, b'x'); rename('a', 'old')", {"old": b""}, 1),
        ("write(new('old'), b'y'); f = new('a'); write(f, b'x'); fsync(f); rename('a', 'old')", {"old": b"x"}, 0),
        (
            "rename('old', 'd/a'); f = new('d/a'); rename('d', 'e'); write(f, b'x')",
            {"e/a": b"0123456789"},
            1,
        ),
        ("unlink('old'); f = new('old'); posix_fallocate(f, 0, 3); fsync(f); write(f, b'x')", {"old": bytes(3)}, 1),
        ("write(new('old', O_DSYNC | O_TRUNC), b'x')", {"old": b"x"}, 0),
        ("system('echo x >> old; sync old; echo y >> old')", {"old": b"0123456789x\n"}, 2),
    ],
    ids=["append", "overwrite", "truncate", "rename", "synced rename", "directory", "allocate", "O_DSYNC", "shell"],
)
def test_files_are_as_of_their_last_syncs(replica: Replica, program: str, files: dict[str, bytes], lost: int) -> None:
    assert replica.run(program, "fsync(open('.', 0))") == Loss(lost, {})
    assert replica.files() == files
    assert replica.run() == Loss(0, {})


def test_one_program_syncs_what_another_wrote(replica: Replica) -> None:
    replica.run("write(new('old'), b'a')", "f = new('old'); fsync(f); write(f, b'bb')")
    assert replica.files() == {"old": b"a123456789"}


def test_a_mapping_that_was_made_writable_is_kept_and_named(replica: Replica) -> None:
    program = """
libc.mmap.restype = ctypes.c_void_p
address = ctypes.c_void_p(libc.mmap(None, 4096, mmap.PROT_READ, mmap.MAP_SHARED, f := new('old'), 0))
assert libc.mprotect(address, 4096, mmap.PROT_READ | mmap.PROT_WRITE) == 0
ctypes.memmove(address, b'x', 1)
"""
    assert replica.run(program) == Loss(0, {"old": snapshot("its mapping was made writable with mprotect")})
    assert replica.files() == {"old": b"x123456789"}


# The programs of a real replica are likewise two levels below the process that has installed the filter.
LEAVE_MAPPING_TO_GRANDCHILD = """
r, w = pipe()
if not fork():
    if not fork():
        read(r, 1); m[1] = 88; _exit(0)
    wait(); _exit(0)
m.close()
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "m[1] = 88"),
        ("m.close()", "pwrite(f, b'X', 1)"),
        ("m.close()", "mmap.mmap(f, 0)[1] = 88"),
        (LEAVE_MAPPING_TO_GRANDCHILD, "write(w, b'.'); wait()"),
    ],
    ids=["still mapped", "unmapped", "mapped again", "mapped only in another process"],
)
def test_a_sync_long_after_a_mapping_keeps_only_the_earlier_writes(replica: Replica, before: str, after: str) -> None:
    program = f"import time; m = mmap.mmap(f := new('old'), 0); m[0] = 83\n{before}\ntime.sleep(1.1); fsync(f); {after}"
    assert replica.run(program).kept == {}
    assert replica.files() == {"old": b"S123456789"}


def test_a_script_makes_the_page_of_its_write_durable(replica: Replica) -> None:
    replica.execute("write(new('old'), b'a')")
    replica.execute("pwrite(f := new('old'), b'S', 1); fsync(f); write(new('settings'), b'S')", "n1/script")
    assert replica.run("write(new('old'), b'xxx')") == Loss(3, {})
    assert replica.files() == {"old": b"aS23456789", "settings": b"S"}


def test_the_write_of_a_program_outside_the_filter_is_not_undone(replica: Replica) -> None:
    replica.execute("write(new('old'), b'a')")
    with (path := replica.folder / "old").open("r+b") as file:
        file.write(b"SS")
    os.utime(path, (time.time() + 5,) * 2)  # as if it came later
    assert replica.run("write(new('old'), b'xxx')") == Loss(3, {})
    assert replica.files() == {"old": b"SS23456789"}


def test_a_sync_that_is_held_by_a_slow_disk_has_stored_nothing(replica: Replica) -> None:
    delayed = replica.set_disk(slow_ms=3_600_000)[1].get("delayed_syncs", 0)
    with replica.start("write(f := new('old'), b'x'); fsync(f)") as process:
        wait_for(lambda: replica.set_disk()[1].get("delayed_syncs", 0) > delayed)
        process.kill()
    assert replica.run() == Loss(1, {})


def test_a_sync_that_a_signal_has_withdrawn_does_not_fail(replica: Replica) -> None:
    before = replica.set_disk(slow_ms=3_600_000)[1]
    with replica.start("write(f := new('old'), b'x'); fsync(f)") as process:
        wait_for(lambda: replica.set_disk()[1].get("delayed_syncs", 0) > before.get("delayed_syncs", 0))
        process.send_signal(signal.SIGSTOP)
        wait_for(lambda: thread_state(process.pid)[0] == "T")
        replica.set_disk(sync_fails=True, slow_ms=0)
        for _ in range(3):  # the server completes the held call at its next tick
            time.sleep(POLL_SECONDS)
            after = replica.set_disk()[1]
        replica.set_disk(sync_fails=False)
        process.send_signal(signal.SIGCONT)
    assert (process.returncode, after.get("failed_syncs")) == (0, before.get("failed_syncs"))
    assert replica.run() == Loss(0, {})


def test_a_file_with_the_attribute_for_synchronous_writes_loses_nothing(replica: Replica) -> None:
    has_attribute = subprocess.run(["sh", "-c", "chattr +S old"], cwd=replica.folder, check=False).returncode == 0
    assert replica.run("write(new('old'), b'x')") == Loss(0 if has_attribute else 1, {})


def test_only_a_loss_of_direct_writes_is_marked(replica: Replica) -> None:
    loss = replica.run("write(new('old'), b'x'); pwrite(new('direct', O_DIRECT), mmap.mmap(-1, 4096), 0)")
    assert {file.name: file.is_direct for file in loss.files} == {"old": False, "direct": True}


def test_files_that_replace_each_other_keep_their_number_of_writes(replica: Replica) -> None:
    replica.execute("for _ in range(10): synced('new', b'x'); link('old', 'a'); rename('a', 'b'); rename('new', 'old')")
    _, survey = replica.disk.crash(ValueSearch((), 0.0), loses_power=True)
    assert sum(file.writes for file in survey.files) == 10


def test_a_file_with_a_lease_is_kept_and_named(replica: Replica) -> None:
    lease = (
        "import signal; signal.signal(signal.SIGIO, signal.SIG_IGN); fcntl.fcntl(f := new('old'), 1024, fcntl.F_WRLCK)"
    )
    assert list(replica.run(f"{lease}; write(f, b'x')").kept) == ["old"]


@pytest.mark.long
def test_thousands_of_files_are_rolled_back(replica: Replica) -> None:
    assert replica.run("for name in range(2000): write(f := new(str(name)), b'x'); close(f)") == Loss(2000, {})


def test_nothing_is_discarded_if_a_sync_may_have_been_missed(tmp_path) -> None:
    require_disk_errors()
    with temporary_call_server(disks=True, undo=True) as server:
        replica = Replica(server, tmp_path)
        resource.prlimit(server._server.pid, resource.RLIMIT_NOFILE, (30, 30))
        with pytest.raises(ClusterError, match=r"may have missed a sync .*Too many open files"):
            replica.run("for name in range(30): write(new(str(name)), b'x')")
    assert replica.files()["0"] == b"x"


@pytest.mark.long
def test_random_programs_keep_what_they_saw_at_their_syncs(replica: Replica) -> None:
    rng, names = random.Random(1), [f"f{number}" for number in range(30)]
    lines = ["mkdir('../seen')", "def saw(f, name): write(new('../seen/' + name, O_TRUNC), pread(f, 9999, 0))"]
    for name in names:
        lines.append(f"f = new('{name}', {rng.choice(['0', 'O_APPEND'])}); saw(f, '{name}')")
        for _ in range(20):
            data, place = rng.randbytes(rng.randrange(30)), rng.randrange(60)
            steps = [f"write(f, {data})", f"writev(f, [{data}, b'\") = 1'])", f"pwrite(f, {data}, {place})"]
            steps += [f"pwritev(f, [{data}, b'7'], {place})", f"lseek(f, {place}, 0)", f"ftruncate(f, {place})"]
            lines.append(rng.choice([*steps, f"fdatasync(f); saw(f, '{name}')"]))
    assert replica.run("\n".join(lines)).kept == {}
    for name in names:
        assert replica.files()[name] == (replica.folder.parent / "seen" / name).read_bytes(), name
