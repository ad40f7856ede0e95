"""Tests that the guard of a cluster saves its logs, without secrets, after the harness was killed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from tests.support.waiting import wait_for

pytestmark = pytest.mark.long

KILLED_HARNESS = """
import os, pathlib, signal, sys
from rashomon.harness.clusters.guard import start_guard
from rashomon.harness.clusters.records import ClusterRecord
from rashomon.harness.clusters.rescued_logs import rescuing_logs_to
from rashomon.secrets.redact import learn_issued, learn_secrets

learn_secrets(["knownbefore"])
with rescuing_logs_to(pathlib.Path(sys.argv[1])):
    record = ClusterRecord.begin("local")
guard = start_guard(record)
learn_secrets(["knownlater"])
learn_issued(["issuedlater"])
record.data.mkdir()
(record.data / "n1.log").write_text("saw knownbefore, knownlater, issuedlater and inherited7\\n")
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_the_logs_of_a_killed_run_are_saved_without_its_secrets(tmp_path):
    logs = tmp_path / "logs"
    environment = {**os.environ, "TMPDIR": str(tmp_path), "DB_PASSWORD": "inherited7"}
    harness = subprocess.run([sys.executable, "-c", KILLED_HARNESS, logs], env=environment, check=False)
    assert harness.returncode == -signal.SIGKILL
    wait_for(logs.exists)
    assert (logs / "n1.log").read_text() == "saw ***, ***, *** and ***\n"
