"""The journal: records are durable after a sync, torn tails are truncated, damage is rejected, and compaction is atomic."""

from __future__ import annotations

import errno
import os
import random
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.node import journal as module
from rashomon.node.journal import Journal, JournalCorrupt, JournalFailed
from tests.support.mutations import INPUTS, ODD_VALUES, SEED, damage
from tests.support.snapshots import message_contains
from tests.support.tiers import first_is_fast

RECORDS = [{"type": "first", "n": 1}, {"type": "second", "text": "größer"}, {"type": "third", "list": [1, None, True]}]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "journal"


def write_journal(path: Path, records: list[dict[str, object]] = RECORDS) -> list[int]:
    """Write a journal with these records, one sync each. Returns the file's size before the first and after each record."""
    journal = Journal.create(path)
    sizes = [path.stat().st_size]
    for record in records:
        journal.append(record)
        journal.sync()
        sizes.append(path.stat().st_size)
    journal.close()
    return sizes


def torn_write(path: Path) -> tuple[bytes, bytes]:
    """Write a journal whose process was killed while it wrote the last record.

    Returns the file without that record, and what would have been added.
    """
    sizes = write_journal(path)
    last = path.read_bytes()[sizes[-2] :]
    write_journal(path, RECORDS[:-1])
    return path.read_bytes(), last


def reopened(path: Path) -> list[dict[str, object]]:
    journal, records = Journal.open(path)
    journal.close()
    return records


@pytest.mark.slow
def test_synced_records_are_recovered_in_order(path: Path) -> None:
    write_journal(path)
    assert reopened(path) == RECORDS


def test_unsynced_records_are_in_no_file(path: Path) -> None:
    journal = Journal.create(path)
    journal.append(RECORDS[0])
    journal.sync()
    size = path.stat().st_size
    journal.append(RECORDS[1])
    assert journal.dirty and path.stat().st_size == size
    assert reopened(path) == RECORDS[:1]
    journal.close()


def test_an_empty_sync_does_no_io(path: Path) -> None:
    journal = Journal.create(path)
    journal.sync()
    assert journal.syncs == 0
    journal.append({})
    journal.append({})
    journal.sync()
    assert (journal.syncs, journal.record_count, journal.size_bytes) == (1, 2, path.stat().st_size)
    journal.close()


@pytest.mark.slow
def test_a_reopened_journal_continues_where_it_ended(path: Path) -> None:
    write_journal(path, RECORDS[:2])
    journal, _ = Journal.open(path)
    journal.append(RECORDS[2])
    journal.sync()
    journal.close()
    assert reopened(path) == RECORDS


@pytest.mark.slow
def test_a_torn_tail_is_truncated_at_every_byte_of_the_last_record(path: Path) -> None:
    durable, last = torn_write(path)
    for length in range(len(last)):
        path.write_bytes(durable + last[:length])
        journal, records = Journal.open(path)
        assert records == RECORDS[:-1], length
        assert journal.truncated_bytes == length
        journal.append({"after": length})
        journal.sync()
        journal.close()
        assert reopened(path) == [*RECORDS[:-1], {"after": length}], length


@pytest.mark.slow
@pytest.mark.parametrize("tail", [b"\0" * 500, b"\xf5\xfa\xce\xfd" * 50, b"garbage"])
def test_a_tail_that_is_not_a_record_is_truncated(path: Path, tail: bytes) -> None:
    write_journal(path)
    path.write_bytes(path.read_bytes() + tail)
    assert reopened(path) == RECORDS
    assert reopened(path) == RECORDS


@pytest.mark.slow
def test_a_last_record_with_zeros_in_it_is_truncated(path: Path) -> None:
    """After a crash a file may have its new length, but not all of its new data."""
    durable, last = torn_write(path)
    for length in range(len(last)):
        path.write_bytes(durable + last[:length] + b"\0" * (len(last) - length))
        # If the missing bytes are all zeros, then the record is still complete.
        assert reopened(path) in (RECORDS[:-1], RECORDS)


@pytest.mark.slow
@pytest.mark.parametrize("zeros", first_is_fast([False, True]))
def test_durable_records_that_are_missing_at_the_end_are_noticed(path: Path, zeros: bool) -> None:
    """A torn write looks similar, but its records were never durable."""
    sizes = write_journal(path)
    whole = path.read_bytes()
    for length in range(sizes[0], sizes[-1]):
        damaged = whole[:length] + (b"\0" * (len(whole) - length) if zeros else b"")
        if damaged == whole:
            continue
        path.write_bytes(damaged)
        with pytest.raises(JournalCorrupt, match="3 were durable"):
            Journal.open(path)
        assert path.read_bytes() == damaged, "a rejected journal is evidence and must not be modified"


def test_missing_records_are_noticed_after_a_compaction_and_after_a_restart_too(path: Path) -> None:
    write_journal(path)
    journal, _ = Journal.open(path)
    journal.compact(RECORDS[:1])
    journal.append(RECORDS[1])
    journal.sync()
    journal.close()
    whole = path.read_bytes()
    path.write_bytes(whole[:-1])
    with pytest.raises(JournalCorrupt, match="2 were durable"):
        Journal.open(path)


def test_a_record_that_was_written_but_not_synced_is_synced_when_it_is_read(path: Path) -> None:
    """The protocol relies on the record as soon as it has been read."""
    durable, last = torn_write(path)
    path.write_bytes(durable + last)
    assert reopened(path) == RECORDS
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(JournalCorrupt, match="3 were durable"):
        Journal.open(path)


@pytest.mark.slow
def test_any_changed_byte_of_a_record_is_rejected(path: Path) -> None:
    sizes = write_journal(path)
    whole = path.read_bytes()
    # The count of durable records. If it is too small, no data is lost, only the protection that the count gives.
    count = range(sizes[0] - 8, sizes[0])
    for place in sorted({*range(len(whole))} - {*count}):
        for flip in (0x01, 0x80, 0xFF):
            damaged = bytearray(whole)
            damaged[place] ^= flip
            path.write_bytes(damaged)
            with pytest.raises(JournalCorrupt) as raised:
                Journal.open(path)
            assert str(path) in str(raised.value) and "\n" not in str(raised.value)
            assert path.read_bytes() == damaged, "a rejected journal is evidence and must not be modified"


@pytest.mark.slow
def test_a_changed_byte_in_a_last_record_that_was_not_durable_loses_only_that_record(path: Path) -> None:
    durable, last = torn_write(path)
    for place in range(len(last)):
        damaged = bytearray(last)
        damaged[place] ^= 0x40
        path.write_bytes(durable + damaged)
        assert reopened(path) == RECORDS[:-1]


@pytest.mark.slow
@pytest.mark.parametrize("missing", [0, 1])
def test_a_record_that_is_missing_as_a_whole_is_noticed(path: Path, missing: int) -> None:
    sizes = write_journal(path)
    whole = path.read_bytes()
    path.write_bytes(whole[: sizes[missing]] + whole[sizes[missing + 1] :])
    with pytest.raises(JournalCorrupt, match=f"but expected record {missing}"):
        Journal.open(path)


@pytest.mark.parametrize("content", [b"", b"\x89RAS", b"something else entirely"])
def test_a_file_that_is_not_a_journal_is_rejected(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    with pytest.raises(JournalCorrupt, match="not a journal"):
        Journal.open(path)


def test_a_missing_journal_is_rejected(path: Path) -> None:
    with pytest.raises(JournalCorrupt, match="the journal is missing"):
        Journal.open(path)


def test_compaction_takes_effect_at_the_sync_and_not_before(path: Path) -> None:
    write_journal(path)
    journal, _ = Journal.open(path)
    journal.append({"type": "swallowed"})
    journal.compact([{"type": "snapshot"}])
    journal.append({"type": "after"})
    assert journal.record_count == 2
    assert reopened(path) == RECORDS
    journal.sync()
    assert reopened(path) == [{"type": "snapshot"}, {"type": "after"}]
    journal.append({"type": "later"})
    journal.sync()
    assert journal.size_bytes == path.stat().st_size
    journal.close()
    assert reopened(path) == [{"type": "snapshot"}, {"type": "after"}, {"type": "later"}]


def test_an_interrupted_compaction_leaves_the_old_journal(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_journal(path)
    journal, _ = Journal.open(path)
    journal.compact([{"type": "snapshot"}])

    def no_rename(*_: object) -> None:
        raise OSError(errno.EIO, "input/output error")

    monkeypatch.setattr(Path, "replace", no_rename)
    with pytest.raises(JournalFailed):
        journal.sync()
    journal.close()
    monkeypatch.undo()
    assert reopened(path) == RECORDS


def test_a_full_disk_is_reported_in_one_sentence_and_never_retried(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = Journal.create(path)
    journal.append(RECORDS[0])

    def full(descriptor: int, data: bytes) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "write", full)
    with pytest.raises(JournalFailed, check=message_contains(snapshot("No space left on device"))):
        journal.sync()
    monkeypatch.undo()
    with pytest.raises(JournalFailed, match="an earlier sync failed"):
        journal.sync()
    journal.close()
    assert reopened(path) == []


def test_a_write_that_takes_several_calls_is_complete(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    really_write = os.write
    monkeypatch.setattr(os, "write", lambda descriptor, data: really_write(descriptor, data[:7]))
    write_journal(path)
    monkeypatch.undo()
    assert reopened(path) == RECORDS


def test_the_data_is_synced_before_sync_returns(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = Journal.create(path)
    synced: list[int] = []
    monkeypatch.setattr(module.os, "fdatasync", lambda descriptor: synced.append(os.fstat(descriptor).st_size))
    journal.append(RECORDS[0])
    journal.sync()
    assert synced == [path.stat().st_size]
    journal.close()


@pytest.mark.parametrize("record", [{"x": float("nan")}, {"x": {1, 2}}, {"x": b"bytes"}])
def test_a_record_that_is_not_json_is_rejected(path: Path, record: dict[str, object]) -> None:
    journal = Journal.create(path)
    with pytest.raises((TypeError, ValueError)):
        journal.append(record)
    assert not journal.dirty
    journal.close()


@pytest.mark.slow
def test_mutating_a_record_after_appending_it_has_no_effect(path: Path) -> None:
    journal = Journal.create(path)
    record: dict[str, list[int]] = {"list": [1]}
    journal.append(record)
    record["list"].append(2)
    journal.sync()
    journal.close()
    assert reopened(path) == [{"list": [1]}]


@pytest.mark.long
def test_a_journal_with_random_damage_is_rejected_or_returns_its_durable_records(path: Path) -> None:
    rng = random.Random(SEED)
    print(f"RASHOMON_SEED={SEED}")
    journal = Journal.create(path)
    durable: list[dict[str, object]] = []
    for number in range(INPUTS):
        if rng.random() < 0.1:
            durable = durable[-rng.randint(1, 5) :]
            journal.compact(durable)
        added = [{"number": number, "value": rng.choice(ODD_VALUES)} for _ in range(rng.randint(1, 3))]
        for record in added:
            journal.append(record)
        journal.sync()
        durable += added
        whole = path.read_bytes()
        # Keep the count of durable records intact. Without it, a torn write cannot be distinguished from lost records.
        damaged = whole[:16] + damage(rng, whole[16:])
        path.write_bytes(damaged)
        try:
            assert reopened(path) == durable, number
        except JournalCorrupt as raised:
            assert "\n" not in str(raised)
        path.write_bytes(whole)
    journal.close()
