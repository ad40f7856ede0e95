"""The schema of one HTTP request in a system description."""

from __future__ import annotations

import mimetypes
import re
from collections.abc import Iterable
from pathlib import PurePath
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from rashomon.common.yaml_document import to_list, validation_error
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.executables.http_templates import UploadTemplate
from rashomon.harness.systems.executables.templates import placeholders_in


def _check_headers(headers: dict[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII):
            raise validation_error(f"{name!r} is not a valid header name", name)
        if re.search(r"[\x00-\x1f\x7f]", value):
            raise validation_error(f"the header {name!r} has a line break or another control character", name)
    return headers


Headers = Annotated[dict[str, str], AfterValidator(_check_headers)]


class ValueSource(DescriptionPart):
    """The place in a response from which `save` takes a value. A string is short for `path`."""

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


FilePath = Annotated[str, Field(min_length=1), AfterValidator(lambda path: re.sub(r"^\$(HERE|\{HERE\})/", "", path))]


def media_type_of(filename: str) -> str:
    media_type, compression = mimetypes.guess_type(filename)
    return media_type if media_type and not compression else "application/octet-stream"


class Upload(DescriptionPart):
    """A file of a multipart form. A string is short for `path`."""

    path: FilePath | None = Field(default=None, description="The file to send.")
    content: str | None = Field(default=None, description="Text to send instead of a file. It can have placeholders.")
    filename: str | None = Field(
        default=None,
        description="The name that the server sees, with placeholders. The default is the name of the file, or else of the "
        'field. `""` sends no name.',
    )
    type: str = Field(
        default="",
        pattern=r"^[ -~]*$",
        description="The media type. By default, it follows from the extension of `filename`.",
    )

    @model_validator(mode="before")
    @classmethod
    def _is_mapping(cls, upload: Any) -> Any:
        return upload if isinstance(upload, dict) else {"path": upload}

    @model_validator(mode="after")
    def _has_one_source(self) -> Upload:
        if (self.path is None) == (self.content is None):
            raise validation_error("a file has either `path` or `content`, as in `files: {photo: {path: cat.png}}`")
        return self

    def for_client(self, field: str) -> UploadTemplate:
        filename = PurePath(self.path or field).name if self.filename is None else self.filename
        media_type = self.type or media_type_of(filename)
        return {"field": field, "path": self.path, "content": self.content, "filename": filename, "type": media_type}


_Uploads = Annotated[list[Upload], BeforeValidator(to_list)]


def _check_request_line(request: str) -> str:
    if not re.fullmatch(r"[A-Z]+ (/|\{\w+\})\S*", request):
        raise validation_error(
            f"{request!r} is not a valid request: write a method and a path, as in `GET /kv/{{key}}`"
        )
    return request


RequestLine = Annotated[str, AfterValidator(_check_request_line)]


class HttpRequest(DescriptionPart):
    """A template of an HTTP request. `executables/templates.py` fills it in."""

    request: RequestLine = Field(
        description="The HTTP method and the path, with an optional query string, such as `GET /kv/{key}`. The path "
        "can begin with a saved URL, as in `POST {location}/pay`."
    )
    body: Any = Field(
        default=None,
        description='The body, which is sent as JSON. A string that is exactly one placeholder, such as `"{value}"`, is '
        "replaced by that value, with its type. Placeholders also work within longer strings, except for the arguments of an "
        "operation that sends all of them elsewhere too. A string is sent as plain text if the header `Content-Type` names "
        "another type than JSON. An operation's whole value stays JSON, unless `values` is `strings`.",
    )
    form: dict[str, Any] | None = Field(
        default=None,
        description="The fields of a form, instead of `body`. A list repeats its field. The form is URL-encoded, unless the "
        "request has `files` or the header `Content-Type: multipart/form-data`.",
    )
    files: dict[str, _Uploads] = Field(
        default={},
        description="The [files](#files) of a multipart form, by field, such as `{photo: cat.png}`. A list repeats its field.",
    )
    body_file: FilePath | None = Field(default=None, description="A file that is sent as the whole body.")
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
        description="The user who sends the request. Each user has separate cookies and tokens, and runs the steps of "
        "`login` that have the same `as`.",
    )

    @property
    def method(self) -> str:
        return self.request.partition(" ")[0]

    @property
    def path(self) -> str:
        return self.request.partition(" ")[2]

    @property
    def uploads(self) -> list[UploadTemplate]:
        return [upload.for_client(field) for field, uploads in self.files.items() for upload in uploads]

    @property
    def file_paths(self) -> list[str]:
        """The files that the request sends, relative to the description."""
        return [path for path in (self.body_file, *(upload["path"] for upload in self.uploads)) if path]

    @property
    def placeholders(self) -> set[str]:
        """The names in braces, including those within longer strings of the body, which may be ordinary text."""
        return self.certain_placeholders | placeholders_in(self.body) | self._placeholders_in_files

    @property
    def certain_placeholders(self) -> set[str]:
        return self._sent_arguments | placeholders_in(self.headers)

    @property
    def _placeholders_in_files(self) -> set[str]:
        return placeholders_in([upload["content"] for upload in self.uploads])

    @property
    def _sent_arguments(self) -> set[str]:
        names = [[upload["field"], upload["filename"]] for upload in self.uploads]
        return placeholders_in([self.request, self.form, names]) | placeholders_in(self.body, only_whole_strings=True)

    @model_validator(mode="after")
    def _is_consistent(self) -> HttpRequest:
        if self.form is not None and self.body is not None:
            raise validation_error("a request has either `body` (JSON) or `form`: remove one", "form")
        if self.files and self.body is not None:
            raise validation_error("`files` are part of a form: move the fields of `body` to `form`", "files")
        if self.body_file and (self.files or self.form is not None or self.body is not None):
            raise validation_error("`body_file` is the whole body: remove `body`, `form` and `files`", "body_file")
        media_type = stated_type(self.headers)
        if media_type.startswith("multipart/") and isinstance(self.body, dict):
            raise validation_error("`body` is sent as JSON: write the fields of a multipart form as `form`", "body")
        if self.files and media_type and not media_type.startswith("multipart/"):
            raise validation_error(
                "`files` are sent as a multipart form: remove `Content-Type`, or use `body_file`", "headers"
            )
        for name, field in (self.form or {}).items():
            items = to_list(field)
            if not all(isinstance(item, str | int | float) for item in items):
                raise validation_error(f"the field {name!r} must be text or a list: put it in quotes", "form", name)
        check_saved_names(self.save)
        return self


def stated_type(headers: dict[str, str]) -> str:
    """Return the header `Content-Type` in lower case without its parameters, or ""."""
    stated = next((text for name, text in headers.items() if name.lower() == "content-type"), "")
    return stated.partition(";")[0].strip().lower()


def check_saved_names(names: Iterable[str]) -> None:
    for name in names:
        if not re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII):
            raise validation_error(f"{name!r} cannot be a placeholder: use letters, digits and `_`", "save", name)
