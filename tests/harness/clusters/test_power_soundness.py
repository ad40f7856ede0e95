"""After a power loss, every synced byte is there, and every page has a content that it has had since its last sync."""

import os
import pickle
import random
import signal
import sys

import pytest

from rashomon.harness.byte_ranges import ByteRanges
from tests.support import random_writer
from tests.support.loop_device import ext4_after_power_loss
from tests.support.random_writer import PAGE
from tests.support.waiting import wait_for


def writer(seed, report):
    return [sys.executable, "-IS", random_writer.__file__, str(seed), str(report)]


def lose_power_after_writer(replica, seed):
    """Return the report of the writer, and the files before and after the power loss."""
    command = writer(seed, report := replica.folder.with_name("report"))
    replica.execute(f"execv({command[0]!r}, {command})")
    before = replica.files()
    assert not replica.run().kept
    return pickle.loads(report.read_bytes()), before, replica.files()


def pages_of(content):
    return [content[start : start + PAGE] for start in range(0, len(content), PAGE)]


def assert_possible(report, files):
    for name, (least_size, contents) in report.items():
        assert len(files[name]) >= least_size, name
        for number, page in enumerate(pages_of(files[name])):
            assert any(content.startswith(page) for content in contents[number]), (name, number)


@pytest.mark.long
@pytest.mark.parametrize("seed", [*range(10), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(10, 30))])
def test_random_changes_leave_a_possible_state(replica, seed):
    report, before, after = lose_power_after_writer(replica, seed)
    assert_possible(report, after)
    changed = [name for name in report if before[name] != after[name]]
    assert {name[0] for name in changed} == {"m", "p"}, "both mapped and plain files have lost something"


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5))
def test_a_real_file_system_keeps_the_same_synced_pages(replica, tmp_path, seed):
    report, before, simulated = lose_power_after_writer(replica, seed)
    with ext4_after_power_loss(tmp_path, writer(seed, tmp_path / "real report")) as directory:
        real = {name: (directory / name).read_bytes() for name in report}
    assert pickle.loads((tmp_path / "real report").read_bytes()) == report
    assert any(real[name] != before[name] for name in report)
    assert_possible(report, simulated)
    for name, (least_size, contents) in report.items():
        synced = [number for number in range(least_size // PAGE) if len(contents[number]) == 1]
        assert [pages_of(real[name])[n] for n in synced] == [pages_of(simulated[name])[n] for n in synced], name


CONCURRENT_WRITERS = """
import random, struct, threading
progress = mmap.mmap(new('../progress'), 0)
def count(slot):
    plain, synchronous, mapping = new('old'), new('old', O_DSYNC), mmap.mmap(new('mapped'), 0)
    for number in range(1, 1 << 60):
        record, way = struct.pack('Q', number), random.randrange(3)
        pwrite(synchronous if way == 0 else plain, record, 8 * slot)
        mapping[8 * slot : 8 * slot + 8] = record
        if way == 1:
            fdatasync(plain)
        if way < 2:
            mapping.flush()
            progress[8 * slot : 8 * slot + 8] = record
for slot in (0, 1) if fork() else (2, 3):
    threading.Thread(target=count, args=[slot]).start()
"""


@pytest.mark.long
@pytest.mark.parametrize("rounds", range(1, 6))
def test_concurrent_writers_of_one_page_keep_what_they_have_synced(replica, tmp_path, rounds):
    def counts(path):
        return memoryview(path.read_bytes()).cast("Q").tolist()

    for path in (tmp_path / "progress", replica.folder / "old", replica.folder / "mapped"):
        path.write_bytes(bytes(32))
    with replica.start(CONCURRENT_WRITERS) as process:
        wait_for(lambda: min(counts(tmp_path / "progress")) > 10 * rounds)
        os.killpg(process.pid, signal.SIGKILL)
        process.stdout.read()  # until the child has ended too
    replica.run()
    for name in ("old", "mapped"):
        pairs = zip(counts(replica.folder / name), counts(tmp_path / "progress"), strict=True)
        assert all(left >= synced for left, synced in pairs)


def test_byte_ranges_behave_like_a_set():
    rng, ranges, offsets = random.Random(1), ByteRanges(), set()

    def members(ranges):
        return [offset for start, end in ranges for offset in range(start, end)]

    for _ in range(1000):
        start, end = rng.randrange(30), rng.randrange(30)
        assert members(ranges.gaps(start, end)) == sorted({*range(start, end)} - offsets)
        if rng.random() < 0.5:
            ranges.add(start, end)
            offsets.update(range(start, end))
        else:
            ranges.remove(start, end)
            offsets.difference_update(range(start, end))
        assert members(ranges) == sorted(offsets)
        assert all(start - 1 not in offsets and start < end for start, end in ranges)
