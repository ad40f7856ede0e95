"""A generic client for systems whose description defines the operations as HTTP requests.

`options` holds the `http` section of the description (`rashomon.harness.systems.http_description.HttpDescription`), with the
system's options added under the key `options`. This file imports only the standard library.
"""

from __future__ import annotations

import json
import os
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
    from rashomon.harness.systems.executables import http_connection, templates
else:  # this Python may not have Rashomon installed
    operation_errors, http_connection, templates = (
        SimpleNamespace(**runpy.run_path(str(Path(__file__).resolve().parent / file)))
        for file in ("../../history/operation_errors.py", "http_connection.py", "templates.py")
    )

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
            return self.perform("role", {})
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

    def perform(self, function: str, arguments: dict[str, Any]) -> Any:
        """Send the request of an operation, and return its result."""
        operation = self.options["operations"][function]
        values = {"request_id": self.request_id, **self.options["options"], **arguments}
        method, _, path = operation["request"].partition(" ")
        path = templates.fill_path(path, values, self.options["options"].keys() - arguments.keys())
        body = None if operation["body"] is None else json.dumps(templates.fill_body(operation["body"], values))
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
        stated = {**self.options["headers"], **operation_headers}
        if "content-type" not in map(str.lower, stated):
            stated["Content-Type"] = "application/json"
        return {name: templates.fill_text(text, values).encode() for name, text in stated.items()}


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
        return templates.select(json.loads(response.body), path.split("."))
    except (ValueError, LookupError) as error:
        problem = f"has no `{path}`" if isinstance(error, LookupError) else "is not JSON"
        raise http_connection.UnusableResponse(f"the response {problem}: {_quote(response) or 'it is empty'}") from None
