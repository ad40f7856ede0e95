"""Names requests by their method and path, and recognizes logins and logouts by these names."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from string import punctuation
from urllib.parse import quote, unquote

from rashomon.checking.history.flow_trials import READING_METHODS
from rashomon.common.text import shorten
from rashomon.common.yaml_document import to_list
from rashomon.flows.har.exchanges import LiteralRequest
from rashomon.flows.har.fields import parse_json, request_fields
from rashomon.flows.har.names import looks_random, words_of
from rashomon.harness.word_lists import ACCOUNT_CHANGE, LOGIN, LOGOUT, PASSWORD_LOGIN, SESSION_DELETION, SIGNS_OBJECT
from rashomon.secrets.known import MIN_SECRET_LENGTH

_MAX_LENGTH = 120
_DISPATCHING_NAME = re.compile(
    r"_?(action|method)|controller|module|(rest_)?route|task|do|op|cmd|act|wc-ajax|operationName"
)
_GRAPHQL_OPERATION = re.compile(r"\s*(?:(?:query|mutation)\s+(\w+)|(?:(?:query|mutation)[^{]*)?\{\s*(\w+))")


def route_of(request: LiteralRequest, secrets: Container[str] = (), shows_host: bool = False) -> str:
    """Return a name such as `POST /orders/{id}/pay`, `POST /index.php?action=save` or `POST /graphql addItem`."""
    body = parse_json(request.body.decode(errors="replace"))
    parameters = {
        field.name: f"{field.name}={mask_path(field.value, secrets)}"
        for field in request_fields(request)
        if _DISPATCHING_NAME.fullmatch(field.name) and re.fullmatch(r"[\w./-]+", field.value)
        if field.place == "query" or (field.place == "body" and body is None)
    }
    target = (request.headers["host"] if shows_host else "") + mask_path(request.path.partition("?")[0], secrets)
    if parameters:
        target += "?" + "&".join(sorted(parameters.values()))
    operations = ",".join(dict.fromkeys(mask_path(name, secrets) for name in _operations(body)))
    return printable(f"{request.method} {target} {operations}".rstrip())


def printable(text: str) -> str:
    return shorten(quote(text, punctuation + " ", errors="replace"), _MAX_LENGTH)


def mask_path(path: str, secrets: Container[str] = ()) -> str:
    """Replace the IDs and tokens in a path with `{id}`, and drop parameters such as `;jsessionid=`."""

    def mask(segment: str) -> str:
        value = unquote(segment)
        return (
            "{id}"
            if value in secrets or looks_random(value)
            else re.sub(r"(?<![^_.,-])\d+(?![^_.,-])", "{id}", segment)
        )

    return "/".join(mask(segment.partition(";")[0]) for segment in path.split("/"))


def mask_tokens(path: str, secrets: Container[str]) -> str:
    """Like `mask_path`, but keep short numbers, which tell a reader what a request was about."""

    def mask(segment: str) -> str:
        is_short_id = segment.isdecimal() and len(segment) < MIN_SECRET_LENGTH and segment not in secrets
        return segment if is_short_id else mask_path(segment, secrets)

    return "/".join(map(mask, path.split("/")))


def _operations(body: object) -> Iterator[str]:
    """Yield the names of the GraphQL operations or JSON-RPC methods in the parsed body of a request."""
    for call in to_list(body):
        match call:
            case {"operationName": str(name)} | {"jsonrpc": _, "method": str(name)} if name:
                yield name
            case {"query": str(query)} if "{" in query and (operation := _GRAPHQL_OPERATION.match(query)):
                yield operation[1] or operation[2]


def is_logout(route: str) -> bool:
    words = " ".join(words_of(route))
    return bool(SESSION_DELETION.fullmatch(route) or LOGOUT.search(words)) and not SIGNS_OBJECT.search(words)


def is_login(route: str, has_password: bool) -> bool:
    words = " ".join(words_of(route))
    if not has_password and (route.startswith(READING_METHODS) or SIGNS_OBJECT.search(words)):
        return False
    if ACCOUNT_CHANGE.search(words):
        return False
    return bool(LOGIN.search(words) or (has_password and PASSWORD_LOGIN.search(words)))
