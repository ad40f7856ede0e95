"""Reading lines from files that may hold anything: endless lines, binary data."""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import TextIO

from rashomon.harness.history.events import BadHistory

MAX_LINE_LENGTH = 16 * 2**20
"""Characters. A file without line breaks must not be read into memory as one line."""

SECOND = 1_000_000_000
"""In nanoseconds."""

MAX_TIME_NS = 10**30
"""Later times are refused. This is enough even for nanoseconds since 1970 that are read as seconds."""

NOTHING = frozenset(("none", "nil", "<nil>", "null", "(null)", "nan", "<na>", "undefined", r"\n"))
"""What languages, databases and pandas print for nothing, in small letters."""


class BadLine(BadHistory):
    """A line that can't be read. The message says why; `line` counts from 1."""

    def __init__(self, line: int, what: str) -> None:
        super().__init__(what)
        self.line = line


UTF_16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def open_text(path: Path) -> TextIO:
    """Open a text file in UTF-8, with or without a byte order mark, or in UTF-16 with one.

    Bytes that are neither are read as Windows writes them, one letter each: different texts stay different.
    """
    with path.open("rb") as file:
        is_utf_16 = file.read(2) in UTF_16_MARKS
    return path.open(
        encoding="utf-16" if is_utf_16 else "utf-8-sig", errors="replace" if is_utf_16 else _ONE_LETTER_EACH
    )


def _read_as_windows(error: UnicodeError) -> tuple[str, int]:
    if not isinstance(error, UnicodeDecodeError):
        raise error
    letters = (bytes((byte,)) for byte in error.object[error.start : error.end])
    return "".join(one.decode("cp1252", "ignore") or one.decode("latin-1") for one in letters), error.end


_ONE_LETTER_EACH = "rashomon-windows"
codecs.register_error(_ONE_LETTER_EACH, _read_as_windows)


def numbered_lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield each line, with its line break, after its number. Raises `BadLine` for a line that is too long."""
    with open_text(path) as file:
        number = 1
        while line := file.readline(MAX_LINE_LENGTH + 1):
            if len(line) > MAX_LINE_LENGTH:
                raise BadLine(number, f"the line is longer than {MAX_LINE_LENGTH // 2**20} MB: this is no history")
            yield number, line
            number += 1


def in_seconds(nanoseconds: int) -> str:
    """Return the time as `1.5 s`, also if it is too large for a float."""
    return f"{Decimal(nanoseconds) / 10**9:.12g} s"
