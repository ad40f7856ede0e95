"""Explorations on the workers of a Dask cluster: the same findings as on this machine, whatever happens to the workers."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

import rashomon
from rashomon.cli.main import main
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.clusters.process_ids import identify, is_alive
from rashomon.search.budget import ExplorationBudget
from rashomon.search.dask_executor import DaskExecutor
from rashomon.search.executor import describe_error
from rashomon.simulation.explore.exploration import Exploration
from tests.simulation.explore.test_programs import write_campaign
from tests.simulation.simulator.programs.support import needs_tracer
from tests.support import fake_runs, tasks
from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.snapshots import message_matches, wording
from tests.support.specs import spec_of
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long

DASK = Path(sys.executable).with_name("dask")


@contextmanager
def started(*arguments: object, **more: Any) -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen([DASK, *map(str, arguments)], stderr=subprocess.DEVNULL, **more)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(30)


def worker(address: str, directory: Path, **more: Any) -> Any:
    return started("worker", address, "--nthreads", 1, "--no-dashboard", "--local-directory", directory, **more)


@contextmanager
def listening_scheduler(port: int) -> Iterator[subprocess.Popen[bytes]]:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with started("scheduler", "--host", "127.0.0.1", "--port", port, "--no-dashboard") as process:
        wait_for(listens, 90)
        yield process


@pytest.fixture
def scheduler() -> Iterator[str]:
    port = free_port()
    with listening_scheduler(port):
        yield f"tcp://127.0.0.1:{port}"


@pytest.fixture
def cluster(scheduler: str, tmp_path: Path) -> Iterator[str]:
    with worker(scheduler, tmp_path / "w1"), worker(scheduler, tmp_path / "w2"):
        yield scheduler


def explored(cluster: str, runs: int, run_function: Any, kill: int | None = None) -> Exploration:
    """Explore one case on the cluster, and after 50 runs kill that process."""
    with DaskExecutor(cluster) as executor:
        exploration = Exploration(
            [spec_of()], ExplorationBudget(runs=runs), jobs=executor.jobs, run_function=run_function, executor=executor
        )

        def on_progress() -> None:
            if kill is not None and exploration.total_runs >= 50:
                os.kill(kill, signal.SIGKILL)

        exploration.run(fake_runs.NEVER, lambda case, seed, new: None, on_progress)
    return exploration


def findings(directory: Path) -> Any:
    (path,) = directory.glob("*/*/explore.json")
    return [
        (
            case["case"],
            case["runs"],
            case["coverage"],
            [(finding["seed"], finding["sentence"]) for finding in case["findings"]],
        )
        for case in json.loads(path.read_text("utf-8"))["cases"]
    ]


PROTOCOL = """
from rashomon.node.protocols.quorum import Quorum
from my_names import NAME  # another file of the user

class Own(Quorum):
    name = NAME
"""


def test_a_custom_protocol_has_the_same_findings_on_dask_as_locally(cluster: str, tmp_path: Path) -> None:
    (tmp_path / "my_protocol.py").write_text(PROTOCOL)
    (tmp_path / "my_names.py").write_text("NAME = 'own'\n")
    (tmp_path / "own.yaml").write_text(
        "replicas: 3\nduration_seconds: 5\n"
        "cases:\n- systems: {raft: {bugs: [votes-twice]}}\n- systems: my_protocol:Own\n  workloads: {register: {cas: 0}}\n"
    )
    for place in ("processes", f"dask:{cluster}"):
        command = [sys.executable, "-m", "rashomon", "explore", "own.yaml", "--runs", "16", "--executor", place]
        result = subprocess.run(
            [*command, "--results", place[:4]], cwd=tmp_path, capture_output=True, text=True, timeout=250, check=False
        )
        assert result.returncode == 1, result.stdout + result.stderr
        assert not result.stderr
    assert findings(tmp_path / "proc") == findings(tmp_path / "dask")


def test_shrinking_and_the_simulated_cases_of_a_campaign_use_the_cluster_too(cluster: str, tmp_path: Path) -> None:
    where = ("--executor", f"dask:{cluster}", "--results", str(tmp_path))
    bugs = tmp_path / "bugs.yaml"
    bugs.write_text(
        "cluster: simulated\nduration_seconds: 5\n"
        "systems: {primary-backup: {replication: async, replication_interval_seconds: 10}}\n"
        "faults: {kill: {target: primary, every_seconds: 2}}\nseeds: [1, 2]\nexpect: violation\n"
        "clients: {concurrency: 4, rate_per_second: 10}\n"
    )
    result = CliRunner().invoke(main, ["run", str(bugs), *where])
    assert result.exit_code == 0, result.output
    directories = sorted(tmp_path.glob("bugs/*primary-backup*"))
    assert len(directories) == 2
    result = CliRunner().invoke(main, ["shrink", str(directories[0]), *where])
    assert result.exit_code == 0, result.output
    assert "runs tried" in result.output


def test_no_run_is_lost_or_duplicated_when_a_worker_dies(scheduler: str, tmp_path: Path) -> None:
    with worker(scheduler, tmp_path / "w1"), worker(scheduler, tmp_path / "w2", start_new_session=True) as victim:
        with DaskExecutor(scheduler) as executor:
            wait_for(lambda: executor.jobs == 2, 60)
        exploration = explored(scheduler, 200, fake_runs.slow, kill=victim.pid)
        (case,) = exploration.cases
        assert (case.runs, case.failed) == (200, [])


def test_leaving_the_block_ends_calls_that_never_end(cluster: str) -> None:
    with DaskExecutor(cluster) as executor:
        pid = executor.submit(tasks.own_pid).result(60)
        process = identify(pid)
        assert process is not None
        executor.submit(tasks.sevens_never_end, 7)
        executor.submit(tasks.sevens_never_end, 17)
        time.sleep(0.5)  # so that they run
    wait_for(lambda: not is_alive(process), 5)


def test_errors_and_time_limits_match_those_of_local_processes(cluster: str) -> None:
    with DaskExecutor(cluster) as executor:
        executor.timeout_seconds = 1.0
        assert executor.submit(tasks.double, 4).result(60) == 8
        for call, number, said in (
            (tasks.timeout_error, 0, snapshot("TimeoutError: of the function itself")),
            (tasks.sevens_die, 7, snapshot("its process died (exit code 9)")),
            (tasks.sevens_never_end, 7, snapshot("it did not end within 1 s")),
        ):
            error = executor.submit(call, number).exception(60)
            assert error is not None
            assert wording(describe_error(error).strip()).endswith(said)


def test_a_scheduler_that_is_lost_ends_the_exploration_with_an_error(tmp_path: Path) -> None:
    port = free_port()
    address = f"tcp://127.0.0.1:{port}"
    with (
        listening_scheduler(port) as scheduler,
        worker(address, tmp_path / "w1"),
        pytest.raises(RunFailed, match="Dask"),
    ):
        explored(address, 100_000, fake_runs.slow, kill=scheduler.pid)


def test_unusable_settings_are_rejected(scheduler: str, tmp_path: Path) -> None:
    with pytest.raises(
        BadInput, check=message_matches(snapshot(r"no Dask scheduler responds at tcp://127\.0\.0\.1:9: start one with"))
    ):
        DaskExecutor("tcp://127.0.0.1:9")
    # A worker with other code: the same, and one comment more.
    shutil.copytree(Path(rashomon.__file__).parent, tmp_path / "rashomon")
    with (tmp_path / "rashomon" / "node" / "machine.py").open("a") as file:
        file.write("# changed\n")
    with (
        worker(scheduler, tmp_path / "w1", env={**os.environ, "PYTHONPATH": str(tmp_path)}),
        pytest.raises(
            BadInput,
            check=message_matches(
                snapshot(r"the Dask worker tcp://\S+ has another version of Rashomon, or none: install")
            ),
        ),
    ):
        DaskExecutor(scheduler)


@needs_tracer
def test_a_finding_in_a_program_on_a_worker_repeats_on_this_machine(scheduler: str, tmp_path: Path) -> None:
    campaign = write_campaign(tmp_path, program("c/broadcast", "no-retries"), workloads="broadcast", duration_seconds=3)
    where = ("--executor", f"dask:{scheduler}", "--results", str(tmp_path))
    latest = tmp_path / "latest"
    with worker(scheduler, tmp_path / "worker"):
        for command, code in (
            (["explore", str(campaign), "--runs", "30"], 1),
            (["shrink", str(latest), "--time-limit", "3600"], 0),
        ):
            result = CliRunner().invoke(main, [*command, *where])
            assert result.exit_code == code, result.output
            assert json.loads((latest / "results.json").read_text())["replayable"] is True
