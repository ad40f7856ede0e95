"""Disk faults on small stores, each with a control."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.checking.history.faults import find_injections
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support import ROOT
from tests.support.file_store_runs import STORE, completed, run_until
from tests.support.wired import require_disk_errors, require_networks

pytestmark = pytest.mark.long

CAMPAIGN = ROOT / "tests/disk_stores/campaign.yaml"


@pytest.mark.parametrize(
    ("system", "scenario", "verdict"),
    [
        ("store(ignores_errors=True)", "a sync fails", "violation"),
        ("store", "a sync fails", "valid"),
        ("store(ignores_errors=True)", "the disk is full", "violation"),
        ("store", "the disk is full", "valid"),
        ("store(checksums=False)", "a bit flips", "violation"),
        ("store", "a bit flips", "valid"),
    ],
)
def test_only_the_careless_store_fails(tmp_path: Path, system: str, scenario: str, verdict: str) -> None:
    require_networks()
    require_disk_errors()
    (case,) = (case for case in load_campaign(CAMPAIGN) if case.case == f"{system}, register, {scenario}, seed 1")
    result = run(case, tmp_path / "run", NoProgress(), threading.Event())
    assert result.verdict == verdict
    assert result.as_expected
    assert {injection.proof for injection in result.injections} == {"verified"}
    assert any(" exited " in note for note in result.notes) == (verdict == "valid")


def test_a_replica_that_cannot_start_after_a_full_disk_has_crashed(tmp_path: Path) -> None:
    require_disk_errors()
    script = f"[ $START = 1 ]; {STORE} & while env echo >> pulse; do sleep 0.05; done; exit 1"
    faults = [
        {"disk-full": {"at_seconds": [0.1], "for_seconds": 0.5}},
        {"kill": {"at_seconds": [1], "for_seconds": 0.1}},
    ]
    _, history = run_until(tmp_path, lambda history: completed(history, "died"), script, faults={"both": faults})
    assert "doubt" not in completed(history, "died")[0]


@pytest.mark.parametrize("mode", ["leader", "n2"])
def test_a_standby_that_only_responds_after_disk_errors_may_not_have_recovered(tmp_path: Path, mode: str) -> None:
    require_disk_errors()
    (tmp_path / "standby").mkdir()
    (tmp_path / "standby/role").write_text('"standby"')
    standby = "while env echo >> position; do sleep 0.05; done & exec $PYTHON -m http.server -d $HERE/standby"
    results, _ = run_until(
        tmp_path,
        lambda history: False,
        f"if [ $ME = n2 ]; then exec {STORE}; fi; {standby}",
        replicas=2,
        duration_seconds=2,
        clients={"mode": mode, "rate_per_second": 50},
        faults={"disk-full": {"target": "n1", "at_seconds": [0.1], "for_seconds": 1}},
        require={"all_replicas_recover": True},
    )
    assert results["verdict"] == "unknown"
    assert "n1 responds, but served no operation" in results["reason"]


def test_an_interruption_heals_a_fault_which_is_ineffective_if_the_data_is_elsewhere(tmp_path: Path) -> None:
    require_disk_errors()
    faults = {"disk-full": {"at_seconds": [0.1], "for_seconds": 100}}
    script = f"cd /dev/shm; exec {STORE}"
    _, history = run_until(tmp_path, lambda history: completed(history, "inject"), script, faults=faults)
    (injection,) = find_injections(history)
    assert (injection.proof, injection.healing) == ("ineffective", "verified")
