"""Which writes survive a power loss: those that Linux promises are durable, and no others."""

from __future__ import annotations

import errno
import os

import pytest

from rashomon.harness.clusters.disks.survey import Loss
from tests.support.traced_replica import Replica

pytestmark = pytest.mark.slow

OLD = b"0123456789"
PAGE = os.sysconf("SC_PAGE_SIZE")
# Each program writes to the file `old`. The value is the program, and what the file contains after the power loss.
PROGRAMS = {
    "another descriptor is synchronous": ("new('old', O_DSYNC); write(new('old'), b'x')", OLD),
    "a closed descriptor was synchronous": ("close(new('old', O_SYNC)); write(new('old'), b'x')", OLD),
    "a synchronous write syncs its page": (
        "f = new('old'); write(f, b'xxx'); pwrite(new('old', O_DSYNC), b'SS', 2); write(f, b'y')",
        b"xxSS456789",
    ),
    "a later sync keeps the order": (
        "f = new('old'); write(f, b'xxx'); pwrite(new('old', O_DSYNC), b'S', 1); fsync(f); write(f, b'y')",
        b"xSx3456789",
    ),
    "RWF_DSYNC syncs its page": (
        "f = new('old'); write(f, b'x'); pwritev2(f, b'S', 5, RWF_DSYNC); write(f, b'y')",
        b"x1234S6789",
    ),
    "an empty synchronous write": (f"write(new('old', O_APPEND), b'x'); pwrite(new('old', O_DSYNC), b'', {PAGE})", OLD),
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


@pytest.mark.parametrize("name", PROGRAMS)
def test_exactly_the_durable_writes_survive(replica: Replica, name: str) -> None:
    program, content = PROGRAMS[name]
    loss = replica.run(program)
    assert (replica.files(), loss.kept) == ({"old": content}, {})
    assert loss.lost_bytes > 0


@pytest.mark.long
def test_a_sparse_file_stays_sparse(replica: Replica) -> None:
    size = 2**28
    program = f"f = new('old'); pwrite(f, b'S', {size - 1}); fsync(f); pwrite(f, b'x', 0); pwrite(f, b'x', {size // 2})"
    assert replica.run(program) == Loss(2, {})
    with (replica.folder / "old").open("rb") as file:
        status = os.fstat(file.fileno())
        assert [os.pread(file.fileno(), 1, offset) for offset in (0, size // 2, size - 1)] == [b"0", b"\0", b"S"]
    assert status.st_size == size and status.st_blocks * 512 < size // 16


# Each program writes a page of `N` to a file, and leaves its descriptor in `d`.
WAYS = {
    "append": "write(d := new('old', O_APPEND), N)",
    "vector": "writev(d := new('old'), [N[:9], N[9:]])",
    "truncating open": "write(d := new('old', O_TRUNC), N)",
    "direct": "(page := mmap.mmap(-1, len(N))).write(N); pwrite(d := new('old', O_DIRECT), page, 0)",
    "sendfile": "synced('../source', N); sendfile(d := new('old'), new('../source'), 0, 1 << 30)",
    "copy_file_range": "synced('../source', N); at = ctypes.byref(ctypes.c_long(len(N)))\n"
    "assert libc.copy_file_range(new('../source'), None, d := new('old'), at, len(N), 0) == len(N)",
    "splice": "r, w = pipe(); write(w, N); assert libc.splice(r, None, d := new('old'), None, len(N), 0) == len(N)",
    "passed descriptor": "import socket; a, b = socket.socketpair(); socket.send_fds(a, [b'.'], [new('old')])\n"
    "write(d := socket.recv_fds(b, 1, 1)[1][0], N)",
    "after a hole": "assert not libc.fallocate(d := new('old'), 3, ctypes.c_long(len(N)), ctypes.c_long(len(N))); write(d, N)",
    "mapping": "mmap.mmap(d := new('old'), 0).write(N)",
    "grown mapping": "(m := mmap.mmap(d := new('old'), 0)).resize(5 * len(N)); m[-len(N) :] = N",
}  # fmt: skip
BEFORE = b"o" * 4 * PAGE


def survives(replica: Replica, program: str) -> bool:
    (replica.folder / "old").write_bytes(BEFORE)
    assert not replica.run(f"N = b'N' * {PAGE}\n{program}").kept
    content = replica.files()["old"]
    assert b"N" * PAGE in content or b"N" not in content
    return b"N" in content


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
def test_every_way_of_writing_needs_a_sync(replica: Replica, way: str) -> None:
    assert not survives(replica, WAYS[way])
    assert replica.files()["old"] == BEFORE
    assert survives(replica, f"{WAYS[way]}\nfsync(d)")


@pytest.mark.parametrize(
    ("program", "is_durable"),
    [
        (f"{WAYS['direct']}; synced('other', b'.')", True),
        ("write(new('old'), N); synced('other', b'.')", False),
        (f"write(new('old'), N); pwrite(new('old', O_DSYNC), b'.', {PAGE})", False),
        (f"(m := mmap.mmap(new('old'), 0)).write(N); m.flush(0, {PAGE})", True),
        (f"(m := mmap.mmap(new('old'), 0)).write(N); m.flush({PAGE}, {PAGE})", False),
        ("(m := mmap.mmap(new('old'), 0)).flush(); m.write(N)", False),
        (
            "(m := mmap.mmap(new('old'), 0)).write(N); link('old', 'a'); rename('a', 'b'); m.close(); fsync(new('b'))",
            True,
        ),
        ("link('old', 'a'); (m := mmap.mmap(new('a'), 0)).write(N); unlink('a'); m.flush()", True),
        ("mmap.mmap(new('old'), 0); write(new('old', O_DSYNC), N)", True),
        ("write(new('old'), N); mmap.mmap(-1, 1).flush()", False),
        (f"{WAYS['direct']}; libc.fsync(pipe()[1])", False),
    ],
)
def test_what_a_sync_covers(replica: Replica, program: str, is_durable: bool) -> None:
    assert survives(replica, program) == is_durable


def test_a_synchronous_write_stores_an_earlier_change_of_the_size(replica: Replica) -> None:
    replica.run(f"ftruncate(f := new('old'), 2); ftruncate(f, {3 * PAGE}); pwrite(new('old', O_DSYNC), b'S', {PAGE})")
    assert replica.files() == {"old": (b"01".ljust(PAGE, b"\0") + b"S").ljust(3 * PAGE, b"\0")}
