"""Tells the users in one HAR file apart, by following each cookie and token from the response that issued it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from rashomon.flows.har.cookies import SESSION_COOKIE, received_cookies, sent_cookies
from rashomon.flows.har.fields import request_fields, response_fields
from rashomon.flows.har.har_file import HarEntry
from rashomon.flows.har.names import is_password_name, looks_random
from rashomon.flows.har.secrets import access_token, has_password, is_credential_header, is_token_name

_ACCOUNT_FIELD = re.compile(r"(?i)(e-?mail|user|name|login|identifier|identity)\]?$")
_USER_NAME = re.compile(r"(?i)(x-)?(remote-|forwarded-)?(user|customer)([-_]?(id|name))?|uid")


@dataclass(eq=False)
class BrowserUser:
    follows_logout: bool = False
    accounts: set[str] = field(default_factory=set)
    """The names and addresses with which the user has signed up or logged in."""
    has_credentials: bool = False
    successor: BrowserUser | None = None
    """The user who has the browser and its remaining cookies after this user's logout."""


class UserTracker:
    """Assigns the entries of one file to users. Pass the entries in the order of time."""

    def __init__(self, entries: Sequence[HarEntry]) -> None:
        self._is_sanitized = not any(
            _shows_credentials(entry) or entry.response.header("set-cookie") for entry in entries
        )
        self._latest = BrowserUser()
        self._user_by_credential: dict[str, BrowserUser] = {}
        self._user_by_account: dict[str, BrowserUser] = {}
        self._shared_credentials: set[str] = set()
        self._unanswered_logins: list[BrowserUser] = []
        """The users whose token is unknown, because the file lacks the body of the login's response."""

    def is_sanitized(self, entry: HarEntry) -> bool:
        # Without a response, browsers export only provisional headers.
        return self._is_sanitized or (entry.response.status is None and not _shows_credentials(entry))

    def log_out(self, entry: HarEntry) -> None:
        user = self.user_of(entry, is_login=False)
        user.successor = self._latest = BrowserUser(follows_logout=True)

    def user_of(self, entry: HarEntry, is_login: bool) -> BrowserUser:
        fields = request_fields(entry.request)
        headers = [
            sent.value.rpartition(" ")[2]
            for sent in sorted(fields, key=lambda sent: sent.name != "authorization")
            if is_credential_header(sent) or (sent.place == "header" and _USER_NAME.fullmatch(sent.name))
            if sent.name.startswith("x-") or not self._is_sanitized
        ]
        cookies = _identifying(sent_cookies(entry.request))
        issued = _identifying(received_cookies(entry.response))
        tokens = [
            sent.value for sent in fields if is_login and is_token_name(sent.name) and not is_password_name(sent.name)
        ]
        accounts = []
        if is_login or has_password(entry.request):
            accounts = [
                sent.value
                for sent in fields
                if sent.place != "header" and _ACCOUNT_FIELD.search(sent.name) and sent.value
            ]
        received = [] if "html" in entry.response.header("content-type") else response_fields(entry.response)

        user = self._owner([*headers[:1], *cookies, *tokens])
        if accounts and access_token(received) and (is_login or self._is_sanitized):
            user = self._account_user(accounts, user or self._latest, is_same_client=user is not None)
        elif user is None and headers:
            user = self._unanswered_logins.pop(0) if self._unanswered_logins else self._new_user()
        elif user is None and not self.is_sanitized(entry):
            if accounts:
                user = self._account_user(accounts, self._latest, is_same_client=False)
            elif issued or cookies:
                user = self._new_user()
        user = self._latest = user or self._latest

        if is_login or not user.accounts:
            user.accounts.update(accounts)
            self._user_by_account.update(dict.fromkeys(accounts, user))
        if is_login and entry.response.text is None and entry.response.status in (200, 201):
            self._unanswered_logins.append(user)
        self._shared_credentials.update(cookie for cookie in issued if self._owner([cookie]) not in (None, user))
        new_tokens = (token.value.rpartition(" ")[2] for token in received if is_token_name(token.name))
        for credential in (*headers[:1], *cookies, *issued, *new_tokens):
            self._user_by_credential.setdefault(credential, user)
            user.has_credentials = True
        return user

    def _owner(self, credentials: Sequence[str]) -> BrowserUser | None:
        for credential in credentials:
            if credential not in self._shared_credentials and (user := self._user_by_credential.get(credential)):
                while user.successor:
                    user = self._user_by_credential[credential] = user.successor
                return user
        return None

    def _account_user(self, accounts: Sequence[str], current: BrowserUser, is_same_client: bool) -> BrowserUser:
        """Return the user who signs up or logs in. A client that keeps tokens can change its user without a logout."""
        if not current.accounts and (is_same_client or self._is_sanitized):
            return current
        known = self._user_by_account.get(max(accounts, key=lambda account: "@" in account))
        return known if known and not known.successor else self._new_user()

    def _new_user(self) -> BrowserUser:
        return BrowserUser() if self._latest.has_credentials or self._latest.accounts else self._latest


def _shows_credentials(entry: HarEntry) -> bool:
    return "cookie" in entry.request.headers or "authorization" in entry.request.headers


def _identifying(cookies: Mapping[str, str]) -> list[str]:
    """Return the cookies that may identify a browser, with session cookies first."""
    return [
        f"{name}={value}"
        for name, value in sorted(cookies.items(), key=lambda cookie: not SESSION_COOKIE.search(cookie[0]))
        if value not in ("", '""', "deleted")
        if SESSION_COOKIE.search(name) or _USER_NAME.fullmatch(name) or looks_random(value)
    ]
