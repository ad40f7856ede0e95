"""A generic client for systems whose description defines the operations as HTTP requests, and its base class.

`options` is the result of `rashomon.harness.systems.http.description.HttpDescription.for_client`. This file imports only the
standard library and its neighbors.
"""

from __future__ import annotations

import binascii
import json
import re
import runpy
import time
import uuid
from contextlib import closing, suppress
from http.client import HTTPException
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from rashomon.checking.history import operation_errors, response_patterns
    from rashomon.harness.systems.executables import http_pages, http_requests, templates
    from rashomon.harness.systems.executables.http_connection import ServiceResponse, UnusableResponse
else:  # this Python may not have Rashomon installed
    import http_pages
    import http_requests
    import templates
    from http_connection import ServiceResponse, UnusableResponse
    from http_requests import operation_errors

    response_patterns = SimpleNamespace(
        **runpy.run_path(str(Path(__file__).parents[3] / "checking/history/response_patterns.py"))
    )

if TYPE_CHECKING:
    from rashomon.harness.systems.executables.http_templates import OperationTemplate, RequestTemplate

STEP = "http step"
"""The function of an operation that sends the request in its value. See `rashomon.harness.systems.http.steps`."""
LITERAL = "http literal"
"""The function of an operation that sends a recorded request as it is. Its body is encoded as Latin-1."""
LAST_RESPONSE = "http last response"
"""The function of an operation that sends nothing, and returns the response to the previous operation or None."""
RETURN_VALUES = ("read", "dequeue")
_OF_MISSING_KEY = (*range(200, 300), 404)
_VALUE_ARGUMENTS = ("value", "old", "new")
_RESULT_LISTS = ("acknowledged", "mismatch", "missing")
_GONE = (404, 410)
_ROLE_ARGUMENTS = {"key": "rashomon-role", "value": 4_710_000}
_LETTER_BY_SEPARATOR = {".": "x", "-": "y", "_": "z"}
_responsive_hosts: set[str] = set()
"""The replicas that have passed a health check."""


class DescribedOperations:
    """Performs the operations of a description, and interprets their responses. A subclass sends the requests."""

    performs_described_operations = True
    not_done = (http_requests.NotDone,)
    description_errors = (UnusableResponse,)
    options: dict[str, Any]
    request_id = ""
    _last_response: ServiceResponse | None = None
    _new_response: dict[str, Any] | None = None
    _delete_response: dict[str, Any] | None = None

    def _send(self, operation: OperationTemplate, values: dict[str, Any]) -> ServiceResponse:
        raise NotImplementedError

    def _quote(self, response: ServiceResponse) -> str:
        return http_requests.quote_body(response)

    def _operation(self, function: str) -> OperationTemplate:
        operation: OperationTemplate = self.options["operations"][function]
        return operation

    def take_remarks(self) -> dict[str, Any]:
        """Return what the harness should know besides the result: a response of a new form, or that of a delete."""
        remarks = {"new_response": self._new_response, "response": self._delete_response}
        self._new_response = self._delete_response = None
        return {name: response for name, response in remarks.items() if response}

    def _perform_role(self) -> Any:
        if not self._is_role_by_acceptance("role"):
            return self.perform("role", {})
        self.request_id = str(uuid.uuid4())
        return self.perform("role", _ROLE_ARGUMENTS)

    def _is_role_by_acceptance(self, function: str) -> bool:
        """Return whether an operation finds the leader by a request that only the leader acknowledges."""
        role = self.options["operations"].get("role") if function == "role" and self.options["learned"] else None
        return bool(role and role["acknowledged"] and role["result"] is None and not role["results"])

    def _generated_values(self) -> dict[str, Any]:
        return {"request_id": self.request_id, "unique": http_requests.unique_text(self.request_id)}

    def perform(self, function: str, arguments: dict[str, Any]) -> Any:
        """Send the request of an operation, and return its result."""
        last, self._last_response = self._last_response, None
        if "key" in arguments:
            arguments = {**arguments, "key": _spelled(arguments["key"], self.options["keys"])}
        key = str(arguments.get("key", ""))
        if function == LAST_RESPONSE:
            return last and _as_plain_data(last, key)
        operation = self._operation(function)
        if operation["takes_value"]:
            arguments = {**arguments, **arguments["value"]}
        if not operation["compares_null"] and arguments.get("old") is None:
            raise http_requests.NotDone("not sent, because the store cannot expect a missing key")
        operation = {**operation, "arguments": list(arguments)}
        values = {**self._generated_values(), **arguments}
        if self.options["learned"]:
            values["request_number"] = _as_number(self.request_id)
        values.update({name: self._encoded(arguments[name]) for name in _VALUE_ARGUMENTS if name in arguments})
        response = self._last_response = self._send_requests(operation, values, key)
        if self._is_role_by_acceptance(function):
            return _matches_any(operation["acknowledged"], response, key)
        if _matches_any(operation["mismatch"], response, key):
            return False
        self._check_refusal(function, response, key)
        result = self._interpret(function, operation, values, response)
        if function == "delete":
            found_nothing = response.status in _GONE or _is_missing(operation, response, key)
            self._delete_response = {**_as_plain_data(response, key), "found_nothing": found_nothing}
        return result

    def _send_requests(self, operation: OperationTemplate, values: dict[str, Any], key: str) -> ServiceResponse:
        """Send the request of an operation, and then its second one if the first has changed nothing."""
        for name in operation.get("in_statements", ()):
            if not templates.is_plain_word(templates.as_text(values.get(name))):
                raise http_requests.NotDone(f"not sent, because the {name} would change the statement")
        response = self._send(operation, values)
        if (then := operation.get("then")) and _matches_any(then["after"], response, key):
            second: OperationTemplate = then["request"]
            return self._send_requests({**second, "arguments": operation["arguments"]}, values, key)
        return response

    def _encoded(self, value: Any) -> Any:
        if self.options["values"] == "json" or value is None:
            return value
        return base64_of(_as_string(value)) if self.options["values"] == "base64" else _as_string(value)

    def _interpret(
        self, function: str, operation: OperationTemplate, values: dict[str, Any], response: ServiceResponse
    ) -> Any:
        """Return the result that a response stands for, or raise an exception."""
        key = str(values.get("key", ""))
        if _is_missing(operation, response, key):
            return None
        if meaning := self._meaning_of_new_form(function, response, key):
            return self._presume(function, meaning, response, key)
        self._check_success(function, response, key)
        return self._result_of_success(function, response, key)

    def _is_acknowledged(self, function: str, response: ServiceResponse, key: str) -> bool:
        is_listed = _matches_any(self._operation(function)["acknowledged"], response, key)
        if not (is_listed and function == "dequeue" and self.options["learned"]):
            return is_listed
        try:  # `init` lists only the status of a dequeue, because a value proves its success
            result = self._result_of_success(function, response, key)
        except UnusableResponse:
            return False
        return bool(response_patterns.may_be_value(result, key)) and " " not in templates.as_text(result)

    def _check_success(self, function: str, response: ServiceResponse, key: str) -> None:
        operation = self._operation(function)
        self._check_status(function, response)
        if operation["acknowledged"] and not self._is_acknowledged(function, response, key):
            raise _refusal(response, operation, self._quote(response))

    def _result_of_success(self, function: str, response: ServiceResponse, key: str) -> Any:
        operation = self._operation(function)
        if operation["result"] is None:
            return True if operation["mismatch"] else None
        return self._result(function, response, key)

    def _meaning_of_new_form(self, function: str, response: ServiceResponse, key: str) -> str | None:
        """Return the list in which a response seems to belong, if a learned description does not list its form."""
        if (meaning := self._meaning_of_status(function, response, key)) is None:
            return None
        body = parsed_body(response)
        operations = self.options["operations"]
        if not response_patterns.may_be_error_text(operations, response.stated_status, body, key):
            return meaning
        for name in _RESULT_LISTS:
            if any(response_patterns.contains_words_of(pattern, body, key) for pattern in operations[function][name]):
                return name
        return None

    def _meaning_of_status(self, function: str, response: ServiceResponse, key: str) -> str | None:
        operation = self._operation(function)
        lists_forms = self.options["learned"] and operation["acknowledged"] and function != "role"
        if not lists_forms or response.status in self.options["not_done"]:
            return None
        if 200 <= response.status < 300:
            return None if self._is_acknowledged(function, response, key) else "acknowledged"
        if response.status < 500 and any(pattern["status"] == response.status for pattern in operation["mismatch"]):
            return "mismatch"
        is_like_missing = any(pattern["status"] == response.status < 500 for pattern in operation["missing"])
        is_gone = response.status in _GONE and function in (*RETURN_VALUES, "delete")
        return "missing" if is_like_missing or is_gone else None

    def _presume(self, function: str, meaning: str, response: ServiceResponse, key: str) -> Any:
        """Return the result that the status of a response suggests, and tell the harness that its form is new."""
        operation = self._operation(function)
        result = meaning == "acknowledged" if operation["mismatch"] else None
        if meaning == "acknowledged" and operation["result"] is not None:
            with suppress(UnusableResponse):
                result = self._result(function, response, key)
            if function in RETURN_VALUES and not response_patterns.may_be_value(result, key):
                meaning = "missing"
        self._new_response = {**_as_plain_data(response, key), "read_as": meaning}
        return result

    def _check_refusal(self, function: str, response: ServiceResponse, key: str) -> None:
        """Raise an exception if a response is listed under `refused`. The status may still prove that nothing was done."""
        if function == "role" or response.status in self.options["not_done"]:
            return
        operation = self._operation(function)
        refused = self.options["refused"]
        if str(response.status) in operation["results"]:  # the status alone has another meaning for this operation
            refused = [pattern for pattern in refused if pattern["body"] or pattern["text"] or pattern["location"]]
        if _matches_any([*refused, *operation["refused"]], response, key):
            raise _refusal(response, operation, self._quote(response))

    def _result(self, function: str, response: ServiceResponse, key: str) -> Any:
        operation = self._operation(function)
        path, text = operation["result"], operation["result_text"]
        assert path is not None
        try:
            body = parsed_body(response) if text and not path else json.loads(response.body)
            body = body.strip() if text and isinstance(body, str) else body
            result = templates.select(body, [key if part == "{key}" else part for part in path.split(".")])
        except (ValueError, LookupError) as error:
            problem = f"has no `{path}`" if isinstance(error, LookupError) else "is not JSON"
            raise _unusable(response, operation, problem) from None
        if operation["result_base64"] and isinstance(result, str):
            try:
                result = binascii.a2b_base64(result).decode()
            except ValueError:
                raise _unusable(response, operation, "has a result that is not Base64") from None
        elif not text and (self.options["values"] == "json" or function == "role"):
            return result
        try:
            return from_string(result, text or "{value}", key)
        except ValueError:
            raise _unusable(response, operation, f"has a result that is not like `{text}`") from None

    def _check_status(self, function: str, response: ServiceResponse) -> None:
        """Raise an exception if the status of a response indicates an error."""
        status, location = response.status, response.headers.get("Location")
        is_not_done = status in self.options["not_done"]
        if 200 <= status < 300 and not is_not_done:
            return
        body = self._quote(response)
        quoted = ": " + (f"Location: {location} {body}".strip() if location else body)
        if function == "role" and not response.ending:
            raise RuntimeError(
                f"{operation_errors.unexpected_status(status, is_role=True)}, which is not in its `results`: add the status "
                f"there, as in `results: {{{status}: follower}}`, or fix the request{quoted}"
            )
        start = operation_errors.unexpected_status(response.stated_status, request=self._operation(function)["request"])
        raise (http_requests.NotDone if is_not_done else RuntimeError)(start + quoted)


class HttpOperations(DescribedOperations):
    def connect(self, host: str, timeout: float) -> None:
        self._timeout = timeout
        self._users: dict[str, http_requests.HttpUser] = {}
        self.sender = http_requests.UserRequests(self.options, host)
        try:
            self.sender.connection.open(time.monotonic() + timeout)
        except ConnectionRefusedError as error:
            raise ConnectionRefusedError(f"nothing listens at port {self.sender.connection.port}") from error

    def close(self) -> None:
        self.sender.close()

    def take_remarks(self) -> dict[str, Any]:
        """Return the tokens, the cookies and the response of a new form that have arrived since the last call."""
        secrets, self.sender.secrets = self.sender.secrets, set()
        return {**({"secrets": sorted(secrets)} if secrets else {}), **super().take_remarks()}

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
            return self._perform_role()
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
        self.sender.deadline = time.monotonic() + self._timeout
        if function == STEP:
            with closing(self.sender):  # an idle connection would block a server with one thread
                return self._send_step(self._generated_values(), **arguments["value"])
        if function == LITERAL:
            with closing(self.sender):
                return self._send_literal(**arguments["value"])
        return super().perform(function, arguments)

    def _send(self, operation: OperationTemplate, values: dict[str, Any]) -> ServiceResponse:
        user = self._users.setdefault(operation["user"], http_requests.HttpUser({}, {}))
        return self.sender.send_logged_in(operation, user, values)

    def _interpret(
        self, function: str, operation: OperationTemplate, values: dict[str, Any], response: ServiceResponse
    ) -> Any:
        """Like the base class, but with logins, fixed results, saved values and pages."""
        key = str(values.get("key", ""))
        user = self._users[operation["user"]]
        needs_login = response.status != 401 and self.sender.asks_for_login(operation, response)
        if not needs_login and _is_missing(operation, response, key):
            return None
        has_fixed_result = str(response.status) in operation["results"] and not needs_login
        if not has_fixed_result:
            if not needs_login and (meaning := self._meaning_of_new_form(function, response, key)):
                return self._presume(function, meaning, response, key)
            if 300 <= response.status < 500 and response.status not in (429, *operation["final"]):
                self.sender.distrust_login(operation["user"], user)  # a lost session must not look like a stall
            self._check_success(function, response, key)
        saved = self.sender.save(operation, user, response) if response.status < 400 else {}
        if operation["passes_on"] and saved:
            return {name: saved[name] for name in operation["passes_on"]}
        if has_fixed_result:
            return operation["results"][str(response.status)]
        if operation["next"] is not None:
            return self._read_pages(function, operation, user, values, response)
        return self._result_of_success(function, response, key)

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
            pages.add(response, self._result(function, response, values["key"]))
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
            self._check_refusal(function, response, values["key"])
        return pages.values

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
        state = http_requests.HttpUser(*map(dict, user))
        values = {**defaults, **values}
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
            result["body"] = parsed_body(response)
            try:
                result["saved"] = self.sender.save(request, state, response) if response.status < 400 else {}
            except UnusableResponse as error:
                advice = self.sender.redirect_advice(response)
                result["error"] = result["error"] or f"{error}{advice and '; '}{advice}"
        result["changes"] = [
            {key: value for key, value in new.items() if user[part].get(key) != value} for part, new in enumerate(state)
        ]
        return result


def _is_missing(operation: OperationTemplate, response: ServiceResponse, key: str) -> bool:
    # An error has no result either, so a pattern must name any other status.
    missing = [pattern for pattern in operation["missing"] if pattern["status"] or response.status in _OF_MISSING_KEY]
    return _matches_any(missing, response, key)


def _refusal(response: ServiceResponse, operation: OperationTemplate, quoted: str) -> RuntimeError:
    start = operation_errors.unexpected_status(response.stated_status, request=operation["request"])
    return RuntimeError(f"{start}: {operation_errors.LISTED_REFUSAL} {quoted}")


def _unusable(response: ServiceResponse, operation: OperationTemplate, problem: str) -> UnusableResponse:
    start = operation_errors.unexpected_status(response.stated_status, request=operation["request"])
    body = http_requests.quote_body(response) or "it is empty"
    return UnusableResponse(f"{start}: the response {problem}: {body}")


def parsed_body(response: ServiceResponse) -> Any:
    try:
        return json.loads(response.body)
    except ValueError:
        return response.body.decode("utf-8", "replace")


def _as_plain_data(response: ServiceResponse, key: str) -> dict[str, Any]:
    location = response.headers.get("Location", "")
    return {"key": key, "status": response.stated_status, "body": parsed_body(response), "location": location}


def _spelled(key: str, style: str) -> str | int:
    """Return a key in the style that the description's `keys` names."""
    if style == "alphanumeric":
        return re.sub(r"[^A-Za-z0-9]", lambda match: _LETTER_BY_SEPARATOR.get(match[0], f"q{ord(match[0])}q"), key)
    if style == "numbers":
        return _as_number(key)
    return base64_of(key) if style == "base64" else key


def _as_number(text: str) -> int:
    """Return a hash that a 64-bit float represents exactly."""
    return uuid.uuid5(uuid.NAMESPACE_OID, text).int % 2**52


def base64_of(text: str) -> str:
    return binascii.b2a_base64(text.encode(), newline=False).decode()


def _as_string(value: Any) -> Any:
    """Return a value as a string from which `from_string` restores it. Null, which stands for no value, stays null."""
    if isinstance(value, str):
        try:
            json.loads(value)
        except ValueError:
            return value
    return json.dumps(value)


def from_string(result: Any, text: str, key: str) -> Any:
    """Return the value that a string embeds like `text`, or the values of a list. Raises `ValueError` for another string."""
    if isinstance(result, list):
        return [from_string(element, text, key) for element in result]
    if not isinstance(result, str):
        return result
    before, _, after = (part.replace("{key}", key) for part in text.partition("{value}"))
    if not (result.startswith(before) and result[len(before) :].endswith(after)):
        raise ValueError(result)
    value = result[len(before) : len(result) - len(after)]
    with suppress(ValueError):
        return json.loads(value)
    return value


def _matches_any(patterns: list[dict[str, Any]], response: ServiceResponse, key: str) -> bool:
    if not patterns:
        return False
    body = parsed_body(response)
    location = response.headers.get("Location", "")
    return any(response_patterns.matches(pattern, response.stated_status, body, location, key) for pattern in patterns)
