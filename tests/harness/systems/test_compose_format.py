"""Compares how Rashomon reads a compose file with `docker compose config`, on generated projects."""

from __future__ import annotations

import json
import os
import random
import subprocess
from pathlib import Path

import pytest

from rashomon.checking.history.values import as_list
from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.compose.command import compose_command
from rashomon.harness.systems.compose.format import ComposeService, Project, as_mapping

VALUES_BY_KEY = {
    "image": ["a", "'b:${TAG:-1}'"],
    "build": [".", "./sub", "{args: [A=1, B=$TAG]}", "{context: sub, args: {A: 2}}", "{args: !override {C: 3}}"],
    "command": ["run a", "[run, b]", "null"],
    "ports": ["[80]", "[2222:22]", "['${PORT:-81}:${PORT:-82}']", "[{target: 83}, 84/udp]"],
    "expose": ["[85]", "['86']"],
    "environment": [
        "[A=1, B=$TAG, TAG]",
        "{A: no, C: true, D: 12:30, E: on, F: 1.5}",
        "{G: '$$A $1 ${TAG:+set} ${EMPTY:+set} ${EMPTY+set} ${EMPTY-unset} ${EMPTY:-empty}'}",
        "{A: '${U1:-${U2:-${U3:-${TAG}}}}', H: '${COMPOSE_PROJECT_NAME}', I: '${QUOTED}${LITERAL}${PLAIN}${COLON}'}",
        "{A: null, OWN: '${OWN-none}'}",
    ],
    "env_file": ["a.env", "[{path: missing, required: false}, b.env]", "[a.env, b.env]"],
    "volumes": ["['./x:/x']", "['./y:/x:ro', /anonymous]", "[{type: bind, source: ./z, target: /z}]"],
    "depends_on": [
        "[db]",
        "{db: {condition: service_healthy, required: true}}",
        "{db: {condition: service_started, required: false}}",
    ],
    "networks": ["[front]", "{back: {aliases: [a]}}", "{front: null}"],
    "deploy": [
        "{replicas: 2}",
        "{replicas: '${COUNT}'}",
        "{restart_policy: {condition: on-failure}}",
        "{replicas: !reset null}",
    ],
    "restart": ["no", "always"],
    "profiles": ["[a]", "[b]"],
    "healthcheck": ["{test: [CMD, a]}", "{test: [CMD, b], retries: 2}", "{retries: 3}"],
}
ENVIRONMENT = """\
# a comment
TAG=7
export COUNT = 3
EMPTY=
QUOTED="a \\"$TAG\\" \\$TAG\\tb
c" # "comment"
LITERAL='$TAG # \\n'
PLAIN=a#b $TAG # comment
COLON: d
"""
PROJECTS = int(os.environ.get("RASHOMON_COMPOSE_PROJECTS", "12"))


def service(generator: random.Random, *entries: str) -> str:
    keys = list(entries)
    for key in generator.sample(sorted(VALUES_BY_KEY.keys() - {entry.split(":")[0] for entry in entries}), 7):
        value, tag = generator.choice(VALUES_BY_KEY[key]), generator.choice(["", "", "", "", "!override", "!reset"])
        is_taggable = key != "image" and "!" not in value and value != "null"
        keys.append(f"{key}: {tag if is_taggable else ''} {value}")
    return f"{{{', '.join(keys)}}}"


def write_project(directory: Path, generator: random.Random) -> None:
    options = generator.choice(["", "env_file: other.env", "project_directory: ."])
    files = {
        "compose.yaml": f"""
include: [{{path: [part/first.yaml, part/second.yaml], {options}}}]
x-shared: &shared {service(generator, "image: a")}
services:
  db: {{image: db}}
  api: {service(generator, "extends: {file: base/base.yaml, service: middle}")}
  copy: {service(generator, "extends: api")}
  on: {service(generator, "<<: *shared")}
  overridden: {service(generator)}
networks: {{front: null, back: null}}
""",
        "base/base.yaml": f"""
services:
  root: {service(generator, "image: a")}
  middle: {service(generator, "extends: root")}
""",
        "part/first.yaml": f"""
services:
  merged: {service(generator, "image: a")}
  overridden: {service(generator, "image: a")}
  removed: {{image: a}}
""",
        "part/second.yaml": f"services: {{merged: {service(generator)}, removed: !reset null}}",
        ".env": ENVIRONMENT,
        "part/.env": "TAG=8\nOWN=part-$TAG\nPORT=90",
        "other.env": "OWN=other",
    }
    for place in (".", "base", "part"):
        files |= {f"{place}/a.env": f"A={place}\nJ=$A-$TAG\nCOUNT\n", f"{place}/b.env": "J=b\nK=${A:-none}\n"}
    for name, text in files.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)


def meaning(service: ComposeService) -> dict:
    build = as_mapping(service.keys.get("build"))
    return {
        "image": service.keys.get("image"),
        "build": (build.get("context"), {name: str(value) for name, value in as_mapping(build.get("args")).items()}),
        "command": service.command,
        "ports": set(service.ports),
        "environment": {name: value for name, value in service.environment.items() if value},
        "volumes": {mount["target"]: mount.get("source", "") for mount in as_list(service.keys.get("volumes"))},
        "dependencies": (service.dependencies(), service.dependencies(only_required=True)),
        "networks": service.networks,
        "instances": service.instances,
        "restart": service.restart_policy,
        "profiles": set(service.profiles),
        "healthcheck": service.keys.get("healthcheck") or {},
    }


def test_tags_replace_and_remove_inherited_values(tmp_path):
    (tmp_path / "compose.yaml").write_text("""
services:
  base: {image: a, ports: [80], expose: [81], scale: 2, environment: {A: a, B: b}}
  api: {extends: base, ports: !override [90], expose: !reset [], scale: !override 3, environment: {A: !reset null}}
""")
    api = Project(tmp_path / "compose.yaml").services["api"]
    assert (api.ports, api.instances, api.environment) == ([90], 3, {"B": "b"})


@pytest.fixture(scope="module")
def compose():
    try:
        command = compose_command()
    except ClusterError as error:
        pytest.skip(f"needs the current Compose: {error}")
    version = subprocess.run([*command, "version", "--short"], capture_output=True, text=True, check=True).stdout
    if version.lstrip("v").startswith(("1.", "2.")):
        pytest.skip("needs the current Compose: older versions merge files differently")
    return command


@pytest.mark.long
@pytest.mark.parametrize("seed", range(PROJECTS))
def test_a_project_means_the_same_as_to_compose(tmp_path, compose, seed):
    write_project(tmp_path, random.Random(seed))
    command = [*compose, "--profile", "*", "config", "--format", "json"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    expected = {
        name: meaning(ComposeService(name, keys, environment=keys.get("environment", {})))
        for name, keys in json.loads(done.stdout.replace("$$", "$"))["services"].items()
    }
    assert {name: meaning(service) for name, service in Project(tmp_path / "compose.yaml").services.items()} == expected
