"""Disk faults on small stores, each with a control."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.history.faults import find_injections
from rashomon.harness.runs.run import NoProgress, run
from tests.support.file_store_runs import STORE, completed, run_until
from tests.support.wired import require_disk_errors, require_networks, require_strace

pytestmark = pytest.mark.slow

CAMPAIGN = Path(__file__).parents[1] / "disk_stores/campaign.yaml"


@pytest.mark.parametrize(("number", "verdict"), list(enumerate(["violation", "valid"] * 3)))
def test_only_the_careless_store_fails(tmp_path: Path, number: int, verdict: str) -> None:
    require_networks()
    require_strace()
    require_disk_errors()
    result = run(load_campaign(CAMPAIGN)[number], tmp_path / "run", NoProgress(), threading.Event())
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


def test_an_interruption_heals_a_fault_which_is_ineffective_if_the_data_is_elsewhere(tmp_path: Path) -> None:
    require_disk_errors()
    faults = {"disk-full": {"at_seconds": [0.1], "for_seconds": 100}}
    script = f"cd /dev/shm; exec {STORE}"
    _, history = run_until(tmp_path, lambda history: completed(history, "inject"), script, faults=faults)
    (injection,) = find_injections(history)
    assert (injection.proof, injection.healing) == ("ineffective", "verified")
