"""The schema of an operation in the `http` section of a system description."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote

from pydantic import Field, field_validator, model_validator

from rashomon.common.yaml_document import validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.executables.http_pages import MAX_PAGES
from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.systems.http import creation
from rashomon.harness.systems.http.flow_verdicts import OperationResponse
from rashomon.harness.systems.http.request import HttpRequest
from rashomon.harness.workloads.workload import OperationNeeds


class NextPage(DescriptionPart):
    """How to find the next page of a list. `executables/http_pages.py` follows it."""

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
        description="The path of the result in the JSON response, such as `data.value`. A number selects an element of an "
        'array, and `*` every element, so `orders.*.item` is the array of the orders\' items. An empty string (`""`) '
        "selects the whole response, and `{key}` a field that is named after the key. An operation that returns a value "
        "needs this key, but for `cas` and `contains`, `results` is enough.",
    )
    results: dict[int, Any] = Field(
        default={},
        description="Maps HTTP status codes to fixed results. With `{404: null}`, a missing key reads as null. With "
        "`{200: true, 412: false}`, the status says whether a `cas` succeeded. The body of such a response is "
        "ignored.",
    )
    result_text: str = Field(
        default="",
        pattern=r"^$|\{value\}",
        description='The string in which the result is embedded, such as `"v{value}"` or `"{key} = {value}"`. With '
        '`result: ""`, the response may then be plain text.',
    )
    result_base64: bool = Field(default=False, description="Whether the result is encoded in Base64.")
    refused: list[OperationResponse] = Field(
        default=[],
        description="The [responses](#responses) after which the outcome of this operation is unknown, in addition to those "
        "in `http.refused`.",
    )
    missing: list[OperationResponse] = Field(
        default=[],
        description="The [responses](#responses) which say that the key does not exist, such as "
        "`[{body: {error: not found}}]`. The result is then null. An entry without `status` matches only 2xx "
        "and 404.",
    )
    acknowledged: list[OperationResponse] = Field(
        default=[],
        description="The [responses](#responses) that report success, such as `[{body: {ok: true}}]`. After any other "
        "response that is not in `missing` or `results`, the outcome is unknown, unless the description is `learned`. "
        "By default, a status below 300 is enough.",
    )
    mismatch: list[OperationResponse] = Field(
        default=[],
        description="The [responses](#responses) which say that a `cas` has found another value, such as "
        "`[{body: {error: mismatch}}]`. The result is then false. Without `result`, that of a successful response is true.",
    )
    create: HttpRequest | None = Field(default=None, description=creation.CREATE)
    exists: list[OperationResponse] = Field(default=[], description=creation.EXISTS)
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
        for key in ("result_text", "result_base64"):
            if getattr(self, key) and self.result is None:
                raise validation_error(f'`{key}` needs `result`, which may be `""`', key)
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
        for argument in needs.required:
            if argument not in self._arguments_outside_strings | placeholders_in(self.body):
                return f"{{{argument}}}: add it to `request` or `body`"
        can_return_true = bool(self.mismatch) or any(self.results.values())
        if not needs.has_result or self.result is not None or (needs.is_boolean and can_return_true):
            return None
        if needs.is_boolean and self.results:
            return "`result` for a success: add its status to `results`, as in `200: true`"
        return '`result`: give its path in the response, or `result: ""` for the whole response'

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
