"""The settings and files of a system that runs as a Compose project. No Docker engine is needed."""

from __future__ import annotations

import re
import sys

import pytest

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.directories import save_system
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.compose.command import compose_error

DESCRIPTION = """
compose: compose.yml
replicas: [api]
http: {port: 80, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}}}
"""


def described(directory, keys="", compose="services: {api: {image: library}}"):
    (directory / "compose.yml").write_text(compose)
    (directory / "app.yaml").write_text(DESCRIPTION + keys)
    return make_system(str(directory / "app.yaml"))


@pytest.mark.slow
@pytest.mark.parametrize(("keys", "seconds"), [("", 120), ("ready_seconds: 30", 30)])
def test_a_replica_without_a_health_check_has_the_time_of_other_services(tmp_path, keys, seconds):
    system = described(tmp_path, keys)
    assert system.ready_seconds == seconds
    system.enable_sync_tracing()
    assert system.ready_seconds == 2 * seconds


def test_a_program_without_a_known_port_may_still_be_starting(tmp_path):
    system = described(tmp_path)
    system.last_error = "ConnectionRefusedError"
    assert "may still be starting" in system.hint_for_silence("n1", [])
    assert "must listen on all addresses" in system.hint_for_silence("n1", [80])


@pytest.mark.slow
def test_the_copy_of_a_compose_file_has_no_passwords(tmp_path):
    compose = """
services:
  api:
    build: {context: ., args: [NPM_TOKEN=walrus-1]}
    environment: [STORE=mysql://app:walrus-2@db/a, "SECRET_KEY=${UNSET_KEY:-walrus-3}", "URL=a://b:${UNSET_PASSWORD}@c"]
  db:
    image: mariadb:11
    environment: {MYSQL_ROOT_PASSWORD: walrus$$4, MYSQL_PASSWORD: mariadb, A_PASSWORD_FILE: /run/secrets/a}
    healthcheck: {test: mariadb -pwalrus$$4}
  cache: {image: redis, command: redis-server --requirepass walrus-5 --port 7000}
"""
    described(tmp_path, compose=compose)
    (tmp_path / "plan.yaml").write_text("systems: app.yaml\nworkloads: register\n")
    save_system(load_campaign(tmp_path / "plan.yaml")[0], tmp_path / "copy")
    hidden = re.sub(r"walrus\W+\d|(?<=PASSWORD: )mariadb", "***", compose)
    assert (tmp_path / "copy" / "compose.yml").read_text() == hidden.replace("PASSWORD: ***", 'PASSWORD: "***"')
    assert (tmp_path / "compose.yml").read_text() == compose


@pytest.mark.docker
def test_a_project_can_have_a_name_with_every_version_of_compose(tmp_path, monkeypatch):
    monkeypatch.delenv("COMPOSE_PROJECT_NAME", raising=False)
    (tmp_path / ".env").write_text("TAG=7")
    compose = """name: demo
services:
  base: {image: "$COMPOSE_PROJECT_NAME:$TAG", volumes: ["./data:/data"]}
  api: {extends: {service: base}}
"""
    api = described(tmp_path, compose=compose).read_compose_file(tmp_path).services["api"]
    assert api["image"] == "demo:7"
    assert str(tmp_path / "data") in str(api["volumes"])


def test_the_reason_for_an_invalid_file_is_quoted_without_the_general_advice():
    printed = "The Compose file 'a.yml' is invalid because:\nUnsupported: 'x'\n\nYou might be seeing this error because"
    assert compose_error(printed) == "The Compose file 'a.yml' is invalid because: Unsupported: 'x'"


@pytest.mark.parametrize(
    ("python", "expected"),
    [
        ("venv/python", "{}/venv/python"),
        ("$HERE/venv/python", "{}/venv/python"),
        ("${HERE}/venv/python", "{}/venv/python"),
        ("/opt/python", "/opt/python"),
        ("python3", "python3"),
    ],
)
def test_the_path_of_the_interpreter_starts_at_the_description(tmp_path, python, expected):
    (tmp_path / "venv").mkdir()
    (tmp_path / "venv/python").symlink_to(sys.executable)
    assert described(tmp_path, f"python: {python}")._python == expected.format(tmp_path)
