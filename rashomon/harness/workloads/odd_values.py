"""Edge-case values ("odd values"): JSON values that services mishandle more often than small integers and short
strings.

    values                                 bugs that they reveal
    0, false, "", [], {}, null             an empty value is confused with a missing value, or 0 with false
    "3000018", 3000018.5, -3000018         the type or sign is lost, or a string is parsed as a number
    integers above 2**53                   integers are stored as floats and lose precision
    long strings, quotes, non-ASCII text   strings are truncated or encoded twice
    nested arrays and objects              comparisons or copies are shallow

All numbers have fewer than 19 digits, because histories with longer numbers take longer to parse.
"""

from __future__ import annotations

from typing import Any

EMPTY_VALUES: tuple[Any, ...] = (0, False, "", [], None, {}, True, [None], "0", 0.5, {"": None}, [[]])
"""Empty values, and values that are easily confused with them. `odd_value` never returns any of these values."""
LARGE = 2**53
"""The smallest positive integer `n` for which a 64-bit float cannot represent `n + 1`."""


def odd_value(number: int, kind: float) -> Any:
    """Return an edge-case value that is unique to the positive integer `number`. `kind`, in [0, 1), selects the type of
    edge case.
    """
    values = (
        str(number),
        number + 0.5,
        -number,
        LARGE + number,
        -(10**17) - number,
        odd_text(str(number), 0.0),
        odd_text(str(number), 0.99),
        [number, None, [False, {"0": ""}]],
        {"value": number, "null": None, "Ωmega": {"list": [0, 0.1]}},
    )
    return values[int(kind * len(values))]


def look_alike(value: Any) -> Any:
    """Return a value that is easily confused with `value`, such as `5.0` for `5` (equal in JSON) or `false` for `0`
    (not equal).
    """
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, int):
        return False if value == 0 else float(value) if abs(value) < LARGE else value
    pairs: tuple[tuple[Any, Any], ...] = ((None, ""), ("", None), ([], {}), ({}, []))
    return next((other for original, other in pairs if value == original), value)


def near_values(number: int) -> tuple[Any, ...]:
    """Return candidates for similar values: `number`, its two neighbors, and nearly identical objects that contain
    `number`.
    """
    record = {"value": number, "null": None}
    return number, number, number + 1, number - 1, record, record, {"value2": number, "null": None}, {"value": number}


def near_value(value: Any, kind: float) -> Any:
    """Return a slightly different value: a number that is off by one, or an object with a renamed or missing field.

    `kind`, in [0, 1), selects the change. Values of other types are returned unchanged.
    """
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value + 1 if kind < 0.5 else value - 1
    if isinstance(value, dict) and value:
        index, is_renamed = divmod(int(2 * kind * len(value)), 2)
        changed = list(value)[index]
        if is_renamed:
            return {f"{name}2" if name == changed else name: part for name, part in value.items()}
        return {name: part for name, part in value.items() if name != changed}
    return value


def odd_text(text: str, kind: float) -> str:
    """Return an edge-case string that contains `text`. `kind`, in [0, 1), selects escapes, non-ASCII characters or a
    long string.
    """
    texts = (f' {text}\t"\\\n', f"{text} Straße 東京 🎉", f"{text} {'long ' * 60}")
    return texts[int(kind * len(texts))]
