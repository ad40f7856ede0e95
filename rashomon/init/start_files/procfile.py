"""Reads the commands of a Procfile, or of a file into which the user has pasted the lines of a manual."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from rashomon.checking.history.formats.text import open_text
from rashomon.common.errors import BadInput
from rashomon.harness.pasted_text import (
    DASH_PROBLEM,
    OPERATOR_LABEL,
    as_typed,
    has_typographic_dash,
    split_prompt,
    without_list_mark,
)
from rashomon.harness.systems.death import last_line
from rashomon.harness.systems.description import PROGRAM_SUFFIXES
from rashomon.harness.systems.start_lines.commands import commands_of, first_command_of, syntax_error_of
from rashomon.harness.systems.start_lines.env_file import ENV_FILE, read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine

_MAX_CHARACTERS = 1_000_000
_MAX_COMMANDS = 200
_COMPOSE_SUFFIXES = (".yml", ".yaml", ".json")
_DOCUMENT_SUFFIXES = (".md", ".markdown", ".rst", ".adoc", ".html")
_PROCESS_NAME = re.compile(r"[\w.-]+:(?!//|:)\s*")
AFTER_EACH_START = "after each start"
_LABEL = re.compile(rf"({AFTER_EACH_START}|restart +n\d+|{OPERATOR_LABEL}):\s*", re.IGNORECASE)
_CONTINUATION = re.compile(r"\\[ \t]*$")
_BACKGROUND = re.compile(r"(?<![&\\])\s*&$")
_USE_OF_LAST_JOB = re.compile(r"[^;&'{\n]*\$(?:!|\{!\})|\s*disown\b")
_USE_OF_EXIT_CODE = re.compile(r"[^;&|'{\n]*\$\{?(?:\?|PIPESTATUS\b)")
_DETACHED_CONTAINER = re.compile(
    r"\s*(?:sudo +)?(?:docker|podman)(?:[ -]compose(?: \S+)*? up\b|(?: container)? run .*(?<= )-(?:[it]*[dp]|-detach))"
)
_PLAIN_QUOTES = re.compile(r"""('[^']*'|"[^"]*")""")
_COMPUTED_ASSIGNMENT = re.compile(r"(?:export +)?\w+=.*[$`]", re.DOTALL)
_CONSOLE_PROMPT = re.compile(r"[A-Za-z\d][\w.:@-]*(?: \[[^]]*\]+(?: \w+)?|\[\d+\])?(?:[=(*!-]{1,2}#|[=(*!-]{0,2}>) +\S")
"""Matches a statement after a prompt such as `postgres=#`, `mysql>` or `127.0.0.1:6379>`."""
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

CONSOLE_ADVICE = (
    "give a client its statements as an argument or a here-document, as in `psql -c 'SELECT 1'`, and run a command as "
    "another user with `runuser -u postgres -- COMMAND`"
)


class PastedLine(NamedTuple):
    """A complete shell command, without its prompt and its process name."""

    number: int
    """The line of the file at which the command begins."""
    command: str
    is_named: bool = False
    """Whether the line has a process name, as in a Procfile."""
    label: str = ""
    """For example `after each start`, `restart n1` or `promote`. Such a line has no place in the order of the lines."""
    uses_last_job: bool = False
    """Whether the line ends with a command that expects it to have set `$!`."""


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
    originals = _read_text(path).replace("\r\n", "\n").split("\n")
    texts = list(map(_outside_quotes_as_typed, originals))
    is_quotation = all(text.lstrip().startswith((">", _FENCE)) for text in texts if text.strip())
    lines: list[PastedLine] = []
    beginnings: set[tuple[str, ...]] | None = None
    """The first words of the commands, if the file has prompts."""
    if prompted := _prompted_commands(texts):
        beginnings = {_beginning(command, words) for command in prompted for words in (1, 2)}
    index = 0
    while index < len(texts):
        index += 1
        location = f"{path}:{index}"
        prompt, start = split_prompt(without_list_mark(texts[index - 1]))
        if prompt == ">" and not (beginnings or is_quotation):  # it empties a file
            prompt = ""
            start = texts[index - 1].strip()
        label = _LABEL.match(start)
        if _CONSOLE_PROMPT.match(start) and not prompt:
            raise BadInput(f"{location}: this line was typed into a console, and not into the shell: {CONSOLE_ADVICE}")
        if beginnings and prompt in ("", ">") and not label:  # the output of the previous command
            # A program's output may begin with its name, but there is no output before the first command.
            if start and not prompt and _beginning(start, words=2 if lines else 1) in beginnings:
                raise BadInput(f"{location}: {_MISSING_PROMPT}")
            continue
        if not start or start.startswith(("#", _FENCE)) or _HEADING.fullmatch(start):
            continue
        name = label or _PROCESS_NAME.match(start)
        first_line = start[name.end() :] if name else start
        command, further_lines = _complete(location, first_line, originals[index:], has_prompt=bool(prompt))
        if not command:
            raise BadInput(f"{location}: `{start}` has no command: {_ADVICE}")
        if any(_DETACHED_CONTAINER.match(part.text) for part in commands_of(command)):
            raise BadInput(
                f"{location}: this line starts a container, which start commands cannot isolate or stop: write "
                "the containers as the services of a Compose file, and give that file to `rashomon init`"
            )
        if label:
            lines.append(PastedLine(index, _BACKGROUND.sub("", command), label=" ".join(label[1].lower().split())))
        elif name:
            lines.append(PastedLine(index, _with_port(_BACKGROUND.sub("", command), lines), is_named=True))
        else:
            _append(lines, PastedLine(index, command))
        if len(lines) > _MAX_COMMANDS:
            raise BadInput(f"{path} has more than {_MAX_COMMANDS} commands: {_ADVICE}")
        index += further_lines
    if all(line.label for line in lines):
        raise BadInput(f"{path} has no command: write one line for each replica, such as `./server --port 8001`")
    return _with_own_path(path, lines)


def _outside_quotes_as_typed(text: str) -> str:
    """Undo the typography of a line. A word processor would not have left the plain quotes around a part of it."""
    return "".join(part if index % 2 else as_typed(part) for index, part in enumerate(_PLAIN_QUOTES.split(text)))


def separate_commands(line: PastedLine) -> list[PastedLine]:
    """Return a line for each command of a list such as `a && b`, or nothing if that would change what bash does."""
    texts = [command.text for command in commands_of(line.command)]
    between = line.command
    for text in texts:
        between = between.replace(text, "", 1)
    is_nested = bool(between.strip(" ;&\n"))
    is_bound = (
        line.is_named or re.search(r"\$[!?]|\|\|", line.command) or ("&&" in between and line.command.endswith("&"))
    )
    if len(texts) < 2 or is_nested or is_bound:
        return []
    return [line._replace(command=text.strip()) for text in texts if text.strip()]


def _prompted_commands(texts: Sequence[str]) -> list[str]:
    """Return the commands that follow a prompt. In a script that bash accepts, a here-document has no prompts."""
    prompts = [split_prompt(text.strip()) for text in texts]
    # `>` also marks a quotation, a continued line, or the output of npm.
    numbers = [number for number, (prompt, _) in enumerate(prompts) if prompt not in ("", ">")]
    if numbers and syntax_error_of("\n".join(texts[: numbers[0]])) and not syntax_error_of("\n".join(texts)):
        return []
    return [prompts[number][1] for number in numbers]


def _append(lines: list[PastedLine], line: PastedLine) -> None:
    """Append a line, with other line breaks where that changes nothing in bash, but is needed with a shell for each line."""
    uses_job = bool(_USE_OF_LAST_JOB.match(line.command))
    if lines and not lines[-1].label and (uses_job or _USE_OF_EXIT_CODE.match(line.command)):  # neither can be set
        last = lines[-1]
        lines[-1] = last._replace(
            command=f"{last.command}\n{line.command}", uses_last_job=uses_job or last.uses_last_job
        )
        return
    while _COMPUTED_ASSIGNMENT.match(line.command):  # a restart must not compute the value again
        first = commands_of(line.command)[0].text
        separator = line.command[len(first) :][:1]
        rest = line.command[len(first) + 1 :].strip()
        if not (separator == ";" and rest and StartLine(run=first).is_shell_setting):
            break
        lines.append(line._replace(command=first))
        line = line._replace(command=rest)
    lines.append(line)


def _beginning(command: str, words: int) -> tuple[str, ...]:
    """Return the first words of a command, with all digits made equal."""
    return tuple(re.sub(r"\d", "0", command).split()[:words])


def _with_own_path(path: Path, lines: list[PastedLine]) -> list[PastedLine]:
    """Let `$0` name the file, if a script uses its own path. `BASH_SOURCE` cannot be set, so it becomes `$0`."""
    if not any(_OWN_PATH.search(re.sub(r"'[^']*'", "", line.command.partition("<<")[0])) for line in lines):
        return lines
    setting = PastedLine(lines[0].number, f"BASH_ARGV0={shlex.quote(f'./{os.path.relpath(path)}')}")
    return [setting, *(line._replace(command=_with_argument_zero(line.command)) for line in lines)]


def _with_argument_zero(command: str) -> str:
    start, operator, here_document = command.partition("<<")
    return _BASH_SOURCE.sub("0", start) + operator + here_document


def env_file_of(lines: Sequence[PastedLine]) -> str:
    """Return the name of the file whose variables a process manager would give to the lines, or an empty string."""
    return ENV_FILE if any(line.is_named for line in lines) and Path(ENV_FILE).is_file() else ""


def _with_port(command: str, earlier: Sequence[PastedLine]) -> str:
    """Set `$PORT` for a process of a Procfile. The first port may come from `.env`, whose values are never recorded."""
    index = sum(line.is_named for line in earlier)
    if Path(ENV_FILE).is_file() and "PORT" in read_env_file(Path(ENV_FILE)):
        return f"export PORT=$((PORT + {_PORT_STEP * index})); {command}"
    return f"export PORT={_FIRST_PORT + _PORT_STEP * index}; {command}"


def _read_text(path: Path) -> str:
    try:
        with open_text(path) as file:
            text = file.read(_MAX_CHARACTERS + 1)
    except OSError as error:
        raise BadInput(f"cannot read {path} ({error.strerror}): name a Procfile or a Compose file") from None
    if "\0" in text or len(text) > _MAX_CHARACTERS:
        raise BadInput(f"{path} is not a short text file: {_ADVICE}")
    return text


def _complete(location: str, command: str, following: Sequence[str], has_prompt: bool) -> tuple[str, int]:
    """Append lines from `following` until bash would run the command. Returns it, and the number of those lines."""
    used = 0
    while _CONTINUATION.search(command) and not syntax_error_of(f"{command.rstrip()[:-1]} \\\n&& :"):
        rest = _outside_quotes_as_typed("".join(following[used : used + 1]))
        if has_prompt:
            rest = re.sub(r"^> ", " ", rest)  # the prompt of a continued line
        start = _CONTINUATION.sub("", command)
        separator = " " if start[-1:].isspace() or rest[:1].isspace() else ""
        command = start.rstrip() + separator + rest.strip()
        used += 1
    if has_typographic_dash(command):
        raise BadInput(f"{location}: {DASH_PROBLEM}")
    # Here-documents and quoted text stay as they are, unless a word processor has replaced their closing quote.
    for rest_of_file in (following[used:], map(as_typed, following[used:])):
        complete = first_command_of("\n".join([command, *rest_of_file, ""]))
        if not (problem := syntax_error_of(complete)):
            return complete.strip(), used + complete.count("\n") - 1
    reason = re.sub(r"^\w+: (line )?\d+: ", "", last_line(problem.partition("\n")[0]))
    raise BadInput(f"{location}: this is not a shell command ({reason}): fix it, or fill in its placeholders")
