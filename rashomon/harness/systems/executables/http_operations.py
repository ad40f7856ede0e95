"""A generic client for systems whose description defines the operations as HTTP requests.

`options` holds the `http` section of the description (`rashomon.harness.systems.description.HttpDescription`), with the
system's options added under the key `options`. This file imports only the standard library.
"""

import json
import os
import re
import runpy
import select
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

if TYPE_CHECKING or __package__:
    from rashomon.harness.history import operation_errors
else:  # this Python may not have Rashomon installed
    operation_errors = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).resolve().parents[2] / "history/operation_errors.py"))
    )

_WORD = re.compile(r"\$\{(\w+)\}|\$(\w+)|\{(\w+)\}")


class NotDone(Exception):
    """The operation certainly had no effect, either because the response status is in `not_done` or because nothing was
    sent.
    """


class HttpOperations:
    not_done = (NotDone,)
    options: dict[str, Any]
    request_id = ""

    def connect(self, host: str, timeout: float) -> None:
        self.connection = HTTPConnection(host, self.options["port"], timeout=timeout)
        try:
            self.connection.connect()
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(f"nothing listens at port {self.options['port']}") from error

    def close(self) -> None:
        self.connection.close()

    def role(self) -> Any:
        """Return the replica's role if the description has a `role` operation.

        Otherwise send `GET /` as a health check, accept any response, and return None.
        """
        if "role" in self.options["operations"]:
            return self.request("role", {})
        self.connection.request("GET", "/", headers=self.headers({}, self.options["options"]))
        try:
            self.connection.getresponse().read()
        except HTTPException as error:
            raise ConnectionError(
                "GET / got no response: make the server respond to it with any status, or describe a `role` operation"
            ) from error
        return None

    def __getattr__(self, function: str) -> Any:
        if function not in self.__dict__.get("options", {}).get("operations", {}):
            raise AttributeError(function)

        def call(key: str, *values: Any) -> Any:
            names = ("old", "new") if len(values) == 2 else ("value",)
            return self.request(function, {"key": key, **dict(zip(names, values, strict=False))})

        return call

    def request(self, function: str, arguments: dict[str, Any]) -> Any:
        operation = self.options["operations"][function]
        values = {"request_id": self.request_id, **self.options["options"], **arguments}
        method, _, path = operation["request"].partition(" ")
        for name, value in values.items():
            # An option may be a part of the path or of the query, such as `stale&wait=5s`.
            path = path.replace(f"{{{name}}}", quote(_text(value), safe="" if name in arguments else "/?&=:,;+%"))
        body = None if operation["body"] is None else json.dumps(_fill(operation["body"], values))
        headers = self.headers(operation["headers"], values)
        self.connect_if_closed()
        self.connection.request(method, path, body, headers)
        response = self.connection.getresponse()
        text = response.read()
        if str(response.status) in operation["results"]:
            return operation["results"][str(response.status)]
        if response.status in self.options["not_done"] or response.status >= 300:
            raise self.status_error(function, response.status, text)
        return None if operation["result"] is None else _select(json.loads(text), operation["result"].split("."))

    def status_error(self, function: str, status: int, body: bytes) -> Exception:
        """Return the exception to raise for a response whose status indicates an error."""
        is_not_done = status in self.options["not_done"]
        # The harness later redacts passwords and then shortens the message. The limit here is large, because a password
        # that is cut in half would not be redacted.
        quoted = f": {body[:2000].decode('utf-8', 'replace')}"
        if function == "role":
            return RuntimeError(
                f"{operation_errors.unexpected_status(status, is_role=True)}, which is not in its `results`: add the status "
                f"there, as in `results: {{{status}: follower}}`, or fix the request{quoted}"
            )
        start = operation_errors.unexpected_status(status, request=self.options["operations"][function]["request"])
        return (NotDone if is_not_done else RuntimeError)(start + quoted)

    def headers(self, operation_headers: dict[str, str], values: dict[str, Any]) -> dict[str, bytes]:
        """Return the headers of a request, with environment variables, options and operation arguments substituted."""

        def replace(word: re.Match[str]) -> str:
            variable, name = word[1] or word[2], word[3]
            return os.environ[variable] if variable else _text(values[name]) if name in values else word[0]

        stated = {**self.options["headers"], **operation_headers}
        if "content-type" not in map(str.lower, stated):
            stated["Content-Type"] = "application/json"
        return {name: _WORD.sub(replace, text).encode() for name, text in stated.items()}

    def connect_if_closed(self) -> None:
        """Reconnect if the server has closed the idle connection, which it may do at any time, or has sent unsolicited
        data.
        """
        if self.connection.sock is not None:
            poll = select.poll()
            poll.register(self.connection.sock, select.POLLIN)
            if not poll.poll(0):
                return
            self.connection.close()
        try:
            self.connection.connect()
        except OSError as error:
            raise NotDone(operation_errors.connect_failure(f"{type(error).__name__}: {error}")) from error


def _select(result: Any, path: list[str]) -> Any:
    """Return the part of a response at a path. `*` stands for every element of an array, or every value of an object."""
    for position, part in enumerate(path):
        if part == "*":
            if not isinstance(result, (list, dict, type(None))):
                return result[part]  # the error quotes the response
            rest = path[position + 1 :]
            selected = [
                _select(child, rest) for child in (result.values() if isinstance(result, dict) else result or ())
            ]
            return [value for values in selected for value in values] if "*" in rest else selected
        result = result[part] if part else result
    return result


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def _fill(body: Any, values: dict[str, Any]) -> Any:
    """Return a copy of a request body in which each string that is exactly a placeholder, such as `{key}`, is replaced
    by its value.
    """
    if isinstance(body, dict):
        return {name: _fill(part, values) for name, part in body.items()}
    if isinstance(body, list):
        return [_fill(part, values) for part in body]
    if isinstance(body, str) and body[1:-1] in values and body == f"{{{body[1:-1]}}}":
        return values[body[1:-1]]
    return body
