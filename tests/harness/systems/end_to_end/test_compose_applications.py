"""An application in a Compose file: its services as targets, its start, its restart policies, and its scripts."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from tests.support.external_systems import results_of, skip_client_check
from tests.support.snapshots import wording
from tests.support.trial import LIMIT_SECONDS, Trial, ended
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker]

PROGRAM = '''
"""With the argument `store`, keeps values in files. Otherwise forwards requests to the store, and exits if that fails."""
import http.client, http.server, os, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def handle_any(self):
        body = b"null"
        if self.path != "/":
            body = self.stored() if sys.argv[1] == "store" else self.forwarded()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = handle_any

    def stored(self):
        _, key, *value = self.path.split("/")
        if value:
            with open("/data/new", "w") as file:
                file.write(value[0])
            os.rename("/data/new", f"/data/key-{key}")
        return open(f"/data/key-{key}", "rb").read() if os.path.exists(f"/data/key-{key}") else b"null"

    def forwarded(self):
        if os.path.exists("/tmp/crash"):
            sys.exit("fatal: a bug")
        try:
            store = http.client.HTTPConnection("primary:8000", timeout=20)
            store.request(self.command, self.path)
            return store.getresponse().read()
        except (OSError, http.client.HTTPException):
            sys.exit("fatal: the store is gone")

    def log_message(self, *arguments):
        pass

assert os.path.exists("/data/migrated") or sys.argv[1] == "store"
http.server.HTTPServer.request_queue_size = 100
http.server.HTTPServer(("", 8000), Handler).serve_forever()
'''
BASE = """
services:
  program:
    image: ${IMAGE}
    entrypoint: [python, -S, /program.py]
    volumes: ['./program.py:/program.py', 'data:/data']
    user: '10001'
    read_only: true
    tmpfs: [/tmp]
"""
FILE = """
x-program: &program {extends: {file: base.yml, service: program}}
services:
  api:
    <<: *program
    command: [api]
    deploy: {replicas: 2}
    restart: always
    networks: [front, back]
    depends_on: {migrate: {condition: service_completed_successfully}}
  primary:
    <<: *program
    command: [store]
    networks: [back]
    healthcheck: {test: 'grep -q ":1F40 00000000:0000 0A" /proc/net/tcp', interval: 1s, retries: 3, start_period: 60s}
  migrate:
    <<: *program
    entrypoint: [touch, /data/migrated]
    depends_on: {primary: {condition: service_healthy}}
  seed: {<<: *program, entrypoint: ['true'], network_mode: 'service:primary'}
  debug: {<<: *program, entrypoint: ['false'], profiles: [debug]}
networks: {front: {}, back: {}}
volumes: {data: {external: true, name: VOLUME}}
"""
DESCRIPTION = """
compose: compose.yml
replicas: [api]
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}/{value}"}
"""


def docker(*command: str) -> str:
    return subprocess.run(["docker", *command], capture_output=True, text=True, timeout=60, check=True).stdout


def parts_of(process: subprocess.Popen[str]) -> str:
    """List the containers, networks and volumes of a command."""
    ours = "--filter", f"name=local-{process.pid}-", "--quiet"
    return "".join(docker(*kind.split(), *ours) for kind in ("ps --all", "network ls", "volume ls"))


@pytest.fixture
def trial(tmp_path: Path) -> Iterator[Trial]:
    """The application, and a volume with the name that it asks for, which must stay empty."""
    require_networks()
    volume = docker("volume", "create").strip()
    files = {"program.py": PROGRAM, "base.yml": BASE, "compose.yml": FILE.replace("VOLUME", volume)}
    for name, text in {**files, "app.yaml": DESCRIPTION, ".env": "IMAGE=rashomon-replica"}.items():
        (tmp_path / name).write_text(text)
    yield Trial(tmp_path)
    content = docker("run", "--rm", "--volume", f"{volume}:/mine", "--entrypoint", "ls", "rashomon-replica", "/mine")
    docker("volume", "rm", volume)
    assert not content


def edit(trial: Trial, name: str, old: str, new: str) -> None:
    text = (trial.folder / name).read_text()
    assert old in text
    (trial.folder / name).write_text(text.replace(old, new, 1))


def run(trial: Trial, faults: str, seconds: int) -> dict[str, Any]:
    clients = "{concurrency: 2, rate_per_second: 20}"
    campaign = f"systems: app.yaml\nduration_seconds: {seconds}\nclients: {clients}\nfaults: {{all: [{faults}]}}"
    return results_of(trial, campaign, codes=(0, 1, 2))


def test_an_exit_during_a_fault_of_a_dependency_is_a_note_if_the_policy_restarts_it(trial: Trial) -> None:
    faults = """kill: {target: service primary, at_seconds: [2], for_seconds: 2},
        partition: {from: api, to: service primary, at_seconds: [10], for_seconds: 2},
        pause: {target: service primary, at_seconds: [14], for_seconds: 2}"""
    results = run(trial, faults, 17)
    assert results["verdict"] == "valid", results["reason"]
    assert results["faults"]["verified"] == 3
    assert trial.has_happened("n1 (api) exited during a fault of service-primary", "the store is gone")
    assert (trial.run_directory() / "logs" / "service-primary.log").exists()


def test_a_partition_can_put_a_replica_and_a_service_on_one_side(trial: Trial) -> None:
    results = run(trial, "partition: {sides: [[n1, service primary]], at_seconds: [1], for_seconds: 2}", 6)
    assert results["faults"]["verified"] == 1
    assert "sides: n1 service-primary | n2" in (trial.run_directory() / "history.jsonl").read_text()


def test_such_an_exit_is_a_crash_without_a_restart_policy(trial: Trial) -> None:
    edit(trial, "compose.yml", "restart: always", "")
    results = run(trial, "kill: {target: service primary, at_seconds: [1], for_seconds: 3}", 5)
    assert results["verdict"] == "violation", results["reason"]
    assert trial.has_happened("(api) crashed", "the store is gone")


def test_scripts_run_in_containers_and_a_restart_policy_hides_no_crash(trial: Trial) -> None:
    scripts = """
setup: echo shared > note
ready: test "$ME $(cat /shared/note)" = "n1 shared"
recover: touch /data/recovered
assertions: {recovered: {service: api, run: ls /data/recovered, output: /data/recovered}}
"""
    edit(trial, "app.yaml", "\nhttp:", f"{scripts}http:")
    edit(trial, "compose.yml", "restart: always", "restart: always\n    volumes: ['${SHARED}:/shared:ro']")
    faults = """script: {target: service primary, inject: touch /tmp/$ME, verify: test -e /tmp/service-primary,
            heal: rm /tmp/$ME, at_seconds: [9], for_seconds: 3}"""
    skip_client_check(trial, str(trial.folder / "app.yaml"))
    with ended(trial.start(f"systems: app.yaml\nduration_seconds: 13\nfaults: [{faults}]")) as process:
        trial.wait_for_phase(process, "working")
        second = docker("ps", "--quiet", "--filter", f"name=local-{process.pid}-.*api-2.1").strip()
        docker("exec", "--detach", second, "touch", "/tmp/crash")
        output, _ = process.communicate(timeout=3 * LIMIT_SECONDS)
    assert process.returncode == 1 and "n2 (api) crashed: exit code 1; last output: fatal: a bug" in wording(output)
    assert trial.outcome()["faults"]["verified"] == 1
    assert trial.has_happened('the assertion \\"recovered\\" holds')
    assert not parts_of(process)


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        (
            "tcp', interval: 1s, retries: 3, start_period: 60s",
            "none 2>/dev/null || { echo no quorum; echo giving up; false; }', interval: 1s",
            snapshot("primary is unhealthy (its health check says: no quorum / giving up)"),
        ),
        ("command: [store]", "entrypoint: [sleep, '600']", snapshot("primary did not become healthy within")),
        (
            "command: [store]",
            "entrypoint: [ls, /none]\n    restart: always",
            snapshot("the last time with exit code 2"),
        ),
        ("/data/migrated", "/migrated", snapshot("migrate crashed: exit code 1; last output: touch: cannot touch")),
    ],
    ids=["unhealthy", "starting", "restarting", "job"],
)
def test_a_service_that_does_not_start_is_named(trial: Trial, old: str, new: str, sentence: str) -> None:
    edit(trial, "compose.yml", old, new)
    if "entrypoint" in new:
        edit(trial, "compose.yml", "retries: 3, start_period: 60s", "retries: 1000")
        edit(trial, "app.yaml", "\nhttp:", "\nready_seconds: 5\nhttp:")
    code, output = trial.run("up", str(trial.folder / "app.yaml"))
    assert code == 4 and sentence in wording(output), output
    trial.assert_nothing_left({})


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=lambda number: number.name)
def test_nothing_is_left_of_a_start_that_is_ended(trial: Trial, number: signal.Signals) -> None:
    edit(trial, "compose.yml", "command: [store]", "entrypoint: [sleep, '600']")
    skip_client_check(trial, str(trial.folder / "app.yaml"))
    with ended(trial.start("systems: app.yaml")) as process:
        wait_for(lambda: docker("ps", "--quiet", "--filter", f"name=local-{process.pid}-.*primary.1"), LIMIT_SECONDS)
        process.send_signal(number)
        output, _ = process.communicate(timeout=LIMIT_SECONDS)
    assert "healthy" not in output
    wait_for(lambda: not trial.records(), LIMIT_SECONDS)  # the guard removes the record last
    wait_for(lambda: not trial.running())
    assert not parts_of(process)
    trial.assert_nothing_left({})
