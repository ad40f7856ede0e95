"""An embedded database, whose client works whether or not the replica's scripts have run."""

from __future__ import annotations

import json
import threading
from pathlib import Path

import pytest

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.kinds import processes_in_namespaces
from rashomon.harness.runs.client_check import ClientCheck
from rashomon.harness.systems.by_name import make_system
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

CLIENT = """
import json, os, pathlib, uuid

class Client:
    def connect(self, host, timeout):
        self.directory = pathlib.Path(__file__).with_name("values")

    def read(self, key):
        path = self.directory / key
        return json.loads(path.read_text()) if path.exists() else None

    def write(self, key, value):
        new = self.directory / uuid.uuid4().hex
        new.write_text(json.dumps(value))
        os.replace(new, self.directory / key)
"""


def describe(directory: Path, client: str = CLIENT, **keys: object) -> str:
    require_networks()
    (directory / "values").mkdir()
    (directory / "client.py").write_text(client)
    (directory / "files.yaml").write_text(
        json.dumps({"client": "client.py:Client", "run": "exec sleep infinity", **keys})
    )
    return str(directory / "files.yaml")


@pytest.mark.usefixtures("real_files")
def test_a_replica_is_ready_after_prepare_which_runs_again_only_after_a_wipe(tmp_path: Path) -> None:
    def prepared() -> list[str]:
        return sorted((tmp_path / "prepared").read_text().splitlines())

    system = describe(tmp_path, prepare="[ $ME = n1 ] || sleep 1; echo $ME $START >> $HERE/prepared")
    with processes_in_namespaces(2, make_system(system)) as cluster:
        cluster.begin_run("first", seed=0)
        assert prepared() == ["n1 1", "n2 1"]
        cluster.kill("n2")
        cluster.restart("n2")
        assert prepared() == ["n1 1", "n2 1"]
        cluster.wipe("n2")
        cluster.restart("n2")
        assert prepared() == ["n1 1", "n2 1", "n2 3"]


def test_a_prepare_that_never_ends_is_named(tmp_path: Path) -> None:
    system = describe(tmp_path, prepare="sleep 999", ready_seconds=0.5)
    with processes_in_namespaces(1, make_system(system)) as cluster:
        assert cluster.status("n1") is None
        with pytest.raises(ClusterError, match=r"`prepare` of n1 did not end within 0\.5 s"):
            cluster.begin_run("first", seed=0)


def test_a_correct_client_passes_its_check_without_a_note(tmp_path: Path) -> None:
    verdict = ClientCheck(tmp_path / "results", threading.Event()).check(describe(tmp_path))
    assert (verdict.exit_code, verdict.problem) == (0, "")
    assert "without a request" not in (verdict.directory / "results.json").read_text()


def test_a_client_that_drops_its_writes_fails_its_check(tmp_path: Path) -> None:
    system = describe(tmp_path, CLIENT.replace("os.replace(new, self.directory / key)", "new.unlink()"))
    assert ClientCheck(tmp_path / "results", threading.Event()).check(system).exit_code == 1
