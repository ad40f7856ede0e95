"""`rashomon init` writes a campaign that can be run."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.errors import EXIT_BAD_INPUT, EXIT_INTERRUPTED
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.compose.format import ComposeService
from rashomon.harness.systems.compose.roles import database_of
from rashomon.harness.systems.external import ExternalSystem
from rashomon.init.drafts import clients
from rashomon.init.drafts.clients import BUILTIN_CLIENTS
from tests.support.snapshots import wording
from tests.support.tiers import first_is_fast

COMPOSE = """
x-etcd: &etcd
  image: ${ETCD:-quay.io/coreos/etcd:v3.5.9}
  ports: ["2379"]
services:
  web: {build: ., ports: ["80:8080/tcp"], depends_on: [etcd1]}
  etcd1: {<<: *etcd, command: etcd --name etcd1}
  etcd2: {<<: *etcd, command: etcd --name etcd2}
  etcd3: {<<: *etcd, command: etcd --name etcd3}
"""


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working directory, which is named `store`."""
    (tmp_path / "state").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "state"))
    here = tmp_path / "store"
    here.mkdir()
    (here / "docker-compose.yml").write_text(COMPOSE)
    (here / "server.py").touch()
    monkeypatch.chdir(here)
    return here


def init(*arguments: str) -> Result:
    return CliRunner().invoke(main, ["init", "--no-trial", *arguments])


def written(name: str) -> tuple[RunSpec, ExternalSystem]:
    """The first case of the campaign that was written, and its system."""
    case = load_campaign(Path(f"break-{name}.yaml"))[0]
    system = make_system(case.system.name)
    assert isinstance(system, ExternalSystem)
    return case, system


@pytest.mark.slow
def test_a_compose_file_of_a_known_system(directory: Path) -> None:
    assert init("docker-compose.yml").exit_code == 0
    case, system = written("etcd")
    assert case.replicas == 3
    assert system.description.replicas == ["etcd1", "etcd2", "etcd3"]
    assert system.leader_role == "leader"
    assert system.methods is not None
    assert {"connect", "read", "write", "cas"} <= system.methods


@pytest.mark.parametrize(
    ("service", "system"),
    [
        ({"image": "bitnami/etcd:3.5"}, "etcd"),
        ({"build": ".", "command": "/usr/bin/redis-server --appendonly yes"}, "redis"),
        ({"build": ".", "command": ["etcd", "--name", "e1"]}, "etcd"),
        ({"image": "etcd.example/web", "command": "serve --store redis"}, None),
        ({"image": "web", "command": []}, None),
    ],
)
def test_systems_are_known_by_image_or_program(service: dict[str, Any], system: str | None) -> None:
    database = database_of(ComposeService("", service))
    assert (database and database.client) == system


@pytest.mark.slow
def test_a_single_service_of_a_compose_file() -> None:
    assert init("docker-compose.yml", "--replicas", "web").exit_code == 0
    case, system = written("store")
    assert case.replicas == 1
    assert system.description.http is not None
    assert system.description.http.port == 8080


@pytest.mark.slow
def test_a_program_is_found_from_the_directory_of_its_replica() -> None:
    assert init("--run", "python3 ./server.py $ME").exit_code == 0
    _, system = written("store")
    assert system.description.run == 'exec python3 "$HERE/server.py" $ME'


@pytest.mark.slow
def test_init_says_that_it_has_written_no_version() -> None:
    assert "store.yaml has no `version`" in init("--run", "python3 ./server.py $ME").output


@pytest.mark.slow
def test_a_command_may_have_variables_and_absolute_paths() -> None:
    assert init("--run", "PORT=80 /bin/sh server.py").exit_code == 0
    _, system = written("store")
    assert system.description.run == 'exec env PORT=80 /bin/sh "$HERE/server.py"'


def test_a_class_to_be_completed() -> None:
    assert init("--run", "./server", "--client", "python", "--port", "99", "--name", "my own").exit_code == 0
    _, system = written("my-own")
    assert system.description.client == "my-own_client.py:Client"
    assert "(host, 99)" in Path("my-own_client.py").read_text("utf-8")


@pytest.mark.slow
def test_a_cluster_that_runs_already() -> None:
    assert init("--addresses", "db1:2379, [::1]:2379,db3", "--client", "etcd").exit_code == 0
    case, system = written("store")
    assert case.replicas == 3
    assert system.description.addresses == ["db1:2379", "[::1]:2379", "db3"]


def test_no_file_is_overwritten(directory: Path) -> None:
    Path("break-store.yaml").write_text("mine")
    result = init("--run", "./server")
    assert result.exit_code == EXIT_BAD_INPUT
    assert snapshot("break-store.yaml already exists") in wording(result.output)
    assert sorted(path.name for path in directory.iterdir()) == ["break-store.yaml", "docker-compose.yml", "server.py"]
    assert Path("break-store.yaml").read_text() == "mine"


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ([], snapshot("name a compose file")),
        (["--run", "x", "--addresses", "a:1"], "use only one of them"),
        (["no.yml"], snapshot("no such file")),
        (["server.py"], snapshot("this compose file has no `services`")),
        (["docker-compose.yml", "--replicas", "db"], snapshot("no service 'db': it has web, etcd1")),
    ],
)
def test_init_rejects_input_that_it_cannot_describe(arguments: list[str], sentence: str) -> None:
    result = init(*arguments)
    assert result.exit_code == EXIT_BAD_INPUT
    assert sentence in wording(result.output)


def in_terminal(answers: str) -> tuple[int, str]:
    """Run `rashomon init` in a terminal, and type the answers to its prompts."""
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "rashomon.cli.main", "init"]
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True) as process:
        os.close(theirs)
        os.write(ours, answers.encode())
        output = b""
        try:
            while data := os.read(ours, 4096):
                output += data
        except OSError:  # how a terminal ends
            pass
        os.close(ours)
        return process.wait(60), output.decode()


@pytest.mark.long
def test_prompts_have_sensible_defaults() -> None:
    code, output = in_terminal("\n./server\n\n\n\n\nGET /values/{key}\n\n")
    assert code == 0, output
    _, system = written("store")
    assert system.description.http is not None
    requests = {name: operation.request for name, operation in system.description.http.operations.items()}
    assert requests == {"read": "GET /values/{key}", "write": "PUT /kv/{key}"}
    assert "consistency" not in system.description.model_fields_set
    assert "consistency linearizable assumed consistency" in " ".join(output.split())


@pytest.mark.long
def test_a_terminal_is_asked_for_the_promise() -> None:
    code, output = in_terminal("\n./server\n\n\nstrong\neventual\n\n\n\n")
    assert code == 0 and "'strong' is not one of" in output, output
    assert written("store")[1].consistency == "eventual"
    assert "consistency eventual declared consistency" in " ".join(output.split())


@pytest.mark.long
def test_end_of_input_leaves_nothing_behind(directory: Path) -> None:
    code, output = in_terminal("y\ndb1:80\n\x04")
    assert code == EXIT_INTERRUPTED, output
    assert snapshot("interrupted before anything was written") in wording(output)
    assert sorted(path.name for path in directory.iterdir()) == ["docker-compose.yml", "server.py"]


@pytest.mark.slow
@pytest.mark.parametrize("client", ["http", "python", *BUILTIN_CLIENTS])
def test_the_campaign_sends_deletes_if_the_client_can(client: str) -> None:
    assert init("--run", "server", "--client", client).exit_code == 0
    case, system = written("store")
    can_delete = client not in ("http", "python", "redlock")
    assert ("delete" in system.methods) == can_delete
    assert bool(case.workload.options.get("delete")) == can_delete


@pytest.mark.slow
def test_a_renamed_constant_of_a_built_in_client_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    systems = shutil.copytree(clients.BUILTIN_SYSTEMS_DIRECTORY, tmp_path / "systems")
    client = systems / "etcd_client.py"
    client.write_text(client.read_text().replace("PORT", "ENDPOINT"))
    monkeypatch.setattr(clients, "BUILTIN_SYSTEMS_DIRECTORY", systems)
    result = init("docker-compose.yml", "--name", "store")
    assert "nothing in it matches `^PORT" in f"{result.output}{result.exception}"
    assert not Path("store_client.py").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "options", "replicas"),
    first_is_fast(
        [
            (["--run", "true", "--client", "http"], [], 3),
            (["--run", "true", "--client", "http"], ["--replicas", "5"], 5),
            (["--addresses", "127.0.0.1:1,127.0.0.1:2", "--client", "etcd"], [], 2),
            (["docker-compose.yml"], [], 3),
        ]
    ),
)
def test_run_takes_the_description(start: list[str], options: list[str], replicas: int) -> None:
    init("--name", "store", *start)
    result = CliRunner().invoke(main, ["run", "store.yaml", "--dry-run", *options])
    assert result.exit_code == 0, result.output
    case = yaml.safe_load(result.stdout)
    assert (case["case"], case["replicas"]) == ("store, register, none, seed 1", replicas)
