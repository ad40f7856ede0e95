"""Runs `docker compose`, or the older `docker-compose`, on Rashomon's own compose files or on a generated file.

Compose addresses containers and volumes by the name of their project, and by the names in the file. A generated file has a
project with a random name. The built-in cluster has fixed names, so `require_own_project` precedes each of its commands.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.common.text import join_names
from rashomon.faults.cluster import ClusterError
from rashomon.faults.cluster_kinds import MAX_DOCKER_REPLICAS
from rashomon.harness.clusters.hosts.docker.context import engine_address
from rashomon.harness.clusters.hosts.docker.engine import DEFAULT_PROJECT, LABEL, Engine
from rashomon.harness.systems.compose.command import compose_command as compose_command
from rashomon.harness.systems.compose.command import compose_error
from rashomon.harness.systems.death import ANSI_COLOR, last_output_of
from rashomon.harness.systems.place import Environment

FILE, LARGE_FILE = "docker-compose.yml", "docker-compose.nine.yml"
_REPLICAS_IN_FILE = 5
PROJECT = DEFAULT_PROJECT
"""The name of the compose project that the harness starts. Containers that are already running may belong to a
different project.
"""
CALLER = "RASHOMON_COMPOSE_CALLER"
"""The environment variable that holds the pid of the process that started Compose, so that a guard can find Compose."""
_TAKEN = re.compile(r"([0-9.]+:\d+).*(?:address already in use|port is already allocated)")
_UP_SECONDS = 900
"""The timeout for `docker compose up`. It is long because the first call may have to pull or build images."""
_DOWN_SECONDS = 120


_QUOTED_LINES = 5
_MAX_STEP_CHARACTERS = 100
_MAX_OUTPUT_CHARACTERS = 800

_FAILED = re.compile(r"^(?:ERROR: )?Service '\S+' failed to build|\bfailed to solve\b", re.MULTILINE)
_BUILDING = re.compile(r"^ *(?:Image|Service) (\S+) +Building *$", re.MULTILINE)
_BUILT = re.compile(r"(\S+) +Built *$", re.MULTILINE)
_SERVICE = re.compile(r"^(?:ERROR: )?(?:Service '(\S+)' failed to build|target (\S+): failed to solve)", re.MULTILINE)
_WITHOUT_CAUSE = re.compile(r"failed to build ?: Build failed$|^View build details: |^(?:Image|Service) \S+ +\w+$")
_CAUSE_PREFIX = re.compile(
    r"^(?:(?:ERROR|Error response from daemon|target \S+|(?:Service '\S+' )?failed to build ?|failed to solve[^:]*"
    r"|failed to create LLB definition|rpc error): |code = \w+ desc = )+"
)
_EXIT_CODE = re.compile(r"(?:returned a non-zero code|exit code): (\d+)$")
_SYNTAX_ERROR = re.compile(r"parse error", re.IGNORECASE)
_CLASSIC_STEP = re.compile(r"^Step \d+/\d+ : (.*)$", re.MULTILINE)
_CLASSIC_PROGRESS = re.compile(r"^ ---> .*|Removing intermediate container \w+$", re.MULTILINE)
_CLASSIC_BOUNDARY = re.compile(r"^(?:Sending build context to|Successfully built) .*", re.MULTILINE)
_BUILDKIT_ERROR = re.compile(r"^#(\d+) ERROR: ", re.MULTILINE)


def compose_file(services: Sequence[str] = ()) -> Path:
    """Return the path of Rashomon's compose file that defines these services. It is searched in the source tree and the
    current directory. Another project's file of the same name is never returned.
    """
    large = {f"n{number}" for number in range(_REPLICAS_IN_FILE + 1, MAX_DOCKER_REPLICAS + 1)}
    name = FILE if large.isdisjoint(services) else LARGE_FILE
    for directory in (PACKAGE_DIRECTORY.resolve().parent, Path.cwd()):
        if _is_own_file(directory / name):
            return directory / name
    raise ClusterError(
        f"cannot find Rashomon's own {name}, which is not part of the installed package: run the command in a clone of "
        "the Rashomon repository, or use --cluster local"
    )


def _is_own_file(path: Path) -> bool:
    """Return whether a file defines the built-in cluster, and no other service."""
    with suppress(OSError, ValueError, LookupError, TypeError, AttributeError, yaml.YAMLError):
        config = yaml.safe_load(path.read_text("utf-8"))
        are_labelled = [service["labels"][LABEL] == name for name, service in config["services"].items()]
        return bool(are_labelled) and all(are_labelled) and "include" not in config
    return False


def require_own_project(project: str, services: Sequence[str] = ()) -> Path:
    """Return the file for a command on these services of the built-in cluster.

    Raises `ClusterError` unless both the file and all containers of the project are Rashomon's.
    """
    file = compose_file(services)
    with Engine() as engine:
        foreign = engine.foreign_services(project)
    if foreign:
        raise ClusterError(
            f"the Compose project {project} has containers that are not Rashomon's ({join_names(foreign)}), so it was "
            "left unchanged: remove them with `docker compose down` in their directory, or use --cluster local"
        )
    return file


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
    file = require_own_project(project, services)
    try:
        return run_compose(file, project, arguments, environment, timeout_seconds)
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


# Explains a failed build from Compose's output.
#
# Compose only passes on the output of a builder. The classic builder prints its steps to the standard output, and its
# error to the standard error. BuildKit numbers the lines of each step, and uses either stream, depending on the version.


class BuildStep(NamedTuple):
    instruction: str
    output: str


class BuildError(ClusterError):
    """Compose could not build an image. `output` and `error_output` are the two streams of the command."""

    def __init__(self, output: str, error_output: str) -> None:
        output = ANSI_COLOR.sub("", output)
        error_output = ANSI_COLOR.sub("", error_output)
        named = _SERVICE.search(error_output)
        self.service = (named[1] or named[2]) if named else ""
        """The service in the file that Compose was given, or an empty string if the output does not name it."""
        self._cause = _cause_in(error_output)
        self._step = _failed_buildkit_step(f"{output}\n{error_output}") or _last_classic_step(output)
        super().__init__(self._describe())

    def advice(self, build: str | Mapping[str, Any]) -> str:
        """Return what to do about the failure. `build` is the value of that key in the service."""
        settings = {"context": build} if isinstance(build, str) else build
        context = str(settings.get("context", "."))
        dockerfile = str(Path(context, settings.get("dockerfile", "Dockerfile")))
        if "dockerfile_inline" in settings:
            dockerfile = "`dockerfile_inline`"
        elif "://" in context:
            dockerfile = f"the Dockerfile of {context}"
        keyword = self._step.instruction.partition(" ")[0].upper() if self._step else ""
        if keyword == "FROM":
            return f"Check the image's name in {dockerfile}, the connection to its registry, and `docker login`"
        if keyword in ("COPY", "ADD"):
            return f"Check the step in {dockerfile}: its files must be in {context}, and not in .dockerignore"
        if keyword or _SYNTAX_ERROR.search(self._cause):
            return f"Fix {dockerfile}"
        return "Check that `docker compose build` works in your project"

    def _describe(self) -> str:
        if self._step is None:
            return self._cause
        instruction = " ".join(self._step.instruction.split())
        if len(instruction) > _MAX_STEP_CHARACTERS:
            instruction = f"{instruction[:_MAX_STEP_CHARACTERS]}..."
        if instruction.upper().startswith("FROM "):
            return f"the base image in `{instruction}` cannot be pulled ({self._cause})"
        exit_code = _EXIT_CODE.search(self._cause)
        if exit_code is None:
            return f"`{instruction}` failed ({self._cause})"
        output = last_output_of(self._step.output, _QUOTED_LINES)
        if len(output) > _MAX_OUTPUT_CHARACTERS:
            output = f"...{output[-_MAX_OUTPUT_CHARACTERS:]}"
        return f"`{instruction}` exited with code {exit_code[1]} ({f'output: {output}' if output else 'no output'})"


def is_failed_build(error_output: str) -> bool:
    """Return whether a command that builds only missing images, such as `up`, failed during a build."""
    unfinished = set(_BUILDING.findall(error_output)) - set(_BUILT.findall(error_output))
    return bool(unfinished or _FAILED.search(error_output))


def _cause_in(error_output: str) -> str:
    """Return the builder's error, without the prefixes that the programs between the builder and Compose have added."""
    lines = filter(None, map(str.strip, error_output.splitlines()))
    causes = [line for line in lines if not _WITHOUT_CAUSE.search(line)]
    summaries = [line for line in causes if "failed to solve" in line]  # an excerpt of the Dockerfile may follow
    return _CAUSE_PREFIX.sub("", (summaries or causes)[-1]) if causes else "no error message was printed"


def _failed_buildkit_step(output: str) -> BuildStep | None:
    error = _BUILDKIT_ERROR.search(output)
    if error is None:
        return None
    title = re.search(rf"^#{error[1]} \[[^]]*\] (.*)$", output, re.MULTILINE)
    if title is None:
        return None
    lines = re.findall(rf"^#{error[1]} \d+\.\d+ (.*)$", output, re.MULTILINE)
    return BuildStep(re.sub(r"^load metadata for ", "FROM ", title[1]), "\n".join(lines))


def _last_classic_step(output: str) -> BuildStep | None:
    """Return the last step of the last build, unless that build has succeeded or has not begun."""
    last_build = _CLASSIC_BOUNDARY.split(output)[-1]
    steps = list(_CLASSIC_STEP.finditer(last_build))
    if not steps:
        return None
    return BuildStep(steps[-1][1], _CLASSIC_PROGRESS.sub("", last_build[steps[-1].end() :]))
