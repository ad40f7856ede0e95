"""The parts of interception that need no Docker engine. `end_to_end/test_container_faults.py` uses real containers."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from rashomon.common.errors import BadInput
from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.clusters.hosts.docker.compose_project import name_volumes
from rashomon.harness.clusters.interception import project
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.interception import BY_HAND, Interception, interceptions_of

CLOCKS, DISK_CALLS, SYNCS, FILES = Interception.CLOCKS, Interception.DISK_CALLS, Interception.SYNCS, Interception.FILES
IMAGE = {"Entrypoint": ["start", "$1"], "Cmd": ["serve"]}


def case_with(directory: Path, faults: list[Any]) -> RunSpec:
    services = {"api": {"image": "api", "scale": 2}, "db": {"image": "db"}, "cache": {"image": "cache"}}
    operations = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
    description = {"compose": "compose.yml", "replicas": ["api"], "http": {"port": 80, "operations": operations}}
    (directory / "compose.yml").write_text(json.dumps({"services": services}))
    (directory / "shop.yaml").write_text(json.dumps(description))
    campaign = {"systems": "shop.yaml", "workloads": {"register": {"cas": 0}}, "faults": {"all": faults}}
    return parse_campaign(campaign, directory / "campaign.yaml")[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        (["kill", "restart", "partition"], {}),
        ([{"kill": {"target": "db", "power": True}}, {"kill": {"target": "cache"}}], {"db": DISK_CALLS | SYNCS}),
        ([{"clock": {"target": "n2"}}, "disk-full"], {"n1": DISK_CALLS, "n2": CLOCKS | DISK_CALLS}),
        ([{"corrupt": {"target": "all of api"}}], {"n1": FILES, "n2": FILES}),
        ([{"sync-fails": {"target": "service db"}}], {"db": DISK_CALLS | SYNCS}),
        ([{"clock": {"trigger": {"log": "ready"}}}], dict.fromkeys(["n1", "n2", "db", "cache"], CLOCKS)),
    ],
)
def test_only_the_services_that_a_fault_can_hit_are_intercepted(
    tmp_path: Path, faults: list[Any], expected: dict[str, Interception]
) -> None:
    case = case_with(tmp_path, faults)
    services = make_system(case.system.name).services(case.replicas)
    assert interceptions_of(case, services) == expected
    by_hand = interceptions_of(case.model_copy(update={"interactive": True}), services)
    assert by_hand == dict.fromkeys(["n1", "n2", "db", "cache"], BY_HAND) | {
        name: need | CLOCKS for name, need in expected.items()
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "sentence"),
    [
        ({"kill": {"trigger": {"file": "*.log"}}}, "files in containers can't be watched"),
        ("upgrade", "name the new image"),
        ({"upgrade": {"to": {"version": 2}}}, "name the new image"),
        ({"upgrade": {"to": {"image": "--help"}}}, "name the new image"),
    ],
)
def test_a_fault_that_cannot_work_is_rejected(tmp_path: Path, fault: Any, sentence: str) -> None:
    with pytest.raises(BadInput, match=sentence):
        case_with(tmp_path, [fault])


@pytest.mark.parametrize(
    ("service", "command"),
    [
        ({}, ["start", "$$1", "serve"]),
        ({"command": "sh -c 'echo $$A'"}, ["start", "$$1", "sh", "-c", "echo $$A"]),
        ({"entrypoint": ["other"]}, ["other"]),
        ({"entrypoint": "other --flag", "command": ["--port", 80]}, ["other", "--flag", "--port", "80"]),
        ({"entrypoint": []}, ["serve"]),
        ({"entrypoint": [""], "command": "other"}, ["other"]),
        ({"entrypoint": None, "command": None}, ["start", "$$1", "serve"]),
    ],
)
def test_the_launcher_runs_what_docker_would_run(service: dict[str, Any], command: list[str]) -> None:
    assert project.command_of(service, IMAGE) == command


def test_a_service_that_must_be_pid_1_is_not_intercepted() -> None:
    assert "must be PID 1" in str(project.why_not_interceptable({}, {}, {"Entrypoint": ["/init"]}))
    assert "network_mode" in str(project.why_not_interceptable({}, None, IMAGE))


def test_anonymous_volumes_get_names() -> None:
    kept = ["data:/data/:rw", {"type": "tmpfs", "target": "/run"}, "/etc/mine:/etc/app:ro"]
    service = {"volumes": [*kept, "/first", {"type": "volume", "target": "/second"}], "tmpfs": "/cache:size=1m"}
    volumes: dict[str, Any] = {}
    name_volumes("db", service, {"Volumes": dict.fromkeys(["/data", "/run", "/cache", "/first", "/third"])}, volumes)
    targets = ["/first", "/second", "/third"]
    named: list = [f"{name}:{target}" for name, target in zip(volumes, targets, strict=True)]
    named[1] = {
        "type": "volume",
        "source": list(volumes)[1],
        "target": "/second",
    }  # it keeps options such as `read_only`
    assert service["volumes"] == [*kept, *named]


@pytest.mark.slow
def test_the_interceptor_needs_only_the_standard_library(tmp_path: Path) -> None:
    (tmp_path / "rashomon").symlink_to(PACKAGE_DIRECTORY)
    modules = "rashomon.harness.clusters.interception.interceptor, rashomon.harness.call_server.server"
    subprocess.run([sys.executable, "-ESc", f"import {modules}"], cwd=tmp_path, check=True)
