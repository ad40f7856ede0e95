"""`rashomon init`: turns the lines `promote:` and `rejoin:` of start lines or examples into keys, and has them tried."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import click

from rashomon.common.errors import BadInput
from rashomon.common.text import visible
from rashomon.faults.cluster import ClusterError
from rashomon.harness.pasted_text import as_typed, split_prompt, without_backticks
from rashomon.harness.systems.compose.file import published_ports
from rashomon.harness.systems.external import ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.start_lines.lines import replica_lines
from rashomon.init.drafts.passwords import environment_with
from rashomon.init.drafts.replicas import ComposeSetup, ReplicaSetup
from rashomon.init.drafts.templates import as_yaml
from rashomon.init.start_files.procfile import read_start_lines
from rashomon.init.trials.commands import joined_lines
from rashomon.init.trials.labels import OPERATOR_LINE, has_labels
from rashomon.secrets.redact import redact
from rashomon.secrets.set_up import learn_script

_REPLICA_VARIABLE = re.compile(r"\$\{?(ME|PORT\d*)\b")
_IN_CONTAINER = re.compile(r"docker[ -]compose +exec +(?:-\w+ +)*([\w.-]+) +")


def with_operator_commands(start: ReplicaSetup, examples: str, program: str) -> ReplicaSetup:
    """Return the set-up with the commands of its start lines and of the text of its examples. Raises `BadInput`."""
    pasted = read_start_lines(start.lines_file) if start.lines_file else []
    lines = [(line.label, line.command) for line in pasted if OPERATOR_LINE.match(f"{line.label}:")]
    lines += _lines_among_examples(examples, program)
    keys = dict(start.keys)
    for label, command in lines:
        learn_script(command)
        name, _, replica = label.partition(" ")
        if start.compose and not replica:
            replica, command = _in_container(start.compose, command)
        commands = keys.get(name, {})
        if start.lines and not (replica or _REPLICA_VARIABLE.search(command)):
            # The trial corrects this guess. The first line usually starts the primary.
            free = [other for other in replica_lines(start.lines) if other not in commands]
            replica = next((other for other in free if (name, other) != ("promote", "n1")), "")
        if isinstance(commands, str) or replica in commands or (commands and not replica):
            raise BadInput(f"there are too many `{name}:` lines: write one for all replicas, or `{name} n2:` for each")
        keys[name] = {**commands, replica: command} if replica else command
    if lines and ("promote" not in keys or "addresses" in keys):
        raise BadInput(
            "a promotion needs a line `promote:`, and replicas that Rashomon starts: add them, or remove the line"
        )
    return start._replace(keys=keys)


def _lines_among_examples(text: str, program: str) -> Iterable[tuple[str, str]]:
    """In a README, such a line counts only if it calls the client, since it may be prose."""
    is_labelled = has_labels(text)
    client = (program or "curl").split()[0]
    for _, line in joined_lines(as_typed(text), lambda line: bool(OPERATOR_LINE.match(line))):
        if label := OPERATOR_LINE.match(line):
            command = split_prompt(without_backticks(line[label.end() :].strip()))[1]
            if command and (is_labelled or Path(command.split()[0]).name == Path(client).name):
                yield (
                    " ".join(label[1].lower().split()),
                    command.replace("{host}", "localhost").replace("{port}", "$PORT"),
                )


def _in_container(compose: ComposeSetup, command: str) -> tuple[str, str]:
    """Return the replica that a command names by its service or its published port, and the command for its container."""
    services = [service for service in compose.replicas for _ in range(service.instances or 1)]
    for number, service in enumerate(services, 1):
        if (prefix := _IN_CONTAINER.match(command)) and prefix[1] == service.name:
            return f"n{number}", command[prefix.end() :]
        for published, port in published_ports(service.keys).items():
            if (address := re.search(rf"(localhost|127\.0\.0\.1):{published}\b", command)) and not prefix:
                return f"n{number}", command.replace(address[0], f"localhost:{port}")
    return "", command


def check_promotions(path: Path, variables: Mapping[str, str]) -> list[str]:
    """Try the commands in the description at `path`, give each to the replica that it promotes, and return what to print."""
    try:
        with environment_with(variables):
            system = load_external_system(str(path.resolve()))
            keys, problems = try_commands(system)
    except (BadInput, ClusterError) as error:
        return [visible(f"The promotion could not be tried: {error}.")]
    text = path.read_text("utf-8")
    for key, commands in keys.items():
        text = text.replace(as_yaml({key: getattr(system.description, key)}), as_yaml({key: commands}))
    path.write_text(text, "utf-8")
    return problems


def try_commands(system: ExternalSystem) -> tuple[dict[str, Any], list[str]]:
    """Return the keys that name the wrong replicas, with their corrections, and a sentence for each other problem."""
    from rashomon.init.trials.promotion_trial import try_promotions  # unavailable on Windows

    click.echo("Starting the cluster to try the promotion ...")
    report = try_promotions(system)
    description = system.description
    keys: dict[str, Any] = {}
    if (
        isinstance(description.promote, dict)
        and not report.problems
        and report.command_by_replica != description.promote
    ):
        keys["promote"] = report.command_by_replica
    if isinstance(description.rejoin, dict) and list(description.rejoin) == ["n1"] and report.primary not in ("", "n1"):
        keys["rejoin"] = {report.primary: description.rejoin["n1"]}
    return keys, [
        visible(redact(f"Correct `promote` in {system.path.name}: {problem}.")) for problem in report.problems
    ]
