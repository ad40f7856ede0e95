"""What a process has to know if it runs in the runner container (see `runner/`)."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Mapping
from pathlib import PurePath
from typing import TypedDict

FACTS = "RASHOMON_IN_RUNNER"
"""The variable that holds the `RunnerFacts` as JSON."""
INSTALL = "RASHOMON_RUNNER_INSTALL"
"""The variable with the user's shell command that adds software to the runner's image."""


class RunnerFacts(TypedDict):
    image: str
    platform: str
    sources: dict[str, str]
    """The argument of `engine_path` for processes in the runner."""


def is_in_runner() -> bool:
    return FACTS in os.environ


def runner_facts() -> RunnerFacts:
    facts: RunnerFacts = json.loads(os.environ[FACTS])
    return facts


def engine_path(path: str, sources: Mapping[str, str]) -> str:
    """Return the path at which the engine finds a file. `sources` has the engine's path for each of our mount points."""
    for mount_point in (PurePath(path), *PurePath(path).parents):
        if source := sources.get(str(mount_point)):
            return str(source / PurePath(path).relative_to(mount_point))
    return path


def install_advice(command: str = "apt-get update && apt-get install -y PACKAGE") -> str:
    """Return a clause that says how to add software to the runner. `command` installs the software."""
    if earlier := os.environ.get(INSTALL):
        command = f"{earlier} && {command}"
    return f"add it to the runner by setting {INSTALL}={shlex.quote(command)}"
