"""Kills the harness at random times. Its processes must exit within seconds, and the next command removes the rest.

There are few kills by default. For more:

    RASHOMON_KILLS=60 pytest -s tests/harness/clusters/end_to_end/test_killed_harness.py
"""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import time
from pathlib import Path

import pytest

from rashomon.common.errors import EXIT_AS_EXPECTED, EXIT_UNKNOWN, EXIT_VIOLATION
from rashomon.harness.clusters.hosts.docker.compose import PROJECT
from rashomon.harness.clusters.process_ids import is_stopped
from tests.support.trial import LIMIT_SECONDS, Trial, ended
from tests.support.waiting import wait_for

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not Path("/proc/self/environ").exists(), reason="/proc is needed to find leftover processes"),
]

KILLS = int(os.environ.get("RASHOMON_KILLS", "3"))
SEED = int(os.environ.get("RASHOMON_SEED", str(random.SystemRandom().randrange(10**6))))
MAX_SECONDS_BEFORE_KILL = 6.0
MAX_SECONDS_OF_CONTAINERS = 40.0  # they take long to start

CLIENTS = "{concurrency: 5, rate_per_second: 100}"
CONTAINERS = f"""
    systems: multi-paxos
    cluster: docker
    replicas: 3
    faults: [{{pause: {{target: minority, every_seconds: 2, first_seconds: 0.5, for_seconds: 5}}}}]
    duration_seconds: 60
    clients: {CLIENTS}
"""
UNREPLICATED = "a program that ignores its standard input"
"""The only campaign whose history may have a violation: its three replicas share no data."""
CAMPAIGNS = {
    "all paused": f"""
        systems: multi-paxos
        replicas: 3
        faults: [{{pause: {{target: all, first_seconds: 0.5, for_seconds: 50}}}}]
        duration_seconds: 60
        clients: {CLIENTS}
    """,
    "overlapping faults": f"""
        systems: raft
        replicas: 5
        faults:
          - storm:
              - pause: {{target: minority, every_seconds: 1, first_seconds: 0.1, for_seconds: 4}}
              - kill: {{target: one, every_seconds: 1, first_seconds: 0.2, for_seconds: 2}}
              - partition: {{every_seconds: 1, first_seconds: 0.1, for_seconds: 4}}
        duration_seconds: 60
        clients: {CLIENTS}
    """,
    UNREPLICATED: f"""
        systems: tests.support.dictionary:Dictionary
        replicas: 3
        workloads: {{register: {{cas: 0}}}}
        faults: [{{pause: {{target: one, every_seconds: 2, first_seconds: 0.5, for_seconds: 1.5}}}}]
        duration_seconds: 60
        clients: {CLIENTS}
    """,
}


def kill_a_run(trial: Trial, campaign: str, phase: str | None, delay_seconds: float) -> None:
    """Start the campaign, and kill the harness `delay_seconds` after the phase begins (or after the start, without a
    phase).
    """
    with ended(trial.start(campaign)) as process:
        if phase:
            trial.wait_for_phase(process, phase)
        time.sleep(delay_seconds)  # the random delay is the input of the test
        process.kill()
        process.wait(LIMIT_SECONDS)


def check_history(trial: Trial, may_violate: bool = False) -> int:
    """Verify that the run's events are complete and that `check` accepts them, and return their number.

    Like any command, `check` cleans up first. A truncated history may prove nothing, but it must not show a violation
    for a correct protocol.
    """
    history = trial.results / "latest" / "history.jsonl"
    events = [json.loads(line) for line in history.read_text().splitlines()] if history.exists() else []
    has_client_events = any(isinstance(event["process"], int) for event in events)
    code, output = trial.run(*(["check", str(trial.run_directory())] if has_client_events else ["list", "checkers"]))
    allowed = {EXIT_AS_EXPECTED, EXIT_UNKNOWN} if has_client_events else {EXIT_AS_EXPECTED}
    if may_violate and has_client_events:
        allowed.add(EXIT_VIOLATION)
    assert code in allowed, output
    assert "Traceback" not in output
    return len(events)


@pytest.mark.parametrize("number", range(KILLS))
def test_no_process_outlives_a_killed_harness(tmp_path: Path, number: int) -> None:
    rng = random.Random(f"{SEED}/{number}")
    name = list(CAMPAIGNS)[number % len(CAMPAIGNS)]
    phase, delay_seconds = rng.choice([None, "working", "working"]), rng.uniform(0, MAX_SECONDS_BEFORE_KILL)
    trial = Trial(tmp_path)
    kill_a_run(trial, CAMPAIGNS[name], phase, delay_seconds)
    killed, left = time.monotonic(), trial.running()
    paused = sum(is_stopped(process.pid) for process in left)
    wait_for(lambda: not trial.running())
    seconds = time.monotonic() - killed
    events = check_history(trial, may_violate=name == UNREPLICATED)
    trial.assert_nothing_left({})
    print(
        f"seed {SEED}, {number}: {name}, {delay_seconds:.1f} s after {phase or 'the start'}; {len(left)} processes, {paused} "
        f"paused, ended in {seconds:.2f} s; {events} events"
    )


def test_no_process_outlives_a_killed_harness_whose_files_are_gone(tmp_path: Path) -> None:
    trial = Trial(tmp_path)
    with ended(trial.start(CAMPAIGNS["all paused"])) as process:
        trial.wait_for_phase(process, "working")
        process.send_signal(signal.SIGSTOP)  # otherwise the harness could write its records again
        wait_for(lambda: is_stopped(process.pid))
        next(trial.state.glob("rashomon-*")).rename(tmp_path / "gone")  # atomically, because the replicas still write
        process.kill()
        process.wait(LIMIT_SECONDS)
    wait_for(lambda: not trial.running())


def containers_networks_and_volumes() -> list[str]:
    """List the Docker resources of the harness's own Compose project."""
    ours = f"label=com.docker.compose.project={PROJECT}"
    commands = (["ps", "--all"], ["network", "ls"], ["volume", "ls"])
    listed = [
        subprocess.run(["docker", *command, "--quiet", "--filter", ours], capture_output=True, text=True, check=True)
        for command in commands
    ]
    return [name for result in listed for name in result.stdout.split()]


@pytest.mark.docker
@pytest.mark.parametrize("number", range(max(1, KILLS // 10)))
def test_the_next_command_removes_the_containers_of_a_killed_harness(tmp_path: Path, number: int) -> None:
    if containers_networks_and_volumes():
        pytest.skip("the docker cluster is in use")
    rng = random.Random(f"{SEED}/containers/{number}")
    delay_seconds = rng.uniform(0, MAX_SECONDS_OF_CONTAINERS)
    trial = Trial(tmp_path, own_state=False)
    kill_a_run(trial, CONTAINERS, "setting up", delay_seconds)
    left = len(containers_networks_and_volumes())
    events = check_history(trial)
    assert containers_networks_and_volumes() == []
    print(
        f"seed {SEED}, {number}: {delay_seconds:.1f} s after the start; {left} containers, networks and volumes; {events} events"
    )
