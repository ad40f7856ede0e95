"""Tests how a user's Compose file is rewritten for a run. No Docker engine is needed."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.compose_project import separate_project
from rashomon.harness.sources import files_of_system
from tests.support.snapshots import message_matches

FILE = """
name: shop
services:
  db1:
    build: .
    hostname: one
    container_name: my-db
    ports: ["5432:5432"]
    sysctls: {net.core.somaxconn: 1024, kernel.shmmax: 1}
    networks: {inner: {aliases: [db]}}
    volumes: ["data:/data:rw", "DIRECTORY/state:/state:rw", "DIRECTORY/code:/code:ro", "/srv:/srv:rw", "/cache"]
    restart: always
  sidecar: {image: proxy, network_mode: "service:db1"}
  web:
    image: web
    ports: [{published: 80, target: 80}]
    volumes: [{type: bind, source: DIRECTORY/state, target: /seen}, {type: volume, source: data, target: /data}]
volumes: {data: {name: precious}}
networks: {inner: {external: true, name: production, driver: bridge}}
"""


def project(directory: Path, **replicas: str) -> tuple[dict[str, Any], list[Any]]:
    config = yaml.safe_load(FILE.replace("DIRECTORY", str(directory)))
    return separate_project(
        config, directory / "docker-compose.yml", replicas, lambda replica: {"entrypoint": ["hold", replica]}
    )


def test_a_replica_has_its_network_in_a_service_of_its_own(tmp_path: Path) -> None:
    services = project(tmp_path, n1="db1")[0]["services"]
    assert services["db1-network"] == {
        "entrypoint": ["hold", "n1"],
        "image": "shop-db1",
        "hostname": "one",
        "networks": {"inner": {"aliases": ["db", "db1", "my-db", "n1"]}},
        "sysctls": {"net.core.somaxconn": 1024, "net.ipv4.conf.all.rp_filter": "1"},
    }
    assert services["db1"]["network_mode"] == services["sidecar"]["network_mode"] == "service:db1-network"
    assert services["db1"]["sysctls"] == {"kernel.shmmax": 1}
    assert services["db1"]["restart"] == "always"
    assert not {"networks", "hostname", "container_name", "ports"} & set(services["db1"])


@pytest.mark.parametrize(
    "option",
    [
        {"hostname": "one"},
        {"links": ["cache:store"]},
        {"dns": ["127.0.0.11"]},
        {"extra_hosts": ["nowhere:127.0.0.1"]},
        {"mac_address": "02:42:ac:00:00:01"},
        {"expose": ["8000"]},
    ],
    ids=str,
)
def test_network_settings_move_to_the_network_service(option: Any) -> None:
    """The list is `validateNetContainerMode` of Docker; published ports, which belong to it too, are left out."""
    services = {"db": {"image": "db", "ports": ["80:80"], **option}, "cache": {"image": "cache"}}
    made = separate_project({"services": services}, Path("/f/c.yml"), {"n1": "db"}, lambda replica: {})[0]["services"]
    assert option.items() <= made["db-network"].items()
    assert not {*option, "ports"} & {*made["db"]}


def test_other_services_reach_a_replica_by_the_names_they_use(tmp_path: Path) -> None:
    services = {
        "db": {"image": "db", "container_name": "my-db"},
        "web": {"image": "web", "links": ["db", "db:store", "cache:fast"]},
        "cache": {"image": "cache", "network_mode": "container:my-db", "pid": "container:my-db", "ipc": "host"},
    }
    made = separate_project({"services": services}, tmp_path / "c.yml", {"n1": "db"}, lambda replica: {})[0]["services"]
    assert made["web"]["links"] == ["db-network:db", "db-network:store", "cache:fast"]
    modes = {"network_mode": "service:db-network", "pid": "service:db", "ipc": "host"}
    assert modes.items() <= made["cache"].items()


def test_running_containers_are_left_alone(tmp_path: Path) -> None:
    made, seeds = project(tmp_path, n1="db1")
    assert "ports" not in made["services"]["web"]
    assert made["networks"] == {"inner": {"driver": "bridge"}}
    assert made["volumes"] == {"data": {}, "copy-0": {}}
    directories = [f"{tmp_path}/code:/code:ro", "/srv:/srv:rw", "/cache"]
    assert made["services"]["db1"]["volumes"] == ["data:/data:rw", "copy-0:/state", *directories]
    assert made["services"]["web"]["volumes"][0] == "copy-0:/seen"
    assert seeds == [("db1", "/state", tmp_path / "state"), ("web", "/seen", tmp_path / "state")]
    assert not seeds[0].belongs_to("db1", seeds)
    assert seeds[0].belongs_to("db1", seeds[:1])


@pytest.mark.parametrize(
    ("service", "sentence"),
    [
        ("db2", snapshot("has no service db2: it has db1, sidecar, web")),
        ("sidecar", snapshot("so faults cannot affect the network of n1")),
    ],
)
def test_a_service_that_cannot_be_a_replica_is_rejected(tmp_path: Path, service: str, sentence: str) -> None:
    with pytest.raises(ClusterError, check=message_matches(sentence)):
        project(tmp_path, n1=service)


def test_the_compose_file_belongs_to_the_files_of_the_system(tmp_path: Path) -> None:
    names = "system.yaml", "client.py", "docker-compose.yml"
    for name in names:
        (tmp_path / name).touch()
    (tmp_path / names[0]).write_text("client: client.py:Client\ncompose: docker-compose.yml\n")
    assert files_of_system(tmp_path / names[0]) == [tmp_path / name for name in names]
