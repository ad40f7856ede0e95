"""Which exits of a container count as crashes. The containers are imitated, so no Docker engine is needed."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from rashomon.faults.cluster import Link, ReplicaState
from rashomon.harness.clusters import supervisor as module
from rashomon.harness.clusters.hosts.host import Host
from rashomon.harness.clusters.replicas import ReplicaSet
from rashomon.harness.clusters.supervisor import Supervisor
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.compose.file import ComposeFile
from rashomon.harness.systems.system import Place, System
from tests.support.waiting import wait_for

FILE = """
services:
  api: {scale: 2, restart: always, depends_on: [db]}
  db: {depends_on: [disk]}
  disk: {}
  cache: {}
  mail: {}
"""
USED_LINKS = {Link("n1", "cache"), Link("n1", "n2"), Link("mail", "n1")}


class Containers(Host):
    instances = ComposeFile(Path("compose.yaml"), yaml.safe_load(FILE), ["api"], {}).instances(2)

    def __init__(self) -> None:
        self.starts: list[str] = []
        self.exit_codes: dict[str, int] = dict.fromkeys(self.instances, 0)

    def start(self, place: Place, system: System) -> None:
        self.starts.append(place.replica)
        del self.exit_codes[place.replica]

    def kill(self, replica: str) -> None:
        self.exit_codes[replica] = 137

    def state(self, replica: str) -> ReplicaState:
        return "down" if replica in self.exit_codes else "up"

    def exit_code(self, replica: str) -> int | None:
        return self.exit_codes.get(replica)

    def sync_files(self) -> None:
        pass

    def stopped(self) -> list[str]:
        return list(self.exit_codes)

    def container(self, name: str) -> Any:
        return SimpleNamespace(exit_code=self.exit_code(name), uptime_seconds=1.0)


class Project:
    def __init__(self) -> None:
        self.host = Containers()
        self.replicas = ReplicaSet(self.host, make_system("raft"), ("n1", "n2"))
        self.supervisor = Supervisor(self.replicas, self.host, lambda: USED_LINKS)
        self.supervisor.start({name: Place(name, name, 0, 0) for name in self.host.instances}, threading.Event())
        self.supervisor.begin_run()

    def exit_is_a_crash(self) -> bool:
        """Let n1 exit, and wait until its restart policy has restarted it."""
        self.host.exit_codes["n1"] = 1
        wait_for(lambda: self.host.state("n1") == "up")
        (death,) = self.replicas.deaths()
        return not (death.by_fault or death.doubt)


@pytest.fixture
def project(monkeypatch: pytest.MonkeyPatch) -> Iterator[Project]:
    monkeypatch.setattr(module, "_POLL_SECONDS", 0.001)
    monkeypatch.setattr(module, "_FIRST_DELAY_SECONDS", 0.0)
    project = Project()
    yield project
    project.supervisor.stop()


def test_dependencies_start_first(project: Project) -> None:
    assert project.host.starts.index("disk") < project.host.starts.index("db") < project.host.starts.index("n1")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "is_crash"), [("db", False), ("disk", False), ("cache", False), ("mail", True), ("n2", True)]
)
def test_only_a_fault_of_a_dependency_explains_an_exit(project: Project, target: str, is_crash: bool) -> None:
    project.replicas.kill(target)
    assert project.exit_is_a_crash() is is_crash
    assert project.host.state(target) == "down"


@pytest.mark.slow
@pytest.mark.parametrize(("link", "is_crash"), [("n1 db", False), ("n2 db", True), ("client n1", True)])
def test_only_a_fault_on_the_way_to_a_dependency_explains_an_exit(project: Project, link: str, is_crash: bool) -> None:
    project.supervisor.fault_injected(1, link.split()[1:], [Link(*link.split())])
    assert project.exit_is_a_crash() is is_crash


def test_a_healed_fault_explains_an_exit_only_briefly(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "AFTERMATH_SECONDS", 3600.0)
    project.supervisor.fault_injected(1, ["db"], [])
    project.supervisor.fault_healed(1)
    assert not project.exit_is_a_crash()
    monkeypatch.setattr(module, "AFTERMATH_SECONDS", 0.0)
    assert project.exit_is_a_crash()
