"""`rashomon init --examples`: reads the examples, has the cluster's API learned, and prints what was found."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import click

from rashomon.checking.history.formats.text import open_text
from rashomon.common.echo import echo
from rashomon.common.errors import BadInput
from rashomon.common.text import counted, visible
from rashomon.harness.mappings import without_keys
from rashomon.harness.runner.choice import runner_for_systems
from rashomon.harness.systems.command.client import problem_of_program
from rashomon.harness.systems.compose.file import published_ports
from rashomon.harness.systems.compose.format import ComposeService
from rashomon.harness.systems.executables.command_operations import split_command
from rashomon.harness.systems.start_lines.lines import likely_ports_of_replicas
from rashomon.init.drafts.clients import NewClient
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.init.drafts.templates import DELETES, draft_description
from rashomon.init.trials.candidates import GuessedLines, admit_ordinary_keys
from rashomon.init.trials.commands import find_commands
from rashomon.init.trials.curl import FoundExamples, find_examples
from rashomon.init.trials.example import CommandExample, Example
from rashomon.init.trials.labelled_file import sample_file
from rashomon.init.trials.labels import OPERATOR_LINE, has_labels, read_labelled, remarks_on_ignored_labels
from rashomon.init.trials.learning import LearnedDescription, Lesson, learn
from rashomon.init.trials.lines import LabelledLines
from rashomon.init.trials.queues import check_queue_names
from rashomon.secrets.redact import learn_secrets, redact

_MAX_CHARACTERS = 2_000_000
_BUILT_PROGRAMS = {"cargo": "target/debug/client", "go": "./client"}
_MAX_LISTED = 8
_USUAL_PORTS = (8000, 8080, 80)


def suggest_examples(start: ReplicaSetup, directory: Path) -> str | None:
    """Return a sentence that suggests `--examples`, if a README in the directory has a command that may write a key."""
    for path in sorted(directory.glob("[Rr][Ee][Aa][Dd][Mm][Ee]*")):
        try:
            if _lines_of(_find_in_file(path, start)).first_writes:
                option = f"--examples {shlex.quote(str(path))}"
                return f"{path} has `curl` commands. To learn the requests from them, remove the new files and add {option}."
        except BadInput:
            continue
    return None


def first_example(path: Path, start: ReplicaSetup, program: str) -> Example | None:
    """Return the likeliest write. Raises `BadInput` if the file or the program cannot be used."""
    if program:
        _check_program(program, start)
    writes = _lines_of(_find_in_file(path, start, program)).first_writes
    return writes[0].example if writes else None


def client_from_examples(
    path: Path, start: ReplicaSetup, port: int | None, *, program: str = "", name: str = "store"
) -> NewClient:
    """Learn the requests of a store from the examples in a file, which call `program` or else `curl`.

    Raises `BadInput` or `ClusterError`.
    """
    found = _find_in_file(path, start, program)
    found.credentials.share_variables(start.passwords)
    learn_secrets(credential.value for credential in found.credentials.known)
    _list(f"Left out of {path}:", found.left_out)
    _list("Not sent as written:", found.remarks)
    lines = _lines_of(found)
    check_queue_names(lines, is_running="addresses" in start.keys)
    if not lines.first_writes:
        lack = f"call of {program}" if program else "`curl` command for this machine or project"
        lack = "command that seems to write a key that another command reads" if found.usable else f"usable {lack}"
        raise BadInput(f"{path} has no {lack}. {_ask_to_correct(name, sample_file(program))}")
    commands = counted(len(found.usable) + len(found.deletions), "command")
    if "addresses" in start.keys:
        # Other ports of these hosts may belong to other services. Every port leads to an address that has one.
        ports = [port, start.port, *_stated_ports(lines), 443 if found.usable[0].is_tls else 80]
        port = next(candidate for candidate in ports if isinstance(candidate, int))
        addresses = [
            address if re.search(r":\d+$", address) else f"{address}:{port}" for address in start.keys["addresses"]
        ]
        _list("Not sent to a running cluster:", [f"line {step.line}: setup" for step in lines.shown("setup")])
        _ask_before_writing(addresses, commands)
    else:
        echo(f"Starting the cluster to try {commands} of {path}, also during a restart and a partition ...")
    learned = _learn(start, found, port)
    if learned.failure and lines.first_writes[0].example.as_shown:
        echo("The write has failed with the server of another command. Starting again, to try it as it is shown ...")
        learned = _learn(start, found.as_shown(), port)
    if learned.failure:
        advice = f". {_ask_to_correct(name, learned.guesses)}" if learned.guesses else ""
        raise BadInput(learned.failure + advice)
    remarks = [f"{visible(learned.sent)}.", "Learned:", *(f"  {visible(line)}" for line in learned.summary)]
    stated = lines.first_writes[0].example.port
    inside = [
        published_ports(service.keys).get(stated or 0) for service in (start.compose.replicas if start.compose else ())
    ]
    if stated and not port and {stated, *inside}.isdisjoint(learned.ports):
        remarks.append(
            f"No replica has responded at the examples' port {stated}, so they were sent to port {learned.ports[0]}. If that "
            "is the wrong service, remove the new files, and repeat this command with --port."
        )
    unset_variables = []
    for credential in found.credentials.known:
        if re.search(rf"\${credential.variable}\b", learned.text) and not credential.is_set:
            remarks.append(f"Before a run, set the environment variable {credential.variable} to {credential.origin}.")
            unset_variables.append(credential.variable)
    if learned.guesses:
        file = _write_guesses(name, learned.guesses)
        remarks.append(f"If a request is wrong, correct {file}, remove the other new files, and use --examples {file}.")
    missing = [f"{visible(problem)}." for problem in learned.problems]
    return NewClient(
        learned.text,
        remarks=remarks,
        missing=missing,
        workloads=DELETES if learned.has_delete else "",
        is_complete=True,
        variables={credential.variable: credential.value for credential in found.credentials.known},
        unset_variables=unset_variables,
    )


def _ask_to_correct(name: str, guesses: str) -> str:
    file = _write_guesses(name, guesses)
    return f"Correct the labelled lines in the new file {file}, and repeat the command with --examples {file}"


def _write_guesses(name: str, text: str) -> Path:
    """Write labelled lines to a new file, since the user may have edited an earlier one. Raises `BadInput`."""
    path = Path(f"{name}-examples.txt")
    numbers = count(2)
    while os.path.lexists(path):
        path = Path(f"{name}-examples-{next(numbers)}.txt")
    try:
        path.write_text(text, "utf-8")
    except OSError as error:
        raise BadInput(f"cannot write {path} ({error.strerror}): run the command in a writable directory") from None
    return path


def _check_program(program: str, start: ReplicaSetup) -> None:
    """Reject a value of `--command` that cannot work. The program of a Compose project may be in an image."""
    if "addresses" in start.keys:
        raise BadInput("--command needs replicas that Rashomon starts: leave out --addresses, or write a client class")
    try:
        first, *arguments = shlex.split(program)
    except ValueError:
        raise BadInput(f"--command {program!r} is not a command: name a program, such as ./kvctl") from None
    if first in _BUILT_PROGRAMS and arguments[:1] == ["run"]:
        raise BadInput(
            f"`{first} run` would start the compiler for every operation: build the client, and name the result, as in "
            f"`--command {_BUILT_PROGRAMS[first]}`. The examples can stay as they are"
        )
    if not start.compose and (problem := problem_of_program(first, Path())):
        raise BadInput(problem)


def _draft_of_client(start: ReplicaSetup, examples: Sequence[Example]) -> dict[str, Any]:
    """Return a section of a description that starts the clients' process. The experiments replace its operations."""
    calls = [example for example in examples if isinstance(example, CommandExample)]
    if not calls:
        is_tls = all(example.is_tls for example in examples)
        return {"http": {"port": _USUAL_PORTS[0], "tls": is_tls, "operations": {"role": {"request": "GET /"}}}}
    program = split_command(calls[0].call)[1][0]
    command = {
        "port": _USUAL_PORTS[0],
        "chooses_server": True,
        "operations": {"role": {"request": shlex.quote(program)}},
    }
    containers = [call.service for call in calls if call.service]
    if start.compose and (problem_of_program(program, Path()) or (containers and "/" not in program)):
        started = start.compose.project.started(start.keys["replicas"])
        command["image_of"] = next(name for name in [*containers, *start.keys["replicas"]] if name in started)
    return {"command": command}


def read_examples(path: Path) -> str:
    try:
        with open_text(path) as file:
            text = file.read(_MAX_CHARACTERS + 1)
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): name a text file with example commands") from None
    if len(text) > _MAX_CHARACTERS:
        raise BadInput(
            f"{path} has more than {_MAX_CHARACTERS:,} characters: copy its example commands to a smaller file"
        )
    return text


def _find_in_file(path: Path, start: ReplicaSetup, program: str = "") -> FoundExamples:
    text = read_examples(path)
    is_own_host = partial(_is_own_host, start)
    if has_labels(text):
        return read_labelled(text, path, program, is_own_host)
    text = "\n".join("" if OPERATOR_LINE.match(line) else line for line in text.split("\n"))
    found = find_commands(text, program, is_own_host) if program else find_examples(text, path.parent, is_own_host)
    admit_ordinary_keys(found)
    found.remarks[:0] = remarks_on_ignored_labels(text)
    return found


def _lines_of(found: FoundExamples) -> LabelledLines:
    examples = [*found.usable, *found.deletions]
    return LabelledLines(examples) if any(example.label for example in examples) else GuessedLines(examples)


def _list(title: str, phrases: Sequence[str]) -> None:
    if phrases:
        echo(title, *(f"  {redact(phrase)}" for phrase in phrases[:_MAX_LISTED]))
    if len(phrases) > _MAX_LISTED:
        echo(f"  and {len(phrases) - _MAX_LISTED} more")


def _is_own_host(start: ReplicaSetup, host: str) -> bool:
    """Return whether a host belongs to the project. Without a Compose file, any name without a domain may be a replica."""
    if start.compose:
        return any(service.is_named_in(host) for service in start.compose.project.services.values())
    return "." not in host or any(host == re.sub(r":\d+$", "", address) for address in start.keys.get("addresses", ()))


def _ask_before_writing(addresses: Sequence[str], commands: str) -> None:
    question = (
        f"Send variations of {commands} to {', '.join(addresses)}? They leave new keys behind, and may overwrite the keys "
        "of the examples."
    )
    try:
        has_agreed = click.confirm(question, default=False)
    except click.Abort as error:
        if not isinstance(error.__context__, EOFError):
            raise
        click.echo()
        has_agreed = False
    if not has_agreed:
        raise BadInput("nothing was sent or written. To agree without a terminal, put `echo y |` before the command")


def _learn(start: ReplicaSetup, found: FoundExamples, port: int | None) -> LearnedDescription:
    """Run the experiments on a draft description, in the runner container if the Compose project needs it."""
    lines = _lines_of(found)
    instances = (
        [service for service in start.compose.replicas for _ in range(service.instances)] if start.compose else []
    )
    ports_of_instances = [_likely_ports(start, lines, service) for service in instances]
    likely_ports = [[port]] if port else ports_of_instances or [_likely_ports(start, lines, None)]
    if start.lines:
        likely_ports = likely_ports_of_replicas(start.lines, likely_ports[0])
    keys = without_keys(start.keys, ["consistency"])  # no experiment depends on it
    with draft_description({**keys, **_draft_of_client(start, found.usable)}) as name:
        hosts = [service.name for service in instances]
        lesson = Lesson(
            name,
            lines,
            likely_ports,
            not port,
            hosts,
            credentials=found.credentials,
            leader_port=_leader_port(start, lines),
        )
        if runner := runner_for_systems([name], [], echo):
            from rashomon.harness.runner.calls import call  # the Docker SDK is slow to import

            return call(runner, learn, lesson)
        return learn(lesson)


def _leader_port(start: ReplicaSetup, lines: LabelledLines) -> int | None:
    """Return the port of the line `leader:`, as the replicas see it, unless it is that of the write."""
    port = next((example.port for example in lines.shown("leader")), None)
    if port is None or port == lines.first_writes[0].example.port:
        return None
    return start.compose.port_inside(port) if start.compose else port


def _stated_ports(lines: LabelledLines) -> list[int]:
    writes_first = [*(write.example for write in lines.first_writes), *lines.examples]
    return [example.port for example in writes_first if example.port]


def _likely_ports(start: ReplicaSetup, lines: LabelledLines, service: ComposeService | None) -> list[int]:
    """Return the ports on which a replica may serve the examples, with the most likely one first."""
    stated = _stated_ports(lines)
    if service is None or start.compose is None:
        return list(dict.fromkeys([*stated, *_USUAL_PORTS]))
    target_by_published = published_ports(service.keys)
    mapped = [target_by_published[port] for port in stated if port in target_by_published]
    ports = [*mapped, *stated, start.compose.guess.port_of(service), *service.ports, *_USUAL_PORTS]
    return list(dict.fromkeys(filter(None, ports)))
