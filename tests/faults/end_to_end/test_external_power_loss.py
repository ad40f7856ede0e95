"""In a power loss, an external system loses the data that it did not sync. The system runs under strace."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.errors import RunFailed
from rashomon.harness.history.events import Event
from tests.support.file_store_runs import STORE, completed, run_until, verdict_of_checkers
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.wired import require_disk_errors, require_strace

pytestmark = pytest.mark.slow

POWER = {"kill": {"power": True, "trigger": {"log": "snapshot written", "cooldown_seconds": 2}, "for_seconds": 0.1}}
NOTHING_LOST = "no power loss in this run discarded a single byte"


@pytest.fixture(autouse=True)
def strace() -> None:
    require_strace()


def has_read_after_restart(history: list[Event]) -> bool:
    restarts = [event for event in completed(history, "heal") if event["fault"] == "kill"]
    reads = completed(history[restarts[0]["index"] :], "read") if restarts else []
    return sum(read["type"] == "ok" for read in reads) > 30


def test_a_store_that_forgets_one_sync_loses_writes(tmp_path: Path) -> None:
    without_sync = {"systems": {"store.yaml": {"forgets": True}}, "expect": "violation", "until_violation": True}
    results, history = run_until(tmp_path, lambda history: False, faults=POWER, **without_sync)
    assert {check["checker"]: check["verdict"] for check in results["checks"]}["linearizable"] == "violation"
    assert "n1 lost 0 bytes" not in completed(history, "inject")[0]["evidence"]["detail"]
    assert not any(NOTHING_LOST in note or "`prepare`" in note for note in results["notes"])


def test_a_run_says_that_no_power_loss_discarded_anything(tmp_path: Path) -> None:
    script = f"cd /dev/shm; exec {STORE}"  # outside the replica's directory
    faults = {"kill": {"power": True, "at_seconds": [0], "for_seconds": 0.1}}
    results, _ = run_until(tmp_path, lambda history: completed(history, "heal"), script, faults=faults)
    assert any(NOTHING_LOST in note for note in results["notes"])


@pytest.mark.parametrize(
    ("faults", "hint"),
    [
        (POWER, snapshot("io_uring and Linux AIO are disabled for `power: true`:")),
        ("sync-fails", snapshot("io_uring and Linux AIO are disabled for `sync-fails`:")),
        ("disk-full", snapshot("io_uring is disabled for `disk-full`:")),
    ],
)
def test_a_program_that_cannot_do_without_io_uring_gets_a_hint(tmp_path: Path, faults: object, hint: str) -> None:
    if faults != POWER:
        require_disk_errors()
    program = "import ctypes, os; os._exit(-ctypes.CDLL(None).syscall(425, 8, ctypes.create_string_buffer(120)))"
    with pytest.raises(RunFailed, check=message_contains(hint)):
        run_until(tmp_path, bool, f'exec $PYTHON -ISc "{program}"', faults=faults)


def test_a_startup_file_that_was_lost_is_named_and_the_crash_is_reported_once(tmp_path: Path) -> None:
    script = f"[ -e name ] || echo alpha > name; grep alpha name; exec {STORE}"
    faults = {"kill": {"power": True, "at_seconds": [0.2, 1], "for_seconds": 0.1}}
    results, history = run_until(tmp_path, lambda history: len(completed(history, "heal")) > 1, script, faults=faults)
    evidence = completed(history, "inject")[0]["evidence"]
    assert "6 in name" in evidence["detail"]
    assert {"replica": "n1", "file": "name", "lost_bytes": 6} in evidence["measurements"]
    (note,) = [note for note in results["notes"] if "`prepare`" in note]
    assert snapshot("before the workload began and never synced: n1/name.") in wording(note)
    assert len(completed(history, "died")) == 1


def test_a_store_that_syncs_holds_also_after_a_pause_and_every_mapped_file_is_named(tmp_path: Path) -> None:
    mapper = (
        "import mmap, time; files = [open(f'table{number}', 'w+b') for number in range(5)]; "
        "[(file.truncate(9), mmap.mmap(file.fileno(), 0)) for file in files]; open('mapped', 'w')"
    )
    script = {
        "store": f"until [ -e mapped ]; do sleep 0.1; done; exec {STORE}",
        "mapper": f'exec $PYTHON -ISc "{mapper}; time.sleep(999)"',
    }
    faults = {"both": [POWER, {"pause": {"at_seconds": [0], "for_seconds": 0.1}}]}
    results, history = run_until(tmp_path, has_read_after_restart, script, faults=faults)
    assert verdict_of_checkers(results) == "valid", results["reason"]
    assert snapshot("bytes that were not synced") in wording(str(completed(history, "inject")))
    tables = ", ".join(f"n1/table{number}" for number in range(5))
    assert any(f"could not be tracked: {tables} (mapped into memory)" in note for note in results["notes"])


def test_a_mapped_file_with_content_keeps_a_power_loss_from_passing(tmp_path: Path) -> None:
    mapper = (
        "import mmap, time; file = open('table', 'w+b'); file.truncate(9); table = mmap.mmap(file.fileno(), 0); "
        "table[:4] = b'data'; open('mapped', 'w'); time.sleep(999)"
    )
    script = {
        "store": f"until [ -e mapped ]; do sleep 0.1; done; exec {STORE}",
        "mapper": f'exec $PYTHON -ISc "{mapper}"',
    }
    results, _ = run_until(tmp_path, has_read_after_restart, script, faults=POWER)
    (doubt,) = (check for check in results["checks"] if check["checker"] == "faults")
    assert (doubt["verdict"], "n1/table" in doubt["sentence"]) == ("unknown", True)


def test_a_traced_replica_that_dies_has_its_exit_code_though_its_child_lives(tmp_path: Path) -> None:
    with pytest.raises(RunFailed, check=message_matches(snapshot(r"n1 .*exit code 5.*no such table"))):
        run_until(tmp_path, bool, "sleep 999 & echo no such table; exit 5", faults=POWER)


def test_without_strace_no_replica_starts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.harness.clusters.power.why_no_tracing", lambda: "strace is not installed")
    with pytest.raises(
        RunFailed,
        check=message_contains(
            snapshot("`power: true` and `sync-fails` need strace for this system, but strace is not installed")
        ),
    ):
        run_until(tmp_path, bool, faults=POWER)
