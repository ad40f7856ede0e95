"""Encodes messages, records and results as JSON, so that the simulator copies them as a real network would.

The receiver gets a copy that shares no objects with the original. Tuples become lists, and keys become strings.
`msgspec` is several times as fast as the standard library, with which encoding would take half of a run's time.
"""

from __future__ import annotations

import json
from dataclasses import is_dataclass
from datetime import date, time
from enum import Enum
from typing import Any
from uuid import UUID

import msgspec

_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder().decode


def decode(text: bytes | str) -> Any:
    """Decode JSON that `encode` produced."""
    try:
        return _decode(text)
    except msgspec.DecodeError:  # a lone surrogate
        return json.loads(text)


def encode(value: Any) -> bytes:
    """Return the value as JSON text. Raises `TypeError` or `ValueError` if it isn't a JSON value."""
    try:
        # msgspec would silently convert sets and bytes, which real replicas reject.
        if msgspec.to_builtins(value) == value:
            return _encode(value)
    except (TypeError, UnicodeEncodeError, RecursionError):
        pass  # the encoder of real replicas decides: it accepts None as a key, and lone surrogates
    return json.dumps(value, separators=(",", ":"), allow_nan=False, default=_as_builtin).encode()


def _as_builtin(value: Any) -> Any:
    """Convert a dataclass, an enum member, a date, a time or a UUID. Raises `TypeError` for any other value."""
    if is_dataclass(value) or isinstance(value, Enum | date | time | UUID):
        return msgspec.to_builtins(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def copy(value: Any) -> Any:
    """Return a deep copy of the value, made by encoding and decoding it. Tuples become lists, and keys become strings."""
    return decode(encode(value))
