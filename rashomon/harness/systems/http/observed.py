"""Derives the patterns of `refused`, `missing` and `acknowledged` from responses that a cluster has sent."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

import yaml

from rashomon.harness.history.response_patterns import KEY, as_text, matches
from rashomon.harness.systems.redact import redact
from rashomon.harness.text import shorten

ResponsePattern = dict[str, Any]
"""The keys of a `RefusedResponse`, as a description writes them."""

_VERDICT_FIELD = re.compile(
    r"(?i)(^|\.)(is_?)?(ok|success\w*|status\w*|\w*code|err\w*|result|message|msg|found|exists?)$"
)
_VARYING_WORD = re.compile(r"[\w.:/@-]*\d[\w.:/@-]*")
"""Matches a word with a digit. Keys, values, terms and the names of replicas are such words."""
_ERROR_FIELDS = ("error", "message")
_MAX_DEPTH = 8
_MAX_ELEMENTS = 10
_MIN_TEXT_LENGTH = 3
_MAX_TEXT_LENGTH = 60


class ObservedResponse(NamedTuple):
    """The response of a replica to an operation on `key`."""

    replica: str
    key: str
    status: int
    body: Any
    """The parsed JSON, or else the text."""
    location: str = ""

    def __str__(self) -> str:
        text = " ".join(redact(as_text(self.body)).split())
        return f"{self.status} {shorten(text, 100)}".strip()

    def about(self, path: str) -> str:
        """Quote the response, but only its field at `path` if the whole body is too long."""
        whole = str(self)
        return str(self._replace(body={path: self.fields[path]})) if path and whole.endswith("...") else whole

    @property
    def fields(self) -> dict[str, Any]:
        """The scalar values of the body by their paths. A body that is itself a scalar has the path ""."""
        return dict(self._scalars(self.body, ()))

    def _scalars(self, value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, Any]]:
        if not isinstance(value, dict | list):
            yield ".".join(path), value
        elif len(path) < _MAX_DEPTH:
            children = value.items() if isinstance(value, dict) else enumerate(value[:_MAX_ELEMENTS])
            for name, child in children:
                part = KEY if name == self.key else str(name)
                if part and "." not in part:  # otherwise no path can name the field
                    yield from self._scalars(child, (*path, part))

    def matches(self, pattern: ResponsePattern) -> bool:
        complete = {"status": None, "body": {}, "text": "", "location": "", **pattern}
        return matches(complete, self.status, self.body, self.location, self.key)


def distinguishing_pattern(
    responses: Sequence[ObservedResponse], others: Sequence[ObservedResponse]
) -> ResponsePattern | None:
    """Return a pattern with a single condition that matches all `responses` and none of the `others`, or None."""
    for pattern in _conditions(responses, others):
        if _matches_all(pattern, responses) and not any(other.matches(pattern) for other in others):
            return pattern
    return None


def strict_pattern(responses: Sequence[ObservedResponse], without: str | None = None) -> ResponsePattern:
    """Return a pattern with everything by which the bodies of all `responses` report how the request has ended.

    `without` is the path of a field that holds data.
    """
    body = {}
    texts = []
    for path, value in responses[0].fields.items():
        if path == without or (path and not _VERDICT_FIELD.search(path)):
            continue
        if _is_constant(value) and _matches_all({"body": {path: value}}, responses):
            body[path] = value
        else:
            texts += [text for text in _constant_parts(value) if _matches_all({"text": text}, responses)]
    pattern: ResponsePattern = {"body": body} if body else {}
    return {**pattern, "text": max(texts, key=len)} if texts else pattern


def specific_pattern(
    responses: Sequence[ObservedResponse], others: Sequence[ObservedResponse], with_status: bool = True
) -> ResponsePattern | None:
    """Return the strict pattern of `responses`, narrowed so that it matches none of the `others`, or None.

    A pattern without a status is for successes, so it may match `others` whose status reports an error.
    """
    pattern = strict_pattern(responses)
    if with_status:
        pattern = {"status": responses[0].status, **pattern}
    if alike := [other for other in others if other.matches(pattern) and (with_status or other.status < 300)]:
        narrower = distinguishing_pattern(responses, alike)
        if narrower is None:
            return None
        body = {**pattern.get("body", {}), **narrower.get("body", {})}
        pattern = {**pattern, **narrower, **({"body": body} if body else {})}
    if with_status and responses[0].status < 300 and isinstance(responses[0].body, dict):
        # An error that comes with this status may otherwise look the same.
        absent = {name: None for name in _ERROR_FIELDS if name not in responses[0].body}
        pattern["body"] = {**pattern.get("body", {}), **absent}
    return pattern if pattern and _matches_all(pattern, responses) else None


def pattern_of_missing_key(responses: Sequence[ObservedResponse], path: str) -> ResponsePattern | None:
    """Return a pattern for `missing`, or None if it would also match other errors. `path` is that of the read's result."""
    first = responses[0]
    pattern = strict_pattern(responses)
    if first.status >= 300:
        is_clear = first.status in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
        return {"status": first.status, **pattern} if pattern or is_clear else None
    empty_result = {path: first.fields.get(path)}
    if "text" not in pattern and _matches_all({"body": empty_result}, responses):
        if not pattern and path:  # an error that comes with this status has no result either
            empty_result |= {name: None for name in _ERROR_FIELDS if name not in first.fields}
        pattern["body"] = {**pattern.get("body", {}), **empty_result}
    return {"status": first.status, **pattern} if pattern else None


def as_flow_yaml(value: Any) -> str:
    """Format a value as YAML on one line."""
    text: str = yaml.safe_dump([value], default_flow_style=True, sort_keys=False, allow_unicode=True, width=10_000)
    line = text.strip()[1:-1]
    is_awkward = "\n" in line or "? '' :" in line  # PyYAML writes an empty key like that
    return json.dumps(value, ensure_ascii=False) if is_awkward else line


def _conditions(responses: Sequence[ObservedResponse], others: Sequence[ObservedResponse]) -> Iterator[ResponsePattern]:
    """Yield what the first response has, beginning with what is most likely to be the same in other runs."""
    first = responses[0]
    fields = sorted(
        first.fields.items(), key=lambda item: (not _VERDICT_FIELD.search(item[0]), type(item[1]) is not bool)
    )
    yield {"status": first.status}
    for path, value in fields:
        is_plain_number = type(value) in (int, float) and not _VERDICT_FIELD.search(path)
        if _is_constant(value) and value not in (None, "") and not is_plain_number:
            yield {"body": {path: value}}
    for _, value in fields:
        yield from ({"text": text} for text in _constant_parts(value))
    for name in first.body if isinstance(first.body, dict) else ():
        if not _VARYING_WORD.search(name):
            yield {"text": json.dumps(name, ensure_ascii=False)}
    for path, value in fields:
        # Otherwise the field may only identify the replica.
        if _is_constant(value) and (_is_shared(path, responses) or _is_shared(path, others)):
            yield {"body": {path: value}}


def _is_shared(path: str, responses: Sequence[ObservedResponse]) -> bool:
    """Return whether the responses come from several replicas, and all have the same value at a path."""
    replicas = {response.replica for response in responses}
    return len(replicas) > 1 and len({response.fields.get(path) for response in responses}) == 1


def _is_constant(value: Any) -> bool:
    return not isinstance(value, str) or (len(value) <= _MAX_TEXT_LENGTH and not _VARYING_WORD.search(value))


def _constant_parts(value: Any) -> list[str]:
    """Return the parts of a string between its varying words, with the longest first."""
    if not isinstance(value, str):
        return []
    lines = re.split(r'[\n"\\]', _VARYING_WORD.sub("\n", value[:1000]))
    parts = (line.strip(" \t\r:,.'=")[:_MAX_TEXT_LENGTH] for line in lines)
    return sorted((part for part in parts if len(part) >= _MIN_TEXT_LENGTH), key=len, reverse=True)


def _matches_all(pattern: ResponsePattern, responses: Sequence[ObservedResponse]) -> bool:
    return all(response.matches(pattern) for response in responses)
