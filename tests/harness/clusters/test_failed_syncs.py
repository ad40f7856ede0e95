"""The data that a failed sync loses at the next kill."""

from __future__ import annotations

import pytest

from tests.support.traced_replica import Replica

pytestmark = pytest.mark.slow

PROGRAM = """
f = new('old')
def fail_sync():
    set_disk(sync_fails=True)
    assert libc.fsync(f) == -1
    set_disk(sync_fails=False)
"""
OPEN_AGAIN, SYNC, OTHER_SYNC, FAILED = "g = new('old')", "fsync(f)", "fsync(g)", "fail_sync()"
A, B, C = (f"pwrite(f, b'{letter}', {offset})" for offset, letter in enumerate("abc"))
APPEND = "write(new('old', O_APPEND), b'x')"
REST = b"3456789"

CASES = {
    "a later sync does not retry the write": ([A, FAILED, B, SYNC, C], b"0bc" + REST, b"0b2" + REST),
    "reopening does not help": ([A, FAILED, B, C, OPEN_AGAIN, OTHER_SYNC], b"0bc" + REST, b"0bc" + REST),
    "writing again helps": ([A, B, C, FAILED, A, B, SYNC], b"ab2" + REST, b"ab2" + REST),
    "writing again needs a sync": ([A, FAILED, SYNC, A], b"a12" + REST, b"012" + REST),
    "a synchronous write helps": ([A, FAILED, "pwrite(new('old', O_DSYNC), b'a', 0)"], b"a12" + REST, b"a12" + REST),
    "synced data stays": ([A, SYNC, B, FAILED, C], b"a1c" + REST, b"a12" + REST),
    "another descriptor was never told": ([OPEN_AGAIN, A, B, FAILED, OTHER_SYNC, C], b"abc" + REST, b"ab2" + REST),
    "truncated bytes do not return": (["ftruncate(f, 0)", A, FAILED], b"", b""),
    "not even before a synced write": (["ftruncate(f, 0)", A, FAILED, B, SYNC], b"\0b", b"\0b"),
    "an append is cut off": ([APPEND, FAILED], b"012" + REST, b"012" + REST),
    "an append leaves zeros before a later one": ([APPEND, FAILED, APPEND], b"012" + REST + b"\0x", b"012" + REST),
    "also if that is synced": ([APPEND, FAILED, APPEND, SYNC], b"012" + REST + b"\0x", b"012" + REST + b"\0x"),
}


@pytest.mark.long
def test_threads_that_share_an_offset_can_write_everything_again(replica: Replica) -> None:
    again = """
import threading
write(f, b'a' * 400_000); fail_sync(); lseek(f, 0, 0)
threads = [threading.Thread(target=lambda: [write(f, b'b' * 1000) for _ in range(100)]) for _ in range(4)]
[thread.start() for thread in threads], [thread.join() for thread in threads], fsync(f)
"""
    assert replica.run(PROGRAM + again).lost_bytes == 0
    assert set(replica.files()["old"]) == {ord("b")}


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("loses_power", [False, True])
def test_only_a_power_loss_drops_more_than_the_failed_writes(replica: Replica, case: str, loses_power: bool) -> None:
    calls, after_kill, after_power_loss = CASES[case]
    replica.execute(PROGRAM + "\n".join(calls))
    loss = replica.run() if loses_power else replica.disk.drop_failed_writes()
    assert not loss.kept
    assert replica.files() == {"old": after_power_loss if loses_power else after_kill}
