"""Cleanup stops the processes that a killed command left running, and leaves clusters that are still in use alone."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import cleanup
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.process_ids import ProcessId, _info_from_ps, identify, is_alive, is_stopped, kill
from rashomon.harness.clusters.records import ClusterRecord, find_detached, records, state_directory, try_lock
from tests.support.snapshots import message_contains, wording
from tests.support.waiting import wait_for

Sleeper = subprocess.Popen[bytes]


@pytest.fixture(autouse=True)
def private_state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.fixture
def sleeper() -> Iterator[Callable[[], Sleeper]]:
    """Return a function that starts an idle process in a separate session, as replicas are started."""
    started: list[Sleeper] = []

    def start() -> Sleeper:
        started.append(subprocess.Popen(["sleep", "300"], start_new_session=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait(10)


def dead_owner() -> ProcessId:
    """The identity of a process that has ended."""
    with subprocess.Popen(["sleep", "300"]) as process:
        identity = identify(process.pid)
        process.kill()
    assert identity
    return identity


def orphaned(children: dict[str, Sleeper]) -> ClusterRecord:
    """The record of a local cluster whose harness is gone."""
    record = ClusterRecord.begin("local")
    for name, process in children.items():
        record.add_process(name, process.pid)
    record.data.mkdir()
    (record.data / "n1.log").write_text("something")
    record.owner = dead_owner()
    record.save()
    return record


@pytest.mark.slow
def test_cleanup_of_a_killed_run_includes_paused_processes(sleeper: Callable[[], Sleeper]) -> None:
    running, paused = sleeper(), sleeper()
    paused.send_signal(signal.SIGSTOP)
    wait_for(lambda: is_stopped(paused.pid))
    record = orphaned({"n1": running, "n2": paused})

    sentences = clean_up()

    assert running.wait(10) == paused.wait(10) == -signal.SIGKILL
    assert not record.path.exists()
    assert not record.data.exists()
    assert len(sentences) == 1
    assert "stopped 2 processes" in sentences[0]
    assert clean_up() == []


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self/environ").exists(), reason="only /proc tells what a replica has started")
def test_child_processes_end_with_their_replica(sleeper: Callable[[], Sleeper]) -> None:
    record = orphaned({"n1": sleeper()})
    daemon = subprocess.Popen(["sleep", "300"], env={**os.environ, **record.mark}, start_new_session=True)
    clean_up()
    assert daemon.wait(10) == -signal.SIGKILL


def test_an_active_run_is_not_touched(sleeper: Callable[[], Sleeper]) -> None:
    child = sleeper()
    record = ClusterRecord.begin("local")
    record.add_process("n1", child.pid)
    assert clean_up() == []
    assert child.poll() is None
    assert [found.name for found in records()] == [record.name]
    record.remove()
    assert list(records()) == []


@pytest.mark.slow
def test_a_reused_pid_is_never_killed(sleeper: Callable[[], Sleeper]) -> None:
    stranger = sleeper()
    record = orphaned({})
    record.children["n1"] = ProcessId(stranger.pid, "at another time")
    record.save()
    (sentence,) = clean_up()
    assert wording(sentence).endswith(snapshot("removed its data"))
    assert stranger.poll() is None
    assert not record.path.exists()


@pytest.mark.slow
def test_an_owner_whose_pid_was_reused_counts_as_dead(sleeper: Callable[[], Sleeper]) -> None:
    child = sleeper()
    record = orphaned({"n1": child})
    record.owner = ProcessId(os.getpid(), "at another time")
    record.save()
    assert len(clean_up()) == 1
    assert child.wait(10) == -signal.SIGKILL


@pytest.mark.slow
def test_a_detached_cluster_is_kept_until_all_its_processes_have_exited(sleeper: Callable[[], Sleeper]) -> None:
    child = sleeper()
    record = orphaned({"n1": child})
    record.owner = None
    record.save()
    assert clean_up() == []
    assert child.poll() is None
    found = find_detached("local")
    assert found
    assert found.children["n1"].pid == child.pid
    assert find_detached("docker") is None

    child.kill()
    child.wait(10)
    assert "has stopped" in clean_up()[0]
    assert find_detached("local") is None


def test_a_record_that_cannot_be_read_is_reported_and_removed() -> None:
    (state_directory() / "records").mkdir()
    (state_directory() / "records" / "local-1-ab.json").write_text("{half")
    (state_directory() / "records" / "local-2-ab.json").write_text(json.dumps({"kind": "local"}))
    sentences = clean_up()
    assert len(sentences) == 2
    assert all(snapshot("removed the unreadable cluster record") in wording(sentence) for sentence in sentences)
    assert clean_up() == []


def test_containers_that_cannot_be_repaired_now_keep_their_record(monkeypatch: pytest.MonkeyPatch) -> None:
    repair = pytest.importorskip("rashomon.harness.clusters.container_repair")

    def no_engine(facts: object) -> str:
        raise ClusterError("the Docker engine does not respond")

    monkeypatch.setattr(repair, "clean_up_containers", no_engine)
    record = ClusterRecord.begin("docker", project="p", was_up=True, added=[], parts=[])
    record.owner = dead_owner()
    record.save()
    assert snapshot("the Docker engine does not respond") in wording(clean_up()[0])
    assert record.path.exists()

    monkeypatch.setattr(repair, "clean_up_containers", lambda facts: f"repaired {facts['project']}")
    assert clean_up()[0].endswith("repaired p")
    assert not record.path.exists()


def test_the_state_directory_is_private_to_the_user(tmp_path: Path) -> None:
    assert state_directory().stat().st_mode & 0o777 == 0o700
    state_directory().chmod(0o755)
    with pytest.raises(ClusterError, check=message_contains(snapshot("not private to this user"))):
        state_directory()


def test_a_state_directory_that_is_a_symlink_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "elsewhere").mkdir(mode=0o700)
    (tmp_path / f"rashomon-{os.getuid()}").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(ClusterError, check=message_contains(snapshot("not private to this user"))):
        state_directory()


@pytest.mark.slow
def test_a_lock_is_exclusive_and_is_released_when_its_holder_is_killed(tmp_path: Path) -> None:
    code = (
        "from rashomon.harness.clusters.records import try_lock\n"
        "lock = try_lock('docker')\nprint('held', flush=True)\ninput()"
    )
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment
    ) as holder:
        assert holder.stdout
        holder.stdout.readline()
        assert try_lock("docker") is None
        holder.kill()
    lock = try_lock("docker")
    assert lock
    lock.close()


@pytest.mark.slow
def test_two_commands_that_clean_up_at_once_do_each_thing_once(sleeper: Callable[[], Sleeper]) -> None:
    orphaned({"n1": sleeper()})
    orphaned({"n1": sleeper()})
    sentences: list[str] = []
    threads = [threading.Thread(target=lambda: sentences.extend(clean_up())) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(30)
    assert len(sentences) == 2


@pytest.mark.slow
def test_a_command_that_would_wait_forever_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cleanup, "LOCK_WAIT_SECONDS", 0.1)
    lock = try_lock("cleanup")
    assert lock
    with lock, pytest.raises(ClusterError, check=message_contains(snapshot("has been cleaning up"))):
        clean_up()


@pytest.mark.slow
def test_many_threads_may_note_processes_in_one_record(sleeper: Callable[[], Sleeper]) -> None:
    record = ClusterRecord.begin("local")
    processes = [sleeper() for _ in range(8)]
    threads = [
        threading.Thread(target=record.add_process, args=(f"n{number}", process.pid))
        for number, process in enumerate(processes)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    assert len(ClusterRecord.load(record.path).children) == 8
    record.remove()


@pytest.mark.slow
def test_a_process_identity_is_valid_until_the_process_exits(sleeper: Callable[[], Sleeper]) -> None:
    process = sleeper()
    identity = identify(process.pid)
    assert identity
    assert is_alive(identity)
    assert identify(process.pid) == identity
    assert kill(identity)
    wait_for(lambda: not is_alive(identity))  # dead, although its exit code has not been collected yet
    assert not kill(identity)
    process.wait(10)
    assert identify(process.pid) is None


@pytest.mark.slow
def test_a_run_that_may_not_open_enough_files_says_so() -> None:
    code = """
import resource
from rashomon.harness.clusters.process_ids import allow_open_files
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 128))
allow_open_files(100)
print(resource.getrlimit(resource.RLIMIT_NOFILE))
allow_open_files(1_000)
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == "(100, 128)\n"
    assert snapshot("too many open files: this run needs up to 1,000, and the system allows 128") in wording(
        done.stderr
    )


@pytest.mark.slow
def test_without_proc_ps_gives_the_same_information(sleeper: Callable[[], Sleeper]) -> None:
    process = sleeper()
    seen, again = _info_from_ps(process.pid), _info_from_ps(process.pid)
    assert seen and again
    assert seen.started == again.started  # its state may change while it starts
    process.send_signal(signal.SIGSTOP)
    wait_for(lambda: (now := _info_from_ps(process.pid)) is not None and now.state == "T")
    process.kill()
    process.wait(10)
    assert _info_from_ps(process.pid) is None
