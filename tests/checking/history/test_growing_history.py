"""A history is read while it is being written."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from rashomon.checking.history.events import HistoryWriter, SavedHistory


@pytest.mark.slow
def test_each_event_is_read_once_wherever_the_file_ended(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    text = '{"index":0}\n{"index":1}\n'
    for length in range(len(text) + 1):
        path.write_text(text[:length])
        history = SavedHistory(path)
        path.write_text(text)
        history.refresh()
        assert (list(history), history.error) == ([{"index": 0}, {"index": 1}], None)


@pytest.mark.parametrize(
    "value", [None, True, 10**30, -(2**63) - 1, 'a"\\\n\0', "é\u2028", "\ud800", float("inf"), [1e22]], ids=ascii
)
def test_every_value_is_written_as_by_the_json_module(tmp_path: Path, value: object) -> None:
    with closing(HistoryWriter(tmp_path / "history.jsonl")) as writer:
        event = writer.append({"value": value})
    assert writer.path.read_text() == json.dumps(event, separators=(",", ":")) + "\n"
    assert writer.recent() == [event]
