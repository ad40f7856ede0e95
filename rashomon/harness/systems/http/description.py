"""The schema of the `http` section of a system description. `executables/http_operations.py` sends its requests."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Annotated, Any, Literal
from urllib.parse import unquote_plus

from pydantic import BeforeValidator, Field

from rashomon.checking.history.functions import DELETE
from rashomon.common.yaml_document import to_list, validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.executables.http_templates import OperationTemplate, RequestTemplate
from rashomon.harness.systems.executables.templates import is_statement, placeholders_in, strings_in
from rashomon.harness.systems.http import creation
from rashomon.harness.systems.http.flow_verdicts import RefusedResponse
from rashomon.harness.systems.http.flows import CommandStep, Flow, RecordingSettings
from rashomon.harness.systems.http.operation import HttpOperation
from rashomon.harness.systems.http.request import Headers, HttpRequest, media_type_of, stated_type
from rashomon.harness.systems.setup_requests import setup_function
from rashomon.harness.workloads import workloads_with_operation
from rashomon.harness.workloads.workload import OperationNeeds
from rashomon.secrets.names import is_secret_name

HTTP_ARGUMENTS = ("key", "value", "old", "new", "request_id")
_GENERATED = ("request_id", "unique")
"""The placeholders that have a value in every request."""
_SESSION_NAME = re.compile(r"[cx]srf|session", re.IGNORECASE)


def _check_ports(port: Any) -> Any:
    ports = to_list(port) or [port]
    if not all(type(number) is int and 0 < number < 2**16 for number in ports):
        raise validation_error("write a number from 1 to 65535, or one for each replica, as in [8001, 8002, 8003]")
    return port


Ports = Annotated[int | list[int], BeforeValidator(_check_ports)]


class HttpDescription(DescriptionPart):
    """Describes the operations of a system with an HTTP API, so that no client class is needed.

    The outcome of an operation is unknown if its request was sent but gets no response. It is also unknown if the
    status is 300 or higher and is listed in neither `results` nor `not_done`. If the client cannot connect, the
    operation is recorded as failed.
    """

    port: Ports = Field(
        description="The TCP port on which every replica serves HTTP, or a list with the ports of `n1`, `n2`, and so on."
    )
    tls: bool = Field(
        default=False,
        description="Whether the port serves HTTPS. A `Host` in `headers` is also the server name of the handshake, "
        "and of the certificate.",
    )
    operations: dict[str, HttpOperation] = Field(
        default={},
        description="The request of each supported operation, such as `read`, `write` or `cas`. The optional operation "
        "`role` returns the replica's role (see `leader_role`) and also serves as the health check. Its `results` must "
        "list every status of 300 or higher that a healthy replica can return. Without `role`, the health check is `GET "
        "/`, and any status is accepted.",
    )
    setup: list[HttpRequest] = Field(
        default=[], description=f"{creation.SETUP} They work neither with `addresses` nor in virtual time."
    )
    login: list[HttpRequest] = Field(
        default=[],
        description="The requests that log a user in. They run before the user's first request, and again after the status "
        "401 or a redirect to the login page. A request that got 401 is then sent again. Operations "
        "send cookies only if there is a `login`.",
    )
    flows: dict[str, Flow] = Field(
        default={}, description="[Groups of requests](#flows) that are searched for races, by name."
    )
    recording: RecordingSettings | None = Field(
        default=None,
        description="[HAR files](#recording) whose requests are searched for races, such as `[ann.har, bob.har]`.",
    )
    refused: list[RefusedResponse] = Field(
        default=[],
        description="The [responses](#responses) with which the system refuses a request, such as "
        "`[{body: {ok: false}}, {location: /error}]`. The outcome of a refused operation is unknown, because a leader that "
        "steps down may refuse a write that still takes effect. A refused action of a flow must have no effect.",
    )
    learned: bool = Field(
        default=False,
        description="Whether `init` has learned the operations. A response that an operation with `acknowledged` does not "
        "list is then [read in both ways](../how-to/describe-a-service.md#unlisted-responses). Their paths and bodies "
        "can have environment variables, and `{request_number}`, a numeric request ID. A `role` with `acknowledged` and "
        "without a result returns whether it was acknowledged.",
    )
    keys: Literal["any", "alphanumeric", "numbers", "base64"] = Field(
        default="any",
        description="The keys that the store accepts. With `alphanumeric`, the key `k5.0` is sent as `k5x0`, with `numbers` "
        "as a hash of up to 16 digits, and with `base64` in that encoding.",
    )
    values: Literal["json", "strings", "base64"] = Field(
        default="json",
        description='With `strings`, operations send the value 5 as `"5"`, and the result `"5"` counts as 5. '
        "`base64` also encodes the strings that are sent.",
    )
    not_done: list[int] = Field(
        default=[],
        description="HTTP status codes which guarantee that the operation had no effect, such as `[409]`.",
    )
    headers: Headers = Field(
        default={},
        description='HTTP headers of every request, for example for authentication: `{Authorization: "Bearer $API_TOKEN"}`. '
        "A header is left out until its values have been saved.",
    )

    @property
    def first_port(self) -> int:
        return self.port[0] if isinstance(self.port, list) else self.port

    @property
    def operation_requests(self) -> list[HttpRequest]:
        """The requests that the client sends as operations."""
        creations = [operation.create for operation in self.operations.values() if operation.create]
        return [*self.operations.values(), *creations, *self.setup]

    def requests(self) -> Iterator[HttpRequest]:
        """Yield every request of the description."""
        yield from self.login
        yield from self.operation_requests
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
        headers = [text for step in requests for name, text in step.headers.items() if _is_credential(name)]
        cookies = {name for step in requests for name, source in step.save.items() if source.cookie}
        named = {name for name in self.saved_names if _is_credential(name)}
        return self.credential_names | cookies | named | (self.saved_names & placeholders_in(headers))

    def uses_request_id(self, request: HttpRequest) -> bool:
        if isinstance(request, HttpOperation) and request.create:
            return False  # the repetition of a creation would be a change
        return not {"request_id", "request_number"}.isdisjoint(request.placeholders | placeholders_in(self.headers))

    def for_client(self) -> dict[str, Any]:
        """Return the options of `executables/http_operations.py`, except for those of the system."""
        login = [{**self.request_for_client(step), "is_login": True, "has_variables": True} for step in self.login]
        return {
            **self.model_dump(include={"port", "tls", "headers", "not_done", "refused", "values", "keys", "learned"}),
            "login": {user: [step for step in login if step["user"] == user] for user in self.users_with_login},
            "operations": dict(self._operations_for_client()),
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
            "has_variables": False,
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

    def _operations_for_client(self) -> Iterator[tuple[str, OperationTemplate]]:
        for name, operation in self.operations.items():
            create = None
            if operation.create:
                create = self._operation_for_client(name, operation.model_copy(update=dict(operation.create)))
            exists = _dumped(operation.exists)
            yield name, creation.with_creation(self._operation_for_client(name, operation), create, exists)
        for index, request in enumerate(self.setup):
            name = setup_function(index)
            template = self._operation_for_client(name, HttpOperation.model_construct(**dict(request)))
            yield name, {**template, "is_text": self.request_for_client(request)["is_text"]}

    def _operation_for_client(self, name: str, operation: HttpOperation) -> OperationTemplate:
        # `role` is also the health check, and a standby must not report the role of the leader to which it redirects.
        is_role = name == "role"
        saved = _saved_by([*self.login, *self.operations.values()])  # what flows save is ordinary text here
        request = self.request_for_client(operation)
        embedded = self._embedded_arguments(name, operation)
        # Otherwise a read could not return the value that was written with its type.
        may_be_text = self.values != "json" or bool(embedded)
        template: OperationTemplate = {
            **request,  # type: ignore[typeddict-item]  # it lacks the optional keys
            "result": operation.result,
            "result_text": operation.result_text,
            "result_base64": operation.result_base64,
            "has_variables": self.learned,
            "refused": _dumped(operation.refused),
            "missing": _dumped(operation.missing),
            "acknowledged": _dumped(operation.acknowledged),
            "mismatch": _dumped(operation.mismatch),
            "compares_null": operation.compares_null,
            "results": operation.model_dump(mode="json", include={"results"})["results"],
            "passes_on": sorted({used for other in self.operations for used in self._taken_from(other).get(name, ())}),
            "takes_value": name in self.operations and bool(self._taken_from(name)),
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
        texts = strings_in([unquote_plus(operation.path), operation.body, operation.form])
        in_statements = placeholders_in([text for _, text in texts if is_statement(text)]).intersection(HTTP_ARGUMENTS)
        if self.learned and in_statements:
            template["in_statements"] = sorted(in_statements)
        return template

    def _embedded_arguments(self, name: str, operation: HttpOperation) -> set[str]:
        """Return the arguments that are filled in within longer strings of an operation's body.

        If the request is complete without them, such text is sent as it is, because it may be a query's own syntax.
        """
        needs = needs_of(name, self.operations)
        is_complete = not needs or any(map(operation.sends_outside_strings, needs))
        if is_complete and not self.learned:
            return set()
        return placeholders_in(operation.body).intersection(HTTP_ARGUMENTS).difference(_GENERATED)

    def _taken_from(self, name: str) -> dict[str, set[str]]:
        """Return the saved values that an operation gets through the history, by the operation that saves them."""
        earlier = {needs.follows for needs in needs_of(name, self.operations)} & self.operations.keys()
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
            numbered = ["request_number"] if self.learned else []
            for request in filter(None, [operation, operation.create]):
                _check_names(request, options, [*HTTP_ARGUMENTS, *numbered, *sorted(saved)], place, HTTP_ARGUMENTS)
            creation.check_creation("http", name, operation)
            if name != DELETE and (problem := self._problem_of_needs(name)):
                raise validation_error(problem, "http", *place)
            for function in (function for function, names in self._taken_from(name).items() if not names):
                sentence = (
                    f"{name!r} must use an ID that {function!r} saves, under a name that does not suggest a secret"
                )
                raise validation_error(f"{sentence}, as in `save: {{order: id}}`", "http", *place)
        for number, step in enumerate(self.setup):
            _check_names(step, options, sorted(_saved_by(self.login)), ("setup", number))
            if step.save:
                raise validation_error(
                    "no request can use what `setup` saves: remove it", "http", "setup", number, "save"
                )
        for name, flow in self.flows.items():
            self._check_flow(name, flow, options)

    @property
    def problem_of_delete(self) -> str | None:
        """Why the request of `delete` cannot delete one key, or None. That is an error only in a run that sends deletes."""
        return self._problem_of_needs(DELETE) if DELETE in self.operations else None

    def _problem_of_needs(self, name: str) -> str | None:
        unmet = [self.operations[name].unmet_need(needs) for needs in needs_of(name, self.operations)]
        return f"{name!r} has no {unmet[0]}" if unmet and all(unmet) else None

    def _check_flow(self, name: str, flow: Flow, options: Collection[str]) -> None:
        """Reject a step that uses a value that neither `login` nor an earlier step saves."""
        saved: set[str] = set()
        taken = self.credential_names.union(*(step.save for step in flow.setup))
        for place, step in flow.steps():
            key_path = "flows", name, *place
            if place.section == "actions":
                _check_action(step, taken, flow.saved_by_actions - taken, key_path)
            if isinstance(step, HttpRequest):
                from_login = _saved_by(other for other in self.login if other.user == step.user)
                _check_names(step, options, sorted(saved | from_login), key_path)
            else:
                _check_saving(step.save, options, key_path)
            saved.update(step.save)


def _saved_by(requests: Iterable[HttpRequest]) -> set[str]:
    return {name for request in requests for name in request.save}


def _dumped(patterns: Iterable[DescriptionPart]) -> list[dict[str, Any]]:
    return [pattern.model_dump() for pattern in patterns]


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


def needs_of(function: str, described: Collection[str]) -> list[OperationNeeds]:
    """Return what each built-in workload needs of an operation. A name that a description shares with a workload, without any
    of the workload's other operations, probably belongs to a user's workload.
    """
    declared = [workload.operation_needs for workload in workloads_with_operation(function)]
    telling = set(described) - {DELETE}  # any service may have a delete
    return [needs[function] for needs in declared if len(needs.keys() & telling) >= min(2, len(needs))]


def _is_credential(name: str) -> bool:
    """Return whether a header or a saved value with this name identifies a user's session."""
    return is_secret_name(name.upper()) or _SESSION_NAME.search(name) is not None
