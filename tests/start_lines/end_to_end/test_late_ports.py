"""Replicas that open their ports one after the other."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.start_files.discovery import discover
from rashomon.init.start_files.procfile import read_start_lines
from tests.support.start_lines import write_store
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

HTTP = {
    "port": 8001,
    "operations": {
        "read": {"request": "GET /{key}", "result": ""},
        "write": {"request": "PUT /{key}", "body": "{value}"},
    },
}


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_networks()
    write_store(tmp_path)
    monkeypatch.chdir(tmp_path)


def with_second_port(first: int, wait: str, second: int) -> str:
    return f"./store {first} d{first} & {wait}; ./store {second} d{second}"


def until_open(port: int) -> str:
    return f"until {connect(port)}; do sleep 0.1; done 2> /dev/null"


def connect(port: int) -> str:
    return f"(: < /dev/tcp/127.0.0.1/{port})"


def ports_after_start(*lines: Any, **keys: Any) -> list[list[int]]:
    path = Path("store.yaml").resolve()
    path.write_text(yaml.safe_dump({"start": lines, "http": HTTP, **keys}))
    system = load_external_system(str(path))
    with make_cluster("local", system.replicas, system) as cluster:
        return [cluster.host.listening_ports(replica) for replica in cluster.replicas]


def test_the_next_line_waits_for_all_ports() -> None:
    first = {"run": with_second_port(8001, "sleep 0.5", 9001), "ports": [8001, 9001]}
    second = {"run": f"{connect(9001)} && ./store 8002 two", "ports": [8002]}
    assert ports_after_start(first, second) == [[8001, 9001], [8002]]


def test_only_the_clients_wait_for_a_late_port(caplog: pytest.LogCaptureFixture) -> None:
    first = {"run": with_second_port(8001, f"{until_open(8002)}; sleep 0.5", 9001), "ports": [8001, 9001]}
    second = {"run": "./store 8002 two", "ports": [8002]}
    assert ports_after_start(first | {"late_ports": [9001]}, second) == [[8001, 9001], [8002]]
    assert "late_ports" not in caplog.text


def test_a_port_that_never_opens_is_named_but_no_error(caplog: pytest.LogCaptureFixture) -> None:
    assert ports_after_start({"run": "./store 8001 one", "ports": [8001, 9001]}, ready_seconds=4) == [[8001]]
    assert "add `late_ports: [9001]`" in caplog.text


def test_a_trial_waits_for_the_port_of_the_examples_and_its_counterparts() -> None:
    lines = [with_second_port(6001, "sleep 3", 8001), with_second_port(6002, "sleep 6", 8002)]
    Path("start.txt").write_text("".join(f"({line})\n" for line in lines))
    found = discover(Path("start.txt"), read_start_lines(Path("start.txt")), Path.cwd(), client_port=8001)
    assert [(line.ports, line.late_ports) for line in found.lines] == [([6001, 8001], [8001]), ([6002, 8002], [])]
