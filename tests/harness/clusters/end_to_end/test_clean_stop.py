"""A clean stop reaches the server behind a launcher, and lets it finish."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from rashomon.faults.timing import wait_until
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external_loader import load_external_system
from tests.support.wired import require_networks

pytestmark = pytest.mark.long

PYTHON = f"{sys.executable} -IS"
SERVER = """
import signal, socket, sys, time

def save(*_):
    print("saving", flush=True)
    time.sleep(0.3)
    print("saved", flush=True)
    sys.exit(0)

signal.signal(signal.SIGTERM, save)
listener = socket.create_server(("", 8000)) if sys.argv[1] == "listens" else None
if sys.argv[1] == "udp":
    listener = socket.socket(type=socket.SOCK_DGRAM)
    listener.bind(("", 8000))
if sys.argv[1] == "unix":
    listener = socket.create_server("\\0store", family=socket.AF_UNIX)
print("running", flush=True)
time.sleep(600)
"""
LAUNCHER = """
import signal, socket, subprocess, sys, time

kind, *command = sys.argv[1:]
listener = socket.create_server(("", 9000)) if kind == "listens" else None
if kind == "kills":
    signal.signal(signal.SIGTERM, lambda *_: server.kill())
server = subprocess.Popen(command)
server.wait()
if kind == "stays":
    time.sleep(600)
while kind == "restarts":
    subprocess.call(command)
"""


@pytest.mark.parametrize(
    ("launcher", "server"),
    [
        pytest.param("kills", "listens", marks=pytest.mark.slow),
        pytest.param("kills", "udp", marks=pytest.mark.long),
        pytest.param("kills", "unix", marks=pytest.mark.long),
        pytest.param("dies", "listens", marks=pytest.mark.long),
        pytest.param("dies", "silent", marks=pytest.mark.long),
        pytest.param("listens", "listens", marks=pytest.mark.long),
        pytest.param("stays", "listens", marks=pytest.mark.long),
        pytest.param("restarts", "listens", marks=pytest.mark.long),
    ],
)
def test_the_server_behind_a_launcher_saves_its_data(tmp_path: Path, launcher: str, server: str) -> None:
    require_networks()
    (tmp_path / "server.py").write_text(SERVER)
    (tmp_path / "launcher.py").write_text(LAUNCHER)
    run = f"(while :; do sleep 1; done) & exec {PYTHON} $HERE/launcher.py {launcher} {PYTHON} $HERE/server.py {server}"
    http = {"port": 8000, "operations": {"role": {"request": "GET /"}}}
    (tmp_path / "store.yaml").write_text(json.dumps({"run": run, "http": http}))
    with make_cluster("local", 1, load_external_system(str(tmp_path / "store.yaml"))) as cluster:
        assert wait_until(lambda: "running" in cluster.host.end_of_log("n1"), 60)
        shutdown = cluster.stop("n1", "SIGTERM", 60)
        log = cluster.host.end_of_log("n1")
    assert shutdown and not shutdown.was_killed
    assert log.count("saved") == log.count("saving") > 0, log
