"""What a process has to know if it runs in the runner container (see `runner/`)."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Mapping
from pathlib import PurePath
from typing import Any

FACTS = "RASHOMON_IN_RUNNER"
"""The variable with a JSON object that has the runner's `image` and `platform`, and the `sources` of `engine_path`."""
INSTALL = "RASHOMON_RUNNER_INSTALL"
"""The variable with the user's shell command that adds software to the runner's image."""


def is_in_runner() -> bool:
    return FACTS in os.environ


def runner_facts() -> dict[str, Any]:
    return dict(json.loads(os.environ[FACTS]))


def engine_path(path: str, sources: Mapping[str, str]) -> str:
    """Return the path at which the engine finds a file. `sources` has the engine's path for each of our mount points."""
    for mount_point in (PurePath(path), *PurePath(path).parents):
        if source := sources.get(str(mount_point)):
            return str(source / PurePath(path).relative_to(mount_point))
    return path


def install_advice(command: str = "apt-get update && apt-get install -y PACKAGE") -> str:
    """Return a clause that says how to add software to the runner. `command` installs the software."""
    commands = " && ".join(filter(None, [os.environ.get(INSTALL), command]))
    return f"add it to the runner by setting {INSTALL}={shlex.quote(commands)}"
