"""Reads the commands of a Procfile, or of a file into which the user has pasted the lines of a manual."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats.text import open_text
from rashomon.harness.pasted_text import DASH_PROBLEM, as_typed, has_typographic_dash, split_prompt, without_list_mark
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.description import PROGRAM_SUFFIXES
from rashomon.harness.systems.start_lines.commands import commands_of, syntax_error_of
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine

_MAX_CHARACTERS = 100_000
_MAX_COMMANDS = 60
_COMPOSE_SUFFIXES = (".yml", ".yaml", ".json")
_DOCUMENT_SUFFIXES = (".md", ".markdown", ".rst", ".adoc", ".html")
_PROCESS_NAME = re.compile(r"[\w.-]+:(?!//)\s*")
AFTER_EACH_START = "after each start"
_LABEL = re.compile(rf"({AFTER_EACH_START}|restart +n\d+):\s*", re.IGNORECASE)
_CONTINUATION = re.compile(r"\\[ \t]*$")
_BACKGROUND = re.compile(r"(?<![&\\])\s*&$")
_FINAL_CD = re.compile(r"""(?:&&|;)\s*(cd [^\s;&|()'"]+(?: *\|\| *exit *\d*)?)\s*(?:#.*)?$""")
_JOB_COMMAND = re.compile(r"(?:wait|trap|disown)(?:\s|$)")
_VARIABLE = re.compile(r"\$\{?(!(?!\w)|\w+)")
_ID_ASSIGNMENT = re.compile(r"(?:export +)?(\w+)\+?=[^=;&\n]*\$!")
_HEADING = re.compile(r"[A-Z][a-z]+(?: [\w#(),-]+)+:")
"""Matches a line such as `Terminal 2:`."""
_OWN_PATH = re.compile(r"\$\{?(?:0|BASH_SOURCE)\b")
_BASH_SOURCE = re.compile(r"(?:(?<=\$)|(?<=\$\{))BASH_SOURCE\b(?:\[0\])?")
_FENCE = "```"
_FIRST_PORT, _PORT_STEP = 5000, 100
"""The values of `$PORT` that foreman, goreman and honcho give to the processes of a Procfile."""
_ADVICE = "copy only the commands that start the replicas into a new file, one for each replica"
_MISSING_PROMPT = (
    "this line has no prompt, unlike the others: add one if it is a command, or delete the line if it is output"
)


class PastedLine(NamedTuple):
    """A complete shell command, without its prompt, its process name and a final `&`."""

    number: int
    """The line of the file at which the command begins."""
    command: str
    is_named: bool = False
    """Whether the line has a process name, as in a Procfile."""
    label: str = ""
    """`after each start`, or for example `restart n1`. A line with a label has no place in the order of the lines."""


def has_start_lines(path: Path) -> bool:
    """Return whether the argument of `rashomon init` should be read as start lines, and not as a Compose file."""
    if path.suffix.lower() in _COMPOSE_SUFFIXES or "compose" in path.name.lower() or path.is_dir():
        return False
    if path.suffix in PROGRAM_SUFFIXES and path.suffix != ".sh":  # its source must not be run as shell commands
        return False
    try:
        return not re.search(r"(?m)^(services|include):\s*($|[#{\[])", _read_text(path))
    except BadInput:
        return True


def read_start_lines(path: Path) -> list[PastedLine]:
    """Return the commands of a file. Raises `BadInput`."""
    if path.suffix.lower() in _DOCUMENT_SUFFIXES or path.stem.lower() == "readme":
        raise BadInput(f"{path} is a document, and commands are not picked out of prose: {_ADVICE}")
    texts = as_typed(_read_text(path)).split("\n")
    # `>` also marks a quotation, a continued line, or the output of npm.
    prompted = [command for prompt, command in map(split_prompt, map(str.strip, texts)) if prompt not in ("", ">")]
    beginnings = {_beginning(command, words) for command in prompted for words in (1, 2)}
    numbered = enumerate(texts, 1)
    lines: list[PastedLine] = []
    named = 0
    for number, text in numbered:
        prompt, start = split_prompt(without_list_mark(text))
        label = _LABEL.match(start)
        if prompted and prompt in ("", ">") and not label:  # the output of the previous command
            # A program's output may begin with its name, but there is no output before the first command.
            if start and not prompt and _beginning(start, words=2 if lines else 1) in beginnings:
                raise BadInput(f"{path}:{number}: {_MISSING_PROMPT}")
            continue
        if not start or start.startswith(("#", _FENCE)) or _HEADING.fullmatch(start):
            continue
        name = label or _PROCESS_NAME.match(start)
        command = _complete(f"{path}:{number}", start[name.end() :] if name else start, numbered)
        if not command:
            raise BadInput(f"{path}:{number}: `{start}` has no command: {_ADVICE}")
        if has_typographic_dash(command):
            raise BadInput(f"{path}:{number}: {DASH_PROBLEM}")
        if label:
            lines.append(PastedLine(number, _BACKGROUND.sub("", command), label=" ".join(label[1].lower().split())))
            continue
        if name:
            command = _with_port(command, named)
            named += 1
        lines += [PastedLine(number, part, bool(name)) for part in _split_final_cd(_BACKGROUND.sub("", command))]
        if len(lines) > _MAX_COMMANDS:
            raise BadInput(f"{path} has more than {_MAX_COMMANDS} commands: {_ADVICE}")
    lines = list(_without_job_control(lines))
    if all(line.label for line in lines):
        raise BadInput(f"{path} has no command: write one line for each replica, such as `./server --port 8001`")
    return _with_own_path(path, lines)


def _beginning(command: str, words: int) -> tuple[str, ...]:
    """Return the first words of a command, with all digits made equal."""
    return tuple(re.sub(r"\d", "0", command).split()[:words])


def _with_own_path(path: Path, lines: list[PastedLine]) -> list[PastedLine]:
    """Let `$0` name the file, if a script uses its own path. `BASH_SOURCE` cannot be set, so it becomes `$0`."""
    if not any(_OWN_PATH.search(re.sub(r"'[^']*'", "", line.command)) for line in lines):
        return lines
    setting = PastedLine(lines[0].number, f"BASH_ARGV0={shlex.quote(f'./{os.path.relpath(path)}')}")
    return [setting, *(line._replace(command=_BASH_SOURCE.sub("0", line.command)) for line in lines)]


def env_file_of(lines: Sequence[PastedLine]) -> str:
    """Return the name of the file whose variables a process manager would give to the lines, or an empty string."""
    return ENV_FILE if any(line.is_named for line in lines) and Path(ENV_FILE).is_file() else ""


def _with_port(command: str, index: int) -> str:
    """Set `$PORT` for a process of a Procfile. The first port may come from `.env`, whose values are never recorded."""
    if Path(ENV_FILE).is_file() and "PORT" in read_env_file(Path(ENV_FILE)):
        return f"export PORT=$((PORT + {_PORT_STEP * index})); {command}"
    return f"export PORT={_FIRST_PORT + _PORT_STEP * index}; {command}"


def _without_job_control(lines: Sequence[PastedLine]) -> Iterator[PastedLine]:
    """Leave out the lines with which a script keeps track of its servers. Every line has its own shell and process IDs."""
    id_variables = {"!"}
    for line in lines:
        uses_ids = not id_variables.isdisjoint(_VARIABLE.findall(line.command))
        id_variables.update(_ID_ASSIGNMENT.findall(line.command))
        commands = [command.text.strip() for command in commands_of(line.command)]
        if not all(_JOB_COMMAND.match(command) or (uses_ids and _is_bookkeeping(command)) for command in commands):
            yield line


def _is_bookkeeping(command: str) -> bool:
    is_assignment = bool(_ID_ASSIGNMENT.match(command)) and StartLine(run=command).is_shell_setting
    return is_assignment or command.startswith(("echo ", "printf ", "kill "))


def _split_final_cd(command: str) -> list[str]:
    """Split `mkdir build && cd build`, because a step cannot change the directory of the following lines."""
    match = _FINAL_CD.search(command)
    return [command[: match.start()].strip(), match[1]] if match else [command]


def _read_text(path: Path) -> str:
    try:
        with open_text(path) as file:
            text = file.read(_MAX_CHARACTERS + 1)
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): name a Procfile or a Compose file") from None
    if "\0" in text or len(text) > _MAX_CHARACTERS:
        raise BadInput(f"{path} is not a short text file: {_ADVICE}")
    return text


def _complete(location: str, command: str, following: Iterator[tuple[int, str]]) -> str:
    """Append lines from `following` until the shell accepts the command, as a terminal does."""
    first_problem = ""
    while True:
        if _CONTINUATION.search(command):
            _, text = next(following, (0, ""))
            start = _CONTINUATION.sub("", command)
            rest = re.sub(r"^> ", " ", text)  # the prompt of a continued line
            separator = " " if start[-1:].isspace() or rest[:1].isspace() else ""
            command = start.rstrip() + separator + rest.strip()
            continue
        if not (problem := syntax_error_of(command)):
            return command.strip()
        first_problem = first_problem or last_line(problem.partition("\n")[0])
        if (line := next(following, None)) is None:
            reason = re.sub(r"^\w+: (line )?\d+: ", "", first_problem)
            raise BadInput(f"{location}: this is not a shell command ({reason}): fix it, or fill in its placeholders")
        command += f"\n{line[1]}"
