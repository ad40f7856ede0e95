"""A generic client for systems whose description defines the operations as HTTP requests.

`options` holds the `http` section of the description (`rashomon.harness.systems.description.HttpDescription`), with the
system's options added under the key `options`. This file imports only the standard library.
"""

from __future__ import annotations

import json
import os
import re
import runpy
import time
from collections.abc import Container
from http.client import HTTPException
from pathlib import Path
from string import punctuation
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urljoin, urlsplit

if TYPE_CHECKING or __package__:
    from rashomon.harness.history import operation_errors
    from rashomon.harness.systems.executables import http_connection
else:  # this Python may not have Rashomon installed
    operation_errors, http_connection = (
        SimpleNamespace(**runpy.run_path(str(Path(__file__).resolve().parent / file)))
        for file in ("../../history/operation_errors.py", "http_connection.py")
    )

_WORD = re.compile(r"\$\{(\w+)\}|\$(\w+)|\{(\w+)\}")
_MAX_REDIRECTS = 10


class NotDone(Exception):
    """The operation certainly had no effect, either because the response status is in `not_done` or because nothing was
    sent.
    """


class HttpOperations:
    not_done = (NotDone,)
    description_errors = (http_connection.UnusableResponse,)
    options: dict[str, Any]
    request_id = ""

    def connect(self, host: str, timeout: float) -> None:
        self.host, self.timeout = host, timeout
        self.connection = http_connection.DeadlineConnection(host, self.options["port"])
        self.connection_by_host = {host: self.connection}
        try:
            self.connection.open(time.monotonic() + timeout)
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(f"nothing listens at port {self.options['port']}") from error

    def close(self) -> None:
        for connection in self.connection_by_host.values():
            connection.close()

    def role(self) -> Any:
        """Return the replica's role if the description has a `role` operation.

        Otherwise send `GET /` as a health check, accept any response, and return None.
        """
        if "role" in self.options["operations"]:
            return self.request("role", {})
        try:
            self.connection.open(time.monotonic() + self.timeout)
            self.connection.exchange("GET", "/", None, self.headers({}, self.options["options"]))
        except http_connection.UnusableResponse:
            pass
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
        # A standby's `role` must not be that of the leader to which it redirects.
        final = range(600) if function == "role" else [*self.options["not_done"], *map(int, operation["results"])]
        needs_body = operation["result"] is not None and not operation["results"]
        response = self.follow(method, path, body, headers, final, needs_body)
        if str(response.status) in operation["results"]:
            return operation["results"][str(response.status)]
        if response.status in self.options["not_done"] or not 200 <= response.status < 300:
            raise self.status_error(function, response)
        return None if operation["result"] is None else _result(response, operation["result"])

    def follow(
        self,
        method: str,
        path: str,
        body: str | None,
        headers: dict[str, bytes],
        final: Container[int],
        needs_body: bool,
    ) -> http_connection.ServiceResponse:
        """Send a request, and follow redirects to this or another replica unless their status is in `final`."""
        host, port, deadline = self.host, self.options["port"], time.monotonic() + self.timeout
        stated_host = next((value.decode() for name, value in headers.items() if name.lower() == "host"), "")
        for _ in range(_MAX_REDIRECTS + 1):
            connection = self.connection_by_host.setdefault(host, http_connection.DeadlineConnection(host, port))
            try:
                connection.open(deadline)
            except OSError as error:
                raise NotDone(operation_errors.connect_failure(f"{type(error).__name__}: {error}")) from error
            response = connection.exchange(method, path, body, headers)
            if response.status in final or not 300 < response.status < 400 or "Location" not in response.headers:
                break
            try:
                target = urlsplit(urljoin(f"http://{host}:{port}{path}", response.headers["Location"]))
            except ValueError:
                break
            replicas = {f"{name}:{port}": name for name in [host, *os.environ.get("REPLICAS", "").split()]}
            host = {**replicas, stated_host: host}.get(target.netloc) or replicas.get(f"{target.netloc}:80", "")
            if not (
                host and target.scheme == "http" and _may_follow(method, path, response.status, target.path, needs_body)
            ):
                break
            path = quote(target._replace(scheme="", netloc="", fragment="").geturl(), punctuation, "latin-1")
        return response

    def status_error(self, function: str, response: http_connection.ServiceResponse) -> Exception:
        """Return the exception to raise for a response whose status indicates an error."""
        status, location = response.status, response.headers.get("Location")
        is_not_done = status in self.options["not_done"]
        quoted = ": " + (f"Location: {location} {_quote(response)}".strip() if location else _quote(response))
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


def _may_follow(method: str, path: str, status: int, target: str, needs_body: bool) -> bool:
    """Return whether the response from the target of a redirect is the response to the original request.

    That needs the same method. If the status alone can decide the outcome, it also needs the same last part of the path.
    Otherwise a redirect to a login page would pass for an acknowledgment.
    """
    is_same = Path(target).name == Path(urlsplit(path).path).name
    if method in ("GET", "HEAD"):
        return status in (301, 302, 303, 307, 308) and (is_same or needs_body)
    return status in (307, 308) and is_same


def _quote(response: http_connection.ServiceResponse) -> str:
    # The harness later redacts passwords and then shortens the message. The limit here is large, because a password
    # that is cut in half would not be redacted.
    return response.body[:2000].decode("utf-8", "replace")


def _result(response: http_connection.ServiceResponse, path: str) -> Any:
    try:
        return _select(json.loads(response.body), path.split("."))
    except (ValueError, LookupError) as error:
        problem = f"has no `{path}`" if isinstance(error, LookupError) else "is not JSON"
        raise http_connection.UnusableResponse(f"the response {problem}: {_quote(response) or 'it is empty'}") from None


def _select(result: Any, path: list[str]) -> Any:
    """Return the part of a response at a path, or raise `LookupError`.

    A number selects an element of an array. `*` stands for every element of an array, or every value of an object.
    """
    for position, part in enumerate(path):
        if part == "*" and isinstance(result, (list, dict, type(None))):
            rest = path[position + 1 :]
            selected = [
                _select(child, rest) for child in (result.values() if isinstance(result, dict) else result or ())
            ]
            return [value for values in selected for value in values] if "*" in rest else selected
        if isinstance(result, list) and re.fullmatch(r"-?[0-9]+", part):
            result = result[int(part)]
        elif part:
            result = (result if isinstance(result, dict) else {})[part]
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
