"""Replaces the secrets in shell commands by variables, so that bash still gives each program the same words and input."""

from __future__ import annotations

import re
from bisect import bisect
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import count
from typing import NamedTuple

from rashomon.secrets.known import KnownSecrets
from rashomon.secrets.text import merged, replaced

_SYNTAX = re.compile(
    r"""\\.|(?P<single>\$'(?:\\.|[^'\\])*'|'[^']*')|(?<![^\s;])#[^\n]*|<<<|["`]|\$?\(|\)|\n"""
    r"""|<<-?[ \t]*(?P<delimiter>[^\s;&|<>()]+)""",
    re.DOTALL,
)
_SYNTAX_IN_DOUBLE_QUOTES = re.compile(r"""\\.|["`]|\$\(""", re.DOTALL)
_REFERENCE = re.compile(r"\$(?:\{[#!]?)?(\w+)")
_DEFINITION = re.compile(r"(?<![^\s;&|(])(?:([A-Za-z_]\w*)(?:\+?=|\[|[ \t]*\(\))|(?:for|function) +(\w+))")


class UnclearSecret(Exception):
    """The shell would change a secret, so its value is not the text that was typed."""

    def __init__(self, secret: str) -> None:
        super().__init__()
        self.secret = secret


class _CommandPart(NamedTuple):
    """A part of a command that is within quotes, a here-document, or a name."""

    start: int
    end: int
    expands: bool = False
    redirection: re.Match[str] | None = None


class PasswordVariables:
    """Gives each secret a variable: `name`, and then `name` with a number. `other_text` has the names that are taken."""

    def __init__(self, secrets: KnownSecrets, name: str, other_text: str = "") -> None:
        self._secrets = secrets
        names = (f"{name}_{number}" if number > 1 else name for number in count(1))
        self._free_names = (free for free in names if not re.search(rf"\b{free}\b", other_text))
        self.by_secret: dict[str, str] = {}

    def substitute(self, command: str) -> str:
        """Return a command with variables in place of its secrets. Raises `UnclearSecret`."""
        return with_variables(command, self._secrets.spans(command), self._variable_of)

    def _variable_of(self, secret: str) -> str:
        if secret not in self.by_secret:
            self.by_secret[secret] = next(self._free_names)
        return self.by_secret[secret]


def with_variables(command: str, spans: Iterable[tuple[int, int]], variable_of: Callable[[str], str]) -> str:
    """Replace parts of a command by the variables that have their text. Raises `UnclearSecret`."""
    parts = list(_quoted_parts(command))
    references, definitions = (_names(pattern, command) for pattern in (_REFERENCE, _DEFINITION))
    expanded: set[_CommandPart] = set()
    replacement_by_span: dict[tuple[int, int], str] = {}
    for start, end in merged(spans):
        secret = command[start:end]
        part = _part_around(parts, start, end)
        if (part is None or part.expands) and _part_around(references, start, end):
            continue
        if part is None and _part_around(definitions, start, end):  # such as `secret_file=`, with the password `secret`
            continue
        if not _is_plain(secret, part, command):
            raise UnclearSecret(secret)
        reference = f"${{{variable_of(secret)}}}"
        if part is None or part.expands:
            replacement_by_span[start, end] = reference
        elif part.redirection:
            if part not in expanded:
                expanded.add(part)
                replacement_by_span |= _as_expanding(command, part, part.redirection)
            replacement_by_span[start, end] = reference
        else:  # leave the single quotes, without an empty string at either end
            start, before = (start - 1, "") if start == part.start else (start, "'")
            end, after = (end + 1, "") if end == part.end else (end, "'")
            replacement_by_span[start, end] = f'{before}"{reference}"{after}'
    return replaced(command, replacement_by_span)


def _names(pattern: re.Pattern[str], command: str) -> list[_CommandPart]:
    """Return the names of variables or functions. The shell expands nothing within a name."""
    return [_CommandPart(*match.span(match.lastindex or 0)) for match in pattern.finditer(command)]


def _part_around(parts: Sequence[_CommandPart], start: int, end: int) -> _CommandPart | None:
    count = bisect(parts, start, key=lambda part: part.start)
    return parts[count - 1] if count and end <= parts[count - 1].end else None


def _is_plain(secret: str, part: _CommandPart | None, command: str) -> bool:
    """Return whether the shell leaves a secret as it was typed."""
    if part is None:
        return not re.search(r"""[\\$`"';&|<>()\s]""", secret)
    return not (re.search(r"[\\$`]", secret) if part.expands else command.endswith("$'", 0, part.start))


def _quoted_parts(command: str) -> Iterator[_CommandPart]:
    nesting: list[str] = []
    redirections: list[re.Match[str]] = []
    position = 0
    while token := (_SYNTAX_IN_DOUBLE_QUOTES if nesting[-1:] == ['"'] else _SYNTAX).search(command, position):
        if nesting[-1:] == ['"']:
            yield _CommandPart(position, token.start(), expands=True)
        position = token.end()
        if token.lastgroup == "single":
            yield _CommandPart(command.index("'", token.start()) + 1, position - 1)
        elif token.lastgroup == "delimiter":
            redirections.append(token)
        elif token[0] in ('"', "`", ")") and nesting[-1:] == [token[0]]:
            nesting.pop()
        elif token[0] in ('"', "`", "(", "$("):
            nesting.append(")" if token[0].endswith("(") else token[0])
        while token[0] == "\n" and redirections:
            redirection = redirections.pop(0)
            word = _without_quotes(redirection["delimiter"])
            if last_line := re.compile(rf"^\t*{re.escape(word)}$\n?", re.MULTILINE).search(command, position):
                yield _CommandPart(position, last_line.start(), word == redirection["delimiter"], redirection)
                position = last_line.end()


def _as_expanding(command: str, document: _CommandPart, redirection: re.Match[str]) -> dict[tuple[int, int], str]:
    """Return the replacements after which a here-document expands variables, but still has the same content."""
    special = re.compile(r"[\\$`]").finditer(command, document.start, document.end)
    escapes = {character.span(): f"\\{character[0]}" for character in special}
    return {redirection.span("delimiter"): _without_quotes(redirection["delimiter"]), **escapes}


def _without_quotes(word: str) -> str:
    return re.sub(r"""["'\\]""", "", word)
