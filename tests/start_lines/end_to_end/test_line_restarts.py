"""Start lines restart as their owner would restart them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from rashomon.faults.claims import ReplicaClaim
from rashomon.faults.cluster import ClusterError
from rashomon.faults.context import ReplicaController
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external_loader import load_external_system
from tests.support.start_lines import write_store
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.one_setup]

FIRST = "rm -rf one && mkdir one && sleep 0.5 && ./store 8001 one"
SECOND = "test ! -e broken && : < /dev/tcp/127.0.0.1/8001 && ./store 8002 two"


@pytest.fixture(scope="module")
def running_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    require_networks()
    project = tmp_path_factory.mktemp("project")
    write_store(project)
    (project / "third.sh").write_text('test -e keep || rm -rf "$1"\nexec ./store 8003 "$1"\n')
    start = [
        "touch keep",
        {"run": FIRST, "ports": [8001]},
        "sleep 0.1",
        {"run": SECOND, "ports": [8002]},
        {"run": "sh third.sh three", "ports": [8003]},
        {"run": "echo /key value >> one/log", "files_of": "n1"},
    ]
    http = {"port": [8001, 8002, 8003], "operations": {"role": {"request": "GET /peer"}}}
    description: Path = project / "store.yaml"
    description.write_text(json.dumps({"start": start, "http": http}))
    with make_cluster("local", 3, load_external_system(str(description))) as cluster:
        cluster.begin_run("first", seed=1)
        yield cluster


@pytest.fixture
def cluster(running_cluster: RealCluster) -> Iterator[RealCluster]:
    yield running_cluster
    for replica in ("n1", "n2"):
        running_cluster.restart(replica)
        running_cluster.status(replica)


def output_of(cluster: RealCluster, replica: str, script: str) -> str:
    return cluster.scripts.run_on(replica, script, 30, is_interruptible=False).text.strip()


def test_lines_restart_in_their_order_and_without_their_cleanup(cluster: RealCluster) -> None:
    controller = ReplicaController(cluster)
    controller.apply(["n2", "n1"], lambda _: ReplicaClaim.DOWN)
    controller.apply(["n2", "n1"], lambda _: ReplicaClaim(0))
    assert (cluster.state("n1"), cluster.state("n2"), cluster.deaths()) == ("up", "up", [])
    assert output_of(cluster, "n1", "cat one/log") == "/key value"
    assert "the restarts of n1 skipped the clean-up in its line: `rm -rf one` and `mkdir one`" in cluster.host.notes()


def test_a_failed_restart_is_a_crash_only_if_the_earlier_lines_run(cluster: RealCluster) -> None:
    def doubts_after_restart() -> list[str | None]:
        with suppress(ClusterError):
            cluster.restart("n2")
        return [death.doubt for death in cluster.deaths()]

    cluster.kill("n1")
    cluster.kill("n2")
    assert doubts_after_restart() == [
        "it was restarted while n1 was not running, and its line may need the earlier lines"
    ]
    cluster.restart("n1")
    output_of(cluster, "n2", "touch broken")
    assert doubts_after_restart() == [None]
    output_of(cluster, "n2", "rm broken")


def test_a_script_that_would_erase_the_data_is_not_restarted(cluster: RealCluster) -> None:
    output_of(cluster, "n3", "rm keep; echo /key value >> three/log")
    cluster.kill("n3")
    with pytest.raises(ClusterError, match=r"`sh third\.sh three` erases three before it starts the server"):
        cluster.restart("n3")
    assert output_of(cluster, "n3", "cat three/log") == "/key value"
