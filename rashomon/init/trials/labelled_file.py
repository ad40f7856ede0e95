"""Writes requests as the labelled lines that `labels.py` reads, so that the user can correct a guess."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from rashomon.common.text import visible
from rashomon.init.trials.commands import join_arguments
from rashomon.init.trials.credentials import Credentials
from rashomon.init.trials.example import CommandExample
from rashomon.init.trials.lines import Candidate, LabelledLines, request_of
from rashomon.secrets.redact import redact

_HEADING = """\
# Correct these lines, and give this file to `rashomon init --examples`. Only `read:`, and `write:` or `create:`, are required.
# The other labels are setup, delete, cas ({old} and {new}), leader, session, and for a queue enqueue and dequeue.
"""


LabelledRequest = tuple[str, Candidate]


def best_guesses(lines: LabelledLines) -> list[LabelledRequest]:
    """Return the likeliest request for each label, without any experiment."""
    first = lines.first_writes[:1]
    changes = lines.candidates("write", first)[:1]
    reads = lines.candidates("read", first)[:1]
    by_label = {"setup": lines.candidates("setup"), "create": first if changes else [], "write": changes or first}
    by_label["read"] = reads
    by_label |= {f: lines.candidates(f, first + reads)[:1] for f in ("delete", "cas") if lines.shown(f)}
    by_label["leader"] = lines.candidates("leader")[:1]
    return [(label, request) for label, requests in by_label.items() for request in requests]


def sample_file(program: str) -> str:
    """Return the file for a text in which no request was found."""
    if program:
        return f"{_HEADING}write: {program} put {{key}} {{value}}\nread: {program} get {{key}}\n"
    url = "localhost:8000/kv/{key}"
    return f"{_HEADING}write: curl -X PUT {url} -d {{value}}\nread: curl {url}\n"


def format_file(
    requests: Iterable[LabelledRequest], credentials: Credentials, response_by_request: Mapping[str, str]
) -> str:
    """Return the text of a file. `response_by_request` has the responses to quote, by `request_of`."""
    lines = []
    session = None
    for label, candidate in requests:
        example = candidate.example
        is_command = isinstance(example, CommandExample)
        operation = credentials.as_variables(candidate.operation, is_command=is_command)
        own = []
        if operation.get("session", session) != session:
            session = operation["session"]
            own += [f"session: {text}" for text in (session, *operation.get("input", "").splitlines())]
        request = _command(operation) if is_command else shlex.join(_curl_words(operation, candidate))
        for line in (*own, f"{label}: {request}"):
            line = line.replace("{host}", "localhost").replace("{port}", str(example.port or "{port}"))
            lines.append(line.replace("$$", "$").replace("\n", "\\n").replace("\r", "\\r"))
        if response := response_by_request.get(request_of(candidate.operation)):
            lines.append(f"#   got {visible(redact(response))}")
    return _HEADING + "".join(f"{line}\n" for line in lines)


def _command(operation: Mapping[str, str]) -> str:
    if "input" in operation and "session" not in operation:
        return f"printf {join_arguments([operation['input']])} | {operation['request']}"
    return operation["request"]


def _curl_words(operation: Mapping[str, Any], candidate: Candidate) -> Iterator[str]:
    method, _, path = operation["request"].partition(" ")
    example = candidate.example
    headers = operation.get("headers", {})
    media_type = headers.get("Content-Type", "")
    yield from ["curl"] if method == "GET" and example.body is None else ["curl", "-X", method]
    yield f"{'https://' if example.is_tls else ''}localhost{':{port}' if example.port else ''}{path}"
    for name, text in headers.items():
        yield from ("-H", f"{name}: {text}")
    for name, text in operation.get("form", {}).items():
        yield from ("--data-urlencode", f"{name}={text}")
    if "body" not in operation:
        return
    body = operation["body"]
    if not (isinstance(body, str) and media_type):
        body = json.dumps(body, ensure_ascii=False)
        for name in ("request_number", *(() if candidate.needs_strings else ("value", "old", "new"))):
            body = body.replace(f'"{{{name}}}"', f"{{{name}}}")
    yield from ("--data-raw", body)
