"""Selects the lines of a crashed replica's log that show its error."""

from __future__ import annotations

from rashomon.harness.systems.death import ANSI_COLOR
from rashomon.harness.text import shorten

_MAX_LINES_BEFORE = 24
_MAX_LINES_AFTER = 16
_MAX_LINE_LENGTH = 400
_COMPARED_LENGTH = 80
_CONTINUATIONS = (" ", "\t", "Caused by")


def stack_trace(log: str, error: str) -> str:
    """Return the last line of a log with `error`, and the trace around it. Empty if the log lacks that line.

    Python prints the frames before the error, and most other languages after it.
    """
    lines = [line.rstrip() for line in ANSI_COLOR.sub("", log).splitlines() if line.strip()]
    wanted = error[:_COMPARED_LENGTH].removesuffix("...")
    position = next((index for index in reversed(range(len(lines))) if wanted in lines[index]), None)
    if position is None or not wanted:
        return ""
    first = position
    while first > 0 and (lines[first].startswith(_CONTINUATIONS) or lines[first - 1].startswith(_CONTINUATIONS)):
        first -= 1
    before = lines[first:position]
    if len(before) > _MAX_LINES_BEFORE:
        before = [before[0], "    ...", *before[2 - _MAX_LINES_BEFORE :]]
    shown = [*before, *lines[position : position + _MAX_LINES_AFTER]]
    return "\n".join(shorten(line, _MAX_LINE_LENGTH) for line in shown)
