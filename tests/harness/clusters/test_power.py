"""Power loss for arbitrary programs: small programs run under strace, and their files revert to the last sync."""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.power import Loss, lose_unsynced, why_no_tracing
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast
from tests.support.traced_replica import Replica


@pytest.fixture
def replica(tmp_path: Path) -> Replica:
    return Replica(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "files", "lost"),
    [
        ("f = new('old', O_APPEND); write(f, b'a'); fsync(f); write(f, b'bc')", {"old": b"0123456789a"}, 2),
        ("f = new('old'); pwrite(f, b'a', 1); fdatasync(new('old')); pwrite(f, b'b', 2)", {"old": b"0a23456789"}, 1),
        ("truncate('old', 2); write(new('a'), b'x'); fsync(open('.', 0))", {"old": b"0123456789", "a": b""}, 1),
        ("f = new('a'); write(f, b'x'); rename('a', 'old')", {"old": b""}, 1),
        ("write(new('old'), b'y'); f = new('a'); write(f, b'x'); fsync(f); rename('a', 'old')", {"old": b"x"}, 0),
        (
            "mkdir('d'); rename('old', 'd/a'); f = new('d/a'); rename('d', 'e'); write(f, b'x')",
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
    assert replica.run(program) == Loss(lost, {})
    assert replica.files() == files
    assert lose_unsynced(replica.folder, replica.record) == Loss(0, {})


def test_one_program_syncs_what_another_wrote(replica: Replica) -> None:
    replica.run("write(new('old'), b'a')", "f = new('old'); fsync(f); write(f, b'bb')")
    assert replica.files() == {"old": b"a123456789"}


@pytest.mark.parametrize(
    ("program", "reason"),
    first_is_fast(
        [
            ("f = new('old'); write(f, b'x'); mmap.mmap(f, 0)[1] = 65", snapshot("mapped into memory")),
            (
                "f = new('old'); write(f, b'x'); link('old', '../outside')",
                snapshot("it has a hard link that cannot be tracked"),
            ),
            (
                "f = new('old'); m = mmap.mmap(f, 0, prot=mmap.PROT_READ); write(f, b'x')\n"
                "line = next(line for line in __builtins__.open('/proc/self/maps') if line.endswith('/old\\n'))\n"
                "assert libc.mprotect(ctypes.c_void_p(int(line.split('-')[0], 16)), 1, 3) == 0",
                snapshot("mapped into memory"),
            ),
            (
                "import socket; a, b = socket.socketpair(); socket.send_fds(a, [b'.'], [f := new('old', O_DSYNC)]); close(f)\n"
                "write(socket.recv_fds(b, 1, 1)[1][0], b'x')",
                snapshot("written through a descriptor that strace did not see being opened"),
            ),
            ("f = new('old'); write(f, b'x'); sendfile(f, new('old'), 5, 1)", snapshot("written by sendfile")),
        ]
    ),
)
def test_a_file_that_cannot_be_followed_is_kept_and_named(replica: Replica, program: str, reason: str) -> None:
    assert replica.run(program) == Loss(0, {"old": reason})
    assert b"x" in replica.files()["old"]


@pytest.mark.slow
def test_random_programs_keep_what_they_saw_at_their_syncs(replica: Replica) -> None:
    seed = random.randrange(2**32)
    print("seed", seed)
    rng, names = random.Random(seed), [f"f{number}" for number in range(30)]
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


OPEN = '7 openat(AT_FDCWD<@>, "old", O_WRONLY|O_APPEND) = 3<@/old>'
WRITE = '7 write(3<@/old>, "a", 1) = 1'


@pytest.mark.parametrize(
    ("calls", "left", "kept"),
    [
        ([WRITE, '7 write(3<@/old>, "b", 1'], b"ab", b""),
        ([WRITE, '7 write(3<@/old>, "b", 1 <unfinished ...>', "8 fsy"], b"a", b""),
        ([WRITE, "7 fsync(3<@/old>) = -1 EIO (Input/output error)"], b"a", b""),
        ([WRITE, "8 fsync(3<@/old> <unfinished ...>", '7 write(1</log>, "", 0) = 0', "8 <... fsync resumed>) = 0"], b"a", b"a"),
        ([WRITE, "7 sync() = 0"], b"a", b"a"),
        ([WRITE, '7 rename("x", "old" <unfinished ...>'], b"a", b"a"),
        ([WRITE, '7 openat(AT_FDCWD<@>, "old", O_RDWR|O_DIRECT) = 4<@/old>'], b"a", b"a"),
    ],
    ids=["write done", "write not done", "sync fails", "threads", "sync", "rename", "direct"],
)  # fmt: skip
def test_calls_that_overlap_or_are_cut_by_the_kill(
    replica: Replica, calls: list[str], left: bytes, kept: bytes
) -> None:
    (replica.folder / "old").write_bytes(b"0123456789" + left)
    replica.was_noted(OPEN, *calls)
    assert replica.files() == {"old": b"0123456789" + kept}


@pytest.mark.parametrize(
    ("line", "sentence"), [("7 io_uring_setup(8, {flags=0}) = 4", "it calls io_uring_setup"), ("7 ,", "is damaged")]
)
def test_nothing_is_discarded_if_syncs_may_have_been_missed(replica: Replica, line: str, sentence: str) -> None:
    (replica.folder / "old").write_bytes(b"0123456789a")
    with pytest.raises(ClusterError, match=sentence):
        replica.was_noted(OPEN, line, WRITE)
    assert replica.files() == {"old": b"0123456789a"}


def test_nothing_is_discarded_on_a_full_disk(replica: Replica, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda path: type("Usage", (), {"free": 0}))
    with pytest.raises(ClusterError, match="is full"):
        replica.was_noted(OPEN, WRITE)


@pytest.fixture
def no_strace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("PATH", str(tmp_path))
    why_no_tracing.cache_clear()
    yield
    why_no_tracing.cache_clear()


def test_strace_is_missing_or_forbidden(tmp_path: Path, no_strace: None) -> None:
    assert snapshot("strace is not installed") in wording(str(why_no_tracing()))
    (tmp_path / "strace").write_text("#!/bin/sh\necho 'PTRACE_TRACEME: Operation not permitted' >&2; exit 1")
    (tmp_path / "strace").chmod(0o755)
    why_no_tracing.cache_clear()
    assert snapshot("(PTRACE_TRACEME: Operation not permitted): it needs") in wording(str(why_no_tracing()))


def test_strace_must_show_working_directories(tmp_path: Path, no_strace: None) -> None:
    (tmp_path / "strace").write_text("#!/bin/sh\necho 'strace -- version 5.10'")
    (tmp_path / "strace").chmod(0o755)
    assert why_no_tracing() == snapshot(
        "strace 5.10 is too old to show working directories: install version 5.15 or later"
    )
