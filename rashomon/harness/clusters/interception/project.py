"""Changes the Compose definitions of a service and its holder, so that the service's system calls can be intercepted."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.harness.clusters.call_connection import why_no_call_server
from rashomon.harness.clusters.interception import launcher
from rashomon.harness.systems.interception import Interception

Definition = dict[str, Any]

_PROGRAM = (
    f"import sys; sys.path.insert(0, {str(PACKAGE_DIRECTORY.parent)!r}); "
    "from rashomon.harness.clusters.interception.interceptor import main; main()"
)
_INIT_SYSTEMS = ("init", "systemd", "s6-overlay-suexec")
"""The names of programs that refuse to run unless they are PID 1. s6-overlay starts with `/init`."""


def is_needed(need: Interception, service: Definition) -> bool:
    """Return whether interception can have any effect. Only clock faults affect a service without volumes."""
    sources = [
        volume.partition(":")[0] if isinstance(volume, str) else volume.get("source") for volume in service["volumes"]
    ]
    has_volume = service.get("volumes_from") or any(source and "/" not in source for source in sources)
    return Interception.CLOCKS in need or bool(has_volume)


def why_not_interceptable(service: Definition, holder: Definition | None, image: Mapping[str, Any]) -> str | None:
    """Return a clause that says why a service cannot be intercepted and what to do, or None if it can."""
    command = command_of(service, image)
    if holder is None:
        return "it has no network of its own: remove its `network_mode`"
    if service.get("pid"):
        return f"it has `pid: {service['pid']}`: remove that key"
    if not command:
        return "it has no command: add one"
    if PurePosixPath(command[0]).name in _INIT_SYSTEMS:
        return f"it starts with {command[0]}, which must be PID 1: set its `entrypoint` to the server itself"
    return why_no_call_server()


def command_of(service: Definition, image: Mapping[str, Any]) -> list[str]:
    """Return the entrypoint and the command of a service, in Compose's notation. `image` is the image's `Config`."""

    def words(value: str | list[str] | None) -> list[str]:
        return shlex.split(value) if isinstance(value, str) else [str(word) for word in value or ()]

    def of_image(key: str) -> list[str]:
        return [word.replace("$", "$$") for word in image.get(key) or ()]

    command = words(service.get("command"))
    if service.get("entrypoint") is None:
        return of_image("Entrypoint") + (command or of_image("Cmd"))
    entrypoint = words(service["entrypoint"])
    return ([] if entrypoint == [""] else entrypoint) + command or of_image("Cmd")


def add_launcher(service: Definition, image: Mapping[str, Any], launcher_file: Path) -> None:
    """Make a service start with the launcher, in the PID namespace of the holder of its network."""
    service |= {
        "command": command_of(service, image),
        "entrypoint": [launcher.PATH],
        "pid": service["network_mode"],
        "volumes": [*service.get("volumes", ()), f"{launcher_file}:{launcher.PATH}:ro,z"],
    }


def add_interceptor(holder: Definition, name: str, need: Interception) -> None:
    """Make the holder of the container `name` run the interceptor too."""
    arguments = {
        "name": name,
        "clocks": Interception.CLOCKS in need,
        "disks": Interception.DISK_CALLS in need,
        "points": Interception.POINTS in need,
        "undo": Interception.SYNCS in need,
    }
    python = str(Path(sys.executable).resolve())
    holder["entrypoint"] = [python, "-I", "-c", _PROGRAM, json.dumps(arguments), *holder["entrypoint"]]
    holder["cap_add"] = [*holder["cap_add"], "SYS_PTRACE"]
