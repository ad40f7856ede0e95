"""A power loss follows a file through every way of naming it, or else leaves the file alone and says so."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from rashomon.harness.clusters.disks.survey import Loss
from tests.support.traced_replica import Replica

pytestmark = pytest.mark.slow

# Each program creates a file by calling `fill` with its descriptor, and then gives it the name `d/a`.
NAMINGS = {
    "link": "fill(new('t')); link('t', 'd/a'); unlink('t')",
    "written after link": "f = new('t'); link('t', 'd/a'); unlink('t'); fill(f)",
    "link that follows a symlink": "fill(new('t')); symlink('t', 's'); assert not libc.linkat(-100, b's', -100, b'd/a', 0x400)",
    "O_TMPFILE": "fill(f := open('.', O_TMPFILE | O_RDWR))\n"
    "assert not libc.linkat(-100, b'/proc/self/fd/%d' % f, -100, b'd/a', 0x400)",
    "symlink from before the start": "fill(new('alias/t')); rename('alias/t', 'alias/a')",
    "new absolute symlink": "symlink(getcwd() + '/d', 's'); fill(new('t')); rename('t', 's/a')",
    "renamed symlink": "rename('alias', 's'); fill(new('t')); rename('t', 's/a')",
    "dot-dot after a symlink": "mkdir('d/e'); symlink('d/e', 's'); fill(new('t')); rename('t', 's/../a')",
    "dangling symlink": "symlink('d/a', 's'); fill(new('s'))",
    "chdir": "fill(new('d/t')); chdir('alias'); rename('t', 'a')",
    "fchdir": "fill(new('d/t')); fchdir(open('d', 0)); rename('t', 'a')",
    "chdir of a child": "fill(new('t'))\nif not fork(): chdir('d'); _exit(0)\nwait(); rename('t', 'd/a')",
    "renamed working directory": "mkdir('e'); fill(new('e/t')); chdir('e'); rename('../e', '../d'); rename('t', 'a')",
    "directory descriptors": "fill(new('t')); rename('t', 'a', dst_dir_fd=open('d', 0))",
    "exchange": "fill(new('t')); synced('d/a', b'other'); assert not libc.renameat2(-100, b't', -100, b'd/a', 2)",
    "rename onto another link": "fill(new('d/a')); link('d/a', 't'); rename('d/a', 't')",
    "out and back": "fill(new('t')); rename('t', '../away'); rename('../away', 'd/a')",
    "symlink outside": "fill(new('t')); rename('t', f'../parent/{path.basename(getcwd())}/d/a')",
    "through /proc": "fill(new('t')); rename('/proc/self/cwd/t', '/proc/self/cwd/d/a')",
    "directory through /proc": "mkdir('e'); fill(new('e/a')); rename('/proc/self/cwd/e', '/proc/self/cwd/d')",
}
# The same, for a file that was written outside the replica's directory.
HIDDEN_NAMINGS = {
    "moved in": "fill(new('../t')); rename('../t', 'd/a')",
    "linked in": "fill(new('../t')); link('../t', 'd/a'); unlink('../t')",
    "directory moved in": "mkdir('../e'); fill(new('../e/a')); rename('../e', 'd')",
}
SYNC_ENTRIES = "fsync(open('.', 0))"
SYNCED_THEN_OVERWRITTEN = (
    "home = getcwd()\ndef fill(f): write(f, b'SSSS'); fsync(f)\n{}\npwrite(new(home + '/d/a'), b'xxxx', 0)"
)
NEVER_SYNCED = "def fill(f): write(f, b'xxxx')\n{}"
CONTENTS = pytest.mark.parametrize(
    ("program", "durable"), [(SYNCED_THEN_OVERWRITTEN, b"SSSS"), (NEVER_SYNCED, b"")], ids=["synced", "unsynced"]
)


@pytest.mark.long
@CONTENTS
@pytest.mark.parametrize("naming", NAMINGS)
def test_a_file_is_followed_to_its_new_name(replica: Replica, naming: str, program: str, durable: bytes) -> None:
    assert replica.run(program.format(NAMINGS[naming]), SYNC_ENTRIES) == Loss(4, {})
    assert replica.files()["d/a"] == durable


@pytest.mark.parametrize("naming", [name for name in NAMINGS if name != "out and back"])
def test_an_unsynced_name_is_undone(replica: Replica, naming: str) -> None:
    replica.run(f"def fill(f): pass\n{NAMINGS[naming]}")
    assert replica.files() == {"old": b"0123456789", **({"d/a": b"other", "t": b""} if naming == "exchange" else {})}


@pytest.mark.parametrize("program", [SYNCED_THEN_OVERWRITTEN, NEVER_SYNCED], ids=["synced", "unsynced"])
@pytest.mark.parametrize("naming", HIDDEN_NAMINGS)
def test_a_file_of_unknown_origin_is_kept_and_named(replica: Replica, naming: str, program: str) -> None:
    loss = replica.run(program.format(HIDDEN_NAMINGS[naming]), SYNC_ENTRIES)
    assert (loss.lost_bytes, list(loss.kept), replica.files()["d/a"]) == (0, ["d/a"], b"xxxx")


def test_hard_links_from_before_the_start_are_one_file(call_server, tmp_path: Path) -> None:
    replica = Replica(call_server, tmp_path, "ln old twin")
    assert replica.run("write(new('old'), b'S'); fsync(new('twin')); write(new('twin'), b'xx')") == Loss(2, {})
    assert replica.files() == {"old": b"S123456789", "twin": b"S123456789"}
    assert (replica.folder / "old").samefile(replica.folder / "twin")


def test_a_file_that_was_moved_out_stays_unchanged(replica: Replica) -> None:
    assert replica.run("write(new('old'), b'x'); rename('old', '../away')") == Loss(0, {})
    assert (replica.folder.parent / "away").read_bytes() == b"x123456789"


@pytest.mark.long
def test_random_programs_keep_what_they_saw_at_their_syncs(replica: Replica) -> None:
    """At each sync the program saves the file's real content under its inode number, so the kernel is the reference."""
    rng = random.Random(1)
    lines = [
        "home = getcwd(); mkdir('../seen'); fds = [new('old')]; pinned = []",
        "def save(f): write(new(f'{home}/../seen/{fstat(f).st_ino}', O_TRUNC), pread(f, 9999, 0))",
        "def remember(f): fds.append(f); pinned.append(dup(f))  # no inode number is used twice",
        "def pick(number): return fds[-1 - number % len(fds)]",
        "def in_child(step):\n if not fork():\n  try: step()\n  finally: _exit(0)\n wait()",
        "save(fds[0]); pinned.append(dup(fds[0]))",
    ]

    def name() -> str:
        return rng.choice(["", "d/", "alias/", "d/../"]) + rng.choice("mnopqrst")

    for _ in range(600):
        data, offset = rng.randbytes(rng.randrange(1, 20)), rng.randrange(40)
        file, other_file = f"pick({rng.randrange(8)})", f"pick({rng.randrange(8)})"
        step = rng.choice([
            f"remember(new('{name()}', {rng.choice(['0', 'O_APPEND', 'O_TRUNC', 'O_EXCL'])}))",
            f"remember(new('{name()}'))", f"remember(dup({file}))", f"dup2({file}, {other_file})",
            f"write({file}, {data})", f"write({file}, {data})", f"pwrite({file}, {data}, {offset})",
            f"in_child(lambda: write({file}, {data}))", f"read({file}, {offset})", f"lseek({file}, {offset}, 0)",
            f"fcntl.fcntl({file}, fcntl.F_SETFL, {rng.choice(['0', 'O_APPEND'])})",
            f"ftruncate({file}, {offset})", f"truncate('{name()}', {offset})", f"fsync({file}); save({file})",
            f"rename('{name()}', '{name()}')", f"link('{name()}', '{name()}')", f"unlink('{name()}')",
            f"libc.renameat2(-100, b'{name()}', -100, b'{name()}', 2)",
            f"chdir(home + '{rng.choice(['', '', '/alias'])}')",
        ])  # fmt: skip
        lines.append(f"try: {step}\nexcept (FileNotFoundError, FileExistsError): pass")
    loss = replica.run("\n".join(lines), SYNC_ENTRIES)
    assert loss.kept == {}
    for path, content in replica.files().items():
        seen = replica.folder.parent / "seen" / str((replica.folder / path).stat().st_ino)
        assert content == (seen.read_bytes() if seen.exists() else b""), path
