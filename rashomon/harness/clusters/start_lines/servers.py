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


class ListeningProcess(NamedTuple):
    """A listening process, and how to start it without its launcher."""

    arguments: Sequence[str]
    directory: str
    environment: Mapping[str, str]
    outputs: Collection[Path]
    """The files that receive its output, directly or through a program such as `tee`."""

    @property
    def script(self) -> str:
        return f"cd {shlex.quote(self.directory)} && {shlex.join(self.arguments)}"

    def is_started_by(self, command: LineCommand) -> bool:
        """Return whether a command is the server's own command line, so that no launcher runs."""
        try:
            words = list(dropwhile(_PREFIX.fullmatch, shlex.split(command.text, comments=True)))
        except ValueError:  # bash has more kinds of quotes
            return False
        words = list(takewhile(lambda word: not _OPERATOR.fullmatch(word), words))
        if not words:
            return False
        if len(self.arguments) == 1:  # some servers replace their arguments with a title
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
    sockets = {f"socket:[{inode}]" for inode in inodes}
    pid = next((pid for pid in pids if sockets.intersection(files_by_pid[pid].values())), None)
    if pid is None or not (arguments := replica_processes.arguments_of(pid)):
        return None
    outputs = {files_by_pid[pid].get(descriptor, "") for descriptor in (1, 2)}
    for files in files_by_pid.values():
        if files.get(0, "").startswith("pipe:") and files[0] in outputs:
            outputs.update(files.values())
    directory, environment = replica_processes.directory_of(pid), replica_processes.environment_of(pid)
    return ListeningProcess(arguments, directory, environment, set(map(Path, outputs)))
