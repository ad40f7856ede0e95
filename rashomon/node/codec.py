"""Encodes messages, records and results as JSON, so that the simulator copies them as a real network would.

The receiver gets a copy that shares no objects with the original. Tuples become lists, and keys become strings.
`orjson` is about five times as fast as the standard library, with which encoding would take half of a run's time.
"""

from __future__ import annotations

import json
import re
from typing import Any

import orjson

_LONG_NUMBER_OR_SURROGATE = re.compile(rb"\d{19}|\\ud[89a-f]")


class _UnusualText(bytes):
    """Marks JSON that `orjson` cannot decode correctly, because it has an integer above 64 bits or a lone surrogate."""


def decode(text: bytes | str) -> Any:
    """Decode JSON that `encode` produced."""
    return json.loads(text) if type(text) is _UnusualText else orjson.loads(text)


def encode(value: Any) -> bytes:
    """Return the value as JSON text. Raises `TypeError` or `ValueError` if it isn't a JSON value."""
    try:
        return orjson.dumps(value, default=_as_list)
    except TypeError:  # orjson rejects numeric keys and very large integers, but real replicas accept them
        text = json.dumps(value, separators=(",", ":"), allow_nan=False).encode()
        return _UnusualText(text) if _LONG_NUMBER_OR_SURROGATE.search(text) else text


def encode_to_keep(value: Any) -> bytes:
    """Encode a value like `encode`, for bytes that will stay in memory for long. It returns a compact copy, because
    `orjson` allocates at least 4 kB for each encoded value.
    """
    text = encode(value)
    return type(text)(memoryview(text))


def _as_list(value: Any) -> list[Any]:
    """Convert a named tuple to a list. Raises `TypeError` for any other type that `orjson` does not support."""
    if isinstance(value, tuple):
        return list(value)
    raise TypeError


def copy(value: Any) -> Any:
    """Return a deep copy of the value, made by encoding and decoding it. Tuples become lists, and keys become strings."""
    return decode(encode(value))
