"""A generic client for systems whose description defines the operations as HTTP requests.

`options` is the result of `rashomon.harness.systems.http.description.HttpDescription.for_client`. This file imports only the
standard library and its neighbors.
"""

from __future__ import annotations

import json
import time
from contextlib import closing
from http.client import HTTPException
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from rashomon.harness.history import operation_errors
    from rashomon.harness.systems.executables import http_pages, http_requests, templates
    from rashomon.harness.systems.executables.http_connection import ServiceResponse, UnusableResponse
else:  # this Python may not have Rashomon installed
    import http_pages
    import http_requests
    import templates
    from http_connection import ServiceResponse, UnusableResponse
    from http_requests import operation_errors

if TYPE_CHECKING:
    from rashomon.harness.systems.executables.http_templates import OperationTemplate, RequestTemplate

STEP = "http step"
"""The function of an operation that sends the request in its value. See `rashomon.harness.systems.http.steps`."""
LITERAL = "http literal"
"""The function of an operation that sends a recorded request as it is. Its body is encoded as Latin-1."""
_responsive_hosts: set[str] = set()
"""The replicas that have passed a health check."""


class HttpOperations:
    not_done = (http_requests.NotDone,)
    description_errors = (UnusableResponse,)
    options: dict[str, Any]
    request_id = ""

    def connect(self, host: str, timeout: float) -> None:
        self._timeout = timeout
        self._users: dict[str, http_requests.HttpUser] = {}
        self.sender = http_requests.UserRequests(self.options, host)
        try:
            self.sender.connection.open(time.monotonic() + timeout)
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(f"nothing listens at port {self.options['port']}") from error

    def close(self) -> None:
        self.sender.close()

    def take_secrets(self) -> list[str]:
        """Return the tokens and cookies that have arrived since the last call."""
        secrets, self.sender.secrets = self.sender.secrets, set()
        return sorted(secrets)

    def role(self) -> Any:
        """Return the replica's role if the description has a `role` operation.

        Otherwise send `GET /` as a health check, accept any response, and return None.
        """
        host = self.sender.connection.host
        try:
            role = self._request_role()
        except (ConnectionError, HTTPException) as error:
            if self.options["tls"] or host in _responsive_hosts or isinstance(error, ConnectionRefusedError):
                raise
            raise ConnectionError(f"{error}; if the port serves HTTPS, add `tls: true`") from error
        _responsive_hosts.add(host)
        return role

    def _request_role(self) -> Any:
        if "role" in self.options["operations"]:
            return self.perform("role", {})
        try:
            self.sender.connection.open(time.monotonic() + self._timeout)
            self.sender.connection.exchange("GET", "/", None, self.sender.headers({}, self.options["options"]))
        except UnusableResponse:
            pass
        except HTTPException as error:
            raise ConnectionError(
                "GET / got no response: make the server respond to it with any status, or describe a `role` operation"
            ) from error
        return None

    def perform(self, function: str, arguments: dict[str, Any]) -> Any:
        """Send the request of an operation, and return its result."""
        self.sender.deadline = time.monotonic() + self._timeout
        values = {"request_id": self.request_id, "unique": http_requests.unique_text(self.request_id)}
        if function == STEP:
            with closing(self.sender):  # an idle connection would block a server with one thread
                return self._send_step(values, **arguments["value"])
        if function == LITERAL:
            with closing(self.sender):
                return self._send_literal(**arguments["value"])
        operation: OperationTemplate = self.options["operations"][function]
        if operation["takes_value"]:
            arguments = {**arguments, **arguments["value"]}
        operation = {**operation, "arguments": list(arguments)}
        user = self._users.setdefault(operation["user"], http_requests.HttpUser({}, {}))
        values.update(arguments)
        response = self.sender.send_logged_in(operation, user, values)
        is_refused = response.status != 401 and self.sender.asks_for_login(operation, response)
        has_fixed_result = str(response.status) in operation["results"] and not is_refused
        if not has_fixed_result:
            if 300 <= response.status < 500 and response.status not in (429, *operation["final"]):
                self.sender.distrust_login(operation["user"], user)  # a lost session must not look like a stall
            self._check_status(function, response)
        saved = self.sender.save(operation, user, response) if response.status < 400 else {}
        if operation["passes_on"] and saved:
            return {name: saved[name] for name in operation["passes_on"]}
        if has_fixed_result:
            return operation["results"][str(response.status)]
        if operation["next"] is not None:
            return self._read_pages(function, operation, user, values, response)
        return None if operation["result"] is None else _result(response, operation)

    def _read_pages(
        self,
        function: str,
        operation: OperationTemplate,
        user: http_requests.HttpUser,
        values: dict[str, Any],
        response: ServiceResponse,
    ) -> list[Any]:
        """Return the results of all pages, of which `response` is the first."""
        pages = http_pages.ListPages(operation, self.sender.path_of(operation, user, values))
        while not pages.is_past_end(response):
            self._check_status(function, response)
            pages.add(response, _result(response, operation))
            if not pages.path:
                break
            began = time.monotonic()
            try:
                response = self.sender.send_logged_in(operation, user, values, pages.path)
            except (OSError, http_requests.NotDone):
                if began < self.sender.deadline - self._timeout / 2 or time.monotonic() < self.sender.deadline:
                    raise  # this page failed or was slow, whereas otherwise the earlier pages used up the time
                raise UnusableResponse(
                    f"the pages had not ended after {pages.count:,} of them and {self._timeout:g} s: check `next`, ask for "
                    "larger pages, or raise `clients.timeout_seconds`"
                ) from None
        return pages.values

    def _check_status(self, function: str, response: ServiceResponse) -> None:
        """Raise an exception if the status of a response indicates an error."""
        status, location = response.status, response.headers.get("Location")
        is_not_done = status in self.options["not_done"]
        if 200 <= status < 300 and not is_not_done:
            return
        body = http_requests.quote_body(response)
        quoted = ": " + (f"Location: {location} {body}".strip() if location else body)
        if function == "role":
            raise RuntimeError(
                f"{operation_errors.unexpected_status(status, is_role=True)}, which is not in its `results`: add the status "
                f"there, as in `results: {{{status}: follower}}`, or fix the request{quoted}"
            )
        start = operation_errors.unexpected_status(status, request=self.options["operations"][function]["request"])
        raise (http_requests.NotDone if is_not_done else RuntimeError)(start + quoted)

    def _send_literal(self, method: str, path: str, headers: dict[str, str], body: str) -> dict[str, Any]:
        """Send a request. The common headers of the description replace the recorded ones."""
        sent = {name: text.encode("latin-1", "replace") for name, text in headers.items()}
        sent.update({name.lower(): text for name, text in self.sender.headers({}, self.options["options"]).items()})
        self.sender.connection.open(self.sender.deadline)
        response = self.sender.connection.exchange(method, path, body.encode("latin-1") or None, sent)
        return {
            "status": response.status,
            "headers": [(name.lower(), text) for name, text in response.headers.items()],
            "text": response.body.decode("utf-8", "replace"),
        }

    def _send_step(
        self,
        defaults: dict[str, Any],
        request: RequestTemplate | None,
        name: str,
        user: list[Any],
        values: dict[str, Any],
    ) -> dict[str, Any]:
        """Send a request as the user `name`, or only log in. Returns the response, and what has changed for the user."""
        state, values = http_requests.HttpUser(*map(dict, user)), {**defaults, **values}
        result: dict[str, Any] = {"status": None, "body": None, "saved": {}, "error": ""}
        if request is None:
            self.sender.log_in(name, state, values)
        else:
            response = self.sender.send_logged_in(request, state, values)
            result["status"] = response.status
            result["location"] = response.headers.get("Location", "")
            path = self.sender.path_of(request, state, values)
            result["request"] = f"{request['method']} {path}"
            result["asks_for_login"] = self.sender.asks_for_login(request, response)
            result["error"] = self.sender.failure_of(request, path, response)
            try:
                result["body"] = json.loads(response.body)
            except ValueError:
                result["body"] = response.body.decode("utf-8", "replace")
            try:
                result["saved"] = self.sender.save(request, state, response) if response.status < 400 else {}
            except UnusableResponse as error:
                advice = self.sender.redirect_advice(response)
                result["error"] = result["error"] or f"{error}{advice and '; '}{advice}"
        result["changes"] = [
            {key: value for key, value in new.items() if user[part].get(key) != value} for part, new in enumerate(state)
        ]
        return result


def _result(response: ServiceResponse, operation: OperationTemplate) -> Any:
    path = operation["result"]
    assert path is not None
    try:
        return templates.select(json.loads(response.body), path.split("."))
    except (ValueError, LookupError) as error:
        problem = f"has no `{path}`" if isinstance(error, LookupError) else "is not JSON"
        start = operation_errors.unexpected_status(response.status, request=operation["request"])
        body = http_requests.quote_body(response) or "it is empty"
        raise UnusableResponse(f"{start}: the response {problem}: {body}") from None
