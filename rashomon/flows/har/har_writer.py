"""Writes requests and their responses to a HAR 1.2 file, which is valid after every entry."""

from __future__ import annotations

import base64
import json
import os
import threading
import zlib
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from importlib import metadata
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

from rashomon.checking.history.flow_trials import READING_METHODS
from rashomon.common.errors import BadInput

MAX_RESPONSE_BYTES = 8 * 2**20
"""A larger response is recorded without its body."""
_FOOTER = b"\n]}}\n"
_GZIP_OR_ZLIB = zlib.MAX_WBITS | 32

HeaderList = list[tuple[str, str]]


def header_value(headers: HeaderList, name: str) -> str:
    """Return the first header with this lowercase name, or an empty string."""
    return next((value for key, value in headers if key.lower() == name), "")


@dataclass(eq=False, repr=False)
class ProxiedExchange:
    """A request as the application received it, and as much of the response as has arrived."""

    method: str
    origin: str
    target: str
    """The path and the query."""
    headers: HeaderList
    body: bytes
    started: datetime = field(default_factory=lambda: datetime.now(UTC))
    status: int = 0
    """0 if there is no response."""
    reason: str = ""
    response_headers: HeaderList = field(default_factory=list)
    response_body: bytes | None = None

    @property
    def may_write(self) -> bool:
        return self.method not in READING_METHODS


class HarWriter:
    """A new HAR file that only its owner can read. Thread-safe."""

    def __init__(self, path: Path) -> None:
        """Create the file. Raises `BadInput` if it exists or cannot be created."""
        try:
            self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        except FileExistsError:
            raise BadInput(f"{path} already exists: delete it to record again, or choose another name") from None
        except OSError as error:
            raise BadInput(f"cannot create {path} ({error.strerror}): choose another file") from None
        self.path = path
        self.request_count = 0
        self.failure: OSError | None = None
        """The error that ended the recording, such as a full disk."""
        self._lock = threading.Lock()
        self._footer_offset = 0
        self._is_closed = False
        creator = json.dumps({"name": "rashomon", "version": metadata.version("rashomon")})
        self._append(f'{{"log": {{"version": "1.2", "creator": {creator}, "entries": [')

    def add(self, exchange: ProxiedExchange) -> None:
        entry = json.dumps(_entry(exchange))
        with self._lock:
            if self._is_closed or self.failure:
                return
            if self._append((",\n" if self.request_count else "\n") + entry):
                self.request_count += 1

    def _append(self, text: str) -> bool:
        """Replace the footer by the text and a new footer, normally in one system call. Returns whether that worked."""
        data = text.encode() + _FOOTER
        written = 0
        try:
            while written < len(data):
                written += os.pwrite(self._file, data[written:], self._footer_offset + written)
        except OSError as error:
            self.failure = error
            with suppress(OSError):
                os.ftruncate(self._file, self._footer_offset + len(_FOOTER))
                os.pwrite(self._file, _FOOTER, self._footer_offset)
            return False
        self._footer_offset += len(data) - len(_FOOTER)
        return True

    def close(self) -> None:
        """Close the file, and remove it if it has no requests."""
        with self._lock:
            self._is_closed = True
            os.close(self._file)
            if not self.request_count:
                self.path.unlink(missing_ok=True)


def _entry(exchange: ProxiedExchange) -> dict[str, Any]:
    milliseconds = max(0.0, round((datetime.now(UTC) - exchange.started).total_seconds() * 1000, 3))
    request = {
        "method": exchange.method,
        "url": exchange.origin + exchange.target,
        "queryString": _named(parse_qsl(exchange.target.partition("?")[2], keep_blank_values=True)),
        **_message(exchange.headers, exchange.body),
    }
    if exchange.body:
        request["postData"] = _content(exchange.headers, exchange.body)
    body = _decompressed(exchange.response_body, header_value(exchange.response_headers, "content-encoding"))
    response = {
        "status": exchange.status,
        "statusText": exchange.reason,
        "redirectURL": header_value(exchange.response_headers, "location"),
        **_message(exchange.response_headers, exchange.response_body),
        "content": {"size": -1 if body is None else len(body), **_content(exchange.response_headers, body)},
    }
    return {
        "startedDateTime": exchange.started.isoformat(timespec="microseconds"),
        "time": milliseconds,
        "request": request,
        "response": response,
        "cache": {},
        "timings": {"send": 0, "wait": milliseconds, "receive": 0},
    }


def _message(headers: HeaderList, body: bytes | None) -> dict[str, Any]:
    """Return the fields that requests and responses share. Cookies appear only in the headers."""
    size = -1 if body is None else len(body)
    return {"httpVersion": "HTTP/1.1", "headers": _named(headers), "cookies": [], "headersSize": -1, "bodySize": size}


def _named(pairs: HeaderList) -> list[dict[str, str]]:
    return [{"name": name, "value": value} for name, value in pairs]


def _content(headers: HeaderList, body: bytes | None) -> dict[str, str]:
    content = {"mimeType": header_value(headers, "content-type")}
    if body is None:
        return content
    try:
        return {**content, "text": body.decode()}
    except UnicodeDecodeError:
        return {**content, "text": base64.b64encode(body).decode(), "encoding": "base64"}


def _decompressed(body: bytes | None, encoding: str) -> bytes | None:
    """Return the plain body of a response, or None if it is unreadable or too large. Some servers always compress."""
    if body and encoding.lower() not in ("", "identity"):
        try:
            body = zlib.decompressobj(_GZIP_OR_ZLIB).decompress(body, MAX_RESPONSE_BYTES + 1)
        except zlib.error:
            return None
    return None if body and len(body) > MAX_RESPONSE_BYTES else body
