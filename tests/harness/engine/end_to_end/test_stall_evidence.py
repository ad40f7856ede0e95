"""When a real replica stops serving, the verdict quotes its log and says whether its data can still be read."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from tests.support.file_store_runs import STORE, run_until
from tests.support.snapshots import wording

pytestmark = pytest.mark.long


def results_of(directory: Path, read_only_seconds: float = 1000, **keys: Any) -> dict[str, Any]:
    """After its restart the store can't write, and clients only write."""
    read_only = STORE.replace("-IS ", "-IS $HERE/read_only.py ")
    (directory / "read_only.py").write_text(
        "import os, runpy, sys, time\n"
        "def fail(descriptor, times=[]):\n"
        "    times.append(time.monotonic())\n"
        f"    if times[-1] - times[0] < {read_only_seconds}: raise OSError('read-only')\n"
        "os.fsync = fail\n"
        "print('ERROR journal is locked', flush=True)\n"
        "sys.argv.pop(0); runpy.run_path(sys.argv[0])\n"
    )
    return run_until(
        directory,
        lambda history: False,
        f"[ $START = 1 ] && exec {STORE}; exec {read_only} 2>/dev/null",
        workloads={"register": {"read": 0, "shared_keys": False}},
        clients={"concurrency": 2, "rate_per_second": 20, "timeout_seconds": 10},
        duration_seconds=2,
        checks={"checkers": ["liveness"]},
        **{"faults": {"kill": {"at_seconds": [0.2], "for_seconds": 0.1}}, "recovery_seconds": 8, **keys},
    )[0]


def test_a_stall_is_reported_with_the_log_and_the_readable_data(tmp_path: Path) -> None:
    results = results_of(tmp_path)
    assert results["verdict"] == "violation", results["reason"]
    for words in (
        snapshot("operations ended with: "),
        snapshot("new clients can still read: "),
        snapshot('n1 logged "ERROR journal is locked"'),
    ):
        assert words in wording(results["reason"])
    assert [(kind["text"], kind["faults"]) for kind in results["log_warnings"]] == [
        (snapshot("ERROR journal is locked"), ["kill n1"])
    ]
    assert snapshot("after kill n1: ERROR journal is locked") in wording((tmp_path / "run/report.html").read_text())


@pytest.mark.parametrize(("read_only_seconds", "verdict"), [(12, "unknown"), (1000, "violation")])
def test_tracing_for_a_power_loss_may_delay_recovery(tmp_path: Path, read_only_seconds: float, verdict: str) -> None:
    faults = {"kill": {"power": True, "at_seconds": [1], "for_seconds": 1}}
    results = results_of(tmp_path, read_only_seconds, faults=faults, recovery_seconds=5)
    assert results["verdict"] == verdict, results["reason"]
    assert ("raise `recovery_seconds`" in results["reason"]) == (verdict == "unknown")


def test_a_stall_on_a_full_disk_proves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda path: type("Usage", (), {"free": 0}))
    results = results_of(tmp_path)
    assert results["verdict"] == "unknown"
    assert snapshot("the logs have 0 MB") in wording(results["reason"]) and snapshot(
        "is full: free some space"
    ) in wording(results["reason"])
