"""The data that a failed sync loses at the next kill."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.traced_replica import Replica

EIO = "-1 EIO (Input/output error)"
OPEN, OPEN_AGAIN = (f'1 openat(AT_FDCWD<@>, "old", O_RDWR) = {number}<@/old>' for number in (3, 4))
SYNC, OTHER_SYNC, FAILED = "1 fsync(3<@/old>) = 0", "1 fsync(4<@/old>) = 0", f"1 fsync(3<@/old>) = {EIO}"
A, B, C = (f'1 pwrite64(3<@/old>, "{letter}", 1, {offset}) = 1' for offset, letter in enumerate("abc"))
BEGIN = "2 fsync(3<@/old> <unfinished ...>"
THREAD = "1 clone(child_stack=0x1, flags=CLONE_VM|CLONE_FS|CLONE_FILES) = 2"

CASES = {
    "a later sync does not retry the write": ([A, FAILED, B, SYNC, C], b"0bc", b"0b2"),
    "reopening does not help": ([A, FAILED, B, C, OPEN_AGAIN, OTHER_SYNC], b"0bc", b"0bc"),
    "writing again helps": ([A, B, C, FAILED, A, B, SYNC], b"ab2", b"ab2"),
    "synced data stays": ([A, SYNC, B, FAILED, C], b"a1c", b"a12"),
    "another descriptor was never told": ([OPEN_AGAIN, A, B, FAILED, OTHER_SYNC, C], b"abc", b"ab2"),
    "an earlier sync succeeds later": ([A, BEGIN, B, FAILED, "2 <... fsync resumed>) = 0", C], b"a1c", b"a12"),
    "a write during the failed sync": ([A, BEGIN, B, f"2 <... fsync resumed>) = {EIO}", C, SYNC], b"0bc", b"0bc"),
    "an interruption is no failure": ([A, B, "1 fsync(3<@/old>) = ? ERESTARTSYS (x)", SYNC, C], b"abc", b"ab2"),
}


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("loses_power", [False, True])
def test_only_a_power_loss_drops_more_than_the_failed_writes(tmp_path: Path, case: str, loses_power: bool) -> None:
    calls, after_kill, after_power_loss = CASES[case]
    replica = Replica(tmp_path)
    (replica.folder / "old").write_bytes(b"abc3456789")
    loss = replica.was_noted(OPEN, THREAD, *calls, only_failed=not loses_power)
    assert not loss.kept
    assert replica.files() == {"old": (after_power_loss if loses_power else after_kill) + b"3456789"}
