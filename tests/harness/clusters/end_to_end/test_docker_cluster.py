"""Tests the `docker` cluster kind, which runs the containers of the project's Compose file."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import requests
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError, Condition, Link, Mode, NetworkError
from rashomon.faults.toxiproxy import wait_for_server
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.detached import commands as standing
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.engine import LABEL, Container, Engine
from rashomon.harness.clusters.hosts.docker.layout import API_PORT, CONTROL_PORT, TOXIPROXY, listen_port
from rashomon.harness.clusters.kinds import containers as docker_cluster
from rashomon.harness.clusters.records import records
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from tests.support.cluster_contract import ClusterContract, begin_run, operate
from tests.support.snapshots import message_contains
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.docker]

PROJECT = "rashomon-test"
BREAK_THEN_WAIT = """
import sys
from rashomon.faults.cluster import Condition, Link, Mode
from rashomon.harness.clusters.kinds import containers
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
with containers(3, BuiltinReplicas("primary-backup")) as cluster:
    cluster.begin_run("broken", seed=1)
    cluster.pause("n2")
    cluster.kill("n3")
    cluster.network.apply({Link("n1", "n2"): Condition(Mode.DROP), Link("client", "n1"): Condition(Mode.DROP)})
    print("broken", flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module", autouse=True)
def nothing_is_left(private_state_directory: None) -> Iterator[None]:
    assert not containers(), "a cluster is up: take it down with `rashomon down` first"
    yield
    left = containers()
    if left:
        standing.down("docker")
    assert not left, "a test left containers"


@pytest.fixture(scope="class")
def cluster() -> Iterator[RealCluster]:
    with docker_cluster(3, BuiltinReplicas("primary-backup")) as cluster:
        yield cluster


@pytest.fixture
def already_up() -> Iterator[dict[str, Container]]:
    """Three replicas that a person brought up."""
    compose.up(PROJECT, ["toxiproxy", "n1", "n2", "n3"], {})
    try:
        yield containers()
    finally:
        compose.down(PROJECT)


@pytest.fixture
def all_up() -> Iterator[dict[str, Container]]:
    compose.up(PROJECT, [], {})
    try:
        yield containers()
    finally:
        compose.down(PROJECT)


@pytest.fixture
def killed_harness() -> str:
    """Return the output of a harness that injected faults into its cluster and was then killed."""
    with subprocess.Popen(
        [sys.executable, "-c", BREAK_THEN_WAIT],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as harness:
        assert harness.stdout
        assert harness.stderr
        line = harness.stdout.readline()
        harness.kill()
        assert line == "broken\n", harness.stderr.read()
    return str(harness.pid)


def containers() -> dict[str, Container]:
    with Engine() as engine:
        return engine.containers()


def all_healthy() -> bool:
    return {(container.state, container.health) for container in containers().values()} == {("up", "healthy")}


def api_responds() -> bool:
    """Return whether the proxy server's API can be reached from this machine: by its port, or in the containers' network."""
    proxies = containers()[TOXIPROXY]
    for host, port in (("127.0.0.1", proxies.ports[API_PORT]), (next(iter(proxies.addresses.values())), 8474)):
        with contextlib.suppress(NetworkError):
            wait_for_server(host, port, timeout_seconds=0.5)
            return True
    return False


def kv(method: str, replica: str, value: int | None = None) -> Any:
    """Read or write the key `x` through the proxy of the replica's client link."""
    with requests.Session() as session:
        session.trust_env = False
        url = f"http://127.0.0.1:{listen_port(Link('client', replica))}/kv/x"
        return session.request(method, url, json=value, timeout=30).json()


def inspect(kind: str, name: str) -> dict[str, Any]:
    inspection = subprocess.run(["docker", kind, "inspect", name], capture_output=True, timeout=30, check=True)
    found: dict[str, Any] = json.loads(inspection.stdout)[0]
    return found


class TestDockerCluster(ClusterContract):
    def end_from_outside(self, cluster: Any, replica: str) -> None:
        subprocess.run(["docker", "kill", containers()[replica].id], capture_output=True, timeout=30, check=True)

    def test_replicas_have_no_privileges_and_are_published_here_only(self, cluster: RealCluster) -> None:
        found = containers()
        assert set(found) == {"n1", "n2", "n3", TOXIPROXY}
        for container in found.values():
            inspection = inspect("container", container.id)
            assert inspection["HostConfig"]["ReadonlyRootfs"] is True
            assert inspection["HostConfig"]["CapDrop"] == ["ALL"]
            assert inspection["HostConfig"]["SecurityOpt"] == ["no-new-privileges:true"]
            published = [
                binding for bindings in inspection["HostConfig"]["PortBindings"].values() for binding in bindings
            ]
            assert published
            assert {binding["HostIp"] for binding in published} == {"127.0.0.1"}
        shell = ["docker", "exec", found["n1"].id, "sh", "-c"]
        user_id = subprocess.run([*shell, "id -u"], capture_output=True, text=True, timeout=30, check=True)
        assert int(user_id.stdout) == 10001
        for place in ("/app/x", "/x"):
            assert subprocess.run([*shell, f"touch {place}"], capture_output=True, timeout=30, check=False).returncode
        capabilities = subprocess.run(
            [*shell, "grep CapEff /proc/self/status"], capture_output=True, text=True, check=True
        )
        assert int(capabilities.stdout.split()[1], 16) == 0

    def test_another_command_may_not_use_it_meanwhile(self, cluster: RealCluster) -> None:
        with (
            pytest.raises(ClusterError, check=message_contains(snapshot("another rashomon command is using"))),
            docker_cluster(3, BuiltinReplicas("primary-backup")),
        ):
            pass
        with pytest.raises(ClusterError, check=message_contains(snapshot("another rashomon command is using"))):
            standing.down("docker")
        assert cluster.state("n1") == "up"


@pytest.mark.long
def test_a_cluster_that_was_not_up_is_taken_down_again() -> None:
    with docker_cluster(1, BuiltinReplicas("primary-backup")) as cluster:
        run = begin_run(cluster)
        assert operate(cluster, run, "write", 1).type == "ok"
        project = containers()["n1"].project
        volumes = [mount["Name"] for mount in inspect("container", containers()["n1"].id)["Mounts"] if "Name" in mount]
        assert volumes
    assert containers() == {}
    for kind, name in [("network", f"{project}_default"), ("volume", volumes[0])]:
        assert subprocess.run(["docker", kind, "inspect", name], capture_output=True, check=False).returncode != 0
    assert list(records()) == []


@pytest.mark.long
def test_a_cluster_that_was_up_stays_up_healed_and_healthy(already_up: dict[str, Container]) -> None:
    assert not api_responds()
    wait_for(all_healthy)
    assert kv("GET", "n3") is None
    with Engine() as engine:
        engine.call("kill", already_up["n3"])
        engine.execute(already_up[TOXIPROXY], "/toxiproxy-cli", "delete", "client-to-n3")
    with docker_cluster(2, BuiltinReplicas("primary-backup")) as cluster:
        begin_run(cluster)
        cluster.kill("n1")
        cluster.pause("n2")
        cluster.network.apply({Link("client", "n2"): Condition(Mode.REFUSE)})
        assert api_responds()
    now = containers()
    assert not api_responds(), "a web page could use it, if it is that of a real Toxiproxy"
    assert {part: container.id for part, container in now.items()} == {
        part: container.id for part, container in already_up.items()
    }
    wait_for(all_healthy)
    assert "multi-paxos" in standing.describe("docker")[0]
    assert kv("GET", "n2") is None
    assert kv("PUT", "n3", 6) == kv("GET", "n1") == 6


@pytest.mark.long
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_run_does_not_erase_values_that_the_user_wrote(already_up: dict[str, Container], is_stopped: bool) -> None:
    wait_for(all_healthy)
    assert kv("PUT", "n3", 5) == 5
    with Engine() as engine:
        for container in already_up.values() if is_stopped else ():
            engine.call("kill", container)
    with (
        pytest.raises(ClusterError, check=message_contains(snapshot("a run would erase them"))),
        docker_cluster(1, BuiltinReplicas("primary-backup")),
    ):
        pass
    wait_for(all_healthy)
    assert kv("GET", "n2") == 5


@pytest.mark.long
def test_replicas_that_were_missing_are_added_and_removed_again(already_up: dict[str, Container]) -> None:
    with docker_cluster(4, BuiltinReplicas("primary-backup")) as cluster:
        begin_run(cluster)
        assert set(containers()) == {*already_up, "n4"}
    assert set(containers()) == set(already_up)


@pytest.mark.long
def test_the_next_command_takes_down_the_cluster_of_a_killed_harness(killed_harness: str) -> None:
    assert containers()["n2"].state == "paused"
    sentences = clean_up()
    assert sentences == [f"cleaned up after a run that was killed (process {killed_harness}): took its containers down"]
    assert containers() == {}


@pytest.mark.long
def test_the_next_command_repairs_the_cluster_of_a_killed_harness(
    already_up: dict[str, Container], killed_harness: str
) -> None:
    sentences = clean_up()
    assert len(sentences) == 1
    assert "running again" in sentences[0]
    assert all_healthy()
    assert {container.id for container in containers().values()} == {container.id for container in already_up.values()}
    assert clean_up() == []
    with docker_cluster(3, BuiltinReplicas("primary-backup")) as cluster:
        assert cluster.ping(Link("client", "n1"), 3).outcome == "ok"
        assert cluster.ping(Link("n1", "n2"), 3).outcome == "ok"


@pytest.mark.long
def test_a_cluster_is_left_running_until_it_is_taken_down() -> None:
    lines = standing.up("docker", 2, "primary-backup")
    assert lines[0].startswith("n1  http://127.0.0.1:28001")
    assert any("/kv/x" in line for line in lines)
    assert clean_up() == []
    with pytest.raises(ClusterError, match="already up"):
        standing.up("docker", 2, "primary-backup")
    wait_for(all_healthy)
    assert standing.down("docker") == [snapshot("removed 3 containers, their network and volumes")]
    assert containers() == {}
    assert standing.down("docker") == [snapshot("no docker cluster is up")]


@pytest.mark.long
def test_two_projects_at_once_are_reported(already_up: dict[str, Container]) -> None:
    image = inspect("container", already_up["n1"].id)["Image"]
    labels = ["--label", f"{LABEL}=n1", "--label", "com.docker.compose.project=another"]
    made = subprocess.run(["docker", "create", *labels, image], capture_output=True, text=True, check=True)
    try:
        with (
            pytest.raises(
                ClusterError, check=message_contains(snapshot("from this compose file, another and rashomon-test"))
            ),
            docker_cluster(1, BuiltinReplicas("primary-backup")),
        ):
            pass
    finally:
        subprocess.run(["docker", "rm", "-f", "-v", made.stdout.strip()], capture_output=True, check=True)


@pytest.mark.long
def test_the_compose_file_is_a_cluster_that_serves(all_up: dict[str, Container]) -> None:
    def send_request(replica: str, method: str = "GET", value: str | None = None) -> requests.Response | None:
        with contextlib.suppress(requests.ConnectionError):  # it is starting
            port = all_up[replica].ports[CONTROL_PORT]
            return requests.request(method, f"http://127.0.0.1:{port}/kv/x", data=value, timeout=20)
        return None

    def read(replica: str) -> object:
        """Return the first value that the replica serves. Until a new leader is settled, any request can fail."""
        return wait_for(lambda: send_request(replica), 120).json()

    wait_for(lambda: send_request("n1", "PUT", "5"), 120)
    with Engine() as engine:
        engine.call("kill", all_up["n1"])
    assert [read(replica) for replica in ("n2", "n3", "n4", "n5")] == [5, 5, 5, 5]
