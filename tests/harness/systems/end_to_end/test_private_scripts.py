"""The scripts and the client class of a description share private files, and change none of their user's."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.by_name import make_system
from tests.harness.systems.end_to_end.test_embedded import CLIENT, describe
from tests.support.ordinary_user import as_ordinary_user
from tests.support.trial import Trial
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize("is_root", [True, False], ids=["as started", "without root"])
def test_a_run_changes_no_real_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_root: bool) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    project = tmp_path / "project"
    project.mkdir()
    scripts = {
        name: f"echo {name} >> $HERE/notes; touch ~/{name}" for name in ("setup", "prepare", "assemble", "recover")
    }
    system = describe(
        project,
        CLIENT + "        self.directory.with_name('notes.bak').unlink(missing_ok=True)\n",
        run="rm -f $HERE/values/mine; exec sleep infinity",
        ready="grep -x setup $HERE/notes && grep -x mine $HERE/notes && test -e ~/prepare -a ! -e $HERE/values/mine",
        **scripts,
    )
    for name in ("notes", "notes.bak", "values/mine"):
        (project / name).write_text("mine\n")
    before = contents(project)
    script = {
        "inject": "mv $HERE/notes $HERE/moved",
        "verify": "test -e $HERE/moved",
        "heal": "mv $HERE/moved $HERE/notes",
    }
    campaign = {
        "systems": system,
        "replicas": 1,
        "duration_seconds": 2,
        "minimum_operations": 3,
        "clients": {"concurrency": 2, "rate_per_second": 30},
        "faults": {"script": {**script, "at_seconds": [0.5], "for_seconds": 0.2}},
    }
    trial = Trial(tmp_path)
    trial.prefix = [] if is_root else as_ordinary_user(tmp_path)
    with trial.start(json.dumps(campaign)) as process:
        output, _ = process.communicate(timeout=100)
    assert process.returncode == 0, output
    assert contents(project) == before
    assert not any((tmp_path / name).exists() for name in scripts)


def test_a_cluster_finds_nothing_of_an_earlier_one(tmp_path: Path) -> None:
    system = describe(tmp_path, setup="mkdir $HERE/data")
    for _ in range(2):
        with make_cluster("local", 1, make_system(system)) as cluster:
            cluster.begin_run("run", seed=0)
    assert not (tmp_path / "data").exists()


def test_a_restart_finds_a_program_that_the_user_has_replaced(tmp_path: Path) -> None:
    (tmp_path / "server").write_text("echo first build; exec sleep infinity")
    with make_cluster("local", 1, make_system(describe(tmp_path, run="exec sh $HERE/server"))) as cluster:
        wait_for(lambda: "first build" in cluster.host.end_of_log("n1"))
        (tmp_path / "new").write_text("echo second build; exec sleep infinity")
        (tmp_path / "new").replace(tmp_path / "server")
        cluster.kill("n1")
        cluster.restart("n1")
        wait_for(lambda: "build" in cluster.host.end_of_log("n1"))
        assert cluster.host.end_of_log("n1") == "second build"


def test_a_path_that_cannot_be_private_is_explained(tmp_path: Path) -> None:
    system = make_system(describe(tmp_path, prepare="mkdir /rashomon-test-data"))
    with pytest.raises(ClusterError, match="cannot be made private"), make_cluster("local", 1, system) as cluster:
        cluster.begin_run("run", seed=0)
