"""The replicas of start lines share `localhost`, have separate networks, and change no real file."""

from __future__ import annotations

import json
import select
import shlex
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rashomon.faults.cluster import Condition, Link, Mode
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external_loader import load_external_system
from tests.support.ports import free_port
from tests.support.start_lines import files_of, write_store
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.one_setup]

PROBE = """
import socket, sys
kind, host, port = sys.argv[1:]
family = socket.AF_INET6 if ":" in host else socket.AF_INET
with socket.socket(family, socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM) as peer:
    peer.settimeout(1)
    try:
        peer.connect((host, int(port)))
        peer.send(bytes(65_000) if kind == "udp" else b"GET /peer HTTP/1.0\\r\\n\\r\\n")
        print(len(peer.recv(65_536)) if kind == "udp" else peer.makefile().readlines()[-1])
    except OSError as error:
        print(type(error).__name__)
"""
HAS_IPV6 = Path("/proc/net/if_inet6").exists()


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    project = tmp_path_factory.mktemp("a project, with: odd characters")
    write_store(project)
    (project / "data").mkdir()
    (project / "data/old").write_text("from the owner's last start")
    (project / "settings").write_text("original")
    return project


@pytest.fixture(scope="module")
def owners_server() -> Iterator[socket.socket]:
    """A server on the real localhost, with the port of n1."""
    with socket.create_server(("127.0.0.1", free_port())) as server:
        yield server


@pytest.fixture(scope="module")
def port(owners_server: socket.socket) -> int:
    return int(owners_server.getsockname()[1])


@pytest.fixture(scope="module")
def running_cluster(project: Path, port: int) -> Iterator[RealCluster]:
    require_networks()
    start = [
        "echo step >> from-step",
        {"run": "./store 8004 registry", "shared_ports": [8004]},
        {"run": f"./store {port} data/1", "ports": [port]},
        {"run": f"./store 8002 {shlex.quote(str(project.parent))}/node2 --daemon", "ports": [8002]},
        {"run": f"./store 8003 data/3 {'--ipv6' if HAS_IPV6 else ''}", "ports": [8003]},
    ]
    http = {"port": [port, 8002, 8003], "operations": {"role": {"request": "GET /peer"}}}
    (project / "store.yaml").write_text(json.dumps({"start": start, "data_paths": ["data"], "http": http}))
    with make_cluster("local", 3, load_external_system(str(project / "store.yaml"))) as cluster:
        cluster.begin_run("first", seed=1)
        yield cluster


@pytest.fixture
def cluster(running_cluster: RealCluster) -> Iterator[RealCluster]:
    yield running_cluster
    running_cluster.network.clear()
    for replica in running_cluster.replicas:
        running_cluster.restart(replica)


def output_of(cluster: RealCluster, replica: str, script: str, *arguments: str) -> str:
    return cluster.scripts.run_on(replica, script, 30, is_interruptible=False, command=arguments).text.strip()


def probe(cluster: RealCluster, replica: str, kind: str, host: str, port: int) -> str:
    return output_of(cluster, replica, '"$@"', sys.executable, "-ISc", PROBE, kind, host, str(port))


def test_a_port_leads_to_its_replica_and_not_to_the_owners_server(
    cluster: RealCluster, port: int, owners_server: socket.socket
) -> None:
    assert probe(cluster, "n2", "tcp", "localhost", port) == f"{port} sees 127.0.0.1"
    assert probe(cluster, "n1", "udp", "localhost", 8002) == "65000"
    assert select.select([owners_server], [], [], 0)[0] == []


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0", "n2", "n1", pytest.param(socket.gethostname(), id="machine")])
def test_every_name_of_a_replica_works(cluster: RealCluster, host: str) -> None:
    assert probe(cluster, "n1", "tcp", host, 8002) == "8002 sees 127.0.0.1"


def test_a_name_leads_only_to_its_own_replica(cluster: RealCluster) -> None:
    assert probe(cluster, "n1", "tcp", "n3", 8002) == "ConnectionRefusedError"


@pytest.mark.skipif(not HAS_IPV6, reason="needs IPv6")
@pytest.mark.parametrize("host", ["::1", "n3"])
def test_a_replica_can_listen_on_ipv6(cluster: RealCluster, host: str) -> None:
    assert probe(cluster, "n1", "tcp", host, 8003) == "8003 sees ::1"
    assert probe(cluster, "n1", "udp", host, 8003) == "65000"


@pytest.mark.parametrize("kind", ["tcp", "udp"])
def test_a_cut_link_affects_only_its_two_replicas(cluster: RealCluster, kind: str) -> None:
    cluster.network.apply({Link("n1", "n2"): Condition(Mode.DROP)})
    assert probe(cluster, "n1", kind, "localhost", 8002) == "TimeoutError"
    assert cluster.ping(Link("n1", "n2"), 0.2).outcome == "timeout"
    for replica in ("n2", "n3"):
        assert probe(cluster, replica, kind, "localhost", 8002) in ("8002 sees 127.0.0.1", "65000")


def test_no_fault_affects_a_shared_service(cluster: RealCluster) -> None:
    cluster.kill("n1")
    cluster.network.apply(dict.fromkeys(cluster.network.conditions(), Condition(Mode.DROP)))
    assert probe(cluster, "n2", "tcp", "localhost", 8004) == "8004 sees 127.0.0.1"
    assert output_of(cluster, "n2", "uname -n") == socket.gethostname()


def test_a_replica_reaches_itself_by_its_name(cluster: RealCluster) -> None:
    script = "import socket; s = socket.create_server(('n1', 0)); print(socket.create_connection(s.getsockname(), 9).send(b'a'))"
    assert output_of(cluster, "n1", '"$@"', sys.executable, "-ISc", script) == "1"


def test_a_link_can_refuse_connections(cluster: RealCluster) -> None:
    cluster.network.apply({Link("n1", "n2"): Condition(Mode.REFUSE)})
    assert probe(cluster, "n1", "tcp", "localhost", 8002) == "ConnectionRefusedError"


@pytest.mark.parametrize("kind", ["tcp", "udp"])
def test_a_dead_daemon_and_an_unused_port_refuse(cluster: RealCluster, kind: str) -> None:
    assert cluster.state("n2") == "up"
    cluster.kill("n2")
    for port in (8002, 8009):
        assert probe(cluster, "n1", kind, "localhost", port) == "ConnectionRefusedError"


def test_a_replica_cannot_take_the_port_of_another(cluster: RealCluster) -> None:
    assert "Address already in use" in output_of(cluster, "n1", "./store 8002 other")


def test_changes_are_private_and_survive_a_kill(cluster: RealCluster, project: Path) -> None:
    before = files_of(project)
    output_of(cluster, "n1", "echo changed > settings; chmod 0 store.yaml; rm from-step")
    cluster.kill("n1")
    assert output_of(cluster, "n1", "cat settings; ls data from-step 2>/dev/null").split() == ["changed", "data:", "1"]
    assert output_of(cluster, "n3", "ls data; cat from-step settings").split() == ["3", "step", "original"]
    assert files_of(project) == before
    assert not (project.parent / "node2").exists()


def test_a_restarted_replica_has_ids_that_its_earlier_start_never_had(cluster: RealCluster) -> None:
    old_id = int(output_of(cluster, "n1", "cat data/1/pid"))
    cluster.kill("n1")
    cluster.restart("n1")
    assert int(output_of(cluster, "n1", "cat data/1/pid")) > old_id + 2  # the threads of the old start follow its ID


def test_a_script_shares_the_locks_of_its_replica_even_across_a_restart(cluster: RealCluster) -> None:
    holder = "flock held sh -c 'touch is-held; until test -e release; do sleep 0.05; done'"
    attempt = "until test -e is-held; do sleep 0.05; done; flock -n held echo free || echo locked"
    with ThreadPoolExecutor(1) as pool:
        pool.submit(output_of, cluster, "n1", holder)
        before = output_of(cluster, "n1", attempt)
        cluster.kill("n1")
        cluster.restart("n1")
        after = output_of(cluster, "n1", f"{attempt}; touch release")
    assert (before, after) == ("locked", "locked")


def test_a_path_that_cannot_be_private_is_read_only(cluster: RealCluster) -> None:
    assert output_of(cluster, "n1", "test -w / || echo read-only") == "read-only"


def test_a_wipe_and_a_new_run_begin_with_the_files_of_the_steps(cluster: RealCluster) -> None:
    output_of(cluster, "n3", "touch data/3/new")
    assert cluster.wipe("n3").bytes_before > 0
    assert output_of(cluster, "n3", "cat from-step; test -e data || echo empty").split() == ["step", "empty"]
    output_of(cluster, "n1", "touch data/1/new")
    cluster.begin_run("second", seed=2)
    assert output_of(cluster, "n1", "cat from-step; ls data/1").split() == ["step", "log", "pid"]
