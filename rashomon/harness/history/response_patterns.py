"""Matches HTTP responses against the patterns of a description's `refused`, `missing` and `acknowledged`.

The process that runs the HTTP client loads this file by its path. It must therefore import only the standard library, and
work in older versions of Python.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

KEY = "{key}"
"""The part of a path that stands for the key of the operation."""


def as_text(body: Any) -> str:
    return body if isinstance(body, str) else json.dumps(body, ensure_ascii=False)


def values_at(data: Any, path: Sequence[str]) -> Iterator[Any]:
    """Yield the values at a path. `*` or a number stands for every element of an array, and a final array for its elements."""
    if not path:
        yield from data if isinstance(data, list) else [data]
    elif isinstance(data, dict) and path[0] in data:
        yield from values_at(data[path[0]], path[1:])
    elif isinstance(data, list) and (path[0] == "*" or path[0].lstrip("-").isdecimal()):
        for element in data:
            yield from values_at(element, path[1:])


def matches(pattern: Mapping[str, Any], status: int, body: Any, location: str, key: str | None = None) -> bool:
    """Return whether a response has everything that a pattern states. `body` is parsed JSON, or else text.

    `key` is given for the response to an operation. A field that such a response leaves out counts as null.
    """

    def values_of(path: str) -> list[Any]:
        if key is None:
            return list(values_at(body, path.split(".")))
        parts = [key if part == KEY else part for part in path.split(".") if part]
        return list(values_at(body, parts)) or [None]

    return (
        pattern["status"] in (None, status)
        and pattern["location"] in location
        and (not pattern["text"] or pattern["text"] in as_text(body))
        and all(value in values_of(path) for path, value in pattern["body"].items())
    )
