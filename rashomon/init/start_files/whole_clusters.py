"""Proposes a line for each server that one script has started.

The user has to review these lines. The script may also have joined the servers, which would otherwise be separate stores.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters import replica_processes
from rashomon.start_lines.servers import AUTOMATIC_VARIABLES


class SeveralServers(ClusterError):
    """One line starts several servers. `lines` are all start lines, with a line for each server in its place, if known."""

    def __init__(self, message: str, lines: Sequence[str]) -> None:
        super().__init__(message)
        self.lines = lines


def line_of_server(pid: int, inherited: Mapping[str, str], base: Path | None) -> str:
    """Return a line that starts a running process again, with its directory and the variables that it has not `inherited`.

    `base` is the directory in which the line will begin, or None if that is unknown.
    """
    arguments = replica_processes.arguments_of(pid)
    assignments = [
        f"{name}={shlex.quote(value)}"
        for name, value in sorted(replica_processes.environment_of(pid).items())
        if value and value != inherited.get(name) and name.isidentifier() and name not in AUTOMATIC_VARIABLES
    ]
    command = " ".join([*assignments, shlex.join(arguments)])
    directory = Path(replica_processes.directory_of(pid))
    if len(arguments) == 1 and " " in arguments[0] and not (directory / arguments[0]).exists():
        program = shlex.quote(arguments[0].split()[0].rstrip(":"))  # the executable may have several names
        command = f"{program} <arguments>  # it has replaced them with the title {arguments[0].strip()!r}"
    if directory == base:
        return command
    name = shlex.quote(str(directory.relative_to(base) if base and directory.is_relative_to(base) else directory))
    return f"mkdir -p {name} && cd {name} && {command}"


def start_separate_servers(lines: Sequence[str]) -> bool:
    """Return whether each line can start its server. A forked child has its parent's arguments, or its settings from a pipe."""
    return len(set(lines)) == len(lines) and not any("multiprocessing." in line for line in lines)


def has_listening_child(servers: Sequence[int]) -> bool:
    """Return whether one of these listening processes has started another of them."""
    return any(child in servers for pid in servers[:-1] for child in replica_processes.descendants(pid))
