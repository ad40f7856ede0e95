"""Turns HAR files into a recording: selects the requests to the application, merges them by time, and names them."""

from __future__ import annotations

import ipaddress
import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from rashomon.common.errors import BadInput
from rashomon.flows.har.cookies import SESSION_COOKIE, received_cookies, sent_cookies
from rashomon.flows.har.exchanges import RecordedRequest, Recording
from rashomon.flows.har.fields import request_fields, response_fields
from rashomon.flows.har.har_file import HarEntry, read_entries
from rashomon.flows.har.names import is_password_name, looks_random
from rashomon.flows.har.routes import is_login, is_logout, printable, route_of
from rashomon.flows.har.secrets import (
    access_token,
    has_password,
    is_credential_header,
    is_token_name,
    request_secrets,
    response_secrets,
    short_passwords,
    unnamed_passwords,
)
from rashomon.harness.systems.external import ExternalSystem
from rashomon.secrets.redact import learn_issued, learn_secrets

MAX_FILE_BYTES = 500_000_000
_DEFAULT_PORTS = (80, 443)

_ACCOUNT_FIELD = re.compile(r"(?i)(e-?mail|user|name|login|identifier|identity)\]?$")
_USER_NAME = re.compile(r"(?i)(x-)?(remote-|forwarded-)?(user|customer)([-_]?(id|name))?|uid")


class _HarVersion(NamedTuple):
    path: Path
    inode: int
    modified_ns: int
    size: int


class _WebOrigin(NamedTuple):
    host: str
    port: int | None

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else host


def recording_of(system: ExternalSystem) -> Recording:
    """Read the files of a description's `http.recording`. Raises `BadInput`."""
    assert system.http is not None
    assert system.http.recording is not None
    port = system.published_port() or system.http.first_port
    return read_recording(system.recording_files(), port, system.http.recording.origins)


def read_recording(paths: Sequence[Path], port: int, origins: Sequence[str] = ()) -> Recording:
    """Read HAR files unless they are cached, and redact their secrets from now on. Raises `BadInput`.

    `origins` selects the requests to the application. If it is empty, the origin is guessed, with `port` as a hint.
    """
    try:
        recording = _read(tuple(map(_version_of, dict.fromkeys(paths))), port, tuple(origins))
    except OSError as error:
        raise BadInput(f"{error.filename}: cannot read the recording ({error.strerror}): check the path") from None
    learn_issued(recording.secrets)
    learn_secrets(recording.short_passwords)
    return recording


def _version_of(path: Path) -> _HarVersion:
    status = path.stat()
    if not path.is_file():
        raise BadInput(f"{path}: is not a regular file: name a HAR file")
    if status.st_size > MAX_FILE_BYTES:
        raise BadInput(
            f"{path}: is larger than the limit of {MAX_FILE_BYTES // 1_000_000} MB for a recording: record fewer "
            "requests, or export them without images and scripts"
        )
    return _HarVersion(path, status.st_ino, status.st_mtime_ns, status.st_size)


@lru_cache(maxsize=4)
def _read(files: tuple[_HarVersion, ...], port: int, origins: tuple[str, ...]) -> Recording:
    left_out: defaultdict[str, list[str]] = defaultdict(list)
    entries_by_path = {file.path: read_entries(file.path) for file in files}
    all_entries = list(chain(*entries_by_path.values()))
    if all(entry.is_websocket for entry in all_entries):
        raise BadInput(
            f"{files[0].path}: has no HTTP requests, apart from any for assets: start recording before you use the application"
        )
    secrets = {
        secret for entry in all_entries for secret in request_secrets(entry.request) | response_secrets(entry.response)
    }
    recorded = {_origin_of(entry) for entry in all_entries if not entry.is_websocket}
    stated = {_find_origin(name, recorded) for name in origins}
    timeline: list[tuple[HarEntry, UserTracker]] = []
    for path, entries in entries_by_path.items():
        guessed = _application_origin([entry for entry in entries if not entry.is_websocket], port)
        selected = []
        for entry in entries:
            if entry.is_websocket:
                left_out["WebSockets"].append(route_of(entry.request, secrets))
            elif _origin_of(entry) in (stated or [guessed]):
                selected.append(entry)
            elif not entry.request.is_reading:
                left_out["requests to other hosts"].append(route_of(entry.request, secrets, shows_host=True))
        _require_replayable(path, selected, secrets)
        tracker = UserTracker(selected)
        timeline += [(entry, tracker) for entry in selected]

    requests: list[RecordedRequest] = []
    count_by_route: Counter[str] = Counter()
    name_by_user: dict[BrowserUser, str] = {}
    for entry, tracker in sorted(timeline, key=lambda pair: pair[0].time):
        route = route_of(entry.request, secrets)
        if is_logout(route):
            tracker.log_out(entry)
            left_out["logouts"].append(route)
            continue
        sends_password = has_password(entry.request)
        logs_in = is_login(route, sends_password)
        user = tracker.user_of(entry, logs_in)
        count_by_route[route] += 1
        requests.append(
            RecordedRequest(
                number=len(requests) + 1,
                route=route,
                name=_numbered(route, count_by_route[route]),
                user=name_by_user.setdefault(user, f"user{len(name_by_user) + 1}"),
                request=entry.request,
                response=entry.response,
                has_password=sends_password,
                is_login=logs_in,
                has_incomplete_body=entry.has_incomplete_body,
                is_sanitized=tracker.is_sanitized(entry),
                follows_logout=user.follows_logout,
            )
        )
    bodies = [entry.response.text or "" for entry in all_entries]
    secrets |= unnamed_passwords((request.request for request in requests), bodies)
    short = short_passwords(entry.request for entry in all_entries)
    return Recording(requests, {reason: _names(routes) for reason, routes in left_out.items()}, secrets, short)


def _require_replayable(path: Path, entries: Sequence[HarEntry], secrets: set[str]) -> None:
    posted = {entry.request.body for entry in entries if not entry.request.is_reading} - {b""}
    for entry in entries:
        if entry.problem:
            raise BadInput(f"{path}: {entry.problem}")
        if entry.is_split_form and entry.request.body not in posted:
            route = route_of(entry.request, secrets)
            if not is_logout(route):
                raise BadInput(
                    f"{path}: a redirected form is incomplete at {route}, as in the files that Safari exports: "
                    "record with `rashomon up --record`, or export from Chrome or Firefox"
                )


def _numbered(route: str, number: int) -> str:
    return route if number == 1 else f"{route} #{number}"


def _names(routes: list[str]) -> list[str]:
    return [_numbered(route, index + 1) for route, count in Counter(routes).items() for index in range(count)]


def _application_origin(entries: list[HarEntry], port: int) -> _WebOrigin | None:
    """Choose the origin that receives the application's writes, as opposed to a front end's server or an analytics service."""
    if not entries:
        return None
    candidates = [entry for entry in entries if _is_local(entry.host)]
    if not candidates:
        pages = [entry for entry in entries if "html" in entry.response.header("content-type")]
        site = Counter(_site(entry.host) for entry in pages or entries).most_common(1)[0][0]
        candidates = [entry for entry in entries if _site(entry.host) == site]
    requests = Counter(map(_origin_of, candidates))
    writes = Counter(_origin_of(entry) for entry in candidates if not entry.request.is_reading)
    hint = None if port in _DEFAULT_PORTS else port
    return max(writes or requests, key=lambda origin: (origin.port == hint, writes[origin], requests[origin]))


def _find_origin(name: str, recorded: set[_WebOrigin]) -> _WebOrigin:
    """Return the recorded origin that an entry of `origins` names. Raises `BadInput`."""
    with suppress(ValueError):
        url = urlsplit(name if "://" in name else f"//{name}")
        if (origin := _normalized_origin(url.hostname or "", url.port)) in recorded:
            return origin
    choices = ", ".join(sorted(printable(str(origin)) for origin in recorded))
    raise BadInput(f"`origins` names {name!r}, to which the recording has no request: choose from {choices}")


def _origin_of(entry: HarEntry) -> _WebOrigin:
    return _normalized_origin(entry.host, entry.port)


def _normalized_origin(host: str, port: int | None) -> _WebOrigin:
    is_loopback = host in ("127.0.0.1", "::1", "0.0.0.0")
    return _WebOrigin("localhost" if is_loopback else host, None if port in _DEFAULT_PORTS else port)


def _is_local(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_private
    except ValueError:
        return re.search(r"^[^.]*$|\.(localhost|local|test|internal)$", host) is not None


def _site(host: str) -> str:
    return ".".join(host.split(".")[-2:])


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
