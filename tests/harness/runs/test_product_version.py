"""The version of a system that each run stores."""

import hashlib
import os
import socket
import subprocess
import sys

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.product_version import product_versions, propose_version_command
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system
from tests.support import ROOT
from tests.support.wired import require_networks

CHECKSUM = f"store.py with SHA-256 {hashlib.sha256(b'pass').hexdigest()[:12]}"


def versions_of(project):
    (project / "campaign.yaml").write_text("systems: a.yaml\nfaults: none")
    return product_versions(load_campaign(project / "campaign.yaml")[0])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "version"),
    [
        ("version: echo hello; echo Store v$release on 10.0.0.1", {"product": "Store v1.2.3 on 10.0.0.1"}),
        ("", {"programs": CHECKSUM}),
        ("version: echo 1.0; false", {"product": "the `version` command failed", "programs": CHECKSUM}),
    ],
)
def test_the_version_comes_from_the_command_or_the_program(tmp_path, line, version):
    (tmp_path / "store.py").write_text("pass")
    client = 'http: {port: 1, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}", body: "{value}"}}}'
    (tmp_path / "a.yaml").write_text(f"run: exec $PYTHON $HERE/store.py\noptions: {{release: 1.2.3}}\n{client}\n{line}")
    assert versions_of(tmp_path) == version


def describe(project, version):
    client = 'http: {port: 1, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}", body: "{value}"}}}'
    (project / "a.yaml").write_text(f"run: exec server\n{client}\nversion: {version}")


@pytest.mark.long
def test_the_version_command_has_private_files(tmp_path, tmp_path_factory):
    require_networks()
    outside = tmp_path_factory.mktemp("outside")
    (tmp_path / "records").write_text("1.0")
    describe(tmp_path, f"touch {outside}/new; echo .7 >> records; cat $HERE/records; rm records")
    assert versions_of(tmp_path) == {"product": "1.0.7"}
    assert (tmp_path / "records").read_text() == "1.0"
    assert not any(outside.iterdir())


@pytest.mark.long
def test_the_version_command_does_not_outlive_a_killed_run(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        (tmp_path / "wait.py").write_text(f"import socket\nsocket.create_connection({server.getsockname()}).recv(1)")
        describe(tmp_path, "$PYTHON wait.py")
        code = f"import pathlib, {__name__} as tests; tests.versions_of(pathlib.Path({str(tmp_path)!r}))"
        with subprocess.Popen(
            [sys.executable, "-c", code], cwd=ROOT, env={**os.environ, "TMPDIR": str(tmp_path)}
        ) as run:
            connection, _ = server.accept()
            run.kill()
        with connection:
            connection.settimeout(60)
            assert connection.recv(1) == b""


def test_a_second_program_is_named_although_there_is_a_version_command(tmp_path):
    for name in ("store.py", "router.py"):
        (tmp_path / name).write_text("pass")
    lines = "[{run: python3 store.py, ports: [1]}, {run: runuser -u db -- python3 router.py, ports: [2]}]"
    client = 'http: {port: [1, 2], operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}", body: "{value}"}}}'
    (tmp_path / "a.yaml").write_text(f"start: {lines}\n{client}\nversion: echo Store 1.0")
    programs = versions_of(tmp_path)["programs"]
    assert programs == f"{CHECKSUM} and {CHECKSUM.replace('store', 'router')}"


@pytest.mark.parametrize(
    ("script", "command"),
    [
        ("A=1 exec server --port 1", "server --version"),
        ("runuser -u db -- server -l log start", "server --version"),
        ("exec /usr/sbin/runuser --user db -- server -c a=1", "server --version"),
        ("runuser -l db -c 'exec server --port 1'", "server --version"),
        ("sudo -u db server", "server --version"),
        ("sudo -H -u db env A=1 server -c a.conf", "server --version"),
        ("su db -c 'server --port 1'", "server --version"),
        ("silent", ""),
        ("./server", ""),
        ("python3 server.py", ""),
    ],
)
def test_a_command_is_proposed_for_an_installed_server_that_prints_its_version(tmp_path, monkeypatch, script, command):
    for name, output in ("server", "Server 2.1"), ("silent", "usage"):
        (tmp_path / name).write_text(f"#!/bin/sh\necho {output}")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.chdir(tmp_path)
    assert propose_version_command(script) == command


@pytest.mark.slow
def test_an_installed_program_is_found_by_its_path_or_by_a_line_that_extends_the_path(tmp_path, monkeypatch):
    server = tmp_path / "bin/server"
    server.parent.mkdir()
    server.write_text("#!/bin/sh\necho Server 2.1")
    server.chmod(0o755)
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    assert propose_version_command(f"{server} --port 1") == f"{server} --version"
    assert propose_version_command("server", [f"export PATH={server.parent}:$PATH"]) == f"{server} --version"
    monkeypatch.chdir(tmp_path)
    assert propose_version_command("server", [f"export PATH={server.parent}:$PATH"]) == ""


@pytest.mark.parametrize("path", sorted(BUILTIN_SYSTEMS_DIRECTORY.glob("*.yaml")), ids=lambda path: path.stem)
def test_a_built_in_system_has_a_version_command(path):
    assert load_external_system(str(path)).description.version
