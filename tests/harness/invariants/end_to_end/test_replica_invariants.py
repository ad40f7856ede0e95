"""Real replicas write action logs, and the invariants of their protocol are checked after the run."""

from __future__ import annotations

import tempfile
import threading
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run

pytestmark = pytest.mark.long

CAMPAIGN = """
cluster: local
systems: {system}
replicas: 3
duration_seconds: 3
minimum_operations: 1
faults: {{x: [kill: {{target: one, every_seconds: 1.5, first_seconds: 0.5, for_seconds: 0.5}}]}}
checks: {{checkers: [linearizable, invariants]}}
"""


def verdicts(system: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    (directory / "campaign.yaml").write_text(CAMPAIGN.format(system=system))
    (case,) = load_campaign(directory / "campaign.yaml")
    results = run(case, directory / "run", NoProgress(), threading.Event()).as_json()
    return {check["checker"]: (check["verdict"], check["sentence"]) for check in results["checks"]}


@pytest.mark.parametrize("system", ["multi-paxos", "raft"])
def test_a_correct_protocol_keeps_its_invariants(system: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert verdicts(system, tmp_path, monkeypatch)["invariants"] == ("valid", f"no invariant of {system} was broken")


def test_a_promise_that_is_not_on_disk_is_found_though_no_client_notices(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = verdicts("{multi-paxos: {bugs: [promise-not-persisted]}}", tmp_path, monkeypatch)
    assert found["linearizable"][0] == "valid"
    assert found["invariants"][0] == "violation"
