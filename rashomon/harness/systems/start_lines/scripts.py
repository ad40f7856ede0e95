"""Turns a start line into a command that continues the shell of the earlier lines.

Each line runs in its own bash, because each replica has its own network and files. A line that ends saves the variables,
functions, aliases, options and directory of its shell with `shell_state.sh`, and the next line loads them. Nothing is evaluated
twice, and a restart loads the same state as the first start.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from rashomon.harness.systems.place import Environment, Programs

LIBRARY = Path(__file__).with_name("shell_state.sh")
SHELL_DIRECTORY = "shell"
"""The subdirectory of a cluster with the scripts and the saved states of its lines."""
_FINISH = '{ __rashomon_finish "$?" "$_" "$@"; } 2>/dev/null'
_FINAL_AMPERSAND = re.compile(r"(?<!&)&[ \t]*$", re.MULTILINE)
_END_WHEN_LISTENING = "__rashomon_end_when_listening"
_SHELL_SETTING = re.compile(
    r"^(?:declare -\S+ |unset -v |alias |(?=\S+ \(\) $))(?!__rashomon|wait |OLDPWD).*", re.MULTILINE
)
"""Matches the first line of each variable, alias and function of the user in a saved state."""
_DIRECTORY = re.compile(r"^cd -- (.*) \|\| exit$", re.MULTILINE)
RUN_FILE = 'eval "$(<"$0")"'
"""Runs the script at `$0`. A command line has a limited length, and a line's `pkill -f` would match its own text there."""


@dataclass(frozen=True)
class LineScript:
    """The files of the line `index` of a cluster."""

    cluster: Path
    index: int

    @property
    def path(self) -> Path:
        return self.cluster.resolve() / SHELL_DIRECTORY / f"line-{self.index}"

    @property
    def has_ended(self) -> bool:
        """Whether the shell has reached the end of the line, and has saved its state. Its jobs may still run."""
        return self.path.with_suffix(".state.saved").exists()

    def has_mark(self, mark: Literal["no job", "open descriptor"]) -> bool:
        """Return whether the line has ended, and `shell_state.sh` has noted this about its shell."""
        return self.has_ended and f"# {mark}\n".encode() in self.path.with_suffix(".state").read_bytes()[:100]

    def earlier_state(self) -> Path | None:
        """Return the state of the shell with which the line begins."""
        earlier = (LineScript(self.cluster, index) for index in reversed(range(self.index)))
        return next((script.path.with_suffix(".state") for script in earlier if script.has_ended), None)

    def lines_behind_state(self, project: Path) -> list[int]:
        """Return the indexes of the earlier lines that have changed a variable, an alias, a function or the directory."""
        indexes = []
        before = {f"cd {project}"}
        for script in (LineScript(self.cluster, index) for index in range(self.index)):
            if script.has_ended and (after := script._shell_settings()) != before:
                indexes.append(script.index)
                before = after
        return indexes

    def _shell_settings(self) -> set[str]:
        state = self.path.with_suffix(".state").read_text("utf-8", "replace")
        directories = (quoted.replace("\\", "") for quoted in _DIRECTORY.findall(state)[:1])
        return {*_SHELL_SETTING.findall(state), *(f"cd {directory}" for directory in directories)}

    def exit_code(self) -> int | None:
        """Return the exit code of a line that a `HeldReplica` has run, or None if the line is still running."""
        with suppress(OSError, ValueError):
            return int(self.path.with_suffix(".code").read_text("ascii"))
        return None

    def forget(self) -> None:
        """Remove the results of an earlier execution."""
        for suffix in (".state.saved", ".code"):
            self.path.with_suffix(suffix).unlink(missing_ok=True)

    def write(self, text: str, saves_state: bool) -> list[str]:
        """Write the script of a first start, and return its command."""
        self.forget()
        self.path.parent.mkdir(mode=0o700, exist_ok=True)
        self.path.write_text(self._script(text, ends=saves_state, saves_state=saves_state), "utf-8", "surrogateescape")
        return ["bash", "-c", RUN_FILE, str(self.path)]

    def command(self, text: str, is_background: bool = False) -> list[str]:
        """Return a command that passes no state on. If it runs in the foreground, its last program replaces the shell."""
        return ["bash", "-c", self._script(text, ends=is_background, saves_state=False)]

    def _script(self, text: str, ends: bool, saves_state: bool) -> str:
        commands = ["BASH_ARGV0=bash", shlex.join([".", str(LIBRARY)])]
        if saves_state:
            commands.append(shlex.join(["__rashomon_begin", str(self.path.with_suffix(".state"))]))
        if state := self.earlier_state():
            commands.append(f". {shlex.quote(str(state))}")
        if ends and _FINAL_AMPERSAND.search(text):
            commands.append("set -m")  # as in a terminal, the job keeps its input and does not ignore SIGINT
        beginning = "; ".join([*commands, ': "$__rashomon_last_word"'])
        return f"{beginning}\n{text}\n\n{_FINISH}" if ends else f"{beginning}\n{text}"


def without_later_commands(text: str, ports: Sequence[int]) -> str:
    """Return a line that ends once its server listens. What follows, such as `FLUSHALL`, belongs to the set-up."""
    return f"{_END_WHEN_LISTENING} {' '.join(map(str, ports))}\n{text}"


def with_later_commands(text: str) -> str:
    """Undo `without_later_commands`, whose function exists only in Rashomon's shell."""
    return text.partition("\n")[2] if text.startswith(_END_WHEN_LISTENING) else text


def line_programs(command: list[str], project: Path, changes: Path, variables: Environment) -> Programs:
    """Return how to run a line in the directory `project`. `changes` receives the files that it writes."""
    environment = {"PYTHONDONTWRITEBYTECODE": "1", **variables}  # bytecode would count as the replica's data
    return Programs({"line": command}, environment, changes, project=project)
