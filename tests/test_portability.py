"""`import rashomon`, `check` and simulated runs need nothing that only Unix has, and replicas nothing that only Linux has."""

from __future__ import annotations

import subprocess
import sys
import threading
from pathlib import Path

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import NoProgress, run
from tests.support import ROOT

pytestmark = pytest.mark.long

PROGRAM = """
import os, signal, sys

for name in ("fcntl", "grp", "pty", "pwd", "resource", "syslog", "termios", "tty"):
    sys.modules[name] = None
for module, names in (
    (os, ("fdatasync", "fork", "getuid", "killpg", "sched_getaffinity", "setsid")),
    (signal, ("SIGHUP", "SIGKILL", "SIGSTOP", "SIGCONT", "SIGCHLD", "SIGPIPE", "pthread_sigmask", "setitimer")),
):
    for name in names:
        if hasattr(module, name):
            delattr(module, name)

from pathlib import Path

import rashomon
from rashomon.simulation.explore.exploration import Exploration
from rashomon.simulation.explore.simulate_and_check import explore_run
from rashomon.harness.campaign.load import Overrides, load_campaign

case = load_campaign(Path("campaigns/explore-bugs.yaml"), Overrides(cluster="simulated"))[0]
history = [{"f": "write", "value": 1, "call": 0, "return": 1}, {"f": "read", "result": 2, "call": 2, "return": 3}]
assert rashomon.check(history, "register").verdict == "violation"
result = explore_run(case, 1)
assert result.shortcoming is None and not result.undecided, result
"""


def test_simulated_runs_need_nothing_that_only_unix_has() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, check=True, timeout=60)


LIKE_MACOS = """
import os, sys

del os.fdatasync


def hide_procfs(event, arguments):
    if event == "open" and str(arguments[0]).startswith("/proc/self/fd/"):
        raise FileNotFoundError(arguments[0])


sys.addaudithook(hide_procfs)
"""
POWER_LOSS = """
systems: raft
replicas: 1
duration_seconds: 1.5
minimum_operations: 1
faults: {power: [kill: {power: true, at_seconds: [0.5], for_seconds: 0.1}]}
"""


def test_real_replicas_need_neither_fdatasync_nor_procfs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """macOS has neither. Replicas inherit `sys.path`, so they import this `sitecustomize` when they start."""
    (tmp_path / "sitecustomize.py").write_text(f"{LIKE_MACOS}\nopen({str(tmp_path / 'imported')!r}, 'w').close()")
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "campaign.yaml").write_text(POWER_LOSS)
    (case,) = load_campaign(tmp_path / "campaign.yaml")
    results = run(case, tmp_path / "run", NoProgress(), threading.Event()).as_json()
    assert (tmp_path / "imported").exists()
    assert (results["verdict"], results["faults"]["verified"]) == ("valid", 1), results["reason"]
