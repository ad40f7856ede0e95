"""The schema of the `http` section of a system description. `executables/http_operations.py` sends its requests."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, field_validator

from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.workloads import workloads_with_operation
from rashomon.harness.workloads.workload import OperationNeeds
from rashomon.harness.yaml_document import validation_error

HTTP_ARGUMENTS = ("key", "value", "old", "new", "request_id")


def _check_headers(headers: dict[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII):
            raise validation_error(f"{name!r} is not a valid header name", name)
        if re.search(r"[\x00-\x1f\x7f]", value):
            raise validation_error(f"the header {name!r} has a line break or another control character", name)
    return headers


Headers = Annotated[dict[str, str], AfterValidator(_check_headers)]


class HttpOperation(BaseModel):
    """Describes how to send one operation as an HTTP request.

    The placeholders `{key}` and `{value}`, or `{key}`, `{old}` and `{new}` for `cas`, are replaced by the arguments of
    the operation. The name of an option in braces, such as `{mode}`, is replaced by the option's value.
    `{request_id}` is a UUID that stays the same when a client resends the operation. Write placeholders in quotes,
    because YAML reads an unquoted `{value}` as a mapping.

    ```yaml
    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
    read: {request: "GET /kv/{key}", result: value, results: {404: null}}
    ```
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    request: str = Field(
        description="The HTTP method and the path, with an optional query string, such as `GET /kv/{key}`. Every operation "
        "except `role`, `create` and its `list` must use `{key}` here or in `body`."
    )
    body: Any = Field(
        default=None,
        description="The request body, which is sent as JSON. A string that consists of exactly one placeholder, such as "
        '`"{value}"`, is replaced by that value. Placeholders within longer strings are not replaced. By default, the '
        "request has no body.",
    )
    result: str | None = Field(
        default=None,
        description="The location of the operation's result in the JSON response, as a dotted path such as `data.value`. "
        "A number selects an element of an array, and `*` every element, so `orders.*.item` is the array of the orders' items. "
        'An empty string (`""`) selects the whole response. By default, the operation has no result. Operations that '
        "return a value, such as `read` and `cas`, need `result` or `results`.",
    )
    results: dict[int, Any] = Field(
        default={},
        description="Maps HTTP status codes to fixed results. With `{404: null}`, a missing key reads as null. With "
        "`{200: true, 412: false}`, the status says whether a `cas` succeeded. A response with a listed status counts as "
        "a successful operation, and its body is ignored.",
    )
    headers: Headers = Field(
        default={},
        description="Additional HTTP headers of this request, which override those in `http.headers`. A value can contain "
        'placeholders and secret environment variables (`$NAME`). Example: `{Idempotency-Key: "{request_id}"}`.',
    )

    @property
    def uses_request_id(self) -> bool:
        return "request_id" in self.placeholders

    @property
    def placeholders(self) -> set[str]:
        return self._sent_arguments | placeholders_in(self.headers)

    @property
    def _sent_arguments(self) -> set[str]:
        return placeholders_in(self.request) | placeholders_in(self.body, only_whole_strings=True)

    def unmet_need(self, needs: OperationNeeds) -> str | None:
        """Return what this request lacks for an operation with these needs, or None."""
        for argument in needs.arguments:
            if argument in self._sent_arguments:
                continue
            if argument in placeholders_in(self.body):
                return f"{{{argument}}}: a placeholder in `body` must be the entire string"
            return f"{{{argument}}}: add it to `request` or `body`"
        if needs.has_result and self.result is None and not self.results:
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

    @field_validator("request")
    @classmethod
    def _has_a_method(cls, request: str) -> str:
        if not re.fullmatch(r"[A-Z]+ /\S*", request):
            raise validation_error(
                f"{request!r} is not a valid request: write a method and a path, as in `GET /kv/{{key}}`"
            )
        return request


class HttpDescription(BaseModel):
    """Describes the operations of a system with an HTTP API, so that no client class is needed.

    The outcome of an operation is unknown if its request was sent but gets no response. It is also unknown if the
    status is 300 or higher and is listed in neither `results` nor `not_done`. If the client cannot connect, the
    operation is recorded as failed.
    """

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    port: int = Field(ge=1, le=65535, description="The TCP port on which every replica serves HTTP.")
    operations: dict[str, HttpOperation] = Field(
        min_length=1,
        description="Maps the name of each supported operation, such as `read`, `write` or `cas`, to its HTTP request. The "
        "optional operation `role` returns the replica's role (see `leader_role`) and also serves as the health check. Its "
        "`results` must list every status of 300 or higher that a healthy replica can return. Without `role`, the health "
        "check is `GET /`, and any status is accepted.",
    )
    not_done: list[int] = Field(
        default=[],
        description="HTTP status codes which guarantee that the operation had no effect, such as `[409]`. The operation is "
        "then recorded as failed instead of having an unknown outcome.",
    )
    headers: Headers = Field(
        default={},
        description='HTTP headers of every request, for example for authentication: `{Authorization: "Bearer $API_TOKEN"}`. '
        "`$NAME` is replaced by an environment variable, and `{name}` by an option. To keep the variable out of logs, its "
        "value must have at least six characters and its name must mark it as secret, like `API_TOKEN` or `DB_PASSWORD`.",
    )

    def check(self, options: Iterable[str]) -> None:
        """Reject operations that lack a required placeholder or a result. `options` names the additional valid
        placeholders.
        """
        known = dict.fromkeys([*HTTP_ARGUMENTS, *options])
        if wrong := sorted(placeholders_in(self.headers) - {*options}):
            sentence = f"{{{wrong[0]}}} is not an option, so it cannot be used here: move the header to an operation"
            raise validation_error(sentence, "http", "headers")
        for name, operation in self.operations.items():
            if unknown := sorted(operation.placeholders - {*known}):
                available = ", ".join(f"{{{placeholder}}}" for placeholder in known)
                sentence = f"unknown placeholder {{{unknown[0]}}}: use one of {available}"
                raise validation_error(sentence, "http", "operations", name)
            unmet = [operation.unmet_need(needs) for needs in _needs_of(name, self.operations)]
            if unmet and all(unmet):
                raise validation_error(f"{name!r} has no {unmet[0]}", "http", "operations", name)


def _needs_of(function: str, described: Collection[str]) -> list[OperationNeeds]:
    """Return what each built-in workload needs of an operation. A name that a description shares with a workload, without any
    of the workload's other operations, probably belongs to a user's workload.
    """
    declared = [workload.operation_needs for workload in workloads_with_operation(function)]
    return [needs[function] for needs in declared if len(needs.keys() & described) >= min(2, len(needs))]
