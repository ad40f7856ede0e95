"""Keeps the images of docker-compose.yml equal to the sources next to that file, so that a run tests the code that is on disk.

The files in a container are compared with the sources, so it does not matter how or where its image was built.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterable

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker import compose
from rashomon.harness.clusters.hosts.docker.engine import Container, Engine
from rashomon.harness.clusters.hosts.docker.layout import TOXIPROXY
from rashomon.harness.systems.death import last_line

REPLICA_SOURCES = ("Dockerfile", "rashomon/__init__.py", "rashomon/node/**/*.py", "rashomon/node/requirements.txt")
PROXY_SOURCES = ("Dockerfile", "rashomon/__init__.py", "rashomon/faults/__init__.py", "rashomon/faults/proxy/*.py")
"""The files that the Dockerfile copies to /app."""
_SUFFIXES = ("Dockerfile", ".py", ".txt")


def outdated_files(engine: Engine, containers: Iterable[Container]) -> dict[str, str]:
    """Return a source file that differs from a container's copy, by the service of each such container."""
    changed_by_image: dict[str, str | None] = {}
    changed_by_service = {}
    for container in containers:
        if container.image_id not in changed_by_image:
            changed_by_image[container.image_id] = _changed_file(engine, container)
        if changed := changed_by_image[container.image_id]:
            changed_by_service[container.part] = changed
    return changed_by_service


def _changed_file(engine: Engine, container: Container) -> str | None:
    if container.part == TOXIPROXY and "rashomon.faults.proxy" not in container.command:
        return None
    root = compose.compose_file().parent
    patterns = PROXY_SOURCES if container.part == TOXIPROXY else REPLICA_SOURCES
    on_disk = {
        str(path.relative_to(root)): path.read_bytes()
        for pattern in patterns
        for path in root.glob(pattern)
        if path.is_file()
    }
    copies = {name.removeprefix("app/"): content for name, content in engine.read_files(container, "/app")}
    names = sorted(name for name in {*on_disk, *copies} if name.endswith(_SUFFIXES))
    return next((name for name in names if on_disk.get(name) != copies.get(name)), None)


def rebuild(project: str, services: Iterable[str]) -> None:
    """Build the images of these services again. Only the script that has made the embedded proxy knows its base image."""
    if TOXIPROXY not in services:
        compose.build(project)
        return
    script = compose.compose_file().parent / "scripts" / "build-images"
    done = subprocess.run([script], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"cannot build the embedded proxy ({last_line(done.stderr)}): run `make images` for details")


def describe_outdated(changed_by_service: dict[str, str]) -> str:
    """Return the message for running containers with other code, with the command that replaces them."""
    file = next(iter(changed_by_service.values()))
    start = "make images && docker compose up -d" if TOXIPROXY in changed_by_service else "docker compose up -d --build"
    return (
        f"the running containers have another version of {compose.compose_file().parent / file}, so a run would not test "
        f"the code that is on disk: replace them with `rashomon down --cluster docker && {start}`"
    )
