"""The schema of the `http` section of a system description. `executables/http_operations.py` sends its requests."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Literal
from urllib.parse import unquote

from pydantic import BaseModel, ConfigDict, Field, field_validator, model_validator

from rashomon.harness.history.functions import DELETE
from rashomon.harness.systems.executables.http_pages import MAX_PAGES
from rashomon.harness.systems.executables.http_templates import OperationTemplate, RequestTemplate
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http.flow_verdicts import RefusedResponse
from rashomon.harness.systems.http.flows import CommandStep, Flow
from rashomon.harness.systems.http.recording import RecordingSettings
from rashomon.harness.systems.http.request import Headers, HttpRequest, media_type_of, stated_type
from rashomon.harness.systems.redact import is_secret_name
from rashomon.harness.workloads import workloads_with_operation
from rashomon.harness.workloads.workload import OperationNeeds
from rashomon.harness.yaml_document import validation_error

HTTP_ARGUMENTS = ("key", "value", "old", "new", "request_id")
_GENERATED = ("request_id", "unique")
"""The placeholders that have a value in every request."""
_CREDENTIAL_HEADER = re.compile(r"auth(?!or(?!iz))|cookie|token|api-?key|[cx]srf|session", re.IGNORECASE)


class NextPage(BaseModel):
    """How to find the next page of a list. `executables/http_pages.py` follows it."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    link: str = ""
    header: str = ""
    cursor: str = ""
    parameter: str = ""
    page: str = ""

    @model_validator(mode="before")
    @classmethod
    def _is_mapping(cls, value: Any) -> Any:
        return value if isinstance(value, dict) else {}  # the message of `_has_one_way` lists the choices

    @model_validator(mode="after")
    def _has_one_way(self) -> NextPage:
        keys = self.model_dump(exclude_defaults=True).keys()
        if keys not in ({"link"}, {"header"}, {"page"}, {"cursor", "parameter"}, {"header", "parameter"}):
            raise validation_error(
                "write `next` as {link: PATH}, {header: Link}, {cursor: PATH, parameter: NAME} or {page: NAME}"
            )
        return self


class HttpOperation(HttpRequest):
    """Describes how to send one operation as an HTTP request.

    The placeholders `{key}` and `{value}`, or `{key}`, `{old}` and `{new}` for `cas`, are replaced by the arguments of
    the operation.

    ```yaml
    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
    read: {request: "GET /kv/{key}", result: value, results: {404: null}}
    ```
    """

    result: str | None = Field(
        default=None,
        description="The location of the operation's result in the JSON response, as a dotted path such as `data.value`. "
        "A number selects an element of an array, and `*` every element, so `orders.*.item` is the array of the orders' items. "
        'An empty string (`""`) selects the whole response, and `{key}` a field that is named after the key. '
        "By default, the operation has no result. Operations that "
        "return a value, such as `read` and `cas`, need `result` or `results`.",
    )
    results: dict[int, Any] = Field(
        default={},
        description="Maps HTTP status codes to fixed results. With `{404: null}`, a missing key reads as null. With "
        "`{200: true, 412: false}`, the status says whether a `cas` succeeded. A response with a listed status counts as "
        "a successful operation, and its body is ignored.",
    )
    result_text: str = Field(
        default="",
        pattern=r"^$|\{value\}",
        description='The string in which the result is embedded, such as `"v{value}"` or `"{key} = {value}"`. With '
        '`result: ""`, the response may then be plain text.',
    )
    missing: list[RefusedResponse] = Field(
        default=[],
        description="The [responses](#responses) which say that the key does not exist, such as "
        "`[{body: {error: not found}}]`. The result is then null. An entry without `status` matches only 2xx "
        "and 404.",
    )
    acknowledged: list[RefusedResponse] = Field(
        default=[],
        description="The [responses](#responses) that report success, such as `[{body: {ok: true}}]`. After any other "
        "response that is not in `missing` or `results`, the outcome is unknown. By default, a status below 300 is enough.",
    )
    mismatch: list[RefusedResponse] = Field(
        default=[],
        description="The [responses](#responses) which say that a `cas` has found another value, such as "
        "`[{body: {error: mismatch}}]`. The result is then false. Without `result`, that of a successful response is true.",
    )
    compares_null: bool = Field(
        default=True,
        description="Whether a `cas` can expect a missing key, with null as `{old}`. If false, such a `cas` is not sent, "
        "and is recorded as failed.",
    )
    next: NextPage | None = Field(
        default=None,
        description="Follows the pages of a list. `{link: links.next}` takes a URL from the response, and `{header: Link}` "
        "from a header. `{cursor: meta.next, parameter: after}` sets a query parameter, also with `header` instead of "
        "`cursor`. `{page: page}` counts up the parameter in `GET /orders?page=1` until a page is empty. Up to "
        f"{MAX_PAGES:,} pages are read, all within `clients.timeout_seconds`.",
    )

    @model_validator(mode="after")
    def _is_complete(self) -> HttpOperation:
        if self.next is not None and self.result is None:
            raise validation_error("`next` needs `result`, which selects the array of each page", "next")
        if self.result_text and self.result is None:
            raise validation_error('`result_text` needs `result`, which may be `""`', "result_text")
        if not self.compares_null and "old" not in self.placeholders | placeholders_in(self.body):
            raise validation_error("`compares_null` is only for a request with {old}: remove it", "compares_null")
        page = self.next.page if self.next else ""
        if page and not re.search(rf"[?&]{re.escape(page)}=[0-9]+(&|$)", unquote(self.request)):
            raise validation_error(f"add the number of the first page to `request`, as in `?{page}=1`", "request")
        return self

    @property
    def placeholders(self) -> set[str]:
        # `HttpDescription` decides whether arguments within longer strings of the body are filled in.
        return self.certain_placeholders | self._placeholders_in_files

    @property
    def _arguments_outside_strings(self) -> set[str]:
        in_headers = placeholders_in(self.headers) & {"old"}  # as in `If-Match`
        return self._sent_arguments | self._placeholders_in_files | in_headers

    def sends_outside_strings(self, needs: OperationNeeds) -> bool:
        """Return whether the request sends all needed arguments, even without those within longer strings of the body."""
        return self._arguments_outside_strings.issuperset(needs.arguments)

    def unmet_need(self, needs: OperationNeeds) -> str | None:
        """Return what this request lacks for an operation with these needs, or None."""
        for argument in needs.arguments:
            if argument not in self._arguments_outside_strings | placeholders_in(self.body):
                return f"{{{argument}}}: add it to `request` or `body`"
        if needs.has_result and self.result is None and not (self.results or self.mismatch):
            return '`result`: give its path in the response, or `result: ""` for the whole response'
        return None

    @field_validator("results", mode="before")
    @classmethod
    def _has_statuses(cls, results: Any) -> Any:
        """Convert status codes written as strings, such as `"404"`, to integers, and validate them."""
        if not isinstance(results, dict):
            return results
        statuses = {int(key) if str(key).isdecimal() else key: value for key, value in results.items()}
        if wrong := [key for key in statuses if key not in range(100, 600)]:
            raise validation_error(
                f"{wrong[0]!r} is not an HTTP status code: use a number, as in `results: {{404: null}}`", wrong[0]
            )
        if len(statuses) < len(results):
            raise validation_error("a status code is listed twice: remove the duplicate")
        return statuses


class HttpDescription(BaseModel):
    """Describes the operations of a system with an HTTP API, so that no client class is needed.

    The outcome of an operation is unknown if its request was sent but gets no response. It is also unknown if the
    status is 300 or higher and is listed in neither `results` nor `not_done`. If the client cannot connect, the
    operation is recorded as failed.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    port: int | list[int] = Field(
        description="The TCP port on which every replica serves HTTP, or a list with the ports of `n1`, `n2`, and so on."
    )
    tls: bool = Field(
        default=False,
        description="Whether the port serves HTTPS. Certificates are not verified, so they can be self-signed. A `Host` in "
        "`headers` is also the server name of the handshake.",
    )
    operations: dict[str, HttpOperation] = Field(
        default={},
        description="Maps the name of each supported operation, such as `read`, `write` or `cas`, to its HTTP request. The "
        "optional operation `role` returns the replica's role (see `leader_role`) and also serves as the health check. Its "
        "`results` must list every status of 300 or higher that a healthy replica can return. Without `role`, the health "
        "check is `GET /`, and any status is accepted.",
    )
    login: list[HttpRequest] = Field(
        default=[],
        description="The requests that log a user in. They run before the user's first request, and again after the status "
        "401 or a redirect to the login page. A request that got 401 is then sent again. Operations "
        "send cookies only if there is a `login`.",
    )
    flows: dict[str, Flow] = Field(
        default={}, description="Groups of requests that are searched for races, by name. See [`flows`](#flows)."
    )
    recording: RecordingSettings | None = Field(
        default=None,
        description="HAR files whose requests are searched for races, such as `[ann.har, bob.har]`. See "
        "[`recording`](#recording).",
    )
    refused: list[RefusedResponse] = Field(
        default=[],
        description="The [responses](#responses) with which the system refuses a request, such as "
        "`[{body: {ok: false}}, {location: /error}]`. The outcome of a refused operation is unknown, because a leader that "
        "steps down may refuse a write that still takes effect. A refused action of a flow must have no effect.",
    )
    values: Literal["json", "strings"] = Field(
        default="json",
        description='With `strings`, operations send the value 5 as `"5"`, and the result `"5"` counts as 5. Use it for a '
        "store that accepts or returns only strings.",
    )
    not_done: list[int] = Field(
        default=[],
        description="HTTP status codes which guarantee that the operation had no effect, such as `[409]`. The operation is "
        "then recorded as failed instead of having an unknown outcome.",
    )
    headers: Headers = Field(
        default={},
        description='HTTP headers of every request, for example for authentication: `{Authorization: "Bearer $API_TOKEN"}`. '
        "A header is left out until its values have been saved.",
    )

    @field_validator("port", mode="before")
    @classmethod
    def _has_ports(cls, port: Any) -> Any:
        ports = port if isinstance(port, list) and port else [port]
        if not all(type(number) is int and 0 < number < 2**16 for number in ports):
            raise validation_error("write a number from 1 to 65535, or one for each replica, as in [8001, 8002, 8003]")
        return port

    @property
    def first_port(self) -> int:
        return self.port[0] if isinstance(self.port, list) else self.port

    def requests(self) -> Iterator[HttpRequest]:
        """Yield every request of the description."""
        yield from self.login
        yield from self.operations.values()
        yield from (step for flow in self.flows.values() for _, step in flow.steps() if isinstance(step, HttpRequest))

    @property
    def file_paths(self) -> list[str]:
        """The files that requests upload, relative to the description."""
        return sorted({path for request in self.requests() for path in request.file_paths})

    @property
    def flow_names(self) -> list[str]:
        """The names of the written flows, and then that of the recording."""
        return [*self.flows, self.recording.name] if self.recording else list(self.flows)

    @property
    def users_with_login(self) -> list[str]:
        return list(dict.fromkeys(step.user for step in self.login))

    @cached_property
    def saved_names(self) -> set[str]:
        commands = (command for flow in self.flows.values() for command in flow.commands)
        return _saved_by(self.requests()).union(*(command.save for command in commands))

    @cached_property
    def credential_names(self) -> set[str]:
        """The saved values that belong to one user."""
        return _saved_by(self.login) | (self.saved_names & placeholders_in(self.headers))

    @cached_property
    def secret_names(self) -> set[str]:
        """The saved values that must not reach a stored file."""
        requests = list(self.requests())
        headers = [text for step in requests for name, text in step.headers.items() if _CREDENTIAL_HEADER.search(name)]
        cookies = {name for step in requests for name, source in step.save.items() if source.cookie}
        named = {name for name in self.saved_names if is_secret_name(name) or _CREDENTIAL_HEADER.search(name)}
        return self.credential_names | cookies | named | (self.saved_names & placeholders_in(headers))

    def uses_request_id(self, request: HttpRequest) -> bool:
        return "request_id" in request.placeholders | placeholders_in(self.headers)

    def for_client(self) -> dict[str, Any]:
        """Return the options of `executables/http_operations.py`, except for those of the system."""
        login = [{**self.request_for_client(step), "is_login": True} for step in self.login]
        return {
            **self.model_dump(include={"port", "tls", "headers", "not_done", "refused", "values"}),
            "login": {user: [step for step in login if step["user"] == user] for user in self.users_with_login},
            "operations": {name: self._operation_for_client(name) for name in self.operations},
            "secret_names": sorted(self.secret_names),
        }

    def request_for_client(self, request: HttpRequest) -> RequestTemplate:
        """Return a request as `executables/http_requests.py` takes it."""
        headers = request.headers
        if not stated_type(headers) and (default_type := self._default_type(request)):
            name = next((name for name in self.headers if name.lower() == "content-type"), "Content-Type")
            headers = {**headers, name: default_type}
        media_type = stated_type(headers) or stated_type(self.headers)
        as_json = request.model_dump(mode="json", include={"body", "form"})
        return {
            "request": request.request,
            "body": as_json["body"],
            "form": as_json["form"],
            "files": request.uploads,
            "body_file": request.body_file,
            "is_multipart": media_type.startswith("multipart/") and (request.form is not None or bool(request.files)),
            "is_text": isinstance(request.body, str) and not media_type.endswith(("/json", "+json")),
            "user": request.user,
            "method": request.method,
            "path": request.path,
            "headers": headers,
            "save": {name: source.model_dump(exclude_none=True) for name, source in request.save.items()},
            "needs": sorted(self.saved_names & (request.placeholders | placeholders_in(request.body))),
            "in_strings": None,
            "arguments": [],
            "final": self.not_done,
            "needs_body": True,
            "is_login": False,
            "is_operation": False,
            "logs_in_first": True,
            "sends_cookies": True,
        }

    def _default_type(self, request: HttpRequest) -> str:
        """Return the `Content-Type` for a request that states none, or "" to leave that to the common headers."""
        common = stated_type(self.headers)
        if request.files or (request.form is not None and common == "multipart/form-data"):
            return "multipart/form-data"
        if request.form is not None:
            return "application/x-www-form-urlencoded"
        if request.body_file:
            return media_type_of(request.body_file)
        return "" if common or request.body is None else "application/json"

    def _operation_for_client(self, name: str) -> OperationTemplate:
        operation = self.operations[name]
        # `role` is also the health check, and a standby must not report the role of the leader to which it redirects.
        is_role = name == "role"
        saved = _saved_by([*self.login, *self.operations.values()])  # what flows save is ordinary text here
        request = self.request_for_client(operation)
        embedded = self._embedded_arguments(name)
        # Otherwise a read could not return the value that was written with its type.
        may_be_text = self.values == "strings" or bool(embedded)
        return {
            **request,
            "result": operation.result,
            "result_text": operation.result_text,
            "missing": [pattern.model_dump() for pattern in operation.missing],
            "acknowledged": [pattern.model_dump() for pattern in operation.acknowledged],
            "mismatch": [pattern.model_dump() for pattern in operation.mismatch],
            "compares_null": operation.compares_null,
            "results": operation.model_dump(mode="json", include={"results"})["results"],
            "passes_on": sorted({used for other in self.operations for used in self._taken_from(other).get(name, ())}),
            "takes_value": bool(self._taken_from(name)),
            "next": operation.next.model_dump(exclude_defaults=True) if operation.next else None,
            "needs": sorted(saved & (operation.placeholders | placeholders_in(operation.body))),
            "in_strings": sorted((saved & placeholders_in(operation.body)) | embedded),
            "final": [*self.not_done, *operation.results, *(range(300, 309) if is_role else ())],
            "needs_body": operation.result is not None and not operation.results,
            "is_operation": True,
            "is_text": request["is_text"] and may_be_text,
            "logs_in_first": not is_role,
            "sends_cookies": bool(self.login),
        }

    def _embedded_arguments(self, name: str) -> set[str]:
        """Return the arguments that are filled in within longer strings of an operation's body.

        If the request is complete without them, such text is sent as it is, because it may be a query's own syntax.
        """
        operation = self.operations[name]
        needs = _needs_of(name, self.operations)
        if not needs or any(map(operation.sends_outside_strings, needs)):
            return set()
        return placeholders_in(operation.body).intersection(HTTP_ARGUMENTS).difference(_GENERATED)

    def _taken_from(self, name: str) -> dict[str, set[str]]:
        """Return the saved values that an operation gets through the history, by the operation that saves them."""
        earlier = {needs.follows for needs in _needs_of(name, self.operations)} & self.operations.keys()
        operation = self.operations[name]
        used = (operation.placeholders | placeholders_in(operation.body)) - self.secret_names
        return {function: used.intersection(self.operations[function].save) for function in earlier}

    def check(self, options: Collection[str]) -> None:
        """Reject requests that use an unknown placeholder, or lack what their workload needs. `options` names the system's."""
        if not self.recording and not any(request not in self.login for request in self.requests()):
            raise validation_error("`http` has no requests to test: add `operations`, `flows` or `recording`", "http")
        if wrong := sorted(placeholders_in(self.headers) - {*options, *_GENERATED, *self.saved_names}):
            sentence = (
                f"{{{wrong[0]}}} is not an option, and nothing saves it: add a `save` to `login`, or move the header to an "
                "operation"
            )
            raise validation_error(sentence, "http", "headers")
        for number, step in enumerate(self.login):
            earlier = _saved_by(other for other in self.login[:number] if other.user == step.user)
            _check_names(step, options, sorted(earlier), ("login", number), HTTP_ARGUMENTS)
        for name, operation in self.operations.items():
            place = ("operations", name)
            if operation.user and operation.user not in self.users_with_login:
                raise validation_error(
                    f"`login` has no step with `as: {operation.user}`: add one", "http", *place, "as"
                )
            saved = _saved_by(step for step in (*self.login, *self.operations.values()) if step.user == operation.user)
            _check_names(operation, options, [*HTTP_ARGUMENTS, *sorted(saved)], place, HTTP_ARGUMENTS)
            if name != DELETE and (problem := self._problem_of_needs(name)):
                raise validation_error(problem, "http", *place)
            for function in (function for function, names in self._taken_from(name).items() if not names):
                sentence = (
                    f"{name!r} must use an ID that {function!r} saves, under a name that does not suggest a secret"
                )
                raise validation_error(f"{sentence}, as in `save: {{order: id}}`", "http", *place)
        for name, flow in self.flows.items():
            self._check_flow(name, flow, options)

    @property
    def problem_of_delete(self) -> str | None:
        """Why the request of `delete` cannot delete one key, or None. That is an error only in a run that sends deletes."""
        return self._problem_of_needs(DELETE) if DELETE in self.operations else None

    def _problem_of_needs(self, name: str) -> str | None:
        unmet = [self.operations[name].unmet_need(needs) for needs in _needs_of(name, self.operations)]
        return f"{name!r} has no {unmet[0]}" if unmet and all(unmet) else None

    def _check_flow(self, name: str, flow: Flow, options: Collection[str]) -> None:
        """Reject a step that uses a value that neither `login` nor an earlier step saves."""
        saved: set[str] = set()
        taken = self.credential_names.union(*(step.save for step in flow.setup))
        for place, step in flow.steps():
            if place.section == "actions":
                _check_action(step, taken, flow.saved_by_actions - taken, ("flows", name, *place))
            if isinstance(step, HttpRequest):
                from_login = _saved_by(other for other in self.login if other.user == step.user)
                _check_names(step, options, sorted(saved | from_login), ("flows", name, *place))
            else:
                _check_saving(step.save, options, ("flows", name, *place))
            saved.update(step.save)


def _saved_by(requests: Iterable[HttpRequest]) -> set[str]:
    return {name for request in requests for name in request.save}


def _check_action(
    action: HttpRequest | CommandStep, taken: set[str], of_actions: set[str], place: Sequence[str | int]
) -> None:
    """Reject an action that would make the values of other requests depend on the schedule."""
    for name in sorted(taken.intersection(action.save)):
        sentence = f"{{{name}}} belongs to `setup`, `login` or `headers`: save the action's value under another name"
        raise validation_error(sentence, "http", *place, "save")
    for name in sorted(action.placeholders & of_actions):
        sentence = f"only observers can use {{{name}}}, because actions run in any order: save it in `setup` instead"
        raise validation_error(sentence, "http", *place)


def _check_names(
    request: HttpRequest,
    options: Collection[str],
    available: Iterable[str],
    place: Sequence[str | int],
    reserved: Collection[str] = (),
) -> None:
    """Reject a request that saves under a name that is taken, or uses a placeholder that has no value."""
    _check_saving(request.save, options, place, reserved)
    known = list(dict.fromkeys([*available, *_GENERATED, *options]))
    for name in sorted(request.placeholders.difference(known)):
        # Within a longer string, braces may be ordinary text, as in GraphQL. They are rejected only as a likely typo.
        if name in request.certain_placeholders or difflib.get_close_matches(name, known, cutoff=0.8):
            choices = ", ".join(f"{{{placeholder}}}" for placeholder in known)
            sentence = f"unknown placeholder {{{name}}}: use one of {choices}, or `save` it in an earlier request"
            raise validation_error(sentence, "http", *place)


def _check_saving(
    names: Iterable[str], options: Collection[str], place: Sequence[str | int], reserved: Collection[str] = ()
) -> None:
    for name in names:
        if name in (*options, *_GENERATED, *reserved):
            kind = "an option" if name in options else "a built-in placeholder"
            raise validation_error(f"{name!r} is {kind}: save the value under another name", "http", *place, "save")


def _needs_of(function: str, described: Collection[str]) -> list[OperationNeeds]:
    """Return what each built-in workload needs of an operation. A name that a description shares with a workload, without any
    of the workload's other operations, probably belongs to a user's workload.
    """
    declared = [workload.operation_needs for workload in workloads_with_operation(function)]
    telling = set(described) - {DELETE}  # any service may have a delete
    return [needs[function] for needs in declared if len(needs.keys() & telling) >= min(2, len(needs))]
