"""The commands for the built-in cluster leave a user's Compose project alone, even if it has the same name."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.detached import commands as detached
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.clusters.records import records

pytestmark = [pytest.mark.long, pytest.mark.docker]

PROJECT = "rashomon-test-foreign"
DATA = (["db"], {f"{PROJECT}_shared", f"{PROJECT}-records"})


def contents():
    with Engine() as engine:
        return sorted(engine.services(PROJECT)), engine.private_volumes(PROJECT)


@pytest.fixture
def users_file(tmp_path, monkeypatch):
    """A project with a stopped container and two volumes, which has the name of the built-in cluster's project."""
    monkeypatch.setattr(compose, "PROJECT", PROJECT)
    monkeypatch.chdir(tmp_path)
    file = Path(compose.FILE).absolute()
    with Engine() as engine:
        service = {"image": engine.empty_image(), "command": ["nothing"], "volumes": ["shared:/a", "records:/b"]}
        volumes = {"shared": {}, "records": {"name": f"{PROJECT}-records"}}
        file.write_text(yaml.safe_dump({"services": {"db": service}, "volumes": volumes}))
        try:
            compose.run_compose(file, PROJECT, ["up", "--no-start"], {}, 120)
            yield file
        finally:
            engine.remove_project(PROJECT)


def test_an_installed_package_keeps_the_project_of_the_current_directory(users_file, tmp_path, monkeypatch):
    monkeypatch.setattr(compose, "PACKAGE_DIRECTORY", tmp_path / "site-packages/rashomon")
    assert detached.down("docker") == ["no docker cluster is up"]
    with pytest.raises(ClusterError, match="cannot find Rashomon's own"):
        detached.up("docker", 3, "raft")
    assert (contents(), list(records())) == (DATA, [])


def test_a_project_with_other_containers_is_neither_joined_nor_removed(users_file):
    for command in (lambda: detached.up("docker", 3, "raft"), lambda: compose.down(PROJECT)):
        with pytest.raises(ClusterError, match=r"not Rashomon's \(db\)"):
            command()
    assert (contents(), list(records())) == (DATA, [])


def test_the_volumes_of_a_stopped_project_outlive_a_cluster_of_the_same_name(users_file):
    compose.run_compose(users_file, PROJECT, ["down"], {}, 120)
    compose.up(PROJECT, ["toxiproxy", "n1"], {})
    assert detached.down("docker") == ["removed 2 containers, their network and volumes"]
    assert contents() == ([], DATA[1])
