"""In a power loss, real replicas lose the data that they wrote but did not sync."""

from __future__ import annotations

import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from rashomon.node.journal import Journal
from rashomon.node.synced import lose_unsynced
from tests.support.snapshots import wording
from tests.support.trial import with_short_recovery

pytestmark = pytest.mark.long

CAMPAIGN = """
cluster: local
systems: {system}
replicas: 1
duration_seconds: 2
faults: {{x: [kill: {{power: {power}, target: n1, at_seconds: [1], for_seconds: 0.5}}]}}
checks: {{checkers: [linearizable]}}
"""
FORGETFUL = "tests.support.replica_protocols:NeverSyncs"


@pytest.mark.parametrize(
    ("system", "power", "verdict"),
    [("raft", "true", "valid"), (FORGETFUL, "false", "valid"), (FORGETFUL, "true", "violation")],
)
def test_only_a_loss_of_power_shows_that_a_sync_is_missing(
    system: str, power: str, verdict: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    (tmp_path / "campaign.yaml").write_text(CAMPAIGN.format(system=system, power=power))
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    results = run(case, tmp_path / "run", NoProgress(), threading.Event()).as_json()
    assert {check["checker"]: check["verdict"] for check in results["checks"]}["linearizable"] == verdict
    history = (tmp_path / "run" / "history.jsonl").read_text()
    assert ("bytes that were not synced" in history) == (power == "true")


def test_a_replica_that_damages_its_own_journal_has_no_excuse(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    system = "tests.support.replica_protocols:DamagesItsJournal"
    (tmp_path / "campaign.yaml").write_text(with_short_recovery(CAMPAIGN.format(system=system, power="false")))
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    results = run(case, tmp_path / "run", NoProgress(), threading.Event()).as_json()
    assert results["verdict"] == "violation"
    assert snapshot("its first bytes are damaged") in wording(results["reason"]) and snapshot(
        "itself synced the journal in this damaged state"
    ) in wording(results["reason"])


def test_a_kill_at_any_time_leaves_what_was_synced(tmp_path: Path) -> None:
    """The process says what it has synced; after the kill and the loss of power at least that is there."""
    program = f"""
import itertools, sys
from pathlib import Path
from rashomon.node.journal import Journal
from rashomon.node.synced import record_syncs
folder = Path({str(tmp_path)!r})
record_syncs(folder)
if (folder / "journal").exists():
    journal, records = Journal.open(folder / "journal")
else:
    journal, records = Journal.create(folder / "journal"), [0]
for number in itertools.count(records[-1] + 1):
    if number % 3 == 0:
        journal.compact([number - 1])
    journal.append(number)
    journal.sync()
    print(number, flush=True)
"""
    for lines in (1, 40, 77, 150):
        with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout
            output = "".join(process.stdout.readline() for _ in range(lines))
            process.kill()
            output += process.stdout.read()
        acknowledged = int(output[: output.rindex("\n")].splitlines()[-1])
        lose_unsynced(tmp_path)
        journal, records = Journal.open(tmp_path / "journal")
        journal.close()
        last = records[-1]
        assert isinstance(last, int) and last >= acknowledged
