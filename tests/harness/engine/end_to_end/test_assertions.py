"""Assertions on real replicas. A later check of the run's directory gives the verdict of the run."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from tests.harness.systems.end_to_end.test_scripts import execute
from tests.support.waiting import wait_for

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("script", "verdict", "code", "shown"),
    [
        ("echo 0", "valid", 0, "1 assertion held"),
        ("cat name", "violation", 1, 'printed "n2" instead of "0"'),
        ("no-such-program", "unknown", 2, "no-such-program: not found"),
    ],
)
def test_the_outcome_is_stored(tmp_path, script, verdict, code, shown):
    replicas = 2 if verdict == "violation" else 1  # the replicas of this server share nothing, so two are never valid
    assertions = {"nothing is unpaid": {"service": f"n{replicas}", "run": script, "output": "0"}}
    scripts = {"prepare": "echo $ME > name", "assertions": assertions}
    clients = {"concurrency": 2, "rate_per_second": 20, "idle": replicas > 1}
    result = execute(tmp_path, scripts, replicas=replicas, faults="none", clients=clients, recovery_seconds=3)
    assert result.verdict == verdict, result.reason
    assert shown in result.reason
    again = CliRunner().invoke(main, ["check", str(result.directory)])
    assert again.exit_code == code, again.output
    assert shown in " ".join(again.output.split())


@pytest.mark.usefixtures("real_files")
def test_an_interrupt_ends_an_assertion_that_hangs(tmp_path):
    scripts, interrupt = (
        {"assertions": {"slow": {"run": "touch $HERE/began; sleep 600", "output": ""}}},
        threading.Event(),
    )
    with ThreadPoolExecutor() as pool:
        running = pool.submit(execute, tmp_path, scripts, interrupt=interrupt, faults="none", recovery_seconds=600)
        try:
            wait_for(lambda: running.done() or (tmp_path / "began").exists(), 60)
        finally:
            interrupt.set()
        result = running.result()
    assert (tmp_path / "began").exists()
    assert (result.verdict, result.interrupted) == ("unknown", True)
