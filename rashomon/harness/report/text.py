"""Formats values for display: times, counts, percentages, JSON values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any

from rashomon.checking.history.values import as_integer as as_integer
from rashomon.checking.history.values import as_list
from rashomon.checking.history.values import as_number as as_number
from rashomon.checking.history.values import plain_text as plain_text
from rashomon.checking.history.values import shorten_with_length as shorten_with_length
from rashomon.checking.history.values import value_text as value_text
from rashomon.harness.sources import short_name


def as_dictionary(value: Any) -> dict[str, Any]:
    """Return the value if it is a dictionary, and an empty dictionary otherwise."""
    return value if isinstance(value, dict) else {}


def as_dictionaries(value: Any) -> list[dict[str, Any]]:
    """Return the dictionaries in a list, skipping other entries. Return an empty list if the value is not a list."""
    return [entry for entry in value if isinstance(entry, dict)] if isinstance(value, list) else []


def as_sentences(value: Any) -> list[str]:
    """Convert a value to a list with `as_list`, and format each entry for display."""
    return [plain_text(entry, 2000) for entry in as_list(value)]


def format_count(value: Any) -> str:
    """Format a count: `12,345`."""
    number = as_integer(value)
    return "–" if number is None else f"{number:,}"


def format_value(value: Any) -> str:
    """Format a value of a checker's statistics: numbers with at most four decimals, anything else as text."""
    number = as_number(value)
    if number is None:
        return plain_text(value, 2000)
    return f"{number:,}" if isinstance(value, int) else f"{number:,.4f}".rstrip("0").rstrip(".")


def format_time(nanoseconds: Any) -> str:
    """Format a time since the run began: `7.123 s`."""
    number = as_number(nanoseconds)
    return "–" if number is None else f"{number / 1e9:.3f} s"


def format_seconds(value: Any) -> str:
    """Format a duration with three significant digits: `1.82 s`, `450 ms`, `3 min 20 s`."""
    seconds = as_number(value)
    if seconds is None:
        return "–"
    if seconds >= 120:
        minutes, rest = divmod(round(seconds), 60)
        return f"{minutes} min {rest} s"
    if seconds >= 1:
        return f"{seconds:.3g} s" if seconds < 100 else f"{seconds:.0f} s"
    return f"{seconds * 1000:.3g} ms"


def format_duration(call: Any, returned: Any) -> str:
    """Format the time between `call` and `returned`, both in nanoseconds."""
    began, ended = as_number(call), as_number(returned)
    return "–" if began is None or ended is None else format_seconds((ended - began) / 1e9)


def format_percent(fraction: Any) -> str:
    """Format a fraction: `99.7 %`. Never rounds up to 100 % or down to 0 %."""
    number = as_number(fraction)
    if number is None:
        return "–"
    shown = f"{number * 100:.1f}"
    if shown == "100.0" and number < 1:
        return "> 99.9 %"
    if shown == "0.0" and number > 0:
        return "< 0.1 %"
    return f"{shown.removesuffix('.0')} %"


def format_date(text: str) -> str:
    """Format an ISO 8601 timestamp: `2026-01-31 09:30:00 UTC`. Any other text stays as it is."""
    try:
        date = datetime.fromisoformat(text)
    except ValueError:
        return text
    return f"{date:%Y-%m-%d %H:%M:%S} {date.tzname() or ''}".rstrip()


def format_options(options: Mapping[str, Any], bugs: Iterable[str] = ()) -> str:
    """Format the options and seeded bugs of a system or workload, such as `replication=async, sync-skipped`."""
    settings = [f"{option}={plain_text(setting)}" for option, setting in options.items()]
    return ", ".join([*settings, *map(plain_text, bugs)])


def name_with_options(name: str, options: Mapping[str, Any] | None = None, bugs: Iterable[str] = ()) -> str:
    """Format the name of a system or workload with its options, such as `primary-backup(replication=async)`."""
    shown = short_name(plain_text(name or "–"))
    details = format_options(options or {}, bugs)
    return f"{shown}({details})" if details else shown
