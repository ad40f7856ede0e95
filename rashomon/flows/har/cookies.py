"""Parses cookies. Domains and paths are ignored, because all requests go to one application."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from urllib.parse import unquote

from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.executables.http_requests import parse_set_cookie

SESSION_COOKIE = re.compile(r"(?i)sess|sid$|auth|token|jwt")


def sent_cookies(request: LiteralRequest) -> dict[str, str]:
    return _parse(request.headers.get("cookie", "").split(";"))


def received_cookies(response: LiteralResponse) -> dict[str, str]:
    """Return the cookies that a response sets, whether or not they have expired since. See `live_cookies`."""
    return _parse(text.partition(";")[0] for header, text in response.headers if header == "set-cookie")


def _parse(cookies: Iterable[str]) -> dict[str, str]:
    pairs = (cookie.partition("=") for cookie in cookies)
    return {name.strip(): value.strip() for name, equals, value in pairs if equals}


def live_cookies(response: LiteralResponse) -> dict[str, str]:
    """Return the cookies that a response has just set. A deleted cookie has an empty value."""
    return dict(parse_set_cookie(text) for header, text in response.headers if header == "set-cookie")


def with_cookies(request: LiteralRequest, cookies: Mapping[str, str]) -> LiteralRequest:
    """Replace the cookies of a request. Those with an empty value are left out."""
    headers = without_keys(request.headers, ["cookie"])
    if text := "; ".join(f"{name}={value}" for name, value in cookies.items() if value):
        headers["cookie"] = text
    return request._replace(headers=headers)


def with_cookies_of(response: LiteralResponse, request: LiteralRequest) -> LiteralRequest:
    return with_cookies(request, sent_cookies(request) | live_cookies(response))


def decode_cookie(value: str) -> str:
    return unquote(value.strip('"'))
