"""The version of a system in an analysis."""

import hashlib
import os

import pytest

from rashomon.analysis.version import ProductVersion, propose_version_command, version_of, with_logged_version
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system

CHECKSUM = f"store.py with SHA-256 {hashlib.sha256(b'pass').hexdigest()[:12]}"


@pytest.mark.parametrize(
    ("line", "version"),
    [
        ("version: echo hello; echo Store v$release on 10.0.0.1", ProductVersion("Store v1.2.3 on 10.0.0.1", "1.2.3")),
        ("", ProductVersion(CHECKSUM)),
        ("version: echo 1.0; false", ProductVersion(f"{CHECKSUM}; the `version` command failed")),
    ],
)
def test_the_version_comes_from_the_command_or_the_program(tmp_path, line, version):
    (tmp_path / "store.py").write_text("pass")
    client = 'http: {port: 1, operations: {read: {request: "GET /{key}", result: ""}}}'
    (tmp_path / "a.yaml").write_text(f"run: exec $PYTHON $HERE/store.py\noptions: {{release: 1.2.3}}\n{client}\n{line}")
    assert version_of(make_system(str(tmp_path / "a.yaml"))) == version


@pytest.mark.parametrize(
    ("script", "command"),
    [
        ("A=1 exec server --port 1", "server --version"),
        ("runuser -u db -- server -l log start", "server --version"),
        ("sudo -u db server", "server --version"),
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


@pytest.mark.parametrize(
    ("log", "brief"),
    [
        ("LOG:  starting PostgreSQL 15.20 (Debian 15.20-0) on x86_64", "PostgreSQL 15.20"),
        ("[Note] mariadbd: ready for connections.\nVersion: '10.11.6-MariaDB'", "mariadbd 10.11.6"),
        ("listening", "the image db:1"),
    ],
)
def test_an_sql_server_logs_its_version(tmp_path, log, brief):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/n1.log").write_text(log)
    assert with_logged_version(ProductVersion("the image db:1"), tmp_path).brief == brief
