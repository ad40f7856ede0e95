"""A response that the HTTP client or a command has received, as the harness examines it."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from rashomon.checking.history.response_forms import KnownWords, ResponseForm, ResponsePattern
from rashomon.checking.history.response_patterns import ANY, KEY, as_http_status, as_text, is_of_command, matches
from rashomon.common.text import shorten
from rashomon.harness.systems.executables.command_operations import telling_lines
from rashomon.secrets.redact import redact, replace_known

_MAX_DEPTH = 8
_MAX_ELEMENTS = 10


class ObservedResponse(NamedTuple):
    """The response of a replica to an operation on `key`."""

    replica: str
    key: str
    status: int | str
    body: Any
    """The parsed JSON, or else the text."""
    location: str = ""

    def __str__(self) -> str:
        if not is_of_command(self.status):
            text = " ".join(redact(as_text(self.body)).split())
            return f"{self.status} {shorten(text, 100)}".strip()
        # The last lines are quoted. After a success, stderr has only warnings or a progress meter.
        streams = ("stderr", "stdout") if self.status == "exit 0" else ("stdout", "stderr")
        lines = redact("\n".join(as_text(self.body.get(name, "")) for name in streams)).splitlines()
        text = " / ".join(shorten(line, 80) for line in telling_lines([*filter(None, lines)]))
        return f"{self.status}: {text or 'no output'}"

    @property
    def http_status(self) -> int:
        """The status, or for a command the HTTP status that says as much."""
        return as_http_status(self.status)

    @property
    def is_empty(self) -> bool:
        return not any(self.body.values()) if is_of_command(self.status) else self.body == ""

    def about(self, path: str) -> str:
        """Quote the response, but only its field at `path` if the whole body is too long."""
        whole = str(self)
        if is_of_command(self.status):
            return f"{path} is {self.fields[path]}"
        return str(self._replace(body={path: self.fields[path]})) if path and whole.endswith("...") else whole

    @property
    def fields(self) -> dict[str, Any]:
        """The scalar values of the body by their paths. A body that is itself a scalar has the path ""."""
        return dict(self._scalars(self.body, ()))

    def _scalars(self, value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, Any]]:
        if not isinstance(value, dict | list):
            yield ".".join(path), value
        elif len(path) < _MAX_DEPTH:
            children = value.items() if isinstance(value, dict) else enumerate(value[:_MAX_ELEMENTS])
            for name, child in children:
                part = KEY if name == self.key else str(name)
                if part and "." not in part:  # otherwise no path can name the field
                    yield from self._scalars(child, (*path, part))

    def matches(self, pattern: ResponsePattern) -> bool:
        complete = {"status": None, "body": {}, "text": "", "location": "", **pattern}
        return matches(complete, self.status, self.body, self.location, self.key)

    def form(self, values: Collection[str] = (), names: Collection[str] = ()) -> ResponseForm:
        """Return the form of the response, without secrets. The arguments are those of `KnownWords`."""
        try:
            body = json.loads(replace_known(json.dumps(self.body), lambda _: ANY))
        except ValueError:  # a secret is a number, which becomes a wildcard anyway
            body = self.body
        return ResponseForm(
            self.status, KnownWords(self.key, values, names, is_of_command(self.status)).generalize(body)
        )
