"""A run of an external transactional store is checked, checked again, replayed, and exported for other tools."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from tests.support import ROOT
from tests.support.external_systems import skip_client_check
from tests.support.snapshots import wording
from tests.support.trial import RECOVERY_SECONDS, Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow


@pytest.fixture
def trial(tmp_path: Path) -> Trial:
    require_networks()
    (tmp_path / "store.py").write_bytes((ROOT / "tests/support/transactional_store.py").read_bytes())
    (tmp_path / "store.yaml").write_text(
        "run: exec $PYTHON $HERE/store.py 8000\nclient: store.py:Client\noptions: {isolation: serializable}\n"
    )
    trial = Trial(tmp_path)
    skip_client_check(trial, str(tmp_path / "store.yaml"))
    return trial


def run(trial: Trial, isolation: str, workload: str, more: str = "") -> dict[str, Any]:
    process = trial.start(
        f"""
        systems: [{{store.yaml: {{isolation: {isolation}}}}}]
        workloads: [{workload}]
        replicas: 1
        duration_seconds: 3
        recovery_seconds: {RECOVERY_SECONDS}
        minimum_operations: 1
        {more}
        """
    )
    output, _ = process.communicate(timeout=100)
    assert process.returncode in (0, 1), output
    return trial.outcome()


DEMAND = "checks: {options: {isolation: {level: serializable}}}"


@pytest.mark.long
@pytest.mark.parametrize(
    ("isolation", "workload", "more", "verdict"),
    [
        (
            "serializable",
            "list-append",
            "faults: [reset: {links: clients, every_seconds: 0.5, for_seconds: 0.3}]",
            "valid",
        ),
        ("read committed", "list-append", "", "valid"),
        ("read committed", "rw-register", DEMAND, "violation"),
        ("none", "bank", "", "violation"),
    ],
)
def test_a_store_is_held_to_its_level(trial: Trial, isolation: str, workload: str, more: str, verdict: str) -> None:
    results = run(trial, isolation, workload, more)
    assert results["verdict"] == verdict, results["reason"]
    for check in results["checks"]:
        for finding in check["findings"]:
            assert all(
                operation["f"] == "transaction" and operation["replica"] == "n1" for operation in finding["operations"]
            )


@pytest.mark.long
def test_a_run_is_checked_again_replayed_and_exported(trial: Trial) -> None:
    results = run(trial, "read committed", "list-append", DEMAND)
    directory = trial.results / "latest"
    assert sum(error["count"] for error in results["client_errors"]) == results["operations"]["fail"]

    code, output = trial.run("check", str(directory), "--json")
    again = {check["checker"]: check for check in json.loads(output)}
    saved = {check["checker"]: check for check in results["checks"]}
    assert code == 1
    for finding in saved["isolation"]["findings"]:
        del finding["diagnosis"]  # `check` only repeats the checkers
    assert again["isolation"]["findings"] == saved["isolation"]["findings"]

    code, output = trial.run("check", str(directory), "--model", "isolation")
    assert "strongest: " in output, output

    edn = trial.folder / "history.edn"
    code, output = trial.run("convert", str(directory), str(edn), "--to", "edn")
    assert code == 0, output
    assert ":f :txn" in edn.read_text()
    assert trial.run("check", str(edn), "--model", "serializable")[0] == 1

    code, output = trial.run("replay", str(directory), "--results", str(trial.results))
    assert snapshot("the same sequence of operations for each of 10 processes") in wording(output), output
