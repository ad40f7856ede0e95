"""After signals, full disks and other accidents, no process is left running, and the history is kept and checked."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.networks.wire_process import why_no_namespaces
from rashomon.harness.clusters.process_ids import is_alive
from tests.support.snapshots import wording
from tests.support.trial import LIMIT_SECONDS, Trial, ended
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long

STORM = """
    systems: multi-paxos
    faults:
      - storm:
          - pause: {target: minority, every_seconds: 1, first_seconds: 0.1, for_seconds: 4}
          - kill: {target: one, every_seconds: 1, first_seconds: 0.2, for_seconds: 4}
          - partition: {every_seconds: 1, first_seconds: 0.1, for_seconds: 4}
    duration_seconds: 60
    minimum_operations: 1
    clients: {concurrency: 5, rate_per_second: 100}
"""
"""Longer than anybody waits for it: a run that is over before the signal comes would show nothing."""
CALM = """
    systems: multi-paxos
    replicas: 3
    duration_seconds: 3
    minimum_operations: 1
    clients: {concurrency: 3, rate_per_second: 100}
"""
WAIT_IN_THE_LAST_PHASE = """
import runpy, sys
from rashomon.harness.runs import run

def show_phase(progress, phase, *rest, show=run.show_phase):
    show(progress, phase, *rest)
    if phase == "reporting":
        sys.stdin.read()

run.show_phase = show_phase
_, _python, _m, *sys.argv = sys.argv
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""
"""Carries out the command behind it, which waits for the end of its input: else it may be over before a signal comes."""


@pytest.fixture
def trial(tmp_path: Path) -> Iterator[Trial]:
    trial = Trial(tmp_path)
    yield trial
    for process in trial.children().values():
        if is_alive(process):
            os.kill(process.pid, signal.SIGKILL)


def wait_until_all_is_broken(trial: Trial) -> None:
    wait_for(
        lambda: all(
            trial.has_happened('"inject"', '"applied"', f'"{fault}"') for fault in ("pause", "kill", "partition")
        ),
        LIMIT_SECONDS,
    )


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_during_faults_ends_the_run_cleanly(trial: Trial, number: signal.Signals) -> None:
    with ended(trial.start(STORM)) as process:
        wait_until_all_is_broken(trial)
        started = trial.children()
        process.send_signal(number)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 130, output
    assert snapshot("interrupted: waiting until all faults are healed") in wording(output)
    assert "Interrupted" in output
    trial.assert_nothing_left(started)
    outcome = trial.outcome()
    assert outcome["interrupted"]
    assert sum(outcome["operations"][kind] for kind in ("ok", "fail", "info")) > 0
    assert outcome["verdict"] == "unknown", outcome["reason"]
    assert (trial.run_directory() / "report.html").exists()
    assert trial.has_happened('"heal"', '"kill"', '"applied"'), "the history records that the fault was healed"


@pytest.mark.parametrize("phase", ["setting up", "working", "healing", "stopping", "checking", "reporting"])
def test_two_signals_at_any_time_leave_nothing(trial: Trial, phase: str) -> None:
    seed = random.SystemRandom().randrange(2**32)
    print(f"seed {seed}")
    dice = random.Random(seed)
    trial.prefix = [sys.executable, "-c", WAIT_IN_THE_LAST_PHASE]
    with ended(trial.start(STORM, "--duration", "1.5", stdin=subprocess.PIPE)) as process:
        trial.wait_for_phase(process, phase)
        for _ in range(2):
            process.send_signal(dice.choice([signal.SIGINT, signal.SIGTERM]))
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 130, output
    assert "Traceback" not in output
    trial.assert_nothing_left({})
    assert (trial.run_directory() / "history.jsonl").exists()
    assert trial.outcome()["verdict"] in ("valid", "unknown")


def test_any_command_cleans_up_after_a_killed_harness(trial: Trial) -> None:
    with ended(trial.start(STORM)) as process:
        wait_until_all_is_broken(trial)
        started = trial.children()
        process.kill()
        process.wait(LIMIT_SECONDS)
    wait_for(lambda: not any(is_alive(process) for process in started.values()))
    code, output = trial.run("list", "checkers")
    assert code == 0, output
    assert output.count("cleaned up after a run that was killed") == 1
    trial.assert_nothing_left(started)
    assert "listening on" in (trial.run_directory() / "logs" / "n1.log").read_text()

    code, output = trial.run("report", str(trial.run_directory()))
    assert code == 0, output
    code, output = trial.run("check", str(trial.run_directory()))
    assert code in (0, 2), output
    assert "valid (linearizable)" in output


def test_a_run_survives_a_closed_output_pipe(trial: Trial) -> None:
    with ended(trial.start(CALM)) as process:
        trial.wait_for_phase(process, "setting up")
        assert process.stdout
        process.stdout.close()
        assert process.wait(LIMIT_SECONDS) == 0
    assert trial.outcome()["verdict"] == "valid"
    assert (trial.results / "trial" / "index.html").exists()


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="there is no /dev/full here")
def test_a_run_survives_a_log_on_a_full_disk(trial: Trial) -> None:
    with Path("/dev/full").open("w") as full, ended(trial.start(CALM, stdout=full, stderr=full)) as process:
        assert process.wait(LIMIT_SECONDS) == 0
    assert trial.outcome()["verdict"] == "valid"


def test_a_run_whose_replica_was_ended_from_outside_continues_and_is_unknown(trial: Trial) -> None:
    with ended(trial.start(CALM)) as process:
        wait_for(lambda: trial.has_happened('"ok"', '"write"'), LIMIT_SECONDS)
        started = trial.children()
        os.kill(started["n2"].pid, signal.SIGKILL)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 2, output
    assert snapshot("n2 exited unexpectedly: ended by SIGKILL") in wording(trial.outcome()["reason"])
    assert "n1 exited unexpectedly" not in trial.outcome()["reason"]
    history = (trial.run_directory() / "history.jsonl").read_text("utf-8")
    assert '"type":"ok"' in history.partition('"f":"died"')[2], "the run continued"
    trial.assert_nothing_left(started)


def test_a_replica_with_a_damaged_journal_says_so_and_nothing_is_left(trial: Trial) -> None:
    with ended(trial.start(CALM)) as process:
        wait_for(lambda: trial.has_happened('"ok"', '"write"'), LIMIT_SECONDS)
        started = trial.children()
        (journal,) = trial.state.glob("rashomon-*/data/*/n2/journal")
        # A damaged last record counts as a torn write.
        wait_for(lambda: b'"slot":3' in journal.read_bytes(), LIMIT_SECONDS)
        with journal.open("r+b") as file:
            file.seek(60)
            file.write(b"XXXXXXXX")
        os.kill(started["n2"].pid, signal.SIGKILL)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 2, output
    assert "is damaged" in trial.outcome()["reason"]
    trial.assert_nothing_left(started)


def test_a_run_whose_network_died_is_unknown(trial: Trial) -> None:
    with ended(trial.start(f"{CALM}    recovery_seconds: 3\n")) as process:
        # On a slow machine, the first successful write can come so late that the run is over before the kill.
        trial.wait_for_phase(process, "working")
        started = trial.children()
        os.kill(started["network" if why_no_namespaces() is None else "proxy"].pid, signal.SIGKILL)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 2, output
    assert snapshot("can't be trusted") in wording(trial.outcome()["reason"])
    trial.assert_nothing_left(started)


def test_results_that_cannot_be_written_give_a_short_error(trial: Trial) -> None:
    trial.results.write_text("a file in the way")
    with ended(trial.start(CALM)) as process:
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 4
    assert wording(output).startswith(snapshot("rashomon: cannot create a directory in "))
    assert len(output.splitlines()) == 1


def test_results_that_vanish_under_a_run_fail_it_and_nothing_is_left(trial: Trial) -> None:
    with ended(trial.start(CALM)) as process:
        wait_for(lambda: trial.has_happened('"ok"', '"write"'), LIMIT_SECONDS)
        started = trial.children()
        trial.results.rename(trial.folder / "elsewhere")
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 4, output
    assert "Traceback" not in output
    trial.assert_nothing_left(started)


@pytest.fixture
def full_disk(tmp_path: Path) -> Iterator[Path]:
    """A directory on a 64 kB file system. Skips the test if the file system cannot be mounted."""
    directory = tmp_path / "disk"
    directory.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=64k", "none", str(directory)]
    try:
        mounted = subprocess.run(mount, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        mounted = False
    if not mounted:
        pytest.skip("needs root: no small disk can be mounted here")
    yield directory
    subprocess.run(["umount", "--lazy", str(directory)], check=True)


def test_a_disk_that_fills_up_ends_the_run_with_an_error(trial: Trial, full_disk: Path) -> None:
    trial.results = full_disk / "results"
    campaign = CALM.replace("rate_per_second: 100", "rate_per_second: 0").replace(
        "duration_seconds: 3", "duration_seconds: 30"
    )
    with ended(trial.start(campaign)) as process:
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 4, output
    assert snapshot("No space left on device): free some space") in wording(" ".join(output.split()))
    assert "Traceback" not in output
    trial.assert_nothing_left({})
    lines = (trial.run_directory() / "history.jsonl").read_text().splitlines()
    assert len(lines) > 100
    assert all(json.loads(line) for line in lines), "whole lines only"


def test_a_full_disk_for_the_journals_gives_an_error_and_nothing_is_left(trial: Trial, full_disk: Path) -> None:
    (full_disk / "filler").write_bytes(b"x" * 50_000)
    trial.state = full_disk
    # Without room in memory, replicas store their journals in the temporary directory.
    trial.prefix = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs -o size=64k none /dev/shm && exec "$0" "$@"']
    with ended(trial.start(CALM)) as process:
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 4, output
    assert snapshot("No space left on device") in wording(" ".join(output.split()))
    assert "Traceback" not in output
    trial.assert_nothing_left({})


def test_two_runs_at_the_same_time_share_a_directory_of_results(trial: Trial) -> None:
    with ended(trial.start(CALM)) as first, ended(trial.start(CALM)) as other:
        outputs = [process.communicate(timeout=LIMIT_SECONDS)[0] for process in (first, other)]
    assert (first.returncode, other.returncode) == (0, 0), "\n".join(outputs)
    runs = [path for path in (trial.results / "trial").iterdir() if path.is_dir()]
    assert len(runs) == 2
    assert all((run / "report.html").exists() for run in runs)
    trial.assert_nothing_left({})


def test_a_directory_in_the_place_of_the_link_to_the_latest_run_is_left_alone(trial: Trial) -> None:
    (trial.results / "latest").mkdir(parents=True)
    with ended(trial.start(CALM, "--duration", "1")) as process:
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert process.returncode == 0, output
    assert list((trial.results / "latest").iterdir()) == []
