"""The tests that precede a search share one cluster."""

from __future__ import annotations

import json
import os
import sys
import tty

import pytest

from tests.search.end_to_end.test_store_with_past import OPERATIONS, STORE
from tests.support.trial import Trial
from tests.support.wired import require_networks, require_strace

pytestmark = pytest.mark.long


@pytest.fixture
def terminal():
    """Return both ends of a terminal. Unlike a file, a device is not private to a cluster."""
    ours, theirs = os.openpty()
    tty.setraw(theirs)
    yield ours, theirs
    os.close(ours)
    os.close(theirs)


def trial_with_store(directory, first_start, terminal):
    """Describe a store that prints a line on the terminal whenever it starts without data."""
    require_networks()
    require_strace()
    script = f"[ -e started ] || {{ touch started; echo > {os.ttyname(terminal[1])}; {first_start}; }}\n"
    script += f"exec {sys.executable} -IS {STORE}"
    trial = Trial(directory)
    trial.place = trial.folder
    (trial.folder / "store.yaml").write_text(
        json.dumps({"run": script, "http": {"port": 8000, "operations": OPERATIONS}})
    )
    campaign = {"systems": "store.yaml", "replicas": 1, "faults": {"pause": {"for_seconds": 0.5}}}
    (trial.folder / "plan.yaml").write_text(json.dumps(campaign | {"duration_seconds": 3}))
    return trial


def clusters_of(terminal):
    return len(os.read(terminal[0], 100))


def test_the_cluster_of_the_check_also_shows_which_files_are_loaded(tmp_path, terminal):
    trial = trial_with_store(tmp_path, "true", terminal)
    code, output = trial.run("explore", "plan.yaml", "--runs", "1")
    assert code == 0, output
    assert clusters_of(terminal) == 2
    state = json.loads(next(trial.results.rglob("explore-real.json")).read_text())
    assert str(STORE) in state["loaded_files"]["0"]["digests"]


def test_a_store_that_does_not_start_under_strace_is_checked_without_it(tmp_path, terminal):
    trial = trial_with_store(
        tmp_path,
        "grep -q 'TracerPid:.0$' /proc/self/status && ! grep -q 'Seccomp:.2' /proc/self/status || exit 1",
        terminal,
    )
    code, output = trial.run("explore", "plan.yaml", "--runs", "1")
    assert code == 0, output
