"""Runs `docker compose`, or the older `docker-compose`, on Rashomon's own compose files or on a user's file."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

import yaml

from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import MAX_DOCKER_REPLICAS
from rashomon.harness.clusters.hosts.docker.build_failures import BuildError, is_failed_build
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.files import PACKAGE_DIRECTORY
from rashomon.harness.systems.compose.command import compose_command as compose_command
from rashomon.harness.systems.compose.command import compose_error
from rashomon.harness.systems.place import Environment

FILE, LARGE_FILE = "docker-compose.yml", "docker-compose.nine.yml"
_REPLICAS_IN_FILE = 5
PROJECT = "rashomon"
"""The name of the compose project that the harness starts. Containers that are already running may belong to a
different project.
"""
CALLER = "RASHOMON_COMPOSE_CALLER"
"""The environment variable that holds the pid of the process that started Compose, so that a guard can find Compose."""
_TAKEN = re.compile(r"([0-9.]+:\d+).*(?:address already in use|port is already allocated)")
_UP_SECONDS = 900
"""The timeout for `docker compose up`. It is long because the first call may have to pull or build images."""
_DOWN_SECONDS = 120


def compose_file(services: Sequence[str] = ()) -> Path:
    """Return the path of Rashomon's compose file that defines these services. It is searched in the source tree and the
    current directory.
    """
    large = {f"n{number}" for number in range(_REPLICAS_IN_FILE + 1, MAX_DOCKER_REPLICAS + 1)}
    name = FILE if large.isdisjoint(services) else LARGE_FILE
    for directory in (PACKAGE_DIRECTORY.resolve().parent, Path.cwd()):
        if (directory / name).is_file():
            return directory / name
    raise ClusterError(
        f"cannot find {name}, which is not part of the installed package: run the command in a clone of the Rashomon "
        "repository, or use --cluster local"
    )


def up(project: str, services: Sequence[str], environment: Environment) -> None:
    """Start the given services, without restarting running services. Raises `ClusterError` with compose's error message."""
    _compose(project, ["up", "--detach", "--no-recreate", *services], environment, _UP_SECONDS, services)


def build(project: str) -> None:
    """Build the image of the replicas."""
    _compose(project, ["build"], {}, _UP_SECONDS)


def down(project: str) -> None:
    """Kill and remove the containers, networks and volumes of the project, if there are any."""
    _compose(project, ["down", "--volumes", "--remove-orphans", "--timeout", "0"], {}, _DOWN_SECONDS)


def remove(project: str, services: Sequence[str]) -> None:
    """Kill and remove the containers and volumes of these services."""
    if services:
        _compose(project, ["rm", "--force", "--stop", "-v", *services], {}, _DOWN_SECONDS, services)


def images() -> list[str]:
    """Return the images that the compose file needs in this environment."""
    services = yaml.safe_load(_compose(PROJECT, ["config"], {}, _DOWN_SECONDS))["services"]
    return sorted({str(service["image"]) for service in services.values()})


def _compose(
    project: str,
    arguments: Sequence[str],
    environment: Environment,
    timeout_seconds: float,
    services: Sequence[str] = (),
) -> str:
    """Run a compose command on Rashomon's own compose file. Raises `ClusterError` with the reason and advice."""
    try:
        return run_compose(compose_file(services), project, arguments, environment, timeout_seconds)
    except BuildError as error:
        raise ClusterError(
            f"cannot build the image of the replicas: {error}. Run `make images` in a clone of the Rashomon repository, "
            "which also works without a registry"
        ) from error
    except ClusterError as error:
        raise ClusterError(_with_advice(str(error))) from error


def run_compose(
    file: Path, project: str, arguments: Sequence[str], environment: Environment, timeout_seconds: float
) -> str:
    """Run a compose command on `file` and return its output. Raises `ClusterError` with compose's error message on
    failure, or its subclass `BuildError` if an image could not be built.

    If `project` is empty, compose chooses the project name.
    """
    named = ["--project-name", project] if project else []
    command = [*compose_command(), *named, "--file", str(file), *arguments]
    engine = engine_address().variables if command[0] == "docker-compose" else {}  # version 1 ignores DOCKER_CONTEXT
    process = subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        errors="replace",
        env={**os.environ, **engine, **environment, CALLER: str(os.getpid())},
        cwd=file.parent,
        # Only the harness should receive Ctrl-C. It then removes the containers that this call has started.
        start_new_session=True,
    )
    try:
        output, error_output = process.communicate(timeout=timeout_seconds)
    except subprocess.TimeoutExpired as error:
        raise ClusterError(f"docker compose {arguments[0]} did not end within {timeout_seconds:.0f} s") from error
    finally:
        if process.poll() is None:
            # Kill the whole process group. Compose runs in a subprocess, which would otherwise keep starting
            # containers.
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
    if process.returncode != 0:
        if arguments[0] == "build" or is_failed_build(error_output):
            raise BuildError(output, error_output)
        raise ClusterError(f"docker compose {arguments[0]} failed: {compose_error(error_output)}")
    return output


def _with_advice(reason: str) -> str:
    if taken := _TAKEN.search(reason):
        return f"the port {taken[1]} is in use: stop the program that listens on it, or use --cluster local"
    if re.search("image|pull|lookup", reason.lower()):
        return f"{reason} (if an image is missing, run `make images` in a clone of the Rashomon repository)"
    return reason
