"""Reads a file whose lines say what they do, as in `read: curl localhost:8000/kv/{key}`. Nothing here is guessed."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from rashomon.common.errors import BadInput
from rashomon.harness.pasted_text import (
    DASH_PROBLEM,
    OPERATOR_LABEL,
    as_typed,
    has_typographic_dash,
    split_prompt,
    without_backticks,
    without_list_mark,
)
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.init.trials.commands import CommandReader, joined_lines, typed_in, with_one_server
from rashomon.init.trials.curl import ASSIGNMENT, FoundExamples
from rashomon.init.trials.curl_options import MAX_COMMAND_LENGTH, CurlCommand, LeftOut
from rashomon.init.trials.example import ARGUMENT, CommandExample, Example
from rashomon.init.trials.lines import LabelledLines
from rashomon.init.trials.queues import ACKNOWLEDGMENT_LIMIT
from rashomon.init.trials.request_words import MARK_BY_PLACEHOLDER, has_json, placeholders_of, template_of

ARGUMENTS_BY_LABEL = {
    "session": (),
    "setup": (),
    "create": ("key", "value"),
    "write": ("key", "value"),
    "read": ("key",),
    "delete": ("key",),
    "cas": ("key", "old", "new"),
    "leader": (),
    "enqueue": ("key", "value"),
    "dequeue": ("key",),
}
OPERATOR_LINE = re.compile(rf"(?i)\s*({OPERATOR_LABEL}):")
_QUEUE_LABELS = {"enqueue", "dequeue"}
_ACKNOWLEDGMENT_LABEL = re.compile(r"(?i)(receive|reserve|n?ack\w*) *:")
_WITHOUT_KEYS = (
    ". A list without keys is not learned from examples: leave out --examples, and describe the operations `create` and "
    "`list` for the workload `records`"
)
_REPEATABLE_LABELS = {"session", "setup"}
_GENERAL_PLACEHOLDERS = {"host", "port", "request_id", "request_number"}
_NUMBER_BY_PLACEHOLDER = {name: f"90715344862{index}" for index, name in enumerate(MARK_BY_PLACEHOLDER)}
"""Stands for a placeholder while a `curl` command is parsed. A number is valid anywhere in a URL, a header or JSON."""


class _FileLine(NamedTuple):
    number: int
    label: str
    """The label, or "" if the line has none."""
    text: str
    is_listed: bool = False
    """Whether the line has a bullet or a number."""


def _split_label(line: str) -> tuple[str, str]:
    """Return the label of a line, or an empty string, and its request. A label may be in bold."""
    line = without_list_mark(line)
    start, _, rest = line.partition(":")
    label = start.strip("* \t").lower()
    if label not in ARGUMENTS_BY_LABEL:
        return "", split_prompt(line)[1]
    request = without_backticks(rest.removeprefix("**").strip() if start.startswith("**") else rest.strip())
    return label, split_prompt(request)[1]


def _lines_of(text: str) -> Iterator[_FileLine]:
    for number, line in joined_lines(as_typed(text), lambda line: bool(_split_label(line)[0])):
        label, request = _split_label(line)
        if label or (request and not (request.startswith(("#", "```")) or OPERATOR_LINE.match(request))):
            yield _FileLine(number, label, request, without_list_mark(line) != line.strip())


def has_labels(text: str) -> bool:
    """Return whether a text consists of labelled lines. A README may have a few lines that only look like them."""
    lines = [line for line in _lines_of(text) if not ASSIGNMENT.match(line.text)]
    labelled = [line for line in lines if line.label or _ACKNOWLEDGMENT_LABEL.match(line.text)]
    has_placeholder = any("{key}" in line.text or "{value}" in line.text for line in labelled)
    begins_with_label = bool(labelled) and lines[0] is labelled[0] and not lines[0].is_listed
    return has_placeholder and (begins_with_label or 2 * len(labelled) >= len(lines))


def remarks_on_ignored_labels(text: str) -> list[str]:
    """Return a remark if a text without `has_labels` was probably meant to have them."""
    labels = {line.label for line in _lines_of(text)}
    if _problem_of_labels(labels & ARGUMENTS_BY_LABEL.keys()):
        return []
    return ["the labels are ignored: begin every line with its label, and write {key} and {value} in the requests"]


def read_labelled(text: str, path: Path, program: str, is_own_host: Callable[[str], bool]) -> FoundExamples:
    """Return the examples of the file at `path`, which call `program` or else `curl`. Raises `BadInput`."""
    reader = _LabelReader(path.parent, program, is_own_host)
    for line in _lines_of(text):
        try:
            reader.read(line)
        except LeftOut as reason:
            raise BadInput(f"{path}, line {line.number}: {reason}") from None
    if problem := _problem_of_labels({example.label for example in reader.found.usable}):
        raise BadInput(f"{path} {problem}")
    port = LabelledLines(reader.found.usable).first_writes[0].example.port
    reader.found.remarks += [
        f"line {example.line}: it goes to the same port of each replica as the other lines, and not to {example.port}"
        for example in reader.found.usable
        if port and example.port not in (None, port) and example.label != "leader"
    ]
    return reader.found


def _problem_of_labels(labels: set[str]) -> str | None:
    if labels & _QUEUE_LABELS:
        if "delete" in labels:
            return f"describes a queue, which has no `delete:`. {ACKNOWLEDGMENT_LIMIT}"
        if others := sorted(labels - _QUEUE_LABELS - {"setup", "leader"}):
            return f"describes a queue, which has no `{others[0]}:`. Remove that line"
        lacking = _QUEUE_LABELS - labels
    else:
        lacking = {"read", "create" if "create" in labels else "write"} - labels
    return f"has no line with the label `{min(lacking)}:`. Add one" if lacking else None


class _LabelReader:
    """Collects the examples of a file. Its methods raise `LeftOut` for a line that cannot be sent as it stands."""

    def __init__(self, directory: Path, program: str, is_own_host: Callable[[str], bool]) -> None:
        self._directory = directory
        self._has_program = bool(program)
        self._interpreter = shlex.split(program)[:-1]
        self._is_own_host = is_own_host
        self._commands = CommandReader(shlex.split(program or "curl"), is_own_host)
        self._session: CommandExample | None = None
        self.found = self._commands.found

    def read(self, line: _FileLine) -> None:
        if line.label and not line.text:
            raise LeftOut(f"`{line.label}:` has no request: write it on the same line")
        if len(line.text) > MAX_COMMAND_LENGTH:
            raise LeftOut(f"it has more than {MAX_COMMAND_LENGTH:,} characters: shorten it, or call a script")
        if has_typographic_dash(line.text):
            raise LeftOut(DASH_PROBLEM)
        line = line._replace(text=ARGUMENT.sub(lambda word: self._split_variable(word[0]), line.text))
        if line.label == "session":
            self._read_session(line)
        elif line.label:
            example = replace(self._command(line) if self._has_program else self._curl(line), label=line.label)
            self._check(example)
            self.found.usable.append(example)
        elif ASSIGNMENT.match(line.text):
            self._commands.read_assignment(line.text)
        elif _ACKNOWLEDGMENT_LABEL.match(line.text):
            raise LeftOut(f"a queue has only the labels `enqueue:` and `dequeue:`. {ACKNOWLEDGMENT_LIMIT}")
        elif self._has_program and not self.found.usable and self._calls_program(line):
            self._read_session(line)
        else:
            labels = ", ".join(f"`{label}:`" for label in ARGUMENTS_BY_LABEL)
            raise LeftOut(f"it has no known label: begin it with one of {labels}, or with `#`")

    def _split_variable(self, word: str) -> str:
        """Return the words of an unquoted variable that has several, such as `$OPTIONS`. Any other word stays."""
        words = self._commands.values.get(word.strip("${}"), "").split() if word.startswith("$") else []
        return shlex.join(words) if words[1:] else word

    def _calls_program(self, line: _FileLine) -> bool:
        """Return whether a line begins with the client program, perhaps after variables or the program's interpreter."""
        words = (word for word in ARGUMENT.findall(line.text) if "=" not in word and word not in self._interpreter)
        return self._commands.is_program(next(words, ""))

    def _read_session(self, line: _FileLine) -> None:
        if not self._has_program:
            raise LeftOut("`session:` starts a client program: name that program with --command")
        if self._session is None or self._calls_program(line):
            self._session = self._commands.exact_call(line.number, line.text)
            return
        server = with_one_server(self._commands.exact_typed_line(line.number, line.text).split(" "), self._is_own_host)
        opening = f"{self._session.opening}\n{' '.join(server.words)}".strip()
        self._session = replace(self._session, opening=opening, port=server.port or self._session.port)

    def _command(self, line: _FileLine) -> CommandExample:
        if self._session and not self._calls_program(line):
            text = self._commands.exact_typed_line(line.number, line.text)
            return typed_in(self._session, text.replace("\\n", "\n"), line.number)
        return self._commands.exact_call(line.number, line.text)

    def _curl(self, line: _FileLine) -> Example:
        text = line.text
        for name, number in _NUMBER_BY_PLACEHOLDER.items():
            text = text.replace(f"{{{name}}}", number)
        piped, (program, *words) = self._commands.split_pipe(text)
        if not self._commands.is_program(program):
            raise LeftOut("it does not call `curl`: name the client program with --command")
        command = CurlCommand(line.number, words, self._directory, self.found.credentials, piped)
        if (example := command.example(self._is_own_host, "")) is None:
            raise LeftOut("it has no URL: add one, such as localhost:8000/kv/{key}")
        self.found.remarks += [f"line {line.number}: {remark}" for remark in command.remarks]
        return _with_marks(example)

    def _check(self, example: Example) -> None:
        label = example.label
        if label not in _REPEATABLE_LABELS and any(other.label == label for other in self.found.usable):
            raise LeftOut(f"`{label}:` occurs twice: keep one of the lines")
        operation = template_of(example, has_json(example))
        try:
            used = placeholders_of(example, operation) | (placeholders_in(operation) & MARK_BY_PLACEHOLDER.keys())
        except ValidationError as error:
            raise LeftOut(error.errors()[0]["msg"]) from None
        arguments = ARGUMENTS_BY_LABEL[label]
        if unknown := sorted(used.difference(arguments, _GENERAL_PLACEHOLDERS)):
            advice = f"use {' and '.join(f'{{{name}}}' for name in arguments)}" if arguments else "write its value"
            raise LeftOut(f"`{label}:` has no value for {{{unknown[0]}}}: {advice}")
        for name in arguments:
            if name not in used and not (name == "key" and label in _QUEUE_LABELS):
                advice = _WITHOUT_KEYS if name == "key" else ""
                raise LeftOut(f"`{label}:` lacks {{{name}}}: write it in place of the sample{advice}")


def _with_marks(example: Example) -> Example:
    """Return an HTTP request with marks instead of the numbers that stand for its placeholders."""

    def marked(text: str) -> str:
        for name, number in _NUMBER_BY_PLACEHOLDER.items():
            text = text.replace(number, MARK_BY_PLACEHOLDER[name])
        return text

    def parse_number(digits: str) -> str | int:
        return digits if digits in _NUMBER_BY_PLACEHOLDER.values() else int(digits)

    body = example.body
    is_quoted = False
    if body and has_json(example):
        is_quoted = any(f'"{_NUMBER_BY_PLACEHOLDER[name]}"' in body for name in ("value", "new"))
        body = json.dumps(json.loads(body, parse_int=parse_number))
    headers = {name: marked(text) for name, text in example.headers.items()}
    return replace(
        example, path=marked(example.path), body=body and marked(body), headers=headers, has_quoted_value=is_quoted
    )
