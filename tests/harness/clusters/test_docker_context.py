"""Container clusters, `rashomon doctor` and docker-compose use the same engine as the `docker` command."""

from __future__ import annotations

import gc
import hashlib
import json
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.cli import doctor
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.context import engine_address
from tests.support.snapshots import message_contains

DEFAULT = "unix:///var/run/docker.sock"


@pytest.fixture
def colima(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The address of the context `colima`, as `docker context create` writes it. No engine listens there."""
    host = f"unix://{tmp_path}/none.sock"
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    directory = tmp_path / "contexts" / "meta" / hashlib.sha256(b"colima").hexdigest()
    directory.mkdir(parents=True)
    context = {"Name": "colima", "Metadata": {}, "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": False}}}
    (directory / "meta.json").write_text(json.dumps(context))
    return host


def choose(directory: Path, name: str) -> None:
    """As `docker context use` does."""
    (directory / "config.json").write_text(json.dumps({"auths": {}, "currentContext": name}))


def test_the_context_is_found_as_docker_finds_it(colima: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert engine_address().variables["DOCKER_HOST"] == DEFAULT
    choose(tmp_path, "colima")
    assert engine_address().variables["DOCKER_HOST"] == colima
    monkeypatch.setenv("DOCKER_CONTEXT", "default")
    assert engine_address().variables["DOCKER_HOST"] == DEFAULT
    (tmp_path / "config.json").unlink()
    monkeypatch.setenv("DOCKER_CONTEXT", "colima")
    assert engine_address().variables["DOCKER_HOST"] == colima
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")
    assert engine_address().variables == {}


def test_certificates_of_a_context_are_used(colima: str, tmp_path: Path) -> None:
    choose(tmp_path, "colima")
    assert engine_address().variables["DOCKER_TLS_VERIFY"] == ""
    directory = tmp_path / "contexts" / "tls" / hashlib.sha256(b"colima").hexdigest() / "docker"
    directory.mkdir(parents=True)
    variables = {"DOCKER_HOST": colima, "DOCKER_CERT_PATH": str(directory), "DOCKER_TLS": "1", "DOCKER_TLS_VERIFY": "1"}
    assert engine_address().variables == variables


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:unclosed <socket:ResourceWarning")
@pytest.mark.parametrize("chosen_by", ["DOCKER_CONTEXT", "config.json"])
def test_doctor_names_the_context_whose_engine_does_not_respond(
    colima: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, chosen_by: str
) -> None:
    pytest.importorskip("docker")
    if chosen_by == "config.json":
        choose(tmp_path, "colima")
    else:
        monkeypatch.setenv(chosen_by, "colima")
    with pytest.raises(ClusterError) as caught:
        doctor._docker()
    assert str(caught.value).startswith(
        f"the engine of the Docker context colima ({colima}) does not respond; start it"
    )
    del caught
    gc.collect()  # the SDK leaves its sockets to the garbage collector


def test_a_context_that_does_not_exist_is_named(colima: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_CONTEXT", "podman")
    with pytest.raises(
        ClusterError, check=message_contains(snapshot("there is no Docker context 'podman': choose another"))
    ):
        engine_address()


def test_docker_compose_speaks_to_the_same_engine(colima: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "docker-compose"
    program.write_text("#!/bin/sh\necho $DOCKER_HOST\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(compose, "compose_command", lambda: ("docker-compose",))
    monkeypatch.setenv("DOCKER_CONTEXT", "colima")
    assert compose.run_compose(tmp_path / "c.yml", "", ["config"], {}, 30) == f"{colima}\n"
