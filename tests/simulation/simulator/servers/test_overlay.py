"""Servers see the directories of a real cluster, and nothing that they write outlives the run."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from rashomon.harness.clusters.records import ClusterRecord
from rashomon.simulation.simulator.servers.host import ServerHost
from tests.simulation.simulator.servers.support import PYTHON, Machines

SCRIPTS = {
    "content": "echo new >> file; echo over > tree/leaf; truncate -s 2 link; echo made > dangling; echo >/dev/null",
    "directories": "mkdir -p $PWD/a/b empty/c; mkdir tree; cd a/b; echo up >> ../../file; basename $(pwd -P); ls ../..",
    "removal": "rmdir tree; unlink tree; rm -r tree link; mkdir tree; touch empty/x; rmdir empty; rm missing; touch no/x",
    "renaming": "mv file moved; cat link; mv tree forest; echo new > x; mv x file; sed -i s/old/new/ moved",
    "links": "ln file hard; echo a >> hard; ln -s $PWD/tree $OWN/in; echo b > $OWN/in/x; ln -s loop loop; cat loop",
    "attributes": "chmod 600 link; touch -h link; touch tree; chmod 700 tree; chmod 755 tree; stat -c %a file",
    "descriptors": "exec 3< file 4< tree; echo a >> /dev/fd/3; echo b > /proc/self/fd/4/x; echo c > /dev/stdout",
    "programs": 'cp /bin/echo say; ./say a; echo "#!$PWD/say" > script; chmod +x script; ./script; rm say script',
    "odd names": 'ln -s "$PWD/x (deleted)" $OWN/odd; echo a > $OWN/odd',
    "removed directory": "ln -s $PWD $OWN/out; mkdir $OWN/gone; cd $OWN/gone; rmdir ../gone; unlink ../out/file",
    "working directory": f"""cd $OWN; mkdir own; cd own; {PYTHON} -Sc 'import ctypes
ctypes.CDLL(None).syscall(452, -100, b"", 0o710, 0x1000)'; stat -c %a .""",
    "permissions": "echo a >> protected; touch closed/x",
    "other calls": f"""{PYTHON} -Sc 'import os; from _socket import *
listener = socket(AF_UNIX); listener.bind("socket"); listener.listen(); socket(AF_UNIX).connect("socket")
file = os.open("file", os.O_RDONLY); os.fchmod(file, 0o600); os.utime(file, (0, 0)); os.mkfifo("pipe")'""",
}


def make_tree(root: Path) -> Path:
    for name in ("tree/inner", "empty", "closed"):
        (root / name).mkdir(parents=True)
    for name in ("file", "tree/leaf", "tree/inner/deep", "protected"):
        (root / name).write_text("old\n")
    for name in ("closed", "protected"):
        (root / name).chmod(0o555)
    (root / "link").symlink_to("file")
    (root / "dangling").symlink_to(root / "target")
    return root


def times_of_change(root: Path) -> dict[Path, int]:
    return {path: path.lstat().st_ctime_ns for path in (root, *root.rglob("*"))}


@pytest.mark.slow
@pytest.mark.parametrize("script", SCRIPTS.values(), ids=SCRIPTS)
def test_changes_outside_the_run_work_as_in_linux_but_leave_the_real_files_alone(
    machines: Machines, tmp_path: Path, script: str
) -> None:
    command = ["sh", "-c", f'exec 2>&1; OWN=$PWD; cd "$1"; ({script}); find . | sort; grep -r . | sort', "sh"]
    variables = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}
    expected = subprocess.check_output([*command, make_tree(tmp_path / "real")], cwd=tmp_path, env=variables, text=True)
    outside = make_tree(tmp_path / "outside")
    before = times_of_change(outside)
    machines.execute("n1", *command, str(outside))
    assert machines.run() == expected.splitlines()
    assert times_of_change(outside) == before


@pytest.mark.slow
def test_a_file_that_is_linked_by_its_descriptor_is_copied(machines: Machines, tmp_path: Path) -> None:
    outside = make_tree(tmp_path / "outside")
    before = times_of_change(outside)
    machines.python(
        "n1",
        f"""
        import ctypes
        print(ctypes.CDLL(None).linkat(os.open("{outside}/file", os.O_RDONLY), b"", -100, b"hard", 0x1000))
        os.write(os.open("hard", os.O_WRONLY), b"new")
        print(open("{outside}/file").read(3))
        """,
    )
    assert machines.run() == ["0", "new"]
    assert times_of_change(outside) == before


ATTRIBUTE_CALLS = {  # each flag is the one of `chattr +d`
    "FS_IOC_SETFLAGS": ("16, file, 0x40086602, pack('q', 0x80040)", 0),
    "FS_IOC_FSSETXATTR": ("16, file, 0x401C5820, pack('I24x', 0x80)", 0),
    "FS_IOC_SETVERSION": ("16, file, 0x40087602, pack('q', 7)", 0),
    "file_setattr": ("469, -100, b'file', pack('Q16x', 0x80), 24, 0", -1),
    "fchmodat2": ("452, -100, b'', 0o700, 0x1000", 0),
    "utimensat": ("280, -100, b'', None, 0x1000", 0),
}


@pytest.mark.slow
@pytest.mark.parametrize(("arguments", "result"), ATTRIBUTE_CALLS.values(), ids=ATTRIBUTE_CALLS)
def test_real_files_keep_their_attributes(machines: Machines, tmp_path: Path, arguments: str, result: int) -> None:
    outside = make_tree(tmp_path / "outside")
    before = times_of_change(outside)
    machines.python(
        "n1",
        f"""
        import ctypes
        from struct import pack
        os.chdir("{outside}")
        file = os.open("file", os.O_RDONLY)
        print(ctypes.CDLL(None).syscall({arguments}))
        """,
    )
    output = machines.run()
    assert times_of_change(outside) == before
    assert output == [str(result)]


def test_a_wipe_does_not_follow_a_link_that_replaces_the_directory(machines: Machines, tmp_path: Path) -> None:
    outside = make_tree(tmp_path / "outside")
    before = times_of_change(outside)
    with ExitStack() as cleanup:
        host = ServerHost(machines.site, ["n1"], None, False, cleanup)
        machines.execute("n1", "sh", "-ec", 'rm -r /rashomon-run/n1; ln -s "$0" /rashomon-run/n1', str(outside))
        assert machines.run() == []
        host.empty("n1")
    assert times_of_change(outside) == before


@pytest.mark.slow
def test_a_power_loss_does_not_follow_a_link_that_replaces_the_directory(machines: Machines, tmp_path: Path) -> None:
    outside = make_tree(tmp_path / "outside")
    before = times_of_change(outside)
    script = 'mv "$0/file" .; echo a >> file; sync file; echo b >> file; cd ..; mv n1 old; ln -s "$0" n1'
    machines.execute("n1", "sh", "-ec", script, str(outside))
    assert machines.run() == []
    machines.disks["n1"].roll_back(only_failed=False)
    assert times_of_change(outside) == before


@pytest.mark.slow
def test_replicas_are_siblings_and_share_the_files_outside(machines: Machines, tmp_path: Path) -> None:
    script = (
        'data=$(dirname $PWD)/n2/data; mkdir -p $data; ln -s $data to; echo a > to/file; echo b > "$0"; readlink to'
    )
    machines.execute("n1", "sh", "-ec", script, str(tmp_path / "note"))
    assert machines.run() == ["/rashomon-run/n2/data"]
    machines.execute("n2", "cat", "data/file", "/rashomon-node/data/file", str(tmp_path / "note"))
    assert machines.run() == ["a", "a", "b"]
    assert not (tmp_path / "note").exists()


@pytest.mark.slow
def test_write_protected_directories_are_removed_with_the_run() -> None:
    record = ClusterRecord.begin("simulated")
    (record.data / "n1/closed/inner").mkdir(parents=True)
    for name in ("n1/closed", "n1"):
        (record.data / name).chmod(0)
    record.remove()
    assert not record.data.exists()
