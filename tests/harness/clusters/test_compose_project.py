"""Tests how a user's Compose file is rewritten for a run. No Docker engine is needed."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.compose_project import copy_mounted_files, separate_project
from rashomon.harness.clusters.hosts.docker.holder import network_holder
from rashomon.harness.clusters.hosts.docker.start_steps import inline_files, reject_unsupported_keys
from rashomon.harness.sources import files_of_system
from rashomon.harness.systems.compose.file import ComposeFile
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
    volumes: ["data:/data:rw", "DIRECTORY/state:/state:rw", "DIRECTORY/code:/code:ro", "/var/log:/logs:rw", "/cache"]
    restart: always
  sidecar: {image: proxy, network_mode: "service:db1"}
  web:
    image: web
    ports: [{published: 80, target: 80}]
    volumes: [{type: bind, source: DIRECTORY/state, target: /seen}, {type: volume, source: data, target: /data}]
volumes: {data: {name: precious, driver: local, driver_opts: {o: bind, type: none, device: /srv}}}
networks: {inner: {external: true, name: production, driver: bridge}}
"""


def separate(config: dict[str, Any], directory: Path, replica: str) -> tuple[dict[str, Any], list[Any]]:
    file = ComposeFile(directory / "docker-compose.yml", config, [replica], {})
    file.check_replicas()
    instances = list(file.instances(file.replica_count).values())
    return separate_project(file, instances, lambda name: {"entrypoint": ["hold", name]})


def project(directory: Path, n1: str) -> tuple[dict[str, Any], list[Any]]:
    return separate(yaml.safe_load(FILE.replace("DIRECTORY", str(directory))), directory, n1)


def test_each_instance_of_a_service_becomes_a_service(tmp_path: Path) -> None:
    api = {"build": ".", "deploy": {"replicas": 2, "resources": {}}, "depends_on": ["db"], "profiles": ["app"]}
    backup = {"image": "backup", "volumes_from": ["api:ro"], "logging": {"driver": "none"}}
    services = {"api": api, "db": {"image": "db"}, "backup": backup, "debug": {"image": "debug", "profiles": ["debug"]}}
    made = separate({"name": "shop", "services": services}, tmp_path, "api")[0]["services"]
    assert {name for name in made if not name.endswith("-network")} == {"api-1", "api-2", "db", "backup"}
    assert made["api-2"] == snapshot(
        {
            "deploy": {"resources": {}},
            "image": "rashomon-build-shop-api-latest",
            "volumes": [],
            "sysctls": {},
            "network_mode": "service:api-2-network",
        }
    )
    assert made["api-2-network"]["networks"] == {"default": {"aliases": ["api", "api-2", "n2"]}}
    assert made["backup"]["volumes_from"] == ["api-1:ro"]
    assert "logging" not in made["backup"]


@pytest.mark.slow
def test_a_replica_has_its_network_in_a_service_of_its_own(tmp_path: Path) -> None:
    services = project(tmp_path, n1="db1")[0]["services"]
    assert services["db1-network"] == {
        "entrypoint": ["hold", "n1"],
        "hostname": "one",
        "networks": {"inner": {"aliases": ["db", "db1", "my-db", "n1"]}},
        "sysctls": {"net.core.somaxconn": 1024, "net.ipv4.conf.all.rp_filter": "1"},
    }
    assert services["db1"]["network_mode"] == services["sidecar"]["network_mode"] == "service:db1-network"
    assert services["db1"]["sysctls"] == {"kernel.shmmax": 1}
    assert not {"networks", "hostname", "container_name", "ports", "restart"} & set(services["db1"])


@pytest.mark.parametrize(
    "option",
    [
        {"hostname": "one"},
        {"external_links": ["cache:store"]},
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
    made = separate({"services": services}, Path("/f"), "db")[0]["services"]
    assert option.items() <= made["db-network"].items()
    assert not {*option, "ports"} & {*made["db"]}


def test_other_services_reach_a_replica_by_the_names_they_use(tmp_path: Path) -> None:
    services = {
        "db": {"image": "db", "container_name": "my-db"},
        "web": {"image": "web", "links": ["db", "db:store", "cache:fast"]},
        "cache": {"image": "cache", "network_mode": "container:my-db", "pid": "container:my-db", "ipc": "host"},
    }
    made = separate({"services": services}, tmp_path, "db")[0]["services"]
    assert made["web-network"]["links"] == ["db-network:db", "db-network:store", "cache:fast"]
    modes = {"network_mode": "service:db-network", "pid": "service:db", "ipc": "host"}
    assert modes.items() <= made["cache"].items()


def test_running_containers_are_left_alone(tmp_path: Path) -> None:
    (tmp_path / "code").mkdir()
    made, seeds = project(tmp_path, n1="db1")
    assert "ports" not in made["services"]["web"]
    assert made["networks"] == {"inner": {"driver": "bridge"}}
    assert made["volumes"] == {"data": {}, "copy-0": {}}
    directories = [f"{tmp_path}/code:/code:ro", "/var/log:/logs:rw", "/cache"]
    assert made["services"]["db1"]["volumes"] == ["data:/data:rw", "copy-0:/state", *directories]
    assert made["services"]["web"]["volumes"][0] == "copy-0:/seen"
    assert seeds == [("db1", "/state", tmp_path / "state"), ("web", "/seen", tmp_path / "state")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "sentence"),
    [
        ("db2", snapshot("has no service db2: it has db1, sidecar, web")),
        ("sidecar", snapshot("so faults cannot affect its network")),
    ],
)
def test_a_service_that_cannot_be_a_replica_is_rejected(tmp_path: Path, service: str, sentence: str) -> None:
    with pytest.raises(ClusterError, check=message_matches(sentence)):
        project(tmp_path, n1=service)


def test_a_writable_file_is_mounted_as_a_copy(tmp_path: Path) -> None:
    mine, copied = tmp_path / "project" / "app.db", Path(f"{tmp_path}/copies{tmp_path}/project/app.db")
    mine.parent.mkdir()
    mine.write_text("mine")
    service = {"volumes": [f"{mine}:/a:rw", f"{mine}:/b:ro", {"type": "bind", "source": str(mine), "target": "/c"}]}
    copy_mounted_files(
        service, ComposeFile(mine.with_name("compose.yml"), {"services": {}}, [], {}), tmp_path / "copies"
    )
    as_mapping = {"type": "bind", "source": str(copied), "target": "/c"}
    assert service["volumes"] == [f"{copied}:/a:rw", f"{mine}:/b:ro", as_mapping]
    assert copied.read_text() == "mine"


def test_data_outside_the_project_is_copied_but_parts_of_the_machine_are_not(tmp_path: Path) -> None:
    kept = [
        "/var/run/docker.sock:/sock",
        "/:/host",
        "/tmp:/tmp",
        "/sys/fs/cgroup:/cgroup",
        f"{tmp_path}/shared/keys:/keys",
    ]
    config = {"services": {"db": {"image": "db", "volumes": ["/srv/postgres:/data", *kept]}}}
    file = ComposeFile(tmp_path / "project" / "compose.yml", config, ["db"], {"SHARED": f"{tmp_path}/shared"})
    made, seeds = separate_project(file, list(file.instances(1).values()), lambda name: {})
    assert made["services"]["db"]["volumes"] == ["copy-0:/data", *kept]
    assert seeds == [("db", "/data", Path("/srv/postgres"))]


def test_the_volumes_of_a_foreign_container_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(ClusterError, match="outside the test"):
        separate({"services": {"db": {"image": "db", "volumes_from": ["container:precious:rw"]}}}, tmp_path, "db")


def test_the_compose_file_belongs_to_the_files_of_the_system(tmp_path: Path) -> None:
    names = "system.yaml", "client.py", "docker-compose.yml"
    for name in names:
        (tmp_path / name).touch()
    (tmp_path / names[0]).write_text("client: client.py:Client\ncompose: docker-compose.yml\n")
    assert files_of_system(tmp_path / names[0]) == [tmp_path / name for name in names]


@pytest.mark.parametrize(
    ("keys", "name"),
    [
        ({"pre_start": [{"command": ["migrate"]}]}, "pre_start"),
        ({"provider": {"type": "cloud"}}, "provider"),
        ({"models": {"small": None}}, "models"),
        ({"use_api_socket": True}, "use_api_socket"),
        ({"networks": {"default": {"ipv6_address": "fd00::2"}}}, "ipv6_address"),
        ({"external_links": ["elsewhere:db"]}, "external_links"),
    ],
)
def test_a_key_without_effect_is_rejected_by_name_if_its_service_starts(keys: Any, name: str) -> None:
    def check(other: Any) -> None:
        services = {"api": {"image": "api", "external_links": ["api:self"]}, "other": other}
        reject_unsupported_keys(ComposeFile(Path("/f/compose.yml"), {"services": services}, ["api"], {}))

    check(keys | {"profiles": ["debug"]})
    with pytest.raises(ClusterError, match=f"other has `{name}` in /f/compose.yml"):
        check(keys)


@pytest.mark.parametrize(
    ("service", "message"),
    [
        ({"secrets": ["unset"]}, "`secrets: unset` of api needs the variable UNSET"),
        ({"configs": ["text"], "read_only": True}, "`configs: text` of api cannot be written"),
        ({"configs": [{"source": "text", "uid": "app"}]}, "must be numbers"),
    ],
)
def test_an_inline_file_that_cannot_be_written_is_rejected(service: Any, message: str) -> None:
    config = {"services": {}, "configs": {"text": {"content": "a"}}, "secrets": {"unset": {"environment": "UNSET"}}}
    with pytest.raises(ClusterError, match=message):
        inline_files("api", service, ComposeFile(Path("/f/compose.yml"), config, [], {}))


def test_a_holder_finds_a_python_below_a_symbolic_link(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (real := tmp_path / "python-3.13.1").mkdir()
    (link := tmp_path / "python-3.13").symlink_to(real)
    monkeypatch.setattr(sys, "base_prefix", str(link))
    assert f"{real}:{real}:ro" in network_holder(tmp_path, "empty", "n1")["volumes"]
