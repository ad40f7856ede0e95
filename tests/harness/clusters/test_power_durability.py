"""Which writes survive a power loss: those that Linux promises are durable, and no others."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.power import Loss
from rashomon.harness.clusters.tracing.mounts import syncfs_applies
from tests.support.traced_replica import Replica

OLD = b"0123456789"
PAGE = os.sysconf("SC_PAGE_SIZE")
# Each program writes to the file `old`. The value is the program, and what the file contains after the power loss.
PROGRAMS = {
    "another descriptor is synchronous": ("new('old', O_DSYNC); write(new('old'), b'x')", OLD),
    "a closed descriptor was synchronous": ("close(new('old', O_SYNC)); write(new('old'), b'x')", OLD),
    "a synchronous write syncs only itself": (
        "f = new('old'); write(f, b'xxx'); pwrite(new('old', O_DSYNC), b'SS', 2); write(f, b'y')",
        b"01SS456789",
    ),
    "a later sync keeps the order": (
        "f = new('old'); write(f, b'xxx'); pwrite(new('old', O_DSYNC), b'S', 1); fsync(f); write(f, b'y')",
        b"xSx3456789",
    ),
    "RWF_DSYNC syncs only itself": (
        "f = new('old'); write(f, b'x'); pwritev2(f, b'S', 5, RWF_DSYNC); write(f, b'y')",
        b"01234S6789",
    ),
    "RWF_APPEND": ("f = new('old'); pwritev2(f, b'S', 0, RWF_APPEND | RWF_SYNC); write(f, b'x')", OLD + b"S"),
    "dup of a synchronous descriptor": (
        "f = new('old', O_SYNC); g = new('old'); write(dup(f), b'S'); write(g, b'xx')",
        b"S123456789",
    ),
    "dup of an ordinary descriptor": ("f = new('old'); new('old', O_SYNC); write(dup(f), b'x')", OLD),
    "dup2 replaces a descriptor": ("f = new('old', O_SYNC); dup2(new('old'), f); write(f, b'x')", OLD),
    "fcntl cannot set O_SYNC": ("f = new('old'); fcntl.fcntl(f, fcntl.F_SETFL, O_SYNC); write(f, b'x')", OLD),
    "fcntl cannot clear O_SYNC": (
        "f = new('old', O_SYNC); fcntl.fcntl(dup(f), fcntl.F_SETFL, O_APPEND); write(f, b'S'); write(new('old'), b'x')",
        OLD + b"S",
    ),
    "fork shares the offset and the flags": (
        "f = new('old', O_DSYNC)\nif not fork(): write(f, b'S'); _exit(0)\nwait(); write(f, b'T'); write(new('old'), b'xxx')",
        b"ST23456789",
    ),
    "fork copies the descriptor table": (
        "f = new('old')\nif not fork(): dup2(new('old', O_DSYNC), f); write(f, b'S'); _exit(0)\nwait(); write(f, b'xx')",
        b"S123456789",
    ),
    "threads share the descriptor table": (
        "import threading; f = new('old'); t = threading.Thread(target=lambda: dup2(new('old', O_DSYNC), f))\n"
        "t.start(); t.join(); write(f, b'S'); write(new('old'), b'xx')",
        b"S123456789",
    ),
    "exec inherits a descriptor": (
        "f = new('old', O_DSYNC); g = new('old'); set_inheritable(f, True); system(f'printf S >&{f}'); write(g, b'xx')",
        b"S123456789",
    ),
    "exec closes a descriptor": (
        "import sys; f = new('old')\n"
        "spawnl(P_WAIT, sys.executable, 'python', '-ISc', 'import os; r, w = os.pipe(); os.write(w, b\"..\"); os.read(r, 2)')\n"
        "write(f, b'S'); fsync(f); write(f, b'xxx')",
        b"S123456789",
    ),
    "reads move the offset": (
        "f = new('old'); read(f, 1); readv(f, [bytearray(1)]); preadv2(f, 1, -1, RWF_HIPRI); pread(f, 3, 0)\n"
        "sendfile(open('/dev/null', O_WRONLY), f, None, 1); write(f, b'S'); fsync(f); pwrite(f, b'x' * 10, 0)",
        b"0123S56789",
    ),
    "syncfs": ("f = new('old'); write(f, b'S'); libc.syncfs(open('..', 0)); write(f, b'x')", b"S123456789"),
    "syncfs of another file system": ("write(new('old'), b'x'); libc.syncfs(open('/proc', 0))", OLD),
    "msync": (
        "f = new('old'); m = mmap.mmap(f, 0, prot=mmap.PROT_READ); write(f, b'S')\n"
        "line = next(line for line in __builtins__.open('/proc/self/maps') if line.endswith('/old\\n'))\n"
        "address = ctypes.c_void_p(int(line.split('-')[0], 16))\n"
        "assert libc.msync(address, 1, 4) == 0; write(f, b'x'); assert libc.msync(address, 1, 1) == 0  # MS_SYNC, MS_ASYNC",
        b"S123456789",
    ),
    "msync of another file": (
        "f = new('old'); m = mmap.mmap(f, 0, prot=mmap.PROT_READ); write(f, b'x')\n"
        "synced('../other', b'.'); mmap.mmap(new('../other'), 0).flush()",
        OLD,
    ),
    "asynchronous I/O is unavailable": (
        f"assert libc.syscall(425, 8, ctypes.create_string_buffer(120)) == -1 and ctypes.get_errno() == {errno.ENOSYS}\n"
        "write(new('old'), b'x')  # 425 is io_uring_setup on every processor",
        OLD,
    ),
}  # fmt: skip


@pytest.fixture
def replica(tmp_path: Path) -> Replica:
    return Replica(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
def test_exactly_the_durable_writes_survive(replica: Replica, name: str) -> None:
    program, content = PROGRAMS[name]
    loss = replica.run(program)
    assert (replica.files(), loss.kept) == ({"old": content}, {})
    assert loss.lost_bytes > 0


def test_a_sparse_file_stays_sparse(replica: Replica) -> None:
    size = 2**28
    program = f"f = new('old'); pwrite(f, b'S', {size - 1}); fsync(f); pwrite(f, b'x', 0); pwrite(f, b'x', {size // 2})"
    assert replica.run(program) == Loss(2, {})
    with (replica.folder / "old").open("rb") as file:
        status = os.fstat(file.fileno())
        assert [os.pread(file.fileno(), 1, offset) for offset in (0, size // 2, size - 1)] == [b"0", b"\0", b"S"]
    assert status.st_size == size and status.st_blocks * 512 < size // 16


OPEN = '7 openat(AT_FDCWD<@>, "old", O_RDWR|O_APPEND) = 3<@/old>'
THREAD = "7 clone(child_stack=0x1, flags=CLONE_VM|CLONE_FS|CLONE_FILES|CLONE_THREAD) = 8"
WRITE_A, WRITE_B = '7 write(3<@/old>, "a", 1) = 1', '7 write(3<@/old>, "b", 1) = 1'


@pytest.mark.parametrize("sync", ["fsync(3<@/old>", "fdatasync(3<@/old>", "syncfs(3<@/old>", "sync("])
def test_a_sync_does_not_cover_a_write_that_begins_during_it(replica: Replica, sync: str) -> None:
    """That is the classic bug of group commit."""
    (replica.folder / "old").write_bytes(OLD + b"ab")
    resumed = f"8 <... {sync.partition('(')[0]} resumed>) = 0"
    assert replica.was_noted(OPEN, THREAD, WRITE_A, f"8 {sync} <unfinished ...>", WRITE_B, resumed) == Loss(1, {})
    assert replica.files() == {"old": OLD + b"a"}


def test_a_child_can_write_before_its_parent_returns_from_fork(replica: Replica) -> None:
    (replica.folder / "old").write_bytes(OLD + b"a")
    calls = ["7 vfork( <unfinished ...>", '9 write(3<@/old>, "a", 1) = 1', "7 <... vfork resumed>) = 9"]
    assert replica.was_noted(OPEN, *calls) == Loss(1, {})


def test_msync_covers_only_its_range(replica: Replica) -> None:
    (replica.folder / "old").write_bytes(b"x123456789".ljust(PAGE, b"\0") + b"S")
    loss = replica.was_noted(
        "7 execve(0x1, 0x2, 0x3) = 0",
        '7 openat(AT_FDCWD<@>, "old", O_RDWR) = 3<@/old>',
        f"7 mmap(NULL, {PAGE}, PROT_READ, MAP_SHARED, 3<@/old>, 0) = 0x100000",
        f"7 mremap(0x100000, {PAGE}, {2 * PAGE}, MREMAP_MAYMOVE) = 0x200000",
        '7 pwrite64(3<@/old>, "x", 1, 0) = 1',
        f'7 pwrite64(3<@/old>, "S", 1, {PAGE}) = 1',
        f"7 msync({0x200000 + PAGE:#x}, 1, MS_SYNC) = 0",
    )
    assert loss == Loss(1, {})
    assert replica.files() == {"old": OLD.ljust(PAGE, b"\0") + b"S"}


@pytest.mark.parametrize(
    ("calls", "left", "reason"),
    [
        ([WRITE_A, "7 syncfs(5</elsewhere>) = 0"], OLD + b"a", snapshot("syncfs may have synced it")),
        (
            [
                WRITE_A,
                "7 mmap(NULL, 9, PROT_READ, MAP_SHARED, 3<@/old>, 0) = 0x1000",
                "9 msync(0x1000, 9, MS_SYNC) = 0",
            ],
            OLD + b"a",
            snapshot("msync may have synced it"),
        ),
        ([WRITE_A, "7 fcntl(3<@/old>, F_SETFL, O_RDONLY|O_DIRECT) = 0"], OLD + b"a", "direct I/O"),
        (
            ["7 ioctl(3<@/old>, BTRFS_IOC_CLONE or FICLONE, 4) = 0", WRITE_A],
            OLD + b"a",
            snapshot("cloned from another file"),
        ),
        (
            ["7 ioctl(3<@/old>, FS_IOC_SETFLAGS, [FS_SYNC_FL|FS_EXTENT_FL]) = 0", WRITE_A],
            OLD + b"a",
            snapshot("it has the file attribute for synchronous writes (`chattr +S`)"),
        ),
        (
            ['8 write(3<@/old>, "a", 1) = ?', "7 fsync(3<@/old>) = 0"],
            OLD + b"a",
            snapshot("a process was killed while it changed the file"),
        ),
        (
            [
                *('8 write(3<@/old>, "a", 1 <unfinished ...>', WRITE_B, "8 <... write resumed>) = 1"),
                *("7 fsync(3<@/old>) = 0", "7 ftruncate(3<@/old>, 10) = 0"),
            ],
            OLD,
            snapshot("the order of concurrent writes is not known"),
        ),
        ([WRITE_A], OLD + b"b", snapshot("changed in a way that system calls do not show")),
        ([], b"9876543210", snapshot("changed in a way that system calls do not show")),
    ],
    ids=["syncfs", "msync", "direct", "reflink", "chattr", "killed writer", "race", "other content", "unseen write"],
)
def test_in_doubt_a_file_is_kept_and_named(replica: Replica, calls: list[str], left: bytes, reason: str) -> None:
    (replica.record / "mountinfo").unlink(missing_ok=True)
    (replica.folder / "old").write_bytes(left)
    assert replica.was_noted(OPEN, THREAD, *calls, "") == Loss(0, {"old": reason})
    assert replica.files() == {"old": left}


def test_a_later_sync_removes_the_doubt(replica: Replica) -> None:
    (replica.record / "mountinfo").unlink(missing_ok=True)
    (replica.folder / "old").write_bytes(OLD + b"ab")
    calls = [WRITE_A, "7 syncfs(5</elsewhere>) = 0", "7 fsync(3<@/old>) = 0", WRITE_B]
    assert replica.was_noted(OPEN, *calls) == Loss(1, {})


@pytest.mark.parametrize(
    "call", ["7 ftruncate(3<@/old>, 0 <unfinished ...>", '7 openat(AT_FDCWD<@>, "old", O_WRONLY|O_TRUNC']
)
def test_a_truncation_that_the_kill_interrupts_is_undone(replica: Replica, call: str) -> None:
    (replica.folder / "old").write_bytes(b"")
    assert replica.was_noted(OPEN, call) == Loss(0, {})
    assert replica.files() == {"old": OLD}


@pytest.mark.parametrize("shown", ["3<@/old>(deleted)", "3<@/old (deleted)>"], ids=["since 5.19", "before 5.19"])
def test_a_descriptor_outlives_the_name_that_it_was_opened_by(replica: Replica, shown: str) -> None:
    (replica.folder / "old").unlink()
    (replica.folder / "a").write_bytes(OLD + b"ab")
    names = ['7 link("old", "a") = 0', '7 unlink("old") = 0']
    calls = [f'7 write({shown}, "a", 1) = 1', f"7 fsync({shown}) = 0", f'7 write({shown}, "b", 1) = 1']
    assert replica.was_noted(OPEN, *names, *calls) == Loss(1, {})
    assert replica.files() == {"a": OLD + b"a"}


MOUNTS = r"""
5 1 0:5 / /proc rw - proc proc rw
1 0 0:1 / / rw - overlay overlay rw
2 1 8:1 / /srv/hidden rw - ext4 /dev/sda1 rw
3 1 8:2 / /srv rw shared:1 - ext4 /dev/sda2 rw
4 1 8:2 /a /my\040data rw - ext4 /dev/sda2 rw
6 1 8:1 / /other rw - ext4 /dev/sda1 rw
"""


@pytest.mark.parametrize(
    ("path", "applies"),
    [("/srv/hidden/x", True), ("/my data", True), ("/other", False), ("/proc", False), ("", False), ("/etc", None)],
)
def test_syncfs_applies_to_one_file_system(tmp_path: Path, path: str, applies: bool | None) -> None:
    (tmp_path / "mountinfo").write_text(MOUNTS.lstrip())
    assert syncfs_applies(tmp_path / "mountinfo", path, "/srv/n1") is applies
