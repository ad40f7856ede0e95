"""Splits a start line into the commands that it runs one after the other."""

from __future__ import annotations

import os
import re
import subprocess
from functools import cache
from typing import NamedTuple

from rashomon.harness.systems.start_lines.lines import shell

_SEPARATOR = re.compile(r"(?<!\\)(?:;|&&|\n)")
_NESTED_SHELL = re.compile(
    r"""\s*(?:\((.*)\)|(?:exec +|nohup +)?(?:\S*/)?(?:ba)?sh +-\w*c +(?:'([^']*)'|"([^"\\`]*)"))[^()'"]*""", re.DOTALL
)
"""Matches `(COMMANDS)` and `sh -c 'COMMANDS'`."""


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
    for separator in _SEPARATOR.finditer(line):
        text = line[start : separator.start()]
        ending = "\n" if separator[0] == "\n" else " "
        if not syntax_error_of(f"( {text}{ending})"):  # a comment would hide the parenthesis
            commands.append(LineCommand(text, offset + start))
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


def syntax_error_of(script: str) -> str:
    """Return the shell's complaint about a script, or an empty string. The script is not run."""
    environment = {**os.environ, "LC_ALL": "C"}  # bash warns about a locale that is not installed
    check = subprocess.run([shell(), "-n"], input=script.encode(), env=environment, capture_output=True, check=False)
    return check.stderr.decode(errors="replace")
