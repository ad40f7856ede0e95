"""Unsynced changes outlive a restart of the replica's processes, as they do in the page cache."""

from __future__ import annotations

import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from rashomon.faults.real_disks import FileDamage
from rashomon.harness.clusters.disks.files import LocalFiles
from rashomon.harness.clusters.disks.local import LocalDisks
from rashomon.harness.clusters.executables import private_files
from rashomon.harness.clusters.private_views import PrivateViews
from tests.harness.clusters.test_power_entries import ENTER_VIEW, OLD
from tests.support.traced_replica import PRELUDE
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

BEGIN = "libc.syncfs(-1)"
"""How `inside.py` announces the programs."""
SYNC_ENTRIES = "fsync(open('.', 0))"

# The program before the restart, the program after it, and the files after the power loss.
RESTARTS = {
    "overwrite": ("write(new('old'), b'x')", "pass", {"old": OLD}),
    "synced later": ("write(new('old'), b'x')", "fsync(new('old'))", {"old": b"x" + OLD[1:]}),
    "written again": ("write(new('old'), b'x')", "write(new('old', O_APPEND), b'y')", {"old": OLD}),
    "mapping": ("mmap.mmap(new('old'), 0)[0] = 65", "pass", {"old": OLD}),
    "snapshot": ("write(new('snapshot'), b'x'); unlink('old')", "synced('log', b'y')", {"snapshot": b"", "log": b"y"}),
    "renamed later": ("write(new('a'), b'x')", f"rename('a', 'old'); {SYNC_ENTRIES}", {"old": b""}),
    "rename": ("synced('a', b'x'); rename('a', 'old')", "mkdir('e')", {"old": OLD, "a": b"x"}),
    "rename that is synced later": ("synced('a', b'x'); rename('a', 'old')", SYNC_ENTRIES, {"old": b"x"}),
    "delete after a write": ("write(new('old'), b'x'); unlink('old')", "pass", {"old": OLD}),
}


def restart(replica, program, preparation="pass"):
    replica.disk.suspend_trace()
    replica.execute(f"{preparation}; {BEGIN}; {program}")


@pytest.mark.parametrize("name", RESTARTS)
def test_a_power_loss_reaches_back_beyond_restarts(replica, name):
    before, after, files = RESTARTS[name]
    replica.execute(before)
    restart(replica, "pass")
    restart(replica, after)
    assert not replica.run().kept
    assert replica.files() == files


@pytest.mark.long
@pytest.mark.parametrize("name", RESTARTS)
def test_a_power_loss_reaches_back_into_an_earlier_private_view(replica, tmp_path, name):
    require_networks()
    before, after, files = RESTARTS[name]
    (project := tmp_path / "project").mkdir()
    views = PrivateViews(tmp_path / "cluster", project, [])

    def in_view(program):
        return ENTER_VIEW.format(modules=str(Path(private_files.__file__).parent), view=views.new_view("n1")) + program

    replica.disk = LocalFiles(views.cluster / "n1", replica.disk.log, (), project)
    replica.disk.log.track(replica.disk.location())
    replica.execute(in_view(f"synced('old', {OLD}); {before}"))
    replica.disk.suspend_trace()
    assert not replica.run(in_view(after)).kept
    show = "import pickle; write(1, pickle.dumps({name: read(open(name, 0), 99) for name in listdir()}))"
    assert pickle.loads(subprocess.check_output([sys.executable, "-ISc", PRELUDE + in_view(show)])) == files


def test_a_file_is_found_again_by_its_remaining_name(replica):
    replica.execute("write(new('t'), b'x'); link('t', 'a'); unlink('t')")
    restart(replica, SYNC_ENTRIES)
    replica.run()
    assert replica.files() == {"old": OLD, "a": b""}


def test_what_precedes_the_programs_of_a_restart_counts_as_synced(replica):
    replica.execute("write(new('old'), b'x')")
    restart(replica, "pass", preparation="write(new('prepared'), b'p')")
    replica.run()
    assert replica.files() == {"old": OLD, "prepared": b"p"}


def test_a_sync_by_a_script_during_the_restart_counts(replica):
    replica.execute("write(new('old'), b'x')")
    replica.disk.suspend_trace()
    replica.execute("fsync(new('old'))", "n1/script")
    assert not replica.run(BEGIN).files


def test_a_power_loss_before_the_programs_of_a_restart_changes_nothing(replica):
    replica.execute("rename('old', 'a')")
    replica.disk.suspend_trace()
    assert (replica.run().files, replica.files()) == ([], {"a": OLD})


@pytest.mark.parametrize(("has_workload", "content"), [(False, b"x" + OLD[1:]), (True, OLD)])
def test_a_restart_within_the_setup_syncs_the_files(replica, has_workload, content):
    disks = LocalDisks()
    disks.before_start_with("n1", replica.disk)
    replica.execute(f"{BEGIN}; write(new('old'), b'x')")
    if has_workload:
        disks.begin_workload()
    disks.before_start_with("n1", replica.disk)
    replica.run(BEGIN)
    assert replica.files() == {"old": content}


def test_a_power_loss_does_not_repair_an_earlier_damage(replica):
    disks = LocalDisks()
    disks.before_start_with("n1", replica.disk)
    disks.begin_workload()
    replica.execute(f"{BEGIN}; mmap.mmap(new('old'), 0)[0] = 65")
    disks.damage("n1", FileDamage(kind="truncate", pattern="old", amount=4, seed=1))
    disks.before_start_with("n1", replica.disk)
    replica.run(BEGIN)
    assert len(replica.files()["old"]) == len(OLD) - 4
