"""Members join, leave and are replaced while real replicas work."""

from __future__ import annotations

import shutil
import threading
from pathlib import Path
from typing import Any

import pytest

from rashomon.checking.history.events import read_history
from rashomon.checking.history.faults import find_injections
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

CAMPAIGN = """
cluster: {cluster}
systems: {system}
replicas: {replicas}
duration_seconds: 6
minimum_operations: 20
clients: {{rate_per_second: 100}}
faults:  # a run for each: on a slow machine a change isn't undone yet at any time that is planned for the next one
  - leave: {{at_seconds: [1], for_seconds: 2}}
  - replace: {{at_seconds: [1], for_seconds: 3}}
  - join: {{at_seconds: [1], for_seconds: 2}}
"""
PRIMARY_BACKUP = "{primary-backup: {failure_timeout_seconds: 30}}"  # it promises nothing if a stall looks like a death


def check(directory: Path, system: str, replicas: str = "{server: 3, spare: 2}", cluster: str = "local") -> None:
    """Run a campaign in which members change, and check that each change took effect and was undone."""
    (directory / "members.yaml").write_text(CAMPAIGN.format(system=system, replicas=replicas, cluster=cluster))
    for fault, case in zip(("leave", "replace", "join"), load_campaign(directory / "members.yaml"), strict=True):
        results: dict[str, Any] = run(case, directory / fault, NoProgress(), threading.Event()).as_json()
        assert results["verdict"] == "valid", results["checks"]
        (change,) = find_injections(read_history(directory / fault / "history.jsonl"))
        assert change.fault == fault
        assert (change.proof, change.healing) == ("verified", "verified"), change


@pytest.mark.long
def test_members_of_processes(tmp_path: Path) -> None:
    check(tmp_path, PRIMARY_BACKUP)


@pytest.mark.long
@pytest.mark.docker
def test_members_of_containers(tmp_path: Path) -> None:
    check(tmp_path, PRIMARY_BACKUP, cluster="docker")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("etcd"), reason="needs etcd: `sudo scripts/install-systems etcd`")
@pytest.mark.parametrize("replicas", ["{server: 3, spare: 1}"])
def test_members_of_etcd(tmp_path: Path, replicas: str) -> None:
    require_networks()
    check(tmp_path, "etcd", replicas)
