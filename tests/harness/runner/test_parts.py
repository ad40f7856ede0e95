"""What the runner container needs for a project, and how paths are translated for the engine."""

from __future__ import annotations

from importlib import metadata

import pytest

from rashomon.harness.clusters.hosts.docker.compose_project import with_engine_paths
from rashomon.harness.clusters.placement import compose_placement
from rashomon.harness.runner.container import Needs
from rashomon.harness.systems.by_name import make_system

FILES = {
    "app/app.yaml": "{compose: compose.yaml, replicas: [api], client: 'client.py:Client'}",
    "app/client.py": "import json, redis, helper\nclass Client:\n def connect(self, host, timeout): import absent\n"
    " def read(self, key): ...\n def write(self, key, value): ...\n",
    "app/helper.py": "import client\nfrom yaml import safe_load\nimport psycopg.rows\n",
    "app/compose.yaml": """
        include: [../other/compose.yaml]
        services:
          api:
            build: ../source
            env_file: ../settings/api.env
            volumes: [../data:/data, named:/named, /etc/localtime:/etc/localtime, ../absent:/absent]
          tool: {image: tool, profiles: [tools]}
    """,
    "other/compose.yaml": "services: {db: {image: 'postgres:15'}}",
    "source/Dockerfile": "FROM golang:1 AS build\nFROM build AS test\nFROM scratch\n",
    "settings/api.env": "A=1",
    "data/file": "",
}


@pytest.mark.long
def test_the_needs_of_a_project(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    needs = Needs([make_system(str(tmp_path / "app/app.yaml"))])
    expected = {tmp_path / name for name in ("app", "other", "source", "settings/api.env", "data")}
    assert {path.resolve() for path in needs.paths} == expected
    assert needs.images == {"golang:1", "postgres:15"}
    assert needs.packages == [
        f"{name}=={metadata.version(name.partition('[')[0])}" for name in ("PyYAML", "psycopg[binary]", "redis")
    ]


def test_bind_mounts_get_the_paths_of_the_engine():
    def project(state, inner):
        volumes = [f"{state}/a:/state/a:ro", {"type": "bind", "source": f"{inner}/b", "target": "/b"}]
        unchanged = ["/state/anonymous", "named:/c", "/statement:/d", {"type": "tmpfs", "target": "/e"}]
        return {"services": {"api": {"volumes": volumes + unchanged}}, "secrets": {"key": {"file": f"{state}/key"}}}

    original = project("/state", "/state/inner")
    assert with_engine_paths(original, {"/state": "/vm/1", "/state/inner": "/vm/2"}) == project("/vm/1", "/vm/2")
    assert original == project("/state", "/state/inner")


def test_an_unknown_choice_is_rejected(monkeypatch):
    monkeypatch.setenv("RASHOMON_RUNNER", "yes")
    assert compose_placement() == ("nowhere", "RASHOMON_RUNNER is 'yes': set it to `always` or `never`, or unset it")
