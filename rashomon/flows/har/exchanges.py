"""The requests and responses of a recording. They contain secrets, so only a request's name may be stored or printed."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from rashomon.checking.history.flow_trials import READING_METHODS


class LiteralRequest(NamedTuple):
    """A request that is sent as it is."""

    method: str
    path: str
    """The path and the query, in ASCII. It begins with a slash."""
    headers: dict[str, str]
    """The names are in lower case."""
    body: bytes

    @property
    def is_reading(self) -> bool:
        return self.method in READING_METHODS


class LiteralResponse(NamedTuple):
    status: int | None
    """None if there was no response."""
    headers: tuple[tuple[str, str], ...] = ()
    """The names are in lower case."""
    text: str | None = None
    """The body, or None if a recording lacks it. Without a response, a replay has the error here."""

    def header(self, name: str) -> str:
        return next((value for key, value in self.headers if key == name), "")


@dataclass(frozen=True, eq=False)
class RecordedRequest:
    number: int
    """The position among the requests that are replayed, starting at 1."""
    route: str
    """The method and the path with its IDs replaced, such as `POST /orders/{id}/pay`."""
    name: str
    """The route, followed by `#2` for its second request, and so on."""
    user: str
    request: LiteralRequest = field(repr=False)
    response: LiteralResponse = field(repr=False)
    has_password: bool = False
    is_login: bool = False
    """Whether the request looks like a login, or the renewal of a token."""
    has_incomplete_body: bool = False
    """Whether the file lacks a part of the request's body, such as the content of an upload."""
    is_sanitized: bool = False
    """Whether the file has no cookies and no `Authorization` for this request, although the client may have sent them."""
    follows_logout: bool = False
    """Whether the user took over the browser of an earlier user, whose logout is not replayed."""


@dataclass(frozen=True)
class Recording:
    requests: list[RecordedRequest]
    left_out: dict[str, list[str]]
    """The names of the requests that may write but are not replayed, by a noun phrase such as `logouts`."""
    secrets: set[str] = field(repr=False)
    short_passwords: set[str] = field(repr=False)
