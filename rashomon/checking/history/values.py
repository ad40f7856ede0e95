"""Parses and compares JSON values, and formats them for messages.

In Python, `True == 1` and lists cannot be hashed. `canonical` therefore converts JSON values into hashable values that
are equal exactly if the JSON values are equal: 1 equals 1.0 but not true, and arrays and objects are compared by
content.
"""

from __future__ import annotations

import json
import math
from collections.abc import Hashable, Sequence
from operator import index
from typing import Any, TypeGuard

from rashomon.common.text import shorten, visible

PLAIN_TYPES = frozenset({int, str, float, bool, type(None)})
"""The Python types of scalar JSON values."""

_NUMBER_TYPES = (int, float)  # evaluating `int | float` for each event would be slower

MAX_DEPTH = 100
"""The maximum nesting depth of a value. Deeper values would overflow Python's stack in the middle of a check."""


def parse_json(text: str) -> Any:
    """Parse a string as strict JSON. Raises `ValueError` with an explanation if that fails.

    NaN, Infinity and deeply nested values are rejected. So are numbers too large for a float, since 1e400 and 1e401
    would compare equal.
    """
    try:
        if text[:1] in _SPACES:
            text = text.strip(_SPACES)
        value, end = _DECODER.raw_decode(text)  # a third faster than `decode`
        if text[end:].strip(_SPACES):
            value = _DECODER.decode(text)  # raises the right error
    except RecursionError as error:
        raise ValueError("it is nested too deeply") from error
    if text.count("[") + text.count("{") > MAX_DEPTH and is_too_deep(value):
        raise ValueError("it is nested too deeply")
    return value


def is_too_deep(value: Any) -> bool:
    """Whether a JSON value is nested more deeply than `MAX_DEPTH`."""
    level = [value]
    for _ in range(MAX_DEPTH):
        inside = [part.values() if isinstance(part, dict) else part for part in level if isinstance(part, dict | list)]
        level = [part for parts in inside for part in parts]
    return bool(level)


def _reject_constant(name: str) -> Any:
    raise ValueError(f"{name} is not JSON")


def _finite_float(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"the number {text[:40]} is too large")
    return number


_DECODER = json.JSONDecoder(parse_constant=_reject_constant, parse_float=_finite_float)
_SPACES = " \t\n\r"


def canonical(value: Any) -> Hashable:
    """Return a hashable form of a JSON value, such that two forms are equal exactly if the values are equal as JSON.

    Raises `TypeError` if the value is not JSON.
    """
    kind = type(value)
    if kind is int or kind is str or value is None:
        return value  # type: ignore[no-any-return]
    if kind is bool:
        return ("true",) if value else ("false",)
    if kind is float:
        return value if value == value else ("nan",)  # not JSON, but Python's parser accepts it
    if kind is list or kind is tuple:
        return ("array", *map(canonical, value))
    if kind is dict:
        return ("object", frozenset((name, canonical(part)) for name, part in value.items()))
    raise TypeError(f"{value!r} is not a JSON value")


def first_difference(first: Sequence[object], second: Sequence[object]) -> int | None:
    """Return the first position at which two lists have different values, or None if one is a prefix of the other."""
    pairs = zip(first, second, strict=False)
    return next((position for position, (a, b) in enumerate(pairs) if canonical(a) != canonical(b)), None)


def json_value(value: Any) -> Any:
    """Convert a value to plain JSON types: None, bool, int, float, str, list and dict, without subclasses.

    Members of an `IntEnum` or `StrEnum`, tuples, and numpy and pandas scalars are converted. Any other type raises
    `TypeError`.
    """
    kind = type(value)
    if kind in PLAIN_TYPES:
        return value
    if isinstance(value, list | tuple):
        return [json_value(part) for part in value]
    if isinstance(value, dict):
        return {json_value(name): json_value(part) for name, part in value.items()}
    if isinstance(value, str):
        return str.__str__(value)  # `str(value)` of an enumeration may be its name
    if isinstance(value, int):
        return int(value)
    if isinstance(value, float):
        return float(value)
    if getattr(value, "ndim", 0) == 0:  # a scalar, not an array
        if hasattr(kind, "item") and type(value.item()) in PLAIN_TYPES:
            return value.item()
        if hasattr(kind, "__index__"):
            return index(value)
    raise TypeError(f"{value!r:.80} is not a JSON value")


def whole_number(value: Any) -> Any:
    """Convert a float such as 3.0 to an integer, and return any other value unchanged.

    pandas stores a column of integers as floats if the column has an empty cell.
    """
    return int(value) if type(value) is float and value.is_integer() and abs(value) <= 2**53 else value


def is_boolean_or_null(value: Any) -> bool:
    """Whether the value is true, false or null. 0 and 1 are numbers."""
    return value is None or isinstance(value, bool)


def is_array(value: object) -> TypeGuard[list[Any] | tuple[Any, ...]]:
    """Whether the value is a JSON array, which a client in Python may also return as a tuple."""
    return isinstance(value, list | tuple)


def describe_unexpected_value(f: str, value: Any) -> str:
    """Return the error message for an operation that has an argument although it takes none. It is probably the result."""
    return f"a {f} takes no value, but this one has {show(value)}: put the returned value in the result"


def shorten_with_length(text: str, limit: int) -> str:
    """Truncate a string to `limit` characters and append its original length, unless the result would be no shorter."""
    if len(text) <= limit:
        return text
    return min(text, f"{text[:limit]}… ({len(text):,} characters)", key=len)


def value_text(value: Any, limit: int = 300) -> str:
    """Format any value as JSON in one line."""
    try:
        text = str(value) if type(value) is int else json.dumps(value, ensure_ascii=False)
    except RecursionError:
        return "(nested too deeply to be shown)"
    except (TypeError, ValueError):
        text = repr(value)
    return shorten_with_length(visible(text), limit)


def plain_text(value: Any, limit: int = 600) -> str:
    """Format a value for display, truncated to `limit` characters. Strings are not quoted, and other values become JSON."""
    return shorten_with_length(visible(value), limit) if isinstance(value, str) else value_text(value, limit)


def single_line(name: object) -> str:
    """Escape the newlines in a name from a history, such as a key, so that it cannot start a new line of a finding."""
    return str(name).replace("\n", "\\n")


def show(value: Any, limit: int = 60) -> str:
    """Format a value as JSON for use in a message, truncated to `limit` characters."""
    return shorten(json.dumps(value, ensure_ascii=False, separators=(", ", ": "), default=str), limit)


_MAX_ELEMENTS = 3


def show_steps(steps: Any) -> str:
    """Format a transaction on one line, as in `r x [..., 3, 4, 5]; append y 6`. Only the end of a long list is shown."""
    try:
        return "; ".join(
            " ".join([f, key if isinstance(key, str) else show(key), _show_end(value)]) for f, key, value, *_ in steps
        )
    except (TypeError, ValueError):
        return show(steps)


def _show_end(value: Any) -> str:
    if not isinstance(value, list) or len(value) <= _MAX_ELEMENTS + 1:
        return show(value)
    return f"[..., {show(value[-_MAX_ELEMENTS:])[1:]}"


def as_list(value: Any) -> list[Any]:
    """Convert a value to a list. A list is returned unchanged, None becomes `[]`, and any other value becomes `[value]`."""
    return value if isinstance(value, list) else [] if value is None else [value]


def as_number(value: Any) -> float | None:
    """Return the value if it is a finite number, and None otherwise."""
    if isinstance(value, bool) or not isinstance(value, _NUMBER_TYPES):
        return None
    try:
        return value if math.isfinite(value) else None
    except OverflowError:
        return None


def as_integer(value: Any) -> int | None:
    """Return the value truncated to an integer if it is a finite number, and None otherwise."""
    number = as_number(value)
    return None if number is None else int(number)
