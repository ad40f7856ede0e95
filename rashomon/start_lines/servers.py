"""Finds the server of a start line: the process that listens, which may run below a launcher such as `make`."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.clusters import replica_processes
from rashomon.harness.systems.start_lines.commands import LineCommand

_PREFIX = re.compile(r"\w+=.*|exec|env|nohup")
_OPERATOR = re.compile(r"\d*[<>|&].*")

AUTOMATIC_VARIABLES = ("_", "PWD", "OLDPWD", "SHLVL", "HOSTNAME", "USER", "GOTMPDIR", "LC_CTYPE")
"""The variables that a shell or `executables/inside.py` sets."""


class ListeningProcess(NamedTuple):
    """A listening process, and how to start it without its launcher."""

    arguments: Sequence[str]
    directory: str
    environment: Mapping[str, str]
    outputs: Collection[Path]
    """The files that receive its output, directly or through a program such as `tee`."""
    user: int | None = None
    """The ID of its user, if that is not Rashomon's."""

    @property
    def script(self) -> str:
        """A script that starts it. A server may have left the directory in which it began, as PostgreSQL does."""
        prefix = [] if self.user is None else ["setpriv", "--reuid", str(self.user)]
        command = shlex.join([*prefix, *self.arguments])
        directories = dict.fromkeys([self.directory, self.environment.get("PWD", self.directory)])
        return " || ".join(f"(cd {shlex.quote(directory)} && {command})" for directory in directories)

    @property
    def has_title(self) -> bool:
        """Whether the server may have replaced its arguments with a title."""
        return len(self.arguments) == 1

    def difference_from(self, other: ListeningProcess) -> str:
        """Return how another start of the server differs from this one, or an empty string. It quotes no value."""
        if self.arguments[1:] != other.arguments[1:]:  # `go run` builds the program in a new place
            return "other arguments"
        if self.directory != other.directory:
            return "another working directory"
        names = (self.environment.keys() & other.environment.keys()).difference(AUTOMATIC_VARIABLES)
        changed = sorted(name for name in names if self.environment[name] != other.environment[name])
        return f"another value of ${changed[0]}" if changed else ""

    def is_started_by(self, command: LineCommand) -> bool:
        """Return whether a command is the server's own command line, so that no launcher runs."""
        try:
            words = list(dropwhile(_PREFIX.fullmatch, shlex.split(command.text, comments=True)))
        except ValueError:  # bash has more kinds of quotes
            return False
        words = list(takewhile(lambda word: not _OPERATOR.fullmatch(word), words))
        if not words:
            return False
        if self.has_title:
            return Path(self.arguments[0].partition(" ")[0]).name == Path(words[0]).name
        if len(words) > len(self.arguments):
            return False
        program, *arguments = self.arguments[-len(words) :]  # an interpreter may precede it
        has_same_arguments = all(
            word == argument or "$" in word for word, argument in zip(words[1:], arguments, strict=True)
        )
        return has_same_arguments and Path(program).name == Path(words[0]).name


def find_server(supervisor: int, inodes: Collection[int]) -> ListeningProcess | None:
    """Return the first process of a replica that has one of these sockets, or None if that process has exited."""
    pids = replica_processes.descendants(supervisor)
    files_by_pid = {pid: replica_processes.open_files(pid) for pid in pids}
    pid = next(iter(replica_processes.holders_of_sockets(pids, inodes)), None)
    if pid is None or not (arguments := replica_processes.arguments_of(pid)):
        return None
    outputs = {files_by_pid[pid].get(descriptor, "") for descriptor in (1, 2)}
    for files in files_by_pid.values():
        if files.get(0, "").startswith("pipe:") and files[0] in outputs:
            outputs.update(files.values())
    directory = replica_processes.directory_of(pid)
    environment = replica_processes.environment_of(pid)
    user = replica_processes.other_user_of(pid)
    return ListeningProcess(arguments, directory, environment, set(map(Path, outputs)), user)
