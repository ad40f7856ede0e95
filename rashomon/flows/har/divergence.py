"""Decides whether a live response means the same as the expected response."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import parse_qsl

from rashomon.common.yaml_document import to_list
from rashomon.flows.har.exchanges import LiteralResponse
from rashomon.flows.har.fields import URL_START, parse_json
from rashomon.flows.har.names import looks_random, may_be_short_ids
from rashomon.flows.har.routes import mask_path, printable
from rashomon.harness.systems.executables.http_requests import LOGIN_PAGE
from rashomon.harness.systems.http.steps import redact_url
from rashomon.harness.word_lists import ERROR_CLASS, ERROR_KEY, FAILURE_WORD, REFUSAL_WORD, SUCCESS_KEY
from rashomon.secrets.redact import redact

_CLASSES = re.compile(r"""<\w+\s([^<>]*?\bclass=["']([^"'<>]*)["'][^<>]*)>(?!\s*</)""")
_MARKUP = re.compile(r'<[^<>]*>|"\w+"\s*:')
_CSRF_FAILURE = re.compile(
    r"(?i)(invalid|missing|bad|expired) ?([cx]srf|authenticity)"
    r"|([cx]srf|anti-?forgery)[a-z ]{0,30}(fail|missing|invalid|mismatch|not match|expired|incorrect)"
)


def difference(expected: LiteralResponse, live: LiteralResponse, is_strict: bool) -> str:
    """Return a redacted phrase such as `got 404 instead of 302 to /orders/{id}`, or "" if the responses agree.

    With `is_strict`, the bodies are also searched for a refusal that the status does not show.
    """
    if live.status is None:
        return "" if expected.status is None else f"got no response instead of {_describe(expected)}"
    if expected.status in (None, 206, 304):
        if live.status >= 400 or asks_for_login(live):
            return f"got {_describe(live)} instead of a success"
    elif expected.status != live.status or not _is_same_target(_target(expected), _target(live)):
        return f"got {_describe(live)} instead of {_describe(expected)}"
    old = parse_json(expected.text)
    new = parse_json(live.text)
    if _graphql_errors(new) and not _graphql_errors(old):
        return f"got {live.status} with an unexpected list of `errors`"
    if is_strict and live.status < 400 and (refusal := _hidden_refusal(expected, live, old, new)):
        return f"got {live.status} with {printable(redact(refusal))}"
    return ""


def asks_for_login(live: LiteralResponse) -> bool:
    """Return whether a response says that the user's login or CSRF token is not valid."""
    if live.status in (401, 403, 419) or re.search(LOGIN_PAGE, _target(live).partition("?")[0]):
        return True
    if live.status in (400, 422) and _CSRF_FAILURE.search(live.text or ""):
        return True
    return "UNAUTHENTICATED" in str(_graphql_errors(parse_json(live.text)))


def refusal_signs(response: LiteralResponse) -> set[str]:
    """Return the parts of a body that suggest a refusal. They mean something only if a comparable response lacks them."""
    text = response.text or ""
    signs = {f"the text `{word}`" for word in REFUSAL_WORD.findall(_MARKUP.sub(" ", text).lower())}
    signs |= {f"an error on the page (class `{name}`)" for name in _error_classes(text)}
    signs.update(_json_refusals(parse_json(text)))
    return {printable(redact(sign)) for sign in signs}


def _target(response: LiteralResponse) -> str:
    """Return the path to which a response redirects, with the parameters that select a page or report an error."""
    if not (url := response.header("location") or response.header("hx-redirect")):
        return ""
    start = match.end() if (match := URL_START.match(url)) else 0
    parameters = sorted(
        name if ERROR_KEY.fullmatch(name) else f"{name}={mask_path(value)}"
        for name, value in parse_qsl(url.partition("?")[2], keep_blank_values=True)
        if ERROR_KEY.fullmatch(name) or name in ("action", "controller", "route")
    )
    return (re.split(r"[?#;]", url[start:])[0] or "/") + ("?" + "&".join(parameters) if parameters else "")


def _is_same_target(expected: str, live: str) -> bool:
    old_segments, new_segments = (re.split(r"[/?]", target) for target in (expected, live))
    return len(old_segments) == len(new_segments) and all(map(_is_same_segment, old_segments, new_segments))


def _is_same_segment(old: str, new: str) -> bool:
    masked = {mask_path(old), mask_path(new)}
    return len(masked) == 1 or all("{id}" in segment for segment in masked) or may_be_short_ids(old, new)


def _describe(response: LiteralResponse) -> str:
    path, separator, query = redact_url(_target(response)).partition("?")
    return f"{response.status} to {printable(mask_path(path) + separator + query)}" if path else str(response.status)


def _graphql_errors(document: Any) -> list[Any]:
    return [
        result["errors"]
        for result in to_list(document)
        if isinstance(result, dict) and result.get("errors") and result.keys() <= {"data", "errors", "extensions"}
    ]


def _hidden_refusal(expected: LiteralResponse, live: LiteralResponse, old: Any, new: Any) -> str:
    """Describe the sign of a refusal that only the live body has. `old` and `new` are the parsed bodies."""
    if expected.text is None:
        return next(_json_refusals(new), "")
    if old is None and expected.text.lstrip().startswith(("{", "[")):
        return ""  # the recorded JSON is truncated
    if old is not None and new is None:
        return "a body that is not JSON"
    return min(refusal_signs(live) - refusal_signs(expected), default="") or _other_shape(old, new)


def _json_refusals(document: Any) -> Iterator[str]:
    if not isinstance(document, dict):
        return
    for key, value in document.items():
        if ERROR_KEY.fullmatch(key) and value:
            yield f"an unexpected `{key}`"
        if SUCCESS_KEY.fullmatch(key) and (value is False or FAILURE_WORD.fullmatch(str(value))):
            yield f"`{key}: {str(value).lower()}`"
        yield from _json_refusals(value)


def _other_shape(old: Any, new: Any) -> str:
    """Compare the keys at the top and in an envelope. Deeper objects and the lengths of lists depend on the data."""
    if isinstance(old, dict | list) and type(old) is not type(new):
        return "JSON of another shape"
    if not isinstance(old, dict):
        return ""
    keys = [key for key in old if key.isidentifier() and not looks_random(key)]
    missing = [key for key in keys if key not in new or (new[key] is None and isinstance(old[key], dict))]
    if missing and 2 * len(missing) >= len(keys):
        return f"JSON that lacks `{missing[0]}`"
    return _other_shape(old.get("data"), new.get("data"))


def _error_classes(page: str) -> set[str]:
    """Return the classes that mark errors, of the elements that are neither hidden nor empty."""
    return {
        name
        for attributes, names in _CLASSES.findall(page)
        if not re.search(r"hidden|\bhide\b|d-none|display: ?none", attributes)
        for name in names.lower().split()
        if ERROR_CLASS.fullmatch(name)
    }
