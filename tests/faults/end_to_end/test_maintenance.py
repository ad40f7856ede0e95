"""Maintenance tasks on real replicas."""

from __future__ import annotations

import pytest

from rashomon.checking.history.events import SavedHistory
from rashomon.harness.engine import maintenance
from tests.harness.systems.end_to_end.test_scripts import execute

pytestmark = pytest.mark.long


@pytest.mark.usefixtures("real_files")
def test_a_task_that_always_fails_makes_the_run_unknown(tmp_path, monkeypatch):
    monkeypatch.setattr(maintenance, "_PAUSE_SECONDS", (0.1, 0.1))
    tasks = {
        "command": {"run": ["sh", "-c", "echo $ME >> $HERE/done"]},
        "request": {"request": "PUT /kv/unused", "body": 1},
        "broken": {"request": "BREW /"},
        "hanging": {"run": "sleep 600"},
        "unselected": {"run": "true"},
    }
    selected = list(tasks)[:-1]
    result = execute(tmp_path, {"maintenance": tasks}, faults="none", maintenance=selected, duration_seconds=5)
    assert (result.verdict, "broken on n1 failed" in result.reason) == ("unknown", True), result.reason
    assert set((tmp_path / "done").read_text().split()) == {"n1"}
    events = [event for event in SavedHistory(result.directory / "history.jsonl") if event["f"] == "maintenance"]
    assert {event["task"] for event in events} == set(selected)
    notes = sorted(note for note in result.notes if "never succeeded" in note)
    assert [note.split('"')[1] for note in notes] == ["broken", "hanging"], notes
