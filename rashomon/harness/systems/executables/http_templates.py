"""The requests of an `http` description, in the form in which the harness passes them to the client as JSON.

`systems/http/description.py` creates them. This file imports only the standard library.
"""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict


class UploadTemplate(TypedDict):
    """A file of a multipart form."""

    field: str
    path: str | None
    """Relative to the directory of the description."""
    content: str | None
    """The text that is sent if there is no `path`."""
    filename: str
    type: str


class RequestTemplate(TypedDict):
    """A request whose placeholders have not been filled in. `http_requests.py` sends it."""

    request: str
    """The method and the path as the description states them, for error messages."""
    method: str
    path: str
    """The path, including the query."""
    headers: dict[str, str]
    """The request's own headers, which override the common headers."""
    body: Any
    """The JSON body, or None."""
    form: dict[str, Any] | None
    """The fields of a form, which is sent instead of `body`."""
    files: list[UploadTemplate]
    body_file: str | None
    """The path of a file that is sent instead of `body`."""
    is_multipart: bool
    is_text: bool
    """Whether `body` is a string that is sent as it is, and not as JSON."""
    user: str
    """The name of the user who sends the request. Empty for the default user."""
    save: dict[str, dict[str, str]]
    """The location in the response of each value to save, as in `{"token": {"path": "data.token"}}`."""
    needs: list[str]
    """The names of the saved values without which the request is not sent."""
    in_strings: list[str] | None
    """The placeholders that are also filled in within longer strings of `body`. None stands for all placeholders."""
    arguments: list[str]
    """The names of the operation's arguments, which override options and saved values. The client sets them for each call."""
    final: list[int]
    """The statuses after which nothing more is sent: no redirect is followed, and no new login is tried."""
    needs_body: bool
    """Whether the outcome depends on the response's body. Only then may a GET follow a redirect to a different page."""
    is_login: bool
    """Whether the request is a step of `login`."""
    has_variables: bool
    """Whether the path and the body may contain environment variables."""
    is_operation: bool
    logs_in_first: bool
    """Whether a user who is not logged in does so before the request."""
    sends_cookies: bool


class OperationTemplate(RequestTemplate):
    """The request of a workload's operation, and how `http_operations.py` finds the operation's result."""

    result: str | None
    """The dotted path of the result in the JSON response, or None if the body holds no result."""
    result_text: str
    """The string in which the result is embedded as `{value}`, or ""."""
    result_base64: bool
    refused: list[dict[str, Any]]
    """The patterns of the responses after which the outcome is unknown, in addition to those of all operations."""
    missing: list[dict[str, Any]]
    """The patterns of the responses for a key that does not exist."""
    acknowledged: list[dict[str, Any]]
    """The patterns of the responses that report success. If there are none, the status decides."""
    mismatch: list[dict[str, Any]]
    """The patterns of the responses whose result is false. If there are any, the default result is true."""
    compares_null: bool
    results: dict[str, Any]
    """Fixed results, by status."""
    passes_on: list[str]
    """The names of the saved values that form the result, because a later operation needs them."""
    takes_value: bool
    """Whether the operation's `value` holds the values that an earlier operation has passed on."""
    next: dict[str, str] | None
    """How to find the next page of a list, or None if there is only one page."""
    then: NotRequired[dict[str, Any]]
    """A second `request`, and the patterns of the responses `after` which it is sent."""
    in_statements: NotRequired[list[str]]
    """The arguments that must be plain words."""
