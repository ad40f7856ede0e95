"""A service is configured in a test as it is under `docker compose up`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.harness.systems.compose.command import compose_command
from tests.harness.systems.end_to_end.test_compose_applications import docker
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker]

DOCKERFILE = """
FROM rashomon-replica
COPY Dockerfile /settings/default.conf
VOLUME /usr/src/app/files
"""
FILE = """
services:
  app:
    build: image
    user: '999'
    entrypoint: [python, -S, -m, http.server, '8000']
    stop_signal: SIGINT
    volumes: ['./settings:/settings', './pgdata:/pgdata', './app.yaml:/settings/mounted.conf:ro']
"""
RECENT_KEYS = """
services:
  app:
    configs: [{source: inline, target: /etc/app/app.conf, uid: '999', mode: 0440}, level]
    secrets: [{source: token, target: api-token}]
    post_start: [{command: 'sh -c "echo started $$A as $$(id -u) in $$PWD >> /pgdata/hooks"', user: '0', working_dir: /etc,
                  environment: {A: a$$b}}]
    pre_stop: [{command: [sh, -c, 'echo stopping >> /pgdata/hooks']}]
configs:
  inline: {content: "cost=$$5 level=${LEVEL}\\n"}
  level: {environment: LEVEL}
secrets:
  token: {environment: TOKEN}
"""
DESCRIPTION = """
compose: compose.yml
replicas: [app]
http: {port: 8000, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}}}
"""


@pytest.fixture
def trial(tmp_path: Path) -> Iterator[Trial]:
    """A project with a directory that only a database's user can read. Root's commands lose their right to read it."""
    require_networks()
    if os.getuid() != 0:
        pytest.skip("needs root: only root can create a directory of another user")
    for name in ("image", "settings", "pgdata"):
        (tmp_path / name).mkdir()
    files = {"image/Dockerfile": DOCKERFILE, "app.yaml": DESCRIPTION}
    files |= {
        ".env": "LEVEL=3\nTOKEN='s3cret$value'",
        "settings/mine.conf": "",
        "settings/mounted.conf": "",
        "pgdata/version": "15\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    os.chown(tmp_path / "pgdata", 999, 999)
    (tmp_path / "pgdata").chmod(0o700)
    trial = Trial(tmp_path)
    trial.prefix, trial.place = ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"], tmp_path
    yield trial
    trial.run("down")
    assert not docker("images", "--quiet", image_of(trial)), "the build has used the name of the user's image"
    built = f"rashomon-build-{image_of(trial).replace('_', '-')}-latest"
    if image := docker("images", "--format", "{{.Repository}}", built).strip():
        docker("rmi", image)


def image_of(trial: Trial) -> str:
    return f"keys-{os.getpid()}-{trial.folder.name.lower().strip('_')}"


def start(trial: Trial, more: str = "services: {app: {}}") -> tuple[int, str]:
    if "_start" in more and compose_command() == ("docker-compose",):
        pytest.skip("needs the current Compose: Compose 1 rejects these keys itself")
    file, added = yaml.safe_load(FILE), yaml.safe_load(more)
    added["services"]["app"] |= file["services"]["app"] | {"image": image_of(trial)}
    (trial.folder / "compose.yml").write_text(yaml.safe_dump(added))
    return trial.run("up", "app.yaml")


def shell(trial: Trial, script: str) -> str:
    code, output = trial.run("exec", "n1", "sh", "-ec", script)
    assert code == 0, output
    return output


def test_mounts_look_as_they_do_under_compose(trial: Trial) -> None:
    code, output = start(trial)
    assert code == 0, output
    script = "cat /pgdata/version; touch /pgdata/new; stat -c '%u %a' /pgdata; ls /settings; ls -d /usr/src/app/files"
    assert shell(trial, script).splitlines() == ["15", "999 700", "mine.conf", "mounted.conf", "/usr/src/app/files"]
    assert shell(trial, "cat /settings/mounted.conf") == DESCRIPTION, "a mount within a copied directory hides the copy"
    assert not (trial.folder / "pgdata" / "new").exists()


def test_a_link_may_lead_out_of_a_copied_directory(trial: Trial) -> None:
    (trial.folder / "pgdata" / "conf").symlink_to("../settings")
    code, output = start(trial)
    assert code == 0, output
    script = "cd /pgdata; readlink conf; ls conf/mine.conf; cat version; stat -c '%u %a' ."
    assert shell(trial, script).splitlines() == ["../settings", "conf/mine.conf", "15", "999 700"]


def test_inline_files_and_hooks_take_effect(trial: Trial) -> None:
    code, output = start(trial, RECENT_KEYS)
    assert code == 0, output
    files = "stat -c '%u %a' /etc/app/app.conf; cat /etc/app/app.conf /level /run/secrets/api-token"
    assert shell(trial, files) == "999 440\ncost=$5 level=3\n3s3cret$value"
    assert not any("s3cret" in file.read_text() for file in trial.state.rglob("compose.json"))
    assert trial.run("exec", "n1", "sh", "-c", "mv /pgdata/hooks /pgdata/first; touch /pgdata/hooks")[0] == 0
    for command in ("fault kill --target n1", "heal", "fault restart --target n1", "heal"):
        code, output = trial.run(*command.split())
        assert code == 0, output
    started = "started a$b as 0 in /etc"
    assert shell(trial, "cat /pgdata/first /pgdata/hooks").splitlines() == [started, "stopping", started]


def test_a_failed_hook_fails_the_start(trial: Trial) -> None:
    code, output = start(trial, "services: {app: {post_start: [{command: [sh, -c, 'echo no table; exit 1']}]}}")
    assert (code, output) == snapshot((4, "rashomon: `post_start`: sh failed in app: no table\n"))
