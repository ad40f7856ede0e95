"""Turns HAR files into a recording: selects the requests to the application, merges them by time, and names them."""

from __future__ import annotations

import ipaddress
import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from rashomon.flows.har.exchanges import RecordedRequest, Recording
from rashomon.flows.har.har_file import HarEntry, read_entries
from rashomon.flows.har.routes import is_login, is_logout, printable, route_of
from rashomon.flows.har.secrets import (
    has_password,
    request_secrets,
    response_secrets,
    short_passwords,
    unnamed_passwords,
)
from rashomon.flows.har.users import BrowserUser, UserTracker
from rashomon.harness.errors import BadInput
from rashomon.harness.systems.external import ExternalSystem
from rashomon.secrets.redact import learn_issued, learn_secrets

MAX_FILE_BYTES = 500_000_000
_DEFAULT_PORTS = (80, 443)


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
