"""A stall after the healing is a violation only if nothing but the system can explain it. Otherwise it is `unknown`."""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.runs.run import NoProgress, run
from tests.support.fake_service import FakeClusterWithService
from tests.support.snapshots import wording
from tests.support.specs import spec_of

pytestmark = pytest.mark.slow


def doubt_about_stall(
    directory: Path, at_stall: Callable[[FakeClusterWithService], object] = lambda cluster: None, **clients: Any
) -> str:
    """Run against replicas that close every connection after the healing. Returns why that proves nothing."""
    cluster = FakeClusterWithService(3)

    class Stall(NoProgress):
        def phase(self, name: str) -> None:
            if name == "healing":
                cluster.service.modes.update(dict.fromkeys(cluster.replicas, "close before"))
            elif name == "recovering":
                at_stall(cluster)

    spec = spec_of(
        clients={"concurrency": 6, "rate_per_second": 300, "timeout_seconds": 5, **clients},
        recovery_seconds=3,
        minimum_operations=0,
    )
    results = run(spec, directory, Stall(), threading.Event(), lambda kind, replicas, system: cluster).as_json()
    (liveness,) = (check for check in results["checks"] if check["checker"] == "liveness")
    assert liveness["verdict"] == "unknown", liveness
    return liveness["sentence"]


def test_a_replica_that_is_down(tmp_path: Path) -> None:
    assert snapshot("n2 was not running") in wording(doubt_about_stall(tmp_path, lambda cluster: cluster.kill("n2")))


def test_fewer_clients_than_replicas(tmp_path: Path) -> None:
    doubt = doubt_about_stall(tmp_path, concurrency=2, mode="pinned")
    assert snapshot("no client sent requests to the other replicas: raise `clients.concurrency`") in wording(doubt)
