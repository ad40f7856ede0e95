"""A power loss undoes the creations, renames and deletes that ext4 would lose, and no others."""

from __future__ import annotations

import os
import pickle
import resource
import sqlite3
import subprocess
import sys
from contextlib import closing
from operator import attrgetter
from pathlib import Path

import pytest

from rashomon.faults.cluster import ClusterError
from rashomon.faults.partial_writes import PartialWrites
from rashomon.harness.clusters.call_connection import temporary_call_server
from rashomon.harness.clusters.disks.files import LocalFiles
from rashomon.harness.clusters.disks.survey import Loss, ValueSearch
from rashomon.harness.clusters.executables import private_files
from rashomon.harness.clusters.private_views import PrivateViews
from rashomon.harness.logged_files import EntryChange
from tests.support import random_entries
from tests.support.loop_device import ext4_after_power_loss
from tests.support.random_entries import tree
from tests.support.traced_replica import PRELUDE, Replica
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.slow

OLD = b"0123456789"
SEEDS = [*range(3), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 20))]


def undone(loss: Loss) -> list[str]:
    return [file.undone.describe(file.name) for file in loss.files if file.undone]


@pytest.mark.parametrize(
    ("program", "files", "entries"),
    [
        ("synced('new', b'x'); rename('new', 'old')", {"old": OLD, "new": b"x"}, ["rename of new to old"]),
        ("unlink('old')", {"old": OLD}, ["delete of old"]),
        ("write(new('old'), b'x'); unlink('old')", {"old": OLD}, ["delete of old"]),
        ("mkdir('e'); write(new('e/a'), b'x')", {"old": OLD}, ["creation of e/a", "creation of e"]),
        ("synced('d/a', b'x'); rename('alias/../d', 'e')", {"old": OLD, "d/a": b"x"}, ["rename of d to e"]),
        (
            "synced('a', b'x'); libc.renameat2(-100, b'a', -100, b'old', 2)",
            {"old": OLD, "a": b"x"},
            ["exchange of a and old"],
        ),
        ("libc.rmdir(b'old'); libc.rename(b'old', b'd'); libc.mkdir(b'old', 0); new('old')", {"old": OLD}, []),
    ],
    ids=["rename", "delete", "delete after a write", "creation", "directory", "exchange", "failing calls"],
)
def test_an_unsynced_entry_is_undone_and_named(replica, program, files, entries):
    assert undone(replica.run(program)) == entries
    assert replica.files() == files


# Each value is what follows a rename, and whether it stores the rename. `data` is a synced page, before a preallocated page.
SYNCS = {
    "nothing": ("pass", False),
    "its directory": ("fsync(open('.', 0))", True),
    "another directory": ("fsync(open('d', 0))", True),
    "the renamed file": ("fsync(new('renamed'))", True),
    "the file system": ("libc.syncfs(data)", True),
    "a new file": ("fdatasync(new('d/a'))", True),
    "an append": ("pwrite(data, b'x', 8192); fdatasync(data)", True),
    "a synchronous append": ("write(new('data', O_DSYNC | O_APPEND), b'x')", True),
    "a write to preallocated space": ("pread(data, 1, 4096); pwrite(data, b'x', 4096); fdatasync(data)", True),
    "a truncation": ("ftruncate(data, 9); pwrite(data, b'x', 0); fdatasync(data)", True),
    "a punched hole": ("libc.fallocate(data, 3, ctypes.c_long(0), ctypes.c_long(4096)); fdatasync(data)", True),
    "an overwrite": ("pwrite(data, b'x', 0); fdatasync(data)", False),
    "an overwrite of the renamed file": ("write(f := new('renamed'), b'x'); fdatasync(f)", False),
}
BEFORE_SYNC = (
    "write(data := new('data'), b'o' * 4096); posix_fallocate(data, 0, 8192); fsync(data); rename('old', 'renamed')"
)


@pytest.mark.parametrize("name", SYNCS)
def test_which_syncs_store_a_rename(replica, name):
    sync, is_stored = SYNCS[name]
    replica.run(f"{BEFORE_SYNC}; {sync}")
    assert ("renamed" in replica.files()) == is_stored


@pytest.mark.long
@pytest.mark.parametrize("name", SYNCS)
def test_the_same_syncs_store_a_rename_on_ext4(tmp_path, name):
    sync, is_stored = SYNCS[name]
    program = f"{PRELUDE}\nmkdir('d'); synced('old', b'o'); {BEFORE_SYNC}; {sync}"
    with ext4_after_power_loss(tmp_path, [sys.executable, "-ISc", program]) as directory:
        assert (directory / "renamed").exists() == is_stored


COMMIT = """
import sqlite3
database = sqlite3.connect('db', isolation_level=None)
database.executescript('pragma {}; create table t (n); insert into t values (1); insert into t values (2)')
_exit(0)
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("setting", "rows"), [("synchronous=full", 1), ("synchronous=extra", 2), ("journal_mode=wal", 2)]
)
def test_sqlite_loses_its_last_commit_only_by_default_as_on_ext4(replica, tmp_path, setting, rows):
    def count_rows(directory):
        with closing(sqlite3.connect(directory / "db")) as database:
            return database.execute("select count(*) from t").fetchone()[0]

    replica.run(program := COMMIT.format(setting))
    with ext4_after_power_loss(tmp_path, [sys.executable, "-ISc", PRELUDE + program]) as real:
        assert count_rows(replica.folder) == count_rows(real) == rows


def command(seed, *mode):
    return [sys.executable, "-IS", random_entries.__file__, str(seed), *mode]


def run_random_program(replica, seed, before="pass"):
    """Return the tree at the last commit."""
    with replica.start(f"{before}\nexecv({sys.executable!r}, {command(seed)})") as run:
        committed, final = pickle.load(run.stdout)
    assert committed != final
    return committed


def prepare(directory, seed):
    directory.mkdir()
    subprocess.run(command(seed, "prepare"), cwd=directory, check=True, stdout=subprocess.DEVNULL)
    return directory


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_random_changes_return_to_the_last_commit(replica, seed):
    directory = prepare(replica.folder / "tree", seed)
    committed = run_random_program(replica, seed, "chdir('tree')")
    assert not replica.run().kept
    assert tree(directory) == committed


@pytest.mark.long
@pytest.mark.parametrize("seed", range(20))
def test_random_changes_leave_the_same_entries_as_on_ext4(replica, tmp_path, seed):
    simulated = prepare(replica.folder / "tree", seed)
    run_random_program(replica, seed, "chdir('tree')")
    replica.run()
    with ext4_after_power_loss(tmp_path, command(seed, "prepare"), command(seed)) as real:
        assert tree(simulated) == tree(real)


ENTER_VIEW = """
import sys; sys.path.append({modules!r}); import private_files
if user := geteuid():
    maps = dict(setgroups='deny', uid_map=f'0 {{user}} 1', gid_map=f'0 {{getegid()}} 1')
    assert not libc.unshare(0x10000000)  # a user namespace
    [write(open(f'/proc/self/{{name}}', O_WRONLY), text.encode()) for name, text in maps.items()]
assert not libc.unshare(0x20000) and not libc.mount(None, b'/', None, 0x44000, None)  # a private mount namespace
private_files.mount_view({view}); chdir({view}['project']); libc.syncfs(-1)
"""


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_random_changes_in_a_private_view_return_to_the_last_commit(replica, tmp_path, seed):
    require_networks()
    project = prepare(tmp_path / "project", seed)
    real = tree(project)
    views = PrivateViews(tmp_path / "cluster", project, [])

    def enter_view():
        return ENTER_VIEW.format(modules=str(Path(private_files.__file__).parent), view=views.new_view("n1"))

    replica.disk = LocalFiles(views.cluster / "n1", replica.disk.log, (), project)
    replica.disk.log.track(replica.disk.location())
    committed = run_random_program(replica, seed, enter_view())
    assert not replica.run().kept
    show = f"{PRELUDE}{enter_view()}execv(sys.executable, {command(seed, 'show')})"
    assert pickle.loads(subprocess.check_output([sys.executable, "-ISc", show]))[0] == committed
    assert tree(project) == real


@pytest.mark.long
def test_an_entry_is_stored_after_five_seconds(replica):
    assert undone(replica.run("import time; rename('old', 'early'); time.sleep(5.1); mkdir('late')")) == [
        "creation of late"
    ]


def test_a_deleted_file_returns_with_its_attributes(replica):
    path = replica.folder / "old"
    path.chmod(0o440)
    os.utime(path, (1, 2))
    if os.geteuid() == 0:
        os.chown(path, 12, 34)
    attributes = attrgetter("st_mode", "st_uid", "st_gid", "st_mtime", "st_size")
    before = attributes(path.stat())
    replica.run("unlink('old')")
    assert attributes(path.stat()) == before


@pytest.mark.long
@pytest.mark.parametrize(
    ("program", "name"),
    [
        ("rename('old', '../away')", "n1"),
        ("synced('../other', b'.')", "n1"),
        ("mkdir('e'); import socket; socket.socket(socket.AF_UNIX).bind('e/socket')", "n1"),
        ("unlink('old')", "n1/script"),
    ],
    ids=["moved out", "sync of an outside file", "unseen entry", "script"],
)
def test_a_change_that_cannot_be_undone_stores_the_earlier_changes(replica, program, name):
    replica.execute("mkdir('earlier')")
    replica.execute(program, name)
    assert undone(replica.run("mkdir('later')")) == ["creation of later"]


def test_the_entry_of_a_file_that_counts_as_synced_is_stored(replica):
    loss = replica.run("rename('old', 'state.json'); mkdir('later')", partial=PartialWrites(synced_names=("*.json",)))
    assert undone(loss) == ["creation of later"]


@pytest.mark.parametrize("rename", ["rename('d/a', 'd/b')", "rename('d/a', 'd/b'); rename('d', 'e')"])
def test_the_rename_of_a_file_with_unsynced_data_stays(replica, rename):
    loss = replica.run(f"write(new('d/a'), b'x'); {rename}; mkdir('later')")
    assert (undone(loss), sorted(replica.files().values())) == (["creation of later"], [b"", OLD])


def test_a_partly_written_file_implies_that_the_entries_were_stored(replica):
    loss = replica.run("rename('old', 'log'); write(new('log', O_APPEND), b'x')", partial=PartialWrites("zeros"))
    assert (undone(loss), replica.files()) == ([], {"log": OLD + b"\0"})


def test_a_failed_sync_of_the_directory_stores_nothing(replica):
    loss = replica.run("unlink('old'); set_disk(sync_fails=True); assert libc.fsync(open('.', 0)) == -1")
    assert undone(loss) == ["delete of old"]


def test_a_deleted_file_outlasts_a_script_that_syncs_during_the_power_loss(replica):
    replica.execute("unlink('old')")
    *_, (change,) = replica.server.request("take", replica="n1", since=0.0)
    replica.execute("fsync(open('.', 0))", "n1/script")
    assert Path(EntryChange(*change).removed).read_bytes() == OLD


def test_a_kill_without_a_power_loss_undoes_nothing(replica):
    replica.execute("unlink('old')")
    assert not replica.disk.drop_failed_writes().files
    assert (replica.run().files, replica.files()) == ([], {})


def test_the_survey_finds_the_values_that_an_undone_rename_has_removed(replica):
    replica.execute("mkdir('e'); synced('e/a', b'81723645'); rename('e', 'd')")
    _, survey = replica.disk.crash(ValueSearch(["81723645"], 0.0), loses_power=True)
    assert {file.name: file.discarded for file in survey.files if file.held} == {"d/a": ["81723645"]}


RACING_THREADS = """
import threading
def replace(thread):
    for number in range(50):
        synced(name := f'{thread}-{number}', b'%d' % number); rename(name, 'old'); close(new('lock')); libc.unlink(b'lock')
threads = [threading.Thread(target=replace, args=[thread]) for thread in range(4)]
[thread.start() for thread in threads], [thread.join() for thread in threads]
"""


@pytest.mark.long
def test_threads_that_replace_the_same_file_never_lose_it(replica):
    replica.run(RACING_THREADS)
    assert replica.files()["old"].isdigit()


@pytest.mark.long
@pytest.mark.parametrize(
    "step",
    [
        "mkdir(name); synced(f'{name}/new', b'x'); rename(f'{name}/new', f'{name}/data')",
        "write(f := new(name, O_DSYNC), b'x'); close(f)",
        "synced(f'../{name}', b'x')",
        "close(new(name)); unlink(name)",
    ],
    ids=["synced and renamed", "synchronous writes", "outside", "deleted"],
)
def test_many_files_need_few_descriptors(tmp_path, step):
    require_disk_errors()
    with temporary_call_server(disks=True, undo=True) as server:
        replica = Replica(server, tmp_path)
        resource.prlimit(server._server.pid, resource.RLIMIT_NOFILE, (200, 200))
        assert replica.run(f"for name in map(str, range(250)): {step}\nwrite(new('old'), b'x')") == Loss(1, {})


CHURNS = {
    "scratch files": "close(new('d/a')); unlink('d/a')",
    "written scratch files": "write(f := new('d/a'), b'x'); close(f); unlink('d/a')",
    "overlapping scratch files": "close(new(f'd/{n + 1}')); libc.unlink(b'd/%d' % n)",
    "replacements": "close(new('d/a')); rename('d/a', 'd/b')",
    "unsynced replacements": "write(f := new('d/a'), b'x'); close(f); rename('d/a', 'd/b')",
    "directories": "mkdir(f'd/{n}')",
}


@pytest.mark.long
@pytest.mark.parametrize("churn", CHURNS)
def test_a_rename_is_undone_however_many_changes_follow(replica, churn):
    replica.execute(f"synced('new', b'x'); rename('new', 'old')\nfor n in range(200): {CHURNS[churn]}")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(list(Path("/proc/self/fd").iterdir())) + 50, limits[1]))
    try:
        replica.run()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert replica.files() == {"old": OLD, "new": b"x"}
    assert not any((replica.folder / "d").iterdir())


@pytest.mark.long
def test_a_power_loss_fails_while_changes_are_forgotten_for_lack_of_descriptors(tmp_path):
    require_disk_errors()
    replacements = "for _ in range(100): close(new('a')); rename('a', 'old')"
    with temporary_call_server(disks=True, undo=True) as server:
        replica = Replica(server, tmp_path)
        resource.prlimit(server._server.pid, resource.RLIMIT_NOFILE, (200, 200))
        with pytest.raises(ClusterError, match="ulimit -Hn"):
            replica.run(replacements)
        assert undone(replica.run(replacements, "fsync(open('.', 0)); unlink('old')")) == ["delete of old"]


@pytest.mark.long
def test_a_closed_file_keeps_its_calls_and_can_lose_later_writes(replica):
    many = "for name in range(150): synced(f'd/{name}', b'.')"
    replica.execute(
        f"synced('a', b'S'); synced('b', b'S')\n{many}\nrename('a', 'c'); fsync(open('.', 0)); write(new('b'), b'x')"
    )
    _, survey = replica.disk.crash(ValueSearch((), 0.0), loses_power=True)
    calls = {file.name: (file.writes, file.is_synced) for file in survey.files}
    assert [calls[name] for name in ("b", "c", "d/0")] == [(2, True), (1, True), (1, True)]
    assert replica.files()["b"] == b"S"
