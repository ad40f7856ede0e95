"""A power loss leaves a replica's directory in the state of its last syncs."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest

from rashomon.node import synced
from rashomon.node.durable import remove_file, replace_file
from rashomon.node.journal import Journal, is_damaged
from rashomon.node.synced import lose_unsynced, record_syncs


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("fsync", "fdatasync"):
        # Restores the functions that `record_syncs` replaces after the test.
        monkeypatch.setattr(os, name, getattr(os, name))
    record_syncs(tmp_path)
    return tmp_path


def records(directory: Path) -> list[object]:
    journal, found = Journal.open(directory / "journal")
    journal.close()
    return found


@pytest.mark.slow
def test_a_journal_that_syncs_loses_nothing(directory: Path) -> None:
    seed = random.randrange(1_000_000)
    print("seed", seed)
    rng = random.Random(seed)
    journal = Journal.create(directory / "journal")
    expected: list[object] = []
    for number in range(200):
        if rng.random() < 0.1:
            expected = expected[-3:]
            journal.compact(expected)
        journal.append(number)
        expected.append(number)
        journal.sync()
        if rng.random() < 0.1:
            journal.close()
            assert lose_unsynced(directory) == 0
            journal, found = Journal.open(directory / "journal")
            assert found == expected
    journal.close()


def test_records_whose_sync_was_left_out_are_lost(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = Journal.create(directory / "journal")
    journal.append("synced")
    journal.sync()
    with monkeypatch.context() as patch:
        patch.setattr(os, "fdatasync", lambda descriptor: None)
        journal.append("forgotten")
        journal.sync()
    journal.close()
    before = (directory / "journal").stat().st_size
    lost = lose_unsynced(directory)
    assert lost == before - (directory / "journal").stat().st_size > len("forgotten")
    assert records(directory) == ["synced"]
    assert lose_unsynced(directory) == 0


def test_file_names_are_as_of_the_last_sync_of_the_directory(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("replaced", "removed"):
        replace_file(directory / name, b"old")
    with monkeypatch.context() as patch:
        patch.setattr("rashomon.node.durable.sync_directory", lambda directory: None)
        replace_file(directory / "replaced", b"newer")
        replace_file(directory / "created", b"new")
        remove_file(directory / "removed")
    (directory / "acts.jsonl").write_text("evidence")
    assert lose_unsynced(directory) == len("newer") + len("new")
    found = {path.name: path.read_text() for path in directory.iterdir() if path.is_file()}
    assert found == {"replaced": "old", "removed": "old", "acts.jsonl": "evidence"}


def test_a_process_that_did_not_record_its_syncs_loses_nothing(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("kept")
    with pytest.raises(FileNotFoundError):
        synced.lose_unsynced(tmp_path)
    assert (tmp_path / "file").read_text() == "kept"


def test_the_source_of_journal_damage_is_identified(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = Journal.create(directory / "journal")
    for number in range(20):
        journal.append(number)
        journal.sync()
    whole = (directory / "journal").read_bytes()
    synced_content = synced.content_as_synced(directory / "journal")
    assert synced_content is not None and synced_content[16:] == whole[16:] and not is_damaged(synced_content)
    # Another process writes at this offset. The synced content was then either intact, or is no longer known.
    for place in (0, 100):
        (directory / "journal").write_bytes(whole[:place] + b"?" + whole[place + 1 :])
        assert is_damaged((directory / "journal").read_bytes())
        found = synced.content_as_synced(directory / "journal")
        assert found is None or not is_damaged(found)
    (directory / "journal").write_bytes(whole)
    monkeypatch.setattr(Journal, "_write_durable_count", lambda self: os.pwrite(self._descriptor, b"20", 0))
    for number in (20, 21):
        journal.append(number)
        journal.sync()
    found = synced.content_as_synced(directory / "journal")
    assert found is not None and is_damaged(found)
    journal.close()
