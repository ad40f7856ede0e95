"""Finds passwords and tokens in the set-up of a system, and hides them in all text of an analysis.

A secret is recognized by its place, as in `--password VALUE`, or because it looks random. A value that the set-up has in such
a place is hidden everywhere, because a server may log it without its name. Hiding too much is preferred to hiding too little.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any

from pydantic import BaseModel

from rashomon.faults.fault import FaultOptions
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.sql.description import SqlDescription
from rashomon.harness.workloads.workload import WorkloadOptions
from rashomon.secrets.redact import MIN_SECRET_LENGTH, PASSWORD_IN_URL, pattern_of_secrets, redact

HIDDEN = "***"
_MIN_LENGTH = 3
"""A shorter secret is hidden only in its place."""
_SECRET_NAME = re.compile(
    r"passw|phrase|passcode|pass(?![a-z])|(?<![a-z])pw(?![a-z])|pwd|secret|token|credential|auth(?!or$)|cookie|encrypt"
    r"|hmac|signature|(?<![a-z])sig$|community|salt|psk|(?<![a-z])pin$|\w[_.-]key$|(?:api|access|master|private|shared|admin|license)key",
    re.IGNORECASE,
)
_NAME_OF_PATH = re.compile(r"(?i:file|path|dir)$|^(OLD)?PWD$")
_VALUE = r"""(?=["']?(?:(?i:Bearer|Basic|Token|ApiKey) +)?(?P<value>(?<=")[^"\n]*|(?<=')[^'\n]*|[^\s"']\S*))"""
_NAMED_VALUES = (
    re.compile(rf"""(?<![\w.])(?P<name>[A-Za-z_][\w.-]{{0,80}})\\?["']?[ \t]*(?::-|=>|[=:])[ \t]*\\?{_VALUE}"""),
    re.compile(rf"""(?<![\w-])--?(?P<name>[A-Za-z][\w.-]{{0,80}})["',]*[ \t]+(?!-){_VALUE}"""),
)
_UNNAMED_VALUES = (
    PASSWORD_IN_URL,
    re.compile(r"(?<![\w:/])\w+:([^\s:@/]+)@(?:tcp|unix)\("),
    re.compile(r"""(?<!\S)(?:-u|--user)[ =]?["']?[\w.@-]+:([^\s"']+)"""),
    re.compile(r"""https://(?:hooks\.[\w.-]+|[\w./-]*webhook[\w.-]*)/([^\s"']+)"""),
    re.compile(r"\bBearer +([\w.~+/=-]+)"),
    re.compile(r"(?i)<[\w-]*(?:passw|secret|token)[\w-]*>([^<]+)</"),
    re.compile(r"-----BEGIN [A-Z ]+-----(.+?)(?:-----END|\Z)", re.DOTALL),
)
_RANDOM_WORD = re.compile(
    r"(?<![A-Za-z0-9])(?:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
    r"|[A-Za-z0-9+/]{20,200}={1,2}(?![\w/])"
    r"|(?!0x)(?=(?:[A-Za-z]*\d){2})(?=(?:\d*[A-Za-z]){2})[A-Za-z0-9]{16,}"
    r"|(?=(?:[a-z0-9]*[A-Z]){8})(?=(?:[A-Z0-9]*[a-z]){4})(?![A-Za-z]*[a-z]{6})[A-Za-z0-9]{20,})"
)
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)\}")
_PUBLIC_VALUE = re.compile(
    r"(?i:true|false|yes|no|on|off|null|none|localhost)|127\.0\.0\.1|0\.0\.0\.0|[^\w]*|\{\w+[}:]?|<\w+>|\$\(.*|\$\{\w+:-.*"
)
_SMALL_NUMBER = re.compile(r"\d{1,5}(\.\d+)?")
_END_OF_VALUE = re.compile(r"""[&,;"'\\)}\]]""")
_ELLIPSIS = re.compile(r"…|\.\.\.")

# The places of secrets in shell scripts, and in the configurations and statements within them.
_SUBSTITUTION = re.compile(r"\$\([^()]*\)")
_COMMAND = re.compile(r"[^\n;|]+")
_WORD = re.compile(r"""'([^']*)'|"([^"]*)"|([^\s"']+)""")
_KEYWORD = re.compile(
    r"(?<![\w/${.=-])(?:[\w-]*(?:pass|password|passwd|auth)|token|secret|login|unseal|identified|(?:add|set)_?user|user add)"
    r"(?=[ \t]+[^\s=:])|(?<![\w-])user \S+ on\b",
    re.IGNORECASE,
)
_OPERAND = re.compile(
    r"(?i:add|by|create|enable|is|set|with)|-[\w-]*|\d{1,3}|[<>~+&]\W.*|[<>]|[./~$].*/.*|\w+://\S+|[\w.]+:\d+"
)
_CALL = re.compile(r"(?i)(?:auth|passw|login)\w*\(([^()]*)\)")
_SHORT_FLAG = re.compile(rf"""(?<![^\s"'])-[aPpw]["',]*[ \t]+(?!["']?-){_VALUE}""")
_ATTACHED_PASSWORD = re.compile(r"""\b(?:mysql|mariadb).*?[ "']-p(?!["'],)["']?([^\s"']+)""")
_LITERAL_KEY = re.compile(r"""(?:[?&]key=|(?<!\S)--key[ =]|\bKEY=)["']?([\w+=-]{6,})(?![^\s&"'])""")
"""Matches a key that is no placeholder and no file. In a log, such a key is usually one of the workload."""
_FILE_COMMAND = re.compile(r"\b(mkdir|cp|rsync|tee|ls|set|grep|mktemp|test(?!:)|read)\b|\[ ")
_ECHOED = re.compile(
    rf"\b(?:echo|printf)(?: -n| '%s')? +{_VALUE}(?=[^\n]*[|>][^\n]*(?i:pass|pw|secret|token|key|cookie))"
)

_SCHEMA = (Description, SqlDescription, WorkloadOptions, FaultOptions)
_Span = tuple[int, int]


def is_secret_name(name: str) -> bool:
    return bool(_SECRET_NAME.search(name)) and not _NAME_OF_PATH.search(name) and not _is_own_key(name)


def names_variables(key: str) -> bool:
    """Return whether the value under a key of Rashomon's schema is the name of a variable, or a mapping to such names."""
    return key.endswith(("_variable", "_variables")) and _is_own_key(key)


def _is_own_key(name: str, models: Sequence[type[BaseModel]] = _SCHEMA) -> bool:
    """Return whether Rashomon's schema has such a key for a number, a switch or the name of a variable."""
    for model in models:
        field = model.model_fields.get(name) if model.__module__.startswith("rashomon.") else None
        if field and (name.endswith(("_variable", "_variables")) or isinstance(field.default, int | float)):
            return True
        if _is_own_key(name, model.__subclasses__()):
            return True
    return False


def looks_random(text: str) -> bool:
    return bool(_RANDOM_WORD.search(text))


class Secrets:
    """The secrets of a search. Learn them from the whole set-up before hiding them anywhere."""

    def __init__(self, public_words: Iterable[str] = ()) -> None:
        """`public_words` are hidden only in the place of a secret, like the name of a system that is also its password."""
        self._public_words = set(public_words)
        self._home = re.compile(rf"(?<![\w./]){re.escape(os.path.expanduser('~'))}/")  # noqa: PTH111 (it never raises)
        self._values: set[str] = set()
        self._variables: set[str] = set()
        """The names of the variables that were seen in the place of a secret."""
        self._declared_variables: set[str] = set()
        """The names under a key such as `password_variable`, which are not hidden."""

    def add(self, value: str) -> None:
        """Hide a value everywhere. For a variable such as `$PHRASE`, its value is hidden."""
        if variable := _VARIABLE.fullmatch(value):
            name = variable[1] or variable[2]
            self._variables.add(name)
            value = os.environ.get(name, "")
        for spelling in {value, value.replace("$$", "$"), _END_OF_VALUE.split(value)[0], *value.splitlines()}:
            is_public = spelling in self._public_words or _PUBLIC_VALUE.fullmatch(spelling)
            if len(spelling) >= _MIN_LENGTH and not is_public and not re.fullmatch(r"\d{3}", spelling):
                self._values.add(spelling)
        vars(self).pop("_pattern", None)

    def learn_variables(self, variables: Mapping[str, str]) -> None:
        """Learn all values of a `.env` file. A small number cannot be told from the page's own, unless its name is secret."""
        for name, value in variables.items():
            if self._is_secret(name) or not _SMALL_NUMBER.fullmatch(value):
                self.add(value)
            self.learn_text(value)

    def learn_text(self, text: str, only_quoted: bool = False) -> None:
        """Learn the values next to secret names. In a program's source, only a quoted value is more than an expression."""
        for start, end in self._places(text):
            if not only_quoted or text[start - 1] in "\"'":
                self.add(text[start:end])

    def learn_script(self, script: str) -> None:
        self.learn_text(script)
        for start, end in _places_in_script(script):
            self.add(script[start:end])

    def learn_data(self, data: Any, name: str = "") -> None:
        """Learn the secrets in parsed YAML, whose strings may be scripts."""
        if names_variables(name):
            for variable in filter(None, data.values() if isinstance(data, dict) else [data]):
                self._declared_variables.add(variable)
                self.add(f"${variable}")
        elif isinstance(data, dict):
            for key, value in data.items():
                self.learn_data(value, name if self._is_secret(name) else str(key))
        elif isinstance(data, list):
            for item in data:
                self.learn_data(item, name)
        elif self._is_secret(name):
            self.add(re.sub(r"^(Bearer|Basic) ", "", str(data)))
        elif isinstance(data, str):
            self.learn_script(data)

    def hide(self, text: str) -> str:
        """Replace the known secrets, the values next to secret names, random words, and the user's home directory."""
        spans = [match.span() for pattern in (self._pattern, _RANDOM_WORD) for match in pattern.finditer(text)]
        spans += [*self._fragments(text), *_literal(text, self._places(text))]
        return self._home.sub("~/", redact(_replace(text, spans)))

    def hide_in_script(self, script: str) -> str:
        return self.hide(_replace(script, _literal(script, _places_in_script(script))))

    def _is_secret(self, name: str) -> bool:
        return name in self._variables or is_secret_name(name)

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        short = [rf"(?<!\w){re.escape(value)}(?!\w)" for value in self._values if len(value) < MIN_SECRET_LENGTH]
        return re.compile("|".join([pattern_of_secrets(self._values).pattern, *short]))

    def _places(self, text: str) -> Iterator[_Span]:
        for pattern in _NAMED_VALUES:
            for match in filter(lambda match: self._is_secret(match["name"]), pattern.finditer(text)):
                start, end = match.span("value")
                if text[start - 1] not in "\"'":
                    end = start + len(_without_closing(match["value"]))
                is_count = _SMALL_NUMBER.fullmatch(text[start:end]) and not re.search("(?i)pass|pw|pin", match["name"])
                if not (is_count and end - start <= _MIN_LENGTH) and text[start:end] not in self._declared_variables:
                    yield start, end
        for pattern in _UNNAMED_VALUES:
            yield from (match.span(1) for match in pattern.finditer(text))

    def _fragments(self, text: str) -> Iterator[_Span]:
        """Yield the parts of secrets that remain where a text has been shortened."""
        for ellipsis in _ELLIPSIS.finditer(text):
            start, end = ellipsis.span()
            for value in self._values:
                for length in range(_MIN_LENGTH, len(value)):
                    if text.endswith(value[:length], 0, start):
                        yield start - length, start
                    if text.startswith(value[-length:], end):
                        yield end, end + length


def _without_closing(value: str) -> str:
    """Remove the quotes and brackets after a value that belong to the text around it."""
    if reference := re.match(r"""(\$\w+|\$\{\w+\}|\{\w+\})(?=[,;"'\\)}\]]*$)""", value):
        return reference[0]
    return value.rstrip(",;\"'\\)}]")


def _places_in_script(script: str) -> Iterator[_Span]:
    text = _SUBSTITUTION.sub(lambda match: " " * len(match[0]), script)
    for command in _COMMAND.finditer(text):
        start, end = command.span()
        if keyword := _KEYWORD.search(text, start, end):
            yield from _operands(text, keyword.end(), end)
        for flag in () if _FILE_COMMAND.search(command[0]) else _SHORT_FLAG.finditer(text, start, end):
            if not (_OPERAND.fullmatch(flag["value"]) or _SMALL_NUMBER.fullmatch(flag["value"])):
                yield flag.span("value")
    for call in _CALL.finditer(text):
        yield from (
            word.span(word.lastindex) for word in _WORD.finditer(text, *call.span(1)) if word.lastindex in (1, 2)
        )
    yield from (match.span(1) for pattern in (_ATTACHED_PASSWORD, _LITERAL_KEY) for match in pattern.finditer(text))
    yield from (match.span("value") for match in _ECHOED.finditer(text))


def _operands(text: str, start: int, end: int) -> Iterator[_Span]:
    """Yield the words after a keyword such as `login`, up to the next option of a command, and the values of such options."""
    for word in _WORD.finditer(text, start, end):
        first, last = word.span(word.lastindex or 0)
        if text[first:last].startswith("--") and "=" not in word[0]:
            return
        if prefix := re.match(r"-[\w-]+=|>(?=\w)|\w+:(?!//|\d+$)", text[first:last]):
            first += prefix.end()
        if not _OPERAND.fullmatch(text[first:last]):
            yield first, last


def _literal(text: str, spans: Iterable[_Span]) -> Iterator[_Span]:
    """Leave out the places that hold a variable or a placeholder instead of a value."""
    for start, end in spans:
        value = text[start:end]
        is_variable = _VARIABLE.fullmatch(value) and (value.isupper() or is_secret_name(value))
        if not (is_variable or _PUBLIC_VALUE.fullmatch(value)):
            yield start, end


def _replace(text: str, spans: Iterable[_Span]) -> str:
    parts: list[str] = []
    position = 0
    for start, end in sorted(spans):
        if start > position or not parts:
            parts += [text[position:start], HIDDEN]
        position = max(position, end)
    return "".join([*parts, text[position:]])
