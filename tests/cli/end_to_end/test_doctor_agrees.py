"""On each imitated machine, a kind of test runs if `rashomon doctor` says so, and is otherwise rejected before it starts."""

from __future__ import annotations

import json
import os
import re
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from rashomon.harness.clusters.hosts.docker.engine import Engine
from rashomon.harness.runner.image import BASE, ensure_packages
from rashomon.harness.systems.compose.variables import Variables
from tests.harness.systems.end_to_end.test_compose_applications import docker
from tests.support import ROOT
from tests.support.external_systems import skip_client_check
from tests.support.ordinary_user import as_ordinary_user
from tests.support.other_machines import isolated_engine, without_user_namespaces
from tests.support.platforms import like_arm64, like_macos
from tests.support.trial import LIMIT_SECONDS, Trial, ended

pytestmark = [
    pytest.mark.long,
    pytest.mark.docker,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.getuid() != 0, reason="needs root: only root can imitate all machines"),
]

SERVER = """
import http.server, os

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        _, key, *value = self.path.split("/")
        if value:
            with open(f"key-{key}", "w") as file:
                file.write(value[0])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.path.exists(f"key-{key}") and open(f"key-{key}", "rb").read() or b"null")

    do_PUT = do_GET

http.server.HTTPServer(("", 8000), Handler).serve_forever()
"""
HTTP = {
    "port": 8000,
    "operations": {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}},
}
SERVICE = {
    "image": "rashomon-replica",
    "entrypoint": ["python", "-S", "-c", SERVER],
    "working_dir": "/data",
    "deploy": {"replicas": 2},  # a single replica would have its client checked first
}
POWER = {"power": True}
BROADCAST = {"maelstrom": {"bin": str(ROOT / "tests" / "programs" / "python" / "broadcast.py")}}

CAMPAIGN_BY_ROW: dict[str, tuple[Any, str, dict[str, Any], dict[str, Any]]] = {
    "simulations and `check`": ("raft", "pause", {}, {"cluster": "simulated"}),
    "local clusters": ("raft", "pause", {}, {}),
    "packet faults": ("raft", "packet-loss", {}, {}),
    "services with `run`": ("service.yaml", "pause", {}, {}),
    "services with `run`: clock faults": ("service.yaml", "clock", {}, {}),
    "services with `run`: disk faults": ("service.yaml", "disk-slow", {}, {}),
    "services with `run`: power loss": ("service.yaml", "kill", POWER, {}),
    "services in virtual time": ("service.yaml", "pause", {}, {"cluster": "simulated"}),
    "Maelstrom programs": (BROADCAST, "pause", {}, {"workloads": "broadcast"}),
    "running clusters, SQLite": ("sqlite:///test.db", "", {}, {}),
    "Compose projects": ("project.yaml", "pause", {}, {}),
    "Compose projects: clock and disk faults": ("project.yaml", "disk-slow", {}, {}),
    "Compose projects: power loss": ("project.yaml", "kill", POWER, {}),
}
"""For each row of the table: a system, a fault, its options, and more keys of the campaign."""
COMPOSE_ROWS = [row for row in CAMPAIGN_BY_ROW if row.startswith("Compose")]
NAMESPACE_ROWS = ["packet faults", *(row for row in CAMPAIGN_BY_ROW if row.startswith("services with"))]
X86_ROWS = ["services with `run`: clock faults", "services in virtual time"]

# For each machine: the rows that should say no, and the other rows that its imitation could affect.
MACHINES = {
    "macos": (
        [*NAMESPACE_ROWS, "services in virtual time", *COMPOSE_ROWS],
        ["simulations and `check`", "local clusters", "Maelstrom programs", "running clusters, SQLite"],
    ),
    "macos with an engine": ([], ["Compose projects: power loss"]),
    "arm64": (
        [*X86_ROWS, *COMPOSE_ROWS[1:]],
        [
            "services with `run`: disk faults",
            "services with `run`: power loss",
            "Maelstrom programs",
            "Compose projects",
        ],
    ),
    "no namespaces": (NAMESPACE_ROWS, ["local clusters", "services in virtual time", "Compose projects"]),
    "no namespaces, no runner": (COMPOSE_ROWS[:1], []),
    "no access to the engine": (COMPOSE_ROWS[:1], []),
    "engine in a virtual machine": ([], ["Compose projects"]),
    "ordinary user": (
        [],
        ["services with `run`: clock faults", "services with `run`: power loss", "Compose projects: power loss"],
    ),
}
CASES = [(name, row, row in working) for name, (others, working) in MACHINES.items() for row in (*others, *working)]


def imitate(machine: str, directory: Path, stack: ExitStack) -> list[str]:
    """Return the prefix for the commands of a machine. Only `directory / "share"` is sure to be visible to its engine."""
    if machine == "engine in a virtual machine":
        with Engine() as engine:
            images = [ensure_packages(engine, [], print), SERVICE["image"]]
        return ["env", "DOCKER_HOST=" + stack.enter_context(isolated_engine(directory, images))["DOCKER_HOST"]]
    if machine.startswith("macos"):
        return [*like_macos(directory), *["env", "-u", "DOCKER_HOST"] * (machine != "macos")]
    if machine == "arm64":
        return like_arm64(directory)
    if machine == "no access to the engine":
        return as_ordinary_user(directory)
    user = as_ordinary_user(directory, Path("/var/run/docker.sock").stat().st_gid)
    if machine == "ordinary user":  # as in GitHub Actions, after the workflow has allowed namespaces
        return user
    return [*user, *without_user_namespaces(), *["env", "RASHOMON_RUNNER=never"] * machine.endswith("no runner")]


@pytest.fixture
def trial(machine: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Trial]:
    monkeypatch.setenv(BASE, Variables(ROOT, {}).substitute(f"${{{BASE}:-}}"))
    with tempfile.TemporaryDirectory(dir="/tmp") as name, ExitStack() as stack:  # an engine needs a short path
        (share := Path(name, "share")).mkdir()
        trial = Trial(share)
        files = {
            "service.yaml": {"run": f"exec {sys.executable} -IS {share}/server.py", "http": HTTP},
            "project.yaml": {"compose": "compose.yml", "replicas": ["store"], "http": HTTP},
            "compose.yml": {"services": {"store": SERVICE}},
        }
        for file, content in files.items():
            (share / file).write_text(json.dumps(content))
        (share / "server.py").write_text(SERVER)
        trial.prefix = ["env"] * machine.startswith(
            ("ordinary", "no ")
        )  # chooses the user whose client counts as checked
        skip_client_check(trial, str(share / "service.yaml"))
        trial.prefix, trial.place = imitate(machine, Path(name), stack), share
        trial.prefix += ["env", f"--chdir={share}"]
        yield trial
        for runner in docker("ps", "--all", "--quiet", "--filter", f"volume={share}").split():  # it would stay idle
            docker("rm", "--force", "--volumes", runner)


def rows_of_doctor(trial: Trial) -> dict[str, tuple[bool, str]]:
    """Return whether each kind of test works, and the first line of its remark."""
    rows, parent = {}, ""
    for indent, name, answer, remark in re.findall(r"(?m)^( {0,2})(\S.*?)  +(yes|no)\b *(.*)", trial.run("doctor")[1]):
        parent = parent if indent else name
        rows[f"{parent}: {name}" if indent else name] = answer == "yes", remark.strip()
    return rows


@pytest.fixture(scope="module")
def rows_by_machine() -> dict[str, dict[str, tuple[bool, str]]]:
    return {}


@pytest.mark.parametrize(("machine", "row", "works"), CASES)
def test_a_run_does_what_doctor_says(trial: Trial, rows_by_machine: Any, machine: str, row: str, works: bool) -> None:
    rows = rows_by_machine[machine] = rows_by_machine.get(machine) or rows_of_doctor(trial)
    assert rows.keys() - CAMPAIGN_BY_ROW.keys() == {"docker clusters", "PostgreSQL and MySQL by URL"}
    assert rows[row][0] == works and (works or rows[row][1]), rows

    system, fault, options, more = CAMPAIGN_BY_ROW[row]
    faults = [{fault: {"at_seconds": [0.5], "for_seconds": 0.3, **options}}] if fault else "none"
    campaign = {"systems": [system], "faults": faults, "duration_seconds": 1.5, "recovery_seconds": 3, **more}
    campaign |= {"clients": {"concurrency": 2, "rate_per_second": 20}}
    campaign |= {"replicas": 1} if system == "service.yaml" else {}
    with ended(trial.start(json.dumps(campaign))) as process:
        output, _ = process.communicate(timeout=10 * LIMIT_SECONDS)

    if works:  # the test's server keeps no promise, so any verdict will do
        assert process.returncode in (0, 1, 2) and trial.outcome()["faults"]["injected"] == bool(fault), output
        assert ("runner container" in output) == (
            "runner container" in rows["Compose projects"][1] and row in COMPOSE_ROWS
        )
    elif row in COMPOSE_ROWS and not rows["Compose projects"][0]:
        assert process.returncode == 4 and rows["Compose projects"][1] in " ".join(output.split()), output
    else:
        assert process.returncode in (3, 4) and len(output.splitlines()) == 1, output
        assert not list(trial.results.glob("*/*/run.yaml")), output
