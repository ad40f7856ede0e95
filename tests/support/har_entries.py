"""Builds HAR files and live responses for the tests of recordings."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from rashomon.flows.har.exchanges import LiteralResponse, Recording
from rashomon.flows.har.reader import read_recording


def reply(body: Any = None, status: int | None = 200, **headers: str) -> LiteralResponse:
    text = body if body is None or isinstance(body, str) else json.dumps(body)
    return LiteralResponse(status, tuple((name.replace("_", "-"), value) for name, value in headers.items()), text)


def entry(line: str, body: Any = None, response: LiteralResponse | None = None, **headers: str) -> dict[str, Any]:
    """Return the entry for a line such as `POST /orders`. A text is sent as a form, and any other body as JSON."""
    method, url = line.split(" ", 1)
    response = response or reply()
    request = {
        "method": method,
        "url": f"http://localhost:8080{url}" if url.startswith("/") else url,
        "headers": [{"name": name.replace("_", "-").title(), "value": value} for name, value in headers.items()],
    }
    if isinstance(body, str):
        request["postData"] = {"mimeType": "application/x-www-form-urlencoded", "text": body}
    elif body is not None:
        request["postData"] = {"mimeType": "application/json", "text": json.dumps(body)}
    return {
        "startedDateTime": "2025-03-01T10:00:00.000Z",
        "request": request,
        "response": {
            "status": response.status,
            "headers": [{"name": name, "value": value} for name, value in response.headers],
            "content": {"text": response.text},
        },
    }


def write_har(path: Path, *entries: dict[str, Any], encoding: str = "utf-8") -> Path:
    path.write_text(json.dumps({"log": {"version": "1.2", "entries": entries}}), encoding)
    return path


def recording_of(directory: Path, *entries: dict[str, Any]) -> Recording:
    return read_recording([write_har(directory / f"{len(list(directory.iterdir()))}.har", *entries)], 8000)
