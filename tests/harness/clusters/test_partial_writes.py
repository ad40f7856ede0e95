"""The states in which a power loss leaves a file with unsynced changes."""

from __future__ import annotations

import random

import pytest

from rashomon.faults.partial_writes import PAGE_BYTES, PartialWrites
from rashomon.simulation.simulator.servers.disks import File, FileChange, apply_changes, roll_back_files


class TrackedFile:
    """A real file, and the model that its calls would give in virtual time."""

    def __init__(self, directory, content):
        self.path = directory / "log"
        self.model = File(directory / "synced")
        for path in (self.path, self.model.synced):
            path.write_bytes(content)

    def change(self, offset, data=None, **fields):
        change = FileChange(offset, data and len(data), data or b"", **fields)
        apply_changes([change], self.path)
        self.model.add(change)

    def lose_power(self, states, seed=""):
        directory = self.path.parent
        loss = roll_back_files({self.model: [self.path]}, directory, False, PartialWrites(states, seed))
        assert not loss.kept
        return loss


APPENDS = pytest.mark.parametrize(
    ("state", "synced", "appended", "zeros", "kept"),
    [
        ("zeros", 100, 20, 20, 0),
        ("zeros", 100, 5000, 3996, 0),
        ("zeros", 4096, 20, 0, 0),
        ("zeros", 0, 20, 0, 0),
        ("torn", 100, 5000, 0, 3996),
        ("torn", 100, 3996, 0, 0),
        ("hole", 100, 5000, 3996, 1004),
        ("hole", 0, 5000, 4096, 904),
        ("hole", 100, 20, 0, 0),
        ("none", 100, 5000, 0, 0),
    ],
)


@pytest.mark.slow
@APPENDS
def test_what_is_left_of_an_append_in_real_time(replica, state, synced, appended, zeros, kept):
    program = f"synced('log', b's' * {synced}); write(new('log', O_APPEND), b'a' * {appended})"
    assert replica.run(program, partial=PartialWrites(state)).lost_bytes == appended - kept
    assert replica.files()["log"] == b"s" * synced + bytes(zeros) + b"a" * kept


@APPENDS
def test_what_is_left_of_an_append(tmp_path, state, synced, appended, zeros, kept):
    file = TrackedFile(tmp_path, b"s" * synced)
    file.change(synced, b"a" * appended)
    assert file.lose_power(state).lost_bytes == appended - kept
    assert file.path.read_bytes() == b"s" * synced + bytes(zeros) + b"a" * kept


def test_an_append_whose_sync_failed_is_lost_completely(tmp_path):
    file = TrackedFile(tmp_path, b"s")
    file.change(1, b"a" * 9000)
    file.model.fail_sync(1, 2)
    file.lose_power("torn")
    assert file.path.read_bytes() == b"s"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "is_replacement"),
    [
        ("write(new('t'), bytes(9000)); rename('t', 'old')", True),
        ("write(new('t'), bytes(9000)); rename('t', 'other')", False),
        ("write(f := new('t'), b'a'); rename('t', 'old'); write(f, bytes(9000))", False),
    ],
)
def test_data_that_a_rename_has_put_in_place_of_another_file_is_marked(replica, program, is_replacement):
    (file,) = replica.run(program, partial=PartialWrites("torn")).files
    assert file.is_replacement is is_replacement


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "is_replacement"),
    [
        ("write(new('t'), b'abc'); rename('t', 'old')", True),
        ("write(new('t'), b'abc'); rename('t', 'other')", False),
        ("synced('t', b'abc'); rename('t', 'old'); write(new('old'), b'xxxx')", False),
        ("write(f := new('t'), b'abc'); rename('t', 'old'); ftruncate(f, 0); fsync(f); write(f, b'x')", False),
    ],
)
def test_a_replacement_that_has_lost_all_its_data_is_marked(replica, program, is_replacement):
    (file,) = replica.run(program, "fsync(open('.', 0))").files
    assert file.is_replacement is is_replacement


def test_the_state_follows_from_the_seed_and_the_name():
    def states(seed):
        return [PartialWrites("any", seed).choose(name, 100, 50_000) for name in "abcdefgh"]

    assert states("1") == states("1") != states("2")
    assert len(set(states("1"))) > 1


def change_at_random(file, rng):
    """Append, overwrite, resize and sync. Return the content that is durable."""
    durable = file.path.read_bytes()
    for action in rng.choices(["append", "write", "resize", "sync"], [6, 1, 1, 2], k=rng.randint(1, 8)):
        offset = file.path.stat().st_size if action == "append" else rng.randint(0, file.path.stat().st_size + 100)
        if action == "sync":
            file.model.sync(1)
            durable = file.path.read_bytes()
        elif action == "resize":
            file.change(offset)
        else:
            file.change(offset, rng.randbytes(rng.choice([1, 50, PAGE_BYTES - 1, PAGE_BYTES, 9000])))
    return durable


@pytest.mark.slow
@pytest.mark.parametrize("batch", range(10))
def test_every_state_keeps_the_synced_bytes_and_invents_only_zeros(tmp_path, batch):
    seen = set()
    for seed in range(100 * batch, 100 * batch + 100):
        rng = random.Random(seed)
        file = TrackedFile(tmp_path, rng.randbytes(rng.choice([0, 1, 100, PAGE_BYTES, 5000])))
        durable = change_at_random(file, rng)
        written = file.path.read_bytes()
        part = next((lost.partial for lost in file.lose_power("any", str(seed)).files), None)
        left = file.path.read_bytes()
        seen.add(part and part.state)
        assert left.startswith(durable), seed
        assert (left == durable) == (part is None), seed
        if part:
            assert len(left) == len(written) or (len(left) < len(written) and len(left) % PAGE_BYTES == 0), seed
            assert not any(left[part.start : part.end]), seed
            for page in range(0, len(left), PAGE_BYTES):
                unsynced = slice(max(page, len(durable)), page + PAGE_BYTES)
                assert left[unsynced] == written[unsynced] or not any(left[unsynced]), seed
    assert seen == {None, "zeros", "torn", "hole"}
