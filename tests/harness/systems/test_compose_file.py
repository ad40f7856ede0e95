"""How the containers of a compose file are named. No Docker engine is needed."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.faults.cluster import Link
from rashomon.harness.systems.compose.file import ComposeFile, preview_compose_file, read_compose_file
from rashomon.harness.systems.compose.format import Project
from rashomon.secrets import redact

FILE = """
services:
  api:
    deploy: {replicas: 2}
    networks: [front, back]
    depends_on: {migrate: {condition: service_completed_successfully}, queue: {condition: service_started}}
  proxy: {networks: [front]}
  primary: {networks: [back]}
  worker: {scale: 2, networks: [back]}
  client: {network_mode: none}
  migrate: {networks: [back]}
  queue: {profiles: [full]}
  debug: {profiles: [tools]}
  old: {scale: 0}
"""
needs_compose = pytest.mark.skipif(
    not (shutil.which("docker") or shutil.which("docker-compose")), reason="needs Docker Compose"
)


def preview(directory: Path, text: str = FILE) -> ComposeFile:
    (directory / "compose.yaml").write_text(text)
    return preview_compose_file(directory / "compose.yaml", ["api"], {})


@pytest.mark.slow
def test_every_container_has_a_name(tmp_path: Path) -> None:
    file = preview(tmp_path)
    services = file.service_map(file.replica_count)
    assert services.instances == snapshot(
        {
            "api": ("n1", "n2"),
            "proxy": ("proxy",),
            "primary": ("service-primary",),
            "worker": ("worker-1", "worker-2"),
            "client": ("service-client",),
            "queue": ("queue",),
        }
    )
    assert services.unavailable == snapshot(
        {
            "migrate": "migrate is a one-time job, which ends before the workload begins: choose another service",
            "debug": "debug is not started, because of its `profiles`: set COMPOSE_PROFILES=tools",
            "old": "old is scaled to 0 instances in compose.yaml: choose another service",
        }
    )
    assert services.resolve("service primary") == ("service-primary",) and not services.resolve("primary")
    assert {link for link in services.links if link.source == "proxy"} == {Link("proxy", "n1"), Link("proxy", "n2")}


def test_instances_that_a_run_does_not_use_as_replicas_are_ordinary_containers(tmp_path: Path) -> None:
    assert preview(tmp_path).service_map(1).instances["api"] == ("n1", "api-2")


@pytest.mark.slow
def test_a_profile_can_be_enabled_in_the_env_file(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text('COMPOSE_PROFILES="other,tools"  # for now\n')
    assert "debug" in preview(tmp_path).services


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "restarts_by_exit"),
    [
        ("{}", [False, False, False]),
        ("{restart: 'no'}", [False, False, False]),
        ("{restart: unless-stopped}", [True, True, True]),
        ("{restart: on-failure}", [False, True, True]),
        ("{restart: 'on-failure:2'}", [False, True, False]),
        ("{deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}}", [False, True, False]),
        ("{deploy: {restart_policy: {condition: none}}}", [False, False, False]),
    ],
)
def test_restart_policies(tmp_path: Path, settings: str, restarts_by_exit: list[bool]) -> None:
    api = preview(tmp_path, f"services: {{api: {settings}}}").instances(1)["n1"]
    assert [api.is_restarted(0, 0), api.is_restarted(1, 1), api.is_restarted(1, 2)] == restarts_by_exit


@pytest.mark.slow
def test_other_files_and_variables_are_resolved_without_compose(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "")
    (tmp_path / ".env").write_text("COUNT=3\n")
    (tmp_path / "base.yaml").write_text("services: {base: {image: api, deploy: {replicas: '${COUNT}'}}}")
    assert preview(tmp_path, "services: {api: {extends: {file: base.yaml, service: base}}}").replica_count == 3
    assert preview_compose_file(tmp_path / "compose.yaml", ["api"], {"COUNT": "4"}).replica_count == 4


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("compose.yaml", "services: {api: {scale: 3}}"),
        ("base.yaml", "services: {base: {scale: 3}}"),
        (".env", "COUNT=3"),
    ],
)
def test_a_preview_follows_a_change_of_any_file(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / ".env").write_text("COUNT=2")
    (tmp_path / "base.yaml").write_text("services: {base: {scale: '${COUNT}'}}")
    assert preview(tmp_path, "services: {api: {extends: {file: base.yaml, service: base}}}").replica_count == 2
    (tmp_path / name).write_text(text)
    assert preview_compose_file(tmp_path / "compose.yaml", ["api"], {}).replica_count == 3


def test_a_change_of_one_preview_does_not_reach_the_next(tmp_path: Path) -> None:
    preview(tmp_path).services["api"]["deploy"]["replicas"] = 5
    assert preview(tmp_path).replica_count == 2


@pytest.mark.long
@needs_compose
def test_a_preview_has_the_containers_of_a_run(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("COUNT=3\nCOMPOSE_PROFILES=tools\n")
    (tmp_path / "base.yaml").write_text("services: {base: {image: a, restart: always, scale: '${COUNT}'}}")
    text = re.sub(r"(?m)^(  \w+: \{)", r"\1image: a, ", FILE)
    text = text.replace("  api:", "  api:\n    image: a") + "  mailer: {extends: {file: base.yaml, service: base}}\n"
    previewed = preview(tmp_path, text + "networks: {front: {}, back: {}}").instances(2)
    assert {"debug", "mailer-3"} <= previewed.keys()
    assert previewed == read_compose_file(tmp_path / "compose.yaml", ["api"], {}).instances(2)


@pytest.mark.long
@needs_compose
def test_a_run_redacts_the_passwords_in_the_files_of_the_project(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("DB_PASSWORD=sesame-1\nOTHER_PASSWORD=postgres\nDB_HOST=database\n")
    (tmp_path / "api.env").write_text("CACHE=redis://:sesame-2@cache")
    (tmp_path / "key.txt").write_text("sesame-3\n")
    api = "{image: postgres, command: '${DB_PASSWORD} ${OTHER_PASSWORD} ${DB_HOST}', env_file: api.env, secrets: [key]}"
    preview(tmp_path, f"services: {{api: {api}}}\nsecrets: {{key: {{file: key.txt}}}}")
    read_compose_file(tmp_path / "compose.yaml", ["api"], {})
    assert redact.redact("sesame-1 sesame-2 sesame-3 postgres database") == "*** *** *** postgres database"


@pytest.mark.long
@needs_compose
def test_a_file_that_only_compose_can_read(tmp_path: Path) -> None:
    aliases = f"x-row: &row [{'0,' * 300}]\nx-table: [{'*row, ' * 50}]\n"
    assert preview(tmp_path, aliases + "services: {api: {image: a, scale: 2}}").replica_count == 2
    with pytest.raises(BadInput, match="too many values"):
        Project(tmp_path / "compose.yaml")
