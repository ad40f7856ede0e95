"""In a power loss, an external system loses the data that it did not sync."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.history.events import Event
from rashomon.common.errors import RunFailed
from tests.support.file_store_runs import STORE, completed, run_until, verdict_of_checkers
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.wired import require_disk_errors

pytestmark = pytest.mark.long

POWER = {"kill": {"power": True, "trigger": {"log": "snapshot written", "cooldown_seconds": 2}, "for_seconds": 0.1}}
ONE_POWER_LOSS = {"kill": {**POWER["kill"], "trigger": {"log": "ready to lose", "cooldown_seconds": 100}}}
NOTHING_LOST = "no power loss in this run discarded a single byte"


@pytest.fixture(autouse=True)
def interception() -> None:
    require_disk_errors()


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
    program = "import ctypes, os; os._exit(-ctypes.CDLL(None).syscall(425, 8, ctypes.create_string_buffer(120)))"
    with pytest.raises(RunFailed, check=message_contains(hint)):
        run_until(tmp_path, bool, f'exec $PYTHON -ISc "{program}"', faults=faults)


def test_a_startup_file_that_was_lost_is_named_and_the_crash_is_reported_once(tmp_path: Path) -> None:
    script = f"[ -e name ] || echo alpha > name; grep alpha name; exec {STORE}"
    faults = {"kill": {"power": True, "at_seconds": [0.2, 1], "for_seconds": 0.1}}
    results, history = run_until(tmp_path, lambda history: len(completed(history, "heal")) > 1, script, faults=faults)
    evidence = completed(history, "inject")[0]["evidence"]
    assert "6 in name" in evidence["detail"]
    assert {"replica": "n1", "file": "name", "lost_bytes": 6, "is_from_setup": True} in evidence["measurements"]
    (note,) = [note for note in results["notes"] if "`prepare`" in note]
    assert snapshot("before the workload began and never synced: n1/name.") in wording(note)
    assert len(completed(history, "died")) == 1


def test_a_store_that_syncs_holds_also_after_a_pause_and_with_mapped_files(tmp_path: Path) -> None:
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
    assert not any("could not be tracked" in note for note in results["notes"])


def test_a_synced_setup_spares_only_what_a_mapping_had_before_the_workload(tmp_path: Path) -> None:
    """The second store goes to a page that is dirty already, so the file keeps its timestamp."""
    mapper = (
        "import mmap, os, time; file = open('table', 'a+b'); file.truncate(2); table = mmap.mmap(file.fileno(), 0); "
        "print('table', table[:], flush=True); table[0] = 65; open('mapped', 'w')\n"
        "while not os.path.exists('data/store.dump'): time.sleep(0.05)\n"
        "while True: table[1] = 66; print('ready to lose', flush=True); time.sleep(0.1)"
    )
    script = {
        "store": f"until [ -e mapped ]; do sleep 0.1; done; exec {STORE}",
        "mapper": f'exec $PYTHON -ISc "{mapper}"',
    }
    run_until(tmp_path, has_read_after_restart, script, faults=ONE_POWER_LOSS, synced_setup=True)
    assert "table b'A\\x00'" in next(tmp_path.rglob("logs/n1.log")).read_text()


def test_a_mapped_file_outside_the_directory_keeps_a_power_loss_from_passing(tmp_path: Path) -> None:
    mapper = (
        "import mmap, time; file = open('/tmp/table', 'w+b'); file.truncate(9); table = mmap.mmap(file.fileno(), 0); "
        "table[:4] = b'data'; open('mapped', 'w'); time.sleep(999)"
    )
    script = {
        "store": f"until [ -e mapped ]; do sleep 0.1; done; exec {STORE}",
        "mapper": f'exec $PYTHON -ISc "{mapper}"',
    }
    results, _ = run_until(tmp_path, has_read_after_restart, script, faults=POWER)
    (doubt,) = (check for check in results["checks"] if check["checker"] == "faults")
    assert (doubt["verdict"], "n1:/tmp/table" in doubt["sentence"]) == ("unknown", True)


def test_a_crash_is_no_finding_if_a_log_file_has_an_interrupted_call(tmp_path: Path) -> None:
    failing = "until [ -e data/store.dump ]; do sleep 0.1; done; echo Interrupted system call > error.log; exit 1"
    faults = {"kill": {"power": True, "at_seconds": [100]}}
    results, _ = run_until(tmp_path, lambda history: completed(history, "died"), f"{STORE} & {failing}", faults=faults)
    assert (results["verdict"], 'n1 logged "Interrupted system call"' in str(results["checks"])) == ("unknown", True)


def test_a_traced_replica_that_dies_has_its_exit_code_though_its_child_lives(tmp_path: Path) -> None:
    with pytest.raises(RunFailed, check=message_matches(snapshot(r"n1 .*exit code 5.*no such table"))):
        run_until(tmp_path, bool, "sleep 999 & echo no such table; exit 5", faults=POWER)


@pytest.mark.long
def test_what_a_clean_shutdown_has_not_synced_is_lost_after_the_restart(tmp_path: Path) -> None:
    announce = "if [ -s snapshot ]; then while sleep 0.1; do echo ready to lose; done & fi"
    script = f'touch snapshot; echo "has $(wc -c < snapshot)"; {announce}; {STORE} || true; echo saved > snapshot'
    faults = {"both": [{"restart": {"at_seconds": [0], "for_seconds": 0.1}}, ONE_POWER_LOSS]}
    run_until(tmp_path, lambda history: len(completed(history, "heal")) > 1, script, faults=faults)
    assert re.findall(r"has (\d+)", next(tmp_path.rglob("logs/n1.log")).read_text()) == ["0", "6", "0"]


def test_a_script_keeps_its_write_next_to_an_unsynced_write_of_the_replica(tmp_path: Path) -> None:
    announce = "while sleep 0.1; do [ ! -e done ] || echo ready to lose; done"
    script = f"touch shared; cat shared; printf replica > shared; {announce} & exec {STORE}"
    scripts = {
        "inject": "printf S | dd of=shared conv=notrunc,fsync; touch on done",
        "verify": "test -e on",
        "heal": "rm on",
    }
    write = {"script": {**scripts, "at_seconds": [0], "for_seconds": 0.1}}
    run_until(tmp_path, has_read_after_restart, script, faults={"both": [write, ONE_POWER_LOSS]})
    assert "Seplica" in next(tmp_path.rglob("logs/n1.log")).read_text()
