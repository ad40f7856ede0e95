"""Splits a start line into the commands that it runs one after the other."""

from __future__ import annotations

import os
import re
import subprocess
from functools import cache
from itertools import islice
from typing import NamedTuple

_SEPARATOR = re.compile(r"(?<!\\)(?:;|&&|\n)")
_NESTED_SHELL = re.compile(
    r"""\s*(?:\((.*)\)|(?:exec +|nohup +)?(?:\S*/)?(?:ba)?sh +-\w*c +(?:'([^']*)'|"([^"\\`]*)"))[^()'"]*""", re.DOTALL
)
"""Matches `(COMMANDS)` and `sh -c 'COMMANDS'`."""
_PARSE = "bash -n -O extglob"
_MAX_SEPARATORS = 40
"""How many separators are tried for one command. Each takes a process, and a here-document can have thousands."""


class LineCommand(NamedTuple):
    text: str
    offset: int
    """The position of `text` in its line."""


@cache
def commands_of(line: str, offset: int = 0) -> tuple[LineCommand, ...]:
    """Return the commands between `;`, `&&` and line breaks. A loop or a pipeline is one command. If the last command is a
    nested shell, its own commands take its place.
    """
    commands = []
    start = 0
    while separator := _end_of_command(line, start):
        commands.append(LineCommand(line[start : separator.start()], offset + start))
        start = separator.end()
    nested = _NESTED_SHELL.fullmatch(line, start)
    if nested and nested.lastindex and not syntax_error_of(body := nested[nested.lastindex]):
        return (*commands, *commands_of(body, offset + nested.start(nested.lastindex)))
    if line[start:].strip():
        commands.append(LineCommand(line[start:], offset + start))
    return tuple(commands)


def without(line: str, commands: list[LineCommand]) -> str:
    """Return a line in which some of its commands do nothing, and succeed."""
    for command in sorted(commands, key=lambda command: -command.offset):
        line = f"{line[: command.offset]} true {line[command.offset + len(command.text) :]}"
    return line


def _end_of_command(line: str, start: int) -> re.Match[str] | None:
    """Return the separator that follows the command at the position `start`, or None if it is the last one."""
    for separator in islice(_SEPARATOR.finditer(line, start), _MAX_SEPARATORS):
        ending = "\n" if separator[0] == "\n" else " "
        if not syntax_error_of(f"( {line[start : separator.start()]}{ending})"):  # a comment would hide the parenthesis
            return separator
    return None


def syntax_error_of(script: str) -> str:
    """Return the shell's complaint about a script, or an empty string. The script is not run."""
    return _run(_PARSE, script).stderr.decode(errors="replace")


def first_command_of(script: str) -> str:
    """Return the lines that bash reads before it runs the first command of a script, or meets an error."""
    unread = _run(f"{_PARSE} -t; cat", script).stdout.decode()
    return script.removesuffix(unread)


def _run(command: str, script: str) -> subprocess.CompletedProcess[bytes]:
    environment = {**os.environ, "LC_ALL": "C"}  # bash warns about a locale that is not installed
    return subprocess.run(command, shell=True, input=script.encode(), env=environment, capture_output=True, check=False)
