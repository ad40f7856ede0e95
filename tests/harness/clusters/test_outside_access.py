"""Tests the networks, mounts and images through which a Compose project could change something of the user."""

from __future__ import annotations

import socket
from contextlib import chdir

import pytest
from inline_snapshot import snapshot
from pydantic import ValidationError

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.outside_access import check_outside_access
from rashomon.harness.systems.compose.file import ComposeFile
from rashomon.harness.systems.description import Description
from tests.harness.clusters.test_compose_project import separate


def file_of(directory, **keys):
    return ComposeFile(directory / "compose.yml", {"services": {"api": {"image": "api", **keys}}}, [], {})


def make_socket(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    with socket.socket(socket.AF_UNIX) as listener, chdir(path.parent):  # the whole path may be too long
        listener.bind(path.name)


def assert_needs_entry(file, entry):
    with pytest.raises(ClusterError) as error:
        check_outside_access(file, ["other"])
    assert f"add `outside_hosts: [{entry}]`" in str(error.value)
    assert [access.service for access in check_outside_access(file, [entry])] == ["api"]


@pytest.mark.parametrize(
    ("keys", "entry"),
    [
        ({"network_mode": "host"}, "localhost"),
        ({"network_mode": "container:my-db"}, "my-db"),
        ({"volumes": ["/var/run/postgresql:/var/run/postgresql:ro"]}, "/var/run/postgresql"),
    ],
)
def test_a_way_to_the_servers_of_this_machine_needs_an_entry(tmp_path, keys, entry):
    assert_needs_entry(file_of(tmp_path, **keys), entry)


@pytest.mark.parametrize(
    ("path", "mount"),
    [
        ("a/server", "a/server:/a:rw"),
        ("a/server", "a:/a:ro"),
        ("a/tmp/.s.PGSQL.5432", "a:/a:ro"),
        ("a/tmp/sockets/redis_6379.sock", "a:/a:ro"),
    ],
)
def test_a_mounted_socket_needs_an_entry(tmp_path, path, mount):
    make_socket(tmp_path / path)
    assert_needs_entry(file_of(tmp_path, volumes=[f"{tmp_path}/{mount}"]), f"{tmp_path}/{mount.partition(':')[0]}")


@pytest.mark.slow
def test_a_copied_directory_and_sockets_without_data_need_no_entry(tmp_path):
    for path in ("copied/redis.sock", "code/.git/monitor", "agent.1"):
        make_socket(tmp_path / path)
    mounts = [f"{tmp_path}/{mount}" for mount in ("copied:/a:rw", "code:/c:ro", "agent.1:/d:rw")]
    others = ["/run/media/ann/uploads:/e:rw", "data:/f:rw", "/anonymous", "/etc/ssl:/g:ro"]
    assert check_outside_access(file_of(tmp_path, volumes=[*mounts, *others], devices=["/dev/fuse"]), []) == []


def assert_changes_original(file, entry):
    with pytest.raises(ClusterError) as error:
        check_outside_access(file, ["other"])
    assert f"add `outside_hosts: [{entry}]`" in str(error.value)
    keys = {"client": "client.py:Client", "compose": "compose.yml", "replicas": ["api"], "outside_hosts": [entry]}
    check_outside_access(file, Description.model_validate(keys).outside_hosts)


@pytest.mark.parametrize(
    ("keys", "entry"),
    [
        ({"volumes": ["/var/log/shop:/d:rw"]}, "/var/log/shop"),
        ({"volumes": ["/etc/shop.conf:/shop.conf:z"]}, "/etc/shop.conf"),
        ({"volumes": [{"type": "bind", "source": "/usr/local/var/mysql", "target": "/e"}]}, "/usr/local/var/mysql"),
        ({"devices": ["/dev/sdb1:/dev/data:rwm"]}, "/dev/sdb1"),
        ({"devices": [{"source": "/dev/nvme1n1", "target": "/dev/data"}]}, "/dev/nvme1n1"),
    ],
)
def test_a_writable_original_needs_an_entry(tmp_path, keys, entry):
    assert_changes_original(file_of(tmp_path, **keys), entry)


def test_the_home_directory_needs_an_entry(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    assert_changes_original(file_of(tmp_path / "shop", volumes=[f"{tmp_path}:/home:rw"]), str(tmp_path))


@pytest.mark.parametrize("source", ["home/.docker/run/docker.sock", "home/.docker", "home", "link"])
def test_the_socket_of_the_engine_needs_an_entry_even_if_it_is_read_only(tmp_path, source):
    make_socket(tmp_path / "home/.docker/run/docker.sock")
    (tmp_path / "link").symlink_to("home/.docker/run/docker.sock")
    assert_changes_original(file_of(tmp_path, volumes=[f"{tmp_path}/{source}:/s:ro"]), f"{tmp_path}/{source}")


def test_the_time_zone_is_mounted_read_only(tmp_path):
    file = file_of(tmp_path, volumes=["/etc/localtime:/etc/localtime:rw"])
    assert check_outside_access(file, []) == []
    assert separate(file.config, tmp_path, "api")[0]["services"]["api"]["volumes"] == [
        "/etc/localtime:/etc/localtime:ro"
    ]


def test_jobs_and_services_in_the_default_network_get_a_holder(tmp_path):
    services = {
        "api": {"image": "api", "depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
        "migrate": {"image": "api"},
        "old": {"image": "old", "network_mode": "bridge"},
        "offline": {"image": "old", "network_mode": "none"},
    }
    made = separate({"services": services}, tmp_path, "api")[0]["services"]
    assert {name: service.get("network_mode") for name, service in made.items()} == snapshot(
        {
            "api": "service:api-network",
            "api-network": None,
            "migrate": "service:migrate-network",
            "migrate-network": None,
            "old": "service:old-network",
            "old-network": "bridge",
            "offline": "none",
        }
    )


def test_a_build_replaces_no_image_of_the_user(tmp_path):
    services = {
        "api": {"build": {"context": ".", "tags": ["shop:stable"]}, "image": "ann/shop"},
        "worker": {"image": "ann/shop:latest"},
        "db": {"image": "postgres", "pull_policy": "always"},
    }
    made = separate({"services": services}, tmp_path, "api")[0]["services"]
    assert made["api"]["image"] == made["worker"]["image"] == "rashomon-build-ann-shop-latest"
    assert made["api"]["build"] == {"context": "."}
    assert (made["db"]["image"], made["db"].get("pull_policy")) == ("postgres", None)


def test_similar_images_keep_different_names(tmp_path):
    services = {"api": {"build": ".", "image": "shop/api"}, "worker": {"build": ".", "image": "shop-api"}}
    made = separate({"services": services}, tmp_path, "api")[0]["services"]
    assert made["api"]["image"] != made["worker"]["image"]


def test_a_stage_is_not_an_image(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM python AS base\nFROM base\nCOPY --from=base /a /a\n")
    (tmp_path / "compose.yml").write_text("services: {api: {build: .}, base: {build: base, image: base}}")
    services = {"api": {"build": "."}, "base": {"build": "base", "image": "base"}}
    assert check_outside_access(ComposeFile(tmp_path / "compose.yml", {"services": services}, [], {}), []) == []


def test_a_missing_directory_is_replaced_by_an_empty_volume(tmp_path):
    long_form = {"type": "bind", "source": f"{tmp_path}/keys", "target": "/keys", "read_only": True}
    file = file_of(tmp_path, volumes=[f"{tmp_path}/certs:/certs:ro", long_form, f"{tmp_path}:/all:ro"])
    project = separate(file.config, tmp_path, "api")[0]
    (empty,) = project["volumes"]
    expected = [f"{empty}:/certs:ro,nocopy", f"{empty}:/keys:ro,nocopy", f"{tmp_path}:/all:ro"]
    assert project["services"]["api"]["volumes"] == expected


@pytest.mark.parametrize(
    "keys",
    [
        {"privileged": True},
        {"post_start": [{"command": "true", "privileged": True}]},
        {"device_cgroup_rules": ["b 8:* rmw"]},
    ],
)
def test_access_to_all_disks_needs_an_entry(tmp_path, keys):
    assert_changes_original(file_of(tmp_path, **keys), "/dev")
    assert check_outside_access(file_of(tmp_path, privileged=False, device_cgroup_rules=["c 1:3 mr"]), []) == []


@pytest.mark.parametrize("dockerfile", ["FROM shop-base\n", "FROM python\nCOPY --from=shop-base /a /a\n"])
def test_an_image_that_another_service_uses_needs_an_entry(tmp_path, dockerfile):
    (tmp_path / "Dockerfile").write_text(dockerfile)
    (tmp_path / "compose.yml").write_text("services: {api: {build: .}, base: {build: base, image: shop-base}}")
    services = {"api": {"build": "."}, "base": {"build": "base", "image": "shop-base"}}
    file = ComposeFile(tmp_path / "compose.yml", {"services": services}, [], {})
    assert_changes_original(file, "image:shop-base:latest")


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"run": "serve", "outside_hosts": ["db"]}, "only a Compose project"),
        ({"compose": "compose.yml", "replicas": ["api"], "outside_hosts": ["redis://db"]}, "each entry must be a host"),
    ],
)
def test_an_entry_without_effect_is_rejected(keys, problem):
    with pytest.raises(ValidationError, match=problem):
        Description.model_validate({"client": "client.py:Client", **keys})
