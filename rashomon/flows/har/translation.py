"""Adapts recorded requests to the cookies, tokens and IDs that the live application has issued."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import dataclass, field, replace

from rashomon.flows.har.cookies import (
    SESSION_COOKIE,
    decode_cookie,
    live_cookies,
    received_cookies,
    sent_cookies,
    with_cookies,
)
from rashomon.flows.har.divergence import asks_for_login, difference
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse, RecordedRequest, Recording
from rashomon.flows.har.fields import (
    HttpField,
    owner_of,
    request_fields,
    response_fields,
    rewrite_request,
)
from rashomon.flows.har.names import (
    CSRF_NAME,
    entity_of,
    is_id_name,
    is_password_name,
    is_token,
    looks_random,
    words_of,
)
from rashomon.flows.har.routes import printable
from rashomon.flows.har.secrets import (
    access_token,
    is_token_name,
    learn_response_secrets,
)
from rashomon.flows.har.values import ResponseMatcher, ValueMap
from rashomon.secrets.redact import redact

_MIN_SESSION_LENGTH = 16
_RECORD_AGAIN = "record again with `rashomon up --record`"


@dataclass
class _LiveUser:
    """What the live application has sent to one user."""

    jar: dict[str, str] = field(default_factory=dict)
    """The latest cookies. A deleted cookie has an empty value."""
    cookies: dict[tuple[str, str], str] = field(default_factory=dict)
    """The live cookies by name and recorded value."""
    unmatched: dict[str, str] = field(default_factory=dict)
    """The tokens in responses whose recorded body is missing, by `_key_of` their field."""
    access_token: str = ""
    csrf_token: str = ""
    has_logged_in: bool = False


class Translator:
    """Translates the requests of one replay. Only `learn` changes the state."""

    def __init__(self, recording: Recording) -> None:
        self._values = ValueMap()
        self._users: defaultdict[str, _LiveUser] = defaultdict(_LiveUser)
        self._cookies: dict[tuple[str, str], str] = {}
        """The live cookies of all users, by name and recorded value."""
        self._csrf_cookies: dict[str, str] = {}
        self._cookie_values: set[str] = set()
        self._stated_scheme = "Bearer"
        self._demanded_scheme = ""
        self._has_matched = False
        """Whether any request, except for the home page, got its recorded response."""
        self._has_bodies = any(recorded.response.text for recorded in recording.requests)

    def translate(self, recorded: RecordedRequest) -> LiteralRequest:
        user = self._user(recorded)
        object_ids = [sent.value for sent in request_fields(recorded.request) if is_id_name(sent.name)][::-1]
        request = rewrite_request(
            recorded.request,
            lambda sent: self._guess(sent, recorded) or self._values.translate(sent, recorded.user, object_ids),
        )
        request = with_cookies(request, self._cookies_for(recorded))
        if recorded.is_sanitized and user.access_token and not (recorded.is_login and recorded.has_password):
            request.headers.setdefault(
                "authorization", f"{self._demanded_scheme or self._stated_scheme} {user.access_token}"
            )
        return request

    def _user(self, recorded: RecordedRequest) -> _LiveUser:
        return self._users.get(recorded.user) or _LiveUser()

    def _cookies_for(self, recorded: RecordedRequest) -> dict[str, str]:
        user = self._user(recorded)
        if recorded.is_sanitized:
            return self._csrf_cookies | user.jar if recorded.follows_logout else user.jar
        # The browser still had cookies that the application has had to issue again for the user after a logout.
        cookies = dict(user.jar) if recorded.follows_logout else {}
        for cookie in sent_cookies(recorded.request).items():
            name, value = cookie
            if cookie in user.cookies:
                cookies[name] = user.cookies[cookie]
            elif name in user.jar and (looks_random(value) or SESSION_COOKIE.search(name)):
                cookies[name] = user.jar[name]
            elif cookie not in self._cookies:  # a script has set the cookie
                cookies[name] = self._values.translate(HttpField(name, value), recorded.user)
            elif not recorded.follows_logout or CSRF_NAME.search(name):  # the earlier user is still logged in
                cookies[name] = self._cookies[cookie]
        return cookies

    def _guess(self, sent: HttpField, recorded: RecordedRequest) -> str:
        """Return the live value for a token that no recorded response contained, judging by the field's name, or ""."""
        if not sent.name or len(sent.value) < 8 or is_password_name(sent.name) or self._values.knows(sent.value):
            return ""
        user = self._user(recorded)
        if sent.name == "authorization":
            scheme, space, token = sent.value.rpartition(" ")
            is_unknown = scheme.lower() != "basic" and not self._values.knows(token)
            return scheme + space + user.access_token if is_unknown and "authorization" in user.unmatched else ""
        live = user.unmatched.get(_key_of(sent), "")
        if CSRF_NAME.search(sent.name) and "nonce" not in sent.name.lower():
            cookies = {
                _key_of(HttpField(name, value)): decode_cookie(value)
                for name, value in self._cookies_for(recorded).items()
                if CSRF_NAME.search(name)
            }
            mirrored = cookies.get(_key_of(sent)) if sent.place == "header" else ""
            return mirrored or live or user.csrf_token or next(iter(cookies.values()), "")
        return live if looks_random(sent.value) and not self._values.is_taken(live) else ""

    def learn(self, recorded: RecordedRequest, live: LiteralResponse) -> None:
        """Take the cookies, tokens and IDs from the live response to a request, and redact its secrets from now on."""
        if live.status is None:
            return
        learn_response_secrets(live)
        user = self._users[recorded.user]
        if live.status < 400:
            self._keep_guesses(recorded)
        self._learn_cookies(recorded, live, user)
        if live.status == 401 and recorded.is_sanitized:
            challenge = re.match(r"(?i)(?!basic|digest|negotiate)[\w-]+", live.header("www-authenticate"))
            self._demanded_scheme = challenge[0] if challenge else self._demanded_scheme
        if live.status >= 400 and live.status != recorded.response.status:
            return
        ResponseMatcher(self._values, recorded).match(live)
        fields = response_fields(live, owner_of(recorded.request.path))
        self._learn_login(recorded, live, fields, user)
        if recorded.response.text is None:
            self._learn_unmatched(recorded, fields, user)
        if recorded.request.path != "/" and live.status < 400 and not difference(recorded.response, live, False):
            self._has_matched = True

    def learn_ids(self, recorded: RecordedRequest, replayed: LiteralResponse, live: LiteralResponse) -> None:
        """Take the numeric IDs from a response whose recorded body is missing. A complete replay has the recorded IDs."""
        values = ValueMap()
        ResponseMatcher(values, replace(recorded, response=replayed)).match(live)
        self._values.add_ids_of(values)

    def _keep_guesses(self, recorded: RecordedRequest) -> None:
        for sent in request_fields(recorded.request):
            if not CSRF_NAME.search(sent.name) and (guess := self._guess(sent, recorded)):
                self._values.add_token(sent.value, guess)

    def _learn_cookies(self, recorded: RecordedRequest, live: LiteralResponse, user: _LiveUser) -> None:
        # The live application may renew a cookie at another request than in the recording.
        expected = sent_cookies(recorded.request) | received_cookies(recorded.response)
        for name, value in live_cookies(live).items():
            user.jar[name] = value
            self._cookie_values.update((value, decode_cookie(value)))
            if CSRF_NAME.search(name):
                self._csrf_cookies[name] = value
            if old := expected.get(name):
                user.cookies[name, old] = self._cookies[name, old] = value
                if value and (is_token(old) or (CSRF_NAME.search(name) and len(old) >= 6)):
                    self._values.add_credential(decode_cookie(old), decode_cookie(value), recorded.user)

    def _learn_login(
        self, recorded: RecordedRequest, live: LiteralResponse, fields: list[HttpField], user: _LiveUser
    ) -> None:
        user.has_logged_in |= recorded.is_login or recorded.has_password
        token = access_token(fields)
        if not re.fullmatch(r"[!-~]+", token) or (live.text or "").lstrip().startswith("<"):
            return
        # Other responses have tokens too, such as that of an invitation.
        is_sign_up = recorded.has_password or re.search(
            r"(?i)regist|sign.?up|auth|session|guest|/users?/?$", recorded.route
        )
        is_renewal = token.startswith("eyJ") and re.search(r"(?i)(refresh|renew|token)/?$", recorded.route)
        if (
            recorded.is_login
            or is_renewal
            or (is_sign_up and not user.access_token and not CSRF_NAME.search(recorded.route))
        ):
            user.access_token = token
            if recorded.response.text is None:
                user.unmatched["authorization"] = token
            for stated in fields:
                if _key_of(stated) == "tokentype" and re.fullmatch(r"[A-Za-z]+", stated.value):
                    self._stated_scheme = "Bearer" if stated.value.lower() == "bearer" else stated.value

    def _learn_unmatched(self, recorded: RecordedRequest, fields: list[HttpField], user: _LiveUser) -> None:
        may_create = not recorded.request.is_reading  # a read may return IDs of the initial data
        values_by_key = defaultdict(set)
        for received in fields:
            is_new = (
                received.place == "body" and looks_random(received.value) and not self._values.is_taken(received.value)
            )
            if CSRF_NAME.search(received.name) and is_token_name(received.name) and len(received.value) >= 8:
                user.unmatched[_key_of(received)] = received.value
                if "nonce" not in received.name.lower():
                    user.csrf_token = received.value
            elif is_new and (is_token_name(received.name) or (may_create and is_id_name(received.name))):
                values_by_key[_key_of(received)].add(received.value)
        user.unmatched.update({key: values.pop() for key, values in values_by_key.items() if len(values) == 1})

    def is_session_value(self, text: str) -> bool:
        """Return whether a value from the database is a live cookie's value, or a part of it."""
        return len(text) >= _MIN_SESSION_LENGTH and any(text in value for value in self._cookie_values)

    def likely_cause(self, recorded: RecordedRequest, live: LiteralResponse) -> str:
        """Return a clause that says why a request may have got another response than in the recording, and what to do."""
        if live.status is None or live.status in (502, 503, 504):
            return "the application may have crashed, or may not be ready: see its log"
        if live.status == 429:
            return "the application probably limits the rate of requests: turn the limit off for the test"
        if recorded.has_incomplete_body:
            return f"the browser probably did not export the whole request, such as an uploaded file: {_RECORD_AGAIN}"
        if live.status in (404, 405, 501) and not self._has_matched and "{id}" not in recorded.route:
            return "the recording may be of another application: check `http.recording`, `http.port` and `replicas`"
        is_denied = asks_for_login(live)
        if is_denied and not (self._user(recorded).has_logged_in or recorded.is_login or recorded.has_password):
            return (
                "the user was probably logged in before the recording began: record the login too, in a private window"
            )
        if unknown := self._unknown_token(recorded):
            if not self._has_bodies:
                return f"the recording has no response bodies, so the token in {unknown} is probably stale: {_RECORD_AGAIN}"
            return (
                f"no earlier response contained the token in {unknown}, which may come from other data, an email or a "
                f"script: {_RECORD_AGAIN}, or write a flow for this request"
            )
        if is_denied and not recorded.is_login:
            if recorded.is_sanitized:
                return f"the request probably needs a cookie or a token that was not exported: {_RECORD_AGAIN}"
            return (
                "the user's login may have failed or expired: check that the account exists, and let tokens last longer"
            )
        return f"the recording probably began with other data: {_RECORD_AGAIN}, which starts from the initial data"

    def _unknown_token(self, recorded: RecordedRequest) -> str:
        """Say where a request has a token that cannot be translated, or return ""."""
        for sent in request_fields(recorded.request):
            token = sent.value.removeprefix("Bearer ")
            is_relevant = is_token_name(sent.name) or (is_id_name(sent.name) and sent.place != "header")
            is_known = self._values.knows(token) or self._guess(sent, recorded) or is_password_name(sent.name)
            if is_relevant and is_token(token) and not is_known:
                return "the path" if sent.place == "path" else f"`{printable(redact(sent.name))}`"
        return ""


def _key_of(named: HttpField) -> str:
    """Return a key that is equal for `X-Auth-Token` and `authToken`, and for `order_id` and `/orders/{id}`."""
    if is_id_name(named.name):
        return entity_of(named.name, named.owner)
    return "".join(word for word in words_of(named.name) if word not in ("x", "data"))
