"""Shortens and describes the body of a program's message, which can be any JSON of any size."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from rashomon.checking.history.values import plain_text

ENVELOPE_FIELDS = ("type", "msg_id", "in_reply_to")
_OMITTED = "..."
MAX_ENTRIES = 6
_MAX_OBJECTS = 3
_MAX_DEPTH = 4
_MAX_STRING_LENGTH = 60
_MAX_FIELD_LENGTH = 170
_MAX_LENGTH = 240


def payload(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a body that the protocol does not define for every message."""
    return {name: value for name, value in body.items() if name not in ENVELOPE_FIELDS}


def words_in(value: Any) -> Iterator[str]:
    """Yield the integers, strings and object keys in a JSON value, each as a string."""
    pending = [value]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            yield from value
            pending.extend(value.values())
        elif isinstance(value, list | tuple):
            pending.extend(value)
        elif type(value) in (int, str):
            yield str(value)


def abbreviate(value: Any, focus: Collection[str] = (), depth: int = 0) -> Any:
    """Replace most entries of long arrays and objects with `...`. Entries with a word of `focus` are kept first."""
    if isinstance(value, str):
        return plain_text(value, _MAX_STRING_LENGTH)
    if not isinstance(value, list | dict):
        return value
    if depth > _MAX_DEPTH:
        return _OMITTED
    entries = list(value.items() if isinstance(value, dict) else value)
    kept = set(range(len(entries)))
    has_objects = any(isinstance(entry, dict) for entry in entries[:1]) and _OMITTED not in value
    if len(entries) > (_MAX_OBJECTS if has_objects else MAX_ENTRIES):
        wanted = [
            index
            for index, entry in enumerate(entries if focus else ())
            if any(word in focus for word in words_in(entry))
        ]
        kept = {*(wanted[:2] or (0, len(entries) - 2)), len(entries) - 1}
    if isinstance(value, dict):
        fields = {
            abbreviate(entries[index][0]): abbreviate(entries[index][1], focus, depth + 1) for index in sorted(kept)
        }
        return fields if len(kept) == len(entries) else {**fields, _OMITTED: _OMITTED}
    shown: list[Any] = []
    for index in sorted(kept):
        if index and index - 1 not in kept:
            shown.append(_OMITTED)
        shown.append(abbreviate(entries[index], focus, depth + 1))
    return shown


def describe_json(value: Any, focus: Collection[str] = ()) -> str:
    """Return a value as short, printable JSON, such as `[3, ..., 157, 160]`."""
    text = json.dumps(abbreviate(value, focus), ensure_ascii=False)
    omitted = json.dumps(_OMITTED)
    return plain_text(text.replace(f"{omitted}: {omitted}", _OMITTED).replace(omitted, _OMITTED), _MAX_FIELD_LENGTH)


def describe_body(body: Mapping[str, Any]) -> str:
    """Describe a message, as in `cas {key: "sum", from: 3, to: 5}`. IDs are omitted, so a retry reads like its original."""
    fields = ", ".join(f"{name}: {describe_json(value)}" for name, value in payload(body).items())
    return plain_text(f"{body.get('type', 'message')}{f' {{{fields}}}' if fields else ''}", _MAX_LENGTH)
