"""Reads lines from untrusted files, which may have huge lines, unusual encodings or binary data."""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any, TextIO

from rashomon.checking.history.events import BadHistory

NumberedItems = Iterator[tuple[int, Any]]
"""The values in a file, each with the number of the line on which it ends."""

MAX_LINE_LENGTH = 16 * 2**20
"""The maximum length of a line, in characters. It keeps a file without line breaks from being read into memory at once."""

SECOND = 1_000_000_000
"""One second, in nanoseconds."""

MAX_TIME_NS = 10**30
"""The largest accepted time, in nanoseconds. It even allows for Unix timestamps in nanoseconds that are read as seconds."""

BOOLEAN_BY_WORD = {"true": True, "false": False}
NULL_WORDS = frozenset(("none", "nil", "<nil>", "null", "(null)", "nan", "<na>", "undefined", r"\n"))
"""The lowercase words that programming languages, databases and pandas print for a null value."""


class BadLine(BadHistory):
    """Raised for a line of a history that cannot be parsed. The message says why, and `line` is counted from 1."""

    def __init__(self, line: int, message: str) -> None:
        super().__init__(message)
        self.line = line


UTF_16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def open_text(path: Path) -> TextIO:
    """Open a text file in UTF-8, with or without a byte order mark, or in UTF-16 with a byte order mark.

    Bytes that are invalid in UTF-8 are decoded as Windows-1252, so that different strings stay different.
    """
    with path.open("rb") as file:
        is_utf_16 = file.read(2) in UTF_16_MARKS
    return path.open(
        encoding="utf-16" if is_utf_16 else "utf-8-sig", errors="replace" if is_utf_16 else _WINDOWS_FALLBACK
    )


def _read_as_windows(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    return error.object[error.start : error.end].decode("cp1252", "backslashreplace"), error.end


_WINDOWS_FALLBACK = "rashomon-windows"
codecs.register_error(_WINDOWS_FALLBACK, _read_as_windows)


def numbered_lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield the number and text of each line, including its line break. Raises `BadLine` if a line is too long."""
    with open_text(path) as file:
        number = 1
        while line := file.readline(MAX_LINE_LENGTH + 1):
            if len(line) > MAX_LINE_LENGTH:
                raise BadLine(
                    number, f"the line is longer than {MAX_LINE_LENGTH // 2**20} MB, so this is not a history"
                )
            yield number, line
            number += 1


def in_seconds(nanoseconds: int) -> str:
    """Format a time in nanoseconds as seconds, such as `1.5 s`. This also works for numbers too large for a float."""
    return f"{Decimal(nanoseconds) / 10**9:.12g} s"
