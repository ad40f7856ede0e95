"""Parses one HAR file, and evens out the differences between the programs that write such files."""

from __future__ import annotations

import base64
import json
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from operator import attrgetter
from pathlib import Path
from string import punctuation
from typing import Any, NamedTuple
from urllib.parse import SplitResult, quote, quote_plus, urlsplit

import msgspec

from rashomon.checking.history.flow_trials import READING_METHODS
from rashomon.common.errors import BadInput
from rashomon.flows.har.assets import is_asset
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse
from rashomon.flows.har.fields import boundary_of

_HTTP_NAME = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_DROPPED_HEADER = re.compile(
    r"connection|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade|http2-settings|expect|content-length"
    r"|accept-encoding|range|if-range|if-modified-since"
)
_DEVELOPMENT_PATH = re.compile(
    r"/(@vite|@react-refresh|__vite|__webpack|__nextjs|sockjs-node|\.well-known/appspecific)"
)
_DEFAULT_DURATION_MILLISECONDS = 1000
_EMPTY_UPLOAD = re.compile(rb'filename="[^"\r\n]+"\r\n(?:[^\r\n]+\r\n)?\r\n\r\n--')


class HarEntry(NamedTuple):
    time: datetime
    host: str
    port: int | None
    request: LiteralRequest
    response: LiteralResponse
    is_websocket: bool
    has_incomplete_body: bool
    service_worker_until: datetime | None = None
    """The end of the period in which a service worker handled the request, if one did."""
    is_split_form: bool = False
    """Whether the entry has only the body of a redirected form, as a `GET`, or only its `POST`, without the body."""
    problem: str = ""
    """Why the entry cannot be replayed, and what to do. This matters only for a request to the application."""


class _HarPair(msgspec.Struct, rename="camel"):
    name: str
    value: str | None = None
    file_name: str | None = None
    content_type: str | None = None


class _HarBody(msgspec.Struct, rename="camel"):
    mime_type: str | None = None
    text: str | None = None
    encoding: str | None = None
    params: list[_HarPair] | None = None
    attachment: str | None = msgspec.field(default=None, name="_file")


class _HarRequest(msgspec.Struct, rename="camel"):
    method: str
    url: str
    headers: list[_HarPair] = []
    post_data: _HarBody | None = None


class _HarResponse(msgspec.Struct):
    status: int | None = None
    headers: list[_HarPair] = []
    content: _HarBody | None = None
    is_from_service_worker: bool | None = msgspec.field(default=None, name="_fetchedViaServiceWorker")


class _HarExchange(msgspec.Struct, rename="camel"):
    started_date_time: str
    request: _HarRequest
    response: _HarResponse | None = None
    milliseconds: float | None = msgspec.field(default=None, name="time")
    resource_type: str | None = msgspec.field(default=None, name="_resourceType")


class _HarLog(msgspec.Struct):
    entries: list[msgspec.Raw]


class _HarDocument(msgspec.Struct):
    log: _HarLog


def read_entries(path: Path) -> list[HarEntry]:
    """Return the entries in the order of time, without assets, preflights and event streams. Raises `BadInput` or `OSError`."""
    entries = []
    for number, raw in enumerate(_raw_entries(path), 1):
        parsed = None
        try:
            parsed = json.loads(bytes(raw).decode(errors="surrogateescape")) if isinstance(raw, msgspec.Raw) else raw
            entry = _convert(msgspec.convert(parsed, _HarExchange, strict=False), path.parent)
        except (msgspec.ValidationError, ValueError, OverflowError, RecursionError) as error:
            # The other errors may quote a secret.
            reason = error if isinstance(error, msgspec.ValidationError) else "malformed time, method, URL or body"
            problem = f"entry {number} is not valid HAR ({reason}): export the recording again"
            entry = _malformed_entry(parsed, path, problem)
        if entry:
            entries.append(entry)
    entries.sort(key=lambda entry: entry.time)
    return list(_without_forwarded(entries))


def _malformed_entry(parsed: Any, path: Path, problem: str) -> HarEntry | None:
    """Convert only the time, the method and the URL of an entry. Raises `BadInput` if these are malformed too."""
    match parsed:
        case {"startedDateTime": str(time), "request": {"method": str(method), "url": str(url)}}:
            with suppress(ValueError):
                entry = _convert(_HarExchange(time, _HarRequest(method, url)), path.parent)
                return entry and entry._replace(problem=problem)
    raise BadInput(f"{path}: {problem}") from None


def _without_forwarded(entries: list[HarEntry]) -> Iterator[HarEntry]:
    """Omit each request that a service worker has passed on. Chrome lists the worker's own request too."""
    unmatched = [entry for entry in entries if entry.service_worker_until is None]
    for entry in entries:
        if (index := _index_of_twin(entry, unmatched)) is None:
            yield entry
        else:
            del unmatched[index]


def _index_of_twin(entry: HarEntry, candidates: list[HarEntry]) -> int | None:
    """Find an equal request that began while a service worker handled `entry`. The candidates are ordered by time."""
    if entry.service_worker_until is None:
        return None
    content_of = attrgetter("host", "port", "request.method", "request.path", "request.body")
    start = bisect_left(candidates, entry.time, key=attrgetter("time"))
    end = bisect_right(candidates, entry.service_worker_until, key=attrgetter("time"))
    return next((index for index in range(start, end) if content_of(candidates[index]) == content_of(entry)), None)


def _raw_entries(path: Path) -> list[Any]:
    data = path.read_bytes()
    if data.startswith((b"PK\x03\x04", b"\x1f\x8b", b"\x78\xda")):
        raise BadInput(f"{path}: is compressed: unpack it, and name the HAR file that it contains")
    with suppress(msgspec.DecodeError, ValueError, RecursionError):
        return msgspec.json.decode(data, type=_HarDocument).log.entries
    # This parser needs more memory, but accepts UTF-16 and the lone surrogates that stand for binary data.
    text = data.decode(json.detect_encoding(data), "replace")
    try:
        match json.loads(text):
            case {"log": {"entries": list(entries)}}:
                return entries
    except (ValueError, RecursionError) as error:
        if re.match(r'\s*\{\s*"log"', text):
            raise BadInput(f"{path}: is truncated or damaged ({error}): export the recording again") from None
    raise BadInput(f"{path}: is not a HAR file, which is JSON with a list `log.entries`: export the recording as HAR")


def _convert(exchange: _HarExchange, directory: Path) -> HarEntry | None:
    if not exchange.request.url.lower().startswith(("http:", "https:", "ws:", "wss:")):
        return None
    url = urlsplit(exchange.request.url)
    method = exchange.request.method.upper()
    if not _HTTP_NAME.fullmatch(method):
        raise ValueError(method)
    headers = _request_headers(exchange.request, url)
    recorded = exchange.response or _HarResponse()
    content = recorded.content or _HarBody()
    status = recorded.status if recorded.status and recorded.status > 0 else None
    response = LiteralResponse(status, tuple(_header_lines(recorded.headers)))
    is_websocket = url.scheme in ("ws", "wss") or status == 101 or "sec-websocket-key" in headers or "EIO=" in url.query
    media_type = content.mime_type or response.header("content-type")
    purpose = exchange.resource_type or headers.get("sec-fetch-dest", "")
    is_stream = purpose == "eventsource" or "text/event-stream" in (media_type.partition(";")[0], headers.get("accept"))
    if (
        method in ("OPTIONS", "CONNECT")
        or (is_asset(method, url.path, status, media_type, purpose) and not is_websocket)
        or (is_stream and method in READING_METHODS)
        or _DEVELOPMENT_PATH.match(url.path)
        or response.header("non-authoritative-reason")  # Chrome redirected without sending the request
    ):
        return None
    length = int(headers.get("content-length") or 0)
    body = _request_body(exchange.request.post_data or _HarBody(), headers, length, directory)
    is_incomplete = len(body) != length if length else _EMPTY_UPLOAD.search(body) is not None
    path = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), punctuation, errors="replace")
    time = datetime.fromisoformat(exchange.started_date_time)
    time = time if time.tzinfo else time.replace(tzinfo=UTC)
    duration = exchange.milliseconds or _DEFAULT_DURATION_MILLISECONDS
    with suppress(ValueError):  # Firefox truncates long bodies, also in the middle of base64
        response = response._replace(text=_content(content, directory).decode(errors="replace") or None)
    return HarEntry(
        time,
        url.hostname or "",
        url.port,
        LiteralRequest(method, path, {name: value for name, value in headers.items() if _is_sent(name, method)}, body),
        response,
        is_websocket,
        is_incomplete or (not body and "multipart/" in headers.get("content-type", "")),
        time + timedelta(milliseconds=duration) if recorded.is_from_service_worker else None,
        _is_split_form(method, exchange.request.post_data, headers, status),
    )


def _is_split_form(method: str, posted: _HarBody | None, headers: dict[str, str], status: int | None) -> bool:
    content_type = headers.get("content-type", "")

    if method == "GET":
        has_body = posted is not None and bool(posted.text or posted.params)
        is_form = "urlencoded" in content_type or "multipart/" in content_type
        return has_body and is_form and "content-length" not in headers
    lacks_body = posted is None and headers.get("content-length") != "0"
    return method == "POST" and lacks_body and "urlencoded" in content_type and status in range(300, 400)


def _header_lines(headers: list[_HarPair]) -> Iterator[tuple[str, str]]:
    """Yield the headers without those of HTTP/2, such as `:path`. Firefox joins repeated headers with newlines."""
    for header in headers:
        if _HTTP_NAME.fullmatch(header.name):
            for line in re.split(r"[\r\n\0]+", (header.value or "").strip()):
                is_latin = line.isascii() or max(line) <= "\xff"
                yield header.name.lower(), line if is_latin else _as_bytes(line).decode("latin-1")


def _request_headers(request: _HarRequest, url: SplitResult) -> dict[str, str]:
    headers: dict[str, str] = {}
    for name, value in _header_lines(request.headers):
        separator = "; " if name == "cookie" else ", "
        headers[name] = value if headers.get(name, value) == value else headers[name] + separator + value
    headers.setdefault("host", quote(url.netloc.rpartition("@")[2], punctuation))
    return headers


def _is_sent(header: str, method: str) -> bool:
    return not _DROPPED_HEADER.fullmatch(header) and not (header.startswith("if-") and method in READING_METHODS)


def _request_body(posted: _HarBody, headers: dict[str, str], length: int, directory: Path) -> bytes:
    """Return a request's body, and adjust the headers that describe it. `length` is the recorded `Content-Length`."""
    if posted.mime_type and (posted.text or posted.params) and not length:  # the headers are incomplete
        headers.setdefault("content-type", posted.mime_type)
    if posted.text and not posted.encoding:
        if len(posted.text) == length:  # mitmproxy and Firefox store binary data with one character for each byte
            with suppress(UnicodeError):
                return posted.text.encode("latin-1")
        headers.pop("content-encoding", None)  # mitmproxy stores the decompressed body
    if (body := _content(posted, directory)) or not posted.params:
        return body
    if "multipart/" not in headers.get("content-type", ""):
        return "&".join(f"{_form_text(pair.name)}={_form_text(pair.value or '')}" for pair in posted.params).encode()
    if not boundary_of(headers):
        headers["content-type"] += "; boundary=RashomonFormBoundary"
    delimiter = f"--{boundary_of(headers)}"
    return _as_bytes("".join(f"{delimiter}\r\n{_form_part(pair)}\r\n" for pair in posted.params) + f"{delimiter}--\r\n")


def _form_text(text: str) -> str:
    """Encode a name or a value of `params`, unless it is encoded already, as in Chrome's files."""
    is_encoded = "%" in text and re.fullmatch(r"(?a)(?:[\w.*+~-]|%[0-9A-F]{2})+", text)
    return text if is_encoded else quote_plus(_as_bytes(text))


def _form_part(pair: _HarPair) -> str:
    head = f'Content-Disposition: form-data; name="{pair.name}"'
    if pair.file_name is not None:
        head += f'; filename="{pair.file_name}"\r\nContent-Type: {pair.content_type or "application/octet-stream"}'
    return f"{head}\r\n\r\n{pair.value or ''}"


def _content(body: _HarBody, directory: Path) -> bytes:
    if body.attachment:
        file = (directory / body.attachment).resolve()
        # Playwright names attachments by their SHA-1. A recording must not make Rashomon send any other file.
        if file.is_relative_to(directory.resolve()) and re.fullmatch(r"[0-9a-f]{40}", file.stem) and file.is_file():
            return file.read_bytes()
    return base64.b64decode(body.text or "") if body.encoding == "base64" else _as_bytes(body.text or "")


def _as_bytes(text: str) -> bytes:
    try:
        return text.encode(errors="surrogateescape")
    except UnicodeError:
        return text.encode(errors="replace")
