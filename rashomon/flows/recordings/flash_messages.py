"""Finds the refusal of a form that redirects like a success, and shows its message once on the next page."""

from __future__ import annotations

from string import punctuation
from urllib.parse import quote, urljoin, urlsplit

from rashomon.flows.har.cookies import with_cookies_of
from rashomon.flows.har.divergence import refusal_signs
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.routes import is_logout, route_of
from rashomon.flows.recordings.sending import declared_refusals, send_outside_trial
from rashomon.flows.steps import StepSender

_MAX_REDIRECTS = 3


def signs_with_flash(sender: StepSender, request: LiteralRequest, response: LiteralResponse) -> set[str]:
    """Return the signs of a refusal in a response, or after a redirect those that a reload removes from the next page.

    Loading a page may change data.
    """
    page = None
    for _ in range(_MAX_REDIRECTS):
        if target := _redirected(page or request, response):
            page = target
            response = send_outside_trial(sender, page)
    signs = _signs(sender, response)
    if page is None or not signs:
        return signs
    return signs - _signs(sender, send_outside_trial(sender, with_cookies_of(response, page)))


def _signs(sender: StepSender, response: LiteralResponse) -> set[str]:
    return refusal_signs(response).union(declared_refusals(sender, response))


def _redirected(request: LiteralRequest, response: LiteralResponse) -> LiteralRequest | None:
    """Return the request that a browser would send next. Like all requests, it goes only to the project."""
    if response.status not in (302, 303):
        return None
    try:
        url = urlsplit(urljoin(request.path, response.header("location")))
    except ValueError:
        return None
    path = "/" + url.path.lstrip("/") + (f"?{url.query}" if url.query else "")
    headers = {name: value for name, value in request.headers.items() if not name.startswith(("content-", "if-"))}
    target = with_cookies_of(response, LiteralRequest("GET", quote(path, punctuation), headers, b""))
    return None if is_logout(route_of(target)) else target
