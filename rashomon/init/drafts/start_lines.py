"""`rashomon init Procfile`: tries the start lines, and prints what was found."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from rashomon.common.echo import echo
from rashomon.common.errors import BadInput
from rashomon.common.text import counted, list_first, shorten
from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.start_lines.lines import StartLine, ports_by_replica, replica_lines
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.init.start_files.procfile import AFTER_EACH_START, PastedLine, env_file_of, read_start_lines
from rashomon.secrets.redact import known_secrets, redact
from rashomon.secrets.variables import PasswordVariables, UnclearSecret

_MAX_LISTED = 5
_ONE_SERVER_PER_PROCESS = (
    "The servers have no commands of their own: let the program start one server, for example with its port as an argument, "
    "and write a line for each"
)


def setup_from_start_lines(path: Path, client_port: int | None = None) -> ReplicaSetup:
    """Start the lines of a file once, and return the keys that describe them. Raises `BadInput` or `ClusterError`."""
    all_lines = read_start_lines(path)
    pasted = [line for line in all_lines if not line.label]
    from rashomon.init.start_files.discovery import discover  # unavailable on Windows
    from rashomon.init.start_files.whole_clusters import SeveralServers

    click.echo(f"Trying {counted(len(pasted), 'line')} of {path}, with private files and ports ...")
    try:
        found = discover(path, pasted, Path.cwd().resolve(), client_port)
    except SeveralServers as error:
        loading = [f"set -a; . ./{name}; set +a"] if (name := env_file_of(pasted)) else []
        advice = _propose(path, [*loading, *error.lines]) if error.lines else _ONE_SERVER_PER_PROCESS
        raise ClusterError(f"{error}. {advice}") from None
    replica_by_index = {index: replica for replica, index in replica_lines(found.lines).items()}
    for index, line in enumerate(found.lines):
        ports = f"  (port {', '.join(map(str, line.ports))})" if line.ports else ""
        if line.shared_ports:
            ports = "  (shared by all replicas, without faults)"
        command = shorten(" ".join(redact(line.run).split()), 70)
        owner = f"  (as part of {line.files_of})" if line.files_of else ""
        echo(f"  {replica_by_index.get(index) or line.starts or 'setup':<6}{command}{ports}{owner}")
    if hidden := list_first(found.hidden, _MAX_LISTED):
        echo(f"Data from an earlier start is hidden from every run, and stays as it is: {hidden}.")
    if reused := list_first(found.reused, _MAX_LISTED):
        echo(f"Every run changes its own copy of {reused}. If that is old data, add it to `data_paths`.")
    if outputs := list_first(found.outputs, _MAX_LISTED):
        advice = "If possible, remove the redirection or the option that sends it there"
        echo(f"The output in {outputs} is missing from the logs, and can be taken for data. {advice}.")
    if len(replica_by_index) == 1:
        click.echo(
            "There is only one replica. If its line starts a whole cluster, faults cannot separate the members: write a "
            "line for each of them."
        )
    keys: dict[str, Any] = {
        "start": list(map(_as_entry, with_restarts(path, found.lines, all_lines))),
        "open_input": True,
    }
    if steps := [line.command for line in all_lines if line.label == AFTER_EACH_START]:
        keys["after_each_start"] = steps[0] if len(steps) == 1 else " && ".join(f"{{ {step}\n}}" for step in steps)
    if found.data_paths:
        keys["data_paths"] = found.data_paths
    if found.ready_seconds:
        keys["ready_seconds"] = found.ready_seconds
    if env_file := env_file_of(pasted):
        click.echo(f"The lines get the variables of {env_file} in every run. Their values are not recorded.")
        keys["env_file"] = env_file
    lowest_ports = [min(ports) for ports in ports_by_replica(found.lines).values()]
    return ReplicaSetup(keys, port=lowest_ports, lines=found.lines, lines_file=path)


def with_restarts(path: Path, lines: Sequence[StartLine], pasted: Sequence[PastedLine]) -> list[StartLine]:
    """Give each replica the command of its line `restart n1: COMMAND`. Raises `BadInput`."""
    result = list(lines)
    index_by_replica = replica_lines(lines)
    for line in pasted:
        if not line.label.startswith("restart"):
            continue
        replica = line.label.split()[-1]
        if (index := index_by_replica.get(replica)) is None:
            raise BadInput(f"{path}:{line.number}: no line starts {replica}: name one of {', '.join(index_by_replica)}")
        if result[index].restart:
            raise BadInput(f"{path}:{line.number}: an earlier line already restarts {replica}: remove one of the two")
        result[index] = result[index].model_copy(update={"restart": line.command})
    return result


def _propose(original: Path, lines: Sequence[str]) -> str:
    """Print other start lines, write them to a new file, and return the advice to use it."""
    path = Path(f"{original.stem}.lines")
    variables = PasswordVariables(known_secrets(), "RASHOMON_PASSWORD", "\n".join(lines))
    try:
        lines = list(map(variables.substitute, lines))
    except UnclearSecret:
        return "Write a line for each server"
    checks = [
        f': "${{{name}:?export the secret that this variable replaces}}"' for name in variables.by_secret.values()
    ]
    text = "".join(f"{line}\n" for line in [*checks, *lines])
    try:
        with path.open("x", encoding="utf-8", errors="surrogateescape") as file:
            file.write(text)
        location = f"The lines above are now in {path}"
    except OSError as error:
        location = f"The lines above could not be written to {path} ({error.strerror}), so save them in a file"
    echo("With a line for each server:", *(f"  {line}" for line in text.splitlines()))
    return f"{location}. Add any commands that create their files or join them, and run `init` with that file"


def _as_entry(line: StartLine) -> str | dict[str, Any]:
    return line.model_dump(exclude_defaults=True) if line.ports or line.shared_ports or line.owner else line.run
