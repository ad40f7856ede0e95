"""The variables of a Compose project: environment files, and substitution in compose files and Dockerfiles."""

from __future__ import annotations

import copy
import os
import re
from collections.abc import Iterable, Mapping
from functools import reduce
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.common.errors import BadInput
from rashomon.common.yaml_document import MAX_REPEATED_CHARACTERS
from rashomon.harness.systems.compose.configuration import read_text

_NESTED_BRACES = reduce(lambda inner, _: rf"(?:[^{{}}]|\{{{inner}\}})*+", range(8), "[^{}]*")
_VARIABLE = re.compile(rf"\$(?:\$|([A-Za-z_]\w*)|\{{(\w+)(?:(:?[-+?])({_NESTED_BRACES}))?\}})", re.ASCII)
_ASSIGNMENT = re.compile(
    r"""^[ \t]*(?:export +)?([\w.-]+)[ \t]*(?:$|([=:])[ \t]*(?:"((?:\\.|[^"\\])*+)"|'((?:\\.|[^'\\])*+)'|([^\n]*)))""",
    re.MULTILINE | re.DOTALL,
)
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "$": "$$", '"': '"', "\\": "\\"}


class Origin(NamedTuple):
    """The place outside the compose file that a value came from."""

    variable: str
    """The name of the variable, or an empty string if the value is the whole file."""
    file: Path | None
    """None for a variable in the environment of this process."""


Values = dict[str, tuple[str, Origin | None]]
"""The value of each variable, and its origin unless that is the compose file."""


class Variables:
    """The variables of a project: those of this process and `overrides`, and then those in the directory's `.env`."""

    def __init__(self, directory: Path, overrides: Mapping[str, str]) -> None:
        self.origins: dict[str, Origin] = {}
        """The origin of each value that came from outside the compose file."""
        self.unset: set[str] = set()
        """The variables that were used without a default, and that have no value."""
        self._values: Values = {
            name: (value, Origin(name, None)) for name, value in {**os.environ, **overrides}.items()
        }
        self._directory = directory
        self._characters_left = MAX_REPEATED_CHARACTERS
        self._original = self  # copies share its limit
        self._values = self.read([directory / ".env"]) | self._values

    @property
    def profiles(self) -> list[str]:
        """The enabled profiles."""
        return re.findall(r"[\w.*-]+", self._values.get("COMPOSE_PROFILES", ("",))[0])

    def with_defaults(self, defaults: Values) -> Variables:
        """Return a copy that has more variables. The variables that are set already keep their values."""
        extended = copy.copy(self)
        extended._values = defaults | self._values
        return extended

    def read(self, files: Iterable[Path]) -> Values:
        """Return the variables in environment files."""
        found = Values()
        scope = self.with_defaults({})
        for file in files:
            for name, separator, quoted, literal, plain in _ASSIGNMENT.findall(read_text(file)):
                quoted = re.sub(r"\\(.)", lambda escape: _ESCAPES.get(escape[1], escape[0]), quoted)
                value = literal.replace("\\'", "'") or scope.substitute(quoted or plain.partition(" #")[0].rstrip())
                if separator or name in self._values:
                    found[name] = (value, Origin(name, file)) if separator else self._values[name]
                    scope._values[name] = self._values.get(name, found[name])  # later lines may refer to it
        return found

    def complete(self, assignments: Mapping[str, Any]) -> dict[str, str]:
        """Return the values of `environment` or `args`, where a name without a value stands for its variable."""
        pairs = assignments.items()
        return {name: self.substitute(f"${{{name}:-}}") if value is None else str(value) for name, value in pairs}

    def substitute(self, data: Any) -> Any:
        """Replace the variables in all strings of `data`."""
        if isinstance(data, dict):
            return {key: self.substitute(value) for key, value in data.items()}
        if isinstance(data, list):
            return list(map(self.substitute, data))
        return _VARIABLE.sub(self._value, data) if isinstance(data, str) else data

    def _value(self, match: re.Match[str]) -> str:
        name, operator = match[1] or match[2], match[3] or ""
        if name is None:
            return "$"
        value, origin = self._values.get(name, ("", None))
        is_set = bool(value) or (name in self._values and not operator.startswith(":"))
        if operator.endswith("+" if is_set else "-"):
            return str(self.substitute(match[4]))
        if operator.endswith("+"):
            return ""
        self._original._characters_left -= len(value)
        if self._original._characters_left < 0:
            raise BadInput(
                f"{(origin and origin.file) or self._directory}: with {name}, the variables expand to more than "
                f"{MAX_REPEATED_CHARACTERS:,} characters: shorten their values"
            )
        if value:
            self.origins |= {value: origin} if origin else {}
        elif not is_set:
            self.unset.add(name)
        return value


def with_arguments(dockerfile: str, arguments: Mapping[str, Any]) -> str:
    """Replace the build arguments and variables in a Dockerfile."""
    values = dict(re.findall(r'^(?:ARG|ENV) +(\w+)[= ]"?([^\s"]+)', dockerfile, re.MULTILINE)) | dict(arguments)
    return _VARIABLE.sub(lambda match: str(values.get(match[1] or match[2]) or match[4] or match[0]), dockerfile)
