"""Messages, records and results as JSON text, as on a real network.

The receiver gets an equal copy that shares nothing with the original: lists instead of tuples, strings as keys. `orjson` is
some five times as fast as the standard library; otherwise half of a run's time would be spent here.
"""

from __future__ import annotations

import json
import re
from typing import Any

import orjson

_LONG_NUMBER_OR_SURROGATE = re.compile(rb"\d{19}|\\ud[89a-f]")


class _UnusualText(bytes):
    """JSON text that `orjson` can't read: it turns integers of more than 64 bits into floats, and rejects lone surrogates."""


def decode(text: bytes | str) -> Any:
    """Return the value of a text that `encode` returned."""
    return json.loads(text) if type(text) is _UnusualText else orjson.loads(text)


def encode(value: Any) -> bytes:
    """Return the value as JSON text. Raises `TypeError` or `ValueError` if it isn't a JSON value."""
    try:
        return orjson.dumps(value, default=_as_list)
    except TypeError:  # a number as a key, a long number: the encoder of real replicas takes these
        text = json.dumps(value, separators=(",", ":"), allow_nan=False).encode()
        return _UnusualText(text) if _LONG_NUMBER_OR_SURROGATE.search(text) else text


def encode_to_keep(value: Any) -> bytes:
    """As `encode`, for texts that stay in memory: each text of `orjson` takes 4 kB or more, however short it is."""
    text = encode(value)
    return type(text)(memoryview(text))


def _as_list(value: Any) -> list[Any]:
    """Return a named tuple as a list. Raises `TypeError` for everything else that `orjson` doesn't take."""
    if isinstance(value, tuple):
        return list(value)
    raise TypeError


def copy(value: Any) -> Any:
    """Return an equal value that shares nothing with the original."""
    return decode(encode(value))
