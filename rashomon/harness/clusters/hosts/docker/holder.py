"""The definition of a holder: the container that keeps a service's network, and runs `executables/container_network.py`."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.harness.in_runner import is_in_runner, runner_facts

_CODE = PACKAGE_DIRECTORY.parent
_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(_CODE)!r}); "
    "from rashomon.harness.clusters.executables.container_network import main; main()"
)
PYTHON = [str(Path(sys.executable).resolve()), "-I", "-c", _PROGRAM]
"""The command that runs `executables/container_network.py`, both on this machine and inside containers."""


def machine_directories() -> list[str]:
    """Return the paths that a container has to mount in order to run `PYTHON`."""
    python = sys.base_prefix, os.path.realpath(sys.base_prefix)  # `PYTHON` is resolved, but its libraries may not be
    paths = ["/usr", "/lib", "/lib64", "/etc/ld.so.cache", "/nix", *python, str(_CODE)]
    return [path for path in dict.fromkeys(paths) if Path(path).exists()]


def network_holder(directory: Path, image: str, replica: str) -> dict[str, Any]:
    """Return the compose definition of the helper service that keeps a replica's network alive while the replica is
    down. The service mounts this machine's Python, so its image can be empty. In the runner, it has the runner's image.
    """
    machine = [] if is_in_runner() else machine_directories()
    return {
        **({key: runner_facts()[key] for key in ("image", "platform")} if is_in_runner() else {"image": image}),
        "entrypoint": [*PYTHON, "hold", replica],
        "command": [],
        "user": "0",
        "working_dir": str(directory),
        "volumes": [*(f"{path}:{path}:ro" for path in machine), f"{directory}:{directory}"],
        "cap_add": ["NET_ADMIN", "NET_RAW"],
        "devices": ["/dev/net/tun"],
        "security_opt": ["label=disable"],
        "healthcheck": {"disable": True},
    }
