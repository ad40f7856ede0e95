"""The schema of one HTTP request in a system description."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Any

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, field_validator, model_validator

from rashomon.harness.systems.executables.templates import placeholders_in
from rashomon.harness.yaml_document import validation_error


def _check_headers(headers: dict[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII):
            raise validation_error(f"{name!r} is not a valid header name", name)
        if re.search(r"[\x00-\x1f\x7f]", value):
            raise validation_error(f"the header {name!r} has a line break or another control character", name)
    return headers


Headers = Annotated[dict[str, str], AfterValidator(_check_headers)]


class ValueSource(BaseModel):
    """The place in a response from which `save` takes a value. A string is short for `path`."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    path: str | None = None
    header: str | None = None
    cookie: str | None = None
    regex: str | None = None

    @model_validator(mode="before")
    @classmethod
    def _is_mapping(cls, source: Any) -> Any:
        return source if isinstance(source, dict) else {"path": str(source) if type(source) is int else source}

    @model_validator(mode="after")
    def _has_one_place(self) -> ValueSource:
        kinds = self.model_dump(exclude_none=True).keys()
        if len(kinds) != 1 and kinds not in ({"header", "regex"}, {"cookie", "regex"}):
            raise validation_error("write a path in the JSON response, or one of `header`, `cookie` and `regex`")
        try:
            re.compile(self.regex or "")
        except re.error as error:
            raise validation_error(f"`regex` is not a valid regular expression: {error}", "regex") from None
        return self


class HttpRequest(BaseModel):
    """A template of an HTTP request. `executables/templates.py` fills it in."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)

    request: str = Field(
        description="The HTTP method and the path, with an optional query string, such as `GET /kv/{key}`."
    )
    body: Any = Field(
        default=None,
        description='The body, which is sent as JSON. A string that is exactly one placeholder, such as `"{value}"`, is '
        "replaced by that value, with its type. In `operations`, only saved values are replaced within longer strings.",
    )
    form: dict[str, Any] | None = Field(
        default=None, description="The fields of a URL-encoded form, instead of `body`. A list repeats its field."
    )
    headers: Headers = Field(
        default={},
        description="Additional headers, which override those in `http.headers`, such as "
        '`{Idempotency-Key: "{request_id}"}`.',
    )
    save: dict[str, ValueSource] = Field(
        default={},
        description="Names values of the response for later requests. Each is a path like that of `result`, "
        "`{header: NAME}`, `{cookie: NAME}`, or `{regex: PATTERN}`, which takes the first group from the body, or from a "
        "`header` or `cookie`.",
    )
    user: str = Field(
        default="",
        alias="as",
        description="The name of the user who sends the request. Each user has separate cookies and tokens, and runs the "
        "steps of `login` that have the same `as`.",
    )

    @property
    def method(self) -> str:
        return self.request.partition(" ")[0]

    @property
    def path(self) -> str:
        return self.request.partition(" ")[2]

    @property
    def placeholders(self) -> set[str]:
        """The names in braces, including those within longer strings of the body, which may be ordinary text."""
        return self.certain_placeholders | placeholders_in(self.body)

    @property
    def certain_placeholders(self) -> set[str]:
        return self._sent_arguments | placeholders_in(self.headers)

    @property
    def _sent_arguments(self) -> set[str]:
        return placeholders_in([self.request, self.form]) | placeholders_in(self.body, only_whole_strings=True)

    @field_validator("request")
    @classmethod
    def _has_a_method(cls, request: str) -> str:
        if not re.fullmatch(r"[A-Z]+ /\S*", request):
            raise validation_error(
                f"{request!r} is not a valid request: write a method and a path, as in `GET /kv/{{key}}`"
            )
        return request

    @model_validator(mode="after")
    def _is_consistent(self) -> HttpRequest:
        if self.form is not None and self.body is not None:
            raise validation_error("a request has either `body` (JSON) or `form`: remove one", "form")
        for name, field in (self.form or {}).items():
            items = field if isinstance(field, list) else [field]
            if not all(isinstance(item, str | int | float) for item in items):
                raise validation_error(f"the field {name!r} must be text or a list: put it in quotes", "form", name)
        check_saved_names(self.save)
        return self


def check_saved_names(names: Iterable[str]) -> None:
    for name in names:
        if not re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII):
            raise validation_error(f"{name!r} cannot be a placeholder: use letters, digits and `_`", "save", name)
