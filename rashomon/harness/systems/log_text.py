"""Prepares a line of a replica's log for display, and for comparison with other lines."""

from __future__ import annotations

import json
import re
from typing import Any

from rashomon.checking.history.values import plain_text
from rashomon.harness.systems.death import ANSI_COLOR

_MAX_LINE_LENGTH = 400
_USUAL_FIELDS = {"ts", "time", "timestamp", "level", "caller", "logger"}
_VARIABLE = re.compile(r"\b[0-9a-f]{8,}(?:(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})?\b|\d+", re.IGNORECASE)
_TIMESTAMP = re.compile(
    r"^(\d+:[A-Z] |\W*)"  # Redis starts each line with its process ID and role
    r"([a-z]*)"  # etcd writes `raft2026/12/23`
    r"(\d{4}[-/.]\d\d[-/.]\d\d[T ]|\d{1,2} [A-Z][a-z]{2} \d{4} |[A-Z][a-z]{2} +\d{1,2} )?"
    r"\d\d:\d\d:\d\d([.,]\d+)?( ?(Z|[+-]\d\d:?\d\d|UTC)\b)?([\]\s|*#:]|-(?!\w))*"  # a sign stays, as in Sentinel's `-sdown`
)
"""Matches a timestamp at the start of a log line. The second group is a prefix such as `raft`, which must be kept."""


def readable(line: str) -> str:
    """Strip the colors and the timestamp from a log line. Format a JSON line as its message, followed by its other fields."""
    line = ANSI_COLOR.sub("", line).strip()
    if line.startswith("{"):
        try:
            fields: dict[str, Any] = json.loads(line)
        except (ValueError, RecursionError):
            fields = {}
        for name in ("msg", "message"):
            if isinstance(message := fields.pop(name, None), str):
                others = [f"{key}={plain_text(value, 60)}" for key, value in fields.items() if key not in _USUAL_FIELDS]
                line = " ".join([message, *others])
                break
    return plain_text(_TIMESTAMP.sub(lambda match: f"{match[2]} " if match[2] else "", line, count=1), _MAX_LINE_LENGTH)


def line_pattern(text: str) -> str:
    """Replace the numbers, hexadecimal IDs and UUIDs in a log line with `#`, so that similar lines compare equal."""
    return _VARIABLE.sub("#", text)
