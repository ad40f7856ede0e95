"""Tests the files and error messages of the `docker` cluster kind. No Docker engine is needed."""

from __future__ import annotations

import gc
import json
import re
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.faults.cluster import CLIENT, ClusterError, Link
from rashomon.faults.probing import expect_failure
from rashomon.faults.toxiproxy import populate_body
from rashomon.harness.clusters.cluster import replica_names
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.kinds import containers
from rashomon.harness.systems.builtin_replicas import BuiltinReplicas
from rashomon.harness.systems.compose.command import compose_error
from rashomon.node import __main__ as replica_main
from tests.support import ROOT
from tests.support.snapshots import message_contains, wording

docker_engine = pytest.importorskip("rashomon.harness.clusters.hosts.docker.engine")
container_host = pytest.importorskip("rashomon.harness.clusters.hosts.containers")
compose_services = pytest.importorskip("rashomon.harness.clusters.hosts.compose_services")
network = pytest.importorskip("rashomon.harness.clusters.networks.proxies_in_container")

SERVICES: dict[str, dict[str, Any]] = yaml.safe_load((ROOT / "docker-compose.yml").read_text("utf-8"))["services"]
NAME = re.compile(r"[A-Za-z0-9-]+")


@pytest.fixture(autouse=True)
def private_state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.mark.filterwarnings("ignore:unclosed <socket:ResourceWarning")
def test_a_missing_engine_gives_a_short_error_and_nothing_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "unix:///nowhere/docker.sock")
    for _ in range(2):  # the second finds no lock and no record of the first
        with pytest.raises(
            ClusterError, check=message_contains(snapshot("Docker engine does not respond; start it"))
        ) as caught:
            containers(3, BuiltinReplicas("primary-backup")).__enter__()
        assert "\n" not in str(caught.value)
    del caught
    gc.collect()  # the SDK leaves its sockets to the garbage collector, whose warnings are to be this test's own affair


def test_more_replicas_than_the_file_has_are_rejected() -> None:
    with pytest.raises(ClusterError, check=message_contains(snapshot("has 9 replicas, not 10"))):
        containers(10, BuiltinReplicas("primary-backup"))


def test_the_compose_file_is_found_from_any_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert compose.compose_file() == compose.compose_file(["toxiproxy", "n5"]) == ROOT / "docker-compose.yml"
    assert compose.compose_file(["n1", "n6"]) == ROOT / "docker-compose.nine.yml"


@pytest.mark.parametrize(
    "text",
    [
        "services: {db: {image: postgres}}",
        "services: {n1: {labels: [rashomon.part=n2]}}",
        "services: {n1: {labels: {rashomon.part: n1}}, db: {image: postgres}}",
        "{include: [db.yml], services: {n1: {labels: {rashomon.part: n1}}}}",
        "services: {}",
        "services: [",
        "",
    ],
)
@pytest.mark.parametrize("package", ["rashomon", "site-packages/rashomon"])
def test_the_compose_file_of_another_project_is_never_used(tmp_path, monkeypatch, text, package) -> None:
    monkeypatch.setattr(compose, "PACKAGE_DIRECTORY", tmp_path / package)
    monkeypatch.chdir(tmp_path)
    Path(compose.FILE).write_text(text)
    with pytest.raises(ClusterError, match="cannot find Rashomon's own"):
        compose.down(compose.PROJECT)


def test_an_installed_package_uses_the_compose_file_of_a_clone(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(compose, "PACKAGE_DIRECTORY", tmp_path / "rashomon")
    monkeypatch.chdir(ROOT)
    assert compose.compose_file() == ROOT / compose.FILE


def test_the_large_file_differs_only_in_its_replicas() -> None:
    def parts(name: str, count: int) -> str:
        """Return the file with as many replicas as it should have taken out."""
        names = [f"n{number}" for number in range(1, count + 1)]
        text = (ROOT / name).read_text("utf-8").partition("x-peers:")[2].replace(".nine.json", ".json")
        text = text.replace(",".join(names), "ALL").replace(", ".join(names), "ALL")
        for number in range(5, count + 1):
            text = text.replace(f'      - "127.0.0.1:{28000 + number}:{28000 + number}"\n', "")
            text = text.replace(f"n{number}", "LAST").replace(f"{28010 + number}", "PORT")
        first, *last = text.split("  LAST:")
        assert len(last) == count - 4
        assert len(set(last)) == 1
        return first + last[0]

    assert parts("docker-compose.yml", 5) == parts("docker-compose.nine.yml", 9)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "count"), [(compose.FILE, 5), (compose.LARGE_FILE, 9)])
def test_every_link_has_a_proxy_from_the_start_and_the_replicas_use_it(name: str, count: int) -> None:
    services = yaml.safe_load((ROOT / name).read_text("utf-8"))["services"]
    replicas = replica_names(count)
    source, target, _ = services["toxiproxy"]["volumes"][0].split(":")
    assert f"--config={target}" in services["toxiproxy"]["command"]
    proxies = network.proxy_addresses(replicas)
    assert json.loads((ROOT / source).read_text("utf-8")) == populate_body(proxies)
    for replica in replicas:
        from_image = ["--port", "8000", "--control-port", "8001", "--data", "/data"]
        options = replica_main._parser().parse_args([*from_image, *services[replica]["command"]])
        assert (options.id, options.serve) == (replica, replicas)
        for peer in set(replicas) - {replica}:
            port = network.listen_port(Link(replica, peer))
            assert replica_main._peer_url(options, peer) == f"http://toxiproxy:{port}"


def test_only_the_first_replica_builds_the_image_and_no_replica_pulls_it() -> None:
    first, *others = (service for name, service in SERVICES.items() if name != "toxiproxy")
    assert "build" in first
    assert not any("build" in service for service in others)
    assert {(service["image"], service["pull_policy"]) for service in (first, *others)} == {(first["image"], "never")}


def test_every_port_is_published_on_this_machine_only_and_below_the_ephemeral_ones() -> None:
    ports = [port for service in SERVICES.values() for port in service["ports"]]
    assert len(ports) == len(set(ports)) == 11
    for port in ports:
        host, outside, _ = port.split(":")
        assert host == "127.0.0.1"
        assert 28000 <= int(outside) < 32768


def test_every_container_is_confined() -> None:
    assert set(SERVICES) == {"toxiproxy", "n1", "n2", "n3", "n4", "n5"}
    for name, service in SERVICES.items():
        assert service["read_only"] is True
        assert service["cap_drop"] == ["ALL"]
        assert service["security_opt"] == ["no-new-privileges:true"]
        assert service["restart"] == "no"
        assert service["mem_limit"] and service["pids_limit"]
        assert service["healthcheck"]["test"]
        assert service["labels"] == {docker_engine.LABEL: name}


@pytest.mark.slow
def test_the_image_installs_what_the_project_depends_on_and_no_more() -> None:
    def names(lines: list[str]) -> set[str]:
        return {found.group().lower() for line in lines if not line.startswith("#") and (found := NAME.match(line))}

    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    image = (ROOT / "node" / "requirements.txt").read_text("utf-8").splitlines()
    assert names(image) <= names(project["dependencies"])
    assert {line for line in image if not line.startswith("#")} <= set(project["dependencies"])
    replica = "".join(path.read_text("utf-8") for path in (ROOT / "node").rglob("*.py"))
    for name in names(image):
        assert re.search(rf"^ *(from|import) {name}\b", replica, re.MULTILINE), f"no replica imports {name}"


@pytest.mark.parametrize(
    "complaint",
    [
        "Error starting userland proxy: listen tcp4 127.0.0.1:28001: bind: address already in use",
        "Error response from daemon: Bind for 127.0.0.1:28001 failed: port is already allocated",
        "Error response from daemon: failed to bind host port 127.0.0.1:28001/tcp: address already in use",
    ],
)
def test_a_port_that_is_taken_is_named(complaint: str) -> None:
    printed = (
        f"Creating n1 ... done\nERROR: for toxiproxy  {complaint}\nEncountered errors while bringing up the project.\n"
    )
    assert wording(compose._with_advice(compose_error(printed))).startswith(
        snapshot("the port 127.0.0.1:28001 is in use: ")
    )


def proxy_container(status: str, *checks: tuple[int, str], running: bool = True) -> Any:
    """Return the proxy's container as `docker inspect` shows it, with the exit code and output of its health checks."""
    health = {"Status": status, "Log": [{"ExitCode": code, "Output": output} for code, output in checks]}
    return docker_engine._parse_container(
        {
            "Id": "0123456789abcdef",
            "Config": {"Labels": {docker_engine.LABEL: "toxiproxy"}, "Env": []},
            "HostConfig": {"PortBindings": {}},
            "NetworkSettings": {"Networks": {}},
            "State": {
                "StartedAt": "",
                "Running": running,
                "Paused": False,
                "ExitCode": 0 if running else 2,
                "Health": health,
            },
        }
    )


@pytest.mark.parametrize(
    "container",
    [
        proxy_container("starting"),
        proxy_container("starting", (1, "connection refused")),
        proxy_container("unhealthy", (1, "connection refused"), (-1, "Health check exceeded timeout (30s)")),
    ],
)
def test_a_late_health_check_is_blamed_on_the_machine(container: Any) -> None:
    (note,) = container_host.explain_health([container])
    assert snapshot("this machine is slow (load average ") in wording(note)
    assert "toxiproxy" in note


@pytest.mark.parametrize(
    ("container", "reason"),
    [
        (proxy_container("unhealthy", (-1, "exceeded timeout"), (1, "proxy not found\n")), "(proxy not found)"),
        (proxy_container("unhealthy", running=False), "code 2"),
    ],
)
def test_a_failed_health_check_is_blamed_on_the_container(container: Any, reason: str) -> None:
    with pytest.raises(ClusterError, match="docker logs 0123456789ab`") as caught:
        container_host.explain_health([container])
    assert reason in str(caught.value)


@pytest.mark.slow
def test_the_workflow_tests_with_the_image_of_the_compose_file() -> None:
    workflow = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_text("utf-8"))
    image = workflow["jobs"]["test"]["env"]["TOXIPROXY_IMAGE"]
    assert SERVICES["toxiproxy"]["image"] == f"${{TOXIPROXY_IMAGE:-{image}}}"
    assert f"real_toxiproxy={image}\n" in (ROOT / "scripts" / "build-images").read_text("utf-8")


@pytest.mark.parametrize(
    ("direct_ping", "met"),
    [
        (ConnectionRefusedError(), {"refused"}),
        (TimeoutError(), {"refused", "closed"}),
        (OSError("No route to host"), {"refused", "closed"}),
        (None, {"closed"}),
    ],
)
def test_a_closed_client_link_counts_as_refused_if_the_container_is_unreachable(
    direct_ping: Exception | None, met: set[str]
) -> None:
    host = Mock(
        **{"inspect.return_value.addresses": {"bridge": "container"}, "container.return_value.ports": {28001: 1}}
    )
    system = Mock(**{"ping.side_effect": [ConnectionResetError(), direct_ping]})
    ping = network.ProxiesInContainer(host).ping(Link(CLIENT, "n1"), 1.0, system, None)
    assert {outcome for outcome in ("refused", "closed", "timeout") if expect_failure(outcome).meets(ping)} == met


def test_replicas_without_a_token_generate_one_for_their_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert SERVICES["n1"]["environment"] == {
        "RASHOMON_TOKEN": "${RASHOMON_TOKEN:-}",
        "RASHOMON_TOKEN_FILE": "/shared/token",
    }
    monkeypatch.setenv("RASHOMON_TOKEN", "")
    tokens = []
    for cluster in ("first", "second"):
        monkeypatch.setenv("RASHOMON_TOKEN_FILE", str(tmp_path / cluster))
        with ThreadPoolExecutor(5) as replicas:
            (token,) = set(replicas.map(lambda _: replica_main._token(), range(5)))
        tokens.append(token)
    assert tokens[0] != tokens[1] and len(tokens[0]) == 32
