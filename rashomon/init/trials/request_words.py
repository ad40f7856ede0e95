"""Splits the request of an example into words, and replaces some of them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

from rashomon.harness.mappings import without_empty
from rashomon.harness.systems.command.description import CommandOperation
from rashomon.harness.systems.http.operation import HttpOperation
from rashomon.init.trials.credentials import escape_variables
from rashomon.init.trials.example import ARGUMENT, CommandExample, Example, names_server

USUAL_HEADERS = ("Accept", "Authorization", "Content-Type")
_MAX_WORDS = 40
_IN_URL = re.compile(r"[^/?&=]+")
_IN_JSON = re.compile(r'"((?:\\.|[^"\\])*)"|-?\d[\d.eE+-]*|true|false')
_IN_STRING = re.compile(r"""\\u\w{4}|\\.|([^\s=:,;|/'"()\\]+)""")
"""Matches a word, which is its group, or an escape."""
_FORM = re.compile(r"[^\s={]+=[^&]*(&[^\s=]+=[^&]*)*")
_OPTION_AND_VALUE = re.compile(
    r"""(?P<quote>['"]?)(?:--?(?P<option>[A-Za-z][\w-]*)(?P<equals>=?))?(?P<value>.*)(?P=quote)""", re.DOTALL
)
MARK_BY_PLACEHOLDER = {
    name: chr(0xE000 + index)
    for index, name in enumerate(["key", "value", "old", "new", "request_id", "request_number"])
}


class RequestWord(NamedTuple):
    """A part of an example that may be the key or the value."""

    in_body: bool
    start: int
    end: int
    text: str
    field: str = ""
    """The name of the field or parameter that has this word as its value."""
    is_name: bool = False
    """Whether the word is itself the name of a field or parameter."""
    is_last: bool = False
    """Whether the word ends the path, or the body."""
    is_literal: bool = False
    """Whether the word is a number or a boolean in JSON."""
    header: str = ""
    """The name of the header that has the word, if it is in neither the path nor the body."""


def overlap(first: RequestWord, second: RequestWord) -> bool:
    is_same_text = (first.in_body, first.header) == (second.in_body, second.header)
    return first == second or (is_same_text and first.start < second.end and second.start < first.end)


def words_in(example: Example) -> list[RequestWord]:
    is_command = isinstance(example, CommandExample)
    words = list(_words_in_arguments(example.path) if is_command else _words_in_url(example.path, in_body=False))
    body = example.body or ""
    if has_json(example):
        words += _words_in_json(body)
    elif _FORM.fullmatch(body):
        words += _words_in_url(body, in_body=True)
    elif body:
        words += _words_in_string(RequestWord(True, 0, len(body), body, is_last=True))
    return words[:_MAX_WORDS]


def words_in_headers(example: Example) -> Iterator[RequestWord]:
    for name, text in example.headers.items():
        if name not in USUAL_HEADERS and (match := re.search(r'[^"]+(?="?$)', text)):
            yield RequestWord(False, *match.span(), match[0], name, header=name)


def _words_in_url(text: str, in_body: bool) -> Iterator[RequestWord]:
    end = len(text.partition("?")[0].rstrip("/"))
    previous = ""
    for match in _IN_URL.finditer(text):
        field = previous if text.endswith("=", 0, match.start()) else ""
        previous = match[0]
        is_name = text.startswith("=", match.end())
        is_last = match.end() in (end, len(text))
        yield RequestWord(in_body, *match.span(), match[0], field, is_name, is_last)


def _words_in_arguments(text: str) -> Iterator[RequestWord]:
    """Yield each argument of a command without its quotes and the name of its option, and the parts of the argument."""
    arguments = list(ARGUMENT.finditer(text))
    option = ""
    position = 0
    for match in arguments:
        parts = _OPTION_AND_VALUE.fullmatch(match[0])
        assert parts is not None
        field = parts["option"] or option
        option = ""
        if parts["option"] and not parts["equals"]:
            option = parts["option"]
        elif (value := parts["value"]) and not names_server(match[0]):
            position += 1
            start = match.start() + parts.start("value")
            whole = RequestWord(False, start, start + len(value), value, field, is_last=match is arguments[-1])
            # After a verb and a key, a text in quotes is a value. Before them, it may be a statement.
            words = [whole] if parts["quote"] and position > 2 and not _is_json(value) else _words_in_argument(whole)
            yield from (word._replace(in_body=False, is_literal=False) for word in words)


def _words_in_argument(whole: RequestWord) -> Iterator[RequestWord]:
    if _is_json(whole.text):
        for word in _words_in_json(whole.text):
            yield word._replace(start=whole.start + word.start, end=whole.start + word.end)
    elif re.search(r"""[(),;'"]""", whole.text):  # as in `put("a", "b")`
        parts = [part for part in _IN_STRING.finditer(whole.text) if part[1]]
        quoted = [part for part in parts if whole.text.endswith(("'", '"'), 0, part.start())]
        if quoted and whole.text[: quoted[0].start()].count(" ") > 2:  # the other words of a statement are names
            parts = [part for part in parts if part in quoted or part[0].isdecimal()]
        for part in parts:
            yield whole._replace(start=whole.start + part.start(), end=whole.start + part.end(), text=part[0])
    else:
        name = whole.text.lstrip("/") or whole.text  # a key keeps its prefix
        yield from _words_in_string(whole._replace(start=whole.end - len(name), text=name))


def _words_in_json(body: str) -> Iterator[RequestWord]:
    field = ""
    for match in _IN_JSON.finditer(body):
        rest = body[match.end() :].lstrip()
        is_last = not rest.strip("]} \n\t")
        if match[1] is None:
            yield RequestWord(True, *match.span(), match[0], field, is_last=is_last, is_literal=True)
        elif rest.startswith(":"):
            field = match[1]
            yield RequestWord(True, *match.span(1), match[1], is_name=True)
        else:
            yield from _words_in_string(RequestWord(True, *match.span(1), match[1], field, is_last=is_last))


def _words_in_string(whole: RequestWord) -> Iterator[RequestWord]:
    """Yield a string, and then its words if it has several, as `SET foo bar` does."""
    yield whole
    parts = [part for part in _IN_STRING.finditer(whole.text) if part[1]]
    for part in parts if len(parts) > 1 else ():
        yield RequestWord(
            True, whole.start + part.start(), whole.start + part.end(), part[0], is_last=part is parts[-1]
        )


def has_json(example: Example) -> bool:
    return _is_json(example.body or "")


def _is_json(text: str) -> bool:
    """Return whether a text is a JSON object, array or string. A bare number is sent like any other text."""
    try:
        return isinstance(json.loads(text), dict | list | str)
    except (ValueError, RecursionError):
        return False


def with_mark(example: Example, word: RequestWord, mark: str) -> Example:
    def marked(text: str) -> str:
        return text[: word.start] + (f'"{mark}"' if word.is_literal else mark) + text[word.end :]

    if word.header:
        return replace(example, headers={**example.headers, word.header: marked(example.headers[word.header])})
    return (
        replace(example, body=marked(example.body or ""))
        if word.in_body
        else replace(example, path=marked(example.path))
    )


def template_of(marked: Example, is_json: bool) -> dict[str, Any]:
    """Return the keys of an operation that sends an example, with placeholders for its marks."""
    text = escape_variables(json.dumps(_request_keys(marked, is_json), ensure_ascii=False))
    for name, mark in MARK_BY_PLACEHOLDER.items():
        text = text.replace(mark, f"{{{name}}}")
    operation: dict[str, Any] = json.loads(text)
    return operation


def placeholders_of(example: Example, operation: dict[str, Any]) -> set[str]:
    """Return the placeholders in an operation for an example, other than its server. Raises `ValidationError`."""
    if isinstance(example, CommandExample):
        return CommandOperation.model_validate(operation).placeholders - {"host", "port"}
    return HttpOperation.model_validate(operation).placeholders


def _request_keys(example: Example, is_json: bool) -> dict[str, Any]:
    if not isinstance(example, CommandExample):
        return {"request": f"{example.method} {example.path}", **_body_keys(example, is_json)}
    session = example.call if example.is_session else ""
    keys = {"session": session, "request": example.request, "input": example.opening or example.body}
    return without_empty(keys)


def _body_keys(example: Example, is_json: bool) -> dict[str, Any]:
    """Return the keys of a request that send the body and the headers of an example."""
    headers = dict(example.headers)
    media_type = headers.pop("Content-Type", "")
    keys: dict[str, Any] = {}
    if example.body is None:
        pass
    elif is_json:
        keys["body"] = json.loads(example.body)
        headers |= {"Content-Type": media_type} if "+json" in media_type else {}
    elif _FORM.fullmatch(example.body) and (not media_type or "form" in media_type):
        keys["form"] = dict(parse_qsl(example.body, keep_blank_values=True))
        headers |= {"Content-Type": media_type} if media_type.startswith("multipart/") else {}
    else:
        keys["body"] = example.body
        headers["Content-Type"] = media_type or "application/x-www-form-urlencoded"  # the default of curl
    return {**keys, "headers": headers} if headers else keys
